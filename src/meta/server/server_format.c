/* SPDX-License-Identifier: Apache-2.0 */
/* Formats a blank metadata server: checks the genesis in a FORMAT request, and makes it the first entry of the log. */
#include "meta/server/server_internal.h"

/* The command in @genesis, its body decoded. */
int genesis_read(struct meta_server *s, struct slice genesis, struct wire_bin *ret_body, struct genesis *ret)
{
    struct command cmd;
    int r = wire_decode(genesis, &command_schema, &s->arena, &cmd);

    if (r == 0)
        r = wire_decode(slice_of(cmd.body.p, cmd.body.n), &genesis_schema, &s->arena, ret);
    if (r == 0)
        *ret_body = cmd.body;
    return r;
}

static int genesis_check(const struct meta_server *s, const struct genesis *g)
{
    bool named = false;

    if (fsm_genesis_check(g) < 0 || g->members.n > REPLICA_PEERS_MAX)
        return -TC_E_INVAL;
    for (uint32_t i = 0; i < g->members.n; i++)
        named = named || g->members.items[i].id == s->cfg.id;
    return named ? 0 : -TC_E_CONFIG;
}

struct format {
    struct meta_server *s;
    uint64_t peer, id;
    struct buf *entry;
};

static void format_done(void *arg, int err)
{
    struct format *f = arg;
    struct meta_server *s = f->s;

    s->formatting = false;
    if (err == 0)
        LOG_INFO("meta", "formatted", "member=%u", s->cfg.id);
    else
        LOG_WARN("meta", "format refused", "error=\"%s\"", tc_strerror(err));
    server_reply(s, f->peer, f->id, MSG_FORMAT, err, NULL, NULL);
    buf_unref(f->entry);
    free(f);
}

void format_request(struct meta_server *s, const struct request *q)
{
    const struct genesis *g = q->msg;
    struct command cmd = {.type = CMD_GENESIS, .time = g->time, .body = {q->body.data, (uint32_t)q->body.len}};
    uint32_t members[REPLICA_PEERS_MAX];
    struct format *f;
    int r = genesis_check(s, g);

    if (r == 0 && replica_formatted(s->replica)) {
        const struct genesis *have = s->fsm ? fsm_genesis(s->fsm) : NULL;
        struct slice begun = replica_genesis(s->replica);
        struct genesis first;
        struct wire_bin body;
        bool same;

        if (begun.len && genesis_read(s, begun, &body, &first) == 0)
            have = &first;
        same = have && have->cluster.n == 16 && memcmp(have->cluster.p, g->cluster.p, 16) == 0;

        r = same ? 0 : -TC_E_ALREADY_FORMATTED; /* a retry of the same is done already */
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
        return;
    }
    if (r == 0 && s->formatting)
        return; /* the answer comes */
    if (r < 0) {
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
        return;
    }
    for (uint32_t i = 0; i < g->members.n; i++)
        members[i] = g->members.items[i].id;
    f = tc_calloc(1, sizeof(*f));
    f->s = s;
    f->peer = q->peer;
    f->id = q->id;
    f->entry = wire_encode(&command_schema, &cmd);
    s->formatting = true;
    replica_format(s->replica, map_cluster_tag(g->cluster.p), members, g->members.n,
                   slice_of(f->entry->data, f->entry->len), format_done, f);
}
