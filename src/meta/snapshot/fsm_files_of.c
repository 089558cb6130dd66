/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements files_of.h. The metadata has no index from a file to its names, nor from a frozen state to its clones, so this scans the three
 * kinds of rows that hold a name: directory entries, trash items, and the pre-images of directory entries. A snapshot sees exactly one
 * version of each directory entry, and a file in it is reported with that version, so it is reported once. A last pass finds
 * the noncurrent versions in versioned directories.
 *
 * A file's inode is read only if its number matches, or if the first pass has found that other files may share the blocks.
 */
#include "meta/snapshot/files_of.h"

#include <inttypes.h>
#include <stdio.h>

#include "meta/fsm/standing.h"
#include "meta/snapshot/snapshot_int.h"
#include "meta/versions/version_rows.h"

#define PAGE_FILES 64u
#define PATH_BYTES 4096
#define TRASH_ITEMS_MAX 128u /* that are examined to find the name of a deleted directory */

struct search {
    struct fsm *f;
    struct wire_u64s inos;
    struct wire_arena *arena;
    struct files_of_res *res;
    struct files_cursor *at;
    struct work_budget budget;
};

struct path { /* It is built backwards, and loses its beginning if it is too long. */
    char text[PATH_BYTES];
    size_t start;
    bool cut;
};

static bool page_is_full(const struct search *s)
{
    return !work_left(&s->budget) || s->res->files.n == PAGE_FILES || s->f->io_error;
}

/* ---- which files show the blocks ---- */

static bool is_wanted(const struct search *s, uint64_t ino)
{
    uint32_t at = LOWER_BOUND(i, s->inos.n, s->inos.items[i] < ino);

    return at < s->inos.n && s->inos.items[at] == ino;
}

static bool shares_wanted(struct search *s, const struct inode *in)
{
    struct wire_arena scratch = {0};
    struct attr attr;
    bool shares = false;

    if (!in || !in->base.state)
        return false;
    attr_fill(s->f, 0, in, &scratch, &attr);
    for (uint32_t i = 0; i < attr.bases.n; i++)
        shares = shares || is_wanted(s, attr.bases.items[i].file);
    wire_arena_fini(&scratch);
    return shares;
}

/* Whether the file shows the blocks now, or may do so in a snapshot. */
static bool is_candidate(struct search *s, uint64_t ino)
{
    struct key row = key_u64(TAB_INODE, ino);
    struct row_bounds bounds;
    struct kv_iter *it;
    struct inode room;
    bool found;

    if (is_wanted(s, ino) || !s->at->shared)
        return is_wanted(s, ino);
    found = shares_wanted(s, inode_peek(s->f, ino, &room));
    if (found || !s->f->snapshots)
        return found;
    it = row_iter(s->f, &bounds, preimage_key(&row, 0), preimage_key(&row, KEPT_END));
    for (; kv_iter_valid(it) && !found; kv_iter_next(it)) {
        struct viewers viewers;
        struct slice old;
        bool present;

        found = preimage_decode(kv_iter_value(it), &viewers, &present, &old) && present && inode_decode(old, ino, &room) && room.base.state;
    }
    row_iter_end(s->f, it);
    return found;
}

/* ---- paths ---- */

static void path_prepend(struct path *p, struct wire_str name)
{
    p->cut = p->cut || name.n + 1 + strlen("...") > p->start;
    if (p->cut)
        return;
    p->start -= name.n + 1;
    p->text[p->start] = '/';
    memcpy(p->text + p->start + 1, name.p, name.n);
}

/* Returns whether it has found the name. A directory enters its parent's trash soon after the last run of deletions in it has begun. */
static bool path_prepend_deleted(struct search *s, struct path *p, const struct inode *dir)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(s->f, &bounds, key_trash(TRASH_NAMES, dir->parent, dir->trash.first),
                                  key_trash(TRASH_NAMES, dir->parent, UINT64_MAX));
    bool found = false;

    for (uint32_t n = 0; !found && n < TRASH_ITEMS_MAX && kv_iter_valid(it); kv_iter_next(it), n++) {
        struct kv_value row = {0};
        struct fsm_trash item;

        found = trash_get(s->f, dir->parent, key_get_u64(kv_iter_key(it), 10), &row, &item) == 0 && item.ino == dir->ino;
        if (found)
            path_prepend(p, item.name);
        kv_value_free(&row);
    }
    row_iter_end(s->f, it);
    return found;
}

/* A deleted directory has no entry, and one from before usage was counted does not know where its entry is. */
static void path_prepend_dir(struct search *s, struct path *p, const struct inode *dir)
{
    struct kv_value v = {0};
    struct wire_str name;
    uint64_t ino;
    uint32_t mode;
    char text[48];

    if (dir->cookie && row_get(s->f, key_u64x2(TAB_DENTRY, view_beside(dir->ino, dir->parent), dir->cookie), &v) == 0 &&
        dslot_decode(value_slice(&v), &ino, &mode, &name) && view_beside(dir->ino, ino) == dir->ino) {
        path_prepend(p, name);
    } else if (ino_is_view(dir->ino) || !dir->trash.names || !path_prepend_deleted(s, p, dir)) {
        snprintf(text, sizeof text, "(directory %" PRIu64 ")", ino_is_view(dir->ino) ? view_true_ino(s->f, dir->ino) : dir->ino);
        path_prepend(p, wire_str_of(text));
    }
    kv_value_free(&v);
}

/* Prepends the directories from @dir up to, but excluding, @top. Returns whether @dir is below @top, and not in the trash. */
static bool path_prepend_dirs(struct search *s, struct path *p, uint64_t dir, uint64_t top)
{
    bool linked = true;

    while (dir != top && !p->cut) {
        const struct inode *in = fsm_inode_get(s->f, dir);

        if (!in || dir == view_beside(dir, INO_ROOT))
            return false;
        linked = linked && inode_is(in, STANDING_LINKED);
        path_prepend_dir(s, p, in);
        dir = view_beside(dir, in->parent);
    }
    return linked;
}

static struct wire_str keep_text(struct search *s, const char *prefix, const char *text, size_t n)
{
    size_t len = strlen(prefix);
    char *copy = wire_arena_alloc(s->arena, len + n + 1);

    ASSERT(copy);
    memcpy(copy, prefix, len + 1);
    memcpy(copy + len, text, n);
    return (struct wire_str){copy, (uint32_t)(len + n)};
}

/* Adds the file @ino, as @snap or the live tree has it, if it shows the blocks. */
static void report(struct search *s, const struct snapshot *snap, uint64_t ino, struct wire_str name)
{
    const struct inode *in = fsm_inode_get(s->f, snap ? view_ino(snap->slot, ino) : ino);
    struct named_file file = {.has_attr = true};
    struct path p = {.start = PATH_BYTES};

    if (!in || !(is_wanted(s, ino) || shares_wanted(s, in)))
        return;
    path_prepend(&p, name);
    if (snap) {
        if (!path_prepend_dirs(s, &p, view_ino(snap->slot, s->at->dir), view_ino(snap->slot, snap->dir)))
            return;
        path_prepend(&p, (struct wire_str){snap->name, snap->name_len});
        path_prepend(&p, wire_str_of(".snapshots"));
        (void)path_prepend_dirs(s, &p, snap->dir, INO_ROOT);
        file.snapshot = keep_text(s, "", snap->name, snap->name_len);
    } else {
        file.in_trash = !path_prepend_dirs(s, &p, s->at->dir, INO_ROOT) || s->at->pass == FILES_TRASH;
    }
    file.path = keep_text(s, p.cut ? "..." : "", p.text + p.start, PATH_BYTES - p.start);
    attr_fill(s->f, 0, in, s->arena, &file.attr);
    ASSERT(s->res->files.n < PAGE_FILES);
    s->res->files.items[s->res->files.n++] = file;
}

/* ---- one name ---- */

/* Whether the version of the directory entry at the cursor is the one that @snap sees. The live one has the pre-image number 0. */
static bool snapshot_sees(struct search *s, const struct snapshot *snap)
{
    struct key row = key_u64x2(TAB_DENTRY, s->at->dir, s->at->slot), mine = preimage_key(&row, s->at->preimage);
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(s->f, &bounds, preimage_key(&row, snap->k), preimage_key(&row, KEPT_END));
    bool sees = kv_iter_valid(it) ? slice_cmp(kv_iter_key(it), key_slice(&mine)) == 0 : !s->at->preimage;

    row_iter_end(s->f, it);
    return sees;
}

/* Returns false if the page became full before all snapshots were examined. */
static bool examine(struct search *s, uint64_t ino, struct wire_str name)
{
    const struct past *past = s->at->pass == FILES_TRASH ? NULL : s->f->past;

    if (!s->at->snapshot && !is_candidate(s, ino))
        return true;
    if (!s->at->snapshot && s->at->pass != FILES_PREIMAGES)
        report(s, NULL, ino, name);
    for (uint32_t i = past ? snapshot_from(past, s->at->snapshot) : 0; past && i < past->n; i++) {
        const struct snapshot *snap = past->list[i];

        s->at->snapshot = snap->k;
        if (page_is_full(s))
            return false;
        if (snap->state == SNAPSHOT_LIVE && snap->name_len && snapshot_sees(s, snap))
            report(s, snap, ino, name);
    }
    return true;
}

/* ---- the passes ---- */

static struct key key_at(const struct files_cursor *at)
{
    struct key entry = key_u64x2(TAB_DENTRY, at->dir, at->slot);

    return at->pass == FILES_LIVE    ? entry
           : at->pass == FILES_TRASH ? key_trash(TRASH_NAMES, at->dir, at->slot)
                                     : preimage_key(&entry, at->preimage);
}

static void cursor_move(struct files_cursor *at, struct slice key)
{
    size_t start = at->pass == FILES_LIVE ? 1 : 2;
    struct key was = key_at(at);
    uint32_t preimage = 0;

    if (slice_cmp(key, key_slice(&was)) == 0 || key.len != was.n)
        return;
    if (at->pass == FILES_PREIMAGES)
        memcpy(&preimage, (const uint8_t *)key.data + start + 16, sizeof preimage);
    *at = (struct files_cursor){at->pass, key_get_u64(key, start), key_get_u64(key, start + 8), be32toh(preimage), 0, at->shared};
}

/* Returns what examine() does. */
static bool examine_row(struct search *s, struct slice value)
{
    struct fsm_trash item = {0};
    struct kv_value row = {0};
    struct viewers viewers;
    bool named = true, done;

    if (s->at->pass == FILES_PREIMAGES && !preimage_decode(value, &viewers, &named, &value))
        io_fail(s->f, -TC_E_DAMAGED);
    else if (s->at->pass == FILES_TRASH)
        named = trash_get(s->f, s->at->dir, s->at->slot, &row, &item) == 0;
    else
        named = named && dslot_decode(value, &item.ino, &item.mode, &item.name);
    done = !named || !S_ISREG(item.mode) || examine(s, item.ino, item.name);
    kv_value_free(&row);
    return done;
}

/* These return whether the pass is complete. */
static bool scan_names(struct search *s)
{
    struct files_cursor end = {.pass = s->at->pass, .dir = INO_VIEW};
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(s->f, &bounds, key_at(s->at), key_at(&end));
    bool complete;

    for (; kv_iter_valid(it); kv_iter_next(it)) {
        cursor_move(s->at, kv_iter_key(it));
        if (page_is_full(s) || !examine_row(s, kv_iter_value(it)))
            break;
    }
    complete = !kv_iter_valid(it);
    row_iter_end(s->f, it);
    return complete;
}

static bool scan_versions(struct search *s)
{
    struct row_bounds bounds;
    struct kv_iter *it = version_inodes(s->f, &bounds, s->at->slot);
    struct version_key key;
    bool complete;

    for (; kv_iter_valid(it) && !page_is_full(s); kv_iter_next(it)) {
        const uint64_t ino = version_inode_at(it);
        const struct inode *in = is_candidate(s, ino) ? fsm_inode_get(s->f, ino) : NULL;

        if (inode_is(in, STANDING_VERSION) && version_key_of(s->f, in, &key)) {
            s->at->dir = key.root->ino;
            report(s, NULL, ino, (struct wire_str){key.text, key.n});
        }
        s->at->slot = ino + 1;
    }
    complete = !kv_iter_valid(it);
    row_iter_end(s->f, it);
    return complete;
}

static bool find_shared(struct search *s)
{
    for (; s->at->dir < s->inos.n && !s->at->shared && !page_is_full(s); s->at->dir++) {
        uint64_t ino = s->inos.items[s->at->dir];
        struct row_bounds bounds;
        struct kv_iter *it = row_iter(s->f, &bounds, key_u64(TAB_STATES, ino), key_u64x2(TAB_STATES, ino, UINT64_MAX));

        s->at->shared = kv_iter_valid(it);
        row_iter_end(s->f, it);
    }
    return s->at->dir >= s->inos.n || s->at->shared;
}

int fsm_files_of(struct fsm *f, const struct files_of_req *req, struct wire_arena *a, struct files_of_res *ret)
{
    struct files_of_res res = {.files.items = wire_arena_alloc(a, PAGE_FILES * sizeof(struct named_file)), .next = req->at,
                               .has_next = true};
    struct search s = {.f = f, .inos = req->inos, .arena = a, .res = &res, .at = &res.next, .budget = work_budget()};
    int r;

    if (req->inos.n > FILES_OF_INODES_MAX || !res.files.items)
        return -TC_E_LIMIT;
    if (req->at.pass >= FILES_END || req->at.dir >= INO_VIEW)
        return -TC_E_INVAL;
    inode_cache_trim(f);
    while (res.next.pass < FILES_END &&
           (res.next.pass == FILES_SHARED ? find_shared(&s) : res.next.pass == FILES_VERSIONS ? scan_versions(&s) : scan_names(&s)))
        res.next = (struct files_cursor){.pass = res.next.pass + 1, .shared = res.next.shared};
    r = io_error_take(f, 0);
    if (r == 0)
        *ret = res;
    return r;
}
