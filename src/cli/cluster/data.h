/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the verbs that look at files and their chunks share: admin/storage_query.h for a program that waits, and a file of a mount as an
 * inode number and a size.
 */
#pragma once

#include "admin/replica_walk.h"
#include "cli/tercet.h"

/* The inode number of @dir, which must be a directory on a Tercet mount. Returns 0, or an exit status after printing the reason. */
TC_MUST_CHECK int tool_dir_inode(const struct cli *cli, const char *dir, uint64_t *ret);
/* The same, and it connects @c to the cluster that @dir is on. If @dir is NULL, it only connects. */
TC_MUST_CHECK int tool_dir_open(struct context *c, const char *dir, uint64_t *ret_ino);
/* Walk through @c, one of the kinds of admin/replica_walk.h, which takes over d->query. */
void tool_replica_walk(struct context *d, struct replica_walk *c);
bool tool_on_mount(const char *path); /* true also if that cannot be said: errors are told by whoever opens it */
void tool_print_mute(const struct storage_query *d); /* a line for each store that does not answer this machine, with what to do */
/* For humans: why a store said nothing. @error: the name of its error; @state: as the leader says. */
const char *tool_no_answer(const char *error, const char *state);
/* Flushes the regular file @path, which must be on a mount of @d's cluster. Returns 0, or an exit status after printing the reason. */
TC_MUST_CHECK int tool_file_open(const struct context *d, const char *path, struct data_file *f);
/* The same for the subcommand's argument, after connecting to the cluster that it is on. */
TC_MUST_CHECK int tool_argument_open(struct context *c, struct data_file *f);

/* storage_query_probe() and storage_query_seek(), waited for. */
void tool_stores_probe(struct context *d, bool later);
uint32_t tool_chunk_from(struct context *d, const struct data_file *f, uint32_t from);
/* Says which server is too old for @what, as status does; @dir is on a mount of the cluster. Returns an exit status. */
int tool_too_old(struct cli *cli, const char *what, const char *dir);
/* Ends the line about a chunk, and returns the width of a column that fits the addresses of its @replicas and is at least @width. */
int tool_print_chunk(const struct chunk_view *chunk, const struct replica_view_list *replicas, int width);
