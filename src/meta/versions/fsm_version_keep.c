/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps versions intact under the operations of mounts, which know nothing about them (PROTOCOL 20.4). A version that is deleted stays in
 * its row. One that is written or renamed is *detached*: its row gets a clone, and the file continues as an ordinary one. In both cases the
 * key gets a delete marker.
 *
 * A file that predates versioning is the version "null", although it has no row yet. Before it changes, it gets one (is *adopted*). So
 * does any file that a gateway's user deletes or replaces, however the gateway has addressed it.
 */
#include "common/base/work.h"
#include "meta/fsm/standing.h"
#include "meta/versions/version_rows.h"

/*
 * Only the ctime proves since when a file has had its content, because any writer can set the mtime. A file from before versioning is
 * adopted before its content changes, unless it has other names.
 */
void version_adopt(struct fsm *f, const struct version_key *k, struct inode *in)
{
    const struct version_identity file = VERSION_IDENTITY(in);
    const uint64_t since = k->root->versioned_since, time = MIN(version_time_of(file, since), in->ctime);
    const uint64_t began = MAX(MAX(in->btime, in->entered), since), certain = in->ctime;
    const bool is_unchanged = file.keyed < since && file_has_one_name(in);
    struct version_row row;

    if (in->version)
        return;
    version_row_append(f, k, file_has_one_name(in) ? in : version_clone(f, in), version_id_of(file, since), time);
    if (is_unchanged || fsm_level(f) < LEVEL_POSIX)
        return;
    row = version_row_find(f, k, 0);
    row.gap_from = began < row.time ? began : 0;
    version_row_doubt(&row, row.time, certain);
    version_row_save(f, k, &row);
}

bool version_adopt_file(struct fsm *f, struct inode *root, struct inode *in)
{
    const struct inode *dir = in->version ? NULL : fsm_inode_get(f, in->home);
    char room[NAME_LEN_MAX];
    const struct wire_str name = dir ? dslot_name(f, dir, in, room) : (struct wire_str){0};
    struct version_key k;

    if (name.n && version_key_at(f, root, dir, name, &k))
        version_adopt(f, &k, in);
    return in->version;
}

static bool keeps_uploads(const struct fsm *f, const struct inode *root)
{
    return root && root->versioning == VERSIONING_ENABLED && fsm_level(f) >= LEVEL_POSIX;
}

int version_admit(const struct inode *in)
{
    return in->unclean_from ? -TC_E_BUSY : file_has_one_name(in) ? 0 : -TC_E_MLINK;
}

int versions_upload_check(struct fsm *f, const struct inode *in, const struct inode *dir, struct wire_str name)
{
    struct inode *root = protected_root(f, dir);
    struct version_key k;
    int r;

    if (!keeps_uploads(f, root))
        return 0;
    r = version_key_at(f, root, dir, name, &k) ? version_admit(in) : -TC_E_NAMETOOLONG;
    return r < 0 ? r : -TC_E_NOLCK;
}

/* Returns the versioned directory that adopts the file @in before it changes, or before @by deletes it. Otherwise NULL. */
static struct inode *adopting_root(struct fsm *f, const struct inode *in, const struct deleter *by)
{
    struct inode *root = file_has_one_name(in) && in->home ? protected_root(f, fsm_inode_get(f, in->home)) : NULL;

    if (by && by->user.n && keeps_uploads(f, root))
        return root;
    return root && root->versioning && version_id_of(VERSION_IDENTITY(in), root->versioned_since) == VERSION_NULL ? root : NULL;
}

/* Returns false if @in is not a version. */
static bool key_find(struct fsm *f, const struct inode *in, const struct dentry *at, const struct deleter *by, struct version_key *out)
{
    char room[NAME_LEN_MAX];
    struct inode *root, *dir;
    struct wire_str name;

    if (in->version)
        return version_key_of(f, in, out);
    root = in->has_lease || entry_is_batch(f) ? NULL : adopting_root(f, in, by);
    dir = root ? fsm_inode_get(f, in->home) : NULL;
    if (!dir)
        return false;
    name = at ? at->name : dslot_name(f, dir, in, room);
    return name.n && version_key_at(f, root, dir, name, out) && !protected_delegation(f, root, dir);
}

bool is_version(struct fsm *f, const struct inode *in, const struct dentry *at)
{
    struct version_key k;

    return in && key_find(f, in, at, NULL, &k);
}

int version_detach_check(struct fsm *f, const struct inode *in, const struct dentry *at)
{
    struct version_key k;
    int r;

    if (!key_find(f, in, at, NULL, &k))
        return 0;
    r = version_clone_check(f, in);
    return r < 0 || inode_is(in, STANDING_VERSION) ? r : quota_admit(f, k.root, version_weight(in), (struct fsm_below){0}, NULL);
}

bool version_detach(struct fsm *f, struct inode *in, const struct dentry *at)
{
    struct version_key k;

    if (!key_find(f, in, at, NULL, &k))
        return false;
    version_adopt(f, &k, in);
    if (inode_is(in, STANDING_LINKED))
        version_leaves(f, &k, at ? at->dir : fsm_inode_get(f, in->home));
    version_row_pass(f, &k, in, version_clone(f, in));
    in->named = f->now; /* It is a new object, which does not predate versioning. */
    in->entered = fsm_level(f) >= LEVEL_POSIX ? f->now : 0;
    if (inode_is(in, STANDING_LINKED))
        version_row_append(f, &k, NULL, 0, f->now);
    inode_release(f, in);
    return true;
}

void version_unlinked(struct fsm *f, struct inode *in, const struct dentry *at, const struct deleter *by)
{
    struct version_key k;

    if (!key_find(f, in, at, by, &k))
        return;
    version_adopt(f, &k, in);
    version_leaves(f, &k, at->dir);
    version_usage(f, &k, in, 1);
    version_row_append(f, &k, NULL, 0, f->now);
}

bool fsm_would_be_version(struct fsm *f, uint64_t ino, const struct deleter *by)
{
    const struct inode *in = fsm_inode_get(f, ino);

    return io_error_take(f, in && adopting_root(f, in, by)) > 0;
}

/* ---- For the trash ---- */

bool version_follows(struct fsm *f, const struct inode *dir, struct wire_str name, uint64_t time)
{
    struct inode *root = protected_root(f, dir);
    struct version_key k;

    return root && root->version_rows && version_key_at(f, root, dir, name, &k) && version_row_find(f, &k, 0).time > time;
}

bool version_follows_in_tree(struct fsm *f, const struct inode *dir, struct wire_str name, struct inode *top, const struct inode *below,
                             const struct fsm_trash *t, struct work_budget *budget)
{
    const struct inode *root = protected_root(f, dir);
    char path[NAME_LEN_MAX + 1 + VERSION_KEY_MAX];
    struct rowbuf b = {(uint8_t *)path, (uint8_t *)path + sizeof(path), false};
    struct version_key k;

    if (!root || !root->version_rows)
        return false;
    for (const struct inode *at = below; at && at != root; at = at == top ? dir : dir_above(f, at, ANCESTRY_LINKED))
        work_spend(budget, WORK_ROWS, 1); /* The name of each is read. */
    if (!version_key_at(f, top, below, t->name, &k))
        return false;
    put_bytes(&b, name.p, name.n);
    put_u8(&b, '/');
    put_bytes(&b, k.text, k.n);
    return version_follows(f, dir, (struct wire_str){path, name.n + 1 + k.n}, t->removed);
}
