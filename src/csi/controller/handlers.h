/* SPDX-License-Identifier: Apache-2.0 */
/* The handlers of the controller service, and what they share. tree.h describes the state on which they work. */
#pragma once

#include <time.h>

#include "csi/server/call.h"

int controller_create_volume(struct call *call, const void *request);
int controller_delete_volume(struct call *call, const void *request);
int controller_expand_volume(struct call *call, const void *request);
int controller_validate_volume(struct call *call, const void *request);
int controller_get_capacity(struct call *call, const void *request);
int controller_create_snapshot(struct call *call, const void *request);
int controller_delete_snapshot(struct call *call, const void *request);
int controller_list_snapshots(struct call *call, const void *request);
/* If the volume's parameters give it a trash, reduces that to the volume's size. */
void volume_limit_trash(struct call *call, const char *id);
/* The background job. */
int controller_clean_up(struct call *call);

struct snapshot {
    char *volume; /* the ID of its source */
    char *path;   /* its view of volumes/ID, or NULL if there is no link */
    int64_t size;
    struct timespec created;
};
/* Reads the symbolic link at @link into the first two members. Returns false with errno set, to EINVAL if it is not a snapshot's link. */
bool snapshot_read_link(const char *link, struct snapshot *out);
/* Returns 1 if the snapshot exists, 0 if it does not or @id is invalid, and -1 after failing the call. */
TC_MUST_CHECK int snapshot_find(struct call *call, const char *id, struct snapshot *out);
/* Takes the snapshot @path, after making the link durable that owns it. Returns 0, or -1 after failing the call. */
TC_MUST_CHECK int snapshot_take_linked(struct call *call, const char *path);

/* Creates @to like @from, which is the data of the locked @volume, or in a snapshot if that is NULL. Returns -1 after failing the call. */
TC_MUST_CHECK int volume_copy(struct call *call, const char *volume, const char *from, const char *to);
