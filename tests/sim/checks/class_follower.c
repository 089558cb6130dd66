/* SPDX-License-Identifier: Apache-2.0 */
/* Implements class_follower.h. */
#include "sim/checks/class_follower.h"

#include <inttypes.h>
#include <stdio.h>

#include "common/wire/messages/class_notices.h"
#include "common/wire/messages/migration.h"
#include "meta/class/reclassify_int.h"

static struct followed_file *find(const struct class_follower *node, uint64_t ino)
{
    for (uint32_t i = 0; i < node->n_files; i++) {
        if (node->files[i].ino == ino)
            return &node->files[i];
    }
    return NULL;
}

/* A write lease alone gives a file no blocks. */
static bool has_own_blocks(const struct fsm *f, const struct inode *in)
{
    return !in->state.file && may_be_striped(f, in) && in->bound > unstriped_max(f);
}

static void add_new_files(struct class_follower *node, struct fsm *f)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_table(TAB_INODE), key_table(TAB_INODE + 1));
    struct inode in;

    for (; kv_iter_valid(it); kv_iter_next(it)) {
        const uint64_t ino = key_get_u64(kv_iter_key(it), 1);

        if (inode_decode(kv_iter_value(it), ino, &in) && has_own_blocks(f, &in) && !find(node, ino)) {
            node->files = tc_realloc(node->files, (node->n_files + 1) * sizeof(*node->files));
            node->files[node->n_files++] = (struct followed_file){.ino = ino, .asks = true};
        }
    }
    row_iter_end(f, it);
}

/* Returns whether all files are to be checked. */
static bool read_notices(struct class_follower *node, struct fsm *f)
{
    bool walk = fsm_classes(f)->last_command != node->last_command;
    struct wire_arena arena = {0};
    struct class_notices_res res;

    node->last_command = fsm_classes(f)->last_command;
    while (node->notices != fsm_reclassify_state(f).notices && fsm_class_notices(f, node->notices, &arena, &res) == 0) {
        walk = walk || res.walk;
        node->notices = res.last;
        for (uint32_t i = 0; i < res.inos.n; i++) {
            struct followed_file *file = find(node, res.inos.items[i]);

            if (file)
                file->asks = true;
        }
    }
    wire_arena_fini(&arena);
    return walk;
}

static bool has_blocks(struct fsm *f, uint64_t ino)
{
    static uint64_t generations[FSM_KEPT_MAX];
    struct inode room;
    const struct inode *in = inode_peek(f, ino, &room);
    uint32_t made;

    return (in && has_own_blocks(f, in)) || fsm_kept(f, ino, generations, &made) > 0;
}

/* Stripes never return to the default class, and go to the safest other one instead (PROTOCOL 23.5). */
static uint64_t code_wanted(struct fsm *f, const struct followed_file *file, uint64_t due)
{
    if (due != CLASS_DEFAULT)
        return due;
    return file->code ? class_safer(fsm_classes(f), file->code, fsm_class_of_stripes(f, file->ino)) : 0;
}

const char *class_follower_check(struct class_follower *node, struct fsm *state)
{
    static char fault[128];
    bool walk, idle;

    if (!claims_enabled(state))
        return NULL;
    add_new_files(node, state);
    walk = read_notices(node, state);
    idle = !fsm_reclassify_state(state).has_work;
    for (uint32_t i = 0; i < node->n_files; i++) {
        struct followed_file *file = &node->files[i];
        uint64_t due;

        if (!has_blocks(state, file->ino)) {
            node->files[i--] = node->files[--node->n_files];
            continue;
        }
        due = fsm_class_due(state, file->ino);
        file->code = file->code && class_by_id(fsm_classes(state), file->code) ? file->code : 0;
        file->asks = file->asks || walk;
        if (due & CLASS_PROVISIONAL)
            continue;
        if (file->asks)
            file->code = code_wanted(state, file, due);
        file->asks = false;
        if (idle && file->code != code_wanted(state, file, due)) {
            (void)snprintf(fault, sizeof(fault), "ino=%" PRIu64 " has to move from class %" PRIu64 " to %" PRIu64 ", but has no notice",
                           file->ino, MAX(file->code, (uint64_t)CLASS_DEFAULT), code_wanted(state, file, due));
            return fault;
        }
    }
    return NULL;
}

void class_follower_reset(struct class_follower *node)
{
    free(node->files);
    *node = (struct class_follower){0};
}
