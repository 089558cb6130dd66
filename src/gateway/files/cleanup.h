/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deletes the gateway's temporary files in the background, and creates the staging directories in which COPY builds its result. Every
 * gateway deletes whatever it finds, so a crash leaves nothing for long.
 *
 * /.tercet/upload has the temporary files of uploads. /.tercet/trash, which is not the users' trash, has the staging directories and the
 * trees that are to be deleted. A staging directory's name begins with "new-", which protects it until it has been unchanged for a day.
 */
#pragma once

#include "gateway/files/files.h"

/* The time by which age is judged: the earlier of the expiry horizon and the gateway's clock, so a wrong clock deletes nothing early. */
uint64_t cleanup_time(const struct fiber *f);

/*
 * Makes one pass that deletes the files of uploads that nobody has touched for a day, because their gateway died or their client never came
 * back.
 */
void cleanup_uploads(struct files *files);
/* Deletes what is in /.tercet/trash, and looks there again periodically. */
void cleanup_trees(struct files *files);
/* For shutdown: makes all directory listings and operations on whole trees in this process fail soon, and schedules no more cleanups. */
void cleanup_stop(struct files *files);

/* Creates a staging directory, which is deleted with its content after the fiber has released it. @ret_trash is its parent. */
int cleanup_staging_dir(struct fiber *f, struct files *files, uint32_t mode, struct tc_cred owner, struct node *out, uint64_t *ret_trash);
