/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Revokes the write leases of clients that have stopped responding, for example because their host is suspended, without ending their
 * sessions (PROTOCOL 2.7 to 2.9).
 *
 * When another client needs a file, the leader proposes on the silent client's behalf the commit that releases that write lease, and marks
 * the file for recovery. This fences the session's incarnation. When the client resumes, its next keepalive reply has a new incarnation,
 * which tells it that leases were revoked. After an hour of silence, all its leases are revoked. If more than 1000 sessions have been
 * silent for five minutes, the longest silent ones are expired after all.
 *
 * This is safe only for clients that check the incarnation, and that stop using a write lease as early as a read lease (LEVEL_SLEEP). The
 * sessions of older clients are expired instead.
 */
#include "common/base/test_rules.h"
#include "meta/server/server_internal.h"

#define TAKE_BATCH 64u
#define TAKE_ALL_NS (3600 * NS_PER_S) /* After this much silence, all leases are revoked, so that the files can be recovered. */
#define LONG_NS (300 * NS_PER_S)
#define SILENT_MAX 1000u /* the most sessions that may be silent for LONG_NS; each holds cached replies and memory */

bool session_may_suspend(struct meta_server *s, const struct meta_session *x)
{
    return x->level >= LEVEL_SLEEP && TC_RULE(SLEEP) && fsm_level(s->fsm) >= LEVEL_SLEEP;
}

static void taken(struct meta_server *s, struct meta_op *op, int status)
{
    struct meta_session *x = lead_session(s, (uint64_t)(uintptr_t)op->arg);

    (void)status; /* If the entry failed, the lease has ended in another way. */
    if (x)
        x->taking = false;
}

/* Ends the write leases on @inos and marks the files as unclean, so that what was written under them is recovered. */
static void session_take(struct meta_server *s, struct meta_session *x, const uint64_t *inos, uint32_t n)
{
    struct commit_item items[TAKE_BATCH];
    struct commit_req req = {.ctx = {.session = x->lease.id, .incarnation = x->incarnation}, .has_ctx = true,
                             .items = {items, 0}, .unheard = x->unheard ? x->incarnation : 0};
    struct fsm_lease f;

    if (x->taking || x->expiring || fsm_level(s->fsm) < LEVEL_SLEEP)
        return; /* The next tick tries again. */
    for (uint32_t i = 0; i < n; i++) {
        if (!fsm_lease(s->fsm, inos[i], &f) || f.dead || f.session != x->lease.id)
            continue;
        items[req.items.n++] = (struct commit_item){.ino = inos[i], .epoch = f.epoch, .gterm = f.gterm, .gcount = f.gcount,
                                                    .action = COMMIT_RELEASE_KEEP_O, .data_state = DATA_UNCLEAN, .unwritten = true};
    }
    if (!req.items.n)
        return;
    if (internal_propose(s, MSG_COMMIT, &commit_req_schema, &req, taken, (void *)(uintptr_t)x->lease.id) < 0)
        return;
    if (!x->unheard)
        event_client(s, x->lease.id, "stopped responding, and its write leases were revoked");
    x->taking = true;
    s->n.taken += req.items.n;
    LOG_INFO("meta", "revoking the leases of an unresponsive client", "session=%llu n=%u silent_ms=%llu",
             (unsigned long long)x->lease.id, req.items.n, (unsigned long long)((env_now(s->env) - x->heard_at) / NS_PER_MS));
}

void session_revoke_lease(struct meta_server *s, struct meta_session *x, uint64_t ino)
{
    session_take(s, x, &ino, 1);
}

void session_revoke_tick(struct meta_server *s, struct meta_session *x)
{
    uint64_t inos[TAKE_BATCH];
    uint32_t n = 0;

    for (const struct lease_recall *c = x->lease.recalls; c && n < TAKE_BATCH; c = c->next) {
        if (c->of_x && c->kind != RECALL_LOCKS)
            inos[n++] = c->ino;
    }
    if (n)
        session_take(s, x, inos, n);
}

/* Takes the next part of everything that @x holds. */
static void session_strip(struct meta_server *s, struct meta_session *x, const struct work_budget *budget)
{
    uint64_t inos[TAKE_BATCH];
    struct fsm_session f;

    if (!x->taking && session_may_suspend(s, x) && fsm_session(s->fsm, x->lease.id, &f) && f.n_x > 0)
        session_take(s, x, inos, fsm_leases_of(s->fsm, x->lease.id, 0, inos, TAKE_BATCH));
    if (x->lease.n_refs > 0)
        lease_session_forget(s->lead->leases, &x->lease, budget);
}

static bool is_long_silent(const struct meta_session *x, uint64_t now)
{
    return now - x->heard_at > LONG_NS && !x->expiring;
}

static int by_silence(const void *a, const void *b)
{
    const struct meta_session *x = *(struct meta_session *const *)a, *y = *(struct meta_session *const *)b;

    if (x->heard_at != y->heard_at)
        return x->heard_at < y->heard_at ? -1 : 1;
    return (x->lease.id > y->lease.id) - (x->lease.id < y->lease.id);
}

/* Programs that exit without closing their sessions can leave many of them in each tick. */
static void expire_longest_silent(struct meta_server *s, uint64_t now, uint32_t n_silent)
{
    struct meta_session **silent = tc_calloc(n_silent, sizeof(struct meta_session *));
    uint32_t n = 0;

    for (struct meta_session *x = s->lead->sessions; x && n < n_silent; x = x->hh.next) {
        if (is_long_silent(x, now))
            silent[n++] = x;
    }
    ASSERT(n == n_silent);
    qsort(silent, n, sizeof(struct meta_session *), by_silence);
    sessions_expire(s, silent, n - SILENT_MAX, "too many clients are unresponsive, and this one has been unresponsive the longest");
    free(silent);
}

void sessions_silent_tick(struct meta_server *s, uint64_t now)
{
    struct work_budget budget = work_budget();
    uint32_t n = 0;

    for (struct meta_session *x = s->lead->sessions; x; x = x->hh.next) {
        if (!is_long_silent(x, now))
            continue;
        n++;
        if (now - x->heard_at > TAKE_ALL_NS && work_left(&budget))
            session_strip(s, x, &budget);
    }
    if (n > SILENT_MAX)
        expire_longest_silent(s, now, n);
}
