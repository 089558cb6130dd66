/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: one directory entry in the kernel's cache (docs/internals/FUSE.md 4, src/client/inodes/dentry_revocation.c,
 * src/fuse/dentries/dentry_expiry.c).
 *
 * Threads walk through the directory: they check its attributes, and then use the dentry or revalidate it. Another client changes the name,
 * for which it recalls the name or the whole lease. A change by this client holds the directory's lock, and waits at the leader behind a
 * recall. It may be a rename, whose reply makes the kernel move a cached dentry to the name.
 *
 * Timeouts never pass, so every recall has to complete without them. "value" counts the completed changes of the name. No walk may find a
 * value older than the one at its start.
 *
 * The exception is a "lockless" kernel (Linux 6.19 to 7.1). If it does not find the dentry, its notification returns without waiting for
 * the directory's lock, so a lookup or a rename in progress adds the dentry afterwards. Timeouts do pass there, and their margin is assumed
 * to suffice for the kernel to process a reply.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { WALKS = 2, VALUES = 2, REVOCATIONS = 3, OF_RENAME = REVOCATIONS - 1 };

enum {
    OFF_RENEWAL = 1 << 0,
    OFF_GATE = 1 << 1,
    OFF_ATTRIBUTES = 1 << 2,
    OFF_HOLD = 1 << 3,
    OFF_UNCACHED = 1 << 4,
    OFF_SERIAL = 1 << 5,
    OFF_MOVED = 1 << 6,
    OFF_LOCKLESS = 1 << 7,
};

static const struct model_rule rules[] = {
    {"renewal", "a dentry is expired only after the kernel has processed the replies that renew it"},
    {"gate", "a revocation that meets a locked directory closes the gate"},
    {"attributes", "the gate is closed only when the directory's attributes have been invalidated"},
    {"hold", "a GETATTR waits at a closed gate"},
    {"uncached", "the directory's attributes are not cacheable during a revocation"},
    {"serial", "a name that is given again during its revocation stays recorded"},
    {"moved", "a rename without the lease is sent only when the gate is closed"},
    {"lockless", "the recall of a name waits for the timeout if the notification may skip the lock"},
};

struct walk {
    enum __attribute__((packed)) { IDLE, GETATTR, ENTERED, LOOKUP, ANSWERED } phase;
    uint8_t oldest; /* the value at its start */
    uint8_t value, lasts;
    uint8_t unhashed; /* the dentry that it revalidates */
    uint8_t renewal;  /* bits: the revocations that wait for it */
};

struct revocation {
    enum __attribute__((packed)) { NONE, BY_TIMEOUT, NOTIFYING, CLOSING, CLOSED } state;
    uint8_t expires, returned, reported, given_again;
};

struct state {
    uint8_t booted, lockless;
    uint8_t value;
    uint8_t lease, recorded;
    uint8_t recall, whole; /* 1 + the index of its revocation */
    struct revocation v[REVOCATIONS];
    enum __attribute__((packed)) { UNLOCKED, CREATE, GUARDING, RENAME, APPLIED } lock;
    uint8_t moved, moved_timed_out;
    uint8_t cached, dentry, attributes; /* the kernel */
    struct walk w[WALKS];
};

struct steps {
    struct explorer *x;
    unsigned off;
    bool progress; /* some step brings a request or a notification closer to its end */
};

static void proceed(struct steps *t, const struct state *n, const char *what)
{
    t->progress = true;
    model_emit(t->x, n, "%s", what);
}

static bool any_revocation(const struct state *s, unsigned at_least)
{
    return s->v[0].state >= at_least || s->v[1].state >= at_least || s->v[2].state >= at_least;
}

static void record(struct state *n)
{
    n->recorded = 1;
    for (unsigned k = 0; k < REVOCATIONS; k++)
        n->v[k].given_again = n->v[k].state != NONE;
}

static void revocation_begin(struct state *n, unsigned k, bool expires, unsigned off)
{
    if (n->lockless && (expires || !(off & OFF_LOCKLESS))) {
        n->v[k] = (struct revocation){.state = BY_TIMEOUT};
        return;
    }
    n->v[k] = (struct revocation){.state = NOTIFYING, .expires = expires};
    for (unsigned i = 0; i < WALKS; i++)
        n->w[i].renewal |= (expires && n->w[i].lasts && !(off & OFF_RENEWAL)) << k;
}

static void walk_steps(struct state n, unsigned i, struct steps *t)
{
    struct walk *w = &n.w[i];

    switch (w->phase) {
    case IDLE:
        *w = (struct walk){.phase = n.attributes ? ENTERED : GETATTR, .oldest = n.value};
        model_emit(t->x, &n, "a walk begins");
        break;
    case GETATTR:
        if (any_revocation(&n, CLOSED) && !(t->off & OFF_HOLD))
            break;
        w->phase = ENTERED;
        model_emit(t->x, &n, "GETATTR is answered");
        break;
    case ENTERED:
        if (n.cached && n.dentry < w->oldest)
            model_violation(t->x, "a walk finds value %u, not %u", n.dentry, w->oldest);
        *w = (struct walk){.phase = n.cached ? IDLE : LOOKUP};
        model_emit(t->x, &n, n.cached ? "a walk uses the dentry" : "LOOKUP");
        break;
    case LOOKUP:
        w->phase = ANSWERED;
        w->value = n.value;
        w->lasts = n.lease && !n.recall;
        if (w->lasts)
            record(&n);
        model_emit(t->x, &n, "LOOKUP is answered");
        break;
    case ANSWERED:
        if (!w->unhashed) {
            n.cached = w->lasts;
            n.dentry = w->lasts ? w->value : 0;
        }
        *w = (struct walk){0};
        proceed(t, &n, "the kernel processes the reply");
        break;
    }
}

/* The revalidations whose replies are in flight concern a dentry that no walk can find any more. */
static void unhash(struct state *n)
{
    for (unsigned i = 0; i < WALKS; i++)
        n->w[i].unhashed |= n->w[i].phase == ANSWERED;
}

static void revocation_steps(const struct state *s, unsigned k, struct steps *t)
{
    const struct revocation *v = &s->v[k];
    struct state n = *s;

    if (v->state == BY_TIMEOUT && !v->returned) {
        n.cached = n.dentry = 0;
        n.moved_timed_out |= s->lock >= RENAME && !v->given_again;
        n.v[k].returned = 1;
        if (!s->w[0].lasts && !s->w[1].lasts)
            proceed(t, &n, "the timeout passes");
    } else if (v->state != NONE && !v->returned && s->lockless && !s->cached) {
        n.v[k].returned = 1;
        proceed(t, &n, "the notification finds no dentry");
    } else if (v->state != NONE && !v->returned && s->lock == UNLOCKED && !((s->w[0].renewal | s->w[1].renewal) >> k & 1)) {
        n.cached = n.dentry = 0;
        if (!v->expires)
            unhash(&n);
        n.v[k].returned = 1;
        proceed(t, &n, "the notification is executed");
    }
    if (v->returned) {
        n = *s;
        n.recorded = s->recorded && v->given_again && !(t->off & OFF_SERIAL);
        n.v[k] = (struct revocation){.reported = s->recall == k + 1};
        proceed(t, &n, "the revocation ends");
    }
    n = *s;
    if (v->state == NOTIFYING && s->lock != UNLOCKED && !(t->off & OFF_GATE)) {
        n.v[k].state = CLOSING;
        n.attributes = s->attributes && (t->off & OFF_ATTRIBUTES);
        proceed(t, &n, "the attributes are invalidated");
    } else if (v->state == CLOSING) {
        n.v[k].state = s->lock == UNLOCKED ? NOTIFYING : CLOSED;
        n.v[k].reported = s->lock != UNLOCKED;
        proceed(t, &n, "the client learns of that");
    }
}

static void other_client_steps(const struct state *s, struct steps *t)
{
    unsigned k = s->v[0].state != NONE;
    struct state n = *s;

    if (s->recall && s->v[s->recall - 1].reported) {
        if (s->v[s->recall - 1].state == NONE)
            n.v[s->recall - 1].reported = 0;
        n.lease = s->lease && !s->whole;
        n.recall = n.whole = 0;
        n.value++;
        proceed(t, &n, "the recall is acknowledged, and the name changes");
    }
    if (s->recall)
        return;
    if (!s->lease) {
        n.lease = 1;
        model_emit(t->x, &n, "the lease is granted");
    }
    for (unsigned whole = 0; whole <= 1 && s->value < VALUES && s->v[k].state == NONE; whole++) {
        n = *s;
        if (s->lease && s->recorded) {
            n.recall = k + 1;
            n.whole = whole;
            revocation_begin(&n, k, whole, t->off);
        } else {
            n.lease = s->lease && !whole;
            n.value++;
        }
        model_emit(t->x, &n, "another client changes the name%s", whole ? ", and recalls the whole lease" : "");
    }
}

static void own_change_steps(const struct state *s, struct steps *t)
{
    struct state n = *s;

    if (s->lock == UNLOCKED) {
        n.lock = CREATE;
        model_emit(t->x, &n, "a create of another name begins");
        if (s->value == VALUES || s->v[OF_RENAME].state != NONE)
            return;
        record(&n);
        n.lock = (s->lease && !s->whole) || (t->off & OFF_MOVED) ? RENAME : GUARDING;
        if (n.lock == GUARDING && s->lockless) { /* The reply waits for the timeout instead. */
            n.lock = RENAME;
            n.moved_timed_out = 1;
        }
        if (n.lock == GUARDING)
            revocation_begin(&n, OF_RENAME, true, t->off);
        model_emit(t->x, &n, "a rename begins");
    } else if (s->lock == GUARDING && s->v[OF_RENAME].reported) {
        n.lock = RENAME;
        proceed(t, &n, "the rename is sent");
    } else if (s->lock == CREATE && !s->recall) {
        n.lock = UNLOCKED;
        proceed(t, &n, "the create ends");
    } else if (s->lock == RENAME && !s->recall) { /* The name changes for local walks only when the kernel moves the dentry. */
        n.lock = APPLIED;
        n.moved = s->value;
        proceed(t, &n, "the rename is applied");
    } else if (s->lock == APPLIED) {
        unhash(&n);
        n.cached = !s->moved_timed_out;
        n.dentry = n.cached ? s->moved : 0;
        n.lock = UNLOCKED;
        n.moved = n.moved_timed_out = 0;
        proceed(t, &n, "the kernel moves the dentry");
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct steps t = {x, off, false};

    if (!s->booted) {
        model_emit(x, &(struct state){.booted = 1}, "the kernel's notification takes the lock");
        model_emit(x, &(struct state){.booted = 1, .lockless = 1}, "the kernel is lockless");
        return;
    }
    for (unsigned i = 0; i < WALKS; i++)
        walk_steps(*s, i, &t);
    for (unsigned k = 0; k < REVOCATIONS; k++)
        revocation_steps(s, k, &t);
    if (!s->attributes && s->lease && !s->recall && (!any_revocation(s, BY_TIMEOUT) || (off & OFF_UNCACHED))) {
        struct state n = *s;

        n.attributes = 1;
        model_emit(x, &n, "a GETATTR, or a LOOKUP in the parent, caches the directory's attributes");
    }
    other_client_steps(s, &t);
    own_change_steps(s, &t);
    if (!t.progress && (s->recall || s->lock != UNLOCKED || any_revocation(s, BY_TIMEOUT)))
        model_violation(x, "only a timeout would end this wait");
}

static void init(void *state TC_UNUSED)
{
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "dentries",
                                   .state_size = sizeof(struct state),
                                   .rules = rules,
                                   .n_rules = ARRAY_SIZE(rules),
                                   .init = init,
                                   .expand = expand};

    return model_main(argc, argv, &m);
}
