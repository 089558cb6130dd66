/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a placement group changes its replication factor and its quorums (PROTOCOL 6.9).
 *
 * The first step chooses any two valid settings with up to five replicas. The sets share as many nodes as they can, which is the hard
 * case, because new replicas copy anyway. The transition then completes or is cancelled, and older metadata may be restored afterwards.
 * One client writes a block and reads it back. It learns of each map late or never, and may be of a release that applies the map's global
 * quorums to every set. Size recovery follows the rule for reads.
 *
 * Checked: once the write is acknowledged, every read quorum of the current set has it, and the read returns it.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { NODES = 5 };
enum epoch { BEFORE, DURING, AFTER };

enum { OFF_BOTH = 1 << 0, OFF_EVERYONE = 1 << 1, OFF_FENCE = 1 << 2, OFF_FRESH = 1 << 3, OFF_OLDER = 1 << 4, OFF_CANCEL = 1 << 5,
       OFF_ADOPT = 1 << 6 };

static const struct model_rule rules[] = {
    {"both-quorums", "a write needs the write quorum of C1 in C1, and that of C2 in C2"},
    {"everyone-copies", "every member of C2 copies from a read quorum of C1, even if it belongs to C1"},
    {"fence", "the sources of a copy refuse the earlier epoch from then on"},
    {"fresh-replies", "replies to a read do not count under other quorums than they were requested under"},
    {"older-rejects", "an older program rejects a map in which some set does not have the global quorums"},
    {"cancel-keeps", "a cancelled transition keeps the quorums of C1, even if both sets have the same members"},
    {"adopt-quorums", "a restore takes the quorums from the nodes' map, together with the sets"},
};

struct set {
    uint8_t n, w, r; /* Its members are the first n nodes. */
};

struct state {
    struct set c1, c2, last; /* The group has the last one in the epoch AFTER. */
    uint8_t epoch, restored;
    uint8_t fenced, has, copied; /* sets of nodes */
    uint8_t older, known;        /* the client's release, and the epoch of its map */
    uint8_t acks, written;
    uint8_t lacking; /* nodes whose reply to the read did not have the write */
};

static unsigned members(struct set c)
{
    return (1u << c.n) - 1;
}

static struct set first_set(const struct state *s, unsigned epoch)
{
    return epoch == AFTER ? s->last : s->c1;
}

static void choose(struct explorer *x)
{
    struct set all[NODES * NODES];
    unsigned count = 0;

    for (unsigned n = 1; n <= NODES; n++) {
        for (unsigned w = n / 2 + 1; w <= n; w++)
            all[count++] = (struct set){n, w, n - w + 1};
    }
    for (unsigned i = 0; i < 2 * count * count; i++) {
        struct state n = {.c1 = all[i % count], .c2 = all[i / count % count], .older = i >= count * count};

        if (n.c1.n != n.c2.n || n.c1.w != n.c2.w)
            model_emit(x, &n, "N=%u W=%u is to become N=%u W=%u, with %s client", n.c1.n, n.c1.w, n.c2.n, n.c2.w,
                       n.older ? "an older" : "a current");
    }
}

static void copy(const struct state *s, unsigned node, unsigned off, struct explorer *x)
{
    for (unsigned sources = 1; sources <= members(s->c1); sources++) {
        struct state n = *s;

        if (model_bits(sources) != s->c1.r)
            continue;
        n.copied |= 1 << node;
        n.has |= sources & s->has ? 1 << node : 0;
        n.fenced |= off & OFF_FENCE || s->written ? 0 : sources;
        model_emit(x, &n, "node %u copies from the nodes %#x", node, sources);
    }
}

static void transition(const struct state *s, unsigned off, struct explorer *x)
{
    unsigned due = members(s->c2) & ~s->copied & (off & OFF_EVERYONE ? ~members(s->c1) : ~0u);
    struct state n = *s;

    for (unsigned i = 0; i < NODES; i++) {
        if (due & 1 << i)
            copy(s, i, off, x);
    }
    n.epoch = AFTER;
    n.copied = 0;
    n.last = off & OFF_CANCEL && s->c1.n == s->c2.n ? s->c2 : s->c1;
    model_emit(x, &n, "the transition is cancelled");
    n.last = s->c2;
    if (!due)
        model_emit(x, &n, "the transition completes");
}

static void cluster(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->epoch == BEFORE) {
        n.epoch = DURING;
        model_emit(x, &n, "the transition starts");
    } else if (s->epoch == DURING) {
        transition(s, off, x);
    } else if (s->written && !s->restored) {
        n.restored = 1;
        n.last.r = off & OFF_ADOPT ? MIN(s->c1.r, s->last.n) : s->last.r;
        model_emit(x, &n, "metadata from before the change is restored");
    }
}

/* The first set of the client's map, with the quorums that the client applies to it. */
static struct set as_client_sees(const struct state *s)
{
    if (s->older && s->known == DURING)
        return (struct set){s->c1.n, s->c2.w, MIN(s->c2.r, s->c1.n)};
    return first_set(s, s->known);
}

static void write_block(const struct state *s, unsigned off, struct explorer *x)
{
    struct set c = as_client_sees(s);
    unsigned to = members(c) | (s->known == DURING ? members(s->c2) : 0);
    struct state n;

    for (unsigned i = 0; i < NODES; i++) {
        n = *s;
        n.has |= 1 << i;
        n.acks |= 1 << i;
        if (to & 1 << i && !(s->known == BEFORE && s->fenced & 1 << i))
            model_emit(x, &n, "node %u acknowledges the write", i);
    }
    if (model_bits(s->acks & members(c)) < c.w ||
        (s->known == DURING && model_bits(s->acks & members(s->c2)) < (off & OFF_BOTH ? c.w : s->c2.w)))
        return;
    n = *s;
    n.written = 1;
    n.acks = n.fenced = 0; /* They no longer matter. */
    model_emit(x, &n, "the write completes");
}

static void read_block(const struct state *s, struct explorer *x)
{
    struct set c = as_client_sees(s), now = first_set(s, s->epoch);

    if (model_bits(members(now) & ~s->has) >= now.r)
        model_violation(x, "a read quorum lacks the write");
    if (model_bits(s->lacking & members(c)) >= c.r)
        model_violation(x, "the read completes without the write");
    for (unsigned i = 0; i < c.n; i++) {
        struct state n = *s;

        n.lacking |= 1 << i;
        if (!(s->has & 1 << i))
            model_emit(x, &n, "node %u answers the read without the write", i);
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n = *s;

    if (!s->c1.n) {
        choose(x);
        return;
    }
    cluster(s, off, x);
    if (s->written)
        read_block(s, x);
    else
        write_block(s, off, x);
    if (s->known == s->epoch || (s->older && s->epoch == DURING && !(off & OFF_OLDER)))
        return;
    n.known = s->epoch;
    if (s->epoch > s->known + 1) /* 6.5 */
        n.acks = n.lacking = 0;
    if (s->epoch == AFTER && (s->last.n != s->c1.n || s->last.w != s->c1.w) && !s->older && !(off & OFF_FRESH))
        n.lacking = 0;
    model_emit(x, &n, "the client gets the current map");
}

/* Nodes that belong to the same sets are interchangeable, so they are sorted by what is known about them. */
static void canon(void *state)
{
    struct state *s = state;
    uint8_t *const masks[] = {&s->fenced, &s->has, &s->copied, &s->acks, &s->lacking};

    for (unsigned next = 1; next < NODES; next++) {
        for (unsigned i = next; i > 0 && i != s->c1.n && i != s->c2.n; i--) {
            int order = 0;

            for (size_t k = 0; k < ARRAY_SIZE(masks) && !order; k++)
                order = (*masks[k] >> i & 1) - (*masks[k] >> (i - 1) & 1);
            if (order <= 0)
                break;
            for (size_t k = 0; k < ARRAY_SIZE(masks); k++)
                *masks[k] ^= (*masks[k] >> i ^ *masks[k] >> (i - 1)) & 1 ? 3 << (i - 1) : 0;
        }
    }
}

static void init(void *state TC_UNUSED)
{
}

int main(int argc, char **argv)
{
    static const struct model m = {
        .name = "replication", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules), .init = init,
        .expand = expand, .canon = canon};

    return model_main(argc, argv, &m);
}
