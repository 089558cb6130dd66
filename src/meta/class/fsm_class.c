/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The entries that add, edit and remove storage classes (PROTOCOL 23.2).
 *
 *   add or edit ──► open layout ── edit or remove ──► closed layout ── all nodes report it empty ──► removed
 */
#include "common/wire/map_work.h"
#include "meta/class/class_restore.h"
#include "meta/fsm/fsm_int.h"
#include "meta/nodes/fsm_replication.h"
#include "meta/restore/fsm_recovery.h"

/* Returns the number of the class with that name, or 0. */
static uint64_t class_number(const struct fsm *f, struct wire_str name)
{
    const struct storage_class *c = class_by_name(f->classes, name);

    if (name.n == strlen(CLASS_DEFAULT_NAME) && memcmp(name.p, CLASS_DEFAULT_NAME, name.n) == 0)
        return CLASS_DEFAULT;
    return c ? c->id : 0;
}

static bool has_shape(const struct fsm *f, uint64_t class_id, struct layout_shape shape)
{
    const struct layout *l = layout_of_class(f->classes, class_id);

    return l && l->shape.k == shape.k && l->shape.m == shape.m && l->shape.disks == shape.disks;
}

static bool has_settings(const struct fsm *f, uint64_t class_id, const struct class_req *req)
{
    const struct storage_class *c = class_by_id(f->classes, class_id);

    return c && has_shape(f, class_id, req->shape) && c->after_s == req->after_s && c->uncompressed == req->uncompressed;
}

static int new_layout_check(const struct fsm *f, struct layout_shape shape)
{
    if (!shape_valid(shape) || shape.m >= MIN(f->genesis.n, fsm_fewest_replicas(f)))
        return -TC_E_INVAL;
    return layout_count(f->classes) == LAYOUTS_MAX ? -TC_E_LIMIT : 1;
}

int fsm_class_check(const struct fsm *f, const struct class_req *req)
{
    const uint64_t id = class_number(f, req->name), into = class_number(f, req->into);

    if (!fsm_has_table(f))
        return -TC_E_AGAIN;
    switch (req->op) {
    case CLASS_ADD:
        if (id)
            return has_settings(f, id, req) ? 0 : -TC_E_EXIST;
        if (!class_name_valid(req->name))
            return -TC_E_INVAL;
        return f->classes && f->classes->n == CLASSES_MAX ? -TC_E_LIMIT : new_layout_check(f, req->shape);
    case CLASS_EDIT:
        if (id == CLASS_DEFAULT)
            return req->shape.k || req->shape.m || req->after_s || req->uncompressed || req->shape.disks >= DISK_KINDS ? -TC_E_INVAL : 0;
        return !id ? -TC_E_NOENT : has_shape(f, id, req->shape) ? 0 : new_layout_check(f, req->shape);
    case CLASS_REMOVE:
        return !id || !into ? -TC_E_NOENT : id == CLASS_DEFAULT || id == into ? -TC_E_INVAL : 0;
    case CLASS_SET:
        return !f->classes || (req->name.n && !id) ? -TC_E_NOENT : 0;
    case CLASS_RESUME:
        return f->classes ? 0 : -TC_E_NOENT;
    default:
        return -TC_E_INVAL;
    }
}

/* ---- Disk kinds ---- */

static void kinds_record(struct fsm *f, const struct node_kind *kinds, uint32_t n)
{
    for (const struct node_kind *k = kinds; n > 0; k++, n--) {
        const uint64_t device = fsm_level(f) >= LEVEL_POSIX ? k->device : 0;
        struct classes *c;
        uint32_t at;

        if (!store_find(f, k->store) || k->kind >= DISK_KINDS ||
            (classes_kind_of(f->classes, k->store) == k->kind && classes_device_of(f->classes, k->store) == device))
            continue;
        c = classes_change(f);
        at = LOWER_BOUND(i, c->n_kinds, c->kinds[i].store < k->store);
        if (at == c->n_kinds || c->kinds[at].store != k->store) {
            c->kinds = tc_realloc(c->kinds, (c->n_kinds + 1) * sizeof(*c->kinds));
            memmove(&c->kinds[at + 1], &c->kinds[at], (c->n_kinds++ - at) * sizeof(*c->kinds));
        }
        c->kinds[at] = (struct node_kind){.store = k->store, .kind = k->kind, .device = device};
    }
}

void fsm_count_kind(const struct fsm *f, uint64_t store, uint32_t counts[DISK_KINDS])
{
    const enum disk_kind kind = classes_kind_of(f->classes, store);

    counts[DISK_ANY]++;
    counts[kind] += kind != DISK_ANY;
}

bool fsm_tables_fit_without(const struct fsm *f, uint64_t store, const uint32_t others[DISK_KINDS], bool closed_too)
{
    const enum disk_kind kind = classes_kind_of(f->classes, store);
    const struct groups tables = f->classes ? fsm_groups(f) : (struct groups){0};

    count_table_pass(groups_count(tables), 0);
    FOR_EACH_GROUP(it, tables) {
        const uint32_t disks = it.layout ? it.layout->shape.disks : tables.classes->default_disks;

        if (others[disks] >= (it.layout ? shape_width(it.layout->shape) : f->genesis.n) || (it.layout && it.layout->closed && !closed_too))
            continue;
        if (disk_kind_fits(kind, disks) || map_is_voter(it.group, store))
            return false;
    }
    return others[DISK_ANY] >= f->genesis.n;
}

/* ---- Layouts ---- */

const struct layout *fsm_layout_exceeding(const struct fsm *f, uint32_t replicas)
{
    for (uint32_t i = 0; i < layout_count(f->classes); i++) {
        if (f->classes->layouts[i].shape.m >= replicas)
            return &f->classes->layouts[i];
    }
    return NULL;
}

static void promise_record(const struct fsm *f, struct layout *l, struct survival promised)
{
    l->has_promised = fsm_level(f) >= LEVEL_POSIX;
    if (l->has_promised)
        l->promised = survival_min(promised, survival_uniform(l->shape.m));
}

void layout_lower_promise(struct fsm *f, uint64_t id, struct survival most)
{
    const struct layout *l = layout_by_id(f->classes, id);

    if (l && fsm_level(f) >= LEVEL_POSIX)
        promise_record(f, layout_change(f, id), l->has_promised ? survival_min(l->promised, most) : most);
}

static void layout_raise_promise(struct fsm *f, const struct layout_promise *p)
{
    const struct layout *l = layout_by_id(f->classes, p->id);

    if (l && fsm_level(f) >= LEVEL_POSIX && l->changed == p->changed)
        promise_record(f, layout_change(f, p->id), survival_max(layout_promised(l), p->survives));
}

/* Makes the first table from the entry. AGAIN: the cluster has changed since that was planned. */
static int layout_make(const struct fsm *f, const struct cmd_class *cmd, struct layout *ret)
{
    const uint32_t width = shape_width(cmd->req.shape);
    struct layout l = {.shape = cmd->req.shape, .n_groups = MIN(f->genesis.pg_count, (uint32_t)LAYOUT_GROUPS_MAX)};

    if (cmd->holders.n != l.n_groups * width)
        return -TC_E_AGAIN;
    for (uint32_t i = 0; i < cmd->holders.n; i++) {
        const struct fsm_store *st = store_find(f, cmd->holders.items[i]);

        if (!st || st->state == STORE_REPLACED || st->admin == STORE_DRAIN)
            return -TC_E_AGAIN;
    }
    l.groups = tc_calloc(l.n_groups, sizeof(*l.groups));
    for (uint32_t i = 0; i < l.n_groups; i++) {
        struct map_pg *g = &l.groups[i];

        *g = (struct map_pg){.epoch = 1, .n = (uint8_t)width, .quorums = shape_quorums(l.shape), .next_quorums = shape_quorums(l.shape)};
        memcpy(g->voters, cmd->holders.items + (size_t)i * width, width * sizeof(*g->voters));
        if (!holders_keep_positions(g, g->voters, width)) {
            free(l.groups);
            return -TC_E_INVAL;
        }
    }
    if (cmd->has_promised)
        promise_record(f, &l, cmd->promised);
    *ret = l;
    return 0;
}

static void layout_open(struct fsm *f, uint64_t class_id, struct layout l)
{
    struct classes *c = classes_change(f);

    ASSERT(c->n_layouts < LAYOUTS_MAX && (!c->n_layouts || c->layouts[c->n_layouts - 1].id < f->map_epoch));
    l.id = l.changed = f->map_epoch;
    l.class_id = class_id;
    c->layouts[c->n_layouts++] = l;
}

/* The new epochs fence the encoders that still take the layout for open. */
static void layout_close(struct fsm *f, uint64_t class_id)
{
    struct layout *l = layout_change(f, layout_of_class(f->classes, class_id)->id);

    l->closed = true;
    for (uint32_t i = 0; i < l->n_groups; i++)
        l->groups[i].epoch++;
}

int op_layouts(struct fsm *f, const struct cmd_layouts *cmd)
{
    if (!f->classes)
        return -TC_E_INVAL;
    kinds_record(f, cmd->kinds.items, cmd->kinds.n);
    for (uint32_t i = 0; i < cmd->promises.n; i++)
        layout_raise_promise(f, &cmd->promises.items[i]);
    if (cmd->takers.n)
        vacancies_fill(f, cmd->takers);
    for (uint32_t i = 0; i < cmd->empty.n; i++) {
        const struct layout *l = layout_by_id(f->classes, cmd->empty.items[i].id);

        if (l && l->closed && l->changed == cmd->empty.items[i].changed && !f->classes->paused)
            layout_remove(f, l->id);
    }
    if (f->classes_dirty)
        stores_prune(f);
    return 0;
}

/* ---- Classes ---- */

static struct storage_class *class_change(struct fsm *f, uint64_t id)
{
    return (struct storage_class *)class_by_id(classes_change(f), id);
}

/* A layout's class says where the stripes of files in the default class go. */
static void layouts_pass_on(struct fsm *f, uint64_t from, uint64_t to)
{
    for (uint32_t i = 0; i < f->classes->n_layouts; i++) {
        if (f->classes->layouts[i].class_id == from)
            layout_change(f, f->classes->layouts[i].id)->class_id = to;
    }
}

/* The new class takes over any stripes that were written just as their own class was removed. */
static uint64_t class_insert(struct fsm *f, struct wire_str name)
{
    struct classes *c = classes_change(f);
    struct storage_class *added = &c->items[c->n++];

    ASSERT(c->n <= CLASSES_MAX && f->map_epoch > CLASS_DEFAULT);
    *added = (struct storage_class){.id = f->map_epoch};
    memcpy(added->name, name.p, name.n);
    layouts_pass_on(f, CLASS_DEFAULT, added->id);
    return added->id;
}

/* Adds the class if @id is 0, and otherwise edits it. */
static int class_define(struct fsm *f, uint64_t id, const struct cmd_class *cmd, bool new_layout)
{
    if (new_layout) {
        struct layout l;
        int r = layout_make(f, cmd, &l);

        if (r < 0)
            return r;
        if (id)
            layout_close(f, id);
        else
            id = class_insert(f, cmd->req.name);
        layout_open(f, id, l);
    }
    if (id == CLASS_DEFAULT) {
        classes_change(f)->default_disks = cmd->req.shape.disks;
    } else {
        struct storage_class *c = class_change(f, id);

        c->after_s = cmd->req.after_s;
        c->uncompressed = cmd->req.uncompressed;
        for (uint32_t i = 0; i < cmd->lowered.n; i++)
            layout_lower_promise(f, cmd->lowered.items[i].id, cmd->lowered.items[i].survives);
    }
    kinds_record(f, cmd->kinds.items, cmd->kinds.n);
    return 0;
}

static int class_remove(struct fsm *f, uint64_t id, uint64_t into)
{
    struct storage_class *c = class_change(f, id);
    const struct storage_class *last = &f->classes->items[--f->classes->n];

    memmove(c, c + 1, (size_t)(last - c) * sizeof(*c));
    layout_close(f, id);
    class_forward(f, id, into);
    layouts_pass_on(f, id, into);
    return 0;
}

static int class_apply(struct fsm *f, const struct cmd_class *cmd)
{
    const uint64_t id = class_number(f, cmd->req.name);
    const int r = fsm_level(f) < LEVEL_CLASSES ? -TC_E_VERSION : fsm_class_check(f, &cmd->req);

    if (r < 0)
        return r;
    if (cmd->req.op == CLASS_RESUME)
        return classes_resume(f, cmd->paused_at);
    if (cmd->req.op == CLASS_SET)
        return class_assign(f, cmd->req.ino, id);
    if (cmd->req.op == CLASS_REMOVE)
        return class_remove(f, id, class_number(f, cmd->req.into));
    return class_define(f, id, cmd, r > 0);
}

/* Giving a class to an empty directory, such as a new volume, is no reason for all nodes to walk their data. */
static bool may_move_data(struct fsm *f, const struct class_req *req)
{
    const struct inode *dir = req->op == CLASS_SET && req->ino != INO_ROOT ? fsm_inode_get(f, req->ino) : NULL;

    return !dir || class_covers_files(f, dir);
}

int op_class(struct fsm *f, const struct cmd_class *cmd)
{
    const int r = class_apply(f, cmd);

    if (r == 0 && may_move_data(f, &cmd->req)) {
        struct classes *c = classes_change(f);

        c->last_command = f->map_epoch;
    }
    return r;
}
