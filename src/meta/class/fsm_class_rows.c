/* SPDX-License-Identifier: Apache-2.0 */
/* Stores the classes. One row has everything but the tables, and each layout's table has a row, so that a move rewrites only that. */
#include "meta/class/reclassify_int.h"

enum { FORWARDS_MAX = 64 }; /* A longer chain of removed classes ends in the default class, which moves no data. */

const struct classes *fsm_classes(const struct fsm *f)
{
    return f->classes;
}

struct classes *classes_change(struct fsm *f)
{
    map_touch(f);
    f->classes_dirty = true;
    if (!f->classes)
        f->classes = tc_calloc(1, sizeof(*f->classes));
    return f->classes;
}

struct layout *layout_change(struct fsm *f, uint64_t id)
{
    struct layout *l = (struct layout *)layout_by_id(classes_change(f), id);

    ASSERT(l);
    l->changed = f->map_epoch;
    return l;
}

void layout_remove(struct fsm *f, uint64_t id)
{
    struct layout *l = layout_change(f, id);
    const struct layout *last = &f->classes->layouts[--f->classes->n_layouts];

    row_del(f, class_key(ROW_LAYOUT, id));
    free(l->groups);
    memmove(l, l + 1, (size_t)(last - l) * sizeof(*l));
}

static void layout_save(struct fsm *f, const struct layout *l, struct wire_arena *a)
{
    struct layout_table table;
    struct buf *row;

    layout_encode(l, a, &table);
    row = wire_encode(&layout_table_schema, &table);
    row_put(f, class_key(ROW_LAYOUT, l->id), row->data, row->len);
    buf_unref(row);
}

/* Returns whether there was a kind of a node that has been forgotten. */
static bool kinds_prune(struct fsm *f)
{
    struct classes *c = f->classes;
    const uint32_t before = c->n_kinds;

    c->n_kinds = 0;
    for (uint32_t i = 0; i < before; i++) {
        if (store_find(f, c->kinds[i].store))
            c->kinds[c->n_kinds++] = c->kinds[i];
    }
    return c->n_kinds < before;
}

void classes_flush(struct fsm *f)
{
    struct wire_arena arena = {0};
    struct wire_bin head;

    if (!f->classes || (!kinds_prune(f) && !f->classes_dirty))
        return;
    f->classes_dirty = false;
    for (uint32_t i = 0; i < f->classes->n_layouts; i++) {
        if (f->classes->layouts[i].changed == f->map_epoch)
            layout_save(f, &f->classes->layouts[i], &arena);
    }
    head = classes_encode(f->classes, UINT64_MAX, &arena);
    row_put(f, class_key(ROW_CLASSES, 0), head.p, head.n);
    wire_arena_fini(&arena);
}

static int tables_load(struct fsm *f, struct classes *tables)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, class_key(ROW_LAYOUT, 0), class_key(ROW_FORWARD, 0));
    struct wire_arena arena = {0};
    int r = 0;

    for (; r == 0 && kv_iter_valid(it); kv_iter_next(it)) {
        struct layout_table table;

        r = tables->n_layouts < LAYOUTS_MAX ? wire_decode(kv_iter_value(it), &layout_table_schema, &arena, &table) : -TC_E_DAMAGED;
        if (r == 0)
            r = layout_decode(&table, &tables->layouts[tables->n_layouts]);
        tables->n_layouts += r == 0;
    }
    row_iter_end(f, it);
    wire_arena_fini(&arena);
    return r;
}

int classes_load(struct fsm *f)
{
    struct kv_value head = {0};
    struct classes *tables;
    int r;

    f->classes = classes_free(f->classes);
    if (row_get(f, class_key(ROW_CLASSES, 0), &head) < 0)
        return f->io_error;
    tables = tc_calloc(1, sizeof(*tables));
    r = tables_load(f, tables);
    if (r == 0)
        r = classes_decode((struct wire_bin){head.data, (uint32_t)head.len}, tables, &f->classes);
    classes_free(tables);
    kv_value_free(&head);
    return f->io_error ? f->io_error : r < 0 ? -TC_E_DAMAGED : 0;
}

void class_forward(struct fsm *f, uint64_t removed, uint64_t into)
{
    const uint64_t le = htole64(into);

    row_put(f, class_key(ROW_FORWARD, removed), &le, sizeof(le));
}

uint64_t class_resolve(struct fsm *f, uint64_t id)
{
    for (unsigned i = 0; id > CLASS_DEFAULT && i <= FORWARDS_MAX; i++) {
        if (class_by_id(f->classes, id))
            return id;
        id = row_get_u64(f, class_key(ROW_FORWARD, id));
    }
    return CLASS_DEFAULT;
}

void class_dir_set(struct fsm *f, struct inode *dir, uint64_t id)
{
    if (!S_ISDIR(dir->mode) || dir->class_id == id)
        return;
    dir->class_id = id;
    inode_dirty(f, dir);
    if (id)
        row_put(f, class_key(ROW_DIRECTORY, dir->ino), "", 0);
    else
        row_del(f, class_key(ROW_DIRECTORY, dir->ino));
}

void class_dir_ends(struct fsm *f, struct inode *dir)
{
    if (S_ISDIR(dir->mode) && dir->class_id)
        dir->deleted_class = dir->class_id;
    class_dir_set(f, dir, 0);
}

uint64_t class_dir_next(struct fsm *f, uint64_t after)
{
    struct row_bounds bounds;
    struct kv_iter *it;
    uint64_t next;

    if (!f->classes || after == UINT64_MAX)
        return UINT64_MAX;
    it = row_iter(f, &bounds, class_key(ROW_DIRECTORY, after + 1), class_key(ROW_DIRECTORY, UINT64_MAX));
    next = kv_iter_valid(it) ? key_get_u64(kv_iter_key(it), 1 + sizeof(uint64_t)) : UINT64_MAX;
    row_iter_end(f, it);
    return next;
}
