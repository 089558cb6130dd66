/* SPDX-License-Identifier: Apache-2.0 */
/*
 * This node's former replicas: what it still has of the placement groups that it has left, or is rejoining (PROTOCOL 6.5 and 6.12).
 *
 * group_chunks.c passes each of their chunks to former_remove_chunk(), which deletes it only if the group does not need it (retire.h). A
 * pass that has kept a chunk is repeated, at growing intervals. Heartbeats report what is left, so that a drain ends only when the node is
 * empty, and so that the status can name a node that keeps chunks.
 */
#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "common/wire/survival.h"
#include "storage/background/local_store.h"
#include "storage/repair/recovery_int.h"

/* A drain may be waiting for a chunk that is needed. Only a read error that passes, or a deletion, changes a last resort. */
static const struct backoff_rule while_needed = {.first_ms = 500, .max_ms = 16000};
static const struct backoff_rule as_last_resort = {.first_ms = 500, .max_ms = 128000};

/* ---- one chunk ---- */

int former_remove_chunk(struct fiber *f, struct retire *retire)
{
    struct storage_server *s = retire->s;
    const bool rejoining = retire->one_suffices;
    const int status = retire_chunk(f, retire);
    struct pg_state *p = &s->recovery->pgs[retire->key.pg];

    if (status < 0 || (rejoining && !retire->foreign)) /* The latter chunk stays, and the backfill completes it. */
        return status;
    /* A chunk that is no use to the group does not keep a node from rejoining it. */
    if (retire->need == RETIRE_NEEDED || (retire->need == RETIRE_LAST_RESORT && !rejoining)) {
        p->former.keeping++;
        p->former.needed = p->former.needed || retire->need == RETIRE_NEEDED;
        return 0;
    }
    ASSERT(rejoining || !map_is_voter(&s->map->pgs[retire->key.pg], s->id.store));
    return local_purge(f, s, retire->key, retire->spared, retire->n_spared);
}

/* ---- one group ---- */

static bool holds_up_a_drain(enum remains remains)
{
    return remains == REMAINS_UNKNOWN || remains == REMAINS_SOME;
}

void former_set_remains(struct recovery *r, uint64_t pg, enum remains remains)
{
    struct former_replica *f = &r->pgs[pg].former;

    r->n_held += holds_up_a_drain(remains);
    r->n_held -= holds_up_a_drain(f->remains);
    f->remains = (uint8_t)remains;
}

static void set_kept(struct recovery *r, uint64_t pg, uint32_t kept)
{
    struct former_replica *f = &r->pgs[pg].former;

    ASSERT(r->n_kept >= f->kept);
    if (kept && !f->kept)
        LOG_WARN("storage", "keeping chunks of a former replica, because the current replicas are corrupt or incomplete",
                 "pg=%llu chunks=%u", (unsigned long long)pg, kept);
    r->n_kept = r->n_kept - f->kept + kept;
    f->kept = kept;
}

bool recovery_makes_up_for_members(const struct storage_server *s, const struct map_pg *pg)
{
    const struct recovery *r = s->recovery;
    const struct survival promised = r->has_promised ? r->promised : survival_uniform(pg->quorums.n - 1);
    struct domains nodes[SURVIVAL_MEMBERS_MAX];
    uint64_t stores[SURVIVAL_MEMBERS_MAX];

    memcpy(stores, pg->voters, pg->n * sizeof(*stores));
    stores[pg->n] = r->s->id.store;
    domains_in_map(r->s->map, stores, pg->n + 1, nodes);
    work_count(WORK_GROUPS, pg->n);
    return !survival_keeps(survival_of(nodes, pg->n, 1), survival_min(promised, survival_of(nodes, pg->n + 1, 1))) &&
           TC_RULE(SPREAD_FIRST);
}

bool former_must_stay(const struct recovery *r, const struct map_pg *pg)
{
    return pg->n_next || pg->n < pg->quorums.n || recovery_makes_up_for_members(r->s, pg);
}

void former_rejoined(struct recovery *r, uint64_t pg)
{
    set_kept(r, pg, 0);
    r->pgs[pg].former.retries = (struct backoff){0};
}

int former_pass_end(struct recovery *r, uint64_t pg, enum group_work kind, int status)
{
    struct former_replica *f = &r->pgs[pg].former;

    ASSERT(kind == WORK_DROP || kind == WORK_SHED);
    set_kept(r, pg, status == 0 ? f->keeping : MAX(f->kept, f->keeping));
    if (kind == WORK_DROP && status == 0 && f->keeping)
        former_set_remains(r, pg, f->needed ? REMAINS_SOME : REMAINS_LAST_RESORT);
    else if (kind == WORK_DROP && status == 0)
        former_set_remains(r, pg, r->tight || r->draining ? REMAINS_LATE_WRITES : REMAINS_NONE);
    else if (f->remains == REMAINS_UNKNOWN)
        former_set_remains(r, pg, REMAINS_SOME);
    if (status == 0 && f->keeping)
        status = -TC_E_UNKNOWN_BLOCK;
    if (status == 0)
        f->retries = (struct backoff){0};
    else
        (void)backoff_fail(&f->retries, f->remains == REMAINS_LAST_RESORT ? as_last_resort : while_needed);
    return status;
}

/* ---- the leader ---- */

void recovery_beat(const struct storage_server *s, struct store_beat_req *req)
{
    req->held_groups = s->recovery->n_held;
    req->kept_chunks = s->recovery->n_kept;
    holders_beat(&s->recovery->holders, req);
}

/* A leader of an earlier release promises nothing, and would not move the replicas that this node waited for. */
void recovery_set_promised(struct storage_server *s, struct survival promised)
{
    struct recovery *r = s->recovery;
    const bool lowered = !r->has_promised || !survival_keeps(promised, r->promised);

    r->has_promised = true;
    r->promised = promised;
    if (lowered && r->n_pgs && r->n_held)
        recovery_map_changed(s);
}

/* A node that is being drained will not be wanted again, and an operator is waiting for it. */
void recovery_set_draining(struct storage_server *s, bool draining)
{
    struct recovery *r = s->recovery;

    for (uint32_t i = 0; i < r->n_pgs && draining && !r->draining; i++) {
        if (r->pgs[i].want == WORK_DROP)
            recovery_retry_at(r, i, 0);
    }
    r->draining = draining;
}
