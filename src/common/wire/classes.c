/* SPDX-License-Identifier: Apache-2.0 */
/* Implements classes.h. The decoder checks every invariant that the header states, so that no user of a map has to. */
#include "common/wire/classes.h"

#include "common/base/le.h"
#include "common/base/test_rules.h"
#include "common/wire/groups.h"
#include "common/wire/map_work.h"

enum { GROUP_HEAD = 9, INDEX_SIZE = 2 }; /* A group begins with its epoch and the number of its sets. */

const char *disk_kind_name(uint32_t kind)
{
    return kind == DISK_SSD ? "ssd" : kind == DISK_HDD ? "hdd" : "any";
}

bool shape_valid(struct layout_shape s)
{
    return s.k >= 1 && s.k < PG_VOTERS_MAX && s.m >= 1 && s.m <= PG_VOTERS_MAX - s.k && s.disks < DISK_KINDS;
}

bool class_name_valid(struct wire_str name)
{
    if (name.n < 1 || name.n > CLASS_NAME_MAX)
        return false;
    for (uint32_t i = 0; i < name.n; i++) {
        char c = name.p[i];

        if (!(c >= 'a' && c <= 'z') && !(i > 0 && ((c >= '0' && c <= '9') || c == '-' || c == '_')))
            return false;
    }
    return true;
}

bool class_name_is_coded(struct wire_str name)
{
    return name.n && (name.n != strlen(CLASS_DEFAULT_NAME) || memcmp(name.p, CLASS_DEFAULT_NAME, name.n) != 0);
}

bool holders_keep_positions(const struct map_pg *group, const uint64_t *next, uint32_t n)
{
    if (n != group->n)
        return false;
    for (uint32_t i = 0; i < n; i++) {
        for (uint32_t other = 0; other < n; other++) {
            if (other != i && (next[i] == next[other] || (next[i] == group->voters[other] && TC_RULE(OWN_POSITION))))
                return false;
        }
    }
    return true;
}

/* ---- Lookups ---- */

const struct storage_class *class_by_id(const struct classes *c, uint64_t id)
{
    for (uint32_t i = 0; c && i < c->n; i++) {
        if (c->items[i].id == id)
            return &c->items[i];
    }
    return NULL;
}

const struct storage_class *class_by_name(const struct classes *c, struct wire_str name)
{
    for (uint32_t i = 0; c && i < c->n; i++) {
        if (strlen(c->items[i].name) == name.n && memcmp(c->items[i].name, name.p, name.n) == 0)
            return &c->items[i];
    }
    return NULL;
}

const struct layout *layout_by_id(const struct classes *c, uint64_t id)
{
    for (uint32_t i = 0; i < layout_count(c); i++) {
        if (c->layouts[i].id == id)
            return &c->layouts[i];
    }
    return NULL;
}

const struct layout *layout_of_class(const struct classes *c, uint64_t class_id)
{
    for (uint32_t i = 0; i < layout_count(c); i++) {
        if (c->layouts[i].class_id == class_id && !c->layouts[i].closed)
            return &c->layouts[i];
    }
    return NULL;
}

/* The default class has more replicas than any other has parity fragments, so it comes first. */
uint64_t class_safer(const struct classes *c, uint64_t a, uint64_t b)
{
    const struct layout *x = layout_of_class(c, a), *y = layout_of_class(c, b);

    if (a == CLASS_DEFAULT || b == CLASS_DEFAULT)
        return CLASS_DEFAULT;
    if (!x || !y)
        return x ? a : y ? b : 0;
    if (x->shape.m != y->shape.m)
        return x->shape.m > y->shape.m ? a : b;
    if (x->shape.k != y->shape.k)
        return x->shape.k < y->shape.k ? a : b;
    return MIN(a, b);
}

static struct node_kind record_of(const struct classes *c, uint64_t store)
{
    uint32_t n = c ? c->n_kinds : 0, at = LOWER_BOUND(i, n, c->kinds[i].store < store);

    return at < n && c->kinds[at].store == store ? c->kinds[at] : (struct node_kind){.kind = DISK_ANY};
}

enum disk_kind classes_kind_of(const struct classes *c, uint64_t store)
{
    return record_of(c, store).kind;
}

uint64_t classes_device_of(const struct classes *c, uint64_t store)
{
    return record_of(c, store).device;
}

struct classes *classes_free(struct classes *c)
{
    if (!c)
        return NULL;
    for (uint32_t i = 0; i < c->n_layouts; i++)
        free(c->layouts[i].groups);
    free(c->kinds);
    free(c);
    return NULL;
}

/* ---- Encoding ---- */

static void *arena_take(struct wire_arena *a, size_t size)
{
    void *p = wire_arena_alloc(a, size + 1);

    ASSERT(p); /* The limits on layouts and groups keep the total near one megabyte. */
    return p;
}

/* Returns the place of @store in the ascending list, and inserts it if it is missing. */
static uint32_t node_index(struct wire_u64s *nodes, uint64_t store)
{
    uint32_t at = LOWER_BOUND(i, nodes->n, nodes->items[i] < store);

    if (at == nodes->n || nodes->items[at] != store) {
        memmove(nodes->items + at + 1, nodes->items + at, (nodes->n - at) * sizeof(store));
        nodes->items[at] = store;
        nodes->n++;
    }
    return at;
}

static uint64_t member_at(const struct map_pg *g, unsigned i)
{
    return i < g->n ? g->voters[i] : g->next[i - g->n];
}

static struct layout_table layout_head(const struct layout *l)
{
    return (struct layout_table){.id = l->id, .class_id = l->class_id, .shape = l->shape, .has_shape = true, .closed = l->closed,
                                 .changed = l->changed, .promised = l->promised, .has_promised = l->has_promised};
}

void layout_encode(const struct layout *l, struct wire_arena *a, struct layout_table *out)
{
    const size_t members = (size_t)l->n_groups * 2 * shape_width(l->shape);
    uint8_t *bytes = arena_take(a, (size_t)l->n_groups * GROUP_HEAD + members * INDEX_SIZE), *p = bytes;
    struct wire_u64s nodes = {tc_malloc(members * sizeof(uint64_t)), 0};

    count_table_pass(l->n_groups, shape_width(l->shape));
    for (const struct map_pg *g = l->groups; g < l->groups + l->n_groups; g++) {
        for (unsigned i = 0; i < (unsigned)g->n + g->n_next; i++)
            (void)node_index(&nodes, member_at(g, i));
    }
    for (const struct map_pg *g = l->groups; g < l->groups + l->n_groups; g++) {
        ASSERT(g->n == shape_width(l->shape) && (!g->n_next || g->n_next == g->n));
        put64(p, g->epoch);
        p[GROUP_HEAD - 1] = g->n_next ? 2 : 1;
        p += GROUP_HEAD;
        for (unsigned i = 0; i < (unsigned)g->n + g->n_next; i++, p += INDEX_SIZE)
            put_le(p, node_index(&nodes, member_at(g, i)), INDEX_SIZE);
    }
    *out = layout_head(l);
    out->nodes = (struct wire_u64s){memcpy(arena_take(a, nodes.n * sizeof(uint64_t)), nodes.items, nodes.n * sizeof(uint64_t)), nodes.n};
    out->groups = (struct wire_bin){bytes, (uint32_t)(p - bytes)};
    free(nodes.items);
}

struct wire_bin classes_encode(const struct classes *c, uint64_t since, struct wire_arena *a)
{
    struct class_info items[CLASSES_MAX];
    struct layout_table layouts[LAYOUTS_MAX];
    struct wire_arena scratch = {0};
    struct wire_bin bytes;
    struct buf *b;

    if (!c)
        return (struct wire_bin){0};
    for (uint32_t i = 0; i < c->n; i++)
        items[i] = (struct class_info){.id = c->items[i].id, .name = wire_str_of(c->items[i].name), .after_s = c->items[i].after_s,
                                       .uncompressed = c->items[i].uncompressed};
    for (uint32_t i = 0; i < c->n_layouts; i++) {
        layouts[i] = layout_head(&c->layouts[i]);
        if (c->layouts[i].changed > since)
            layout_encode(&c->layouts[i], &scratch, &layouts[i]);
    }
    b = wire_encode(&class_map_schema, &(struct class_map){.classes = {items, c->n}, .layouts = {layouts, c->n_layouts},
                                                           .kinds = {c->kinds, c->n_kinds}, .default_disks = c->default_disks,
                                                           .paused = c->paused, .paused_at = c->paused_at,
                                                           .last_command = c->last_command});
    bytes = (struct wire_bin){memcpy(arena_take(a, b->len), b->data, b->len), b->len};
    buf_unref(b);
    wire_arena_fini(&scratch);
    return bytes;
}

/* ---- Decoding ---- */

/* Decodes the group at *@at, and advances that. */
static bool group_decode(const struct layout_table *t, size_t *at, struct map_pg *g)
{
    const uint8_t *p = t->groups.p + *at;
    const size_t left = t->groups.n - *at, width = shape_width(t->shape), sets = left < GROUP_HEAD ? 0 : p[GROUP_HEAD - 1];
    const size_t size = GROUP_HEAD + sets * width * INDEX_SIZE;

    if (sets < 1 || sets > 2 || size > left)
        return false;
    *g = (struct map_pg){.epoch = get64(p), .n = (uint8_t)width, .n_next = (uint8_t)((sets - 1) * width),
                         .quorums = shape_quorums(t->shape), .next_quorums = shape_quorums(t->shape)};
    for (size_t i = 0; i < sets * width; i++) {
        uint64_t index = get_le(p + GROUP_HEAD + i * INDEX_SIZE, INDEX_SIZE);

        if (index >= t->nodes.n || !t->nodes.items[index])
            return false;
        *(i < width ? &g->voters[i] : &g->next[i - width]) = t->nodes.items[index];
    }
    *at += size;
    return g->epoch && holders_keep_positions(g, g->voters, g->n) && (!g->n_next || holders_keep_positions(g, g->next, g->n_next));
}

int layout_decode(const struct layout_table *t, struct layout *ret)
{
    struct layout l = {.id = t->id, .class_id = t->class_id, .changed = t->changed, .shape = t->shape, .closed = t->closed,
                       .promised = t->promised, .has_promised = t->has_promised};

    if (!shape_valid(t->shape) || !t->groups.n || !survival_keeps(survival_uniform(t->shape.m), t->promised))
        return -TC_E_BAD_MESSAGE;
    l.groups = tc_malloc(LAYOUT_GROUPS_MAX * sizeof(*l.groups));
    for (size_t at = 0; at < t->groups.n; l.n_groups++) {
        if (l.n_groups == LAYOUT_GROUPS_MAX || !group_decode(t, &at, &l.groups[l.n_groups])) {
            free(l.groups);
            return -TC_E_BAD_MESSAGE;
        }
    }
    count_table_pass(l.n_groups, shape_width(l.shape));
    *ret = l;
    return 0;
}

static int layout_take(struct classes *c, const struct layout_table *t, const struct classes *known)
{
    const struct layout *old = layout_by_id(known, t->id);
    struct layout *l = &c->layouts[c->n_layouts];

    if (t->id <= (c->n_layouts ? l[-1].id : 0) || t->id > LAYOUT_ID_MAX || t->changed < t->id)
        return -TC_E_BAD_MESSAGE;
    if (t->groups.n) {
        if (layout_decode(t, l) < 0)
            return -TC_E_BAD_MESSAGE;
    } else if (old && old->changed == t->changed) {
        *l = *old;
        l->groups = tc_memdup(old->groups, l->n_groups * sizeof(*l->groups));
    } else {
        return -TC_E_STALE_MAP;
    }
    c->n_layouts++;
    return l->closed || (class_by_id(c, l->class_id) && layout_of_class(c, l->class_id) == l) ? 0 : -TC_E_BAD_MESSAGE;
}

static bool names_take(struct classes *c, const struct class_map *msg)
{
    for (; c->n < msg->classes.n; c->n++) {
        const struct class_info *info = &msg->classes.items[c->n];

        if (info->id <= (c->n ? info[-1].id : CLASS_DEFAULT) || !class_name_valid(info->name) || class_by_name(c, info->name))
            return false;
        c->items[c->n] = (struct storage_class){.id = info->id, .after_s = info->after_s, .uncompressed = info->uncompressed};
        memcpy(c->items[c->n].name, info->name.p, info->name.n);
    }
    return !class_by_name(c, wire_str_of(CLASS_DEFAULT_NAME));
}

static bool kinds_take(struct classes *c, const struct class_map *msg)
{
    c->kinds = tc_calloc(msg->kinds.n, sizeof(*c->kinds));
    for (; c->n_kinds < msg->kinds.n; c->n_kinds++) {
        const struct node_kind *kind = &msg->kinds.items[c->n_kinds];

        if (kind->store <= (c->n_kinds ? kind[-1].store : 0) || kind->kind >= DISK_KINDS)
            return false;
        c->kinds[c->n_kinds] = *kind;
    }
    return true;
}

static int classes_take(struct classes *c, const struct class_map *msg, const struct classes *known)
{
    int r = 0;

    if (msg->classes.n > CLASSES_MAX || msg->layouts.n > LAYOUTS_MAX || msg->default_disks >= DISK_KINDS || !names_take(c, msg) ||
        !kinds_take(c, msg))
        return -TC_E_BAD_MESSAGE;
    c->default_disks = msg->default_disks;
    c->paused = msg->paused;
    c->paused_at = msg->paused_at;
    c->last_command = msg->last_command;
    for (uint32_t i = 0; r == 0 && i < msg->layouts.n; i++)
        r = layout_take(c, &msg->layouts.items[i], known);
    for (uint32_t i = 0; r == 0 && i < c->n; i++)
        r = layout_of_class(c, c->items[i].id) ? 0 : -TC_E_BAD_MESSAGE;
    return r;
}

int classes_decode(struct wire_bin bytes, const struct classes *known, struct classes **ret)
{
    struct wire_arena arena = {0};
    struct classes *c = NULL;
    struct class_map msg;
    int r = 0;

    if (bytes.n) {
        c = tc_calloc(1, sizeof(*c));
        r = wire_decode(slice_of(bytes.p, bytes.n), &class_map_schema, &arena, &msg) < 0 ? -TC_E_BAD_MESSAGE : classes_take(c, &msg, known);
    }
    wire_arena_fini(&arena);
    if (r < 0)
        classes_free(c);
    else
        *ret = c;
    return r;
}
