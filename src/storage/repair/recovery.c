/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which placement groups need work on this node, and when. recovery_group.c does that work.
 *
 *   BACKFILL  this store is a newcomer of a transition, or the quorums change: every chunk of a quorum of C1, then it reports ready
 *   DIGEST    this node is a replica and may have missed writes; the digests of all such groups are compared together
 *   COMPARE   the digests were not equal, so the chunks that differ are found and copied
 *   SHED      this store is a newcomer and has remains of a former time as voter (joined.c): what a quorum of C1 does
 *             not have alike goes, then comes BACKFILL
 *   DROP      this store is no voter any more: what it has goes, after a while: it may be wanted again
 *
 * SHED and DROP delete a chunk only after the group's members have verified their copies of it (recovery_former.c).
 *
 * A few PGs run at a time. Groups that this store is to become a voter of come first, and of these such as have a voter that does not
 * answer.
 *
 * A full comparison retries until it succeeds, and lists a group if it must. The quick comparisons in between do neither, so they cost
 * no more than the recent changes that they find, and leave everything else to a full one, which then comes early for that group.
 */
#include "common/base/invariant.h"
#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "common/store/space_reserve.h"
#include "common/wire/map_work.h"
#include "storage/background/peer_health.h"
#include "storage/chunks/chunk_digests.h"
#include "storage/repair/recovery_int.h"
#include "storage/server/server_space.h"
#include "storage/stripes/repair/fragment_repair.h"

#define TICK_NS (50 * NS_PER_MS)
#define RETRY_NS (500 * NS_PER_MS)
#define FULL_EVERY_NS (600 * NS_PER_S)
#define QUICK_EVERY_NS (30 * NS_PER_S)
#define UNSETTLED_NS (75 * NS_PER_S) /* The other replicas get this long to finish the trims that make a group differ. */
#define ROUTINE_ATTEMPTS 10 /* a periodic comparison that fails this often is reported as a backlog */
#define LOOK_NS (250 * NS_PER_MS)
#define PROBE_NS (10 * NS_PER_MS) /* groups without a quorum take turns: retrying thousands twice a second would keep a CPU busy */
#define SHED_PLACES 16 /* beyond PGS_AT_ONCE, which long backfills may all occupy */
#define DROPS_AT_ONCE 8 /* They wait for the disks of other nodes, and must leave places for rebuilds. */
#define DROP_AFTER_NS (30 * NS_PER_S)
#define NO_SPACE_PROBE_NS (200 * NS_PER_MS) /* Groups take turns on a full disk, where most of what they fetch is refused. */
#define SPACE_BACK_NS (3 * NS_PER_S) /* The other replicas get this long to finish the same trims, or their garbage would be copied back. */

static const struct backoff_rule while_stalled = {.first_ms = 1000, .max_ms = 16000}; /* A corrupt block waits for another replica. */

enum comparison { QUICK, FULL, AFTER_ABSENCE };

static bool fills(enum group_work kind)
{
    return kind == WORK_BACKFILL || kind == WORK_SHED;
}

static void recovery_run(struct recovery *r);

static enum priority priority_of(const struct pg_state *p)
{
    if (p->want == WORK_BACKFILL)
        return p->endangered ? PRIORITY_ENDANGERED : PRIORITY_FILL;
    return p->want == WORK_SHED ? PRIORITY_SHED : p->want == WORK_DROP ? PRIORITY_DROP : PRIORITY_COMPARE;
}

/* This follows every change of what it looks at. */
static void requeue(struct recovery *r, struct pg_state *p)
{
    if (p->want == WORK_NONE || p->want == WORK_DIGEST || p->running)
        work_queue_remove(&r->queue, &p->place);
    else
        work_queue_put(&r->queue, &p->place, priority_of(p), p->retry_at, env_now(r->s->env));
}

void recovery_retry_at(struct recovery *r, uint64_t pg, uint64_t at)
{
    r->pgs[pg].retry_at = at;
    requeue(r, &r->pgs[pg]);
}

static void want(struct recovery *r, uint64_t pg, enum group_work kind)
{
    struct pg_state *p = &r->pgs[pg];

    ASSERT(pg < r->n_pgs && (p->want == WORK_NONE || r->n_want > 0));
    r->n_want += kind != WORK_NONE;
    r->n_want -= p->want != WORK_NONE;
    r->n_fill += fills(kind);
    r->n_fill -= fills(p->want);
    r->n_digest += kind == WORK_DIGEST;
    r->n_digest -= p->want == WORK_DIGEST;
    r->n_shed += kind == WORK_SHED;
    r->n_shed -= p->want == WORK_SHED;
    r->n_drop += kind == WORK_DROP;
    r->n_drop -= p->want == WORK_DROP;
    ASSERT(r->n_fill + r->n_digest + r->n_drop <= r->n_want && r->n_shed <= r->n_fill);
    if (p->want == WORK_SHED && !r->n_shed && layout_count(r->s->map->classes))
        chunk_store_checkpoint_index(r->s->cs); /* It has listed the spans whose SEAL it may have missed. */
    if (kind == WORK_DROP && p->want != WORK_DROP)
        p->retry_at = env_now(r->s->env) + (r->tight || r->draining ? 0 : DROP_AFTER_NS);
    else if (p->want == WORK_DROP && kind != WORK_DROP)
        p->retry_at = 0;
    p->want = (uint8_t)kind;
    requeue(r, p);
    if (kind != WORK_COMPARE) { /* That continues the comparison which the digests began. */
        p->routine = 0;
        p->quick = false;
    }
}

/* A node is back or the map has changed, so the groups without a quorum need not wait for their turns. */
static void retry_without_quorum(struct recovery *r)
{
    count_table_pass(r->n_pgs, 0);
    for (uint32_t i = 0; i < r->n_pgs; i++) {
        struct pg_state *p = &r->pgs[i];

        if (p->no_quorum && p->want != WORK_DROP)
            recovery_retry_at(r, i, MIN(p->retry_at, env_now(r->s->env) + RETRY_NS));
        p->no_quorum = false;
    }
    r->probe_at = 0;
}

void recovery_note_unsettled(struct recovery *r, uint64_t pg)
{
    if (!r->pgs[pg].unsettled_at)
        r->pgs[pg].unsettled_at = env_now(r->s->env);
}

void recovery_group_done(struct recovery *r, uint64_t pg, uint64_t epoch, enum group_work kind, int status)
{
    struct storage_server *s = r->s;
    struct pg_state *p = &r->pgs[pg];
    bool current = s->map->pgs[pg].epoch == epoch;
    uint64_t delay = RETRY_NS;

    ASSERT(p->running && kind != WORK_NONE && kind != WORK_DIGEST);
    p->running = false;
    if (current && (kind == WORK_DROP || kind == WORK_SHED))
        status = former_pass_end(r, pg, kind, status);
    if (current && status == -TC_E_UNKNOWN_BLOCK)
        delay = backoff_fail(&p->stalls, while_stalled);
    else
        p->stalls = (struct backoff){0};
    if (p->no_quorum && status == 0)
        retry_without_quorum(r);
    p->no_quorum = current && status == -TC_E_NO_QUORUM && !p->quick;
    if (p->quick) {
        p->postponed = status < 0;
        if (p->postponed)
            recovery_note_unsettled(r, pg);
        want(r, pg, WORK_NONE);
    } else if (status == 0 && current) {
        if (kind == WORK_BACKFILL)
            p->ready = epoch;
        if (kind == WORK_SHED)
            s->shed[pg] = epoch; /* durable, then BACKFILL (survey) */
        want(r, pg, p->again ? WORK_DIGEST : WORK_NONE);
        r->done++;
    } else if (current && kind == WORK_DROP) {
        p->retry_at = env_now(s->env) + p->former.retries.delay_ms * NS_PER_MS;
        if (former_must_stay(r, &s->map->pgs[pg]))
            want(r, pg, WORK_NONE);
    } else if (current) {
        if (p->routine)
            p->routine--;
        p->retry_at = env_now(s->env) + delay;
        if (p->no_quorum || r->no_space_at) {
            r->probe_at = MAX(r->probe_at, env_now(s->env)) + (p->no_quorum ? PROBE_NS : NO_SPACE_PROBE_NS);
            p->retry_at = MAX(p->retry_at, r->probe_at);
        }
        LOG_DEBUG("storage", "recovery of a placement group failed, retrying", "pg=%llu err=%s",
                  (unsigned long long)pg, tc_error_name(status));
    } /* else the new map has said what is wanted */
    p->again = false;
    requeue(r, p);
    if (kind == WORK_SHED)
        joined_kick(s);
    if (status != -TC_E_NO_QUORUM) /* that can fail without any I/O, and a chain of thousands would hold up the event loop */
        recovery_run(r);
}

/* ---- digests ------------------------------------------------------------------------------------------------------------------- */

static void round_cancel(struct recovery *r)
{
    if (r->round)
        fiber_cancel(TAKE(r->round));
}

static void compare_wanted(struct fiber *f, struct recovery *r)
{
    const uint32_t affordable = WORK_BUDGET * SCANNED_PER_UNIT / MAX(r->s->map->n_stores, 1u) + 1; /* Each peer takes a pass. */
    const uint32_t max = (uint32_t)MIN(r->n_digest, (uint64_t)MIN(DIGESTS_MAX, affordable));
    struct digest_group *groups = fiber_alloc(f, max * sizeof(*groups), NULL);
    uint32_t i, n = 0;

    for (i = 0; i < r->n_pgs && n < max; i++) {
        if (r->pgs[i].want == WORK_DIGEST)
            groups[n++].pg = i;
    }
    count_table_pass(i, 0);
    compare_digests(f, r->s, groups, n);
    for (const struct digest_group *g = groups; g < groups + n && !fiber_cancelled(f); g++) {
        const struct pg_state *p = &r->pgs[g->pg];

        if (p->want != WORK_DIGEST || r->s->map->pgs[g->pg].epoch != g->epoch)
            continue;
        r->done += g->verdict == DIGESTS_EQUAL && !p->quick;
        want(r, g->pg, g->verdict == DIGESTS_EQUAL || (g->verdict == DIGESTS_NO_QUORUM && p->quick) ? WORK_NONE : WORK_COMPARE);
    }
}

static int round_run(struct fiber *f, void *recovery)
{
    struct recovery *r = recovery;

    r->round = f;
    if (fiber_sleep_ms(f, 0) == 0 && r->n_digest)
        compare_wanted(f, r);
    if (!fiber_cancelled(f)) {
        r->round = NULL;
        recovery_run(r);
    }
    return 0;
}

/* ---- all of them --------------------------------------------------------------------------------------------------------------- */

/* Of the groups to be filled from others: those with a voter that has not answered, and not been heard since. */
static void look_for_endangered(struct recovery *r)
{
    struct storage_server *s = r->s;
    const struct work_budget budget = work_budget();
    uint32_t i = r->look_cursor;

    if (!r->n_fill || (!i && env_now(s->env) < r->looked + LOOK_NS))
        return;
    r->looked = env_now(s->env);
    for (; i < r->n_pgs && work_left(&budget); i++) {
        const struct map_pg *pg = &s->map->pgs[i];

        work_count(WORK_GROUPS, 1);
        r->pgs[i].endangered = false;
        for (unsigned v = 0; v < pg->n && fills(r->pgs[i].want); v++)
            r->pgs[i].endangered = peer_is_silent(s, pg->voters[v], SILENCE_UNTIL_HEARD) || r->pgs[i].endangered;
        requeue(r, &r->pgs[i]);
    }
    r->look_cursor = i < r->n_pgs ? i : 0;
}

bool recovery_spares_space(const struct recovery *r, uint64_t pg, enum group_work kind, uint64_t in_flight)
{
    return kind == WORK_BACKFILL && node_space_stops_copy(r->s, &r->s->map->pgs[pg], in_flight);
}

static bool has_place_for(const struct recovery *r, enum priority priority)
{
    /* A purge would delete the blocks of a write that is still on its way to the disk, without having judged them. */
    if ((priority == PRIORITY_DROP || priority == PRIORITY_SHED) && r->s->overtaken_writes)
        return false;
    return r->n_running < PGS_AT_ONCE + (priority == PRIORITY_SHED ? SHED_PLACES : 0) &&
           (priority != PRIORITY_DROP || r->n_dropping < DROPS_AT_ONCE);
}

static void start_groups(struct recovery *r, enum priority priority)
{
    const struct work_budget budget = work_budget();
    const uint64_t now = env_now(r->s->env);
    struct queue_place *place;

    while (has_place_for(r, priority) && work_left(&budget) && (place = work_queue_next_of(&r->queue, priority, now))) {
        struct pg_state *p = container_of(place, struct pg_state, place);
        const uint64_t pg = (uint64_t)(p - r->pgs);

        ASSERT(priority_of(p) == priority && p->retry_at <= now);
        work_count(WORK_GROUPS, 1);
        if (recovery_spares_space(r, pg, p->want, 0))
            work_queue_put(&r->queue, place, priority, now + TICK_NS, now);
        else if (group_start(r, pg, p->want) == 0)
            requeue(r, p);
        else
            return;
    }
}

/* Starts whatever can start now. The next tick makes up for a fiber that cannot be had. */
static void recovery_run(struct recovery *r)
{
    struct storage_server *s = r->s;

    if (!s->map || !s->map->pgs || !s->registered)
        return;
    if (r->n_digest && !r->round)
        (void)fiber_start(&s->fibers, round_run, r);
    for (unsigned priority = 0; priority < PRIORITIES; priority++)
        start_groups(r, priority);
}

/* A single replica takes part too: its listing finds the chunks that were corrupt before a restart, and has them repaired. */
static void compare_all(struct recovery *r, enum comparison how)
{
    struct storage_server *s = r->s;

    if (how == AFTER_ABSENCE)
        round_cancel(r); /* Its replies may be older than the writes that were missed. */
    count_table_pass(r->n_pgs, 0);
    for (uint32_t i = 0; i < r->n_pgs && TC_RULE(COMPARE); i++) {
        struct pg_state *p = &r->pgs[i];
        const bool overdue = p->unsettled_at && p->want == WORK_NONE && env_now(s->env) >= p->unsettled_at + UNSETTLED_NS;

        if (how != QUICK || overdue) {
            p->quick = p->postponed = false;
            p->unsettled_at = 0;
        }
        if (map_is_c1(&s->map->pgs[i], s->id.store) && p->want == WORK_NONE && !p->postponed) {
            want(r, i, WORK_DIGEST);
            p->routine = ROUTINE_ATTEMPTS;
            p->quick = how == QUICK && !overdue;
        }
        if (how == AFTER_ABSENCE) {
            p->routine = 0;
            p->again = p->running && map_is_c1(&s->map->pgs[i], s->id.store) && s->map->pgs[i].n > 1;
        }
    }
    r->quick_at = env_now(s->env) + s->cfg.quick_compare_ns;
    if (how == QUICK)
        return;
    r->full_at = env_now(s->env) + FULL_EVERY_NS;
    r->full_changes = chunk_store_changes(s->cs);
}

/* A full node misses writes just as an absent one does. A nearly full one cannot afford to keep its former replicas. */
static void watch_space(struct recovery *r)
{
    uint64_t now = env_now(r->s->env);
    struct chunk_store_stats st;
    bool tight, space_back;

    chunk_store_stats(r->s->cs, &st);
    if (st.total && st.free < FULL_BYTES)
        r->no_space_at = now;
    tight = st.free < store_tight_below(st.total);
    space_back = r->no_space_at && now >= r->no_space_at + SPACE_BACK_NS;
    for (uint32_t i = 0; i < r->n_pgs && (space_back || (tight && !r->tight)); i++) {
        if (r->pgs[i].want == WORK_DROP ? tight : space_back)
            recovery_retry_at(r, i, 0);
    }
    r->tight = tight;
    if (!space_back)
        return;
    r->no_space_at = r->probe_at = 0;
    recovery_cut_off(r->s);
}

/* A mean in which the last seconds count most. */
static void measure(struct recovery *r)
{
    uint64_t now = env_now(r->s->env), ns = now - r->speed.at, done;

    if (ns < NS_PER_S)
        return;
    done = r->done + fragment_repair_totals(r->s).done;
    r->speed.per_s = 0.75 * r->speed.per_s + 0.25 * (double)(done - r->speed.done) * NS_PER_S / (double)ns;
    r->speed.at = now;
    r->speed.done = done;
}

double recovery_former_share(const struct storage_server *s)
{
    const struct recovery *r = s->recovery;
    uint64_t held = r->n_drop, going = 0;

    count_table_pass(r->n_drop ? r->n_pgs : 0, 0);
    for (uint32_t i = 0; r->n_drop && i < r->n_pgs; i++) {
        held += map_is_voter(&s->map->pgs[i], s->id.store);
        going += r->pgs[i].want == WORK_DROP && !r->pgs[i].former.retries.failures; /* What had to be kept promises no space. */
    }
    return held ? (double)going / (double)held : 0;
}

double recovery_speed(const struct storage_server *s)
{
    return s->recovery->speed.per_s;
}

static const char *groups_violation(const struct recovery *r)
{
    uint64_t wanted = 0, running = 0;

    for (uint32_t i = 0; i < r->n_pgs; i++) {
        const struct pg_state *p = &r->pgs[i];

        REQUIRE(work_queue_has(&p->place) == (p->want != WORK_NONE && p->want != WORK_DIGEST && !p->running));
        wanted += p->want != WORK_NONE;
        running += p->running;
    }
    REQUIRE(wanted == r->n_want && running == r->n_running);
    return NULL;
}

static void tick(struct env_timer *t)
{
    struct recovery *r = container_of(t, struct recovery, timer);
    struct storage_server *s = r->s;

    ASSERT_INVARIANTS(groups_violation(r));
    measure(r);
    watch_space(r);
    if (r->n_pgs && env_now(s->env) >= MIN(r->full_at, r->quick_at)) {
        chunk_store_save_digests(s->cs);
        compare_all(r, env_now(s->env) >= r->full_at ? FULL : QUICK);
    }
    look_for_endangered(r);
    holders_tick(r);
    recovery_run(r);
    env_timer_set(s->env, t, env_now(s->env) + TICK_NS);
}

/* What each PG is to this store under the map as it is now. */
static void survey(struct recovery *r)
{
    struct storage_server *s = r->s;

    r->n_copying = 0;
    count_table_pass(r->n_pgs, 0);
    for (uint32_t i = 0; i < r->n_pgs; i++) {
        const struct map_pg *pg = &s->map->pgs[i];
        struct pg_state *p = &r->pgs[i];

        r->n_copying += map_must_copy(pg, s->id.store);
        if (map_is_voter(pg, s->id.store))
            former_set_remains(r, i, REMAINS_SOME);
        if (map_is_voter(pg, s->id.store) && !joined_has_leftovers(s, i))
            former_rejoined(r, i);
        if (map_is_c1(pg, s->id.store)) {
            if (map_must_copy(pg, s->id.store) && p->ready != pg->epoch)
                want(r, i, WORK_BACKFILL);
            else if (fills(p->want) || p->want == WORK_DROP) /* A cancelled backfill may have displaced a comparison. */
                want(r, i, WORK_DIGEST);
        } else if (map_is_voter(pg, s->id.store)) {
            if (joined_has_leftovers(s, i)) {
                if (s->shed[i] != pg->epoch && s->joined_next[i] == 0)
                    want(r, i, WORK_SHED);
            } else if (p->ready != pg->epoch)
                want(r, i, WORK_BACKFILL);
        } else {
            bool leave = p->former.remains == REMAINS_NONE || (p->former.remains != REMAINS_UNKNOWN && former_must_stay(r, pg));

            want(r, i, leave ? WORK_NONE : WORK_DROP);
        }
    }
}

void recovery_map_changed(struct storage_server *s)
{
    struct recovery *r = s->recovery;

    if (!s->map->pgs)
        return;
    if (!r->n_pgs) {
        r->n_pgs = s->map->pg_count;
        r->pgs = tc_calloc(r->n_pgs, sizeof(*r->pgs));
        for (uint32_t i = 0; i < r->n_pgs; i++)
            former_set_remains(r, i, r->began_empty ? REMAINS_NONE : REMAINS_UNKNOWN);
        r->full_at = env_now(s->env) + FULL_EVERY_NS;
        r->quick_at = env_now(s->env) + s->cfg.quick_compare_ns;
    }
    retry_without_quorum(r);
    survey(r);
    holders_survey(r);
    groups_map_changed(r);
    recovery_run(r);
}

void recovery_refused_write(struct storage_server *s)
{
    s->recovery->no_space_at = env_now(s->env);
}

void recovery_cut_off(struct storage_server *s)
{
    if (s->recovery->n_pgs)
        compare_all(s->recovery, AFTER_ABSENCE);
}

/*
 * A periodic comparison is no sign that this node has missed anything: it runs on every healthy node, and finds differences wherever a
 * write is in flight. Deleting replicas that have moved elsewhere is none either.
 */
/* A corrupt fragment or a placeholder makes the node count as behind until its repair has been tried. */
static uint64_t fragments_awaited(const struct fragment_totals *t)
{
    return MAX(t->due, (uint64_t)(t->damaged - t->unrepaired));
}

struct recovery_backlog recovery_backlog(const struct storage_server *s)
{
    const struct recovery *r = s->recovery;
    const struct fragment_totals fragments = fragment_repair_totals(s);
    struct recovery_backlog b = {.groups = r->n_want - r->n_drop,
                                 .chunks = groups_backlog(r) + scrub_untried(s) + fragments_awaited(&fragments)};

    count_table_pass(b.groups ? r->n_pgs : 0, 0);
    for (uint32_t i = 0; i < r->n_pgs && b.groups; i++)
        b.groups -= r->pgs[i].routine != 0;
    b.groups = MAX(b.groups + fragments.groups, (uint64_t)(r->no_space_at != 0));
    return b;
}

/* A new replica accepts writes while it copies, and is not read before it is complete. */
void recovery_list_lagging(const struct storage_server *s, struct lagging *to)
{
    const struct recovery *r = s->recovery;
    const uint32_t n = r->n_want > r->n_drop || r->n_copying ? r->n_pgs : 0;

    to->overflow = to->overflow || r->no_space_at || !r->n_pgs;
    count_table_pass(n, 0);
    for (uint32_t i = 0; i < n && !to->overflow; i++) {
        const struct map_pg *pg = &s->map->pgs[i];

        if (map_is_c1(pg, s->id.store) ? r->pgs[i].want != WORK_NONE && !r->pgs[i].routine
                                       : map_is_voter(pg, s->id.store) && joined_has_leftovers(s, i))
            lagging_add(to, i);
    }
}

uint64_t recovery_behind(const struct storage_server *s)
{
    const struct recovery *r = s->recovery;
    const struct fragment_totals fragments = fragment_repair_totals(s);
    uint64_t groups = r->n_want - r->n_drop;

    count_table_pass(groups ? r->n_pgs : 0, 0);
    for (uint32_t i = 0; i < r->n_pgs && groups; i++)
        groups -= r->pgs[i].quick;
    return groups + r->n_due + fragments.groups + fragments_awaited(&fragments);
}

uint32_t recovery_ready(struct storage_server *s, struct pg_ready *to, uint32_t max)
{
    struct recovery *r = s->recovery;
    const uint32_t for_pgs = max - MIN(r->holders.n_joining, max / 2); /* Neither kind of group can crowd out the other. */
    uint32_t n = 0;

    count_table_pass(r->n_copying ? r->n_pgs : 0, 0);
    for (uint32_t looked = 0; looked < r->n_pgs && n < MIN(for_pgs, r->n_copying); looked++) {
        uint64_t pg = r->ready_cursor++ % r->n_pgs;
        const struct map_pg *p = &s->map->pgs[pg];

        if (r->pgs[pg].ready == p->epoch && map_must_copy(p, s->id.store))
            to[n++] = (struct pg_ready){pg, p->epoch};
    }
    return n + holders_ready(r, to + n, max - n);
}

bool recovery_has_verified(const struct storage_server *s, const struct chunk_key *key)
{
    const struct recovery *r = s->recovery;

    return key->pg < r->n_pgs && verified_range_has(&r->pgs[key->pg].verified, s->map->pgs[key->pg].epoch, env_now(s->env), key);
}

int recovery_open(struct storage_server *s)
{
    struct recovery *r = tc_calloc(1, sizeof(*r));

    r->s = s;
    r->began_empty = s->empty;
    if (!s->cfg.quick_compare_ns)
        s->cfg.quick_compare_ns = QUICK_EVERY_NS;
    r->page = group_page_size(s->cfg.memory.listings);
    r->timer.fn = tick;
    env_queue_init(s->env, &r->holders.queue, true);
    s->recovery = r;
    env_timer_set(s->env, &r->timer, env_now(s->env) + TICK_NS);
    if (s->map) {
        recovery_map_changed(s);
        recovery_cut_off(s); /* it was away: who knows what it missed */
    }
    return 0;
}

void recovery_close(struct storage_server *s)
{
    struct recovery *r = s->recovery;

    if (!r)
        return;
    env_timer_cancel(s->env, &r->timer);
    ASSERT(!r->works); /* Their fibers have been abandoned. */
    holders_fini(&r->holders);
    work_queue_fini(&r->queue);
    free(r->pgs);
    free(r);
    s->recovery = NULL;
}
