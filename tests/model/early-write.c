/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a block that is sent before the create of its file has been applied (PROTOCOL 11.10).
 *
 * The leader can revoke the delegation or the file's write lease, or end the session, at any time and without the client's knowledge. It
 * then recovers the file's size. A scrub deletes the chunks of dead inodes. The cluster may have been restored before this session began.
 *
 * Abstracted: one node stands for a quorum, and the log applies entries at once. Every message can arrive any number of times or never,
 * which also covers the death of the client.
 *
 * Checked: a synced file exists and has its block and size, no block appears after the size has been recovered, and a block without a
 * file can be deleted once the session has ended.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { ENDED = 3 }; /* the incarnation of a session that has ended */
enum create { PENDING, APPLIED, LOST };
enum { OFF_BOTH = 1 << 0, OFF_EPOCH = 1 << 1, OFF_DOUBT = 1 << 2, OFF_UNKNOWN = 1 << 3, OFF_DEAD = 1 << 4 };

static const struct model_rule rules[] = {
    {"both", "fsync waits for the create as well as for the block"},
    {"epoch", "the client uses only an epoch that it has learned in this session"},
    {"doubt", "in a new incarnation, it sends no block until a commit has confirmed the lease"},
    {"unknown", "an inode number is not dead while the session can still use it"},
    {"dead", "an unused number is dead when the session has ended"},
};

struct state {
    uint8_t create, incarnation, undelegated, revoked, recovered, size; /* the leader */
    uint8_t said_dead, confirmed;                                       /* its replies; the latter has a bit for each incarnation */
    uint8_t fence, stored, acked;                                       /* the node */
    uint8_t told, knows_epoch, old_epoch, sent, synced;                 /* the client; @sent has a bit for each incarnation */
};

#define STEP(condition, change, text) \
    do { \
        struct state n = *s; \
\
        if (condition) { \
            change; \
            model_emit(x, &n, text); \
        } \
    } while (0)

static bool is_dead(const struct state *s, unsigned off)
{
    return s->create != APPLIED && !(off & OFF_DEAD) && (s->incarnation == ENDED || (off & OFF_UNKNOWN));
}

static void leader_acts(const struct state *s, unsigned off, struct explorer *x)
{
    bool live = s->incarnation < ENDED, leased = s->create == APPLIED && !s->revoked && live;

    STEP(live && s->create == PENDING, n.create = s->undelegated ? LOST : APPLIED, "the batch is applied");
    STEP(live, n.incarnation++, "another lease is revoked, or the session ends");
    STEP(live, (n.incarnation++, n.undelegated = 1), "the delegation is revoked");
    STEP(leased, (n.incarnation++, n.revoked = 1), "the write lease is revoked");
    STEP(leased, n.confirmed |= 1u << s->told, "a commit confirms the lease");
    STEP(s->create == APPLIED && !leased && !s->recovered,
         (n.fence = s->incarnation, n.recovered = 1, n.size = s->stored && !s->old_epoch), "the size is recovered");
    STEP(is_dead(s, off), n.said_dead = 1, "the leader says that the inode is dead");
}

static void client_acts(const struct state *s, unsigned off, struct explorer *x)
{
    bool sure = s->told == 0 || (s->confirmed >> s->told & 1) || (off & OFF_DOUBT);

    STEP(!s->sent, n.knows_epoch = 1, "the client receives the reply to an earlier batch");
    STEP(s->incarnation < ENDED, n.told = s->incarnation, "the client learns its incarnation");
    STEP(sure && (s->knows_epoch || (off & OFF_EPOCH)), (n.sent |= 1u << s->told, n.old_epoch = !s->knows_epoch), "the block is sent");
    STEP(s->acked && (s->create == APPLIED || (off & OFF_BOTH)), n.synced = 1, "fsync succeeds");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    if (s->synced && (s->create == LOST || !s->stored || (s->recovered && !s->size)))
        model_violation(x, "synced data is lost");
    if (s->recovered && s->stored && !s->size)
        model_violation(x, "the recovered size does not cover a block");
    if (s->incarnation == ENDED && s->stored && s->create != APPLIED && !is_dead(s, off))
        model_violation(x, "a block without a file stays forever");
    leader_acts(s, off, x);
    client_acts(s, off, x);
    STEP(s->fence < s->incarnation, n.fence++, "the node receives a map");
    STEP(s->sent >> s->fence, n.stored = n.acked = 1, "the node stores the block");
    STEP(s->said_dead, n.stored = 0, "the node deletes the chunk");
}

static void init(void *state)
{
    *(struct state *)state = (struct state){.create = PENDING};
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "early-write", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules),
                                   .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
