/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Storage classes and their layouts, in memory and as a part of the cluster map (PROTOCOL 23). The state machine, the storage nodes and the
 * commands all use this one form. A cluster that has never had a class has none of it, so every function that reads accepts NULL.
 *
 * A class or a layout is numbered with the map epoch of its creation. Restores bump that epoch, so no number is ever reused.
 */
#pragma once

#include "common/wire/survival.h"

enum {
    CLASSES_MAX = 8,          /* besides the default class */
    LAYOUTS_MAX = 12,         /* open and closed together; one log entry may have to change all their groups */
    LAYOUT_GROUPS_MAX = 1024, /* A cluster with fewer placement groups has as many holder groups in each layout. */
    CLASS_NAME_MAX = 32,
    CLASS_DEFAULT = 1, /* the number of the class that the placement table serves */
};
#define CLASS_DEFAULT_NAME "default"
#define UNSTRIPED_MAX (UINT64_C(64) << 10) /* Files of up to this size stay in the default class. */

/* DISK_ANY is no restriction in a class, and an unknown kind in a node. */
enum disk_kind { DISK_ANY, DISK_SSD, DISK_HDD, DISK_KINDS };

/* k data fragments and m parity fragments on one kind of disk. With k = 1, the fragments are plain copies. */
#define LAYOUT_SHAPE(F, S, L) \
    F(u32, k, 1, false) \
    F(u32, m, 2, false) \
    F(u32, disks, 3, false) /* enum disk_kind */
WIRE_DECLARE(layout_shape, LAYOUT_SHAPE)

#define CLASS_INFO(F, S, L) \
    F(u64, id, 1, true) \
    F(str, name, 2, true) \
    F(u64, after_s, 3, false) /* for how long data must be idle before it moves */ \
    F(boolean, uncompressed, 4, false)
WIRE_DECLARE(class_info, CLASS_INFO)

#define LAYOUT_TABLE(F, S, L) \
    F(u64, id, 1, true) \
    F(u64, class_id, 2, true) /* The class of a closed layout may have been removed. */ \
    S(layout_shape, shape, 3, true) \
    F(boolean, closed, 4, false) \
    F(u64, changed, 5, true) /* the map epoch of its last change */ \
    F(u64s, nodes, 6, false) /* ascending */ \
    F(bin, groups, 7, false) /* see DISK_FORMAT.md; a delta omits the table of an unchanged layout */ \
    S(survival, promised, 8, false) /* absent if it has never been recorded */
WIRE_DECLARE(layout_table, LAYOUT_TABLE)

#define NODE_KIND(F, S, L) \
    F(u64, store, 1, true) \
    F(u32, kind, 2, false) \
    F(u64, device, 3, false) /* as in struct site */
WIRE_DECLARE(node_kind, NODE_KIND)

/* All lists are in ascending order of their first field. */
#define CLASS_MAP(F, S, L) \
    L(class_info, classes, 1, false) \
    L(layout_table, layouts, 2, false) \
    L(node_kind, kinds, 3, false) \
    F(u32, default_disks, 4, true) \
    F(boolean, paused, 5, false) \
    F(u64, paused_at, 6, false) \
    F(u64, last_command, 7, false)
WIRE_DECLARE(class_map, CLASS_MAP)

struct storage_class {
    uint64_t id, after_s;
    char name[CLASS_NAME_MAX + 1];
    bool uncompressed; /* New stripes are not compressed. */
};

struct layout {
    uint64_t id, class_id, changed;
    struct layout_shape shape;
    struct survival promised; /* Read it with layout_promised(). */
    bool closed, has_promised;
    uint32_t n_groups;
    struct map_pg *groups; /* Each set has k + m members, in the order of their positions, and the quorums of shape_quorums(). */
};

struct classes {
    struct storage_class items[CLASSES_MAX]; /* Each has exactly one open layout. */
    struct layout layouts[LAYOUTS_MAX];
    struct node_kind *kinds;
    uint32_t n, n_layouts, n_kinds;
    uint32_t default_disks; /* the kind to which the placement table is restricted */
    bool paused;            /* A restore or an abandonment has suspended the deletion of fragments. */
    uint64_t paused_at;     /* the map epoch at which the last pause began, or 0 */
    uint64_t last_command;  /* the map epoch of the last class command, which makes the nodes walk their data (PROTOCOL 23.13) */
};

static inline uint32_t shape_width(struct layout_shape s)
{
    return s.k + s.m;
}

/* A stripe is written to all holders, and any k of them can supply it. */
static inline struct replication shape_quorums(struct layout_shape s)
{
    return (struct replication){.n = shape_width(s), .w = shape_width(s), .r = s.k};
}

/* What every group is to survive (PROTOCOL 6.14). No layout has ever been accepted unless it survived the loss of one zone. */
static inline struct survival layout_promised(const struct layout *l)
{
    return l->has_promised ? l->promised : survival_uniform(1);
}

static inline struct layout_promise layout_promise_of(const struct layout *l, struct survival survives)
{
    return (struct layout_promise){.id = l->id, .changed = l->changed, .survives = survives, .has_survives = true};
}

/* A stub records this of the layout that has its bytes. It is never 0, and only says where to look first. */
static inline uint8_t layout_hint(uint64_t layout)
{
    return (uint8_t)(1 + layout % UINT8_MAX);
}

static inline bool disk_kind_fits(uint32_t kind, uint32_t wanted)
{
    return wanted == DISK_ANY || kind == wanted;
}

/* Returns "any", "ssd" or "hdd". */
const char *disk_kind_name(uint32_t kind);
bool shape_valid(struct layout_shape s);
/* A name consists of lowercase letters, digits, hyphens and underscores, and begins with a letter. */
bool class_name_valid(struct wire_str name);
bool class_name_is_coded(struct wire_str name); /* It names another class than the default one. */
/* Whether the @n nodes of @next are distinct and fill the group, and each that is a member already stays at its position. */
bool holders_keep_positions(const struct map_pg *group, const uint64_t *next, uint32_t n);

/* These return NULL if there is none. */
const struct storage_class *class_by_id(const struct classes *c, uint64_t id);
const struct storage_class *class_by_name(const struct classes *c, struct wire_str name);
const struct layout *layout_by_id(const struct classes *c, uint64_t id);
const struct layout *layout_of_class(const struct classes *c, uint64_t class_id); /* the open one */
/* Returns the safer of two classes (PROTOCOL 23.5). One that is 0 or has been removed counts as none. */
uint64_t class_safer(const struct classes *c, uint64_t a, uint64_t b);

static inline uint32_t layout_count(const struct classes *c)
{
    return c ? c->n_layouts : 0;
}

enum disk_kind classes_kind_of(const struct classes *c, uint64_t store);
uint64_t classes_device_of(const struct classes *c, uint64_t store);

/* Returns NULL. */
struct classes *classes_free(struct classes *c);
/* Encodes a class_map in memory from @a, without the tables that have not changed since the map epoch @since. NULL yields no bytes. */
struct wire_bin classes_encode(const struct classes *c, uint64_t since, struct wire_arena *a);
/* The reverse, which copies omitted tables from @known. Errors: BAD_MESSAGE, or STALE_MAP if @known lacks such a table. */
TC_MUST_CHECK int classes_decode(struct wire_bin bytes, const struct classes *known, struct classes **ret);

/* The table of one layout. The decoder allocates the groups, which the caller frees. */
void layout_encode(const struct layout *l, struct wire_arena *a, struct layout_table *out);
TC_MUST_CHECK int layout_decode(const struct layout_table *t, struct layout *ret);
