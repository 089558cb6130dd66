/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recovers unclean inodes (PROTOCOL 3.6), with at most one job (jobs/job.h) for each. Whoever meets such an inode, or the sweeper, starts
 * one of these two:
 *
 *   - Size recovery asks a read quorum of every group that may hold a block for the last size that the dead writer recorded.
 *   - Reconciliation has the replicas compare and repair the chunks, window by window. If the file could have more chunks than there are
 *     groups, it may be sparse and of any size, so all replicas are first asked where the next window begins. After a failure, the sweeper
 *     starts it again.
 */
#include "common/base/work.h"
#include "meta/jobs/round.h"
#include "meta/server/server_narrow.h"

#define RESEND_NS (300 * NS_PER_MS)
#define RESEND_DOUBLES 5 /* a large file takes a store a while */
#define RECONCILE_TIMEOUT_NS (10 * NS_PER_S)
#define NARROW_AFTER_NS (60 * NS_PER_S) /* If nobody waits for the file, a node has this long to restart (PROTOCOL 6.11). */
#define WINDOW 1024u
#define SWEEP_FILES 32u /* in one tick, as far as the work budget allows: each may span every placement group */

struct recovery {
    uint64_t ino;
    enum { SIZING, COMPARING, COMPARED } phase;
    uint32_t chunks; /* [0, chunks) may hold data */
    uint64_t epoch;  /* of the inode when the job began */
    uint64_t from;   /* the oldest epoch of its mark */
    struct meta_server *s;
    struct fiber *job;
    UT_hash_handle hh; /* lead->recoveries, by ino */
};

static struct recovery *recovery_find(struct meta_server *s, uint64_t ino)
{
    struct recovery *r;

    HASH_FIND(hh, s->lead->recoveries, &ino, sizeof(ino), r);
    return r;
}

static void recovery_free(void *recovery)
{
    struct recovery *r = recovery;

    HASH_DEL(r->s->lead->recoveries, r);
    free(r);
}

static uint32_t chunks_of(uint64_t reach)
{
    uint64_t n = (reach + CHUNK_SIZE - 1) / CHUNK_SIZE;

    return n > UINT32_MAX ? UINT32_MAX : (uint32_t)n;
}

static uint32_t pg_of(const struct recovery *r, uint32_t index)
{
    struct map m = {.pg_count = fsm_genesis(r->s->fsm)->pg_count};

    work_count(WORK_GROUPS, 1);
    return map_pg_of(&m, r->ino, index);
}

/* Begins a round that needs every group in which the file may have a chunk. */
static struct round *ask_groups(struct fiber *f, const struct recovery *r, struct round_rules rules)
{
    uint32_t left = fsm_genesis(r->s->fsm)->pg_count;
    struct round *round;

    rules.query.resend_ns = RESEND_NS;
    rules.query.backoff = RESEND_DOUBLES;
    round = round_new(f, &rules);
    for (uint32_t i = 0; i < r->chunks && left > 0 && fiber_yield(f) == 0; i++)
        left -= round_need(round, pg_of(r, i));
    return round;
}

/* ---- (a) size ---- */

/* Folds a node's answer into @cmd. *@vepoch is the epoch of the version that @cmd has. */
static void size_take(struct round_node *n, struct cmd_size_recovered *cmd, uint64_t *vepoch)
{
    struct rpc_answer *a = &n->answer;
    bool partial = a->status == -TC_E_UNKNOWN_BLOCK && a->body.len; /* It has lost the size that some chunk recorded. */
    struct size_query_res res;

    if ((a->status < 0 && !partial) || wire_decode(a->body, &size_query_res_schema, &a->arena, &res) < 0)
        return;
    if (partial && !n->partial)
        LOG_WARN("meta", "a storage node has lost a size record of a file whose writer died; check the file's size",
                 "ino=%llu store=%llx", (unsigned long long)cmd->ino, (unsigned long long)n->store);
    n->counts = !partial;
    n->partial = partial;
    if (res.found && res.vepoch >= cmd->epoch && (!cmd->found || res.vepoch > *vepoch || (res.vepoch == *vepoch && res.vseq > cmd->vseq))) {
        *vepoch = res.vepoch;
        cmd->found = true;
        cmd->vseq = res.vseq;
        cmd->size = res.size;
        cmd->mtime = res.mtime;
    }
}

/* Completes @cmd. Returns false if the question has become obsolete meanwhile. */
static bool size_ask(struct fiber *f, const struct recovery *r, struct cmd_size_recovered *cmd)
{
    struct size_query_req req = {.ino = r->ino, .chunks = r->chunks, .epoch = cmd->epoch};
    struct round *round = ask_groups(f, r, (struct round_rules){.query = {.type = MSG_SIZE_QUERY, .body = &req}, .barrier = &req.barrier});
    uint64_t vepoch = 0;

    for (;;) {
        bool settled = round_settle(round);
        struct round_node *n;
        struct fsm_lease x;

        if (fiber_cancelled(f) || !fsm_lease(r->s->fsm, r->ino, &x) || !x.dead || x.epoch != cmd->epoch || chunks_of(x.reach) > r->chunks)
            return false;
        if (settled)
            return true;
        if ((n = round_next(round)))
            size_take(n, cmd, &vepoch);
    }
}

static void recover_size(struct fiber *f, struct meta_server *s, struct recovery *r)
{
    struct fsm_lease x;

    /* The first pause lets the caller finish its own step. The lease may be gone, or an earlier leader's entry may have ended it. */
    for (size_t mark = fiber_mark(f); job_pause(f, 0) == 0 && fsm_lease(s->fsm, r->ino, &x) && x.dead; fiber_release(f, mark)) {
        struct cmd_size_recovered cmd = {.ino = r->ino, .epoch = x.epoch};
        int status;

        r->chunks = MAX(r->chunks, chunks_of(x.reach));
        if (!size_ask(f, r, &cmd))
            continue;
        fiber_release(f, mark);
        status = job_propose(f, CMD_SIZE_RECOVERED, &cmd_size_recovered_schema, &cmd);
        if (status < 0)
            LOG_WARN("meta", "file size recovery was rejected", "ino=%llu error=\"%s\"", (unsigned long long)r->ino, tc_strerror(status));
        break;
    }
    lease_recovered(s->lead->leases, r->ino); /* whoever waits looks again */
    server_turn(s);
}

/* ---- (b) reconcile ---- */

/* Advances *@base to the first chunk that any replica has from there on, or to the end. Returns false if a replica does not answer. */
static bool seek(struct fiber *f, const struct recovery *r, uint64_t *base)
{
    struct chunk_seek_req req = {.ino = r->ino, .from = (uint32_t)*base, .to = r->chunks};
    struct rpc_query q = {.type = MSG_CHUNK_SEEK, .body = &req, .deadline = env_now(f->env) + RECONCILE_TIMEOUT_NS};
    size_t mark = fiber_mark(f);
    struct round *round = ask_groups(f, r, (struct round_rules){.query = q, .barrier = &req.barrier, .all_replicas = true});
    bool settled;

    *base = r->chunks;
    while (!(settled = round_settle(round)) && !fiber_cancelled(f) && env_now(f->env) < q.deadline) {
        struct round_node *n = round_next(round);
        struct chunk_seek_res res;

        if (n && (n->counts = rpc_decode(&n->answer, &chunk_seek_res_schema, &res) == 0) && res.found)
            *base = MIN(*base, MAX(res.index, req.from));
    }
    fiber_release(f, mark);
    return settled && !fiber_cancelled(f);
}

/*
 * A voter that is up; 0: none. It is another one with each sweep: a voter that has lost the version of a block takes it from no
 * other that reconciles (PROTOCOL 4.9).
 */
static uint64_t pg_any_up(struct meta_server *s, const struct map_pg *p)
{
    for (unsigned v = 0; v < p->n; v++) {
        uint64_t store = p->voters[(v + s->lead->sweeps) % p->n];

        if (store_up(s, store))
            return store;
    }
    return 0;
}

/* Asks one node after another to reconcile the chunks of the window that it has and that are left. Returns false after a failure. */
static bool reconcile_window(struct fiber *f, const struct recovery *r, uint32_t base)
{
    struct meta_server *s = r->s;
    uint32_t left[WINDOW], n_left = MIN(WINDOW, r->chunks - base);
    uint64_t indexes[WINDOW];

    for (uint32_t i = 0; i < n_left; i++)
        left[i] = base + i;
    while (n_left > 0) {
        struct reconcile_req req = {.barrier = fsm_map_epoch(s->fsm), .ino = r->ino, .from_epoch = r->from, .indexes.items = indexes};
        struct rpc_query q = {.type = MSG_RECONCILE, .body = &req, .store = pg_any_up(s, fsm_pg(s->fsm, pg_of(r, left[0]))),
                              .deadline = env_now(s->env) + RECONCILE_TIMEOUT_NS};

        for (uint32_t i = 0; i < n_left && q.store; i++) {
            if (map_is_c1(fsm_pg(s->fsm, pg_of(r, left[i])), q.store))
                indexes[req.indexes.n++] = left[i];
            else
                left[i - req.indexes.n] = left[i];
        }
        if (!req.indexes.n || job_call(f, &q, NULL) < 0)
            return false;
        n_left -= req.indexes.n;
    }
    return true;
}

static void reconcile(struct fiber *f, struct meta_server *s, struct recovery *r)
{
    if (job_pause(f, 0) < 0) /* One step can start many of these jobs, and must not pay for them all. */
        return;
    for (uint64_t base = 0; base < r->chunks && fsm_has_table(s->fsm); base += WINDOW) {
        if (r->chunks > fsm_genesis(s->fsm)->pg_count && !seek(f, r, &base))
            return;
        if (base < r->chunks && !reconcile_window(f, r, (uint32_t)base))
            return;
    }
    r->phase = COMPARED;
    (void)job_propose(f, CMD_RECONCILED, &cmd_reconciled_schema, &(struct cmd_reconciled){.ino = r->ino, .mark_change = r->epoch});
}

/* ---- starting them ---- */

static void recover(struct fiber *f, struct meta_server *s, void *arg)
{
    struct recovery *r = fiber_hold(f, recovery_free, tc_memdup(arg, sizeof *r));

    r->job = f;
    HASH_ADD(hh, s->lead->recoveries, ino, sizeof(r->ino), r);
    (r->phase == SIZING ? recover_size : reconcile)(f, s, r);
}

/* If the job cannot be started, the sweeper comes back to the inode. */
static void recovery_start(struct meta_server *s, uint64_t ino, bool sizing, const struct attr *attr)
{
    struct recovery r = {.ino = ino, .phase = sizing ? SIZING : COMPARING, .chunks = chunks_of(MAX(attr->reach, attr->size)),
                         .epoch = attr->epoch, .from = attr->unclean_from, .s = s};

    ASSERT(!recovery_find(s, ino));
    (void)job_start(s, NULL, recover, &r);
}

void recovery_size(struct meta_server *s, uint64_t ino)
{
    struct recovery *r = recovery_find(s, ino);
    struct attr attr;

    if (r && r->phase == SIZING)
        return;
    if (r)
        fiber_cancel(r->job); /* the comparison would be refused anyway */
    recovery_start(s, ino, true, fsm_getattr(s->fsm, 0, ino, &s->arena, &attr) == 0 ? &attr : &(struct attr){0});
}

static void sweep_one(struct meta_server *s, uint64_t ino, uint64_t patience_ns)
{
    struct recovery *r = recovery_find(s, ino);
    struct attr attr;
    struct fsm_lease f;
    bool x;

    if (fsm_getattr(s->fsm, 0, ino, &s->arena, &attr) < 0 || attr.data_state < DATA_UNCLEAN)
        return;
    if (epoch_gen(attr.epoch) > epoch_gen(attr.unclean_from)) /* A previous version may show the blocks that are in doubt. */
        patience_ns = 0;
    x = fsm_lease(s->fsm, ino, &f);
    if (x && f.dead) {
        if (!r)
            recovery_size(s, ino);
    } else if (placement_narrow(s, ino, chunks_of(MAX(attr.reach, attr.size)), patience_ns)) {
        if (r && r->phase == COMPARING) /* It would only wait for its timeout. */
            fiber_cancel(r->job);
    } else if (!x && !r) {
        recovery_start(s, ino, false, &attr);
    }
}

void recovery_hurry(struct meta_server *s, uint64_t ino)
{
    if (HASH_COUNT(s->lead->recoveries) < RECOVERIES_MAX || recovery_find(s, ino))
        sweep_one(s, ino, 0);
}

void recovery_tick(struct meta_server *s)
{
    struct lead *l = s->lead;
    const struct work_budget budget = work_budget();
    uint64_t ino, now = env_now(s->env);
    uint32_t n = 0;

    if (now < l->sweep_at || HASH_COUNT(l->recoveries) >= RECOVERIES_MAX)
        return;
    for (; n < SWEEP_FILES && work_left(&budget) && fsm_unclean(s->fsm, &l->sweep, &ino, 1); n++)
        sweep_one(s, ino, NARROW_AFTER_NS);
    l->unclean_seen += n;
    if (n == 0) { /* the end: from the start again, in a while */
        l->sweep = (struct fsm_unclean_cursor){0};
        l->unclean_count = l->unclean_seen;
        l->unclean_seen = 0;
        l->sweeps++;
        l->sweep_at = now + s->cfg.sweep_ms * NS_PER_MS;
    }
}
