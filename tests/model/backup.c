/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: metadata backups arrive at one storage node (PROTOCOL 17.1 and 17.2).
 *
 * Several leaders each send a backup of two pieces, and a deposed one may still be sending. Pieces are lost, duplicated and late. The node
 * can be killed or lose power between any two steps of a commit.
 *
 * Checked: a file with a final name is complete and of one backup, the node always has a backup at least as new as any that it has
 * acknowledged, and once it has acknowledged two it always has two.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { BACKUPS = 3, PIECES = 2, GENERATIONS = 2 };
enum name { ABSENT, VOLATILE, DURABLE };
enum step { IDLE, SYNC, RENAME, SYNC_DIR, PRUNE };

enum { OFF_TRANSFER = 1 << 0, OFF_OFFSET = 1 << 1, OFF_SYNC = 1 << 2, OFF_SYNC_DIR = 1 << 3, OFF_PRUNE = 1 << 4 };

static const struct model_rule rules[] = {
    {"transfer", "a piece continues only the transfer that it belongs to"},
    {"offset", "a piece is written only at the end of what has arrived"},
    {"sync", "the file is synced before it is renamed"},
    {"sync-dir", "the rename is durable before the backup is acknowledged or an older one is deleted"},
    {"prune", "the oldest backup is deleted only after the new one is in place"},
};

struct state {
    uint8_t sent[BACKUPS];  /* pieces that the leader has sent */
    uint8_t acked[BACKUPS]; /* and that the node has acknowledged */
    uint8_t transfer;       /* 1 + the backup being received; 0: none */
    uint8_t offset, step;
    uint8_t partial[PIECES]; /* 1 + the backup that each piece is from */
    uint8_t partial_synced;
    uint8_t name[BACKUPS], synced[BACKUPS];
};

static void keep_newest(struct state *n, unsigned keep)
{
    for (unsigned b = BACKUPS; b-- > 0;) {
        if (n->name[b] != ABSENT && keep > 0)
            keep--;
        else
            n->name[b] = n->synced[b] = 0;
    }
}

static void forget_transfer(struct state *n)
{
    n->transfer = n->offset = n->partial_synced = 0;
    n->partial[0] = n->partial[1] = 0;
    n->step = IDLE;
}

static void receive(const struct state *s, unsigned off, uint8_t b, uint8_t piece, struct explorer *x)
{
    bool begins = s->transfer != b + 1 && !(off & OFF_TRANSFER && s->transfer && piece > 0);
    struct state n = *s;

    for (unsigned newer = b + 1; begins && newer < BACKUPS; newer++) {
        if (s->name[newer] != ABSENT || s->transfer == newer + 1)
            return;
    }
    if (begins)
        forget_transfer(&n);
    if (piece < n.offset || (piece > n.offset && !(off & OFF_OFFSET)))
        return;
    if (begins && off & OFF_PRUNE)
        keep_newest(&n, GENERATIONS - 1);
    n.transfer = begins ? b + 1 : n.transfer;
    n.partial[piece] = b + 1;
    n.offset = piece + 1;
    if (n.offset == PIECES)
        n.step = SYNC;
    else
        n.acked[b] = MAX(n.acked[b], n.offset);
    model_emit(x, &n, "piece %u of backup %u is written", piece, b);
}

static void commit(const struct state *s, unsigned off, struct explorer *x)
{
    uint8_t b = s->transfer - 1;
    struct state n = *s;

    n.step++;
    if (s->step == SYNC) {
        n.partial_synced = !(off & OFF_SYNC);
    } else if (s->step == RENAME) {
        if (s->partial[0] != b + 1 || s->partial[1] != b + 1)
            model_violation(x, "backup %u gets its name, but is incomplete or mixed", b);
        n.name[b] = MAX(n.name[b], (uint8_t)VOLATILE);
        n.synced[b] = s->partial_synced;
    } else if (s->step == SYNC_DIR) {
        for (unsigned i = 0; i < BACKUPS && !(off & OFF_SYNC_DIR); i++)
            n.name[i] = n.name[i] ? DURABLE : ABSENT;
    } else {
        keep_newest(&n, GENERATIONS);
        n.acked[b] = PIECES;
        forget_transfer(&n);
    }
    model_emit(x, &n, "step %u of committing backup %u", s->step, b);
}

/* Of the names that were not synced, those in @kept survive. */
static void lose_power(const struct state *s, unsigned kept, struct explorer *x)
{
    unsigned have = 0, acked = 0;
    struct state n = *s;

    forget_transfer(&n);
    for (unsigned b = BACKUPS; b-- > 0;) {
        n.name[b] = s->name[b] == DURABLE || (s->name[b] && kept >> b & 1) ? DURABLE : ABSENT;
        n.synced[b] = n.name[b] && s->synced[b];
        have += n.name[b] != ABSENT;
        acked += s->acked[b] == PIECES;
        if (n.name[b] && !n.synced[b])
            model_violation(x, "after a power loss, backup %u has its name but not its content", b);
        if (have < MIN(acked, (unsigned)GENERATIONS))
            model_violation(x, "after a power loss, an acknowledged generation from backup %u on is missing", b);
    }
    model_emit(x, &n, "the node loses power");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n;

    for (unsigned b = 0; b < BACKUPS; b++) {
        if (s->sent[b] < PIECES && s->sent[b] == s->acked[b]) {
            n = *s;
            n.sent[b]++;
            model_emit(x, &n, "a leader sends piece %u of backup %u", s->sent[b], b);
        }
        for (uint8_t piece = 0; piece < s->sent[b] && s->step == IDLE; piece++)
            receive(s, off, b, piece, x);
    }
    if (s->step != IDLE)
        commit(s, off, x);
    for (unsigned kept = 0; kept < 1U << BACKUPS; kept++)
        lose_power(s, kept, x);
    n = *s;
    forget_transfer(&n);
    model_emit(x, &n, "the node is killed, or abandons the transfer");
}

static void init(void *state TC_UNUSED)
{
}

int main(int argc, char **argv)
{
    static const struct model m = {
        .name = "backup", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules), .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
