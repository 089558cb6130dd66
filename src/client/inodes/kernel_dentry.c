/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tracks where the kernel has its dentry for an inode. That can differ from the inode's real name, because the kernel learns of another
 * client's rename only when it looks the name up again (docs/internals/FUSE.md 4).
 *
 * A directory has one dentry, which a lookup moves if it can. Any other inode gets one dentry for each name, and is tracked only while it
 * has exactly one. The location is unknown if the kernel may have received the inode before an eviction or a takeover.
 */
#include "client/inodes/kernel_dentry.h"

#include <sys/stat.h>
#include <xxhash.h>

#include "client/displaced_dentry.h"
#include "client/takeover/session_resume.h"

#define DISPLACED UINT64_MAX /* the location of a directory that has been found in a new parent, to which its dentry may not have moved */

/* Only a change of the parent matters for a directory. The result is never 0. */
static uint64_t location(const struct inode *i, uint64_t dir, const char *name)
{
    return S_ISDIR(i->attr.mode) ? dir : XXH3_64bits_withSeed(name, strlen(name), dir) | 1;
}

bool tc_dentry_given(struct tc_client *c, uint64_t ino, uint64_t dir, const char *name, bool certain)
{
    struct inode *i = inode_find(c, ino);
    uint64_t here;

    if (!i || ino_is_view(ino))
        return true;
    here = location(i, dir, name);
    if (certain || (i->lookups == 1 && !c->evict.lookups_lost && !session_took_over(&c->link)))
        i->kernel_dentry = here;
    else if (i->kernel_dentry != here)
        i->kernel_dentry = i->kernel_dentry && S_ISDIR(i->attr.mode) ? DISPLACED : 0;
    return i->kernel_dentry == here;
}

bool tc_dentry_displaced(struct tc_client *c, uint64_t ino)
{
    const struct inode *i = inode_find(c, ino);

    return i && i->kernel_dentry == DISPLACED;
}

void kernel_dentry_moved(struct inode *i, uint64_t dir, const char *name, uint64_t new_dir, const char *new_name)
{
    if (i && i->kernel_dentry == location(i, dir, name))
        i->kernel_dentry = location(i, new_dir, new_name);
}

/* Without its only dentry, the kernel forgets the inode as soon as nothing uses it. Another, outdated dentry could keep it indefinitely. */
void kernel_dentry_deleted(struct inode *i, uint64_t dir, const char *name)
{
    if (i->attr.nlink > 0 || S_ISDIR(i->attr.mode) || i->lookups == 0 || i->kernel_holds || i->kernel_dentry != location(i, dir, name))
        return;
    i->kernel_holds = true;
    inode_opened(i);
}
