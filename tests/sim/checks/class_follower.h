/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An ideal storage node, which moves a file's blocks as soon as it learns of their class. It asks only when the file is new, when its class
 * was provisional, and when a notice or a walk says so. If it still has blocks in the wrong class once the state machine has no work left,
 * then `tercet class list --wait` would report a false success (PROTOCOL 23.18).
 */
#pragma once

#include "meta/fsm/fsm.h"

struct followed_file {
    uint64_t ino;
    uint64_t code; /* the class of its stripes, or 0 while it has replicas */
    bool asks;
};

/* It begins zeroed. */
struct class_follower {
    uint64_t notices, last_command;
    struct followed_file *files;
    uint32_t n_files;
};

/* Follows @state, which may have applied any number of entries since the last call. Returns a description of a fault, or NULL. */
const char *class_follower_check(struct class_follower *node, struct fsm *state);
/* Frees its memory, and returns it to the initial state. */
void class_follower_reset(struct class_follower *node);
