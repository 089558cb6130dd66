/* SPDX-License-Identifier: Apache-2.0 */
/* Implements check_losses.h. It reads what the logs contain and what the servers have applied, but not why they refused the rest. */
#include "sim/checks/check_losses.h"

#include <inttypes.h>
#include <sys/stat.h>

#include "client/writeback/writeback_internal.h"
#include "meta/fsm/fsm_resend.h"
#include "namespace/ops.h"
#include "sim/checks/changes.h"
#include "sim/checks/excuses.h"

enum { LOGGED_MAX = 1024 };

static struct watched_log {
    uint64_t deaths, session;
    uint64_t from, to; /* the positions in the log when it was last examined */
    uint64_t batches;  /* the number that the state machine has applied */
    size_t first;      /* the index of the first change that can belong to this session */
    size_t ops[LOGGED_MAX]; /* the indexes of the changes that are in the log, oldest first */
    unsigned n;
    bool known;
} logs[CLIENTS_MAX];

/* ---- the client's side ---- */

/* The END of a delegation is no application's operation, and has no operands. */
static bool is_end(const struct recorded_change *op)
{
    return !op->names[0] && !op->inos[0];
}

static void describe(struct tc_client *tc, const struct writeback_record *r, struct recorded_change *op)
{
    struct wire_arena arena = {0};
    union ns_writeback_req req;
    struct ns_operands o;

    ASSERT(ns_writeback_decode(r->type, slice_of(r->body, (size_t)r->len), &arena, &req) == 0);
    o = ns_op_find(r->type)->operands(&req);
    for (unsigned k = 0; k < o.n_names; k++) {
        op->dirs[k] = o.names[k].dir;
        op->names[k] = name_key(o.names[k].dir, o.names[k].name.p, o.names[k].name.n);
    }
    for (unsigned k = 0; k < WRITEBACK_TOUCHED && r->touched[k]; k++) {
        if (!change_touches(op, r->touched[k]))
            change_add_inode(op, r->touched[k]);
    }
    op->adds_name = r->type != MSG_UNLINK && r->type != MSG_SETATTR;
    op->takes_name = r->type == MSG_UNLINK || r->type == MSG_RENAME;
    op->deletes = r->type == MSG_UNLINK || (r->type == MSG_RENAME && op->inos[1]);
    if (r->type == MSG_SETATTR) {
        op->dirs[0] = r->ino;
        op->may_protect = !S_ISREG(inode_find(tc, o.ino)->attr.mode);
    }
    wire_arena_fini(&arena);
}

static void read_new_operations(struct client *cl, struct watched_log *w)
{
    const struct writeback *s = cl->tc->writeback;
    struct cluster *c = cl->c;
    const struct writeback_record *r;

    for (w->to = MAX(w->to, s->log->from); (r = writeback_record_next(s, &w->to, s->log->to)); w->to += r->size) {
        size_t k;

        if (w->n && c->changes[w->ops[w->n - 1]].number == r->number) /* Two attribute changes have been merged. */
            continue;
        ASSERT(w->n < LOGGED_MAX);
        k = w->ops[w->n++] = change_begin(cl);
        c->changes[k].number = r->number;
        if (r->type != STREAM_OP_END)
            describe(cl->tc, r, &c->changes[k]);
    }
}

static bool depends_on_a_loss(struct cluster *c, const struct watched_log *w, const struct recorded_change *op)
{
    for (const struct recorded_change *lost = c->changes + w->first; lost < c->changes + c->n_changes; lost++) {
        if (lost->number && lost->state == CHANGE_FAILED && lost->excused && life_same_process(c, lost->life, op->life) &&
            change_depends_on(op, lost))
            return true;
    }
    return false;
}

/* The @n operations with the indexes in @lost have been dropped together. One can depend on a later one, for which it has made way. */
static void judge_losses(struct client *cl, const struct watched_log *w, const size_t *lost, unsigned n)
{
    const unsigned causes = cl->outage.causes;
    struct cluster *c = cl->c;

    for (bool progress = true; progress;) {
        progress = false;
        for (unsigned k = 0; k < n; k++) {
            struct recorded_change *op = &c->changes[lost[k]];

            if (!op->excused && ((causes & (OUTAGE_NO_RESEND | OUTAGE_EVICTED)) ||
                                 ((causes & OUTAGE_REVOKED) && (change_is_contradicted(c, op) || depends_on_a_loss(c, w, op)))))
                progress = op->excused = true;
        }
    }
    for (unsigned k = 0; k < n; k++) {
        const struct recorded_change *op = &c->changes[lost[k]];

        cluster_log(c, "client %u has lost operation %" PRIu64 " of %.6f on inode %" PRIu64 " in %" PRIu64, cl->index, op->number,
                    (double)op->begun / 1e9, op->inos[0], op->dirs[0]);
        if (!op->excused)
            cluster_fail(c, "client %u has lost operation %" PRIu64 " on inode %" PRIu64 " in %" PRIu64 ", which nobody has contradicted",
                         cl->index, op->number, op->inos[0], op->dirs[0]);
    }
}

/*
 * Finds the operations that have left the log. If the session has @ended, those are all, and the client may also report the ones that were
 * applied, because it has not had the reply.
 */
static void find_dropped(struct client *cl, struct watched_log *w, bool ended)
{
    const struct writeback *s = cl->tc->writeback;
    uint64_t at = s->log->from;
    size_t lost[LOGGED_MAX];
    unsigned n_lost = 0, kept = 0;

    for (unsigned k = 0; k < w->n; k++) {
        const struct writeback_record *r = ended ? NULL : writeback_record_next(s, &at, s->log->to);
        struct recorded_change *op = &cl->c->changes[w->ops[k]];

        if (r && r->number == op->number) {
            w->ops[kept++] = w->ops[k];
            at += r->size;
            continue;
        }
        if (is_end(op))
            continue;
        if (op->state == CHANGE_PENDING) {
            op->state = CHANGE_FAILED;
            op->ended = sim_now(cl->c->s);
            lost[n_lost++] = w->ops[k];
        }
        if (op->state == CHANGE_FAILED || ended || cl->doomed)
            excuses_operation_lost(cl, op);
    }
    w->n = kept;
    judge_losses(cl, w, lost, n_lost);
}

static void examine_log(struct client *cl, struct watched_log *w)
{
    const struct writeback_log *log = cl->tc->writeback->log;

    if (w->known && w->session != cl->tc->link.session)
        find_dropped(cl, w, true);
    if (!w->known || w->session != cl->tc->link.session) {
        w->known = true;
        w->session = cl->tc->link.session;
        w->from = w->to = log->from;
        w->batches = log->n;
        w->first = cl->c->n_changes;
    }
    if (w->from != log->from)
        find_dropped(cl, w, false);
    w->from = log->from;
    read_new_operations(cl, w);
}

/* Only data that the client still has to send can be lost. */
static void examine_data(struct client *cl)
{
    for (const struct inode *i = cl->tc->x_list; i; i = i->x_next) {
        if (inode_unsaved(i))
            excuses_data_unsent(cl, i->ino);
    }
    for (const struct lost_lease *s = cl->tc->loss.saved; s; s = s->next)
        excuses_data_unsent(cl, s->ino->ino);
}

/* ---- the servers' side ---- */

/* One batch is in flight at a time, and it begins with the oldest operation in the log. */
static void examine_batch(struct cluster *c, struct watched_log *w, struct fsm *f)
{
    struct wire_arena arena = {0};
    struct fsm_result reply;
    struct stream_res res;

    if (fsm_stream_next(f, w->session) <= w->batches + 1)
        return;
    ASSERT(fsm_stream_known(f, w->session, ++w->batches, &reply) == FSM_KEPT);
    ASSERT(wire_decode(slice_of(reply.body->data, reply.body->len), &stream_res_schema, &arena, &res) == 0);
    for (unsigned k = 0; k < MIN(res.done + res.passed, w->n); k++) {
        struct recorded_change *op = &c->changes[w->ops[k]];

        if (k / 8 < res.skipped.n && (res.skipped.p[k / 8] >> k % 8 & 1)) { /* sim-owners judges these itself (PROTOCOL 22.2). */
            op->excused = true;
        } else {
            op->state = CHANGE_APPLIED;
            op->ended = sim_now(c->s);
        }
    }
    wire_arena_fini(&arena);
    buf_unref(reply.body);
}

static bool resends(const struct client *cl)
{
    return (cl->outage.causes & OUTAGE_REVOKED) && logs[cl->index].n > 0;
}

/* Whether another session's revocation has marked @ino, or a client that is resending too has its lease. */
static bool is_taken(struct cluster *c, struct fsm *f, uint64_t session, uint64_t ino)
{
    struct fsm_lease lease = {0};
    uint64_t marked;

    if (!ino || (fsm_lease(f, ino, &lease) && lease.session == session))
        return false;
    for (const struct client *cl = c->clients; cl < c->clients + c->opt.n_client; cl++) {
        if (resends(cl) && logs[cl->index].session == lease.session)
            return true;
    }
    marked = fsm_revoked_session(f, ino);
    return marked && marked != session;
}

static void examine_marks(struct cluster *c, const struct watched_log *w, struct fsm *f)
{
    for (unsigned k = 0; k < w->n; k++) {
        struct recorded_change *op = &c->changes[w->ops[k]];

        for (size_t i = 0; i < ARRAY_SIZE(op->dirs) && !op->excused; i++)
            op->excused = is_taken(c, f, w->session, op->dirs[i]) || is_taken(c, f, w->session, op->inos[i]);
    }
}

/* A call that changes a name also changes the inode that the name refers to, which its actor does not know. */
static void resolve_names(struct cluster *c, struct fsm *f, bool advanced)
{
    for (unsigned i = 0; i < c->n_actors; i++) {
        const struct call_subject *s = &c->actors[i]->subject;
        struct recorded_change *call = c->actors[i]->calling && s->recorded ? &c->changes[s->change] : NULL;
        uint64_t ino;
        uint32_t mode;

        if (!call || (call->resolved && !advanced))
            continue;
        call->resolved = true;
        for (size_t k = 0; k < ARRAY_SIZE(s->names) && s->names[k] && call->takes_name; k++) {
            if (fsm_dentry(f, s->inos[k], wire_str_of(s->names[k]), &ino, &mode) == 0)
                change_add_inode(call, ino);
        }
    }
}

/* ---- after each event ---- */

/* A call on a file can report a loss in the directory in which its client believes the file to be. */
static void find_directories(const struct client *cl)
{
    for (unsigned k = 0; k < cl->c->n_actors; k++) {
        struct actor *a = cl->c->actors[k];
        const struct inode *i = a->cl == cl && !a->calling && a->status == -TC_E_IO ? inode_find(cl->tc, a->subject.inos[0]) : NULL;

        if (i && !a->subject.directory)
            a->subject.directory = inode_is_exclusive(cl->tc, i) ? i->sole[0].dir : i->attr.parent;
    }
}

/* The last batch of a dead process may still arrive. */
static void log_died(struct client *cl, struct watched_log *w)
{
    for (unsigned k = 0; k < w->n; k++)
        cl->c->changes[w->ops[k]].ended = MIN(cl->c->changes[w->ops[k]].ended, sim_now(cl->c->s) + UNANSWERED_NS);
    w->deaths = cl->deaths;
    w->known = false;
    w->n = 0;
}

void check_losses(struct cluster *c, struct fsm *f, bool advanced)
{
    bool any_resends = false;

    for (struct client *cl = c->clients; cl < c->clients + c->opt.n_client; cl++) {
        struct watched_log *w = &logs[cl->index];
        const bool was_known = w->known;

        if (w->deaths != cl->deaths)
            log_died(cl, w);
        if (cl->tc && cl->tc->writeback && c->opt.behind)
            examine_log(cl, w);
        if (f && w->known && (advanced || !was_known))
            examine_batch(c, w, f);
        if (advanced && resends(cl))
            examine_marks(c, w, f);
        if (cl->tc && cl->outage.causes)
            examine_data(cl);
        if (cl->tc && cl->losses.operation)
            find_directories(cl);
        any_resends = any_resends || resends(cl);
    }
    if (f && any_resends)
        resolve_names(c, f, advanced);
}
