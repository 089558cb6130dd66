/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What each thread's walk over names found last, and what it is told where another mount changes names meanwhile: the
 * kernel looks a path up name by name, and takes for granted that nothing moved in between (docs/internals/FUSE.md 4). One slot per
 * thread, by its id; of two threads in one slot the later one's walk counts, the other is treated as one that begins.
 * Callers that live in a pid namespace which ours does not see have no id: they share slot 0, and what depends on one
 * thread's memory is left out for them.
 */
#include "fuse/fuse_internal.h"

#include <stdio.h>
#include <sys/stat.h>

#include "client/displaced_dentry.h"
#include "fuse/caller/system_call.h"

/* The end of a walk is not visible. This covers a few symbolic links and the file, each of which may be looked up twice. */
#define RETRY_LOOKUPS 8
#define WAITS_MAX 1000 /* about 10 s in total */

static struct walk *slot_of(const struct fop *op)
{
    return &op->m->walks[(unsigned)op->tid % WALKS_MAX];
}

/* The thread's own: nothing, if the slot was another's. */
static struct walk *walk_of(const struct fop *op)
{
    struct walk *w = slot_of(op);

    if (w->tid != op->tid)
        *w = (struct walk){.tid = op->tid};
    return w;
}

void walk_begin(struct fop *op)
{
    struct walk *w = slot_of(op);

    op->told_gone = op->tid && w->tid == op->tid && w->gone;
    op->after_stand_in = w->tid == op->tid && w->stood_in;
    w->gone = w->stood_in = false;
    w->moving.requests++;
}

/*
 * An inode that the kernel walked to a moment ago, and that is gone: another mount removed its last name. On ESTALE the
 * VFS walks again, once; if that leads to one that goes as well, the thread is told ENOENT, as link() does where it
 * meets a file without names.
 */
int walk_errno(struct fop *op, int status)
{
    if (status != -TC_E_STALE)
        return tc_error_to_errno(status);
    if (op->told_gone)
        return ENOENT;
    walk_of(op)->gone = true;
    op->m->retry_lookups[(unsigned)op->tid % WALKS_MAX] = RETRY_LOOKUPS;
    return ESTALE;
}

int walk_inode_errno(struct fop *op, int status)
{
    return walk_errno(op, status == -TC_E_NOENT && !ino_is_view(op->ino) ? -TC_E_STALE : status);
}

bool walk_is_retry(const struct fop *op)
{
    uint8_t *left = &op->m->retry_lookups[(unsigned)op->tid % WALKS_MAX];

    return *left > 0 && (*left)-- > 0;
}

/*
 * rename() looks up both names, one after the other; if both are one inode, the kernel takes it for two links of one
 * file and does nothing, successfully. When another mount has moved the file in between, that is wrong. So a thread in
 * rename() that finds one inode under two names is told ESTALE, on which the VFS begins the call anew, once, and asks
 * for every name on its way. If it finds one inode again, it gets a stand-in for a file, and is told that a directory is not
 * there. The kernel then sends the rename, and the metadata cluster decides (docs/internals/FUSE.md 4). Calls that make a name fail with
 * whatever its lookup says, and need no such care: what the thread does is asked of the kernel.
 */
enum in_rename { NOT_IN_RENAME, IN_RENAME, IN_EXCHANGE, NOT_KNOWN, RUNNING };

static enum in_rename in_rename(int tid)
{
    switch (system_call_of(tid).kind) {
    case SYSCALL_UNKNOWN:
    case SYSCALL_WORKER:
        return NOT_KNOWN;
    case SYSCALL_RUNNING:
        return RUNNING;
    case SYSCALL_RENAME:
        return IN_RENAME;
    case SYSCALL_EXCHANGE:
        return IN_EXCHANGE;
    default:
        return NOT_IN_RENAME;
    }
}

/* The caller's system call is visible only once it sleeps. */
static bool wait_for_caller(struct fop *op, enum in_rename in)
{
    return in == RUNNING && ++op->waits < WAITS_MAX;
}

/* A thread found @e under a name, and had found the same under another one just before, if @same. Notes whether it renames. */
static enum walk_move has_moved(struct fop *op, struct walk *w, const struct tc_entry *e, bool same)
{
    bool one_name = S_ISDIR(e->attr.mode) || e->attr.nlink == 1;
    enum in_rename in = same || w->again ? in_rename(w->tid) : NOT_IN_RENAME;

    w->last.renames = in == IN_RENAME;
    if (!same || in == NOT_IN_RENAME)
        return MOVE_DENTRY;
    if (wait_for_caller(op, in))
        return MOVE_ASK_LATER;
    if (in >= NOT_KNOWN && !one_name)
        return MOVE_DENTRY;
    /* The name of a hard link may be the source, with which the VFS's only retry begins, so a second ESTALE could reach the caller. */
    if (!w->again || (w->told && one_name))
        return MOVE_WALK_AGAIN;
    if (!S_ISDIR(e->attr.mode))
        return in >= NOT_KNOWN || ino_is_view(e->ino) ? MOVE_DENTRY : MOVE_STAND_IN;
    return w->other.renames && in != IN_EXCHANGE ? MOVE_HIDE : MOVE_DENTRY;
}

/* Its hash; a thread that was told that an inode is gone is in the same walk while it only looks up names. */
void walk_name(struct fop *op, const char *name)
{
    uint64_t hash = 0xcbf29ce484222325;

    for (const char *p = name; *p; p++)
        hash = (hash ^ (uint8_t)*p) * 0x100000001b3;
    op->name_hash = hash;
    if (op->told_gone)
        walk_of(op)->gone = true;
}

/* Makes the next walk send a request before it repeats this lookup, even if it begins in the same directory. This never blocks. */
static void expose_next_walk(const struct fop *op)
{
    (void)fuse_lowlevel_notify_inval_inode(op->m->se, op->node, -1, 0);
}

static void walk_restarted(struct walk *w)
{
    *w = (struct walk){.tid = w->tid, .again = true, .gone = w->gone, .moving = w->moving};
}

/* A walk checks the permissions of each directory that it enters. That shows a new walk, and a dentry that the kernel has moved. */
bool walk_getattr(struct fop *op)
{
    struct walk *w = slot_of(op);

    if (!unseen_rename_getattr(op))
        return false;
    if (w->tid != op->tid)
        return true;
    if (w->told && w->last.parent == op->ino)
        walk_restarted(w);
    if (w->moving.ino == op->node) {
        (void)tc_dentry_given(op->m->client, op->ino, w->moving.parent, "", true);
        w->moving.ino = 0;
    }
    return true;
}

/*
 * A rename that asks for the directory again without having used it has failed to move the dentry, and will not get a third walk. Two
 * lookups in a row belong to one walk, in which the first has revalidated an outdated dentry of that name.
 */
enum walk_move walk_moved_directory(struct fop *op)
{
    struct walk *w = walk_of(op);
    enum in_rename in = in_rename(op->tid);
    bool same = w->moving.ino == op->found && w->moving.renames, repeated = (same && w->moving.requests > 1) || op->after_stand_in;

    if (wait_for_caller(op, in))
        return MOVE_ASK_LATER;
    /* A wrong guess detaches the mounts below the directory, which is acceptable only if it really has moved. */
    if (in >= NOT_KNOWN && tc_dentry_displaced(op->m->client, op->found)) {
        expose_next_walk(op);
        w->stood_in = unseen_rename_lookup(op);
        return w->stood_in ? MOVE_STAND_IN : MOVE_DENTRY;
    }
    w->moving.renames = in == IN_RENAME || in == IN_EXCHANGE;
    w->stood_in = repeated && w->moving.renames;
    if (!same)
        w->moving.requests = 0;
    if (w->moving.renames)
        expose_next_walk(op);
    w->moving.parent = op->ino;
    w->moving.ino = w->stood_in ? 0 : op->found;
    return w->stood_in ? MOVE_STAND_IN : MOVE_DENTRY;
}

enum walk_move walk_step(struct fop *op, int status, const struct tc_entry *e)
{
    struct walk *w = walk_of(op);
    enum walk_move how = MOVE_DENTRY;

    if (w->last.parent != op->ino || w->last.hash != op->name_hash) { /* else the kernel asks once more, having dropped what it had */
        if (w->told)
            walk_restarted(w);
        w->other = w->last;
        w->last.parent = op->ino;
        w->last.hash = op->name_hash;
    }
    w->last.ino = status == 0 ? e->ino : 0;
    w->gone = w->gone && status == 0; /* A walk ends at a missing name, and the next one may be repeated again. */
    if (status == 0 && S_ISDIR(e->attr.mode))
        unseen_rename_refreshed(&op->m->unseen_renames, e->ino);
    if (status == 0)
        how = has_moved(op, w, e, w->other.ino == e->ino);
    if (how == MOVE_WALK_AGAIN) {
        w->again = w->told = true;
        expose_next_walk(op);
    }
    return how;
}

void walk_over(struct fop *op)
{
    *slot_of(op) = (struct walk){0};
}
