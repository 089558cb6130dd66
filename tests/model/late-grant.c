/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: replies that name a read lease and overtake each other (PROTOCOL 3.2).
 *
 * The leader has one reference for a session and an inode, whose ID changes with every grant. A grant in the leader's memory and one that
 * a log entry makes come from different counters, so the client cannot compare their IDs. Two requests may be in flight, and each may be
 * answered with a new grant or with a description of the existing one. The client also takes and returns write leases, releases its read
 * lease, and drops it silently, as in an outage. Other clients cause recalls of the whole lease or of a part.
 *
 * Requests and recalls may be repeated, and any message may be lost or late. The model "caching" covers leader changes and clocks. A
 * process that dies forgets its read leases and its requests together, which is a silent drop without late replies.
 *
 * Checked after every step: a client that relies on a read lease has one at the leader, and so would be recalled.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { REQUESTS = 2, GRANTS = 3, WRITE_LEASES = 2, RECALLS = 2, MEMORY = 0x80 };

enum { OFF_RELEASED = 1 << 0, OFF_ACKNOWLEDGED = 1 << 1, OFF_DESCRIBED = 1 << 2, OFF_WRITE_LEASE = 1 << 3, OFF_DISOWNED = 1 << 4 };

static const struct model_rule rules[] = {
    {"released", "a grant that the client has released is ignored from then on (3.2)"},
    {"acknowledged", "so is a grant that an acknowledgement has given up (3.2)"},
    {"described", "the read lease that a write lease leaves begins only with the reply that ends the write lease (3.2)"},
    {"write-lease", "a grant is ignored if a write lease has begun since its request was sent (3.2)"},
    {"disowned", "the same holds for a write lease that is recalled before its grant arrives (3.2)"},
};

enum { GOAL_DOWNGRADE, GOAL_AFTER_WRITE_LEASE, GOALS };

enum write_lease {
    NONE,
    GRANTED,    /* The reply is on its way. */
    DISOWNED,   /* A recall has overtaken it. */
    ABANDONED,  /* The leader has therefore ended the lease. */
    HELD,
    DOWNGRADED, /* This and the next await the reply to the commit. */
    RELEASED,
};

struct state {
    uint8_t reference, readable; /* the leader's: an ID or 0, and whether it has a read lease */
    uint8_t grants, entries, recalls;
    uint8_t write_lease, left; /* left: the ID of the read lease that a downgrade has left */
    uint8_t id, reads;         /* the client's */
    uint8_t refused[2];        /* the highest ignored ID of each kind */
    uint8_t release;           /* the ID in a release that is in flight, or 0 */
    struct {
        uint8_t sent, before_write_lease, reply;
    } requests[REQUESTS];
    struct {
        uint8_t id, all, awaited, acknowledged, keeps;
    } recall;
};

static bool leader_sees_writer(const struct state *s)
{
    return s->write_lease == GRANTED || s->write_lease == DISOWNED || s->write_lease == HELD;
}

static void emit(const struct state *n, struct explorer *x, const char *what, unsigned id)
{
    if (n->reads && !n->readable && !leader_sees_writer(n))
        model_violation(x, "%s (%#x): the client relies on a read lease that the leader does not have", what, id);
    model_emit(x, n, "%s (%#x)", what, id);
}

static void refuse(struct state *n, uint8_t id)
{
    n->refused[id >> 7] = MAX(n->refused[id >> 7], id);
}

static bool is_refused(const struct state *s, uint8_t id)
{
    return id <= s->refused[id >> 7];
}

static void release(struct state *n, unsigned off)
{
    if (!(off & OFF_RELEASED))
        refuse(n, n->id);
    n->release = n->id;
    n->id = n->reads = 0;
}

static void reply_arrives(struct state n, unsigned k, unsigned off, struct explorer *x)
{
    const uint8_t id = n.requests[k].reply;
    const bool overtaken = n.reads && (id & n.id & MEMORY) && id < n.id;
    const bool doubtful = id & MEMORY ? n.requests[k].before_write_lease && !(off & OFF_WRITE_LEASE) : !(off & OFF_DESCRIBED);

    n.requests[k].sent = n.requests[k].before_write_lease = n.requests[k].reply = 0;
    if (n.write_lease >= HELD || is_refused(&n, id) || overtaken || doubtful) {
        emit(&n, x, "a grant is ignored", id);
        return;
    }
    n.id = id;
    n.reads = 1;
    if (n.entries)
        model_goal(x, GOAL_AFTER_WRITE_LEASE);
    emit(&n, x, "a grant is accepted", id);
}

static void request_steps(const struct state *s, unsigned k, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (!s->requests[k].sent) {
        n.requests[k].sent = 1;
        emit(&n, x, "a request is sent", k);
        return;
    }
    if (s->requests[k].reply)
        reply_arrives(*s, k, off, x);
    if (leader_sees_writer(s))
        return;
    if (s->readable) {
        n.requests[k].reply = s->reference;
        emit(&n, x, "the leader describes the lease", s->reference);
    }
    if (s->grants < GRANTS && !s->recall.awaited) {
        n = *s;
        n.reference = MEMORY | ++n.grants;
        n.readable = 1;
        emit(&n, x, "the leader grants a lease, and the reply is lost", n.reference);
        n.requests[k].reply = n.reference;
        emit(&n, x, "the leader grants a lease", n.reference);
    }
}

static void learn_of_write_lease(struct state *n)
{
    for (unsigned k = 0; k < REQUESTS; k++)
        n->requests[k].before_write_lease = n->requests[k].sent;
}

static void write_lease_steps(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    switch (s->write_lease) {
    case NONE:
        if (s->entries >= 2 * WRITE_LEASES || s->recall.awaited)
            return;
        n.write_lease = GRANTED;
        n.reference = ++n.entries;
        emit(&n, x, "the leader grants a write lease", n.reference);
        return;
    case GRANTED:
        if (n.id)
            release(&n, off);
        if (!(off & OFF_DISOWNED))
            learn_of_write_lease(&n);
        n.write_lease = DISOWNED;
        emit(&n, x, "the write lease is recalled before its grant arrives", n.entries);
        learn_of_write_lease(&n);
        n.write_lease = HELD;
        emit(&n, x, "the write lease begins", n.entries);
        return;
    case DISOWNED:
        n.entries++;
        n.write_lease = ABANDONED;
        n.reference = n.readable = 0;
        emit(&n, x, "the leader ends the write lease", n.entries);
        return;
    case ABANDONED:
        learn_of_write_lease(&n);
        n.write_lease = NONE;
        emit(&n, x, "the grant of the write lease arrives, and is declined", n.entries);
        return;
    case HELD:
        n.entries++;
        n.write_lease = RELEASED;
        n.reference = n.readable = 0;
        emit(&n, x, "the write lease is released", n.entries);
        n.write_lease = DOWNGRADED;
        n.reference = n.left = n.entries;
        n.readable = 1;
        emit(&n, x, "the write lease is downgraded", n.left);
        return;
    default:
        n.write_lease = NONE;
        n.left = 0;
        n.reads = s->write_lease == DOWNGRADED && !is_refused(s, s->left);
        n.id = n.reads ? s->left : 0;
        if (n.reads)
            model_goal(x, GOAL_DOWNGRADE);
        emit(&n, x, "the reply to the commit arrives", s->left);
    }
}

/* A recall of a grant that the client does not have ends whichever it has. */
static void recall_arrives(struct state n, unsigned off, struct explorer *x)
{
    if (n.id != n.recall.id || n.recall.all) {
        refuse(&n, n.recall.id);
        if (n.id && n.id != n.recall.id)
            release(&n, off);
        n.reads = 0;
    }
    if (!n.reads && !(off & OFF_ACKNOWLEDGED))
        refuse(&n, n.recall.id);
    n.recall.acknowledged = 1;
    n.recall.keeps = n.reads;
    emit(&n, x, "the recall is acknowledged", n.recall.id);
}

static void recall_steps(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->readable && !leader_sees_writer(s) && !s->recall.awaited && s->recalls < RECALLS) {
        n.recalls++;
        n.recall = (typeof(n.recall)){.id = s->reference, .awaited = 1};
        emit(&n, x, "the leader recalls a part", s->reference);
        n.recall.all = 1;
        emit(&n, x, "the leader recalls everything", s->reference);
    }
    if (s->recall.id && s->write_lease < HELD) /* Otherwise the client acts on it after the commit. */
        recall_arrives(*s, off, x);
    if (s->recall.awaited && s->recall.acknowledged) {
        n = *s;
        n.recall.awaited = 0;
        if (s->recall.all || (s->reference == s->recall.id && !s->recall.keeps))
            n.readable = 0;
        emit(&n, x, "the acknowledgement arrives", s->recall.id);
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n = *s;

    for (unsigned k = 0; k < REQUESTS; k++)
        request_steps(s, k, off, x);
    write_lease_steps(s, off, x);
    recall_steps(s, off, x);
    if (s->reads) {
        n.reads = 0;
        emit(&n, x, "the client drops its read lease silently", s->id);
        release(&n, off);
        emit(&n, x, "the client releases its read lease", s->id);
    }
    if (s->release && s->release == s->reference) {
        n = *s;
        n.reference = n.readable = 0;
        emit(&n, x, "the release arrives", s->release);
    }
}

static void init(void *state TC_UNUSED)
{
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "late-grant", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules),
                                   .init = init, .expand = expand, .n_goals = GOALS};

    return model_main(argc, argv, &m);
}
