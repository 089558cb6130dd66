/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Streams one metadata backup, a consistent view of the database, to several storage nodes (PROTOCOL 17.1). Only one piece is in memory at
 * a time. It goes to all targets, and the next is read once each has acknowledged it or has been given up. The rate is limited. A piece is
 * resent every second, and a target is given up if it fails, is down or does not acknowledge a piece within 30 seconds.
 */
#include "meta/server/server_backup.h"

#include "common/store/dump_file.h"
#include "meta/backup/db_view.h"
#include "meta/jobs/round.h"

#define RESEND_NS NS_PER_S
#define PATIENCE_NS (30 * NS_PER_S)       /* for one piece, which may include a sync */
#define BYTES_PER_MS (UINT64_C(32) << 10) /* about 32 MiB/s, so that clients keep most of the disks and the network */
#define BURST_NS (2 * TICK_NS)            /* A backup that has been held up may make up for this much. */

struct transfer {
    struct fiber *f;
    struct backup_targets *targets;
    struct backup_put_req req; /* `backup.bytes` counts the pieces that were acknowledged */
    struct db_view *view;
    struct dump_writer writer;
    struct buf *next; /* the key to read from; empty at the start, and NULL after the last row */
    uint64_t resume_at;
};

static void transfer_free(void *transfer)
{
    struct transfer *t = transfer;

    db_view_close(t->view);
    dump_writer_fini(&t->writer);
    buf_unref(t->next);
    free(t);
}

/* Takes @piece. Returns whether any target is left. */
static bool send_piece(struct transfer *t, struct buf *piece)
{
    uint64_t now = env_now(t->f->env);
    struct rpc_query q = {.type = MSG_BACKUP_PUT, .body = &t->req, .resend_ns = RESEND_NS, .deadline = now + PATIENCE_NS};
    size_t mark = fiber_mark(t->f);
    struct round *round = round_new(t->f, &(struct round_rules){.query = q, .only_up = true});
    struct round_node *nodes[PG_VOTERS_MAX] = {0};
    bool any = false;

    t->req.offset = t->req.backup.bytes;
    t->req.data = (struct wire_bin){fiber_own_buf(t->f, piece)->data, piece->len};
    t->resume_at = MAX(t->resume_at, now - MIN(now, BURST_NS)) + piece->len * NS_PER_MS / BYTES_PER_MS;
    for (uint32_t i = 0; i < t->targets->n; i++)
        nodes[i] = t->targets->items[i].status ? NULL : round_ask(round, t->targets->items[i].store);
    while (round_is_open(round)) {
        struct round_node *n = round_next(round);

        if (n)
            n->counts = n->answer.status != -TC_E_AGAIN && n->answer.status != -TC_E_BACKPRESSURE;
    }
    for (uint32_t i = 0; i < t->targets->n; i++) {
        if (nodes[i])
            t->targets->items[i].status = nodes[i]->counts ? nodes[i]->answer.status : -TC_E_DEADLINE;
        any = any || t->targets->items[i].status == 0;
    }
    t->req.backup.bytes += piece->len;
    fiber_release(t->f, mark);
    return any;
}

static void on_rows(void *f, int status, const struct dump_res *piece)
{
    fiber_complete(f, status, (struct fiber_reply){.data = piece});
}

/* Reads the next piece of rows when the rate allows it, and sends it. Returns whether any target is left. */
static bool send_rows(struct transfer *t)
{
    const struct dump_res *piece;
    int r;

    if (env_now(t->f->env) < t->resume_at)
        (void)fiber_sleep_until(t->f, t->resume_at);
    db_view_read(t->view, (struct wire_bin){t->next->data, t->next->len});
    r = fiber_await(t->f);
    for (uint32_t i = 0; i < t->targets->n; i++)
        t->targets->items[i].status = t->targets->items[i].status ? t->targets->items[i].status : r;
    if (r < 0)
        return false;
    piece = t->f->reply.data;
    buf_unref(t->next);
    t->next = piece->next.n ? buf_copy(piece->next.p, piece->next.n) : NULL;
    dump_writer_rows(&t->writer, piece->rows, piece->count);
    return send_piece(t, buf_copy(piece->rows.p, piece->rows.n));
}

struct backup_info backup_send(struct fiber *f, struct backup_targets *targets)
{
    struct meta_server *s = job_server(f);
    struct transfer *t = fiber_hold(f, transfer_free, tc_malloc(sizeof *t));
    struct buf *genesis = fiber_own_buf(f, wire_encode(&genesis_schema, fsm_genesis(s->fsm)));
    struct dump_res view = {.index = fsm_applied(s->fsm), .term = fsm_applied_term(s->fsm), .time = server_time(s),
                            .genesis = {genesis->data, genesis->len}};
    bool any;

    *t = (struct transfer){.f = f, .targets = targets, .view = db_view_open(s->env, s->jobs, s->kv, on_rows, f), .next = buf_copy("", 0),
                           .req = {.transfer = env_random(s->env) | 1, .has_backup = true,
                                   .backup = {.term = view.term, .index = view.index, .time = view.time}}};
    any = send_piece(t, dump_writer_head(&t->writer, &view, fsm_genesis(s->fsm)->cluster));
    while (any && t->next)
        any = send_rows(t);
    t->req.last = true;
    if (any)
        (void)send_piece(t, dump_writer_tail(&t->writer));
    return t->req.backup;
}
