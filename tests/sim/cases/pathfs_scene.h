/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The harness for the scripted cases of src/pathfs: a scene with two clients that run fibers, a notation for trees, and sweeps.
 *
 * A tree is written as its paths in sorted order, separated by spaces:
 *
 *   d/          a directory
 *   d/f=a100    a file with 100 bytes of the pattern that begins with 'a'; a "+" after that means that it has an extended attribute
 *   d/l>target  a symbolic link
 *   x:d/f       a hard link, only for building; it is read back as a file
 */
#pragma once

#include "pathfs/resolve.h"
#include "sim/scene.h"

/* Starts the cluster, and builds @tree through the second client. */
void pathfs_scene_start(const char *tree);
/* The same at an older feature level. */
void pathfs_scene_start_at(uint32_t level, const char *tree);
/* Right after the start: makes the files unclean, by expiring their writer's session while a storage node is down. */
void pathfs_scene_lose_writer(void);
/* Runs @fn on the first client until its fiber has ended, checks that it has left nothing behind, and returns its result. */
int pathfs_scene_run(fiber_fn *fn, void *arg);
/* The simulated node of the first client. */
struct sim_node *pathfs_scene_node(void);

/* ---- For fibers. Paths begin at the root of the filesystem. ---- */

int scene_find(struct fiber *f, const char *path, unsigned flags, struct pathfs_path *out);
/* These two fail the test if the path, or for the second one its directory, does not exist. */
struct node scene_node(struct fiber *f, const char *path);
struct pathfs_name scene_name(struct fiber *f, const char *path);
/* Returns @len bytes of the pattern that begins with @letter. They belong to the fiber. */
char *scene_pattern(struct fiber *f, char letter, size_t len);

/* ---- Sweeps ---- */

struct outcome {
    int status, rival; /* the results of the two functions, with STALE replaced by NOENT */
    const char *tree;  /* what the second client finds afterwards; NULL ends a list */
};

/*
 * Runs @fn on the first client. Before it begins, and after every event of that client until its fiber has ended, a copy of the world is
 * made in which @rival starts on the second client, or, if that is NULL, in which the fiber is cancelled. In each copy, no fiber, inode
 * reference, open file, temporary file or buffered byte may remain, and the result must be one of @outcomes. Each of those must occur.
 * Copies are expensive with the sanitizers, so those builds try only one step in SWEEP_STRIDE, and may miss outcomes.
 */
void pathfs_scene_sweep(fiber_fn *fn, fiber_fn *rival, const struct outcome *outcomes);
