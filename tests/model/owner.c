/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: moving a directory from one owner to the next (PROTOCOL 22).
 *
 * Two nodes publish and unpublish one volume at any moment. Each has a driver, which may be killed between any two steps, and a client
 * with an open file, buffered data and a write lease. A request that has been sent is applied at any later time or never, also after its
 * sender has given up. The leader may take any owner for silent, so no rule depends on timing.
 *
 * Abstracted: entries are applied at once, and duplicates are left to PROTOCOL 2.1. A change of leaders loses nothing, because the leader
 * keeps no state. The storage nodes are one, which either has the map that fences a lease or not; evict.c has the details. A metadata
 * operation is refused in the same way as a request for the write lease.
 *
 * Checked: once a node has published the volume, nothing that belongs to an earlier publication on the other node takes effect, even if
 * the volume returns there. A volume that is published by its owner is never recorded as released.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { NODES = 2, NOBODY = NODES };
enum { IDLE, LOOKED, LEASES_ENDED, DRAINED, CLEANED, SENT, GRANTED };
enum { NONE, REVOKE, CLAIM, RELEASE };
enum {
    OFF_REFUSE = 1 << 0, OFF_LEASES = 1 << 1, OFF_NODES = 1 << 2, OFF_FILES = 1 << 3, OFF_IN_USE = 1 << 4, OFF_SERIAL = 1 << 5,
    OFF_INHERIT = 1 << 6,
};

static const struct model_rule rules[] = {
    {"refuse", "the state machine refuses the requests of a former owner"},
    {"leases", "a claim waits until the former owner's write leases have ended"},
    {"nodes", "a claim waits until the storage nodes refuse the writes under those leases"},
    {"files", "a former owner fails its open files and discards its buffers before it claims again"},
    {"in-use", "a former owner does not claim again while its old publication exists"},
    {"serial", "a request applies only to the state of the record that its sender has seen"},
    {"inherit", "a client's next session is a former owner too"},
};

struct request {
    uint8_t op, outdated; /* Its serial number is no longer the record's. */
};

/* A publication, a file or a write is absent (0), CURRENT, or OLD once the other node has published the volume since it began. */
enum { CURRENT = 1, OLD = 2 };

struct node {
    uint8_t phase, outdated;
    uint8_t published, file, write;
    uint8_t former, lease, write_is_revoked;
    struct request awaited, abandoned;
};

struct state {
    uint8_t owner, released;
    struct node nodes[NODES];
};

static void step(const struct state *n, struct explorer *x, unsigned k, const char *what)
{
    if (n->owner != NOBODY && n->released && n->nodes[n->owner].published)
        model_violation(x, "node %u: %s, and the volume is released while it is published", k, what);
    else
        model_emit(x, n, "node %u: %s", k, what);
}

static bool apply(struct state *s, unsigned k, struct request q, unsigned off)
{
    if ((q.outdated && !(off & OFF_SERIAL)) || (q.op == REVOKE ? s->owner != 1 - k : q.op == CLAIM ? s->owner == 1 - k : s->owner != k))
        return false;
    if (q.op != RELEASE)
        s->nodes[q.op == REVOKE ? s->owner : k].former = q.op == REVOKE;
    s->owner = q.op == REVOKE ? NOBODY : k;
    s->released = q.op == RELEASE;
    for (struct node *each = s->nodes; each < s->nodes + NODES; each++) {
        each->outdated = each->phase != IDLE;
        each->awaited.outdated = each->awaited.op != NONE;
        each->abandoned.outdated = each->abandoned.op != NONE;
    }
    return true;
}

static void send_request(struct node *me, uint8_t op)
{
    me->awaited = (struct request){op, me->outdated};
    me->phase = SENT;
}

static void publish(struct state *s, unsigned k)
{
    struct node *me = &s->nodes[k], *other = &s->nodes[1 - k];

    me->published = me->published ? me->published : CURRENT;
    if (s->owner != k) /* It has stalled since its claim, and is already a former owner. */
        return;
    other->published = other->published ? OLD : 0;
    other->file = other->file ? OLD : 0;
    other->write = other->write ? OLD : 0;
}

/* Returns the description of the claim's next step, which it has made in @n, or NULL if it has to wait. */
static const char *claim_step(struct state *n, unsigned k, unsigned off)
{
    struct node *me = &n->nodes[k];
    const struct node *other = &n->nodes[1 - k];

    switch (me->phase++) {
    case IDLE:
        if (n->owner == 1 - k)
            send_request(me, REVOKE);
        return me->former && me->published && !(off & OFF_IN_USE) ? NULL : "it reads the record";
    case LOOKED:
        return other->former && other->lease && !(off & OFF_LEASES) ? NULL : "the former owner has no lease";
    case LEASES_ENDED:
        return other->write_is_revoked && !(off & OFF_NODES) ? NULL : "the storage nodes have the map";
    case DRAINED:
        me->file = me->former && !(off & OFF_FILES) ? 0 : me->file;
        return "it fails its old files";
    case CLEANED:
        send_request(me, CLAIM);
        return "it sends the claim";
    case SENT:
        me->phase = apply(n, k, me->awaited, off) && me->awaited.op == CLAIM ? GRANTED : IDLE;
        me->awaited = (struct request){0};
        me->outdated = 0;
        return "its request is answered";
    default:
        me->phase = me->outdated = 0;
        publish(n, k);
        return "it publishes the volume";
    }
}

static void driver_steps(const struct state *s, unsigned k, unsigned off, struct explorer *x)
{
    struct state n = *s;
    struct node *me = &n.nodes[k];
    const char *what = claim_step(&n, k, off);

    if (what)
        step(&n, x, k, what);
    n = *s;
    me->published = 0;
    step(&n, x, k, "it unpublishes the volume");
    if (me->phase == IDLE && s->owner == k) {
        send_request(me, RELEASE);
        step(&n, x, k, "it unpublishes the volume and sends the release");
    }
    n = *s;
    me->abandoned = me->awaited.op ? me->awaited : me->abandoned;
    me->awaited = (struct request){0};
    me->phase = me->outdated = 0;
    step(&n, x, k, "the driver is killed");
    n = *s;
    if (me->abandoned.op) {
        (void)apply(&n, k, me->abandoned, off);
        me->abandoned = (struct request){0};
        step(&n, x, k, "an abandoned request arrives");
    }
}

static void client_steps(const struct state *s, unsigned k, unsigned off, struct explorer *x)
{
    struct state n = *s;
    struct node *me = &n.nodes[k];

    me->file = MAX(me->file, me->published);
    step(&n, x, k, "a pod opens a file");
    n = *s;
    if (me->file && (me->lease || !me->former || off & OFF_REFUSE)) {
        me->lease = 1;
        me->write = MAX(me->write, me->file);
        me->write_is_revoked = 0;
        step(&n, x, k, "the client sends a write under its lease");
    }
    n = *s;
    me->lease = 0;
    me->write_is_revoked = me->write != 0;
    step(&n, x, k, "its lease is revoked");
    me->former = me->former && !(off & OFF_INHERIT);
    step(&n, x, k, "its session is replaced");
    n = *s;
    if (me->write == OLD)
        model_violation(x, "node %u: a write is stored after the volume has moved", k);
    me->write = me->write_is_revoked = 0;
    step(&n, x, k, "its write is stored, or is fenced by the map");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    for (unsigned k = 0; k < NODES; k++)
        driver_steps(state, k, off, x);
    client_steps(state, 0, off, x); /* The nodes are symmetric, and the writes of one do not help the other's. */
}

static void init(void *state)
{
    *(struct state *)state = (struct state){.owner = NOBODY};
}

int main(int argc, char **argv)
{
    static const struct model m = {
        .name = "owner", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules), .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
