/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends a request about the trash, snapshots, clones or usage to the metadata cluster through a mounted directory. The request is an ioctl
 * (control/control.h) that the mount forwards with the permissions of the calling user, so the command needs no key or configuration.
 */
#pragma once

#include "common/config/cli.h"
#include "common/host/helpers.h"
#include "common/wire/messages/schedule.h"
#include "control/control.h"
#include "control/mount_path.h"

/*
 * Sends @req, a message of the given @type, through the directory @fd. Returns 0 with the reply in @res, which may be NULL and is
 * valid until the next request; 1 with errno set if the ioctl failed; or a negative error. After -E2BIG, ask for fewer items. Only the main
 * thread may call it.
 */
int mount_request(int fd, uint16_t type, const void *req, void *res);
/* The same for a request that names a second open directory, such as the @source of a clone. */
int mount_request_from(int fd, int source, uint16_t type, const void *req, void *res);
/* The text for the failure @r of mount_request(). */
const char *mount_strerror(int r);
/* Prints why mount_request() returned @r for the directory @path, and returns an exit status. @what names the feature that was used. */
int mount_report_error(const struct cli *cli, const char *what, const char *path, int r);
/* Is the directory @fd a versioned bucket, or in one? The answer is false if the mount cannot tell. */
bool mount_is_versioned(int fd);

/* A position in the list of the snapshots that contain the directory @fd. Set @fd and zero the rest. */
struct snapshot_cursor {
    int fd;
    int status; /* of mount_request() */
    uint32_t next, after;
    struct snapshot_list_res res;
};
/* Returns the next snapshot, or NULL at the end or after a failure. No other request may come between two calls. */
const struct snapshot_item *snapshot_next(struct snapshot_cursor *c);
