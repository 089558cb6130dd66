/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The handler for FUSE LOOKUP, which also settles the races between the kernel's path walks and other clients (docs/internals/FUSE.md 4).
 * It passes on the special lookups: "." and ".." to file_handles.c, the overlong names of size probes to size_update.c, and the entries of
 * a snapshot directory to snapshot_nodes.c. A reply waits until the kernel's size of a file that is being read has been updated.
 *
 * The kernel repeats a walk only once after ESTALE. A file that the second walk finds is therefore held open until its OPEN or for 5 s, so
 * that the caller can still use it if another client deletes that one too.
 *
 * A rename between directories holds the lock that the kernel needs to move a dentry, so it cannot look up a directory that another client
 * has moved. Its second walk gets a stand-in: an uncacheable node that the kernel takes for a new directory. RENAME carries only names.
 * A rename that finds one file under both of its names gets a stand-in too, because the kernel would otherwise not send it (walk.c).
 *
 * For a directory that has moved, walk.c may also decide that the lookup fails with ESTALE or ENOENT, or is repeated a little later.
 */
#include <limits.h>
#include <sys/stat.h>

#include "fuse/caller/guarded_ops.h"
#include "fuse/dentries/snapshot_nodes.h"

#define HOLD_NS (5 * NS_PER_S) /* Only an OPEN shows that the caller is done, and it may not send one. */
#define ASK_LATER_NS (NS_PER_MS / 50) /* for a caller that is about to sleep; it grows with each attempt */

struct held_file {
    struct tc_mount *m;
    struct tc_file *file;
    uint64_t ino;
    int tid;
    struct env_timer timer;
    struct held_file *prev, *next;
};

static void lookup_start(struct fop *op);

/* ---- the reply ---- */

static void size_updated(void *arg, int status TC_UNUSED)
{
    struct fop *op = arg;
    struct tc_entry e = {.ino = op->found};

    answer_entry(op, tc_attr_known(op->m->client, e.ino, &e.attr) ? 0 : -TC_E_STALE, &e, true);
}

static void answer_stand_in(struct fop *op, const struct tc_entry *e)
{
    /* The node IDs vary, because the kernel may still have the dentry of an earlier stand-in. */
    struct fuse_entry_param ep = {.ino = e->ino | NODE_STAND_IN | (++op->m->stand_ins << NODE_DEPTH_SHIFT & NODE_DEPTH), .generation = 1};

    mount_attr(op->m, &e->attr, &ep.attr);
    /* The kernel will expect a new ctime only of the stand-in. This notification never blocks. */
    (void)fuse_lowlevel_notify_inval_inode(op->m->se, nodeid_of(op->m, e->ino), -1, 0);
    if (fuse_reply_entry(op->req, &ep) != 0)
        tc_forget(op->m->client, e->ino, 1);
    fop_end(op);
}

static void lookup_again(struct env_timer *t)
{
    lookup_start(container_of(t, struct fop, timer));
}

static void answer(struct fop *op, int status, const struct tc_entry *e)
{
    bool moved = status == 0 && !tc_dentry_given(op->m->client, e->ino, op->ino, op->name, false) && S_ISDIR(e->attr.mode);
    enum walk_move how = moved ? walk_moved_directory(op) : MOVE_DENTRY;
    int err;

    if (how == MOVE_DENTRY)
        how = walk_step(op, status, e);
    err = how == MOVE_WALK_AGAIN ? ESTALE : how == MOVE_HIDE ? ENOENT : 0;
    guarded_told_name(op->m, op->ino, op->name, err ? 0 : op->found);
    if (how == MOVE_STAND_IN) {
        answer_stand_in(op, e);
    } else if (how == MOVE_ASK_LATER) {
        tc_forget(op->m->client, op->found, 1);
        op->call = NULL;
        op->timer.fn = lookup_again;
        env_timer_set(op->m->env, &op->timer, env_now(op->m->env) + op->waits * ASK_LATER_NS);
    } else if (err) {
        tc_forget(op->m->client, op->found, 1);
        fuse_reply_err(op->req, err);
        fop_end(op);
    } else if (status == 0 && tc_is_snapshots(op->ino)) {
        view_enter(op, e);
    } else { /* The reply must not change the kernel's size of a file that is being read (docs/internals/FUSE.md 3.6). */
        op->call = status == 0 ? tc_size_update(op->m->client, op->found, TC_OPEN_READ | TC_OPEN_UNSEEN, size_updated, op) : NULL;
        if (!op->call)
            answer_entry(op, status, e, !moved); /* A GETATTR will show that the dentry has moved. */
    }
}

/* ---- holding a file for the second walk ---- */

static void hold_end(struct env_timer *t)
{
    struct held_file *h = container_of(t, struct held_file, timer);

    env_timer_cancel(h->m->env, t);
    tc_release(h->m->client, h->file);
    DL_DELETE(h->m->held_files, h);
    free(h);
}

void lookup_release(struct tc_mount *m, const struct fop *op)
{
    struct held_file *h, *next;

    DL_FOREACH_SAFE(m->held_files, h, next)
    {
        if (!op || (h->tid == op->tid && h->ino == op->ino))
            hold_end(&h->timer);
    }
}

static void held(void *arg, int status, const struct tc_entry *e)
{
    struct fop *op = arg;

    if (status == 0) {
        struct held_file *h = tc_malloc(sizeof(*h));

        *h = (struct held_file){.m = op->m, .file = op->file, .ino = op->found, .tid = op->tid, .timer.fn = hold_end};
        DL_APPEND(op->m->held_files, h);
        env_timer_set(op->m->env, &h->timer, env_now(op->m->env) + HOLD_NS);
    } else {
        tc_forget(op->m->client, op->found, 1);
        op->found = 0;
    }
    if ((status == -TC_E_NOENT || status == -TC_E_STALE) && fop_may_retry(op))
        lookup_start(op);
    else
        answer(op, status, e);
}

/* ---- the request ---- */

static void looked_up(void *arg, int status, const struct tc_entry *e)
{
    struct fop *op = arg;

    op->found = status == 0 ? e->ino : 0;
    if (status == 0 && !S_ISDIR(e->attr.mode) && !ino_is_view(e->ino) && (op->retries || walk_is_retry(op)))
        op->call = tc_open(op->m->client, e->ino, 0, &op->file, held, op);
    else
        answer(op, status, e);
}

static void lookup_start(struct fop *op)
{
    op->call = tc_lookup(op->m->client, op->ino, op->name, looked_up, op);
}

void op_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    struct fop *op;

    if (strlen(name) > NAME_MAX) {
        if (!size_lookup(req, name))
            fuse_reply_err(req, ENAMETOOLONG);
        return;
    }
    if (is_stand_in(parent)) { /* It was not the last component. Invalidations would not reach anything that is cached below it. */
        fuse_reply_err(req, ESTALE);
        return;
    }
    if (handle_lookup(req, parent, name))
        return;
    op = fop_new(req, parent);
    op->name = name;
    walk_name(op, name);
    lookup_start(op);
}
