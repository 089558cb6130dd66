/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the invariants of versioned directories (versions.h) against the whole table, for the tests and the simulator. */
#include "meta/versions/version_rows.h"

struct census {
    const char *fault;
    uint64_t rows, index_rows;
    struct fsm_below usage;
};

static const char *row_fault(struct fsm *f, const struct version_key *k, const struct version_row *row, const struct inode *in)
{
    struct version_key back;
    char room[NAME_LEN_MAX];
    const struct inode *dir;

    if ((row->newer ? version_row_get(f, k, row->newer).older : version_row_find(f, k, 0).seq) != row->seq ||
        (row->older && (row->older >= row->seq || version_row_get(f, k, row->older).newer != row->seq)) || !row->newer != !row->superseded)
        return "the rows of a key are not linked in order";
    if (version_row_find(f, k, row->id).seq != row->seq)
        return "an ID does not lead to its row";
    if (!row->ino)
        return NULL;
    if (!in || in->version != row->id || !version_key_of(f, in, &back) || back.root != k->root ||
        slice_cmp(slice_of(back.text, back.n), slice_of(k->text, k->n)) != 0)
        return "an inode does not lead back to its row";
    if (in->has_lease || in->trash.names || in->nlink != !row->newer)
        return "a version has a write lease, or the wrong number of names";
    if (row->newer)
        return NULL;
    dir = fsm_inode_get(f, in->home);
    if (protected_root(f, dir) != k->root || !version_key_at(f, k->root, dir, dslot_name(f, dir, in, room), &back) ||
        slice_cmp(slice_of(back.text, back.n), slice_of(k->text, k->n)) != 0)
        return "the newest row of a key is not the file at its path";
    return protected_delegation(f, k->root, dir) ? "a version is below a delegation" : NULL;
}

static struct census census_take(struct fsm *f, struct inode *root)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_versions(VERSIONS_ROWS, root->ino), key_versions(VERSIONS_ROWS, root->ino + 1));
    struct census c = {0};

    for (; kv_iter_valid(it); kv_iter_next(it)) {
        struct wire_str key = wire_str_of("");
        const struct version_row row = version_row_decode(f, kv_iter_key(it), kv_iter_value(it), &key);
        struct version_key k = {.root = root, .n = key.n};
        struct inode room;
        const struct inode *in = row.ino ? inode_peek(f, row.ino, &room) : NULL;

        memcpy(k.text, key.p, key.n);
        c.fault = c.fault ? c.fault : row_fault(f, &k, &row, in);
        c.rows++;
        c.index_rows += (uint64_t)(!row.newer + version_id_is_alias(row.id) + (row.ino != 0));
        c.usage.files += !in || row.newer;
        c.usage.bytes += in && row.newer ? in->size : 0;
    }
    row_iter_end(f, it);
    return c;
}

struct fsm_below versions_usage_of(struct fsm *f, uint64_t dir)
{
    struct inode *root = fsm_inode_get(f, dir);

    return root && root->versioning ? census_take(f, root).usage : (struct fsm_below){0};
}

const char *fsm_versions_mismatch(struct fsm *f)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_table(TAB_VERSIONS), key_table(TAB_VERSIONS + 1));
    uint64_t found = 0, expected = 0;
    const char *fault = NULL;

    for (; !fault && kv_iter_valid(it); kv_iter_next(it), found++) {
        const struct slice key = kv_iter_key(it);
        struct inode *root = ((const uint8_t *)key.data)[1] == VERSIONS_ROOTS ? fsm_inode_get(f, key_get_u64(key, 2)) : NULL;
        struct census c;

        expected += ((const uint8_t *)key.data)[1] == VERSIONS_WAITING;
        if (!root)
            continue;
        c = census_take(f, root);
        expected += 1 + c.rows + c.index_rows;
        fault = c.rows == root->version_rows ? c.fault : "a directory has miscounted its rows";
        if (protected_root(f, root) != root || trash_contains(f, root) ||
            (root->ino != INO_ROOT && protected_root(f, fsm_inode_get(f, root->parent))))
            fault = "a protected tree is deleted or nested";
    }
    row_iter_end(f, it);
    if (io_error_take(f, 0) < 0)
        return "the table cannot be read";
    return fault || found == expected ? fault : "the table has rows that nothing refers to";
}
