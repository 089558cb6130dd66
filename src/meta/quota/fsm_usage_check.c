/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A consistency check of directory usage, for the tests and the simulator. fsm_usage_mismatch() recomputes the usage of every directory
 * from the directory entries and inodes alone, and compares it with the sums that fsm_usage.c maintains. It reads the whole namespace.
 *
 * It changes nothing, and returns a directory whose usage or shortcut (fsm_ancestors.c) is wrong, or 0.
 */
#include "meta/fsm/fsm_int.h"
#include "meta/versions/versions.h"

struct tally {
    uint64_t ino, parent;
    struct fsm_below n;
    UT_hash_handle hh;
};

static struct tally *tally_of(struct tally **all, uint64_t ino)
{
    struct tally *t;

    HASH_FIND(hh, *all, &ino, sizeof(ino), t);
    if (!t) {
        t = tc_calloc(1, sizeof(*t));
        t->ino = ino;
        HASH_ADD(hh, *all, ino, sizeof(t->ino), t);
    }
    return t;
}

static void tally_up(struct tally **all, uint64_t dir, const struct fsm_below *n)
{
    for (struct tally *t = tally_of(all, dir); t; t = t->ino != INO_ROOT && t->parent ? tally_of(all, t->parent) : NULL) {
        t->n.bytes += n->bytes;
        t->n.files += n->files;
        t->n.dirs += n->dirs;
    }
}

/* Visits every directory entry. A hard-linked file is counted in the home that it records, provided that it has a link there. */
static uint64_t tally_names(struct fsm *f, struct tally **all, bool dirs)
{
    struct tally *seen = NULL, *t, *tmp;
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_table(TAB_DENTRY), key_table(TAB_DENTRY + 1));
    uint64_t wrong = 0;

    for (; kv_iter_valid(it); kv_iter_next(it)) {
        uint64_t dir = key_get_u64(kv_iter_key(it), 1), ino;
        const struct inode *in;
        struct inode room;
        struct wire_str name;
        uint32_t mode;

        if (!dslot_decode(kv_iter_value(it), &ino, &mode, &name))
            continue;
        in = inode_peek(f, ino, &room);
        if (!in || S_ISDIR(in->mode) != dirs)
            continue;
        if (dirs) {
            tally_of(all, ino)->parent = dir;
            continue;
        }
        t = tally_of(&seen, ino);
        t->parent = t->parent ? t->parent : dir; /* Remember some directory that has a link to it. */
        if (in->home != dir || t->n.files)
            continue;
        t->n.files = 1;
        tally_up(all, dir, &(struct fsm_below){.bytes = S_ISREG(in->mode) ? in->size : 0, .files = 1});
    }
    row_iter_end(f, it);
    HASH_ITER (hh, seen, t, tmp) {
        wrong = t->n.files ? wrong : t->parent;
        HASH_DEL(seen, t); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
        free(t);
    }
    return wrong;
}

/* Returns whether dir_skip() ends where a walk without shortcuts does. */
static bool skips_correctly(struct fsm *f, uint64_t ino)
{
    const struct inode *dir = fsm_inode_get(f, ino), *end = dir;

    while (dir_is_plain(f, end))
        end = fsm_inode_get(f, end->parent);
    return dir_skip(f, dir, 0) == end;
}

uint64_t fsm_usage_mismatch(struct fsm *f)
{
    struct tally *all = NULL, *t, *tmp;
    uint64_t wrong;

    (void)tally_of(&all, INO_ROOT);
    (void)tally_names(f, &all, true);
    HASH_ITER (hh, all, t, tmp) {
        const struct fsm_below versions = versions_usage_of(f, t->ino);

        tally_up(&all, t->ino, &versions);
        if (t->parent)
            tally_up(&all, t->parent, &(struct fsm_below){.dirs = 1});
    }
    wrong = tally_names(f, &all, false);
    HASH_ITER (hh, all, t, tmp) {
        struct fsm_below n;

        inode_cache_trim(f);
        n = usage_below(f, t->ino); /* This includes a tree that has expired, and that is still to be reaped. */
        if (!wrong && (!fsm_is_dir(f, t->ino) || memcmp(&n, &t->n, sizeof(n)) != 0 || !skips_correctly(f, t->ino)))
            wrong = t->ino;
        HASH_DEL(all, t); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
        free(t);
    }
    return wrong;
}
