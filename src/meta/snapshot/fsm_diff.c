/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Computes the differences between two snapshots of a directory, page by page and without walking the tree, so that a mirror can send only
 * what has changed (PROTOCOL 18.1, diff.h).
 *
 * A row can differ between snapshots A and B only if its old value (a *pre-image*) was saved for a snapshot from A to B-1, which
 * TAB_KEPT_BY (table `j`) lists. That range also has rows from other trees, and reading an inode through a snapshot that does not contain
 * it gives an arbitrary version. A directory therefore counts as contained only if a chain of directory entries leads to it from the top.
 *
 * Other kinds of request find the names of given directories or files, find hard links that have changed since, or list the current quotas,
 * snapshot schedules and trash retentions in the tree. All of this only reads.
 *
 * A page ends at the work budget. Two searches can exceed it by themselves, and then *pause* the item in hand, which the next page repeats.
 * The search through the links of a file continues from the cursor, and the walk up a deep tree from the parents that it has cached.
 */
#include "meta/class/class.h"
#include "meta/fsm/standing.h"
#include "meta/snapshot/diff.h"
#include "meta/snapshot/saved_protection.h"
#include "meta/snapshot/snapshot_int.h"
#include "meta/versions/protected_tree.h"

#define PAGE_BYTES 12000u  /* The reply has to fit into an ioctl. */
#define ENTRY_BYTES 32u    /* at most, without the name */
#define SETTINGS_BYTES 100u
#define PROTECTION_BYTES 24U /* more for a directory that is versioned or write-once */
#define ENTRIES_MAX (PAGE_BYTES / ENTRY_BYTES + 4)
#define PARENTS_MAX 32768u /* The cache is emptied at this size, which is about 3 MiB. */
#define PARENTS_MIN 64u    /* A page adds this many to the cache before it pauses, so that it makes progress. */
#define LINK_KEY_BYTES 17u /* of table `b` */

enum { OLDER, NEWER, SIDES };

/* The result of parent_of(). It stays valid, because nothing can enter or leave a snapshot. */
struct known_parent {
    struct parent_key {
        uint64_t k, dir;
    } key;
    uint64_t parent;
    UT_hash_handle hh;
};

struct query {
    struct fsm *f;
    struct wire_arena *arena;
    const struct snapshot *snapshot[SIDES];
    uint64_t top;
    struct snapshot_diff_res *res;
    struct work_budget budget;
    uint32_t bytes, parents_read;
    bool paused;
    struct key resume_link, paused_link; /* in table `b`; empty if there is none */
    int error;
    struct verdict {
        uint64_t dir;
        bool contained;
    } verdicts[SIDES][128];
    struct inode room;
};

/* The content of a directory slot. */
struct slot {
    uint64_t ino; /* 0: empty */
    uint64_t cookie;
    bool is_dir;
    uint32_t name_len;
    char name[NAME_LEN_MAX];
};

static uint64_t view_of(const struct query *q, int side, uint64_t ino)
{
    return view_ino(q->snapshot[side]->slot, ino);
}

/* The result is valid until the next call. */
static const struct inode *peek(struct query *q, uint64_t ino)
{
    work_count(WORK_ITEMS, 1);
    return inode_peek(q->f, ino, &q->room);
}

static bool page_full(const struct query *q)
{
    return q->error || q->paused || !work_left(&q->budget) || q->bytes >= PAGE_BYTES;
}

static void *arena_copy(struct query *q, const void *data, size_t n)
{
    void *copy = wire_arena_alloc(q->arena, n + 1);

    if (copy)
        memcpy(copy, data, n);
    else
        q->error = -TC_E_LIMIT;
    return copy;
}

static void emit(struct query *q, uint64_t dir, const struct slot *s, uint32_t in)
{
    ASSERT(q->res->entries.n < ENTRIES_MAX);
    q->res->entries.items[q->res->entries.n++] = (struct diff_entry){
        .dir = ino_count(dir), .name = {arena_copy(q, s->name, s->name_len), s->name_len}, .ino = s->ino, .is_dir = s->is_dir, .in = in};
    q->bytes += ENTRY_BYTES + s->name_len;
}

/* ---- directory entries ---- */

static void slot_decode(struct query *q, uint64_t view, uint64_t cookie, struct slice value, struct slot *ret)
{
    struct wire_str name;
    uint64_t ino;
    uint32_t mode;

    if (!dslot_decode(value, &ino, &mode, &name) || name.n > NAME_LEN_MAX || view_hides(q->f, view, ino))
        return;
    *ret = (struct slot){.ino = ino_count(ino), .cookie = cookie, .is_dir = S_ISDIR(mode), .name_len = name.n};
    memcpy(ret->name, name.p, name.n);
}

static void slot_read(struct query *q, int side, uint64_t dir, uint64_t cookie, struct slot *ret)
{
    struct kv_value value = {0};

    *ret = (struct slot){0};
    if (row_get(q->f, key_u64x2(TAB_DENTRY, view_of(q, side, dir), cookie), &value) == 0)
        slot_decode(q, view_of(q, side, dir), cookie, value_slice(&value), ret);
    kv_value_free(&value);
}

static bool slot_same(const struct slot *a, const struct slot *b)
{
    return a->ino == b->ino && a->name_len == b->name_len && memcmp(a->name, b->name, a->name_len) == 0;
}

static bool is_unchanged(struct query *q, uint64_t dir, const struct slot *newer)
{
    struct slot older;

    slot_read(q, OLDER, dir, newer->cookie, &older);
    return slot_same(&older, newer);
}

enum search { ABSENT, FOUND, TOO_LARGE };

/*
 * Looks for an entry of @ino among the slots [from, to) of @dir. With @unchanged, the older snapshot must have it too. A directory that
 * takes more than a work budget is left to the caller to search.
 */
static enum search search(struct query *q, int side, uint64_t dir, uint64_t from, uint64_t to, uint64_t ino, bool unchanged,
                          struct slot *ret)
{
    uint64_t view = view_of(q, side, dir);
    const struct work_budget budget = work_budget();
    enum search result = ABSENT;
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(q->f, &bounds, key_u64x2(TAB_DENTRY, view, from), key_u64x2(TAB_DENTRY, view, to));

    for (; result == ABSENT && kv_iter_valid(it); kv_iter_next(it)) {
        *ret = (struct slot){0};
        slot_decode(q, view, key_get_u64(kv_iter_key(it), 9), kv_iter_value(it), ret);
        if (ret->ino == ino && (!unchanged || is_unchanged(q, dir, ret)))
            result = FOUND;
        else if (!work_left_nominal(&budget))
            result = TOO_LARGE;
    }
    row_iter_end(q->f, it);
    return result;
}

/* ---- directories ---- */

/* Returns the directory that has the entry @ret for the directory @dir, or 0. */
static uint64_t parent_of(struct query *q, int side, uint64_t dir, struct slot *ret)
{
    const struct inode *in = peek(q, view_of(q, side, dir));
    enum search result;
    uint64_t parent;

    if (!inode_is(in, STANDING_LINKED) || !S_ISDIR(in->mode) || dir == INO_ROOT)
        return 0;
    parent = ino_count(in->parent);
    if (in->home) { /* It has been counted (PROTOCOL 15.1), so it knows its slot. */
        slot_read(q, side, parent, in->cookie, ret);
        return ret->ino == dir ? parent : 0;
    }
    result = search(q, side, parent, 0, UINT64_MAX, dir, false, ret);
    if (result == TOO_LARGE)
        q->error = -TC_E_OPNOTSUPP;
    return result == FOUND ? parent : 0;
}

void known_parents_forget(struct past *p)
{
    struct known_parent *known = p->known_parents;

    HASH_CLEAR(hh, p->known_parents);
    while (known) {
        struct known_parent *next = known->hh.next;

        free(known);
        known = next;
    }
}

/* Returns the parent of @dir or 0, and may pause. A walk that has come too many @steps for the cache to hold them has to finish instead. */
static uint64_t parent_cached(struct query *q, int side, uint64_t dir, uint64_t steps)
{
    const struct parent_key key = {q->snapshot[side]->k, dir};
    struct past *p = q->f->past;
    struct known_parent *known;
    struct slot entry;
    uint64_t parent;

    work_count(WORK_ITEMS, 1);
    // NOLINTNEXTLINE(clang-analyzer-core.UndefinedBinaryOperatorResult): it does not follow uthash
    HASH_FIND(hh, p->known_parents, &key, sizeof(key), known);
    if (known)
        return known->parent;
    q->paused = q->paused || (!work_left(&q->budget) && q->parents_read >= PARENTS_MIN && steps < PARENTS_MAX / 4);
    parent = q->paused ? 0 : parent_of(q, side, dir, &entry);
    if (q->paused || q->error || q->f->io_error)
        return 0;
    if (HASH_COUNT(p->known_parents) == PARENTS_MAX)
        known_parents_forget(p);
    known = tc_malloc(sizeof(*known));
    *known = (struct known_parent){.key = key, .parent = parent};
    HASH_ADD(hh, p->known_parents, key, sizeof(key), known);
    q->parents_read++;
    return parent;
}

static struct verdict *verdict_of(struct query *q, int side, uint64_t dir)
{
    return &q->verdicts[side][dir % ARRAY_SIZE(q->verdicts[side])];
}

/* Outside the snapshot, rows of different ages could form a cycle, which Brent's algorithm detects. */
static bool contains(struct query *q, int side, uint64_t dir)
{
    uint64_t at = dir, mark = 0;
    bool contained;

    for (uint64_t steps = 1; at && at != q->top && at != mark && verdict_of(q, side, at)->dir != at; steps++) {
        if ((steps & (steps - 1)) == 0)
            mark = at;
        at = parent_cached(q, side, at, steps);
    }
    contained = at == q->top || (at && verdict_of(q, side, at)->dir == at && verdict_of(q, side, at)->contained);
    *verdict_of(q, side, dir) = (struct verdict){dir, contained};
    return contained;
}

static bool both_contain(struct query *q, uint64_t dir)
{
    return contains(q, NEWER, dir) && contains(q, OLDER, dir);
}

static void find_directory(struct query *q, uint64_t dir)
{
    uint32_t before = q->res->entries.n;

    for (int side = 0; side < SIDES && dir != q->top; side++) {
        struct slot entry;
        uint64_t parent = parent_of(q, side, dir, &entry);

        if (parent && contains(q, side, parent))
            emit(q, parent, &entry, side == OLDER ? DIFF_IN_OLDER : DIFF_IN_NEWER);
    }
    if (q->paused)
        q->res->entries.n = before;
}

/* ---- files ---- */

struct file_search {
    uint64_t ino;
    uint32_t hint;
    bool one_link;
};

/* Returns true if the search is over, or has paused. */
static bool find_in(struct query *q, struct file_search *s, uint64_t dir)
{
    enum search result = ABSENT;
    bool several = !s->one_link;
    struct slot entry;

    if (!both_contain(q, dir))
        return q->error || q->paused;
    if (s->hint)
        result = search(q, NEWER, dir, (uint64_t)(s->hint - 1) << HINT_SHIFT, (uint64_t)s->hint << HINT_SHIFT, s->ino, several, &entry);
    if (result != FOUND)
        result = search(q, NEWER, dir, 0, UINT64_MAX, s->ino, several, &entry);
    if (result == FOUND && !is_unchanged(q, dir, &entry))
        return true; /* Its only entry is new, and the index lists that. */
    if (result != ABSENT)
        emit(q, dir, result == FOUND ? &entry : &(struct slot){.ino = s->ino}, DIFF_IN_BOTH);
    return result == FOUND || q->error;
}

/* Snapshots do not preserve table `b`, so the directories that have the file's links now are searched. DIFF_LINKS finds the others. */
static void find_link(struct query *q, struct file_search *s)
{
    uint64_t ino = view_true_ino(q->f, view_of(q, NEWER, s->ino));
    const struct key row = key_u64(TAB_INODE, ino);
    const struct inode *live = peek(q, ino);
    bool resumes = q->resume_link.n && key_get_u64(key_slice(&q->resume_link), 1) == ino;
    struct key next = resumes ? q->resume_link : key_u64x2(TAB_NAMES, ino, 0);
    bool over = live && live->home && find_in(q, s, ino_count(live->home));
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(q->f, &bounds, next, key_u64(TAB_NAMES, ino + 1));

    for (bool first = true; !over && kv_iter_valid(it); kv_iter_next(it), first = false) {
        uint64_t dir = key_get_u64(kv_iter_key(it), 9);

        next = key_u64x2(TAB_NAMES, ino, dir);
        q->paused = !first && page_full(q);
        over = q->paused || find_in(q, s, ino_count(dir));
    }
    row_iter_end(q->f, it);
    q->resume_link.n = 0;
    if (q->paused)
        q->paused_link = next;
    else if (!over && preimage_since(q->f, &row, q->snapshot[NEWER]->k))
        q->res->ask_links = true;
}

/* Emits an entry of a file that is the same in both snapshots, if there is one, or the entry of a directory. */
static void find_unchanged_entry(struct query *q, uint64_t ino)
{
    struct file_search s = {.ino = ino};
    const struct inode *in = peek(q, view_of(q, OLDER, ino));
    struct slot entry;
    uint64_t parent;

    in = in && in->nlink && in->mode ? peek(q, view_of(q, NEWER, ino)) : NULL;
    if (!in || in->nlink == 0 || ino == q->top)
        return;
    s.hint = in->hint;
    s.one_link = in->nlink == 1;
    if (S_ISDIR(in->mode)) {
        parent = parent_of(q, NEWER, ino, &entry);
        if (parent && contains(q, NEWER, parent)) /* The caller looks up both places of every directory that it hears of. */
            emit(q, parent, &entry, DIFF_IN_NEWER);
    } else if (in->nlink > 1 || !in->parent) {
        find_link(q, &s);
    } else {
        (void)find_in(q, &s, ino_count(in->parent));
    }
}

/* ---- the index ---- */

static void visit_slot(struct query *q, uint64_t dir, uint64_t cookie, bool links)
{
    const struct inode *in;
    struct slot older, newer;

    if (!both_contain(q, dir)) /* The caller lists a directory that only one of them contains. */
        return;
    slot_read(q, OLDER, dir, cookie, &older);
    slot_read(q, NEWER, dir, cookie, &newer);
    if (links) {
        in = newer.ino && !newer.is_dir && slot_same(&older, &newer) ? peek(q, view_of(q, NEWER, newer.ino)) : NULL;
        if (in && (in->nlink > 1 || !in->parent))
            emit(q, dir, &newer, DIFF_IN_BOTH);
        return;
    }
    if (older.ino && !slot_same(&older, &newer))
        emit(q, dir, &older, DIFF_IN_OLDER);
    if (newer.ino && !slot_same(&older, &newer))
        emit(q, dir, &newer, DIFF_IN_NEWER);
}

/* @key is the table, a snapshot number, the key of the row, and that number again. */
static void visit(struct query *q, struct slice key, bool links)
{
    uint8_t table = key.len >= 5 + 9 ? ((const uint8_t *)key.data)[5] : 0;
    uint64_t ino = table ? key_get_u64(key, 6) : 0;

    if ((table != TAB_DENTRY && table != TAB_INODE) || view_hides(q->f, view_of(q, NEWER, ino), ino))
        return;
    if (table == TAB_DENTRY && key.len == 5 + 17 + 4)
        visit_slot(q, ino_count(ino), key_get_u64(key, 14), links);
    else if (table == TAB_INODE && !links)
        find_unchanged_entry(q, ino_count(ino));
}

/* The cursor is @rest, preceded by the link at which the item in hand has paused, if there is one. */
static void cursor_set(struct query *q, struct slice rest)
{
    uint8_t cursor[LINK_KEY_BYTES + sizeof(q->paused_link.b)];
    size_t n = q->paused_link.n + rest.len;

    memcpy(cursor, q->paused_link.b, q->paused_link.n);
    memcpy(cursor + q->paused_link.n, rest.data, rest.len);
    q->res->cursor = (struct wire_bin){arena_copy(q, cursor, n), (uint32_t)n};
}

/* Takes the link from the beginning of @cursor, and returns the rest. */
static struct wire_bin cursor_take(struct query *q, struct wire_bin cursor)
{
    if (cursor.n < LINK_KEY_BYTES || cursor.p[0] != TAB_NAMES)
        return cursor;
    memcpy(q->resume_link.b, cursor.p, LINK_KEY_BYTES);
    q->resume_link.n = LINK_KEY_BYTES;
    return (struct wire_bin){cursor.p + LINK_KEY_BYTES, cursor.n - LINK_KEY_BYTES};
}

/*
 * Visits the pre-images of the snapshots from @end - 1 down to @first. Deleting a snapshot hands its pre-images to an older one, so an
 * ascending cursor could miss them. The cursor is the next key of table `j`.
 */
static void scan(struct query *q, uint32_t first, uint32_t end, struct wire_bin cursor, bool links)
{
    const struct past *p = q->f->past;
    struct key resume = {0};
    uint32_t resume_k = 0;

    if (cursor.n && (cursor.n < 5 || cursor.n > sizeof(resume.b) || cursor.p[0] != TAB_KEPT_BY)) {
        q->error = -TC_E_INVAL;
        return;
    }
    if (cursor.n) {
        memcpy(resume.b, cursor.p, cursor.n);
        resume.n = cursor.n;
        memcpy(&resume_k, resume.b + 1, 4);
        resume_k = be32toh(resume_k);
        end = resume_k < end ? resume_k + 1 : end;
    }
    for (uint32_t i = snapshot_from(p, end); i > 0 && p->list[i - 1]->k >= first && !q->res->cursor.n && !q->error; i--) {
        uint32_t k = p->list[i - 1]->k;
        struct key from = k == resume_k ? resume : preimage_index_start(k);
        struct row_bounds bounds;
        struct kv_iter *it;

        if (page_full(q)) {
            cursor_set(q, key_slice(&from));
            return;
        }
        for (it = row_iter(q->f, &bounds, from, preimage_index_start(k + 1)); kv_iter_valid(it) && !page_full(q);) {
            visit(q, kv_iter_key(it), links);
            if (!q->paused)
                kv_iter_next(it);
        }
        if (kv_iter_valid(it))
            cursor_set(q, kv_iter_key(it));
        row_iter_end(q->f, it);
    }
}

/* ---- settings ---- */

/* The lowest directory above @after that has any setting, or UINT64_MAX. */
static uint64_t next_with_settings(struct fsm *f, uint64_t after)
{
    const struct cluster_keys *keys = fsm_keys(f);
    uint64_t next = MIN(schedule_next(f, after), trash_retention_next(f, after));
    struct fsm_quota quota;

    next = MIN(next, protected_next(f, after));
    next = MIN(next, class_dir_next(f, after));
    if (fsm_quota_next(f, after, &quota))
        next = MIN(next, quota.dir);
    work_count(WORK_ITEMS, 1 + keys->keys.n);
    for (uint32_t i = 0; i < keys->keys.n; i++) {
        if (keys->keys.items[i].root > after)
            next = MIN(next, keys->keys.items[i].root);
    }
    return next;
}

/* Widens @s to keep as many snapshots of each kind as the schedule of any directory above @in. Returns true if one has a schedule. */
static bool inherit_schedules(struct fsm *f, const struct inode *in, struct schedule *s)
{
    bool found = false;

    while (in && in->ino != INO_ROOT) {
        const struct schedule *above = schedule_of(f, in->parent);

        if (above)
            *s = (struct schedule){.hourly = MAX(s->hourly, above->hourly), .daily = MAX(s->daily, above->daily),
                                   .weekly = MAX(s->weekly, above->weekly), .monthly = MAX(s->monthly, above->monthly),
                                   .lock = above->lock_s > s->lock_s ? above->lock : s->lock, .lock_s = MAX(s->lock_s, above->lock_s)};
        found = found || above;
        in = dir_above(f, in, ANCESTRY_FORMER);
    }
    return found;
}

/* The top reports the class, retention, snapshot schedules and protection that it inherits, because its ancestors are not copied. */
static void emit_settings(struct query *q, uint64_t dir)
{
    const struct inode *in = peek(q, dir), *root = dir == q->top ? protected_root(q->f, in) : in;
    struct dir_settings s = dir_settings_now(q->f, dir);
    uint64_t from;

    if (!in)
        return;
    s.versioned = root && root->versioning;
    if (root)
        dir_settings_add_protection(root, &s);
    s.own_keys = ino_share(dir) && !ino_share(in->parent);
    s.retention = trash_retention(q->f, in, &from);
    s.has_retention = from == dir || dir == q->top;
    if (dir == q->top && inherit_schedules(q->f, in, &s.schedule))
        s.has_schedule = true;
    if (in->class_id || dir == q->top)
        class_describe(q->f, in, &s);
    q->res->settings.items[q->res->settings.n++] = s;
    q->bytes += SETTINGS_BYTES + (s.class_name.n ? 2U * CLASS_NAME_MAX : 0) + (s.versioning || s.lock ? PROTECTION_BYTES : 0);
}

static void list_settings(struct query *q, struct wire_bin cursor)
{
    uint64_t dir = 0;

    q->res->settings.items = wire_arena_alloc(q->arena, (PAGE_BYTES / SETTINGS_BYTES + 2) * sizeof(struct dir_settings));
    if (!q->res->settings.items || (cursor.n && cursor.n != sizeof(dir))) {
        q->error = -TC_E_INVAL;
        return;
    }
    if (cursor.n)
        dir = key_get_u64(slice_of(cursor.p, cursor.n), 0);
    else
        emit_settings(q, q->top);
    while ((dir = next_with_settings(q->f, dir)) != UINT64_MAX) {
        if (dir != q->top && !view_hides(q->f, view_of(q, NEWER, dir), dir) && contains(q, NEWER, ino_count(dir)))
            emit_settings(q, dir);
        if (page_full(q)) {
            uint64_t be = htobe64(q->paused ? dir - 1 : dir);

            cursor_set(q, slice_of(&be, sizeof(be)));
            return;
        }
    }
}

/* ---- the request ---- */

static void find_inodes(struct query *q, const struct snapshot_diff_req *req)
{
    while (q->res->answered < req->inos.n && !page_full(q)) {
        (req->query == DIFF_FILES ? find_unchanged_entry : find_directory)(q, ino_count(req->inos.items[q->res->answered]));
        q->res->answered += !q->paused;
    }
    if (q->paused_link.n)
        cursor_set(q, slice_of("", 0));
}

static void answer(struct query *q, const struct snapshot_diff_req *req)
{
    bool needs_index = req->query != DIFF_DIRECTORIES && req->query != DIFF_SETTINGS;
    struct wire_bin cursor = cursor_take(q, req->cursor);

    if (needs_index &&
        (fsm_counting(q->f) || snapshot_shows_shares(q->f, q->snapshot[OLDER]) != snapshot_shows_shares(q->f, q->snapshot[NEWER]))) {
        q->error = -TC_E_OPNOTSUPP;
    } else if (req->query == DIFF_CHANGES) {
        scan(q, q->snapshot[OLDER]->k, q->snapshot[NEWER]->k, cursor, false);
    } else if (req->query == DIFF_LINKS) {
        scan(q, q->snapshot[NEWER]->k, KEPT_END, cursor, true);
    } else if (req->query == DIFF_SETTINGS) {
        list_settings(q, cursor);
    } else if (req->query == DIFF_DIRECTORIES || req->query == DIFF_FILES) {
        find_inodes(q, req);
    } else {
        q->error = -TC_E_INVAL;
    }
}

int fsm_snapshot_diff(struct fsm *f, const struct snapshot_diff_req *req, struct wire_arena *a, struct snapshot_diff_res *ret)
{
    struct query *q;
    int r;

    if (!ino_is_view(req->older) || !ino_is_view(req->newer) || ino_count(req->older) != ino_count(req->newer) ||
        req->inos.n > DIFF_INOS_MAX)
        return -TC_E_INVAL;
    if (!view_snapshot(f, req->older) || !view_snapshot(f, req->newer))
        return -TC_E_NOENT;
    if (view_snapshot(f, req->older)->k > view_snapshot(f, req->newer)->k)
        return -TC_E_INVAL;
    *ret = (struct snapshot_diff_res){.entries.items = wire_arena_alloc(a, ENTRIES_MAX * sizeof(struct diff_entry))};
    if (!ret->entries.items)
        return -TC_E_LIMIT;
    inode_cache_trim(f);
    q = tc_calloc(1, sizeof(*q));
    q->f = f;
    q->arena = a;
    q->snapshot[OLDER] = view_snapshot(f, req->older);
    q->snapshot[NEWER] = view_snapshot(f, req->newer);
    q->top = ino_count(req->newer);
    q->res = ret;
    q->budget = work_budget();
    answer(q, req);
    r = q->error;
    free(q);
    return io_error_take(f, r);
}
