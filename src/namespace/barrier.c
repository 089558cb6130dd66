/* SPDX-License-Identifier: Apache-2.0 */
/* Implements barrier.h. */
#include "namespace/barrier.h"

#include <endian.h>
#include <xxhash.h>

bool dir_access_is_open(const struct dir_access *dir)
{
    return (dir->mode & DIR_ADMITS) == DIR_ADMITS && !dir->acl_hash;
}

bool dir_access_exceeds_for(const struct dir_access *was, const struct dir_access *is, uint32_t caller)
{
    if (dir_access_is_open(was))
        return false;
    if ((is->mode & ~was->mode & DIR_ADMITS) || (is->uid != was->uid && is->uid != 0 && is->uid != caller))
        return true;
    return (is->mode & DIR_ADMITS) && (is->gid != was->gid || is->acl_hash != was->acl_hash);
}

static bool has_counterpart(const struct barrier *b, const struct dir_access *dir, uint32_t caller)
{
    for (uint32_t i = 0; i < b->n; i++) {
        if (!dir_access_exceeds_for(dir, &b->dirs[i], caller))
            return true;
    }
    return false;
}

/* The result claims to admit everybody but for an ACL that no real directory has, so it is the counterpart only of itself. */
static struct dir_access merge(const struct dir_access *a, const struct dir_access *b)
{
    const uint64_t words[] = {htole64(a->mode), htole64(a->uid), htole64(a->gid), htole64(a->acl_hash),
                              htole64(b->mode), htole64(b->uid), htole64(b->gid), htole64(b->acl_hash)};

    return (struct dir_access){.mode = DIR_ADMITS, .acl_hash = XXH3_64bits(words, sizeof(words)) | 1};
}

void barrier_add(struct barrier *b, struct dir_access dir)
{
    uint32_t kept = 0;

    dir.mode &= DIR_ADMITS;
    if (dir_access_is_open(&dir) || has_counterpart(b, &dir, 0))
        return;
    for (uint32_t i = 0; i < b->n; i++) {
        if (dir_access_exceeds_for(&b->dirs[i], &dir, 0))
            b->dirs[kept++] = b->dirs[i];
    }
    if (kept == BARRIER_DIRS_MAX)
        dir = merge(&b->dirs[--kept], &dir);
    b->dirs[kept] = dir;
    b->n = kept + 1;
}

bool barrier_is_lost(const struct barrier *then, const struct barrier *now, uint32_t caller)
{
    for (uint32_t i = 0; i < then->n; i++) {
        if (!has_counterpart(now, &then->dirs[i], caller))
            return true;
    }
    return false;
}
