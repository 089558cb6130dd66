/* SPDX-License-Identifier: Apache-2.0 */
/* Implements fsm_extras.h. After a read error there are no extras, and the client's own request will report it. */
#include "meta/fsm/fsm_extras.h"

#include "common/base/work.h"
#include "meta/fsm/fsm_int.h"
#include "namespace/extras.h"

static bool add_row(struct fsm *f, struct extras_builder *b, struct key key, const char *name)
{
    struct kv_value v = {};
    const bool found = row_get(f, key, &v) == 0;

    if (found)
        extras_add(b, wire_str_of(name), (struct wire_bin){v.data, (uint32_t)v.len});
    kv_value_free(&v);
    return found;
}

static bool add_acl(struct fsm *f, struct extras_builder *b, uint64_t ino, const char *name)
{
    return add_row(f, b, key_xattr(ino, wire_str_of(name)), name);
}

static void add_all(struct fsm *f, struct extras_builder *b, uint64_t ino)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_u64(TAB_XATTR, ino), key_u64(TAB_XATTR, ino + 1));

    for (uint32_t n = 0; kv_iter_valid(it) && n < EXTRAS_NAMES_MAX; kv_iter_next(it), n++) {
        const struct slice key = kv_iter_key(it), value = kv_iter_value(it);

        extras_add(b, (struct wire_str){(const char *)key.data + 9, (uint32_t)(key.len - 9)},
                   (struct wire_bin){value.data, (uint32_t)value.len});
    }
    row_iter_end(f, it);
}

static bool has_extras(const struct attr *attr)
{
    return (attr->xattrs || S_ISLNK(attr->mode)) && attr->xattrs <= EXTRAS_NAMES_MAX && !fsm_is_list(attr->ino);
}

/* Most inodes with extended attributes have only ACLs, which need no iterator. */
static bool add_extras(struct fsm *f, struct wire_arena *a, struct attr *attr)
{
    const bool dir = S_ISDIR(attr->mode);
    struct extras_builder b;
    uint32_t found = 0;
    uint8_t *copy;

    b.n = 0;
    b.overflowed = false;
    if (attr->xattrs && attr->xattrs <= 1u + dir)
        found += add_acl(f, &b, attr->ino, ACL_ACCESS);
    if (dir && found + 1 == attr->xattrs)
        found += add_acl(f, &b, attr->ino, ACL_DEFAULT);
    if (found < attr->xattrs) {
        b.n = 0;
        add_all(f, &b, attr->ino);
    }
    if (S_ISLNK(attr->mode))
        (void)add_row(f, &b, key_u64(TAB_TARGET, attr->ino), EXTRAS_TARGET);
    copy = io_error_take(f, 0) == 0 && extras_built(&b).n ? wire_arena_alloc(a, b.n) : NULL;
    if (copy)
        attr->extras = (struct wire_bin){memcpy(copy, b.bytes, b.n), b.n};
    return copy != NULL;
}

bool fsm_add_extras(struct fsm *f, struct wire_arena *a, struct attr *attr)
{
    const struct inode *in;

    if (!has_extras(attr))
        return false;
    in = fsm_inode_get(f, attr->ino);
    return io_error_take(f, 0) == 0 && in && (ino_is_view(attr->ino) || inode_change(f, in) == attr->change) && add_extras(f, a, attr);
}

bool fsm_add_entry_extras(struct fsm *f, struct wire_arena *a, struct entry_res *res)
{
    struct attr *const attrs[] = {&res->attr, &res->dir, &res->dir2, &res->replaced};
    bool added = false;

    for (size_t i = 0; i < ARRAY_SIZE(attrs); i++)
        added = fsm_add_extras(f, a, attrs[i]) || added;
    return added;
}

/* The listing was read in this very step, so its inodes need not be loaded again. */
void fsm_add_listing_extras(struct fsm *f, struct wire_arena *a, struct readdir_res *res, size_t max_bytes)
{
    const struct work_budget budget = work_budget();
    size_t bytes = 0;

    (void)fsm_add_extras(f, a, &res->dir);
    for (uint32_t i = 0; i < res->entries.n; i++) {
        struct attr *attr = &res->entries.items[i].attr;

        if (!has_extras(attr))
            continue;
        if (i > 0 && (!work_left(&budget) || bytes >= max_bytes)) {
            res->entries.n = i;
            res->eof = false;
        } else if (add_extras(f, a, attr)) {
            bytes += attr->extras.n;
        }
    }
}
