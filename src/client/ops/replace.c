/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Old or new, never empty: programs replace a file's content mostly without fsync. A crash in between must not leave neither.
 *
 * Data before names (PROTOCOL 5.5). A new file is written beside the old one and renamed over it. What is known here to take a file's
 * place is written out before the request. The leader knows better than we do what the names are when their turn comes: it asks whoever
 * has anything of the file, and us as well if we did not say that we have saved it.
 *
 * Cuts (5.6). A file is cut to nothing and written anew. The cut stays here, under X, until something that is new leaves, or has to be
 * known; then it is committed, and what is new goes right behind it:
 *
 *   none ──truncate(0)──► held ──last close, fsync, age, recall──► in a commit ──answered──► none, and the new blocks leave
 *
 * While it is held the stores and the group have the old content, and nothing of that is seen here: size and data_end are 0. So later
 * truncates change only what is here. Every commit tells of the cut first.
 */
#include "client/ops/ops.h"

#include "common/test_rules.h"

#include <sys/stat.h>

/* ---- renames ------------------------------------------------------------------------------------------------------ */

struct inode *replace_found(struct tc_client *c, struct inode *from, const char *name, struct inode *to, const char *new_name)
{
    uint64_t moved, there;
    struct inode *i;

    if (!TC_RULE(REPLACE_SAVED) || !dir_find(c, from, name, &moved) || !moved || (dir_find(c, to, new_name, &there) && !there))
        return NULL;
    i = inode_find(c, moved);
    return i && (i->x || i->saved || i->unheard) ? i : NULL;
}

int replace_saved(struct tc_client *c, uint64_t ino, int status)
{
    struct inode *i = inode_find(c, ino);

    if (status != 0 || !i)
        return status;
    if (i->x && i->x->gave_up)
        return i->write_error ? i->write_error : -TC_E_IO; /* the old content is the better one */
    status = i->unheard; /* so it is if the data was dropped with its X, and nobody knows */
    i->unheard = 0;
    return status;
}

/* ---- cuts --------------------------------------------------------------------------------------------------------- */

static bool only_size(const struct setattr_call *s)
{
    uint32_t more = s->set.mask & ~(uint32_t)SET_SIZE;

    return !more || (more == SET_KILL_PRIV && !(s->e.call.ino->attr.mode & (S_ISUID | S_ISGID)));
}

/* Nothing but the size changes, somebody is there to write anew, and there is something to lose. */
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
    return MAX(i->x->committed_size, i->x->size_acked) > 0 && !i->x->gave_up && !i->x->rw.entry && i->attr.horizons.n < HORIZON_MAX - 1;
}

/* What was written less than a second after the cut before is scratch, as of a journal: nobody waits for that. */
bool cut_saves(struct setattr_call *s)
{
    struct tc_call *call = &s->e.call;
    struct tc_client *c = call->c;
    struct inode *i = call->ino;
    const struct xlease *x = i->x;

    if (s->set.size > 0 || !x || !c->link.trash || !c->link.clones || c->link.tight || i->attr.nlink == 0)
        return false;
    if (!s->saving) {
        if (!x->meta_dirty || x->size == 0 || x->cut || (x->cut_at && env_now(c->env) < x->cut_at + TRASH_SCRATCH_NS))
            return false;
        s->saving = true;
        lease_ask(c, i, i->ask ? i->ask_recall : 0);
    }
    if (!i->x || i->ask == ASK_NONE)
        return false;
    call_wait(call, &i->io_wq);
    return true;
}

bool cut_hold(struct setattr_call *s)
{
    struct tc_call *call = &s->e.call;
    struct tc_client *c = call->c;
    struct inode *i = call->ino;
    struct xlease *x = i->x;

    if (s->set.size > FILE_SIZE_MAX || !((x && x->cut) || may_hold(s)))
        return false;
    if (caps_drop(call, &s->caps) || lease_need_x(call, i))
        return true;
    ASSERT(x); /* or it would wait */
    if (x->truncating || i->n_flights || i->commit_inflight || i->commit_queued) {
        call_wait(call, &i->io_wq);
        return true;
    }
    if (!only_size(s)) { /* an entry of its own, behind the cut's */
        (void)flush_all(c, i);
        call_wait(call, &i->io_wq);
        return true;
    }
    if (!x->cut) {
        x->cut = MAX(x->size_max, x->size) + 1;
        x->cut_at = env_now(c->env);
        x->new_blocks = -(int64_t)i->attr.blocks;
        x->size_acked = 0;
    }
    dirty_truncate(c, i, s->set.size);
    readahead_drop(c, i);
    x->size = s->set.size;
    x->mtime = session_time(&c->link);
    x->meta_dirty = x->wrote = true;
    lease_x_used(c, i);
    entry_finish(&s->e, i);
    return true;
}

void cut_closed(struct tc_client *c, const struct tc_file *f)
{
    if ((f->flags & TC_OPEN_WRITE) && f->ino->x && f->ino->x->cut)
        (void)flush_all(c, f->ino);
}
