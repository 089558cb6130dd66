/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: one chunk of one inode, on three nodes, after the metadata has been restored (docs/internals/PROTOCOL.md 1.13).
 *
 * Before the restore, a write that the metadata does not know may have reached any two nodes or all three. The metadata either has the
 * inode with its old size, or has never heard of it. After the restore, a client may write to the file or delete it, nodes scrub and
 * apply trims at any time, leaders fail, and the operator accepts whenever that is allowed.
 *
 * Abstracted: the client's write is one step, and masks the newer data with a truncation record. A trim or a scrub's answer, once
 * given, may take effect at any later time on any node. A trim that is given after the copy was made spares it, as for any clone.
 *
 * Checked: the unknown write is not deleted before the operator has accepted, nor ever afterwards, because it must have been saved by
 * then. If the file is still there, it is listed. A file without such a write is not listed. The restored metadata calls the file clean
 * (PROTOCOL 7), but no client reads it from a single node that lacks the write.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { NODES = 3, R = 2, ALL = 07 };
enum { START, COMPARING, WAITING, RELEASED };

enum {
    OFF_TRIMS = 1 << 0,
    OFF_SCRUB = 1 << 1,
    OFF_QUORUM = 1 << 2,
    OFF_NOTE = 1 << 3,
    OFF_GENERATION = 1 << 4,
    OFF_COMPLETE = 1 << 5,
    OFF_DOUBT = 1 << 6,
    OFF_LEASE = 1 << 7,
    OFF_FINDING = 1 << 8,
};

static const struct model_rule rules[] = {
    {"trims", "trims of older inodes are deferred until the restore is accepted"},
    {"scrub", "a scrub is told to keep the chunks of older inodes that do not exist"},
    {"quorum", "the comparison needs a read quorum"},
    {"note", "a file's restored epoch is recorded before it changes"},
    {"generation", "nodes answer with what they had before the restore"},
    {"complete", "the restore is accepted only after the comparison"},
    {"doubt", "no file counts as clean before it has been compared"},
    {"lease", "a write lease before the comparison ends the clean mark"},
    {"finding", "a difference ends the clean mark"},
};

struct state {
    uint8_t phase;
    uint8_t lost_write; /* there was one */
    uint8_t has;        /* the nodes that still have it */
    uint8_t exists;     /* the inode */
    uint8_t written;    /* since the restore, so its epoch is above all others */
    uint8_t deferred, doomed; /* a trim waits in the metadata; the nodes have been told that they may delete the write */
    uint8_t answered, seen_lost, seen_new; /* in the leader's memory */
    uint8_t listed, saved;
    uint8_t clean; /* the mark in the inode */
};

static void trim(struct state *n, unsigned off)
{
    if (n->phase != RELEASED && !(off & OFF_TRIMS))
        n->deferred = true;
    else
        n->doomed = n->doomed || !n->saved;
}

static void clients(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (!s->exists)
        return;
    if (s->clean && (s->phase != COMPARING || s->written || (off & OFF_DOUBT)) && s->lost_write && s->has != ALL)
        model_violation(x, "a client reads the file from the one node that lacks the write");
    n.written = true;
    n.clean = s->clean && (s->phase != COMPARING || (off & OFF_LEASE));
    trim(&n, off);
    model_emit(x, &n, "a client writes, which masks what is beyond the size");
    n = *s;
    n.exists = false;
    trim(&n, off);
    model_emit(x, &n, "the file is deleted");
}

static void nodes(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (!s->exists && !s->saved && (s->phase == RELEASED || (off & OFF_SCRUB))) {
        n.doomed = true;
        model_emit(x, &n, "a scrub learns that the inode does not exist");
    }
    for (unsigned i = 0; i < NODES; i++) {
        if (s->doomed && (s->has >> i & 1))
            model_violation(x, "node %u deletes the write that the metadata does not know", i);
        if (s->phase != COMPARING)
            continue;
        n = *s;
        n.answered |= 1 << i;
        n.seen_lost |= s->has >> i & 1;
        n.seen_new |= s->written && (off & OFF_GENERATION);
        model_emit(x, &n, "node %u answers the survey", i);
    }
}

static void leader(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    n.answered = n.seen_lost = n.seen_new = 0;
    model_emit(x, &n, "another leader takes over");
    if (s->phase == COMPARING && model_bits(s->answered) >= (off & OFF_QUORUM ? 1 : R)) {
        bool newer = s->seen_new || (s->seen_lost && !(s->exists && s->written && (off & OFF_NOTE)));

        n.saved = newer;
        n.clean = s->clean && (!newer || (off & OFF_FINDING));
        n.listed = newer && s->exists;
        n.phase = newer ? WAITING : RELEASED;
        if (s->exists && n.listed != s->lost_write)
            model_violation(x, "the comparison ends, and the file is %s", n.listed ? "listed without a reason" : "not listed");
        else
            model_emit(x, &n, "the comparison ends");
    }
    n = *s;
    if (s->phase == WAITING || (s->phase == COMPARING && (off & OFF_COMPLETE))) {
        n.phase = RELEASED;
        model_emit(x, &n, "the operator accepts");
    }
    n = *s;
    if (s->phase == RELEASED && s->deferred) {
        n.deferred = false;
        trim(&n, off);
        model_emit(x, &n, "the deferred trim is sent");
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    for (unsigned has = 0; s->phase == START && has <= ALL; has++) {
        for (unsigned exists = 0; exists < 2 && model_bits(has) != 1; exists++) {
            struct state n = {.phase = COMPARING, .lost_write = has != 0, .has = has, .exists = exists, .clean = exists};

            model_emit(x, &n, "restore %s the inode; the newer write is on the nodes %o", exists ? "with" : "without", has);
        }
    }
    if (s->phase == START)
        return;
    clients(s, off, x);
    nodes(s, off, x);
    leader(s, off, x);
}

static void init(void *state)
{
    ((struct state *)state)->phase = START;
}

int main(int argc, char **argv)
{
    static const struct model m = {
        .name = "salvage", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules),
        .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
