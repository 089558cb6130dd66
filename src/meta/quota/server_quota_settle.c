/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes the leader establish the true usage of a quota before it refuses anything with EDQUOT (PROTOCOL 15.3, 15.9).
 *
 * The state machine counts too much rather than too little: reservations that are not used, sizes of files that their writers have
 * truncated since, and deleted files that have been closed. So before an operation fails for lack of bytes, the leader recalls the write
 * leases below the quota, asks who still has the deleted files open, and releases those that nobody has.
 *
 * A rename, restore or clone waits for that before it is proposed. A commit must never wait, so a writer is told to try again until a round
 * of recalls that began after the first refusal of the same size is complete.
 *
 * Deleted files are also checked and released in the background, several times a second. quota_closed() tells an unlink or a rename that
 * nobody has its victim open, so that the file never counts as deleted. This file also creates and frees the leader's quota state.
 */
#include <string.h>
#include <utlist.h>

#include "common/base/work.h"
#include "meta/quota/server_quota_int.h"

#define WRITER_NS (2 * NS_PER_S)     /* a refused writer that has not asked again for so long has given up */
#define RELEASE_NS (250 * NS_PER_MS) /* between two looks at the deleted files */
#define DECIDE_NS (40 * NS_PER_S)    /* as long as a writer tries */
#define CLOSE_NS (3 * NS_PER_S)      /* for a client to give back the lease of a file that was closed */
#define ASK_NS NS_PER_S              /* between two questions to the clients that may merely have one cached */
#define LOOKED_MAX ((uint32_t)WORK_BUDGET / WORK_ROW_UNITS) /* deleted files that one tick examines */
#define RECALL_ITEMS 3U /* A recall visits the file and its holder, and is an item itself. */
#define SWEEP_DIRS 3U   /* the quota, and what a rename moves and replaces */
#define WANTS_MAX 32U   /* concurrent writes to one file whose retries are recognized */

/* The files that were charged anywhere when an operation began to settle a quota. Their leases are recalled one work budget at a time. */
struct quota_sweep {
    uint64_t dirs[SWEEP_DIRS], except; /* 0: none */
    uint32_t next, n;
    uint64_t files[];
};

struct quota_round {
    uint64_t dir;
    struct meta_op *op;     /* waits for the recalls; NULL: no round is running */
    uint64_t began, passed; /* serial numbers: of the last round that began, and of the last that is complete */
    uint64_t except;        /* the file whose lease it leaves alone, or 0 */
    uint64_t used_at;
    struct quota_round *prev, *next;
};

struct quota_writer {
    uint64_t ino, dir;
    uint64_t since;            /* the serial number of the first refusal of its latest request */
    uint64_t want;             /* the size that it was last refused, or 0 */
    uint64_t wants[WANTS_MAX]; /* a ring of all the sizes that it was refused */
    unsigned n_wants;
    uint64_t used_at;
    bool all_open; /* At its last refusal, some client had a lease on each deleted file, so a round could ask about it. */
    bool settled;
    UT_hash_handle hh;
};

/* ---- deleted files ---- */

enum openness { CLOSED, OPEN, UNKNOWN };

static enum openness openness(struct meta_server *s, uint64_t ino)
{
    enum openness is = CLOSED;
    struct fsm_lease f;

    if (!s->lead->settled)
        return UNKNOWN;
    if (fsm_lease(s->fsm, ino, &f))
        return f.dead ? UNKNOWN : OPEN;
    for (const struct lease_ref *r = lease_refs_of(s->lead->leases, ino); r; r = r->next) {
        const struct meta_session *x = container_of(r->session, struct meta_session, lease);

        if (x->lease.asserted && env_now(s->env) - x->heard_at <= session_right_ns(s))
            return OPEN;
        is = UNKNOWN; /* The client is silent or has not answered. It will list what it holds, or lose the file (PROTOCOL 2.7). */
    }
    return is;
}

uint64_t quota_closed(struct meta_server *s, const struct meta_op *op)
{
    uint64_t ino = op->named[op->type != MSG_UNLINK]; /* a rename, or the restore of a version, replaces its second name */
    uint64_t said = op->type == MSG_RENAME   ? ((const struct rename_req *)op->msg)->closed
                    : op->type == MSG_UNLINK ? ((const struct unlink_req *)op->msg)->closed
                                             : 0;
    struct fsm_lease f;

    if (!ino || !fsm_has_quotas(s->fsm) || fsm_level(s->fsm) < LEVEL_RETENTION || !s->lead->settled)
        return 0;
    if (fsm_lease(s->fsm, ino, &f) && (f.session != op->session || said != ino))
        return 0;
    for (const struct lease_ref *r = lease_refs_of(s->lead->leases, ino); r; r = r->next) {
        if (r->session->id != op->session || said != ino)
            return 0;
    }
    return ino;
}

static void released(struct meta_server *s, struct meta_op *op, int status)
{
    (void)op;
    (void)status; /* what is still charged is found again */
    s->lead->quota->releasing--;
}

/* Releases those of the deleted @files that nobody has open, and returns their number. It overwrites the list. */
static uint32_t release_closed(struct meta_server *s, struct wire_u64s files, bool *ret_all_open)
{
    uint32_t closed = 0;

    *ret_all_open = true;
    for (uint32_t i = 0; i < files.n; i++) {
        enum openness is = openness(s, files.items[i]);

        *ret_all_open = *ret_all_open && is == OPEN;
        if (is == CLOSED)
            files.items[closed++] = files.items[i];
    }
    for (uint32_t at = 0; at < closed; at += REAP_BATCH) {
        struct cmd_reap cmd = {.inos = {files.items + at, MIN(closed - at, (uint32_t)REAP_BATCH)}};

        s->lead->quota->releasing += internal_propose(s, CMD_QUOTA_RELEASE, &cmd_reap_schema, &cmd, released, NULL) == 0;
    }
    return closed;
}

/* Releases the deleted files below @dir that nobody has open. True: all that are charged there are known to be open. */
static bool release(struct meta_server *s, uint64_t dir)
{
    struct wire_u64s files;
    bool all_open;

    if (!fsm_quota_has_deleted(s->fsm))
        return true;
    files = fsm_quota_deleted(s->fsm, dir);
    (void)release_closed(s, files, &all_open);
    free(files.items);
    return all_open;
}

/* Asks the clients that hold a lease of one of these @kinds, but not the write lease, whether they have the deleted file open. */
static void ask_open(struct meta_server *s, struct meta_op *op, uint64_t ino, uint32_t kinds)
{
    struct fsm_lease f;
    uint64_t writer = fsm_lease(s->fsm, ino, &f) ? f.session : 0;

    for (struct lease_ref *r = lease_refs_of(s->lead->leases, ino); r; r = r->next) {
        if ((lease_kinds(r) & kinds) && r->session->id != writer && r->session->asserted)
            lease_ask_open(s->lead->leases, op ? &op->lease : NULL, r, env_now(s->env));
    }
}

/* A pass over the deleted files may take several ticks. If the list changes meanwhile, the next pass finds what this one has missed. */
static void deleted_tick(struct meta_server *s, uint64_t now)
{
    struct quota_lead *q = s->lead->quota;
    struct wire_u64s files, slice;
    bool asks, last, all_open;
    uint32_t closed;

    if (!fsm_quota_has_deleted(s->fsm) || q->releasing || now < q->release_at)
        return;
    files = fsm_quota_deleted(s->fsm, 0);
    q->release_from = q->release_from < files.n ? q->release_from : 0;
    slice = (struct wire_u64s){files.items + q->release_from, MIN(files.n - q->release_from, LOOKED_MAX)};
    last = q->release_from + slice.n == files.n;
    if (q->release_from == 0)
        q->pass_asks = now >= q->ask_at;
    asks = q->pass_asks;
    for (uint32_t i = 0; asks && i < slice.n; i++) {
        reap_held(s, slice.items[i]);
        ask_open(s, NULL, slice.items[i], LEASE_S); /* the other leases are given back unasked */
    }
    closed = release_closed(s, slice, &all_open);
    q->release_from = last ? 0 : q->release_from + slice.n - closed;
    q->release_at = last ? now + RELEASE_NS : now;
    free(files.items);
    if (!asks)
        return;
    q->ask_at = now + ASK_NS;
    server_turn(s);
}

/* ---- recalls ---- */

static void recall_writer(struct meta_server *s, struct meta_op *op, uint64_t ino, uint32_t kind)
{
    struct fsm_lease f;

    if (ino && fsm_lease(s->fsm, ino, &f) && !f.dir)
        x_recall(s, op, ino, &f, kind);
}

static bool sweep_covers(struct meta_server *s, const struct quota_sweep *sweep, uint64_t ino)
{
    for (unsigned i = 0; i < SWEEP_DIRS && ino != sweep->except; i++) {
        if (sweep->dirs[i] && fsm_quota_is_charged_below(s->fsm, ino, sweep->dirs[i]))
            return true;
    }
    return false;
}

static void sweep_continue(struct meta_op *op, const struct work_budget *budget)
{
    struct quota_sweep *sweep = op->sweep;
    struct meta_server *s = op->s;

    while (sweep->next < sweep->n && work_left(budget)) {
        uint64_t ino = sweep->files[sweep->next++];
        bool deleted = fsm_quota_is_deleted(s->fsm, ino);

        work_count(WORK_ITEMS, 1);
        if (!sweep_covers(s, sweep, ino))
            continue;
        work_count(WORK_ITEMS, RECALL_ITEMS);
        recall_writer(s, op, ino, deleted ? RECALL_ALL : RECALL_DOWNGRADE);
        if (!deleted)
            continue;
        ask_open(s, op, ino, LEASE_S | LEASE_O);
        op->sweeps_again = op->sweeps_again || fsm_lease(s->fsm, ino, &(struct fsm_lease){0});
    }
    if (sweep->next == sweep->n)
        free(TAKE(op->sweep));
}

/* Recalls the leases of the files that are charged below any of @dirs. If that leaves op->sweep set, the ticks continue it. */
static void recall_below(struct meta_op *op, const uint64_t dirs[SWEEP_DIRS], uint64_t except)
{
    const struct work_budget budget = work_budget();
    struct wire_u64s files = fsm_quota_charged(op->s->fsm, 0);

    ASSERT(!op->sweep);
    op->sweep = tc_malloc(sizeof(*op->sweep) + (files.n * sizeof(*files.items)));
    *op->sweep = (struct quota_sweep){.except = except, .n = files.n};
    memcpy(op->sweep->dirs, dirs, sizeof(op->sweep->dirs));
    memcpy(op->sweep->files, files.items, files.n * sizeof(*files.items));
    free(files.items);
    sweep_continue(op, &budget);
}

/* A downgrade may have crossed the recall of a deleted file. Once is enough, because whoever takes the write lease again has it open. */
static bool must_sweep_again(struct meta_op *op)
{
    bool again = op->sweeps_again && !op->swept_again;

    op->swept_again = op->swept_again || again;
    return again;
}

/* ---- renames, restores and clones ---- */

static uint64_t op_short_dir(struct meta_op *op)
{
    const struct trash_req *trash = op->msg;
    struct meta_server *s = op->s;
    bool dir_enters = false;
    uint64_t dir;

    if (op->type == MSG_CLONE)
        return fsm_quota_short_clone(s->fsm, op->msg);
    if (op->type == MSG_TRASH && fsm_replaces(s->fsm, trash))
        return fsm_quota_short_version(s->fsm, trash);
    if (op->type == MSG_TRASH)
        return trash->op == TRASH_RESTORE ? fsm_quota_short_restore(s->fsm, trash, op->named[0]) : 0;
    if (op->type == MSG_VERSIONING) {
        const struct versioning_req *put = op->msg;
        const struct rename_req rename = {.parent = put->from_dir, .new_parent = put->dir};

        return put->op == VERSIONING_PUT ? fsm_quota_short_rename(s->fsm, &rename, op->named[0], 0, &dir_enters) : 0;
    }
    dir = fsm_quota_short_rename(s->fsm, op->msg, op->named[0], op->named[1], &dir_enters);
    if (dir_enters)
        (void)delegations_recall(s, op, op->named[0]);
    return dir;
}

/* Recalls what is held in the quota that is too small, and in what the operation moves or replaces. */
static void op_settle(struct meta_op *op)
{
    struct meta_server *s = op->s;
    uint64_t dirs[SWEEP_DIRS] = {op->short_dir};

    for (unsigned i = 0; i < ARRAY_SIZE(op->named); i++) {
        if (op->named[i] && fsm_is_dir(s->fsm, op->named[i]))
            dirs[1 + i] = op->named[i];
        else /* a replaced file frees its bytes only if no lease is left that could hide an open file */
            recall_writer(s, op, op->named[i], i == 1 ? RECALL_ALL : RECALL_DOWNGRADE);
    }
    recall_below(op, dirs, 0);
    if (op->named[1] && !fsm_is_dir(s->fsm, op->named[1]))
        lease_recall_s(s->lead->leases, &op->lease, op->named[1], 0, RECALL_ALL, (struct wire_str){0}, env_now(s->env));
}

/* May the file that @op replaces turn out to be closed? Old sessions have yet to report, or news of a close() is on its way. */
static bool replaced_undecided(const struct meta_op *op)
{
    struct meta_server *s = op->s;

    if (fsm_level(s->fsm) < LEVEL_RETENTION || fsm_is_dir(s->fsm, op->named[1]))
        return false;
    return !s->lead->settled || (env_now(s->env) < op->started + CLOSE_NS && !quota_closed(s, op));
}

/* Is a deleted file in its way of which a client has yet to say whether it is open? A silent client's session ends before long. */
static bool op_undecided(const struct meta_op *op)
{
    struct wire_u64s files;
    bool unknown = false;

    if (!op->short_dir || env_now(op->s->env) > op->started + DECIDE_NS)
        return false;
    if (op->named[1] && replaced_undecided(op))
        return true;
    files = fsm_quota_deleted(op->s->fsm, op->short_dir);
    for (uint32_t i = 0; i < files.n && !unknown; i++)
        unknown = openness(op->s, files.items[i]) == UNKNOWN;
    free(files.items);
    return unknown;
}

static void ops_tick(struct meta_server *s)
{
    const struct work_budget budget = work_budget();
    struct meta_op *op = s->lead->ops;

    while (op) {
        bool ready = false;

        if (op->sweep) {
            sweep_continue(op, &budget);
            server_turn(s);
            ready = !op->sweep;
        } else if (op->undecided && !op_undecided(op)) {
            op->undecided = op->enters = false; /* it is checked again from the start */
            ready = true;
        }
        if (ready) {
            op_ready(op);
            op = s->lead ? s->lead->ops : NULL;
        } else {
            op = op->next;
        }
    }
}

bool quota_waits(struct meta_op *op)
{
    if (op->sweep)
        return true;
    if ((op->type != MSG_RENAME && op->type != MSG_TRASH && op->type != MSG_CLONE && op->type != MSG_VERSIONING) ||
        !fsm_has_quotas(op->s->fsm))
        return false;
    if (!op->enters || must_sweep_again(op)) {
        op->short_dir = op_short_dir(op);
        if (op->short_dir && !op->credits_asked) { /* The write leases of the files that they cover appear only when the credits end. */
            op->credits_asked = true;
            credits_recall(op->s, op, op->short_dir);
            if (op->lease.waits)
                return true;
        }
        op->enters = true;
        if (op->short_dir)
            op_settle(op);
        if (op->lease.waits || op->sweep) {
            server_turn(op->s);
            return true;
        }
    }
    op->undecided = op_undecided(op);
    if (op->undecided)
        return true;
    if (op->short_dir)
        (void)release(op->s, 0); /* this entry precedes that of the operation */
    op->short_dir = 0;
    return false;
}

/* ---- writers ---- */

static struct quota_round *round_of(struct lead *l, uint64_t dir)
{
    struct quota_round *r;

    DL_SEARCH_SCALAR(l->quota->rounds, r, dir, dir);
    if (!r) {
        r = tc_calloc(1, sizeof(*r));
        r->dir = dir;
        DL_APPEND(l->quota->rounds, r);
    }
    return r;
}

static void round_end(struct quota_round *r)
{
    r->passed = r->began;
    op_free(TAKE(r->op));
}

void quota_round_ready(struct meta_op *op)
{
    struct quota_round *r = op->arg;
    struct meta_server *s = op->s;

    if (!op->sweep && must_sweep_again(op)) {
        recall_below(op, (const uint64_t[SWEEP_DIRS]){r->dir}, r->except);
        server_turn(s);
    }
    if (op->sweep || op->lease.waits)
        return;
    if (!release(s, r->dir)) /* A revoked lease is no answer, so its holder must be asked in another round. */
        r->began = r->passed;
    round_end(r);
}

static void round_begin(struct meta_server *s, struct quota_round *r, uint64_t except)
{
    r->op = op_new(s, OP_INTERNAL, NULL);
    if (!r->op)
        return; /* the writer asks again */
    r->op->type = CMD_QUOTA_RELEASE;
    r->op->arg = r;
    r->began = ++s->serial;
    r->except = except;
    credits_recall(s, r->op, r->dir);
    recall_below(r->op, (const uint64_t[SWEEP_DIRS]){r->dir}, except);
    if (r->op->lease.waits || r->op->sweep)
        server_turn(s);
    else
        round_end(r);
}

static struct quota_writer *writer_find(const struct lead *l, uint64_t ino)
{
    struct quota_writer *w;

    HASH_FIND(hh, l->quota->writers, &ino, sizeof(ino), w);
    return w;
}

static void writer_free(struct lead *l, struct quota_writer *w)
{
    HASH_DEL(l->quota->writers, w); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
    free(w);
}

void quota_full(struct meta_server *s, uint64_t ino, uint64_t dir, bool only_reserved)
{
    struct lead *l = s->lead;
    struct quota_round *r = round_of(l, dir);
    struct quota_writer *w = writer_find(l, ino);

    if (!w) {
        w = tc_calloc(1, sizeof(*w));
        w->ino = ino;
        HASH_ADD(hh, l->quota->writers, ino, sizeof(w->ino), w);
    }
    /* Reservations are recalled as often as they are in the way. A client that lists its leases after a round has not been asked yet. */
    if (w->dir != dir || only_reserved || !w->all_open) {
        w->dir = dir;
        w->since = ++s->serial;
    }
    w->used_at = r->used_at = env_now(s->env);
    w->all_open = release(s, dir);
    /* Writers that compete for the last bytes all give back what they have, or each would keep the others from getting them. */
    if (!r->op && r->began < w->since)
        round_begin(s, r, only_reserved ? 0 : ino);
    w->settled = r->passed > w->since && w->all_open;
}

/* Only a retry may be refused because of an earlier round. Space may have been freed between that round and a request for another size. */
static void writer_asks(struct meta_server *s, struct quota_writer *w, uint64_t want)
{
    w->want = want;
    for (unsigned i = 0; i < WANTS_MAX; i++) {
        if (w->wants[i] == want)
            return;
    }
    if (w->n_wants > 0) { /* For the first request, quota_full() has just done this. */
        w->since = ++s->serial;
        w->settled = false;
    }
    w->wants[w->n_wants++ % WANTS_MAX] = want;
}

/* The size that the file has or may get. attr.reach would not do, because it also covers what earlier leases had reserved. */
static uint64_t size_granted(struct meta_server *s, const struct commit_result *res)
{
    const uint64_t size = MAX(res->reach, res->has_attr ? res->attr.size : 0);
    struct fsm_lease f;

    return fsm_lease(s->fsm, res->ino, &f) ? MAX(size, f.reach) : size;
}

void quota_answer(struct meta_server *s, uint64_t want, struct commit_result *res)
{
    struct quota_writer *w = res->status == 0 ? writer_find(s->lead, res->ino) : NULL;
    uint64_t fits;

    if (w && w->want && size_granted(s, res) >= w->want) {
        writer_free(s->lead, w); /* It may have got that space with a new lease. A later refusal needs a round of its own. */
        return;
    }
    if (!w || !want)
        return;
    writer_asks(s, w, want);
    fits = fsm_quota_fits(s->fsm, res->ino);
    res->full = w->settled && want > fits;
    res->fits = res->full ? fits : 0;
    if (res->full || res->reach >= want)
        writer_free(s->lead, w);
}

/* Forgets the writers and the finished rounds that were last used before @before. */
static void forget(struct lead *l, uint64_t before)
{
    struct quota_writer *w, *next_writer;
    struct quota_round *r, *next_round;

    HASH_ITER (hh, l->quota->writers, w, next_writer) {
        if (w->used_at < before)
            writer_free(l, w);
    }
    DL_FOREACH_SAFE(l->quota->rounds, r, next_round)
    {
        if (r->used_at < before && (!r->op || before == UINT64_MAX)) {
            DL_DELETE(l->quota->rounds, r);
            free(r);
        }
    }
}

void quota_settle_tick(struct meta_server *s, uint64_t now)
{
    forget(s->lead, now > WRITER_NS ? now - WRITER_NS : 0);
    quota_trees_tick(s);
    deleted_tick(s, now);
    ops_tick(s);
}

void quota_lead_begin(struct lead *l)
{
    l->quota = tc_calloc(1, sizeof(*l->quota));
}

void quota_lead_end(struct lead *l)
{
    forget(l, UINT64_MAX); /* the operations of the rounds end with all others */
    free(l->quota->held.items);
    free(l->quota);
}
