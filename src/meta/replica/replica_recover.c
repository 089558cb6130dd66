/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The way out when a majority of the members is lost for good: a member whose files are whole is made the only one.
 * Offline, between replica_open() and replica_close(); the replica is not started.
 *
 * A configuration entry that names this member alone is put behind its log, in a term well above all it has
 * seen. Whatever the lost ones had acknowledged and this one never got is gone; what it has and nobody committed
 * counts from now on. Members that were given up could elect a leader of their own among themselves if they came back with their files.
 * The leap of the term makes everybody who hears of both follow this one, and from LEVEL_REBUILD they are stopped (replica_abandoned.c).
 */
#include "common/base/log.h"
#include "common/wire/schema.h"
#include "meta/replica/replica_int.h"

#define TERM_LEAP 1000

struct recover {
    struct journal_req req;
    struct buf *record;
    void (*done)(void *arg, int err);
    void *arg;
};

static void on_written(struct journal_req *req, int status)
{
    struct recover *c = container_of(req, struct recover, req);

    c->done(c->arg, status);
    buf_unref(c->record);
    free(c);
}

/* A record of the configuration entry and those of the owner. */
static struct buf *record_make(const struct replica *r, uint64_t index, uint64_t term, const struct slice *entries, unsigned n)
{
    struct raft_config alone = {.n = 1, .members = {{r->id, r->state.incarnation, RAFT_VOTER}}};
    uint8_t config[RAFT_CONFIG_BYTES_MAX];
    size_t size = REPLICA_RECORD_HEAD + REPLICA_RECORD_ENTRY + sizeof config;
    struct buf *b;

    for (unsigned i = 0; i < n; i++)
        size += REPLICA_RECORD_ENTRY + entries[i].len;
    b = replica_record_new(index, 1 + n, size);
    replica_record_add(b, term, RAFT_ENTRY_CONFIG, slice_of(config, raft_config_encode(&alone, config)));
    for (unsigned i = 0; i < n; i++)
        replica_record_add(b, term, RAFT_ENTRY_DATA, entries[i]);
    return b;
}

static void recover_append(struct replica *r, const struct slice *entries, unsigned n, void (*done)(void *arg, int err), void *arg)
{
    struct recover *c = tc_calloc(1, sizeof *c);
    struct raft_status s;
    struct iovec iov;
    uint64_t term;
    int err;

    ASSERT(!r->started);
    raft_get_status(r->core, &s);
    term = MAX(MAX(s.term, r->state.term), raft_term_at(r->core, s.last)) + TERM_LEAP;
    c->record = record_make(r, s.last + 1, term, entries, n);
    c->done = done;
    c->arg = arg;
    c->req.done = on_written;
    iov = (struct iovec){c->record->data, c->record->len};
    r->state.term = term;
    r->state.vote = 0;
    r->state.seq++;
    err = replica_state_write(env_vfs(r->env), r->dir, &r->state);
    if (err == 0)
        err = journal_append(r->log, &iov, 1, &c->req);
    if (err < 0)
        on_written(&c->req, err);
}

/* Returns: caller drops. Its time is 0, so the leader's clock counts as before. */
static struct buf *entry_of(uint32_t type, const void *body)
{
    struct buf *b = wire_encode(schema_of(type, WIRE_REQUEST), body);
    struct buf *entry = wire_encode(&command_schema, &(struct command){.type = type, .body = {b->data, b->len}});

    buf_unref(b);
    return entry;
}

void replica_recover(struct replica *r, uint32_t level, const struct cmd_recover *cmd, void (*done)(void *arg, int err), void *arg)
{
    struct member_info self = {.id = r->id, .endpoint = wire_str_of(replica_endpoint(r, r->id))};
    struct buf *bufs[] = {entry_of(CMD_LEVEL, &(struct cmd_level){.level = level}), entry_of(CMD_RECOVER, cmd),
                          entry_of(CMD_MEMBERS, &(struct cmd_members){.members = {&self, 1}})};
    struct slice entries[ARRAY_SIZE(bufs)];

    for (size_t i = 0; i < ARRAY_SIZE(bufs); i++)
        entries[i] = slice_of(bufs[i]->data, bufs[i]->len);
    recover_append(r, entries, ARRAY_SIZE(entries), done, arg);
    for (size_t i = 0; i < ARRAY_SIZE(bufs); i++)
        buf_unref(bufs[i]);
}
