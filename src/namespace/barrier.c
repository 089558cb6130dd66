/* SPDX-License-Identifier: Apache-2.0 */
/* Implements barrier.h. */
#include "namespace/barrier.h"

#include <endian.h>
#include <xxhash.h>

#include "namespace/acl.h"

#define ALL_BITS 5U

struct dir_access dir_access_make(uint32_t mode, uint32_t uid, uint32_t gid, struct wire_bin acl)
{
    struct dir_access dir = {.mode = mode, .uid = uid, .gid = gid, .acl_hash = acl.n ? XXH3_64bits(acl.p, acl.n) : 0};
    struct acl_item e;
    uint32_t n = 0;

    if (!acl.n || acl_check(acl) < 0)
        return dir;
    dir.acl_floor = ALL_BITS;
    for (uint32_t i = 0; acl_item(acl, i, &e); i++) {
        if (e.tag != ACL_USER && e.tag != ACL_GROUP_OBJ && e.tag != ACL_GROUP)
            continue;
        dir.acl_floor &= (uint8_t)e.perm;
        if (n < ACCESS_GRANTS_MAX)
            dir.grants[n] = (struct access_grant){e.tag == ACL_GROUP_OBJ ? gid : e.id, e.tag != ACL_USER, (uint8_t)(e.perm & ALL_BITS)};
        n++;
    }
    dir.n_grants = n <= ACCESS_GRANTS_MAX ? (uint8_t)n : 0;
    return dir;
}

bool dir_access_is_open(const struct dir_access *dir)
{
    return (dir->mode & DIR_ADMITS) == DIR_ADMITS && (!dir->acl_hash || dir->acl_floor == ALL_BITS);
}

/* Sets @out to @dir with the grants that are in effect, or returns false if those are unknown. An empty mask disables an ACL. */
static bool effective(const struct dir_access *dir, struct dir_access *out)
{
    const uint8_t mask = (dir->mode >> 3) & ALL_BITS;

    *out = *dir;
    if (!dir->acl_hash || !(dir->mode & S_IRWXG)) {
        out->n_grants = 1;
        out->grants[0] = (struct access_grant){dir->gid, true, mask};
    }
    for (uint8_t i = 0; i < out->n_grants; i++)
        out->grants[i].bits &= mask;
    return out->n_grants > 0;
}

/* The owning group can also be a named one. Its members then have at least the bits of the result. */
static const struct access_grant *grant_find(const struct dir_access *dir, const struct access_grant *like)
{
    const struct access_grant *found = NULL;

    for (const struct access_grant *g = dir->grants; g < dir->grants + dir->n_grants; g++) {
        if (g->id == like->id && g->is_group == like->is_group && (!found || g->bits > found->bits))
            found = g;
    }
    return found;
}

/* The bits that @was certainly gave to the users to whom @grant of @is applies. NULL stands for the users whom no grant of @is matches. */
static unsigned bits_before(const struct dir_access *was, const struct dir_access *is, const struct access_grant *grant)
{
    const struct access_grant *same = grant ? grant_find(was, grant) : NULL;
    const bool is_user = grant && !grant->is_group;
    unsigned bits = same ? same->bits : was->mode & ALL_BITS;

    if (is_user && grant->id == was->uid)
        return ALL_BITS;
    for (const struct access_grant *g = was->grants; g < was->grants + was->n_grants; g++) {
        const bool may_match = g->is_group ? !same && (grant || !grant_find(is, g)) : !is_user && !grant_find(is, g);

        bits &= may_match ? g->bits : ALL_BITS;
    }
    return bits;
}

static bool grants_exceed(const struct dir_access *was, const struct dir_access *is, uint32_t caller)
{
    const struct access_grant owner = {.id = is->uid};

    if (is->uid != 0 && is->uid != caller && bits_before(was, is, &owner) != ALL_BITS)
        return true;
    for (const struct access_grant *g = is->grants; g < is->grants + is->n_grants; g++) {
        if (g->bits & ~bits_before(was, is, g))
            return true;
    }
    return is->mode & ALL_BITS & ~bits_before(was, is, NULL);
}

bool dir_access_exceeds_for(const struct dir_access *was, const struct dir_access *is, uint32_t caller)
{
    struct dir_access before, now;

    if (dir_access_is_open(was) || (was->mode == is->mode && was->uid == is->uid && was->gid == is->gid && was->acl_hash == is->acl_hash))
        return false;
    if (effective(was, &before) && effective(is, &now))
        return grants_exceed(&before, &now, caller);
    if ((is->mode & ~was->mode & DIR_ADMITS) || (is->uid != was->uid && is->uid != 0 && is->uid != caller))
        return true;
    return (is->mode & DIR_ADMITS) &&
           (is->gid != was->gid || is->acl_hash != was->acl_hash || !(is->mode & S_IRWXG) != !(was->mode & S_IRWXG));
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

    dir.mode &= S_IRWXG | S_IRWXO;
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
