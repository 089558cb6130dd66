/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Locks the files of write-once directories (PROTOCOL 21.4). A file enters a replicated queue when it gets a name or a write lease there.
 * When its item is due, it is locked, or queued again if it has changed meanwhile. The item of a directory queues its entries, a few at a
 * time, which covers files that were there before and trees that return from the trash. Nothing else is ever scanned.
 *
 * From LEVEL_POSIX, the same queue gives a bucket's default retention to the files that did not arrive as uploads.
 *
 * The queue is sorted by due time on the lock horizon, which a wrong clock does not move, and items leave it only at the front.
 */
#include "meta/fsm/standing.h"
#include "meta/retention/retention_int.h"
#include "meta/versions/protected_tree.h"
#include "meta/versions/versions.h"

#define SCAN_MAX 64U               /* entries of a directory for each item */
#define RETRY_NS (10 * NS_PER_S)   /* after a lease or a recovery was in the way */
#define DUE_MAX_NS (2 * WRITE_ONCE_IDLE_MAX_S * NS_PER_S) /* An item that is due even later is from before a reset of the clock. */

/* The value of an item, and inode.lock_queued. The item of a directory has the cookie at which to continue instead. */
enum { QUEUED_FILE = 1, QUEUED_LINKED = 2, QUEUED_DIRECTORY = FSM_COOKIE_MIN };

static struct key item_key(uint64_t due, uint64_t ino)
{
    return key_u64x2(TAB_RETENTION, MAX(due, (uint64_t)RETENTION_ROW_QUEUE), ino);
}

static void item_count(struct fsm *f, uint64_t value, int sign)
{
    if (value >= QUEUED_DIRECTORY)
        return;
    count_add(&f->retention->queued, sign, 1);
    count_add(&f->retention->blocked, sign, value == QUEUED_LINKED);
    retention_save(f);
}

static void item_put(struct fsm *f, uint64_t due, uint64_t ino, uint64_t value)
{
    words_put(f, item_key(due, ino), (uint64_t *const[]){&value}, 1);
    item_count(f, value, 1);
    f->retention->queue_from = MIN(f->retention->queue_from, due);
}

static void file_queue(struct fsm *f, struct inode *in, uint64_t wait_ns, uint64_t value)
{
    in->lock_queued = value;
    inode_dirty(f, in);
    item_put(f, fsm_lock_horizon(f) + wait_ns, in->ino, value);
}

static bool queue_is_used(const struct fsm *f)
{
    return f->retention->write_once_used || fsm_level(f) >= LEVEL_POSIX;
}

/* Returns @root if it locks new files, and otherwise NULL. */
static const struct inode *if_locking(const struct fsm *f, const struct inode *root)
{
    return root && (root->lock & RETAIN_MODES) && ((root->lock & RETAIN_WRITE_ONCE) || fsm_level(f) >= LEVEL_POSIX) ? root : NULL;
}

static uint64_t idle_ns_of(const struct inode *root)
{
    return (root->lock & RETAIN_WRITE_ONCE ? root->lock_idle : WRITE_ONCE_IDLE_S) * NS_PER_S;
}

/* Below LEVEL_POSIX, a file whose retention has ended is not locked again until it changes. */
static bool has_retention(const struct fsm *f, const struct inode *in)
{
    return fsm_level(f) >= LEVEL_POSIX && !in->version ? retention_is_running(f, retention_of(in)) : in->retain_until;
}

static void enqueue(struct fsm *f, struct inode *in, uint64_t wait_ns)
{
    if (S_ISDIR(in->mode) && in->size)
        item_put(f, fsm_lock_horizon(f), in->ino, QUEUED_DIRECTORY);
    else if (S_ISREG(in->mode) && !in->lock_queued && !in->version && !has_retention(f, in))
        file_queue(f, in, wait_ns, QUEUED_FILE);
}

/* A tree that is restored or cloned gets its name before it leaves the trash, so only its parent shows where it is. */
static const struct inode *tree_around(struct fsm *f, const struct inode *in)
{
    return inode_is(in, STANDING_TRASHED_TREE) ? protected_root(f, dir_above(f, in, ANCESTRY_TREES)) : lock_tree_of(f, in);
}

void write_once_note(struct fsm *f, struct inode *in)
{
    const struct inode *root;

    if (in->version)
        return;
    lock_forget(f, in);
    if (f->res && f->res->type == MSG_VERSIONING) /* That entry sets the lock itself. */
        return;
    root = queue_is_used(f) && !in->lock_queued ? if_locking(f, tree_around(f, in)) : NULL;
    if (root) /* The margin spares a second visit to a file that is written right away. */
        enqueue(f, in, idle_ns_of(root) + idle_ns_of(root) / 16);
}

/* A gateway, whose users have names, only moves what it has created for them or what their role covers. */
int write_once_move_check(struct fsm *f, const struct inode *in, const struct inode *from, const struct inode *to,
                          const struct deleter *by)
{
    const struct inode *root;

    if (!queue_is_used(f) || !in || !by || by->user.n || by->uid == 0 || by->uid == in->uid)
        return 0;
    root = if_locking(f, protected_root(f, to));
    return root && root != protected_root(f, from) ? -TC_E_XDEV : 0;
}

/* ---- the front of the queue ---- */

/* Call this before the entry has queued anything, because an iterator would not see that. */
static struct kv_iter *queue_open(struct fsm *f, struct row_bounds *bounds)
{
    struct kv_iter *it = row_iter(f, bounds, item_key(f->retention->queue_from, 0), item_key(UINT64_MAX, UINT64_MAX));

    if (kv_iter_error(it) == 0)
        f->retention->queue_from = kv_iter_valid(it) ? key_get_u64(kv_iter_key(it), 1) : UINT64_MAX;
    return it;
}

static bool is_due(uint64_t due, uint64_t horizon)
{
    return due <= horizon || (due != UINT64_MAX && due - horizon > DUE_MAX_NS);
}

void fsm_write_once_due(struct fsm *f, uint64_t horizon, uint32_t max, struct cmd_write_once *out)
{
    struct row_bounds bounds;
    struct kv_iter *it;

    if (!queue_is_used(f) || !is_due(f->retention->queue_from, horizon))
        return;
    it = queue_open(f, &bounds);
    for (; out->inos.n < max && kv_iter_valid(it) && is_due(key_get_u64(kv_iter_key(it), 1), horizon); kv_iter_next(it)) {
        const uint64_t ino = key_get_u64(kv_iter_key(it), 9);
        bool repeated = false; /* A directory can have several items. */

        for (uint32_t i = 0; i < out->inos.n; i++)
            repeated = repeated || out->inos.items[i] == ino;
        if (repeated)
            break;
        out->dues.items[out->dues.n++] = key_get_u64(kv_iter_key(it), 1);
        out->inos.items[out->inos.n++] = ino;
    }
    row_iter_end(f, it);
    f->io_error = 0;
}

/* The rest of the directory goes behind the entries that this step has queued. */
static void directory_visit(struct fsm *f, const struct inode *dir, uint64_t cookie)
{
    struct row_bounds bounds;
    struct kv_iter *it = range_from(f, &bounds, key_u64x2(TAB_DENTRY, dir->ino, cookie));

    for (unsigned n = 0; n < SCAN_MAX && kv_iter_valid(it); kv_iter_next(it), n++) {
        struct wire_str name;
        struct inode *in;
        uint32_t mode;
        uint64_t ino;

        in = dslot_decode(kv_iter_value(it), &ino, &mode, &name) ? fsm_inode_get(f, ino) : NULL;
        if (in)
            enqueue(f, in, 0);
    }
    if (kv_iter_valid(it)) {
        const uint64_t due = fsm_lock_horizon(f) + 1, other = row_get_u64(f, item_key(due, dir->ino));

        item_put(f, due, dir->ino, MIN(key_get_u64(kv_iter_key(it), 9), other ? other : UINT64_MAX));
    }
    row_iter_end(f, it);
}

/* A file with hard links is counted in only one of its directories, so this looks at all of them. */
static const struct inode *root_of_file(struct fsm *f, const struct inode *in)
{
    const struct inode *root = if_locking(f, lock_tree_of(f, in));
    struct row_bounds bounds;
    struct kv_iter *it;

    if (root || in->nlink <= 1)
        return root;
    it = row_iter(f, &bounds, key_u64(TAB_NAMES, in->ino), key_u64(TAB_NAMES, in->ino + 1));
    for (unsigned n = 0; !root && n < SCAN_MAX && kv_iter_valid(it); kv_iter_next(it), n++)
        root = if_locking(f, protected_root(f, fsm_inode_get(f, key_get_u64(kv_iter_key(it), 9))));
    row_iter_end(f, it);
    return root;
}

static void file_visit(struct fsm *f, struct inode *in)
{
    const struct inode *root = root_of_file(f, in);
    const uint64_t unchanged_ns = in->ctime <= f->now ? f->now - in->ctime : UINT64_MAX;
    uint64_t idle_ns;
    int r;

    in->lock_queued = 0;
    inode_dirty(f, in);
    if (!root || has_retention(f, in))
        return;
    idle_ns = idle_ns_of(root);
    r = lock_admit(f, root, in);
    if (r == -TC_E_MLINK)
        file_queue(f, in, idle_ns, QUEUED_LINKED);
    else if (unchanged_ns < idle_ns)
        file_queue(f, in, MAX(idle_ns - unchanged_ns, NS_PER_S), QUEUED_FILE);
    else if (r < 0)
        file_queue(f, in, MIN(idle_ns, RETRY_NS), QUEUED_FILE);
    else if (!root->versioning || version_adopt_file(f, fsm_inode_get(f, root->ino), in))
        lock_store(f, in, retention_default(f, root), in->lock & RETAIN_LEGAL_HOLD);
}

int op_write_once(struct fsm *f, const struct cmd_write_once *cmd)
{
    struct row_bounds bounds;

    if (fsm_level(f) < LEVEL_BOUNDED || cmd->dues.n != cmd->inos.n)
        return -TC_E_BAD_MESSAGE;
    row_iter_end(f, queue_open(f, &bounds)); /* A follower that becomes the leader must not pass over all earlier items. */
    pending_begin(f);                        /* until usage_finish() */
    for (uint32_t i = 0; i < cmd->inos.n; i++) {
        const struct key key = item_key(cmd->dues.items[i], cmd->inos.items[i]);
        const uint64_t value = row_get_u64(f, key);
        struct inode *in = fsm_inode_get(f, cmd->inos.items[i]);

        if (!value)
            continue;
        row_del(f, key);
        item_count(f, value, -1);
        if (in && S_ISREG(in->mode))
            file_visit(f, in);
        else if (in && if_locking(f, lock_tree_of(f, in)))
            directory_visit(f, in, value);
    }
    return 0;
}
