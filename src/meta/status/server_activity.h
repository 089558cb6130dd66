/* SPDX-License-Identifier: Apache-2.0 */
/* Who is causing load on a metadata server (PROTOCOL 19.2 and 19.3). */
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
void activity_tick(struct meta_server *s);
/* Takes the `activity` of a keepalive, which may be empty. */
void activity_reported(struct meta_server *s, uint64_t session, struct wire_bin encoded);
/*
 * Adds the server's event loop to a status document. With @detailed, which must follow stats_status(), it also adds the slow steps and the
 * clients' activity. @admin says that the reader may see paths and program names.
 */
void activity_status(struct meta_server *s, struct meta_status *d, bool detailed, bool admin);

/* ---- events/server_stalls.c ---- */

/* Records the slow step that a storage node's heartbeat reports, if it outlasted the election timeout. */
void event_node_stall(struct meta_server *s, uint32_t node, const struct stall *stall);

/* ---- keys/server_keys.c ---- */

bool keys_is_admin(struct meta_server *s, uint64_t peer);
