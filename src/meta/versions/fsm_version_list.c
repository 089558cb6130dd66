/* SPDX-License-Identifier: Apache-2.0 */
/* Answers VERSION_LIST (PROTOCOL 20.5). A page ends with the work budget, and a common prefix costs one seek. */
#include "common/base/work.h"
#include "meta/versions/version_rows.h"

#define PAGE_BYTES_MAX (1U << 20) /* of keys and attribute values */

struct lister {
    struct fsm *f;
    const struct version_list_req *req;
    struct wire_arena *arena;
    struct version_list_res *res;
    struct version_key prefix; /* the path of the request's directory, followed by its prefix */
    uint32_t base;             /* the length of that path */
    struct version_key from;   /* the position of the next row */
    uint64_t from_seq;
    size_t bytes;
};

/* What does not fit is cut off, which does not change the order relative to any key. */
static void key_set(struct version_key *k, uint32_t keep, struct wire_str text)
{
    k->n = keep + MIN(text.n, (uint32_t)sizeof(k->text) - keep);
    if (text.n)
        memcpy(k->text + keep, text.p, k->n - keep);
}

/* Makes @k the first text after all that begin with it. */
static void key_pass(struct version_key *k)
{
    memset(k->text + k->n, 0xff, sizeof(k->text) - k->n);
    k->n = sizeof(k->text);
}

static void *copy(struct lister *l, const void *data, size_t len)
{
    void *p = wire_arena_alloc(l->arena, len + 1);

    ASSERT(p);
    l->bytes += len;
    return len ? memcpy(p, data, len) : p;
}

static struct wire_str position(struct lister *l)
{
    return (struct wire_str){copy(l, l->from.text + l->base, l->from.n - l->base), l->from.n - l->base};
}

static void item_add(struct lister *l, const struct version_row *row)
{
    struct version_item *item = &l->res->items.items[l->res->items.n++];
    struct kv_value v = {0};
    struct inode room;
    const struct inode *in = row->ino ? inode_peek(l->f, row->ino, &room) : NULL;

    *item = (struct version_item){.key = position(l), .id = row->id, .time = row->time, .superseded = row->superseded,
                                  .oldest = row->seq && !row->older, .has_attr = in != NULL, .gap_from = row->gap_from,
                                  .hole_from = row->hole_from, .hole_to = row->hole_to, .origin = row->origin ? row->origin : row->seq};
    if (!in) {
        if (row->ino)
            io_fail(l->f, -TC_E_DAMAGED);
        return;
    }
    attr_fill(l->f, 0, in, l->arena, &item->attr);
    if (in->xattrs && l->req->xattr.n && row_get(l->f, key_xattr(in->ino, l->req->xattr), &v) == 0)
        item->xattr = (struct wire_bin){copy(l, v.data, v.len), (uint32_t)v.len};
    kv_value_free(&v);
}

static void position_start(struct lister *l)
{
    const struct version_list_req *req = l->req;

    l->from = l->prefix;
    l->from_seq = req->from_seq ? req->from_seq : UINT64_MAX;
    key_set(&l->from, l->base, req->from_key);
    if (slice_cmp(slice_of(l->from.text, l->from.n), slice_of(l->prefix.text, l->prefix.n)) < 0) {
        l->from = l->prefix;
        l->from_seq = UINT64_MAX;
    } else if (req->after_id) { /* For an alias that does not exist, the subtraction wraps around. */
        const uint64_t seq = version_id_is_alias(req->after_id) ? version_row_find(l->f, &l->from, req->after_id).seq : req->after_id;

        l->from_seq = MIN(l->from_seq, seq - 1);
    }
    if (req->exact) /* This avoids the tombstones of newer rows. */
        l->from_seq = MIN(l->from_seq, version_row_find(l->f, &l->prefix, 0).seq);
}

/* Adds the row at @it, or its common prefix, and moves on. */
static void row_visit(struct lister *l, struct kv_iter *it)
{
    const struct wire_str delimiter = l->req->delimiter;
    struct wire_str key = {0};
    const struct version_row row = version_row_decode(l->f, kv_iter_key(it), kv_iter_value(it), &key);
    const char *end;
    struct long_key room;

    if (!row.seq)
        return;
    end = delimiter.n ? memmem(key.p + l->prefix.n, key.n - l->prefix.n, delimiter.p, delimiter.n) : NULL;
    key_set(&l->from, 0, (struct wire_str){key.p, end ? (uint32_t)(end - key.p) + delimiter.n : key.n});
    l->from_seq = row.seq - 1;
    item_add(l, end ? &(struct version_row){0} : &row);
    l->res->eof = l->req->exact && !row.older;
    if (end) {
        key_pass(&l->from);
        kv_iter_seek(it, long_key_of(VERSIONS_ROWS, &l->from, 0, &room));
    } else if (!l->res->eof) {
        kv_iter_next(it);
    }
}

static void page_fill(struct lister *l, uint32_t max)
{
    const struct work_budget budget = work_budget();
    struct version_key end = l->prefix;
    struct long_key rooms[2];
    struct slice from, to;
    struct kv_iter *it;

    position_start(l);
    if (!l->req->exact)
        key_pass(&end);
    from = long_key_of(VERSIONS_ROWS, &l->from, l->from_seq, &rooms[0]);
    to = long_key_of(VERSIONS_ROWS, &end, 0, &rooms[1]);
    if (slice_cmp(from, to) >= 0)
        return;
    it = kv_iter_new(l->f->kv, NULL, from, to);
    l->res->eof = false;
    while (!l->res->eof && kv_iter_valid(it) && !l->f->io_error) {
        row_visit(l, it);
        if (l->res->items.n == max || l->bytes > PAGE_BYTES_MAX || !work_left(&budget))
            break;
    }
    l->res->eof = l->res->eof || !kv_iter_valid(it);
    row_iter_end(l->f, it);
    l->res->from_key = position(l);
    l->res->from_seq = l->from_seq;
}

static int list(struct lister *l)
{
    const struct version_list_req *req = l->req;
    const uint32_t max = req->max ? MIN(req->max, VERSION_LIST_MAX) : VERSION_LIST_MAX;
    const struct inode *dir = fsm_inode_get(l->f, req->dir);
    struct inode *root = protected_root(l->f, dir);
    struct fsm_below usage;

    if (!root || !root->versioning)
        return -TC_E_NODATA;
    if (req->xattr.n > FSM_XATTR_NAME_MAX || (req->id && !req->exact) || (req->prefix.n && memchr(req->prefix.p, 0, req->prefix.n)))
        return -TC_E_INVAL;
    usage = usage_below(l->f, root->ino);
    *l->res = (struct version_list_res){.eof = true, .versioned_since = root->versioned_since, .dirs = usage.dirs,
                                        .traced_since = root->traced_since,
                                        .all_files = usage.files == root->version_rows && !root->may_have_links};
    if (!root->version_rows || !version_key_at(l->f, root, dir, (struct wire_str){0}, &l->prefix))
        return 0;
    l->base = l->prefix.n;
    key_set(&l->prefix, l->base, req->prefix);
    l->res->items.items = wire_arena_alloc(l->arena, max * sizeof(struct version_item));
    if (!l->res->items.items)
        return -TC_E_LIMIT;
    if (req->id) {
        const struct version_row row = version_row_find(l->f, &l->prefix, req->id);

        l->from = l->prefix;
        if (row.seq) {
            item_add(l, &row);
            l->res->from_seq = row.seq - 1;
        }
    } else {
        page_fill(l, max);
    }
    return 0;
}

int fsm_version_list(struct fsm *f, const struct version_list_req *req, struct wire_arena *a, struct version_list_res *out)
{
    inode_cache_trim(f);
    return io_error_take(f, list(&(struct lister){.f = f, .req = req, .arena = a, .res = out}));
}
