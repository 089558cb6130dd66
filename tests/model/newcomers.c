/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: daemons that register with an empty directory and the ID of a storage node (PROTOCOL 6.1).
 *
 * Four daemons want one ID. Two are at the node's address: one on a new disk, and one in the bare mount point, on the system disk or on a
 * partition. Two are elsewhere. Each of their requests may arrive at any time, or never. The node may fall silent, return and be removed.
 * The leader judges by its applied state while entries are in flight, and a new leader knows nothing of the waiting daemons or of
 * approvals. An operator may run `tercet node replace` at any time, with or without an address and --allow-system-disk.
 *
 * Checked: a daemon takes the place of a node at another address, or moves a present or removed node to the system disk or the partition,
 * only if an operator has confirmed that for this daemon. A confirmation is for the node as it was then, so it ends when that is heard
 * again. A node that is up is never replaced.
 *
 * Abstracted: the groups can always do without the node, which lagging.c and replace.c check. A directory that has lost its place does
 * not return.
 */
#include "model/steps.h"

enum store { NEW_DISK, BARE, STRANGER, SECOND_STRANGER, DAEMONS, ORIGINAL = DAEMONS, NOBODY };
enum address { HOME, ELSEWHERE, FURTHER_AWAY, NO_ADDRESS };
enum { LOG_MAX = 2 };
enum { ALIVE, ADDRESS, SYSTEM, ALLOWED, UNMOUNTED, REMOVED, DURABLE, NAMED, SEVERAL, RETURNED, SAME_NODE, ONE_ENTRY };
enum { GOAL_AUTOMATIC, GOAL_MOVED, GOAL_REJOINED, GOAL_ID_REUSED, GOALS };

static const struct model_rule rules[] = {
    [ALIVE] = {"alive", "the ID of a node that may be alive is refused"},
    [ADDRESS] = {"address", "a daemon at another address waits for an operator"},
    [SYSTEM] = {"system-disk", "so does one on the system disk"},
    [ALLOWED] = {"allowed", "the command must allow the system disk"},
    [UNMOUNTED] = {"unmounted", "a daemon in a plain directory on a filesystem of another size waits too"},
    [REMOVED] = {"removed", "both still wait after their node has been removed"},
    [DURABLE] = {"durable", "the removed node is remembered in the replicated state"},
    [NAMED] = {"named", "a command that names an address approves no other daemon"},
    [SEVERAL] = {"several", "one that names none does not choose among daemons at other addresses"},
    [RETURNED] = {"returned", "an approval ends when the node is heard again, even if the daemon is silent meanwhile"},
    [SAME_NODE] = {"same-node", "it does not apply to a successor of that node"},
    [ONE_ENTRY] = {"one-entry", "a daemon waits while another registration with its ID is in flight"},
};

struct state {
    uint8_t begun;
    uint8_t partition;      /* The mount point is not on the root filesystem. */
    uint8_t holder, former; /* replicated: the store that has the ID, and the address of the last one that was removed */
    uint8_t used;           /* the daemons whose directory is no longer empty */
    uint8_t n_entries;
    struct entry {
        uint8_t store;    /* NOBODY removes the node. */
        uint8_t approved; /* 1 + the holder that an operator has confirmed it for, or 0 */
    } log[LOG_MAX];
    /* in the leader's memory */
    uint8_t up, forgotten;
    uint8_t waiting;
    uint8_t granted[DAEMONS]; /* 1 + the holder at that time, or 0 */
    /* for the check */
    uint8_t confirmed[DAEMONS]; /* the same, for what an operator has meant */
};

static enum address address_of(unsigned store)
{
    return store == STRANGER ? ELSEWHERE : store == SECOND_STRANGER ? FURTHER_AWAY : HOME;
}

static bool is_elsewhere(const struct state *s, unsigned d)
{
    return s->holder != NOBODY && address_of(s->holder) != address_of(d);
}

static bool lacks_its_disk(const struct state *s, unsigned d)
{
    return d == BARE && (s->holder != NOBODY || s->former == HOME);
}

static bool moves_to_system_disk(const struct state *s, unsigned d)
{
    return !s->partition && lacks_its_disk(s, d);
}

/* ---- registrations ---- */

static bool is_registering(const struct state *s, unsigned stores)
{
    for (unsigned i = 0; i < s->n_entries; i++) {
        if (has(stores, s->log[i].store))
            return true;
    }
    return false;
}

static bool needs_approval(const struct state *s, unsigned d, unsigned off)
{
    const bool noticed = lacks_its_disk(s, d) && (s->partition ? ON(UNMOUNTED) : ON(SYSTEM));

    if (s->holder == NOBODY)
        return noticed && ON(REMOVED) && !s->forgotten;
    return (is_elsewhere(s, d) && ON(ADDRESS)) || noticed;
}

static void propose(struct state *n, unsigned d)
{
    n->log[n->n_entries++] = (struct entry){.store = d, .approved = n->confirmed[d]};
    n->waiting &= ~bit(d);
    n->granted[d] = n->confirmed[d] = 0;
}

static void request(const struct state *s, unsigned d, unsigned off, struct explorer *x)
{
    const bool granted = s->granted[d] == 1 + s->holder || (s->granted[d] && !ON(SAME_NODE));

    if (s->up && ON(ALIVE)) {
        STEP((n.waiting &= ~bit(d), n.granted[d] = 0), "daemon %u is refused as a duplicate", d);
    } else if (needs_approval(s, d, off) && !granted) {
        STEP((n.waiting |= bit(d), n.granted[d] = 0), "daemon %u is told to wait", d);
    } else if (s->n_entries < LOG_MAX && !(is_registering(s, bit(DAEMONS) - 1) && ON(ONE_ENTRY))) {
        if (s->up)
            model_violation(x, "daemon %u replaces a node that is up", d);
        STEP(propose(&n, d), "the registration of daemon %u is proposed", d);
    }
}

static void check(const struct state *s, struct entry e, struct explorer *x)
{
    const bool confirmed = e.approved && (s->holder == NOBODY || e.approved == 1 + s->holder);

    if (is_elsewhere(s, e.store) && !confirmed)
        model_violation(x, "daemon %u takes the place of a node at another address without a confirmation", e.store);
    if (lacks_its_disk(s, e.store) && !confirmed)
        model_violation(x, "the node moves to the filesystem below its mount point without a confirmation");
    if (s->holder == ORIGINAL)
        model_goal(x, e.approved ? GOAL_MOVED : GOAL_AUTOMATIC);
    if (s->holder == NOBODY)
        model_goal(x, lacks_its_disk(s, e.store) ? GOAL_REJOINED : GOAL_ID_REUSED);
}

static void apply(struct state *n)
{
    const unsigned store = n->log[0].store;

    if (store != NOBODY) {
        n->used |= bit(store);
    } else if (n->holder != NOBODY) {
        n->former = address_of(n->holder);
        n->forgotten = 0;
    }
    n->holder = store;
    n->up = store != NOBODY;
    n->log[0] = n->log[1];
    n->log[1] = (struct entry){};
    n->n_entries--;
}

/* ---- the node, the operator and the leader ---- */

static void hear(struct state *n, unsigned off)
{
    n->up = 1;
    memset(n->confirmed, 0, sizeof n->confirmed);
    if (ON(RETURNED))
        memset(n->granted, 0, sizeof n->granted);
}

/* As choose() in server_node_replacement.c. The operator means the daemon @named, or the one that the status leaves no doubt about. */
static void approve(const struct state *s, enum address named, bool system_disk, unsigned off, struct explorer *x)
{
    unsigned candidates = 0, at_home = 0;

    for (unsigned d = 0; d < DAEMONS; d++) {
        if (has(s->waiting, d) && (named == NO_ADDRESS || named == address_of(d) || !ON(NAMED))) {
            candidates |= bit(d);
            at_home |= is_elsewhere(s, d) ? 0 : bit(d);
        }
    }
    candidates = at_home ? at_home : candidates;
    for (unsigned d = 0; d < DAEMONS; d++) {
        const bool plain = at_home || model_bits(candidates) == 1, allowed = system_disk || !moves_to_system_disk(s, d);
        const bool meant = allowed && (named == NO_ADDRESS ? plain : named == address_of(d));

        if (has(candidates, d) && (plain || !ON(SEVERAL)) && (allowed || !ON(ALLOWED)))
            STEP((n.granted[d] = 1 + s->holder, n.confirmed[d] = meant ? 1 + s->holder : s->confirmed[d]),
                 "an operator's command for address %u approves daemon %u", named, d);
    }
}

/* A new leader serves only after it has applied the entries that it keeps, and assumes at first that the node is alive. */
static void fail_over(struct state *n, unsigned off)
{
    memset(n->log, 0, sizeof n->log);
    memset(n->granted, 0, sizeof n->granted);
    memset(n->confirmed, 0, sizeof n->confirmed);
    n->n_entries = n->waiting = 0;
    n->up = n->holder != NOBODY;
    n->forgotten = !ON(DURABLE);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    if (!s->begun) {
        for (unsigned partition = 0; partition < 2; partition++)
            STEP((n.begun = n.up = 1, n.partition = partition, n.holder = ORIGINAL, n.former = NO_ADDRESS),
                 "the node is up, and its mount point is on %s", partition ? "a partition" : "the system disk");
        return;
    }
    for (unsigned d = 0; d < DAEMONS; d++) {
        if (!has(s->used, d) && !is_registering(s, bit(d)))
            request(s, d, off, x);
        if (has(s->waiting, d))
            STEP(n.waiting &= ~bit(d), "the leader misses daemon %u", d);
    }
    for (unsigned named = HOME; named <= NO_ADDRESS; named++) {
        approve(s, named, false, off, x);
        approve(s, named, true, off, x);
    }
    if (s->n_entries && s->log[0].store != NOBODY)
        check(s, s->log[0], x);
    if (s->n_entries)
        STEP(apply(&n), "an entry is applied");
    if (s->holder != NOBODY) {
        STEP(hear(&n, off), "the leader hears the node");
        STEP(n.up = 0, "the leader misses the node");
        if (s->n_entries < LOG_MAX && !is_registering(s, bit(NOBODY)))
            STEP(n.log[n.n_entries++].store = NOBODY, "the removal of the node is proposed");
    }
    STEP(fail_over(&n, off), "another server becomes the leader");
}

int main(int argc, char **argv)
{
    return STEPS_MAIN(argc, argv, "newcomers", GOALS);
}
