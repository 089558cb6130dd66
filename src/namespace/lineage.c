/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stores, encodes and compares the lists of a directory's ancestors, and evaluates their permissions as the kernel would, to decide who may
 * enter a snapshot (lineage.h). Nothing here performs I/O.
 */
#include "namespace/lineage.h"

#include <endian.h>
#include <string.h>

#include "common/base/error.h"
#include "namespace/acl.h"

/* An encoded ancestor is this header in little-endian byte order, followed by the ACL. */
struct encoded_ancestor {
    uint64_t ino;
    uint32_t mode, uid, gid, acl_len;
};

void lineage_add(struct lineage *l, const struct ancestor *a)
{
    uint8_t *acl = a->acl.n ? tc_malloc(a->acl.n) : NULL;

    if (acl)
        memcpy(acl, a->acl.p, a->acl.n);
    if ((l->n & (l->n - 1)) == 0) /* The capacity is the next power of two. */
        l->items = tc_realloc(l->items, MAX(2 * (size_t)l->n, (size_t)1) * sizeof(*l->items));
    l->items[l->n] = *a;
    l->items[l->n++].acl.p = acl;
}

void lineage_copy(const struct lineage *from, struct lineage *ret)
{
    *ret = (struct lineage){0};
    for (uint32_t i = 0; i < from->n; i++)
        lineage_add(ret, &from->items[i]);
}

void lineage_fini(struct lineage *l)
{
    for (uint32_t i = 0; i < l->n; i++)
        free((void *)l->items[i].acl.p);
    free(l->items);
    *l = (struct lineage){0};
}

struct buf *lineage_encode(const struct lineage *l)
{
    size_t size = 0;
    struct buf *encoded;

    for (uint32_t i = 0; i < l->n; i++)
        size += sizeof(struct encoded_ancestor) + l->items[i].acl.n;
    encoded = buf_new((uint32_t)size);
    for (uint32_t i = 0; i < l->n; i++) {
        const struct ancestor *a = &l->items[i];
        struct encoded_ancestor e = {htole64(a->ino), htole32(a->mode), htole32(a->uid), htole32(a->gid), htole32(a->acl.n)};

        memcpy(encoded->data + encoded->len, &e, sizeof(e));
        if (a->acl.n)
            memcpy(encoded->data + encoded->len + sizeof(e), a->acl.p, a->acl.n);
        encoded->len += (uint32_t)sizeof(e) + a->acl.n;
    }
    return encoded;
}

int lineage_decode(struct slice encoded, struct lineage *l)
{
    const uint8_t *bytes = encoded.data;

    for (size_t at = 0; at < encoded.len;) {
        struct encoded_ancestor e;
        struct ancestor a;

        if (encoded.len - at < sizeof(e))
            return -TC_E_BAD_MESSAGE;
        memcpy(&e, bytes + at, sizeof(e));
        at += sizeof(e);
        a = (struct ancestor){le64toh(e.ino), le32toh(e.mode), le32toh(e.uid), le32toh(e.gid), {bytes + at, le32toh(e.acl_len)}};
        if (a.acl.n > encoded.len - at || (a.acl.n && acl_check(a.acl) < 0))
            return -TC_E_BAD_MESSAGE;
        lineage_add(l, &a);
        at += a.acl.n;
    }
    return 0;
}

/* ---- places ---- */

static uint64_t live_ino(uint64_t ino)
{
    return ino_is_view(ino) ? ino_count(ino) : ino;
}

/* The number of leading directories that are the same in @then from position @i and in @now from position @j. */
static uint32_t common_run(const struct lineage *then, uint32_t i, const struct lineage *now, uint32_t j)
{
    uint32_t n = 0;

    while (i + n < then->n && j + n < now->n && live_ino(then->items[i + n].ino) == now->items[j + n].ino)
        n++;
    return n;
}

bool lineage_moved(const struct lineage *then, const struct lineage *now)
{
    return then->n != now->n || common_run(then, 0, now, 0) != then->n;
}

uint32_t lineage_find(const struct lineage *l, const uint64_t *roots, uint32_t n_roots)
{
    for (uint32_t i = 0; i < l->n; i++) {
        for (uint32_t k = 0; k < n_roots; k++) {
            if (roots[k] == l->items[i].ino || roots[k] == live_ino(l->items[i].ino))
                return i;
        }
    }
    return l->n;
}

/* ---- permissions ---- */

bool identity_is_member(const struct identity *who, uint32_t gid)
{
    for (uint32_t i = 0; i < who->n_groups; i++) {
        if (who->groups[i] == gid)
            return true;
    }
    return who->gid == gid;
}

/* The result of the group entries seen so far. Membership in any one group that grants the permission is sufficient. */
struct group_match {
    bool member, granted;
    bool some_grant, some_deny; /* among the groups in which membership is not established */
};

static void group_add(struct group_match *g, const struct identity *who, uint32_t gid, bool grants)
{
    if (identity_is_member(who, gid)) {
        g->member = true;
        g->granted = g->granted || grants;
    } else if (!who->groups_known) {
        g->some_grant = g->some_grant || grants;
        g->some_deny = g->some_deny || !grants;
    }
}

enum search ancestor_search(const struct ancestor *a, const struct identity *who)
{
    return ancestor_permits(a, who, 1);
}

enum search ancestor_permits(const struct ancestor *a, const struct identity *who, uint32_t want)
{
    bool mask = (a->mode >> 3 & want) == want, others = (a->mode & want) == want;
    bool use_acl = a->acl.n && (a->mode & 0070); /* The kernel ignores an ACL whose mask is empty. */
    struct group_match g = {0};
    struct acl_item e;

    if (who->privileged)
        return SEARCH_ALLOWED;
    if (who->uid == a->uid)
        return (a->mode >> 6 & want) == want ? SEARCH_ALLOWED : SEARCH_DENIED;
    if (!use_acl)
        group_add(&g, who, a->gid, mask);
    for (uint32_t i = 0; use_acl && acl_item(a->acl, i, &e); i++) {
        bool grants = mask && (e.perm & want) == want;

        if (e.tag == ACL_USER && e.id == who->uid)
            return grants ? SEARCH_ALLOWED : SEARCH_DENIED;
        if (e.tag == ACL_GROUP_OBJ || e.tag == ACL_GROUP)
            group_add(&g, who, e.tag == ACL_GROUP ? e.id : a->gid, grants);
    }
    if (g.granted)
        return SEARCH_ALLOWED;
    if (g.member || !others)
        return g.some_grant ? SEARCH_UNKNOWN : SEARCH_DENIED;
    return g.some_deny ? SEARCH_UNKNOWN : SEARCH_ALLOWED;
}

bool lineage_open_to(const struct lineage *l, const struct identity *who)
{
    for (uint32_t i = 1; i < l->n; i++) {
        const struct ancestor *a = &l->items[i];

        if (who ? ancestor_search(a, who) != SEARCH_ALLOWED : (a->mode & 0111) != 0111 || a->acl.n)
            return false;
    }
    return true;
}

static bool same_permissions(const struct ancestor *a, const struct ancestor *b)
{
    return a->mode == b->mode && a->uid == b->uid && a->gid == b->gid && a->acl.n == b->acl.n &&
           (a->acl.n == 0 || memcmp(a->acl.p, b->acl.p, a->acl.n) == 0);
}

static uint32_t find_live(const struct lineage *now, uint64_t ino)
{
    ino = live_ino(ino);
    return lineage_find(now, &ino, 1);
}

bool lineage_admits(const struct lineage *then, const struct lineage *now, const struct identity *who, const uint64_t *roots,
                    uint32_t n_roots)
{
    uint32_t root = lineage_find(then, roots, n_roots), unmoved = common_run(then, 0, now, 0), root_now = 0, above_root = 0;

    if (root == then->n && lineage_moved(then, now))
        return false;
    if (root < then->n) {
        root_now = find_live(now, then->items[root].ino);
        above_root = common_run(then, root, now, root_now);
    }
    for (uint32_t i = 1; i < then->n; i++) {
        const struct ancestor *was = &then->items[i];
        enum search verdict = ancestor_search(was, who);
        uint32_t at;

        if (verdict == SEARCH_ALLOWED)
            continue;
        if (i < unmoved)
            at = i;
        else if (i > root && i - root < above_root)
            at = root_now + i - root;
        else /* If only the groups are in doubt, the kernel has checked them on the way through the same directory. */
            at = verdict == SEARCH_UNKNOWN ? find_live(now, was->ino) : now->n;
        if (at == now->n || (!same_permissions(was, &now->items[at]) && ancestor_search(&now->items[at], who) != SEARCH_DENIED))
            return false;
    }
    return true;
}
