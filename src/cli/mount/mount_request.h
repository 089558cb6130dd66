/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends a request about the trash, snapshots, clones or usage to the metadata cluster through a mounted directory. The request is an ioctl
 * (fuse/control.h) that the mount forwards with the permissions of the calling user, so the command needs no key or configuration.
 */
#pragma once

#include "cli/mount/mount_path.h"
#include "cli/tercet.h"
#include "common/wire/wire.h"
#include "fuse/control.h"

/* The buffers for a series of requests. Set @cli and @what, zero the rest, and call wire_arena_fini() on @a at the end. */
struct mount_request {
    const struct cli *cli;
    const char *what; /* the feature's name, for the message that the mount is too old to support it */
    int source; /* a second open directory that the request names, as the source of a clone; 0 if none */
    struct tercet_message m;
    struct wire_arena a;
};

/*
 * Sends @req, a message of the given @type, through the directory @fd. Returns 0 with the reply in @res, which is valid until the next
 * request; 1 with errno set if the ioctl failed; or a negative error. After -E2BIG, ask for fewer items.
 */
int mount_request(struct mount_request *q, int fd, uint16_t type, const void *req, void *res);
/* Prints why mount_request() returned @r for the directory @path, and returns an exit status. */
int mount_report_error(const struct mount_request *q, const char *path, int r);
/* Opens @dir for requests. Returns the descriptor, or -1 after printing the reason. */
int mount_request_open(const struct mount_request *q, const char *dir);
