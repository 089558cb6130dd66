/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Clones a whole directory tree in the state machine (PROTOCOL 16.8). It copies a snapshot of the source, one work budget at a time,
 * into a directory that nobody can see. The client repeats CLONE_TREE until the copy is complete.
 *
 *   started ──step by step──► complete ──restored like any trash entry──► visible
 *      └─────────────────────────┴── dropped, or no step for two minutes ──► orphan ──► reclaimed
 *
 * The new directory is an entry in the trash of its future parent. The tree therefore appears completely or not at all, and an abandoned
 * one expires by itself. A snapshot that is taken for this purpose has no name, and is deleted when the work ends.
 *
 * The progress is kept in rows under the new directory's number: the snapshot, the directories that remain to be filled, and the
 * hard-linked files that have been cloned so far. The last two are a queue, because new directories get higher numbers. From LEVEL_BOUNDED,
 * the snapshot's row records where that queue starts, so that no step passes over the tombstones of the earlier ones.
 *
 * A user other than root must own both the source and the future parent. Files share their blocks with the source, and inode_cloned(),
 * which clones one inode, also serves to restore a file from a snapshot. If an entry cannot be cloned, the reply names it.
 */
#include "meta/class/class.h"
#include "meta/clone/clone_int.h"

#define STEP_NAMES 256u               /* the most directory entries per log entry, and the only limit below LEVEL_BOUNDED */
#define NAME_ROWS 8u                  /* that cloning one entry typically reads and writes */
#define BEGUN_NS (120 * NS_PER_S)     /* An unfinished clone expires after this long without a step. */
#define XATTR_BYTES_A_NAME 4096u

enum { ROW_SNAPSHOT, ROW_TO_FILL, ROW_LINKED };

struct cloning {
    struct inode *root;
    const struct snapshot *snapshot;
    uint32_t left; /* the directory entries that this step may still clone */
    bool bounded;  /* It also ends at the budget. */
    struct work_budget budget;
    struct clone_tree_res res;
};

static bool step_continues(const struct cloning *w)
{
    return w->left && (!w->bounded || work_left(&w->budget));
}

static struct key work_key(const struct inode *root, uint64_t kind, uint64_t ino)
{
    return key_trash(TRASH_CLONES, root->ino, kind << 62 | ino);
}

static void work_put(struct fsm *f, struct key k, uint64_t a, uint64_t b)
{
    uint8_t row[16];
    struct rowbuf buf = {row, row + sizeof(row), false};

    put_u64(&buf, a);
    put_u64(&buf, b);
    row_put(f, k, row, sizeof(row));
}

static struct snapshot *snapshot_of(struct fsm *f, const struct inode *root)
{
    return snapshot_live(f, (uint32_t)row_get_u64(f, work_key(root, ROW_SNAPSHOT, 0)));
}

static struct key queue_start(struct fsm *f, const struct inode *root)
{
    struct kv_value row = {0};
    uint64_t start = 0;

    if (row_get(f, work_key(root, ROW_SNAPSHOT, 0), &row) == 0) {
        struct rowget g = rowget_of(value_slice(&row));

        (void)get_u64(&g);
        start = get_u64(&g);
    }
    kv_value_free(&row);
    return start ? key_trash(TRASH_CLONES, root->ino, start) : work_key(root, ROW_TO_FILL, 0);
}

/* Records that the queue has no row before @key. */
static void queue_advance(struct fsm *f, const struct inode *root, struct slice key)
{
    struct key row = work_key(root, ROW_SNAPSHOT, 0);

    if (fsm_level(f) >= LEVEL_BOUNDED)
        work_put(f, row, row_get_u64(f, row), key_get_u64(key, 10));
}

bool clone_tree_begun(struct fsm *f, const struct inode *root)
{
    return S_ISDIR(root->mode) && fsm_clones_on(f) && row_get_u64(f, work_key(root, ROW_SNAPSHOT, 0));
}

void clone_tree_end(struct fsm *f, const struct inode *root, uint32_t *left)
{
    struct row_bounds bounds;
    struct snapshot *s;
    struct kv_iter *it;

    if (!clone_tree_begun(f, root))
        return;
    it = row_iter(f, &bounds, queue_start(f, root), key_trash(TRASH_CLONES, root->ino + 1, 0));
    for (; *left && kv_iter_valid(it); kv_iter_next(it), --*left) {
        kv_batch_del(f->batch, kv_iter_key(it));
        if (*left == 1)
            queue_advance(f, root, kv_iter_key(it));
    }
    row_iter_end(f, it);
    if (!*left)
        return;
    s = snapshot_of(f, root);
    if (s && !s->name_len)
        snapshot_end(f, s);
    row_del(f, work_key(root, ROW_SNAPSHOT, 0));
}

/* ---- one directory entry ---- */

/* Creates an inode like @from, which is in a snapshot, but without a name or file data. */
static struct inode *inode_like(struct fsm *f, const struct inode *from)
{
    struct inode *in = inode_new_like(f, from, 0);
    struct kv_value target = {0};

    in->btime = f->now;
    in->rdev = from->rdev;
    if (S_ISLNK(in->mode) && row_get(f, key_u64(TAB_TARGET, from->ino), &target) == 0) {
        row_put(f, key_u64(TAB_TARGET, in->ino), target.data, target.len);
        in->size = from->size;
    }
    kv_value_free(&target);
    return in;
}

void inode_share_data(struct fsm *f, struct inode *clone, const struct inode *from, struct inode *state)
{
    clone->epoch++;
    base_set(f, clone, state, from->size);
    clone->base.blocks = from->blocks + from->base.blocks;
}

struct inode *inode_cloned(struct fsm *f, const struct inode *from, enum state_use use, struct work_budget *budget)
{
    struct inode *state = NULL, *in;

    if (S_ISREG(from->mode) && from->size) {
        state = state_keep(f, ino_count(from->ino), from, use, budget, NULL);
        if (!state)
            return NULL;
    }
    in = inode_like(f, from);
    if (state)
        inode_share_data(f, in, from, state);
    return in;
}

/* Returns NULL, and changes nothing, if the data cannot be shared. */
static struct inode *inode_clone(struct fsm *f, struct cloning *w, const struct inode *from)
{
    struct inode *in = inode_cloned(f, from, STATE_TREE, &w->budget);

    if (!in)
        return NULL;
    w->res.bytes += S_ISREG(in->mode) ? in->size : 0;
    if (S_ISDIR(in->mode))
        work_put(f, work_key(w->root, ROW_TO_FILL, in->ino), ino_count(from->ino), 0);
    else if (from->nlink > 1)
        work_put(f, work_key(w->root, ROW_LINKED, ino_count(from->ino)), in->ino, 0);
    w->res.dirs += S_ISDIR(in->mode);
    w->res.files += !S_ISDIR(in->mode);
    w->left -= MIN(w->left, from->xattr_bytes / XATTR_BYTES_A_NAME);
    work_spend(&w->budget, WORK_ITERATORS, from->xattrs ? 2 : 0);
    work_spend(&w->budget, WORK_ROWS, 3 * (uint64_t)from->xattrs);
    return in;
}

static int name_clone(struct fsm *f, struct cloning *w, struct inode *dir, struct wire_str name, uint64_t ino)
{
    struct inode room, *in;
    const struct inode *from;
    struct dslot slot;
    uint64_t linked;

    if (ino_share(ino))
        return -TC_E_XDEV; /* Snapshots omit shares. */
    work_spend(&w->budget, WORK_ITERATORS, 4); /* The inodes come in the order of their names' hashes, so most reads miss the cache. */
    work_spend(&w->budget, WORK_ROWS, NAME_ROWS);
    from = inode_peek(f, view_ino(w->snapshot->slot, ino), &room);
    if (!from || dslot_find(f, dir->ino, name, &slot) < 0 || slot.found)
        return -TC_E_DAMAGED;
    linked = !S_ISDIR(from->mode) && from->nlink > 1 ? row_get_u64(f, work_key(w->root, ROW_LINKED, ino)) : 0;
    in = linked ? fsm_inode_get(f, linked) : inode_clone(f, w, from);
    if (!in)
        return -TC_E_LIMIT;
    w->res.coded += !linked && S_ISREG(in->mode) && class_forbids_clone_into(f, w->root, ino, in->size);
    name_put(f, dir, slot.cookie, name, in);
    return 0;
}

/* ---- one log entry ---- */

static void stuck(struct fsm *f, struct cloning *w, int status, uint64_t dir, struct wire_str name)
{
    char *path = wire_arena_alloc(&f->arena, name.n);

    ASSERT(path);
    memcpy(path, name.p, name.n);
    w->res.status = tc_error_to_wire(status);
    w->res.dir = dir;
    w->res.name = (struct wire_str){path, name.n};
    w->left = 0;
}

/* Returns whether there is another slot. Below LEVEL_BOUNDED, those that are newer than the snapshot do not count and cannot end a step. */
static bool slot_follows(const struct cloning *w, struct kv_iter *it)
{
    while (!w->bounded && kv_iter_valid(it) && kv_iter_value(it).len == 0)
        kv_iter_next(it);
    return kv_iter_valid(it);
}

/* Clones the entries of @from that follow @cookie into @dir. Returns the last cookie that is done, or 0 if all are. */
static uint64_t dir_fill(struct fsm *f, struct cloning *w, struct inode *dir, uint64_t from, uint64_t cookie)
{
    uint64_t view = view_ino(w->snapshot->slot, from), ino;
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_u64x2(TAB_DENTRY, view, cookie + 1), key_u64x2(TAB_DENTRY, view, UINT64_MAX));
    struct wire_str name;
    uint32_t mode;

    for (; slot_follows(w, it) && step_continues(w); kv_iter_next(it)) {
        int r;

        w->left -= kv_iter_value(it).len > 0;
        work_spend(&w->budget, WORK_ROWS, 3);
        r = dslot_decode(kv_iter_value(it), &ino, &mode, &name) ? name_clone(f, w, dir, name, ino) : 0;
        if (r < 0) {
            stuck(f, w, r, from, name);
            break;
        }
        cookie = key_get_u64(kv_iter_key(it), 9);
    }
    cookie = kv_iter_valid(it) ? MAX(cookie, 1u) : 0;
    row_iter_end(f, it);
    return cookie;
}

/* Returns false if the tree was already complete. */
static bool tree_fill(struct fsm *f, struct cloning *w)
{
    struct row_bounds bounds;
    struct key start = queue_start(f, w->root), end = work_key(w->root, ROW_LINKED, 0);
    struct kv_iter *it = row_iter(f, &bounds, slice_cmp(key_slice(&start), key_slice(&end)) < 0 ? start : end, end);
    bool any = kv_iter_valid(it);

    pending_begin(f); /* until usage_finish() */
    if (any)
        queue_advance(f, w->root, kv_iter_key(it));
    for (; step_continues(w) && kv_iter_valid(it) && !f->io_error; kv_iter_next(it)) {
        struct inode *dir = fsm_inode_get(f, ino_count(key_get_u64(kv_iter_key(it), 10)));
        struct rowget g = rowget_of(kv_iter_value(it));
        uint64_t from = get_u64(&g), cookie = get_u64(&g);

        if (!dir || g.bad) {
            io_fail(f, -TC_E_DAMAGED);
            break;
        }
        cookie = dir_fill(f, w, dir, from, cookie);
        if (cookie)
            work_put(f, work_key(w->root, ROW_TO_FILL, dir->ino), from, cookie);
        else
            row_del(f, work_key(w->root, ROW_TO_FILL, dir->ino));
        w->left -= w->left > 0;
        work_spend(&w->budget, WORK_ITERATORS, 3);
        work_spend(&w->budget, WORK_ROWS, 4);
    }
    row_iter_end(f, it);
    return any;
}

static int step(struct fsm *f, const struct clone_tree_req *req)
{
    struct cloning w = {.left = STEP_NAMES, .bounded = fsm_level(f) >= LEVEL_BOUNDED, .budget = work_budget_exact(),
                        .res = {.id = req->id}};
    struct kv_value row = {0};
    struct fsm_trash t;
    int r = trash_get(f, req->to, req->id, &row, &t);

    for (unsigned i = 0; i < STEP_NAMES / 8; i++)
        inode_cache_trim(f); /* Make room for the inodes that this step loads. */
    w.root = r == 0 ? fsm_inode_get(f, t.ino) : NULL;
    w.snapshot = w.root ? snapshot_of(f, w.root) : NULL;
    if (w.snapshot) {
        row_del(f, key_trash(TRASH_TIMES, t.until, t.id));
        t.until = f->now + BEGUN_NS;
        trash_put(f, &t);
        w.res.more = tree_fill(f, &w);
        if (!w.res.more) {
            w.left = TRASH_PAIRS_MAX;
            clone_tree_end(f, w.root, &w.left);
            w.res.more = w.left == 0;
        }
        fsm_reply(f, &clone_tree_res_schema, &w.res);
    }
    kv_value_free(&row);
    return w.snapshot ? 0 : -TC_E_STALE;
}

static int begin_check(struct fsm *f, const struct clone_tree_req *req, const struct inode *from, const struct inode *to)
{
    if (!from || !to)
        return -TC_E_STALE;
    if (!S_ISDIR(from->mode) || !S_ISDIR(to->mode))
        return -TC_E_NOTDIR;
    if (ino_share(to->ino) || (!ino_is_view(from->ino) && ino_share(from->ino)))
        return -TC_E_XDEV;
    if (to->nlink == 0 || trash_contains(f, to))
        return -TC_E_NOENT;
    if (req->uid && (from->uid != req->uid || to->uid != req->uid))
        return -TC_E_PERM;
    return name_check(req->name);
}

static int begin(struct fsm *f, const struct clone_tree_req *req)
{
    struct inode *to = fsm_inode_get(f, req->to), room, *root;
    const struct snapshot *s = ino_is_view(req->from) ? view_snapshot(f, req->from) : NULL;
    const struct inode *from = inode_peek(f, req->from, &room);
    struct clone_tree_res res = {.more = true, .dirs = 1};
    int r = begin_check(f, req, from, to);

    if (r == 0 && !s)
        r = snapshot_make(f, from, wire_str_of(""), false, UINT64_C(1) + req->uid);
    if (r < 0)
        return r;
    s = s ? s : snapshot_live(f, fsm_snapshots_made(f));
    root = inode_like(f, from);
    class_name_deleted(f, root, to); /* Its files have their future class from the start. */
    res.id = trash_tree(f, to, req->name, root, f->now + BEGUN_NS, NULL);
    trash_added(to); /* The clone is not part of any run of deletions in that directory. */
    work_put(f, work_key(root, ROW_SNAPSHOT, 0), s->k, 0);
    work_put(f, work_key(root, ROW_TO_FILL, root->ino), ino_count(from->ino), 0);
    fsm_reply(f, &clone_tree_res_schema, &res);
    return 0;
}

int op_clone_tree(struct fsm *f, const struct clone_tree_req *req)
{
    if (!fsm_clones_on(f))
        return -TC_E_VERSION;
    return req->id ? step(f, req) : begin(f, req);
}
