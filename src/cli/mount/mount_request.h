/* SPDX-License-Identifier: Apache-2.0 */
/* Questions and orders that a mounted directory passes on to the metadata group, with the rights of whoever asks (fuse/control.h). */
#pragma once

#include "cli/mount/mount_path.h"
#include "cli/tercet.h"
#include "common/wire/wire.h"
#include "fuse/control.h"

struct mount_request {
    const struct cli *cli;
    const char *what; /* that an older version may not have */
    int source; /* an open directory that requests may name besides the one that is asked; 0: none */
    struct tercet_message m;
    struct wire_arena a;
};

/* 0: *res, valid until the next question; 1: not answered, errno says why; or -TC_E_x. E2BIG: ask for less. */
int mount_request(struct mount_request *q, int fd, uint16_t type, const void *req, void *res);
/* Says why it was not answered, or refused: mount_request() returned @r for the directory @path. Returns an exit status. */
int mount_report_error(const struct mount_request *q, const char *path, int r);
/* The directory, to be asked; -1: that was said. */
int mount_request_open(const struct mount_request *q, const char *dir);
