/* SPDX-License-Identifier: Apache-2.0 */
/* Who is causing load on a metadata server (PROTOCOL 19.1 and 19.2). */
#pragma once

#include "meta/feature.h"

#define DESCRIBED_PATH_SIZE 4096u

/* ---- fsm_describe.c ---- */

/* The directory in which the file @ino is counted, or @ino itself if it is a directory or unknown. */
uint64_t fsm_directory_of(struct fsm *f, uint64_t ino);
/*
 * Writes the path of the directory @ino, or of the directory that has the file @ino, for an administrator. An inode in a snapshot gets the
 * current path and the name of the snapshot. Returns false if the path is not known.
 */
bool fsm_describe(struct fsm *f, uint64_t ino, char out[DESCRIBED_PATH_SIZE]);

/* ---- server_activity.c ---- */

void activity_open(struct meta_server *s);
void activity_close(struct meta_server *s);
/* Adds the server's event loop to a status document, and with @detailed also its slow steps. @admin says that the reader may see paths. */
void activity_status(struct meta_server *s, struct meta_status *d, bool detailed, bool admin);

/* ---- keys/server_keys.c ---- */

bool keys_is_admin(struct meta_server *s, uint64_t peer);
