/* SPDX-License-Identifier: Apache-2.0 */
/* A state machine with three storage classes, for the tests of the classes that files have. Only one file of a program may include it. */
#pragma once

#include <check.h>
#include <sys/stat.h>

#include "common/base/work.h"
#include "common/wire/messages/class_notices.h"
#include "meta/class/reclassify_int.h"
#include "unit/fsm-world.h"

enum { GROUPS = 8, NODES = 6, SIZE = 1 << 20 };
enum rank { WEAK, WIDE, NARROW, DEFAULT, RANKS }; /* in ascending order of safety */

#define OK(call) ck_assert_int_eq(call, 0)
#define APPLY(type, body, ...) world_apply(&w, type, &body##_schema, &(struct body){__VA_ARGS__})
#define REQUEST(type, body, ...) APPLY(type, body, .ctx = world_ctx(&w), __VA_ARGS__)

static const char *const names[RANKS] = {"weak", "wide", "narrow", "default"};
static const struct layout_shape shapes[DEFAULT] = {{2, 1, DISK_ANY}, {4, 2, DISK_ANY}, {2, 2, DISK_ANY}};
static uint64_t ids[RANKS], dirs[RANKS], notices_read;
static struct world w;

static inline uint64_t make(uint64_t parent, const char *name, uint32_t type)
{
    OK(w_make(&w, parent, name, type | 0777, 0));
    return w.entry.attr.ino;
}

static inline uint64_t store(uint64_t dir, const char *name, uint64_t size)
{
    const uint64_t ino = make(dir, name, S_IFREG);

    OK(w_get_x(&w, ino));
    OK(w_commit(&w, (struct commit_item){.ino = ino, .has_size = true, .size = size, .action = COMMIT_RELEASE}));
    return ino;
}

static inline int share(uint64_t to, uint64_t from)
{
    return REQUEST(MSG_CLONE, clone_req, .ino = to, .from = from, .len = SIZE);
}

static inline void assign(enum rank rank, uint64_t dir)
{
    OK(APPLY(CMD_CLASS, cmd_class, .req = {.op = CLASS_SET, .name = wire_str_of(names[rank]), .ino = dir}, .has_req = true));
}

static inline void step(void)
{
    const uint64_t before = work_done();

    OK(APPLY(CMD_RECLASSIFY, empty_msg, 0));
    ck_assert_uint_lt(work_done() - before, UINT64_C(2) * WORK_BUDGET);
}

/* Returns the number of entries. */
static inline unsigned settle(void)
{
    unsigned n = 0;

    for (; fsm_reclassify_state(w.f).has_work; n++)
        step();
    return n;
}

static inline void define(enum class_op op, enum rank rank, struct layout_shape shape)
{
    uint64_t holders[GROUPS * NODES];

    for (uint32_t i = 0; i < GROUPS * shape_width(shape); i++)
        holders[i] = 1 + (i % shape_width(shape));
    OK(APPLY(CMD_CLASS, cmd_class, .req = {.op = op, .name = wire_str_of(names[rank]), .shape = shape, .has_shape = true}, .has_req = true,
             .holders = {holders, GROUPS * shape_width(shape)}));
    ids[rank] = class_by_name(fsm_classes(w.f), wire_str_of(names[rank]))->id;
}

/* Each class has a directory. The root has the weakest, which is where a mistake would put the data. */
static inline void start_at(uint32_t level)
{
    struct pg_move all = {.pgs = {(uint64_t[]){0, 1, 2, 3, 4, 5, 6, 7}, GROUPS}, .voters = {(uint64_t[]){1, 2, 3}, 3}};

    w = (struct world){.snapshots = true};
    notices_read = 0;
    world_open(&w, false);
    world_format(&w, 1);
    for (uint32_t node = 1; node <= NODES; node++)
        OK(APPLY(CMD_STORE_REGISTER, store_register_req, .store = node, .start = 1, .node = node, .endpoint = wire_str_of("tcp://s:1"),
                 .empty = true));
    OK(APPLY(CMD_PG_UPDATE, cmd_pg_update, .moves = {&all, 1}));
    OK(APPLY(CMD_LEVEL, cmd_level, .level = level));
    OK(APPLY(CMD_CLONES, empty_msg, 0));
    OK(REQUEST(MSG_TRASH, trash_req, .op = TRASH_KEEP, .dir = INO_ROOT, .keep = 0));
    ids[DEFAULT] = CLASS_DEFAULT;
    for (enum rank rank = 0; rank < RANKS; rank++) {
        if (rank != DEFAULT)
            define(CLASS_ADD, rank, shapes[rank]);
        dirs[rank] = make(INO_ROOT, names[rank], S_IFDIR);
        assign(rank, dirs[rank]);
    }
    assign(WEAK, INO_ROOT);
    (void)settle();
}

static inline void start(void)
{
    start_at(LEVEL_NOW);
}

static inline void finish(void)
{
    world_close(&w);
}
