/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Orders writes after pending *restrictions*, which are changes of a mode or an owner that may hide a file from someone (PROTOCOL 11.10). A
 * program that has just restricted a file, or a directory above it, may be about to write a secret.
 */
#include "client/writeback/writeback_internal.h"

#include <sys/stat.h>

#define LOST UINT64_MAX /* in a directory's restricted_by, until restrictions_enforce() */

bool restricts_access(const struct attr *a, const struct setattr_req *req)
{
    const uint32_t access = S_IRGRP | S_IROTH | (S_ISDIR(a->mode) ? S_IXGRP | S_IXOTH : 0);

    return ((req->mask & SET_MODE) && (a->mode & ~req->mode & access)) || ((req->mask & SET_UID) && req->uid != a->uid) ||
           ((req->mask & SET_GID) && req->gid != a->gid);
}

void restriction_logged(struct tc_client *c, struct inode *i, uint64_t op)
{
    i->restricted_by = op;
    if (S_ISDIR(i->attr.mode) || !i->attr.mode) /* After a takeover the file type may be unknown. */
        c->writeback->directory_restricted_by = op;
}

/* The last restriction of the cached ancestors of @i, or 0. */
static uint64_t restriction_above(struct tc_client *c, const struct inode *i)
{
    uint64_t op = 0;

    for (unsigned up = 0; up < BULK_DEPTH_MAX && (i = delegation_parent(c, i)); up++)
        op = MAX(op, i->restricted_by);
    return op;
}

bool restriction_wait(struct tc_call *call, const struct inode *i)
{
    struct tc_client *c = call->c;
    uint64_t above = c->writeback && c->writeback->directory_restricted_by > c->link.settled ? restriction_above(c, i) : 0;

    /* A later create is lost with the restriction, and its data with it. Until it is settled, its number is the lease's count. */
    if (i->making && i->x && i->gcount > above)
        above = 0;
    return writeback_wait(call, MAX(i->restricted_by, above));
}

static void writers_fail(const struct inode *i)
{
    for (struct tc_file *f = i->files; f; f = f->next) {
        if (f->flags & TC_OPEN_WRITE)
            file_fails(f, -TC_E_IO, true);
    }
}

void restriction_lost(struct tc_client *c, struct inode *i)
{
    writers_fail(i);
    if (S_ISDIR(i->attr.mode) || !i->attr.mode) {
        i->restricted_by = LOST;
        c->writeback->directory_exposed = true;
    }
}

void restrictions_enforce(struct tc_client *c)
{
    if (!c->writeback->directory_exposed)
        return;
    c->writeback->directory_exposed = false;
    for (const struct inode *i = c->inodes; i; i = i->hh.next) {
        if (i->files && restriction_above(c, i) == LOST)
            writers_fail(i);
    }
    for (struct inode *i = c->inodes; i; i = i->hh.next) {
        if (i->restricted_by == LOST)
            i->restricted_by = 0;
    }
}
