/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a snapshot in a backup is either intact after a rebuild, or deleted again (PROTOCOL 17.5).
 *
 * The backup has one snapshot. Afterwards the snapshot may be deleted, and then each node may trim its blocks or have them overwritten.
 * Maps, trims and writes reach each node late or never. At any point all metadata is lost and the backup is restored. The nodes
 * register in any order, and one may stay away for any time.
 *
 * Checked: no node that has lost a block of the snapshot answers a read of it.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { NODES = 3 };
enum map { BEFORE, DELETED, RESTORED };

enum { OFF_EPOCH = 1 << 0, OFF_TRIM = 1 << 1, OFF_REPORT = 1 << 2, OFF_REGISTER = 1 << 3 };

static const struct model_rule rules[] = {
    {"epoch", "deleting a snapshot raises the map epoch, so that later writes wait for that map"},
    {"trim", "a node gets no trim before the map that shows the deletion is durable there"},
    {"report", "a registration deletes the snapshots that the node's map shows as deleted"},
    {"register", "a node takes the restored cluster's map only after it has registered"},
};

struct state {
    uint8_t deleted, restored;
    uint8_t live; /* in the restored cluster */
    uint8_t map[NODES], damaged[NODES], registered[NODES];
};

static void before_the_loss(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    n.deleted = 1;
    model_emit(x, &n, "the snapshot is deleted");
    n = *s;
    n.restored = n.live = 1;
    model_emit(x, &n, "all metadata is lost, and the backup is restored");
    for (unsigned i = 0; s->deleted && i < NODES; i++) {
        n = *s;
        n.map[i] = DELETED;
        model_emit(x, &n, "node %u saves the map that shows the deletion", i);
        n = *s;
        n.damaged[i] = 1;
        if (s->map[i] == DELETED || off & OFF_EPOCH)
            model_emit(x, &n, "a client overwrites a block of the snapshot on node %u", i);
        if (s->map[i] == DELETED || off & OFF_TRIM)
            model_emit(x, &n, "node %u trims a block of the snapshot", i);
    }
}

static void after_the_restore(const struct state *s, unsigned off, struct explorer *x)
{
    for (unsigned i = 0; i < NODES; i++) {
        struct state n = *s;

        n.registered[i] = 1;
        n.live = s->live && (s->map[i] != DELETED || off & OFF_REPORT);
        model_emit(x, &n, "node %u registers", i);
        n = *s;
        n.map[i] = RESTORED;
        if (s->registered[i] || off & OFF_REGISTER)
            model_emit(x, &n, "node %u saves the restored cluster's map", i);
        if (s->live && s->map[i] == RESTORED && s->damaged[i])
            model_violation(x, "node %u answers a read of the snapshot without its block", i);
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    (s->restored ? after_the_restore : before_the_loss)(s, off, x);
}

static void init(void *state TC_UNUSED)
{
}

int main(int argc, char **argv)
{
    static const struct model m = {
        .name = "rebuild", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules), .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
