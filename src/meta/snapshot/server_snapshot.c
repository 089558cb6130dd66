/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Takes and deletes snapshots on the leader (PROTOCOL 13.10 to 13.15). A snapshot must show one instant for all clients, so the leader
 * first drains their writes with a barrier, which the code calls the *gate*. One snapshot is taken at a time, whether it is requested,
 * scheduled or needed for a tree clone.
 *
 *   ASKING ──► CLOSED ──► proposed        CLOSED too long: ASKING again, GATE_TRIES times
 *
 * In ASKING, the write leases and delegations below the directory are recalled, but may be granted again at once. Most buffered data is
 * thus flushed before any client has to wait. In CLOSED, none is granted there, and the remaining ones are recalled. Every acknowledged
 * change is then in the state machine or on the storage nodes, the entry is proposed, and the waiting operations continue. If the writers
 * cannot be drained in time, the request fails with BUSY, and the log and the status name the file.
 *
 * For a deleted snapshot, the leader invalidates the clients' caches and then proposes the entries that remove the old rows which were
 * preserved for it. This file also admits snapshot requests, by checking the servers' releases and the snapshot policy, and refuses changes
 * inside a snapshot. In replies to the storage nodes, it lists the snapshots and clones (*generations*) for which they must retain a file's
 * old blocks.
 */
#include "meta/snapshot/server_snapshot_int.h"

#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>

#include "common/base/text.h"
#include "common/base/work.h"
#include "common/wire/messages/schedule.h"
#include "meta/restore/fsm_salvage.h"
#include "meta/server/server_narrow.h"

#define GATE_NS (2 * NS_PER_S) /* the longest time for which the gate blocks other clients */
#define GATE_TRIES 3u
#define ASKING_NS (20 * NS_PER_S) /* in total; after that the request fails */
#define ASK_BATCH 4096u
#define RECALL_ITEMS 4u /* the work of one recall */
#define SWEEPS_PER_TICK 5u /* work budgets, which leaves more than half of the time to clients */
#define HURRY_NS (250 * NS_PER_MS) /* between two looks at the unclean files that a snapshot waits for */
#define STORES_HEARD_NS (5 * NS_PER_S) /* By then, a new leader knows the storage nodes' versions. */

enum gate_phase { GATE_ASKING, GATE_CLOSED };

struct gate {
    struct meta_op *op;
    uint64_t dir;
    enum gate_phase phase;
    unsigned tries;
    uint64_t closed_at;
    uint64_t hurry_at;
    bool files_asked; /* The write leases were recalled once while the gate was open. */
    bool fenced;     /* Everything that was proposed before the gate closed has been applied. */
    uint32_t serial; /* counts the closings, so that the fence of an earlier one is ignored */
};

void snapshots_lead_begin(struct lead *l)
{
    l->snapshots = tc_calloc(1, sizeof(*l->snapshots));
}

void snapshots_lead_end(struct lead *l)
{
    free(l->snapshots->survey);
    free(l->snapshots);
}

/* ---- recalls ---- */

/* Recalls the write leases below the directory. Returns true if there are none, and no file there is unclean. */
static bool ask_files(struct gate *g)
{
    struct meta_op *op = g->op;
    struct fsm_lease f;
    uint64_t *inos = tc_malloc(ASK_BATCH * sizeof(*inos));
    uint32_t n = fsm_busy_below(op->s->fsm, g->dir, inos, ASK_BATCH);

    for (uint32_t i = 0; i < n; i++) {
        if (fsm_lease(op->s->fsm, inos[i], &f))
            x_downgrade(op->s, op, inos[i], &f);
    }
    free(inos);
    return n == 0;
}

/* The same for delegations and write leases together. */
static bool ask_all(struct gate *g)
{
    (void)delegations_recall(g->op->s, g->op, g->dir);
    return !g->op->lease.waits && ask_files(g); /* The files that were created under a delegation appear when it ends. */
}

/* Returns whether the writes of a dead client below the directory are still being reconciled. */
static bool is_unclean(const struct gate *g)
{
    struct fsm *f = g->op->s->fsm;
    uint64_t *inos = tc_malloc(ASK_BATCH * sizeof(*inos));
    uint32_t n = fsm_busy_below(f, g->dir, inos, ASK_BATCH);
    struct fsm_lease l;
    bool unclean = false;

    for (uint32_t i = 0; i < n && !unclean; i++)
        unclean = !fsm_lease(f, inos[i], &l) || l.dead;
    free(inos);
    return unclean;
}

static void hurry_unclean(struct meta_server *s, struct gate *g, uint64_t now)
{
    uint64_t *inos = tc_malloc(ASK_BATCH * sizeof(*inos));
    uint32_t n = fsm_busy_below(s->fsm, g->dir, inos, ASK_BATCH);

    g->hurry_at = now + HURRY_NS;
    for (uint32_t i = 0; i < n; i++)
        recovery_hurry(s, inos[i]);
    free(inos);
}

/* ---- a refusal ---- */

char *path_quoted(struct meta_server *s, uint64_t ino, struct wire_str name)
{
    char room[NAME_LEN_MAX], dir_path[PATH_MAX], *path, *quoted;
    uint64_t dir = ino;

    if (!name.n && !fsm_is_dir(s->fsm, ino)) {
        name = fsm_file_name(s->fsm, ino, room, &dir);
        if (!name.n)
            return tc_asprintf("the file with inode %llu", (unsigned long long)ino);
    }
    if (fsm_path_of(s->fsm, dir, dir_path, sizeof(dir_path)) < 0)
        (void)snprintf(dir_path, sizeof(dir_path), "(inode %llu)", (unsigned long long)dir);
    path = name.n ? tc_asprintf("%s/%.*s", dir == INO_ROOT ? "" : dir_path, (int)name.n, name.p) : tc_asprintf("%s", dir_path);
    quoted = text_quote(path, strlen(path));
    free(path);
    return quoted;
}

/* EBUSY cannot name the file, so the log and the status do. An unclean file is preferred, because a write lease may be a new one. */
static void refuse(struct meta_server *s, struct gate *g)
{
    struct snapshots_lead *l = s->lead->snapshots;
    uint64_t *inos = tc_malloc(ASK_BATCH * sizeof(*inos));
    uint32_t n = fsm_busy_below(s->fsm, g->dir, inos, ASK_BATCH);
    struct attr attr = {0};

    for (uint32_t i = 0; i < n && attr.data_state < DATA_UNCLEAN; i++) {
        if (fsm_getattr(s->fsm, 0, inos[i], &s->arena, &attr) < 0)
            attr = (struct attr){0};
    }
    free(inos);
    if (attr.ino) {
        char *path = path_quoted(s, attr.ino, wire_str_of(""));

        LOG_WARN("meta", "a snapshot failed because a file is still being written or recovered", "file=%s", path);
        free(path);
        l->refused.dir = g->dir;
        l->refused.file = attr.ino;
        l->refused.epoch = attr.epoch;
    }
    op_reply(g->op, -TC_E_BUSY, slice_of(NULL, 0));
}

void refusal_problem(struct meta_server *s, struct meta_status *d)
{
    struct snapshots_lead *l = s->lead->snapshots;
    const char *why = "is being written and was not flushed in time", *cure = NULL;
    struct status_problem *p;
    struct attr attr;
    char *dir, *file;

    if (!l->refused.file || fsm_getattr(s->fsm, 0, l->refused.file, &s->arena, &attr) < 0 || !attr.nlink ||
        (attr.data_state < DATA_UNCLEAN && !(attr.flags & ATTR_HELD && attr.epoch == l->refused.epoch))) {
        l->refused.file = 0;
        return;
    }
    if (attr.data_state >= DATA_UNCLEAN) {
        why = "has failed writes that are not reconciled yet";
        cure = fsm_level(s->fsm) < LEVEL_SAFEGUARDS
                   ? "start the storage nodes that are down. After `tercet meta upgrade`, snapshots no longer need all of them"
                   : "try again. If it still fails, start the storage nodes that are down, free up space on full ones, upgrade older ones, "
                     "and stop using the file for a moment";
    }
    dir = survey_path_quoted(s, l->refused.dir);
    file = path_quoted(s, l->refused.file, wire_str_of(""));
    p = problem_add(d, PROBLEM_SNAPSHOT_FAILED, 0, "a snapshot of %s failed: %s %s", dir, file, why);
    p->cure = cure ? cure : p->cure;
    p->subject.name = survey_path(s, d, l->refused.dir);
    free(dir);
    free(file);
}

/* ---- the gate ---- */

/* Returns false if @op may bring a write lease, or an inode that is under one, below the directory. */
static bool op_passes_gate(const struct meta_op *op, const struct gate *g)
{
    const struct ns_op *row = ns_op_find(op->type); /* every operation that enters the queues has a row */

    if (row->barrier == NS_WAIT_IF_X)
        return !row->operands(op->msg).takes_x || !fsm_is_below(op->s->fsm, op->inos[0], g->dir);
    return row->barrier == NS_PASS;
}

bool snapshot_holds(struct meta_op *op)
{
    const struct gate *g = op->s->lead->snapshots->gate;

    return g && g->phase == GATE_CLOSED && !op_passes_gate(op, g);
}

static void gate_open(struct meta_server *s, struct gate *g)
{
    struct meta_op *op, *tmp;

    g->phase = GATE_ASKING;
    DL_FOREACH_SAFE(s->lead->ops, op, tmp)
    {
        if (op != g->op && op->kind == OP_MUTATION && !op->proposed && op->lease.state == LEASE_OP_RECALLING)
            op_ready(op);
    }
}

static void fenced(struct meta_server *s, struct meta_op *op, int status)
{
    struct gate *g = s->lead->snapshots->gate;

    (void)status;
    if (!g || (uintptr_t)op->arg != g->serial)
        return;
    g->fenced = true;
    if (!g->op->proposed)
        snapshot_ready(g->op);
}

static void gate_close(struct meta_server *s, struct gate *g)
{
    g->phase = GATE_CLOSED;
    g->closed_at = env_now(s->env);
    g->fenced = false;
    g->serial++;
    if (internal_propose(s, CMD_TICK, &empty_msg_schema, &(struct empty_msg){0}, fenced, (void *)(uintptr_t)g->serial) < 0)
        g->serial++; /* The tick tries again. */
}

static void gate_begin(struct meta_op *op, uint64_t dir)
{
    struct gate *g = tc_calloc(1, sizeof(*g));

    g->op = op;
    g->dir = dir;
    op->s->lead->snapshots->gate = g;
    (void)delegations_recall(op->s, op, dir);
    if (!op->lease.waits)
        snapshot_ready(op);
    else
        server_turn(op->s);
}

uint64_t snapshot_wanted(uint16_t type, const void *msg)
{
    const struct snapshot_req *req = msg;
    const struct clone_tree_req *clone = msg;

    if (type == MSG_CLONE_TREE)
        return clone->id || ino_is_view(clone->from) ? 0 : clone->from;
    return type == MSG_SNAPSHOT && !req->remove && !req->has_schedule && !req->has_report && !req->has_lock ? req->ino : 0;
}

bool snapshot_takes(struct meta_op *op)
{
    uint64_t dir = snapshot_wanted(op->type, op->msg);

    for (unsigned i = 0; i < op->n_inos; i++) {
        if (ino_is_view(op->inos[i])) {
            op_reply(op, -TC_E_ROFS, slice_of(NULL, 0));
            op_free(op);
            return true;
        }
    }
    if (dir)
        gate_begin(op, dir);
    return dir;
}

void snapshot_ready(struct meta_op *op)
{
    struct meta_server *s = op->s;
    struct gate *g = s->lead->snapshots->gate;

    if (op->answered || op->lease.waits) {
        if (!op->lease.waits)
            op_free(op);
        return;
    }
    if (s->lead->grace)
        return; /* Some sessions have yet to list their leases. The tick tries again. */
    if (!g->files_asked) {
        g->files_asked = true;
        (void)ask_files(g);
        server_turn(s);
    }
    if (op->lease.waits || (g->phase == GATE_ASKING && is_unclean(g)))
        return;
    if (g->phase == GATE_ASKING) {
        gate_close(s, g);
        (void)ask_all(g);
        server_turn(s);
        return;
    }
    if (!g->fenced)
        return;
    if (ask_all(g))
        op_propose(op);
    else
        server_turn(s);
}

void snapshot_freed(struct meta_op *op)
{
    struct lead *l = op->s->lead;
    struct gate *g = l->snapshots->gate;

    listing_forget(op);
    if (!g || g->op != op)
        return;
    if (l->leases && g->phase == GATE_CLOSED)
        gate_open(op->s, g);
    l->snapshots->gate = NULL;
    free(g);
}

static void gate_tick(struct meta_server *s, struct gate *g, uint64_t now)
{
    if (g->op->proposed || g->op->answered)
        return;
    if (now >= g->hurry_at)
        hurry_unclean(s, g, now);
    if (g->phase == GATE_CLOSED && now - g->closed_at >= GATE_NS) {
        LOG_WARN("meta",
                 is_unclean(g) ? "a snapshot is delayed because a file has failed writes that are not reconciled yet"
                               : "a snapshot is delayed because a client has not released its write leases",
                 "dir=%llu", (unsigned long long)g->dir);
        gate_open(s, g);
        if (++g->tries >= GATE_TRIES)
            refuse(s, g);
    }
    if (g->phase == GATE_ASKING && now - g->op->started >= ASKING_NS)
        refuse(s, g);
    if (!g->op->lease.waits) /* It may be waiting for a file's recovery, a lost fence or the end of the grace period. */
        snapshot_ready(g->op);
}

/* ---- deleted snapshots ---- */

/* Makes the clients drop the next part of what they have cached of the snapshot in @slot. */
static void recall_views(struct meta_server *s, struct snapshots_lead *state, uint32_t slot)
{
    struct work_budget budget = work_budget_exact();
    struct lease_op *op = &state->views->lease;

    for (; state->views_left && work_left(&budget); state->views_left--) {
        uint64_t ino = lease_views_next(s->lead->leases, slot);
        uint32_t before = op->waits;

        lease_recall_s(s->lead->leases, op, ino, 0, RECALL_ALL, wire_str_of(""), env_now(s->env));
        work_spend(&budget, WORK_ITEMS, 1 + RECALL_ITEMS * (uint64_t)(MAX(op->waits, before) - before));
    }
    server_turn(s);
}

static void swept(struct meta_server *s, int status);

static void sweep_propose(struct meta_server *s)
{
    struct snapshots_lead *state = s->lead->snapshots;

    state->sweeps++;
    (void)proposal_submit(s, &state->sweep, CMD_SNAPSHOT_SWEEP, &cmd_snapshot_sweep_schema,
                          &(struct cmd_snapshot_sweep){.k = state->views_of}, swept);
}

/* The steps are short, so several follow each other in one tick. One is in flight at a time, and clients' entries come between. */
static void swept(struct meta_server *s, int status)
{
    const struct snapshots_lead *state = s->lead->snapshots;
    unsigned most = fsm_level(s->fsm) >= LEVEL_BOUNDED ? SWEEPS_PER_TICK : 1;
    struct fsm_snapshot f;

    if (status == 0 && state->sweeps < most && fsm_snapshot_next(s->fsm, state->views_of - 1, &f) && f.k == state->views_of)
        sweep_propose(s);
}

static void sweep_tick(struct meta_server *s)
{
    struct snapshots_lead *state = s->lead->snapshots;
    struct fsm_snapshot f;

    state->sweeps = 0;
    if (state->sweep.in_flight || !s->lead->settled || (state->views && state->views->lease.waits))
        return;
    if (state->views)
        op_free(TAKE(state->views));
    if (!fsm_snapshot_ended(s->fsm, &f))
        return;
    if (state->views_of != f.k) {
        state->views_of = f.k;
        state->views_left = lease_views_count(s->lead->leases, f.slot);
    }
    if (!state->views_left)
        sweep_propose(s);
    else if ((state->views = op_new(s, OP_INTERNAL, NULL)))
        recall_views(s, state, f.slot);
}

void snapshots_tick(struct meta_server *s, uint64_t now)
{
    if (s->lead->snapshots->gate)
        gate_tick(s, s->lead->snapshots->gate, now);
    if (fsm_snapshots_made(s->fsm))
        sweep_tick(s);
    schedule_tick(s, now);
    survey_tick(s, now);
}

/* ---- requests ---- */

/*
 * An older storage node would overwrite blocks that a snapshot needs. Before the first snapshot, all nodes must have reported a version
 * that is recent enough.
 */
static const struct fsm_store *store_too_old(struct meta_server *s)
{
    bool first = !fsm_generations_used(s->fsm);
    uint32_t n;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);

    for (uint32_t i = 0; i < n; i++) {
        const struct meta_store *h = store_find_health(s, st[i].store);

        if (st[i].state != STORE_REPLACED && (h && h->heard_at ? h->level < LEVEL_SNAPSHOTS : first))
            return &st[i];
    }
    return NULL;
}

uint32_t snapshots_blocked_by(struct meta_server *s)
{
    const struct fsm_store *st = s->lead && (s->lead->snapshots->wanted || fsm_generations_used(s->fsm)) ? store_too_old(s) : NULL;

    return st ? st->node : 0;
}

bool stores_keep_generations(struct meta_server *s)
{
    return !store_too_old(s);
}

int generations_require(struct meta_server *s, uint32_t level)
{
    int r;

    s->lead->snapshots->wanted = true;
    if (store_too_old(s))
        return env_now(s->env) - s->lead->began < STORES_HEARD_NS ? -TC_E_AGAIN : -TC_E_OPNOTSUPP;
    r = level_ask(s, level);
    return r == -TC_E_VERSION ? -TC_E_OPNOTSUPP : r;
}

static int may_make(struct meta_server *s)
{
    return s->cfg.snapshots ? 0 : generations_require(s, LEVEL_SNAPSHOTS);
}

static int may_schedule(struct meta_server *s)
{
    int r = s->cfg.snapshots ? 0 : level_ask(s, LEVEL_SCHEDULE);

    return r == -TC_E_VERSION ? -TC_E_OPNOTSUPP : r;
}

bool snapshot_refuses(struct meta_server *s, const struct request *q)
{
    const struct snapshot_req *req = q->msg;
    uint64_t dir = snapshot_wanted(q->type, q->msg);
    int r;

    if (q->type != MSG_SNAPSHOT && q->type != MSG_CLONE_TREE)
        return false;
    if (q->type == MSG_SNAPSHOT && req->has_report) { /* Timers send these, so they must not raise the level. */
        if (fsm_level(s->fsm) < LEVEL_SAFEGUARDS)
            server_reply(s, q->peer, q->id, q->type, -TC_E_OPNOTSUPP, NULL, NULL);
        return fsm_level(s->fsm) < LEVEL_SAFEGUARDS;
    }
    /* The entry would fail too, but a share's client must not be able to close the gate on everybody else. */
    if (ino_share(dir) && !ino_is_view(dir))
        r = q->type == MSG_SNAPSHOT ? -TC_E_OPNOTSUPP : -TC_E_XDEV;
    else if (q->type == MSG_SNAPSHOT && req->remove && fsm_level(s->fsm) < LEVEL_SNAPSHOTS && !s->cfg.snapshots)
        r = -TC_E_NOENT; /* There can be none, and finding that out must not raise the level. */
    else
        r = may_make(s);
    if (r == 0 && q->type == MSG_SNAPSHOT && req->has_schedule)
        r = may_schedule(s);
    if (r == 0 && q->type == MSG_SNAPSHOT && req->has_lock)
        r = req->uid ? -TC_E_ACCES : level_ask(s, LEVEL_BOUNDED);
    if (r == -TC_E_AGAIN || (r == 0 && dir && s->lead->snapshots->gate))
        r = -TC_E_BACKPRESSURE; /* The client retries. */
    if (r == 0) /* The gate admits one snapshot at a time, so no other can be taken between this check and the entry. */
        r = fsm_policy_check(s->fsm, q->type, q->msg);
    if (r < 0)
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
    return r < 0;
}

void snapshot_due(struct meta_server *s, uint64_t dir, void (*applied)(struct meta_server *s, struct meta_op *op, int status))
{
    struct cmd_schedule cmd = {.dir = dir};
    struct meta_op *op = may_make(s) == 0 ? op_new(s, OP_INTERNAL, NULL) : NULL;

    if (!op)
        return;
    op->type = CMD_SCHEDULE;
    op->frame = wire_encode(&cmd_schedule_schema, &cmd);
    op->body = slice_of(op->frame->data, op->frame->len);
    op->applied = applied;
    gate_begin(op, dir);
}

/* ---- for the storage nodes ---- */

#define KEPT_NUMBERS_MAX 100000u /* in one reply */

/* Gets the generations of @ino that must be retained. Returns false if they cannot be read or do not fit into this reply. */
static bool kept_of(struct meta_server *s, uint64_t ino, uint32_t *room, struct wire_u64s *ret, uint32_t *ret_made)
{
    uint64_t *ks = tc_malloc(FSM_KEPT_MAX * sizeof(*ks)), *copy = NULL;
    int r = fsm_kept(s->fsm, ino, ks, ret_made);
    uint32_t n = r < 0 ? 0 : (uint32_t)r;

    if (n && n <= *room)
        copy = wire_arena_alloc(&s->arena, n * sizeof(*ks));
    if (copy) {
        memcpy(copy, ks, n * sizeof(*ks));
        *room -= n;
        *ret = (struct wire_u64s){copy, n};
    }
    free(ks);
    return copy || r == 0;
}

/* A recovery leaves the earlier trims in the queue. Those must spare the versions that have been replaced since (PROTOCOL 1.13). */
uint32_t snapshots_of_gc(struct meta_server *s, struct gc_item *items, uint32_t n)
{
    const struct salvage_row salvage = n ? fsm_salvage(s->fsm) : (struct salvage_row){0};
    struct work_budget budget = work_budget();
    uint32_t room = KEPT_NUMBERS_MAX;

    for (uint32_t i = 0; fsm_snapshots_made(s->fsm) && i < n; i++) {
        if (!work_left(&budget) || !kept_of(s, items[i].ino, &room, &items[i].kept, &items[i].made))
            return i;
        if (salvage_holds_inode(&salvage, items[i].ino))
            items[i].made = (uint32_t)MIN((uint64_t)items[i].made, salvage.since - UINT64_C(1));
    }
    return n;
}

/*
 * The request has no cursor, so it may use half of a step. That is enough unless the files have very long histories. The first is chosen at
 * random, so that even then every file eventually gets an answer.
 */
void snapshots_of_inos(struct meta_server *s, const struct ino_check_req *req, uint8_t *states, uint8_t *held, struct ino_check_res *res)
{
    const uint64_t work_end = work_done() + WORK_STEP_MAX / 2;
    uint32_t room = KEPT_NUMBERS_MAX, n = 0, first;
    struct ino_kept *kept;

    res->made = fsm_snapshots_made(s->fsm);
    if (!res->made || !req->inos.n)
        return;
    kept = wire_arena_alloc(&s->arena, req->inos.n * sizeof(*kept));
    first = (uint32_t)(env_random(s->env) % req->inos.n);
    for (uint32_t done = 0; done < req->inos.n; done++) {
        uint32_t i = (first + done) % req->inos.n;
        struct ino_kept one = {.at = i};
        bool known = kept && work_done() < work_end && kept_of(s, req->inos.items[i], &room, &one.kept, &one.made);

        if (kept)
            kept[i] = known ? one : (struct ino_kept){0};
        if (!known) {
            states[i] = 0; /* The node asks again during its next scrub. */
            continue;
        }
        res->made = MIN(res->made, one.made);
        if (states[i] == 2 && one.kept.n) { /* A deleted file counts as alive, and not being written, while a snapshot or clone needs it. */
            states[i] = 1;
            held[i] = false;
        }
    }
    for (uint32_t i = 0; kept && i < req->inos.n; i++) {
        if (kept[i].kept.n || kept[i].made)
            kept[n++] = kept[i];
    }
    res->kept.items = kept;
    res->kept.n = n;
}
