/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements history_list.h. Each part of a listing has a function that fills the page from the cursor on. It advances the cursor, and
 * returns 1 at the end of its part, 0 if there is more, or an error. It always makes progress, however much its first row costs.
 */
#include "meta/snapshot/history_list.h"

#include "meta/snapshot/snapshot_int.h"
#include "meta/trash/trash.h"
#include "meta/versions/versions.h"

#define PAGE_ITEMS 128U

struct lister {
    struct fsm *f;
    const struct history_list_req *req;
    struct wire_arena *arena;
    struct history_list_res *res;
    struct history_cursor *at;
    bool is_live, is_versioned; /* It has a name outside the trash and snapshots; it is the top of a versioned directory. */
    bool shadowed;              /* as in history_item, for the snapshot that is being added */
};

/* Blocks are written only under a write lease, and each lease after a snapshot has a new epoch (PROTOCOL 13.10). */
static bool is_unchanged(struct fsm *f, const struct inode *view, uint64_t ino)
{
    struct inode room;
    const struct inode *now = inode_peek(f, ino, &room);

    return now && now->epoch == view->epoch && now->size == view->size && now->base.state == view->base.state &&
           now->n_horizon == view->n_horizon && memcmp(now->horizon, view->horizon, view->n_horizon * sizeof(*view->horizon)) == 0;
}

static int add(struct lister *l, uint64_t ino, struct wire_str name)
{
    struct inode room;
    const struct inode *in = inode_peek(l->f, ino, &room);
    struct history_item item = {.part = l->at->part, .has_attr = true, .shadowed = l->shadowed};
    char *copy;

    if (!in)
        return -TC_E_DAMAGED;
    if (!S_ISDIR(in->mode) && !S_ISREG(in->mode))
        return 0;
    copy = wire_arena_alloc(l->arena, name.n + 1);
    if (!copy)
        return -TC_E_LIMIT;
    item.name = (struct wire_str){memcpy(copy, name.p, name.n), name.n};
    attr_fill(l->f, 0, in, l->arena, &item.attr);
    item.unchanged = S_ISREG(in->mode) && ino_is_view(ino) && is_unchanged(l->f, in, item.attr.file);
    ASSERT(l->res->items.n < PAGE_ITEMS);
    l->res->items.items[l->res->items.n++] = item;
    return 0;
}

static bool has_room(const struct lister *l, const struct work_budget *budget)
{
    return l->res->items.n < PAGE_ITEMS && work_left(budget);
}

static int list_one_entry(struct lister *l)
{
    uint64_t ino;
    uint32_t mode;
    int r = fsm_dentry(l->f, l->req->ino, l->req->name, &ino, &mode);

    if (r == 0)
        r = add(l, ino, l->req->name);
    return r == 0 || r == -TC_E_NOENT ? 1 : r;
}

static int list_entries(struct lister *l)
{
    struct listing listing = {.ino = l->req->ino, .cookie = l->at->position, .max = PAGE_ITEMS};
    struct readdir_res page = {0};
    struct work_budget budget;
    int r;

    if (l->req->name.n)
        return list_one_entry(l);
    r = fsm_list(l->f, &listing, l->arena, &page);
    budget = work_budget();
    for (uint32_t i = 0; r == 0 && i < page.entries.n; i++) {
        const struct dirent_item *d = &page.entries.items[i];

        if (i > 0 && !work_left(&budget))
            return 0;
        r = add(l, d->ino, d->name);
        l->at->position = d->cookie;
    }
    l->at->position = listing.cookie;
    return r < 0 ? r : page.eof;
}

static bool is_wanted(const struct lister *l, struct wire_str name)
{
    return !l->req->name.n || slice_cmp(slice_of(name.p, name.n), slice_of(l->req->name.p, l->req->name.n)) == 0;
}

/* An item without a retention only awaits the reaper. */
static int list_trash(struct lister *l)
{
    const struct work_budget budget = work_budget();
    struct row_bounds bounds;
    struct kv_iter *it;
    int r = 0;

    if (ino_is_view(l->req->ino))
        return 1;
    it = row_iter(l->f, &bounds, key_trash(TRASH_NAMES, l->req->ino, l->at->position), key_trash(TRASH_NAMES, l->req->ino, UINT64_MAX));
    for (bool room = true; r == 0 && room && kv_iter_valid(it); kv_iter_next(it), room = has_room(l, &budget)) {
        const uint64_t id = key_get_u64(kv_iter_key(it), 10);
        struct kv_value row = {0};
        struct fsm_trash item;

        l->at->position = id + 1;
        r = trash_get(l->f, l->req->ino, id, &row, &item) == 0 ? 0 : -TC_E_DAMAGED;
        if (r == 0 && item.until != item.removed && is_wanted(l, item.name))
            r = add(l, item.ino, item.name);
        kv_value_free(&row);
    }
    r = r < 0 ? r : !kv_iter_valid(it);
    row_iter_end(l->f, it);
    return r;
}

static int list_snapshots(struct lister *l)
{
    uint32_t cursor = (uint32_t)MIN(l->at->position, (uint64_t)KEPT_END);
    struct work_budget budget;
    const struct snapshot *s;
    struct visible *v;
    int r = 0;

    if (!l->is_live)
        return 1;
    v = visible_new(l->f, l->req->ino);
    budget = work_budget();
    while (r == 0 && l->res->items.n < PAGE_ITEMS && (s = visible_next(v, &budget, &cursor, &l->shadowed))) {
        const uint64_t view = view_ino(s->slot, l->req->ino);

        if (fsm_inode_get(l->f, view)) /* Most snapshots do not show the shares below them. */
            r = add(l, view, (struct wire_str){s->name, s->name_len});
    }
    r = r < 0 ? r : visible_ended(v, cursor);
    l->at->position = cursor;
    visible_free(v);
    return r;
}

static int list_versions(struct lister *l)
{
    const struct version_list_req req = {.dir = l->req->ino, .prefix = l->req->name, .exact = l->req->name.n > 0, .from_key = l->at->key,
                                         .from_seq = l->at->position, .max = PAGE_ITEMS};
    struct version_list_res page;
    int r = l->is_live && (l->is_versioned || l->req->versions) ? fsm_version_list(l->f, &req, l->arena, &page) : -TC_E_NODATA;

    if (r < 0)
        return r == -TC_E_NODATA ? 1 : r;
    for (const struct version_item *v = page.items.items; page.items.n && v < page.items.items + page.items.n; v++) {
        if (v->has_attr)
            l->res->items.items[l->res->items.n++] = (struct history_item){.part = HISTORY_VERSIONS, .name = v->key, .attr = v->attr,
                                                                           .has_attr = true};
    }
    l->at->key = page.from_key;
    l->at->position = page.from_seq;
    return page.eof;
}

/* A page has the items of one part. Most parts are empty, so it passes over those while it has the budget. */
static int fill_page(struct lister *l)
{
    static int (*const parts[HISTORY_END])(struct lister *) = {list_entries, list_trash, list_snapshots, list_versions};
    const struct work_budget budget = work_budget();

    while (l->at->part < HISTORY_END) {
        const int r = parts[l->at->part](l);

        if (r <= 0)
            return r;
        *l->at = (struct history_cursor){.part = l->at->part + 1};
        if (l->res->items.n || !work_left(&budget))
            break;
    }
    return 0;
}

int fsm_history_list(struct fsm *f, const struct history_list_req *req, struct wire_arena *a, struct history_list_res *ret)
{
    struct history_list_res res = {.items.items = wire_arena_alloc(a, PAGE_ITEMS * sizeof(struct history_item)), .next = req->at,
                                   .has_next = true};
    struct lister l = {.f = f, .req = req, .arena = a, .res = &res, .at = &res.next};
    const struct inode *in;
    int r;

    if (!res.items.items)
        return -TC_E_LIMIT;
    if (req->at.part > HISTORY_END || fsm_is_list(req->ino))
        return -TC_E_INVAL;
    inode_cache_trim(f);
    in = fsm_inode_get(f, req->ino);
    if (!in || in->state.file)
        return io_error_take(f, -TC_E_NOENT);
    l.is_live = !ino_is_view(in->ino) && in->nlink && !in->trash.names;
    l.is_versioned = in->versioning != 0;
    r = io_error_take(f, S_ISDIR(in->mode) || req->at.part == HISTORY_END ? fill_page(&l) : -TC_E_NOTDIR);
    if (r == 0)
        *ret = res;
    return r;
}
