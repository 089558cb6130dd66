/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The tables of the transitions that an inode's lease may make (lease_state.h). Each row names a state and the states that may follow it.
 * The conditions that relate one machine to another are checked as a state is entered. Those that hold only between two events are
 * checked by the simulator (tests/sim/checks/check_client.c).
 */
#include "client/inodes/inodes.h"

#include "common/base/log.h"

#define TO(state) (1u << (state))

struct state {
    const char *name;
    unsigned next;
};

/* The strongest of a set of leases. */
enum strength { NOTHING, OPEN, READ, WRITE, STRENGTHS };

static const struct state held_states[][STRENGTHS] = {
    [LEASE_GRANTED] = {
        [NOTHING] = {"none", TO(OPEN) | TO(READ) | TO(WRITE)},
        [OPEN] = {"O", TO(OPEN) | TO(READ) | TO(WRITE)},
        [READ] = {"S", TO(OPEN) | TO(READ) | TO(WRITE)},
        [WRITE] = {"X", 0}, /* A write lease must end before another grant is accepted. */
    },
    [LEASE_DECLINED] = {
        [NOTHING] = {"none", TO(NOTHING) | TO(OPEN)},
        [OPEN] = {"O", TO(NOTHING) | TO(OPEN)},
        [READ] = {"S", 0}, /* What is cached under the lease must be dropped first. */
        [WRITE] = {"X", 0},
    },
    [LEASE_ENDED] = {
        [NOTHING] = {"none", TO(NOTHING) | TO(OPEN)},
        [OPEN] = {"O", TO(NOTHING) | TO(OPEN)},
        [READ] = {"S", TO(NOTHING) | TO(OPEN)},
        [WRITE] = {"X", TO(NOTHING) | TO(OPEN) | TO(READ)},
    },
    [LEASE_INHERITED] = {
        [NOTHING] = {"none", TO(OPEN) | TO(WRITE)},
        [OPEN] = {"O", TO(OPEN) | TO(WRITE)},
        [READ] = {"S", TO(READ) | TO(WRITE)},
        [WRITE] = {"X", TO(WRITE)},
    },
};

/* One request is in flight at a time. */
static const struct state getting_states[STRENGTHS] = {
    [NOTHING] = {"none", TO(READ) | TO(WRITE)},
    [OPEN] = {"O", 0},
    [READ] = {"S", TO(NOTHING)},
    [WRITE] = {"X", TO(NOTHING)},
};

/* A lost lease ends any phase. A directory's machine pauses while it is delegated, and the end of the delegation restarts it at BLOCK. */
static const struct state phase_states[] = {
    [RECALL_IDLE] = {"IDLE", TO(RECALL_IDLE) | TO(RECALL_DRAIN) | TO(RECALL_BLOCK)},
    [RECALL_DRAIN] = {"DRAIN", TO(RECALL_IDLE) | TO(RECALL_PURGE) | TO(RECALL_COMMIT) | TO(RECALL_BLOCK)},
    [RECALL_PURGE] = {"PURGE", TO(RECALL_IDLE) | TO(RECALL_DRAIN) | TO(RECALL_BLOCK)},
    [RECALL_BLOCK] = {"BLOCK", TO(RECALL_IDLE) | TO(RECALL_PURGE2) | TO(RECALL_BLOCK)},
    [RECALL_PURGE2] = {"PURGE2", TO(RECALL_IDLE) | TO(RECALL_COMMIT) | TO(RECALL_BLOCK)},
    [RECALL_COMMIT] = {"COMMIT", TO(RECALL_IDLE)},
};

/* The end of the session ends a delegation in any state. One whose END operation was lost is held again, and then ends once more. */
static const struct state own_states[] = {
    [OWN_NONE] = {"NONE", TO(OWN_NONE) | TO(OWN_HELD)},
    [OWN_HELD] = {"HELD", TO(OWN_NONE) | TO(OWN_ENDING)},
    [OWN_ENDING] = {"ENDING", TO(OWN_NONE) | TO(OWN_ENDED)},
    [OWN_ENDED] = {"ENDED", TO(OWN_NONE) | TO(OWN_HELD)},
};

static const struct state claim_states[] = {
    [CLAIM_NONE] = {"NONE", TO(CLAIM_AWAITED)},
    [CLAIM_AWAITED] = {"AWAITED", TO(CLAIM_NONE) | TO(CLAIM_SLOW)},
    [CLAIM_SLOW] = {"SLOW", TO(CLAIM_NONE)},
};

/* A newer request or a truncation starts it again, and the end of the write lease answers it. */
static const struct state ask_states[] = {
    [ASK_NONE] = {"NONE", TO(ASK_NONE) | TO(ASK_WANTED)},
    [ASK_WANTED] = {"WANTED", TO(ASK_NONE) | TO(ASK_WANTED) | TO(ASK_FLUSHING)},
    [ASK_FLUSHING] = {"FLUSHING", TO(ASK_NONE) | TO(ASK_WANTED) | TO(ASK_COMMIT)},
    [ASK_COMMIT] = {"COMMIT", TO(ASK_NONE) | TO(ASK_WANTED)},
};

static enum strength strength_of(uint32_t kinds)
{
    return kinds & LEASE_X ? WRITE : kinds & LEASE_S ? READ : kinds & LEASE_O ? OPEN : NOTHING;
}

static void check(const struct inode *i, const char *machine, const struct state *states, unsigned from, unsigned to, bool condition)
{
    bool allowed = (states[from].next & TO(to)) && condition;

    if (!allowed)
        LOG_ERR("client", "invalid transition of a lease's state", "ino=%lu machine=%s from=%s to=%s held=%u phase=%s own=%s",
                (unsigned long)i->ino, machine, states[from].name, states[to].name, i->held, phase_states[i->phase].name,
                own_states[i->own].name);
    ASSERT(allowed);
}

void lease_set_held(struct inode *i, enum lease_event event, uint32_t kinds)
{
    /* The data of a write lease is gone before the lease is, so that nothing can be written without it. */
    check(i, "held", held_states[event], strength_of(i->held), strength_of(kinds), (kinds & LEASE_X) || (!i->x && !i->own));
    if (strength_of(kinds) > strength_of(i->held))
        i->hold.since = env_now(i->c->env);
    i->held = kinds;
}

void lease_set_getting(struct inode *i, uint32_t kind)
{
    check(i, "getting", getting_states, strength_of(i->getting), strength_of(kind), !kind || i->phase == RECALL_IDLE);
    i->getting = kind;
}

void lease_set_phase(struct inode *i, enum recall_phase to)
{
    bool flushed = i->x && i->dirty_blocks == 0 && i->n_flights == 0, purged = !i->x || i->phase == RECALL_PURGE;

    check(i, "phase", phase_states, i->phase, to, IMPLIES(to == RECALL_COMMIT, flushed) && IMPLIES(to == RECALL_BLOCK, purged));
    i->phase = to;
}

void lease_set_own(struct inode *d, enum own_state to)
{
    check(d, "own", own_states, d->own, to, to == OWN_NONE || ((d->held & LEASE_X) && !d->x));
    d->own = to;
}

void lease_set_claiming(struct inode *d, enum claim_state to)
{
    check(d, "claiming", claim_states, d->claiming, to, true);
    d->claiming = to;
}

void lease_set_ask(struct inode *i, enum ask_state to)
{
    check(i, "ask", ask_states, i->ask, to, to == ASK_NONE || i->x);
    i->ask = to;
}
