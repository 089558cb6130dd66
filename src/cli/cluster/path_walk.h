/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds everything that `tercet scrub PATH` and `tercet verify PATH` have to check, and keeps account of what they could not.
 *
 * The live files come from the mount, which flushes them and knows the names that the leader has not got yet. The files in snapshots, in
 * the trash and among noncurrent versions follow, and come from the leader (admin/inspect/history_walk.h). Whatever cannot be reached is
 * recorded as left out, and the walk continues.
 */
#pragma once

#include "admin/inspect/history_walk.h"
#include "cli/cluster/data.h"

#define PATH_WALK_LISTED_MAX 1000U /* entries of a list in the JSON output */
#define OPTION_NO_HISTORY(flag_) \
    {.name = "no-history", .text = "leave out the PATH's snapshots, trash and noncurrent versions", .flag = (flag_)}

/* The seeds of the keys in path_walk.seen. The replica walk has the seed 0. */
enum { SEEN_LAYER = 1, SEEN_REPLICAS, SEEN_STRIPE };

struct path_walk {
    /* The caller sets these, zeroes the rest, and ends with path_walk_fini(). */
    struct context *c;
    bool no_history;
    /* Returns false if the file has vanished (see path_walk_vanished()). */
    bool (*check)(struct path_walk *w, const struct found_file *file);

    bool is_dir;            /* Otherwise the first call of check() is for the file that was named. */
    uint64_t files[PLACES]; /* that were checked */
    uint64_t n_left_out;
    bool failed;            /* Something was left out that makes the command fail. */
    json_t *left_out;       /* the first of those */
    struct seen_set seen;   /* for replica_walk, and for the caller */
    uint64_t patient_until; /* of replica_walk; an outage must not delay every file */
    struct history_walk history;
    struct live_dir *dirs;
    size_t n_dirs;
};

/* Connects, and calls check() for each file. Returns 0, or an exit status after printing why @path itself cannot be checked. */
TC_MUST_CHECK int path_walk_run(struct path_walk *w, const char *path);
void path_walk_fini(struct path_walk *w);

/* For check(): lends the connections to @c, which then also skips what earlier files have covered, and takes them back. */
void path_walk_lend(struct path_walk *w, struct replica_walk *c);
void path_walk_take_back(struct path_walk *w, struct replica_walk *c);
/* For check(), before it reports a problem: whether the file has been deleted for good meanwhile, which makes the result void. */
bool path_walk_vanished(struct path_walk *w, const struct found_file *file);

/* The quoted path of @file, and where it is kept unless the path shows that. The caller frees it. */
char *found_file_text(const struct found_file *file);
/* Adds `place`, and `version` if there is one, to @doc, and returns that. */
json_t *found_file_json(const struct found_file *file, json_t *doc);
/* Prints what was checked besides the live files, and what was left out. */
void path_walk_print(const struct path_walk *w);
/* Adds the same to @doc, and returns that. */
json_t *path_walk_json(const struct path_walk *w, json_t *doc);
