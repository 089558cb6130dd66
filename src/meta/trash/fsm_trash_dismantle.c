/* SPDX-License-Identifier: Apache-2.0 */
/*
 * *Dismantles* a directory tree in the trash: converts it from a single trash item into one item for each name (PROTOCOL 14.7).
 *
 * A tree that was deleted whole, or that a restore has rebuilt out of sight (*assembled*), still has directory entries, and these count as
 * hard links. That is harmless only while none of its files has a name outside it. Where that would no longer hold, the tree is deleted
 * entry by entry, as rm -r would have done it, and consists of ordinary trash items from then on.
 *
 *   deleted whole ── one of its files is about to get a name outside ──┐
 *                                                                      ├──► dismantling ──► deleted entry by entry
 *   assembling ───── a quota refuses it, or its client has gone ───────┘
 *
 * Assembling and dismantling take many log entries, so a row, the *mark*, tracks the tree meanwhile. This file stores the marks of both.
 * The restore requests that need the work perform its steps, and the leader dismantles any marked tree on which no client has worked for a
 * minute.
 */
#include "meta/trash/trash_int.h"

#include "namespace/trash_rule.h"

#define ABANDONED_NS (60 * NS_PER_S) /* longer than a failover interrupts a client */
#define ITEM_KEEP_SECONDS 3600u      /* An item must not expire before its directory has been deleted too. */

/* ---- the mark ---- */

enum tree_state trash_mark_get(struct fsm *f, uint64_t top, struct tree_mark *ret)
{
    struct kv_value row = {0};
    struct rowget g;

    *ret = (struct tree_mark){0};
    if (fsm_level(f) < LEVEL_SAFEGUARDS || row_get(f, key_trash(TRASH_MARKS, top, 0), &row) < 0)
        return TREE_AT_REST;
    g = rowget_of(value_slice(&row));
    (void)get_u8(&g);
    ret->state = get_u8(&g);
    ret->removed = get_u64(&g);
    ret->stepped = get_u64(&g);
    ret->refused = get_u64(&g);
    ret->at = g.p < g.end ? get_u64(&g) : 0;
    kv_value_free(&row);
    if (g.bad)
        io_fail(f, -TC_E_DAMAGED);
    return ret->state;
}

void trash_mark_put(struct fsm *f, uint64_t top, const struct tree_mark *mark)
{
    uint8_t row[2 + 4 * 8];
    struct rowbuf b = {row, row + sizeof(row), false};

    ASSERT(mark->state == TREE_ASSEMBLING || mark->state == TREE_DISMANTLING);
    if (fsm_level(f) < LEVEL_SAFEGUARDS)
        return;
    put_u8(&b, FSM_FORMAT_VERSION);
    put_u8(&b, (uint8_t)mark->state);
    put_u64(&b, mark->removed);
    put_u64(&b, mark->stepped);
    put_u64(&b, mark->refused);
    if (mark->at)
        put_u64(&b, mark->at);
    row_put(f, key_trash(TRASH_MARKS, top, 0), row, (size_t)(b.p - row));
}

void trash_mark_drop(struct fsm *f, uint64_t top)
{
    if (trash_state_of(f, top) != TREE_AT_REST)
        row_del(f, key_trash(TRASH_MARKS, top, 0));
}

enum tree_state trash_state_of(struct fsm *f, uint64_t top)
{
    struct tree_mark mark;

    return trash_mark_get(f, top, &mark);
}

struct inode *trash_top_of(struct fsm *f, uint64_t ino)
{
    const struct inode *dir = fsm_level(f) >= LEVEL_SAFEGUARDS ? fsm_inode_get(f, ino) : NULL;
    const struct inode *top = dir && S_ISDIR(dir->mode) ? dir_top(f, dir) : NULL;

    if (!top || top->ino == INO_ROOT)
        return NULL;
    return inode_is(top, STANDING_TRASHED_TREE) || top->size ? fsm_inode_get(f, top->ino) : NULL;
}

/* ---- one step ---- */

/* The first entry of @dir from *@cookie on, or NULL. The name is copied to @room. */
static struct inode *entry_next(struct fsm *f, const struct inode *dir, uint64_t *cookie, char *room, struct wire_str *ret_name)
{
    struct row_bounds bounds;
    struct kv_iter *it = range_from(f, &bounds, key_u64x2(TAB_DENTRY, dir->ino, *cookie));
    struct inode *in = NULL;

    ASSERT(f->has_pending);
    for (; !in && kv_iter_valid(it); kv_iter_next(it)) {
        struct kv_value row = {0};
        struct wire_str name;
        uint32_t mode;
        uint64_t ino;

        *cookie = key_get_u64(kv_iter_key(it), 9);
        /* The iterator still shows the rows that this step has deleted. */
        if (row_get(f, key_u64x2(TAB_DENTRY, dir->ino, *cookie), &row) == 0 && dslot_decode(value_slice(&row), &ino, &mode, &name) &&
            name.n <= NAME_LEN_MAX) {
            *ret_name = (struct wire_str){memcpy(room, name.p, name.n), name.n};
            in = fsm_inode_get(f, ino);
        }
        kv_value_free(&row);
    }
    row_iter_end(f, it);
    return in;
}

static void entry_delete(struct fsm *f, const struct dentry *e, struct inode *in, uint64_t removed)
{
    const bool hot = journal_name_parse(e->name, in->mode).kind == JOURNAL_ROLLBACK; /* No commit has deleted it. */
    const struct inode *top = in->took_private ? dir_top(f, e->dir) : NULL; /* The mark may be from an assembly that was completed. */

    trash_added(in); /* A directory comes back with the mtime that it has now. */
    dentry_remove(f, e, in, &(struct deletion){.min_keep = ITEM_KEEP_SECONDS, .earlier = removed, .hot_journal = hot,
                                               .was_private = top && top->took_private});
    inode_touch(f, e->dir);
    effect_add(f, FSM_LINKS_CHANGED, in->ino, 0);
}

/* A journal is restored only if it was deleted after its database (PROTOCOL 14.4). */
static void database_delete(struct fsm *f, struct inode *dir, struct journal_name journal, uint64_t removed)
{
    const bool known = journal.kind == JOURNAL_ROLLBACK || fsm_level(f) >= LEVEL_EVIDENCE;
    const struct wire_str database = known ? journal.database : (struct wire_str){0};
    struct dslot slot;
    struct inode *in = database.n && dslot_find(f, dir->ino, database, &slot) == 0 && slot.found ? fsm_inode_get(f, slot.ino) : NULL;

    if (in && !S_ISDIR(in->mode))
        entry_delete(f, &(struct dentry){.dir = dir, .cookie = slot.cookie, .name = database}, in, removed);
}

/* A client that still has a delegation in the tree may have acknowledged changes there. The effect makes the leader recall it. */
static bool is_delegated(struct fsm *f, const struct inode *dir)
{
    if (lease_check(f, dir, 0) == 0)
        return false;
    effect_add(f, FSM_LINKS_CHANGED, dir->ino, 0);
    return true;
}

/* The directory at which the last step ended, if that is still in the tree. */
static struct inode *resume_dir(struct fsm *f, struct inode *top, const struct tree_mark *mark)
{
    struct inode *dir = mark->at ? fsm_inode_get(f, mark->at) : NULL;

    return dir && dir->nlink && trash_top_of(f, dir->ino) == top ? dir : top;
}

/*
 * Deletes entries below @top, depth first, and returns whether it has made progress. From LEVEL_POSIX, entering a directory counts like a
 * deletion, and the next step continues where this one has ended.
 */
static bool entries_delete(struct fsm *f, struct inode *top, struct tree_mark *mark)
{
    const bool resumes = fsm_level(f) >= LEVEL_POSIX;
    struct inode *dir = resume_dir(f, top, mark);
    uint64_t *cookies = tc_calloc(1, sizeof(*cookies)); /* the position in each directory from the highest so far down to @dir */
    uint32_t n = 0, depth = 0;

    while (n < trash_step_names(f) && top->size && !f->io_error) {
        char room[NAME_LEN_MAX];
        struct wire_str name = {0};
        struct inode *in = dir && dir->size ? entry_next(f, dir, &cookies[depth], room, &name) : NULL;

        if (!dir || (dir->size && !in)) {
            io_fail(f, -TC_E_DAMAGED);
        } else if (!in) {
            dir = dir_above(f, dir, ANCESTRY_FORMER);
            if (depth)
                depth--;
            else
                cookies[0] = 0;
        } else if ((resumes && is_delegated(f, dir)) || (S_ISDIR(in->mode) && is_delegated(f, in))) {
            break;
        } else if (S_ISDIR(in->mode) && in->size) {
            dir = in;
            cookies = tc_realloc(cookies, (++depth + 1) * sizeof(*cookies));
            cookies[depth] = 0;
            n += resumes;
        } else {
            database_delete(f, dir, journal_name_parse(name, in->mode), mark->removed);
            entry_delete(f, &(struct dentry){.dir = dir, .cookie = cookies[depth]++, .name = name}, in, mark->removed);
            n++;
        }
    }
    free(cookies);
    mark->at = resumes && dir ? dir->ino : 0;
    return n > 0;
}

/* The trash item of @top stays, and leads to an ordinary deleted directory from now on. */
static void top_delete(struct fsm *f, struct inode *top)
{
    ASSERT(top->size == 0);
    if (top->nlink) {
        top->nlink = 0;
        trash_quota_save(f, top->ino);
        quota_lost(f, top);
        if (top->parent == INO_ROOT) /* Below LEVEL_RETENTION that stood for any directory, so it must not grant access (14.6). */
            top->parent = 0;
    }
    trash_added(top);
    inode_touch(f, top);
    effect_add(f, FSM_LINKS_CHANGED, top->ino, 0);
    row_del(f, key_trash(TRASH_MARKS, top->ino, 0));
}

static int step(struct fsm *f, struct inode *top, struct tree_mark *mark)
{
    if (!trash_parts_stay(f, top)) {
        pending_begin(f); /* until usage_finish() */
        if (is_delegated(f, top) || (top->size && !entries_delete(f, top, mark)))
            return -TC_E_LEASE_CONFLICT;
        if (top->size == 0) {
            top_delete(f, top);
            return 0;
        }
    }
    mark->state = TREE_DISMANTLING;
    trash_mark_put(f, top->ino, mark);
    return 0;
}

int trash_dismantle(struct fsm *f, struct inode *top, uint64_t refused)
{
    struct tree_mark mark;

    ASSERT(fsm_level(f) >= LEVEL_SAFEGUARDS);
    if (trash_mark_get(f, top->ino, &mark) == TREE_AT_REST)
        mark.removed = top->ctime; /* The deletion set that time. */
    mark.stepped = f->now;
    mark.refused = refused ? refused : mark.refused;
    return step(f, top, &mark);
}

/* ---- abandoned work ---- */

static bool is_abandoned(const struct fsm *f, const struct tree_mark *mark, uint64_t now)
{
    return mark->stepped + ABANDONED_NS <= now || time_is_void(f, mark->stepped);
}

void trash_dismantle_abandoned(struct fsm *f, uint64_t ino)
{
    struct tree_mark mark;
    struct inode *top;

    trash_cache_trim(f);
    top = fsm_inode_get(f, ino);
    if (trash_mark_get(f, ino, &mark) == TREE_AT_REST || !is_abandoned(f, &mark, f->now))
        return;
    if (top && top->trash.names)
        (void)step(f, top, &mark); /* After a conflict, the leader proposes it again. */
    else
        trash_mark_drop(f, ino); /* The tree has expired. */
}

uint64_t fsm_trash_abandoned(struct fsm *f, uint64_t now)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_trash(TRASH_MARKS, 0, 0), key_trash(TRASH_MARKS, UINT64_MAX, 0));
    uint64_t found = 0;

    for (; !found && kv_iter_valid(it); kv_iter_next(it)) {
        uint64_t top = key_get_u64(kv_iter_key(it), 2);
        struct tree_mark mark;

        if (trash_mark_get(f, top, &mark) != TREE_AT_REST && is_abandoned(f, &mark, now))
            found = top;
    }
    row_iter_end(f, it);
    f->io_error = 0;
    return found;
}
