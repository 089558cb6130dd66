/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: corrupt and lost blocks (PROTOCOL 4.9 and 4.13).
 *
 * A writer sends two versions of one block to three replicas, and may go away at any time. On any replica, the data may become corrupt and
 * intact again, and the version may be lost too. Replicas repair themselves, and the group may change to a single replica, which is one of
 * the three or a new one.
 *
 * Abstracted: a write can arrive any number of times until its writer is fenced. A read, a repair and the change of replicas each see the
 * answers of any subset of the replicas at one moment. A refusal and the write that replaces the lost version are one step.
 *
 * Checked: no read returns less than the newest acknowledged version, no read fails that a further answer would have completed, repair
 * never forgets that version, and the change of replicas can finish whenever every replica answers and knows its version.
 *
 * The operator may accept a version that too few replicas vote for. That gives up the acknowledged version only if no replica knows it.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { NODES = 4, VERSIONS = 2, FIRST_SET = 7 };
enum health { INTACT, CORRUPT, RECORDED, BARE }; /* RECORDED has a version but never had its bytes. BARE has lost the version. */
enum verdict { FOUND, LOST, UNDECIDED };
enum { OFF_OLDER = 1 << 0, OFF_EVERYONE = 1 << 1, OFF_REFUTED = 1 << 2, OFF_IDLE = 1 << 3, OFF_RECORD = 1 << 4, OFF_AROUND = 1 << 5,
       OFF_OUTDATED = 1 << 6, OFF_AGAIN = 1 << 7, OFF_ACCEPT_ALL = 1 << 8, OFF_ACCEPT_IDLE = 1 << 9 };

static const struct model_rule rules[] = {
    {"older", "a vote for a newer, corrupt version does not support an older one"},
    {"everyone", "a block is lost only when every replica has answered"},
    {"refuted", "a corrupt version is forgotten only if a read quorum has nothing as new"},
    {"idle", "it is forgotten only when no writer is left"},
    {"record", "a replica of the new set records a lost block"},
    {"around", "the change of replicas finishes around a lost block"},
    {"outdated", "a write replaces a lost version only if no later write has completed"},
    {"again", "a later write in flight must then be acknowledged again"},
    {"accept-all", "an acceptance applies only when every replica has answered"},
    {"accept-idle", "it applies only when no writer is left"},
};

struct state {
    uint8_t version[NODES], health[NODES]; /* Version 0 is a hole. */
    uint8_t set, quorum;                   /* the replicas, and both R and W */
    uint8_t issued, acknowledged, writer_gone;
    uint8_t acks[VERSIONS + 1];
};

struct judgement {
    enum verdict verdict;
    unsigned version; /* the one found, or else the newest */
    unsigned votes;
};

static bool votes(const struct state *s, unsigned asked, unsigned i)
{
    return (asked >> i & 1) && s->health[i] != BARE;
}

static struct judgement judge(const struct state *s, unsigned asked, unsigned off)
{
    struct judgement j = {asked == s->set || (off & OFF_EVERYONE) ? LOST : UNDECIDED, 0, 0};
    unsigned support = 0;
    int intact = -1;

    for (unsigned i = 0; i < NODES; i++) {
        if (!votes(s, asked, i))
            continue;
        j.votes++;
        j.version = MAX(j.version, s->version[i]);
        if (s->health[i] == INTACT)
            intact = MAX(intact, s->version[i]);
    }
    for (unsigned i = 0; i < NODES && intact >= 0; i++)
        support += votes(s, asked, i) && (s->version[i] <= intact || (off & OFF_OLDER));
    return support >= s->quorum ? (struct judgement){FOUND, intact, j.votes} : j;
}

static void put(struct state *n, unsigned i, unsigned version, enum health health)
{
    n->version[i] = version;
    n->health[i] = health;
}

static void deliver(struct state n, unsigned i, unsigned v, unsigned off, struct explorer *x)
{
    if (n.health[i] == BARE) {
        if (v == n.acknowledged || (v < n.acknowledged && !(off & OFF_OUTDATED)))
            return;
        for (unsigned later = v + 1; later <= VERSIONS && !(off & OFF_AGAIN); later++)
            n.acks[later] &= ~(1U << i);
    }
    if (n.health[i] == BARE || v >= n.version[i])
        put(&n, i, v, INTACT);
    n.acks[v] |= 1U << i;
    if (model_bits(n.acks[v] & n.set) >= n.quorum)
        n.acknowledged = MAX(n.acknowledged, v);
    model_emit(x, &n, "node %u acknowledges version %u", i, v);
}

static void disk_fails(const struct state *s, unsigned i, struct explorer *x)
{
    struct state n = *s;

    if (s->version[i] && s->health[i] <= CORRUPT) {
        n.health[i] = s->health[i] == INTACT ? CORRUPT : INTACT;
        model_emit(x, &n, "the data on node %u becomes %s", i, n.health[i] == INTACT ? "intact" : "corrupt");
    }
    put(&n, i, 0, BARE);
    model_emit(x, &n, "node %u loses its index row", i);
}

static void repair(struct state n, unsigned i, struct judgement j, unsigned off, struct explorer *x)
{
    bool forgets = n.health[i] != BARE && (j.verdict != FOUND || n.version[i] > j.version);

    if (n.health[i] == INTACT || (j.verdict != FOUND && !(off & OFF_REFUTED)))
        return;
    if ((forgets || n.health[i] == BARE) && !n.writer_gone && !(off & OFF_IDLE))
        return;
    if (forgets && n.version[i] == n.acknowledged)
        model_violation(x, "node %u forgets the acknowledged version", i);
    put(&n, i, j.verdict == FOUND ? j.version : 0, j.verdict == FOUND ? INTACT : BARE);
    model_emit(x, &n, "node %u repairs the block", i);
}

/* Node @i takes the newest known version, or records it as lost. */
static void accept_newest(struct state n, unsigned i, unsigned asked, struct judgement j, unsigned off, struct explorer *x)
{
    bool intact = false, known = false;

    if (n.health[i] != BARE || !j.votes || j.votes >= n.quorum)
        return;
    if ((asked != n.set && !(off & OFF_ACCEPT_ALL)) || (!n.writer_gone && !(off & OFF_ACCEPT_IDLE)))
        return;
    for (unsigned k = 0; k < NODES; k++) {
        intact = intact || (votes(&n, asked, k) && n.health[k] == INTACT && n.version[k] == j.version);
        known = known || (votes(&n, n.set, k) && n.version[k] >= n.acknowledged);
    }
    if (!known)
        n.acknowledged = j.version;
    put(&n, i, j.version, intact ? INTACT : RECORDED);
    model_emit(x, &n, "node %u accepts version %u", i, j.version);
}

/* Node @i copies from the replicas that have answered. Returns whether it is complete. */
static bool copy(struct state *n, unsigned i, struct judgement j, unsigned off)
{
    if (j.verdict == FOUND) {
        if (n->health[i] == BARE || (n->health[i] != INTACT && n->version[i] > j.version))
            return false; /* It waits for its repair. */
        if (n->version[i] <= j.version)
            put(n, i, j.version, INTACT);
        return true;
    }
    if (j.verdict == UNDECIDED || (off & OFF_AROUND) || (j.votes < n->quorum && j.version))
        return false;
    if (n->health[i] == BARE || (off & OFF_RECORD))
        return true;
    if (j.votes < n->quorum)
        put(n, i, 0, BARE);
    else if (n->version[i] < j.version)
        put(n, i, j.version, RECORDED);
    return true;
}

static void shrink(const struct state *s, unsigned i, struct judgement j, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (!copy(&n, i, j, off)) {
        if (j.verdict == LOST && j.votes == model_bits(s->set))
            model_violation(x, "the change to node %u cannot finish", i);
        return;
    }
    n.set = 1U << i;
    n.quorum = 1;
    model_emit(x, &n, "node %u becomes the only replica", i);
}

static void ask(const struct state *s, unsigned asked, unsigned off, struct explorer *x)
{
    struct judgement j = judge(s, asked, off);

    if (j.verdict == FOUND && j.version < s->acknowledged)
        model_violation(x, "a read of the nodes %#x returns version %u", asked, j.version);
    if (j.verdict == LOST && judge(s, s->set, off).verdict == FOUND)
        model_violation(x, "a read of the nodes %#x fails although the block is readable", asked);
    for (unsigned i = 0; i < NODES; i++) {
        if (asked >> i & 1) {
            repair(*s, i, j, off, x);
            accept_newest(*s, i, asked, j, off, x);
        }
        if (s->set == FIRST_SET && ((asked >> i & 1) || !(s->set >> i & 1)))
            shrink(s, i, j, off, x);
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n = *s;

    if (!s->writer_gone && s->issued < VERSIONS) {
        n.issued++;
        model_emit(x, &n, "the writer sends version %u", n.issued);
    }
    n = *s;
    n.writer_gone = 1;
    n.acks[1] = n.acks[2] = 0;
    model_emit(x, &n, "the writer is fenced");
    for (unsigned i = 0; i < NODES; i++) {
        if (!(s->set >> i & 1))
            continue;
        disk_fails(s, i, x);
        for (unsigned v = 1; v <= s->issued && !s->writer_gone; v++)
            deliver(*s, i, v, off, x);
    }
    for (unsigned asked = s->set; asked; asked = (asked - 1) & s->set)
        ask(s, asked, off, x);
}

static void init(void *state)
{
    *(struct state *)state = (struct state){.set = FIRST_SET, .quorum = 2};
}

int main(int argc, char **argv)
{
    static const struct model m = {
        .name = "lost", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules), .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
