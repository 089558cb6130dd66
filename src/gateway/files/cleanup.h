/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deletes the gateway's temporary files in the background. Every gateway deletes whatever it finds, so a crash leaves nothing for long.
 *
 * /.tercet/upload has the files of uploads. /.tercet/trash has trees that are to be deleted, and the staging directories of copies, whose
 * names protect them for a day.
 */
#pragma once

#include "gateway/files/files.h"

/* Deletes the files of uploads that nobody has touched for a day, because their gateway died or their client never came back. */
void cleanup_uploads(struct files *files);
/* Deletes what is in /.tercet/trash, and looks there again periodically. */
void cleanup_trees(struct files *files);
/* Makes all work on whole trees end soon, and schedules no more. */
void cleanup_stop(struct files *files);

/* Creates a staging directory, which is deleted with its content after the fiber has released it. @ret_trash is its parent. */
int cleanup_staging_dir(struct fiber *f, struct files *files, uint32_t mode, struct tc_cred owner, struct node *out, uint64_t *ret_trash);
