/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: rival encoders move two blocks between two layouts, while their requests arrive arbitrarily late (PROTOCOL 23.9 and 23.10).
 *
 * One node stands for the holders of each layout, and one for the replicas. An encoder may have any old map, class or listing, so it may
 * write any stripe to either layout, including one that was dropped before. Encoders have no state here: whatever the answers under one
 * map justify may be delivered at any later time. Block 1 may be truncated, and the file deleted while a snapshot sees it. Either the
 * holders of layout 1 are abandoned, or a restore brings the deleted file back, or neither happens and there is a third stripe.
 *
 * Checked: a needed block has bytes or a stripe. A disaster may lose blocks, but none that has been found again under a later map.
 */
#include "model/steps.h"

enum { LAYOUTS = 2, REPLICA = LAYOUTS, NODES, BOTH_BLOCKS = 3, KEYS = 2 * BOTH_BLOCKS * LAYOUTS };
enum map { ORIGINAL, PAUSED, RESUMED, MAPS };
enum file { LIVE, TRUNCATED, ONLY_IN_SNAPSHOT, DEAD };
enum { GOAL_RECODED, GOAL_TRIMMED, GOAL_RESUMED, GOALS };
enum { ONE_ORDER, EVERY_BLOCK, DEAD_INODE, DEAD_INODE_SNAPSHOT, MAP_FIRST, FENCE_DROP, FENCE_SEAL, FENCE_TRIM };

static const struct model_rule rules[] = {
    [ONE_ORDER] = {"one-order", "the higher ID wins even against a stripe in the encoder's target layout"},
    [EVERY_BLOCK] = {"every-block", "a DROP needs each block of the stripe to be replaced or dead"},
    [DEAD_INODE] = {"dead-inode", "the trim of a truncation deletes no fragment"},
    [DEAD_INODE_SNAPSHOT] = {"dead-inode-snapshot", "the trim of an inode that a snapshot sees deletes no fragment"},
    [MAP_FIRST] = {"map-first", "a node persists the encoder's map before it answers"},
    [FENCE_DROP] = {"pause-fence-drop", "a DROP from before a pause is refused after the pause too"},
    [FENCE_SEAL] = {"pause-fence-seal", "a SEAL from before a pause is refused"},
    [FENCE_TRIM] = {"pause-fence-trim", "a trim from before a restore is refused"},
};

struct state {
    uint16_t stored, complete[MAPS]; /* sets of keys: on the disks, and found complete under each map */
    uint8_t map, knows[NODES];
    uint8_t file, restored;
    uint8_t stubs, excused; /* sets of blocks; the latter have not been seen since the disaster */
};

/* A key is a layout and an ID. The ID is a number followed by the header, so two layouts can have the same ID. */
static unsigned layout_of(unsigned key)
{
    return key % LAYOUTS;
}

static unsigned id_of(unsigned key)
{
    return key / LAYOUTS;
}

static unsigned blocks_of(unsigned key)
{
    return id_of(key) % BOTH_BLOCKS + 1;
}

static unsigned blocks_in(unsigned keys)
{
    unsigned blocks = 0;

    for (; keys; keys &= keys - 1)
        blocks |= blocks_of(__builtin_ctz(keys));
    return blocks;
}

static unsigned keys_in(unsigned layout)
{
    return 0x555U << layout;
}

static unsigned keys_used(const struct state *s)
{
    return s->complete[ORIGINAL] | s->complete[PAUSED] | s->complete[RESUMED];
}

static unsigned dead_blocks(const struct state *s)
{
    return s->file == DEAD ? BOTH_BLOCKS : s->file == TRUNCATED ? bit(1) : 0;
}

static bool fenced(const struct state *s, unsigned node, unsigned map)
{
    return map < PAUSED && s->knows[node] >= PAUSED;
}

/* The node serves a request that was made under @map, and shows that it has the blocks in @shown. */
static void serve(struct state *s, unsigned node, unsigned map, unsigned shown, unsigned off)
{
    if (ON(MAP_FIRST) && s->knows[node] < map)
        s->knows[node] = map;
    if (map >= PAUSED)
        s->excused &= ~shown;
}

static bool may_drop(const struct state *s, unsigned key, unsigned map, unsigned off)
{
    const unsigned higher = ~(bit((id_of(key) + 1) * LAYOUTS) - 1), elsewhere = ON(ONE_ORDER) ? 0 : ~keys_in(layout_of(key));
    const unsigned dead = s->restored && map == ORIGINAL ? BOTH_BLOCKS : dead_blocks(s);
    const unsigned surplus = dead | blocks_in(s->complete[map] & (higher | elsewhere));

    if (map == PAUSED || s->knows[layout_of(key)] == PAUSED || (fenced(s, layout_of(key), map) && ON(FENCE_DROP)))
        return false;
    return has(s->complete[map], key) && (ON(EVERY_BLOCK) ? subset(blocks_of(key), surplus) : (blocks_of(key) & surplus) != 0);
}

static void requests(const struct state *s, unsigned key, unsigned map, unsigned off, struct explorer *x)
{
    const unsigned l = layout_of(key), id = id_of(key), blocks = blocks_of(key);

    if (!fenced(s, l, map) && (map == ORIGINAL || has(s->stored, key) || !(blocks & s->excused)))
        STEP((serve(&n, l, map, blocks, off), n.stored |= bit(key), n.complete[map] |= bit(key)),
             "stripe %u of layout %u, with blocks %#x, is %s under map %u", id, l, blocks, has(s->stored, key) ? "read" : "written", map);
    if (has(s->complete[map], key) && !(fenced(s, REPLICA, map) && ON(FENCE_SEAL)))
        STEP((serve(&n, REPLICA, map, 0, off), n.stubs |= blocks), "a SEAL from map %u frees blocks %#x", map, blocks);
    if (has(s->stored, key) && may_drop(s, key, map, off)) {
        STEP((serve(&n, l, map, 0, off), n.stored &= ~bit(key)), "a DROP from map %u deletes stripe %u of layout %u", map, id, l);
        if (s->file == LIVE && !s->restored && s->stubs == BOTH_BLOCKS && (s->stored & keys_in(l)) == bit(key))
            model_goal(x, map == RESUMED ? GOAL_RESUMED : GOAL_RECODED);
    }
}

static void trim(const struct state *s, unsigned key, unsigned off, struct explorer *x)
{
    const bool late = s->restored && !(fenced(s, layout_of(key), ORIGINAL) && ON(FENCE_TRIM));

    if (s->file == DEAD || late || (blocks_of(key) & dead_blocks(s) && !ON(DEAD_INODE)) ||
        (s->file == ONLY_IN_SNAPSHOT && !ON(DEAD_INODE_SNAPSHOT))) {
        STEP(n.stored &= ~bit(key), "a trim deletes stripe %u of layout %u", id_of(key), layout_of(key));
        model_goal(x, GOAL_TRIMMED);
    }
}

static void events(const struct state *s, struct explorer *x)
{
    if (s->map == PAUSED)
        STEP(n.map = RESUMED, "the operator ends the pause");
    if (s->map != ORIGINAL)
        return;
    if (s->file == LIVE) {
        STEP(n.file = TRUNCATED, "block 1 is truncated");
        STEP(n.file = ONLY_IN_SNAPSHOT, "a snapshot is taken, and the file is deleted");
    }
    STEP(n.file = DEAD, "the file and its snapshots are gone");
    if (model_bits(keys_used(s)) > 2)
        return;
    if (s->file == LIVE)
        STEP((n.map = n.knows[1] = PAUSED, n.excused = BOTH_BLOCKS, n.stored &= ~keys_in(1)), "the holders of layout 1 are abandoned");
    if (s->file == DEAD)
        STEP((n.map = PAUSED, n.excused = BOTH_BLOCKS, n.file = LIVE, n.restored = true), "a restore brings the file back");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    const bool more = model_bits(keys_used(s)) < (s->map == ORIGINAL ? 3 : 2);

    if (!subset(s->stubs, blocks_in(s->stored) | dead_blocks(s) | s->excused))
        model_violation(x, "a needed block has neither bytes nor a stripe");
    for (unsigned key = 0; key < KEYS; key++) {
        for (unsigned map = ORIGINAL; map <= s->map && (more || has(keys_used(s), key)); map++)
            requests(s, key, map, off, x);
        if (has(s->stored, key))
            trim(s, key, off, x);
    }
    for (unsigned node = 0; node < NODES; node++) {
        if (s->knows[node] < s->map)
            STEP(n.knows[node] = s->map, "node %u persists map %u", node, s->map);
    }
    if (s->excused)
        STEP(serve(&n, REPLICA, s->map, ~s->stubs, off), "an encoder reads the replicas' bytes under map %u", s->map);
    events(s, x);
}

int main(int argc, char **argv)
{
    return STEPS_MAIN(argc, argv, "stripe-recode", GOALS);
}
