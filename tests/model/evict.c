/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: evicting a client (PROTOCOL 2.11), and what becomes of data that was buffered under a lost lock (9.3).
 *
 * The client starts with a session, a lock, and buffered data for a block that has three replicas. Whenever its session has ended it may
 * open another and flush the data again, as a client of any release does. An operator evicts its first session at any moment, also after
 * that has expired and has been replaced. A second client may take the lock.
 *
 * Abstracted: entries are applied at once, and a change of leaders loses what the leader had in memory. The map is the number of sessions
 * that have ended. A write that was sent reaches any node at any later time, directly or through a relay, and waits there for the disk. A
 * node that is down is one that takes no step. One node can be taken out of the placement group, and can rejoin it. It can also be replaced once its
 * process has ended, and be readmitted with its data. A metadata operation is refused in the same way as a request for the write lease.
 *
 * Checked: once the command has returned, the placement group gains no write of the client and the client gets no lease. No session ends
 * while its client may use its cache. Data that was buffered under a lock gets no new lease after another client has taken that lock.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { NODES = 3, SESSIONS = 2, ALL_NODES = (1 << NODES) - 1 };
enum {
    OFF_SUCCESSOR = 1 << 0, OFF_INHERIT = 1 << 1, OFF_WINDOW = 1 << 2, OFF_ANEW = 1 << 3, OFF_EVERY = 1 << 4, OFF_DRAIN = 1 << 5,
    OFF_PURGE = 1 << 6, OFF_LOCK = 1 << 7, OFF_ENDED = 1 << 8,
};

static const struct model_rule rules[] = {
    {"successor", "the eviction covers the sessions that the client has opened since"},
    {"inherit", "a session that follows an evicted one is read-only"},
    {"window", "the session ends only after its caching window has closed"},
    {"anew", "a new leader waits for a whole caching window"},
    {"every", "the command waits for every replica, and not only for a quorum"},
    {"drain", "a node confirms the map only when the writes of dead sessions have left its disk queue"},
    {"purge", "a node that rejoins the placement group has the map, and discards what only it has"},
    {"lock", "the state machine refuses the lease for retained data if another client has taken the lock"},
    {"ended", "it is assumed that no write reaches a replaced node until it is readmitted and has the map"},
};

struct state {
    uint8_t opened, ended; /* numbers of sessions */
    uint8_t evicted;       /* a bit for each session, as in the next three */
    uint8_t read_only, leased, sent;
    uint8_t caching;       /* The client's caching window is open. */
    uint8_t heard;         /* The leader assumes that it is. */
    uint8_t lock_taken;
    uint8_t barrier;       /* the map that the leader waits for; 0: none yet */
    uint8_t confirmed;     /* a bit for each node, as in the next */
    uint8_t members;
    uint8_t replaced;      /* The first node is, but the placement group still names it. */
    uint8_t returned;
    uint8_t map[NODES];
    uint8_t queued[NODES], stored[NODES]; /* a bit for each session */
};

static unsigned current(const struct state *s)
{
    return s->opened > s->ended ? 1u << s->ended : 0;
}

/* The writes that a read or a repair can find. */
static unsigned findable(const struct state *s)
{
    unsigned writes = 0;

    for (unsigned k = 0; k < NODES; k++)
        writes |= s->members >> k & 1 ? s->stored[k] : 0;
    return writes;
}

static void step(const struct state *s, const struct state *n, struct explorer *x, const char *what)
{
    if (s->returned && (findable(n) & ~findable(s) || n->leased != s->leased))
        model_violation(x, "%s after the command has returned", what);
    else if (n->ended > s->ended && s->caching)
        model_violation(x, "%s while the client uses its cache", what);
    else if (n->leased != s->leased && s->lock_taken)
        model_violation(x, "%s under another client's lock", what);
    else
        model_emit(x, n, "%s", what);
}

static void client_steps(const struct state *s, unsigned off, struct explorer *x)
{
    unsigned session = current(s);
    struct state n = *s;

    if (!session && s->opened < SESSIONS) {
        if (s->evicted >> (s->opened - 1) & 1 && !(off & OFF_INHERIT))
            n.read_only |= 1u << s->opened;
        n.opened++;
        step(s, &n, x, "the client opens its next session");
    }
    if (session & ~s->read_only && (!s->lock_taken || off & OFF_LOCK)) {
        n = *s;
        n.leased |= session;
        step(s, &n, x, "the client gets the write lease");
    }
    if (session & ~s->evicted) {
        n = *s;
        n.caching = n.heard = 1;
        step(s, &n, x, "a keepalive is answered");
    }
    n = *s;
    n.sent = s->leased; /* It may have stalled between checking the lease and sending. */
    step(s, &n, x, "the client sends its data");
    n = *s;
    n.caching = n.heard = 0;
    step(s, &n, x, "the caching window closes");
    n = *s;
    n.lock_taken = s->ended > 0;
    step(s, &n, x, "another client asks for the lock");
}

static void leader_steps(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (!s->evicted) {
        n.evicted = off & OFF_SUCCESSOR ? 1 : (1u << s->opened) - 1;
        step(s, &n, x, "the eviction is recorded");
    }
    if (current(s) && (!s->heard || (current(s) & s->evicted && off & OFF_WINDOW))) {
        n = *s;
        n.ended++;
        step(s, &n, x, "the session ends");
    }
    if (s->evicted && !(current(s) & s->evicted) && !s->barrier) {
        n = *s;
        n.barrier = s->ended;
        step(s, &n, x, "the leader starts to wait for the nodes");
    }
    if (off & OFF_EVERY ? model_bits(s->confirmed) >= 2 : !(s->members & ~s->confirmed & ~s->replaced)) {
        n = *s;
        n.returned = 1;
        step(s, &n, x, "the command returns");
    }
    n = *s;
    n.barrier = n.confirmed = 0;
    n.heard = !(off & OFF_ANEW);
    step(s, &n, x, "another server becomes the leader");
}

static void node_steps(const struct state *s, unsigned k, unsigned off, struct explorer *x)
{
    unsigned dead = (1u << s->map[k]) - 1;
    struct state n = *s;

    n.map[k] = s->ended;
    step(s, &n, x, "a node fetches the map");
    n = *s;
    n.queued[k] |= s->sent & ~dead & ~s->stored[k];
    step(s, &n, x, "a node admits a write");
    n = *s;
    n.queued[k] = 0;
    step(s, &n, x, "a node restarts");
    n.stored[k] |= s->queued[k];
    step(s, &n, x, "a write reaches a disk");
    if (s->barrier && s->map[k] >= s->barrier && (!(s->queued[k] & dead) || off & OFF_DRAIN)) {
        n = *s;
        n.confirmed |= 1u << k;
        step(s, &n, x, "a heartbeat confirms the map");
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n = *s;

    client_steps(s, off, x);
    leader_steps(s, off, x);
    for (unsigned k = s->replaced && !(off & OFF_ENDED); k < NODES; k++)
        node_steps(s, k, off, x);
    if (s->members == ALL_NODES) {
        n.replaced ^= 1;
        n.map[0] = s->replaced ? s->ended : s->map[0];
        n.queued[0] = 0;
        step(s, &n, x, n.replaced ? "the first node is replaced" : "the first node is readmitted");
        n = *s;
    }
    n.replaced = 0;
    n.members ^= 1;
    if (n.members == ALL_NODES && !(off & OFF_PURGE)) {
        n.map[0] = s->ended;
        n.queued[0] = 0;
        n.stored[0] = findable(s);
    }
    step(s, &n, x, n.members == ALL_NODES ? "the first node rejoins" : "the group is narrowed to the other nodes");
}

static void init(void *state)
{
    *(struct state *)state = (struct state){.opened = 1, .leased = 1, .caching = 1, .heard = 1, .members = ALL_NODES};
}

int main(int argc, char **argv)
{
    static const struct model m = {
        .name = "evict", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules), .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
