/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes the two usual ways of replacing a file's content safe against a crash. Most programs do not call fsync, and the file must still end
 * up with either its old or its new content, and never empty. ops.h has the interface.
 *
 * Rename (PROTOCOL 5.5). The program writes a new file and renames it over the old one. If the client cannot rule out that the target
 * exists, it flushes the source before it sends the rename, and fails the rename if data of the source was lost. The leader knows the names
 * better when the rename is executed, so it asks any client with data of the file to flush, including this one unless the request says that
 * it has.
 *
 * Truncate (5.6). The program truncates the file to zero and writes it again. The client defers that truncation (a *held cut* in the code)
 * under its write lease, until new data must be sent or the change must become visible. It then commits the truncation, and sends the new
 * data immediately afterwards:
 *
 *   none ──truncate(0)──► deferred ──last close, fsync, age, recall──► in a commit ──reply──► none, and the new blocks are sent
 *
 * While it is deferred, the servers have the old content, but the client shows none of it: size and data_end are 0. Later truncates
 * therefore change only local state. Every commit reports the deferred truncation first.
 *
 * This file also prepares the previous version that the trash keeps of a truncated file. It flushes the old content before a truncate to
 * zero, or decides that no version is kept: for unsynced content that is less than a second old, after failed writes, or when space is
 * short. A deferred truncation is committed before any request about the trash and, if the trash is enabled, before the file is renamed,
 * linked or deleted.
 */
#include "client/inodes/discards.h"
#include "client/ops/ops.h"

#include "common/base/test_rules.h"

#include <sys/stat.h>

/* ---- renames ------------------------------------------------------------------------------------------------------ */

struct inode *replace_needs_flush(struct tc_client *c, struct inode *from, const char *name, struct inode *to, const char *new_name)
{
    uint64_t moved, there;
    struct inode *i;

    if (!TC_RULE(REPLACE_SAVED) || !dir_find(c, from, name, &moved) || !moved || (dir_find(c, to, new_name, &there) && !there))
        return NULL;
    i = inode_find(c, moved);
    return i && (i->x || i->saved || i->unheard) ? i : NULL;
}

int replace_flushed(struct tc_client *c, uint64_t ino, int status)
{
    struct inode *i = inode_find(c, ino);

    if (status != 0 || !i)
        return status;
    if (i->x && i->x->rec->gave_up)
        return i->write_error ? i->write_error : -TC_E_IO; /* The new content is incomplete, so the old one must stay. */
    status = i->unheard; /* The same holds if data was discarded and that has not been reported. */
    i->unheard = 0;
    if (status)
        discards_told(i);
    return status;
}

/* ---- truncates ---- */

static bool only_size(const struct setattr_call *s)
{
    uint32_t more = s->set.mask & ~(uint32_t)SET_SIZE;

    return !more || (more == SET_KILL_PRIV && !(s->e.call.ino->attr.mode & (S_ISUID | S_ISGID)));
}

/* A truncate is deferred if it changes only the size, to zero, the file is open for writing, and there is content to lose. */
static bool may_hold(const struct setattr_call *s)
{
    const struct tc_client *c = s->e.call.c;
    const struct inode *i = s->e.call.ino;

    if (s->set.size > 0 || !only_size(s) || !(s->to_open || inode_has_writer(i)))
        return false;
    if (c->link.level < LEVEL_CUT || c->link.tight || !i->attr_known || i->attr.data_state >= DATA_UNCLEAN || !TC_RULE(CUT_HELD))
        return false;
    if (!i->x)
        return i->attr.size > 0;
    return MAX(i->x->rec->committed_size, i->x->rec->size_acked) > 0 && !i->x->rec->gave_up && !i->x->rw.entry &&
           i->attr.horizons.n < HORIZON_MAX - 1;
}

/* The holder has content or a size that the servers do not know of. A truncate to a size above 0 clears meta_dirty, but not the blocks. */
static bool is_uncommitted(const struct inode *i)
{
    return i->x->rec->size > 0 && (i->x->rec->meta_dirty || i->x->rec->cut || i->dirty_blocks || i->n_flights);
}

/* Content that was neither synced nor a second old is skipped whole. That needs the servers to know nothing of its size. */
static bool is_scratch(const struct tc_client *c, const struct xlease *x)
{
    return env_now(c->env) < x->scratch_until && (x->rec->cut || x->rec->committed_size == 0);
}

/* All blocks are stored, and the commit of the held truncate can carry their size. That saves a journal one round trip per cycle. */
static bool is_told_with_cut(const struct setattr_call *s)
{
    const struct inode *i = s->e.call.ino;

    return s->e.call.c->link.level >= LEVEL_RETENTION && !i->x->rec->cut && !i->dirty_blocks && !i->n_flights &&
           i->x->rec->size <= i->x->rec->reach && may_hold(s);
}

/* A failed write may still reach a storage node and change the version. Ending X fences it. */
static bool fence_waits(struct setattr_call *s)
{
    struct tc_call *call = &s->e.call;
    struct inode *i = call->ino;

    if (s->ended_x || call->c->link.level < LEVEL_RETENTION)
        return false;
    lease_end_unasked(call->c, i);
    s->ended_x = i->phase != RECALL_IDLE;
    if (!s->ended_x && !i->commit_inflight && !i->commit_queued)
        return false;
    call_wait(call, &i->wq);
    return true;
}

/* A new cluster enables the trash when it raises its feature level, which can be just after the first keepalive of a mount. */
static bool trash_is_off(const struct tc_client *c)
{
    return !c->link.trash && c->link.level >= LEVEL_TRASH;
}

bool truncate_flush_version(struct setattr_call *s)
{
    struct tc_call *call = &s->e.call;
    struct tc_client *c = call->c;
    struct inode *i = call->ino;
    const struct xlease *x = i->x;

    if (s->set.size > 0 || !x || trash_is_off(c) || c->link.tight || i->attr.nlink == 0)
        return false;
    if (x->rec->gave_up)
        return x->rec->size > 0 && fence_waits(s);
    if (s->saved != x->rec->epoch) {
        if (!is_uncommitted(i) || is_scratch(c, x) || is_told_with_cut(s))
            return false;
        s->saved = x->rec->epoch;
        lease_ask(c, i, i->ask ? i->recall.ask_recall : 0);
    }
    if (!i->x || i->ask == ASK_NONE)
        return false;
    call_wait(call, &i->io_wq);
    return true;
}

/* This also covers a client that has not heard yet that the trash was enabled. */
bool truncate_skips_version(const struct setattr_call *s)
{
    const struct inode *i = s->e.call.ino;

    return s->e.call.c->link.tight || (i->x && (i->x->rec->gave_up || (is_uncommitted(i) && s->saved != i->x->rec->epoch)));
}

/* Records what the commit of the truncate that is about to be deferred will say about the previous content. */
static void removed_note(const struct setattr_call *s)
{
    struct xlease *x = s->e.call.ino->x;
    bool told = !is_scratch(s->e.call.c, x) && is_told_with_cut(s);

    x->rec->truncate_skips_version = !told && truncate_skips_version(s);
    x->cut_blocks = told ? x->rec->new_blocks : 0;
    x->has_cut_uid = s->set.has_deleter;
    x->cut_uid = s->set.deleter.uid;
    if (told) { /* these two survive a takeover of the mount */
        x->rec->committed_size = x->rec->size;
        x->rec->committed_mtime = x->rec->mtime;
    }
}

bool truncate_defer(struct setattr_call *s)
{
    struct tc_call *call = &s->e.call;
    struct tc_client *c = call->c;
    struct inode *i = call->ino;
    struct xlease *x = i->x;

    if (s->set.size > FILE_SIZE_MAX || !((x && x->rec->cut) || may_hold(s)))
        return false;
    if (caps_drop(call, &s->caps) || lease_need_x(call, i))
        return true;
    ASSERT(x); /* or it would wait */
    if (x->truncating || i->n_flights || i->commit_inflight || i->commit_queued) {
        call_wait(call, &i->io_wq);
        return true;
    }
    /* It needs its own request, after the deferred truncation has been committed. */
    if (!only_size(s) || !reservation_covers(c, i, s->set.size)) {
        (void)flush_all(c, i);
        call_wait(call, &i->io_wq);
        return true;
    }
    if (!x->rec->cut)
        removed_note(s);
    if (s->set.size == 0)
        x->scratch_until = env_now(c->env) + TRASH_SCRATCH_NS;
    dirty_truncate(c, i, s->set.size);
    readahead_drop(c, i);
    if (!x->rec->cut) {
        x->rec->cut = MAX(x->rec->size_max, x->rec->size) + 1;
        x->cut_at = env_now(c->env);
        x->cut_time = session_time(&c->link);
        x->rec->new_blocks = -(int64_t)i->attr.blocks;
        x->rec->size_acked = 0;
    }
    x->rec->size = s->set.size;
    x->rec->mtime = session_time(&c->link);
    x->rec->meta_dirty = x->rec->wrote = true;
    lease_x_used(c, i);
    entry_finish(&s->e, i);
    return true;
}

/* If @i has a deferred truncate, this starts its commit, queues @call and returns true. */
static bool cut_awaited(struct tc_call *call, struct inode *i)
{
    if (!i || !i->x || !i->x->rec->cut)
        return false;
    (void)flush_all(call->c, i);
    call_wait(call, &i->io_wq);
    return true;
}

bool truncate_commit_all(struct tc_call *call, uint64_t began)
{
    struct inode *i, *tmp, *last = NULL;

    DL_FOREACH_SAFE2(call->c->x_list, i, tmp, x_next)
    {
        if (!i->x->rec->cut || i->x->cut_at > began)
            continue;
        (void)flush_all(call->c, i);
        last = i;
    }
    return cut_awaited(call, last);
}

/* The version is kept under the name that the file has when the truncate is committed, and a deleted file has none. */
bool truncate_commit_name(struct tc_call *call, struct inode *dir, const char *name)
{
    struct tc_client *c = call->c;
    uint64_t ino;

    return c->link.trash && dir_find(c, dir, name, &ino) && ino && cut_awaited(call, inode_find(c, ino));
}

/* Otherwise the version could be kept under the new name, which never had that content. */
bool truncate_commit_link(struct tc_call *call, struct inode *file)
{
    return call->c->link.trash && cut_awaited(call, file);
}

void truncate_on_close(struct tc_client *c, const struct tc_file *f)
{
    if ((f->flags & TC_OPEN_WRITE) && f->ino->x && f->ino->x->rec->cut)
        (void)flush_all(c, f->ino);
}
