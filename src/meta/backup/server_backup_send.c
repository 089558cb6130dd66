/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Streams one metadata backup, a consistent view of the database, to several storage nodes (PROTOCOL 17.1). Only one piece is in memory at
 * a time. It goes to all targets, and the next is read once each has acknowledged it or has been given up. The rate is limited. A piece is
 * resent every second, and a target is given up if it fails, is down or does not acknowledge a piece within 30 seconds. A callback receives
 * the result for each target.
 *
 *   header ──► sending ──all acknowledged──► paused ──► reading ──► sending ──► ... ──► tail acknowledged: done
 */
#include "meta/server/server_backup.h"

#include "common/store/dump_file.h"
#include "meta/backup/db_view.h"

#define RESEND_NS NS_PER_S
#define PATIENCE_NS (30 * NS_PER_S)         /* for one piece, which may include a sync */
#define BYTES_PER_MS (UINT64_C(32) << 10)   /* about 32 MiB/s, so that clients keep most of the disks and the network */
#define BURST_NS (NS_PER_MS * 2 * TICK_MS)  /* A paused backup resumes only with a tick, and may make up for that. */

struct backup_send {
    struct meta_server *s;
    backup_sent_fn *done;
    struct backup_targets targets;
    struct backup_info backup; /* `bytes` counts the pieces that were acknowledged */
    uint64_t transfer;
    struct db_view *view;
    struct dump_writer writer;
    struct buf *next;  /* the key to read from; empty at the start, and NULL after the last row */
    struct buf *piece; /* being sent; NULL while paused or reading */
    bool reading, last;
    uint64_t piece_at, sent_at, resume_at;
};

static void piece_send(struct backup_send *b)
{
    struct meta_server *s = b->s;
    struct backup_put_req req = {.transfer = b->transfer, .has_backup = true, .backup = b->backup, .offset = b->backup.bytes,
                                 .data = {b->piece->data, b->piece->len}, .last = b->last};

    b->sent_at = env_now(s->env);
    for (uint32_t i = 0; i < b->targets.n; i++) {
        const struct backup_target *t = &b->targets.items[i];
        struct wire_header h = {.kind = WIRE_REQUEST, .type = MSG_BACKUP_PUT, .id = t->request, .cluster = s->cluster_tag};
        struct net_port *port = t->request ? store_port(s, t->store) : NULL;

        req.store = t->store;
        if (port)
            (void)env_send(port, 0, wire_encode_frame(&h, &backup_put_req_schema, &req), NULL); /* It is resent if it is lost. */
    }
}

/* Takes @piece. */
static void piece_begin(struct backup_send *b, struct buf *piece)
{
    uint64_t now = env_now(b->s->env);

    b->piece = piece;
    b->piece_at = now;
    b->resume_at = MAX(b->resume_at, now - MIN(now, BURST_NS)) + piece->len * NS_PER_MS / BYTES_PER_MS;
    for (uint32_t i = 0; i < b->targets.n; i++)
        b->targets.items[i].request = b->targets.items[i].status ? 0 : ++b->s->serial;
    piece_send(b);
}

static void target_end(struct backup_target *t, int status)
{
    t->request = 0;
    t->status = t->status ? t->status : status;
}

/* Takes the next step if nothing is being waited for. This may end the backup, and so free @b. */
static void advance(struct backup_send *b)
{
    bool any = false;

    for (uint32_t i = 0; i < b->targets.n; i++) {
        if (b->targets.items[i].request)
            return;
        any = any || b->targets.items[i].status == 0;
    }
    if (b->piece)
        b->backup.bytes += b->piece->len;
    b->piece = buf_unref(b->piece);
    if (!any || b->last) {
        b->done(b->s, &b->backup, &b->targets);
    } else if (!b->next) {
        b->last = true;
        piece_begin(b, dump_writer_tail(&b->writer));
    } else if (!b->reading && env_now(b->s->env) >= b->resume_at) {
        b->reading = true;
        db_view_read(b->view, (struct wire_bin){b->next->data, b->next->len});
    }
}

static void piece_read(void *arg, int status, const struct dump_res *piece)
{
    struct backup_send *b = arg;

    b->reading = false;
    if (status < 0) {
        for (uint32_t i = 0; i < b->targets.n; i++)
            target_end(&b->targets.items[i], status);
        advance(b);
        return;
    }
    buf_unref(b->next);
    b->next = piece->next.n ? buf_copy(piece->next.p, piece->next.n) : NULL;
    dump_writer_rows(&b->writer, piece->rows, piece->count);
    piece_begin(b, buf_copy(piece->rows.p, piece->rows.n));
}

struct backup_send *backup_send_new(struct meta_server *s, const struct backup_targets *targets, backup_sent_fn *done)
{
    struct backup_send *b = tc_calloc(1, sizeof(*b));
    struct buf *genesis = wire_encode(&genesis_schema, fsm_genesis(s->fsm));
    struct dump_res view = {.index = fsm_applied(s->fsm), .term = fsm_applied_term(s->fsm), .time = server_time(s),
                            .genesis = {genesis->data, genesis->len}};

    *b = (struct backup_send){.s = s, .done = done, .targets = *targets, .transfer = env_random(s->env) | 1, .next = buf_copy("", 0),
                              .backup = {.term = view.term, .index = view.index, .time = view.time}};
    b->view = db_view_open(s->env, s->jobs, s->kv, piece_read, b);
    piece_begin(b, dump_writer_head(&b->writer, &view, fsm_genesis(s->fsm)->cluster));
    buf_unref(genesis);
    return b;
}

void backup_send_on_reply(struct backup_send *b, const struct wire_header *h)
{
    int status = tc_error_from_wire(h->status);

    for (uint32_t i = 0; i < b->targets.n && status != -TC_E_AGAIN && status != -TC_E_BACKPRESSURE; i++) {
        if (h->id && b->targets.items[i].request == h->id) {
            target_end(&b->targets.items[i], status);
            advance(b);
            return;
        }
    }
}

void backup_send_tick(struct backup_send *b)
{
    uint64_t now = env_now(b->s->env);

    for (uint32_t i = 0; i < b->targets.n; i++) {
        struct backup_target *t = &b->targets.items[i];

        if (t->request && (now - b->piece_at >= PATIENCE_NS || !store_up(b->s, t->store)))
            target_end(t, -TC_E_DEADLINE);
    }
    if (b->piece && now - b->sent_at >= RESEND_NS)
        piece_send(b);
    advance(b);
}

void backup_send_free(struct backup_send *b)
{
    if (!b)
        return;
    db_view_close(b->view);
    dump_writer_fini(&b->writer);
    buf_unref(b->next);
    buf_unref(b->piece);
    free(b);
}
