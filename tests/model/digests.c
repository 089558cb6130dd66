/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a comparison by digests misses no difference (PROTOCOL 6.6).
 *
 * Node A compares a placement group of two chunks with node B. Both take writes and collect garbage at times of their own. B maintains
 * its digest incrementally, crashes at any point, and may run an earlier release for a while, which changes rows but not the digest.
 * The hash is ideal: a digest has one counter for each chunk. B's reply may arrive late or never, and B may name any chunks as recent.
 *
 * Checked: when A ends a comparison, it has every chunk that B has held since the comparison was requested, and no corrupt block.
 */
#include <string.h>

#include "common/base/base.h"
#include "model/explore.h"

enum { CHUNKS = 2 };
enum { OFF_MEMORY = 1 << 0, OFF_BATCH = 1 << 1, OFF_STAMP = 1 << 2, OFF_CORRUPT = 1 << 3, OFF_REST = 1 << 4, OFF_RESTART = 1 << 5 };

static const struct model_rule rules[] = {
    {"memory", "a digest includes the changes whose index rows have not been written yet"},
    {"batch", "a digest is stored in the same batch as the rows that it covers"},
    {"stamp", "stored digests are discarded after an earlier release has written to the index"},
    {"corrupt", "a replica with a corrupt block has no digest"},
    {"rest", "comparing the recent chunks replaces a listing only if the digests of all other chunks are equal"},
    {"restart", "a new reason to compare discards the replies to earlier requests"},
};

struct index {
    uint8_t rows[CHUNKS];
    int8_t digest[CHUNKS];
    uint8_t known;
};

struct state {
    uint8_t a[CHUNKS], a_corrupt;
    uint8_t b[CHUNKS]; /* as B's journal has them */
    struct index index, durable;
    uint8_t comparing, owed[CHUNKS];
    struct {
        uint8_t sent, known, recent, chunks[CHUNKS];
        int8_t digest[CHUNKS];
    } reply;
};

static void change_chunks(const struct state *s, struct explorer *x)
{
    for (unsigned c = 0; c < CHUNKS; c++) {
        struct state n = *s;

        n.a[c] = !s->a[c];
        n.owed[c] = s->owed[c] && n.a[c];
        model_emit(x, &n, "A %s chunk %u", n.a[c] ? "writes" : "trims", c);
        n = *s;
        n.b[c] = !s->b[c];
        n.owed[c] = s->owed[c] && n.b[c];
        model_emit(x, &n, "B %s chunk %u", n.b[c] ? "writes" : "trims", c);
    }
}

static void store_index(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n;

    for (unsigned c = 0; c < CHUNKS; c++) {
        n = *s;
        n.index.digest[c] += s->index.known ? s->b[c] - s->index.rows[c] : 0;
        n.index.rows[c] = s->b[c];
        model_emit(x, &n, "B writes the row of chunk %u", c);
    }
    n = *s;
    n.durable = s->index;
    model_emit(x, &n, "B flushes its index");
    memcpy(n.durable.digest, s->durable.digest, CHUNKS);
    if (off & OFF_BATCH)
        model_emit(x, &n, "B flushes the rows without the digest");
    n = *s;
    n.index = s->durable;
    model_emit(x, &n, "B crashes and replays its journal");
    memcpy(n.index.rows, s->b, CHUNKS);
    if (!(off & OFF_STAMP)) {
        n.index.known = 0;
        memset(n.index.digest, 0, CHUNKS);
    }
    n.durable = n.index;
    model_emit(x, &n, "B runs an earlier release, which writes all rows, and is upgraded again");
}

static void answer(const struct state *s, unsigned off, struct explorer *x)
{
    for (unsigned recent = 0; recent < 1 << CHUNKS; recent++) {
        struct state n = *s;

        n.reply.sent = 1;
        n.reply.known = s->index.known;
        n.reply.recent = recent;
        for (unsigned c = 0; c < CHUNKS; c++) {
            n.reply.digest[c] = s->index.digest[c] + (off & OFF_MEMORY ? 0 : s->b[c] - s->index.rows[c]);
            n.reply.chunks[c] = recent >> c & 1 ? s->b[c] : 0;
        }
        model_emit(x, &n, "B answers with its digest and the recent chunks %#x", recent);
    }
}

static void end_comparison(struct state *n, const char *how, struct explorer *x)
{
    for (unsigned c = 0; c < CHUNKS; c++) {
        if (n->owed[c] && !n->a[c])
            model_violation(x, "A ends the comparison %s and still lacks chunk %u", how, c);
    }
    if (n->a_corrupt)
        model_violation(x, "A ends the comparison %s and keeps its corrupt block", how);
    n->comparing = 0;
    memset(n->owed, 0, CHUNKS);
    memset(&n->reply, 0, sizeof n->reply);
    model_emit(x, n, "A ends the comparison %s", how);
}

static void take_reply(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;
    bool rest_equal = true;

    for (unsigned c = 0; c < CHUNKS; c++) {
        bool recent = s->reply.recent >> c & 1;

        rest_equal = rest_equal && s->reply.digest[c] - s->reply.chunks[c] == (recent ? 0 : s->a[c]);
        if (recent && s->reply.chunks[c] != s->a[c])
            n.a[c] |= s->b[c];
    }
    if (s->reply.known && (rest_equal || (s->reply.recent && off & OFF_REST)) && (!s->a_corrupt || off & OFF_CORRUPT))
        end_comparison(&n, "without a listing", x);
}

/* A listing also counts B's digest anew. */
static void list(const struct state *s, struct explorer *x)
{
    struct state n = *s;

    for (unsigned c = 0; c < CHUNKS; c++) {
        n.a[c] |= s->b[c];
        n.index.rows[c] = n.index.digest[c] = s->b[c];
    }
    n.index.known = 1;
    n.a_corrupt = 0;
    end_comparison(&n, "with a listing", x);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n = *s;

    change_chunks(s, x);
    store_index(s, off, x);
    n.a_corrupt = 1;
    model_emit(x, &n, "A finds a corrupt block");
    n = *s;
    n.comparing = 1;
    memcpy(n.owed, s->b, CHUNKS);
    if (!(off & OFF_RESTART))
        memset(&n.reply, 0, sizeof n.reply);
    model_emit(x, &n, "A has a reason to compare");
    if (!s->comparing)
        return;
    list(s, x);
    (s->reply.sent ? take_reply : answer)(s, off, x);
}

static void init(void *state)
{
    struct state *s = state;

    s->index.known = s->durable.known = 1;
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "digests", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules),
                                   .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
