/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rename of a directory that another client has moved needs a stand-in on its second path walk (lookup.c). Where /proc does not show
 * the caller's system call, that walk is recognized by its requests (docs/internals/FUSE.md 4). Each reply invalidates the attributes of
 * the parent, so the kernel has to fetch them for its next permission check there.
 *
 *   LOOKUP ──► directory ──parent checked, LOOKUP──► stand-in ──parent checked──► it is a rename
 *                │   ▲                                │   │
 *        GETATTR │   └─────────── LOOKUP ─────────────┘   │ GETATTR
 *                ▼                                        ▼
 *      the dentry has moved                 it is another call: ESTALE
 *
 * If the dentry did move, a stand-in only fails its revalidation, and the lookup that follows gets the directory again. The records are
 * kept for each directory and thread, because all callers outside our PID namespace have the thread ID 0.
 */
#include "fuse/dentries/unseen_rename.h"

#include "fuse/fuse_internal.h"

static struct unseen_rename *find(struct unseen_renames *all, uint64_t ino, int tid)
{
    for (unsigned i = 0; i < UNSEEN_RENAMES_MAX; i++) {
        if (all->slots[i].ino == ino && all->slots[i].tid == tid)
            return &all->slots[i];
    }
    return NULL;
}

bool unseen_rename_lookup(const struct fop *op)
{
    struct unseen_renames *all = &op->m->unseen_renames;
    struct unseen_rename *r = find(all, op->found, op->tid), before = {0};

    if (!r)
        r = &all->slots[all->next++ % UNSEEN_RENAMES_MAX];
    else if (r->parent == op->ino)
        before = *r;
    *r = (struct unseen_rename){.ino = op->found, .parent = op->ino, .tid = op->tid};
    /* The first walk never reached the target if it failed at the source. An outdated dentry makes the kernel ask for it twice. */
    r->second_operand = op->after_stand_in && (!before.stood_in || before.second_operand);
    r->stood_in = r->second_operand || (before.parent_checked && !before.stood_in);
    return r->stood_in;
}

void unseen_rename_refreshed(struct unseen_renames *all, uint64_t ino)
{
    for (unsigned i = 0; i < UNSEEN_RENAMES_MAX; i++)
        all->slots[i].parent_checked |= all->slots[i].parent == ino;
}

bool unseen_rename_getattr(const struct fop *op)
{
    struct unseen_rename *r = find(&op->m->unseen_renames, op->ino, op->tid);

    unseen_rename_refreshed(&op->m->unseen_renames, op->ino);
    if (is_stand_in(op->node))
        return !r || !r->stood_in || r->parent_checked;
    if (r && !r->stood_in) {
        (void)tc_dentry_given(op->m->client, r->ino, r->parent, "", true);
        *r = (struct unseen_rename){0};
    }
    return true;
}
