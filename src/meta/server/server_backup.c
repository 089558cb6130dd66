/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What keeps the metadata: checkpoints by command, dumps of a consistent view while everything goes on, and
 * loading one into a new group (fsm_load.c).
 *
 * A dump is a view of the store, taken by the leader inside its lease and kept until it was read to its end or
 * nobody asked for DUMP_IDLE. The backups that go to the storage nodes are in server_backup_send.c.
 */
#include "meta/server/server_internal.h"

#include "meta/nodes/fsm_replication.h"
#include "meta/backup/db_view.h"

#define DUMP_IDLE (20 * NS_PER_S)

/* ---- checkpoints ---- */

static void checkpoint_answer(struct meta_server *s, struct checkpoint_waiter *w, int status)
{
    struct checkpoint_res res = {.index = s->checkpoint_index, .micros = (env_now(s->env) - w->began) / 1000};

    server_reply(s, w->peer, w->id, MSG_CHECKPOINT, status, status ? NULL : &checkpoint_res_schema, status ? NULL : &res);
    free(w);
}

void checkpoint_request(struct meta_server *s, const struct request *q)
{
    struct checkpoint_waiter *w;

    if (!s->fsm || s->failed) {
        server_reply(s, q->peer, q->id, q->type, -TC_E_NO_GENESIS, NULL, NULL);
        return;
    }
    w = tc_calloc(1, sizeof(*w));
    *w = (struct checkpoint_waiter){q->peer, q->id, fsm_applied(s->fsm), env_now(s->env), NULL};
    if (s->checkpoint_index >= w->index) {
        checkpoint_answer(s, w, 0);
        return;
    }
    LL_PREPEND(s->checkpoint_waiters, w);
    meta_server_checkpoint(s); /* one that runs already may have begun too early: checkpoint_done() begins another */
}

void checkpoint_done(struct meta_server *s, int status)
{
    struct checkpoint_waiter *w, *tmp;

    LL_FOREACH_SAFE (s->checkpoint_waiters, w, tmp) {
        if (status == 0 && w->index > s->checkpoint_index)
            continue;
        LL_DELETE(s->checkpoint_waiters, w);
        checkpoint_answer(s, w, status);
    }
    if (s->checkpoint_waiters)
        meta_server_checkpoint(s);
}

/* ---- dump ---- */

struct dump {
    struct db_view *view;
    uint64_t id, index, used_at;
    struct waiter waiter; /* for the piece being read */
    bool busy;
};

void dump_drop(struct meta_server *s)
{
    struct dump *d = TAKE(s->dump);

    if (d)
        db_view_close(d->view);
    free(d);
}

static void dump_piece_read(void *arg, int status, const struct dump_res *piece)
{
    struct meta_server *s = arg;
    struct dump *d = s->dump;
    struct dump_res res = *piece;

    res.id = d->id;
    res.index = d->index;
    d->busy = false;
    server_reply(s, d->waiter.peer, d->waiter.id, MSG_DUMP, status, status ? NULL : &dump_res_schema, status ? NULL : &res);
    if (status == 0 && !piece->next.n)
        dump_drop(s); /* that was all */
}

static void dump_begin(struct meta_server *s, const struct request *q)
{
    struct dump *d = s->dump;
    struct dump_res res;
    struct buf *genesis;

    if (d && (d->busy || env_now(s->env) - d->used_at < DUMP_IDLE)) {
        server_reply(s, q->peer, q->id, q->type, -TC_E_BUSY, NULL, NULL);
        return;
    }
    dump_drop(s);
    d = s->dump = tc_calloc(1, sizeof(*d));
    d->view = db_view_open(s->env, s->jobs, s->kv, dump_piece_read, s);
    d->id = env_random(s->env) | 1;
    d->index = fsm_applied(s->fsm);
    d->used_at = env_now(s->env);
    genesis = wire_encode(&genesis_schema, fsm_genesis(s->fsm));
    res = (struct dump_res){.id = d->id, .index = d->index, .term = fsm_applied_term(s->fsm), .time = fsm_clock(s->fsm),
                            .genesis = {genesis->data, genesis->len}};
    LOG_INFO("meta", "metadata dump started", "index=%llu", (unsigned long long)d->index);
    server_reply(s, q->peer, q->id, q->type, 0, &dump_res_schema, &res);
    buf_unref(genesis);
}

void dump_request(struct meta_server *s, const struct request *q)
{
    const struct dump_req *req = q->msg;
    struct dump *d = s->dump;

    if (req->id == 0) {
        dump_begin(s, q);
        return;
    }
    if (!d || d->id != req->id) {
        server_reply(s, q->peer, q->id, q->type, -TC_E_STALE, NULL, NULL);
        return;
    }
    if (d->busy)
        return; /* asked twice: the answer comes */
    d->used_at = env_now(s->env);
    d->busy = true;
    d->waiter = (struct waiter){q->peer, q->id};
    db_view_read(d->view, req->from);
}

/* ---- load ---- */

static void load_applied(struct meta_server *s, struct meta_op *op, int status)
{
    (void)op;
    if (s->load_waiter.id)
        server_reply(s, s->load_waiter.peer, s->load_waiter.id, MSG_LOAD, status, NULL, NULL);
    s->load_waiter.id = 0;
    if (status == 0 && !fsm_loading(s->fsm)) {
        LOG_INFO("meta", "metadata dump loaded", "index=%llu", (unsigned long long)fsm_applied(s->fsm));
        s->lead_again = true;
        server_turn(s);
    }
}

/* The end of a dump comes in under the level that it was made under, and if all members know them, those that let
 * generations, changes and terms leap. */
static int load_level(struct meta_server *s, const struct load_req *req)
{
    static const uint32_t wanted[] = {LEVEL_RECOVER, LEVEL_CLONES, LEVEL_LEAP};
    int r = level_ask(s, MAX(fsm_load_level(req), fsm_adoption_level(fsm_genesis(s->fsm), req->stores_map)));

    if (r == 0 && level_ask(s, LEVEL_SAFEGUARDS) == -TC_E_AGAIN) /* It applies to the rows too (PROTOCOL 1.13). */
        r = -TC_E_AGAIN;
    for (size_t i = 0; r == 0 && req->step == LOAD_END && i < ARRAY_SIZE(wanted); i++) {
        if (level_ask(s, wanted[i]) == -TC_E_AGAIN)
            r = -TC_E_AGAIN;
    }
    return r;
}

void load_request(struct meta_server *s, const struct request *q)
{
    int r = load_level(s, q->msg);

    if (r == 0)
        r = internal_propose(s, CMD_LOAD, &load_req_schema, q->msg, load_applied, NULL);
    s->load_waiter = (struct waiter){q->peer, q->id};
    if (r < 0) {
        s->load_waiter.id = 0;
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
    }
}

void backup_end(struct meta_server *s)
{
    struct checkpoint_waiter *w, *tmp;

    LL_FOREACH_SAFE (s->checkpoint_waiters, w, tmp) {
        LL_DELETE(s->checkpoint_waiters, w);
        free(w);
    }
    dump_drop(s);
}
