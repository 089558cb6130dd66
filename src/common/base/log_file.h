/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A file to which a daemon appends lines, such as the gateway's access log. It can be rotated without a signal, because each append first
 * checks whether the path still names the open file. A line that a failed write left incomplete is terminated by the next append. Every
 * function may block.
 */
#pragma once

#include "common/base/base.h"

struct log_file {
    const char *path; /* borrowed; NULL for standard output */
    int fd;
    bool torn; /* the last write ended in the middle of a line */
};

/* Opens or creates @path with mode 0640; "-" is standard output. Returns 0 or a negative errno. */
TC_MUST_CHECK int log_file_open(struct log_file *f, const char *path);
/*
 * Appends whole lines. If the file was renamed or deleted, the path is opened or created again first; if that fails, the lines go to the
 * old file. Returns 0 or a negative errno.
 */
TC_MUST_CHECK int log_file_append(struct log_file *f, const char *lines, size_t len);
void log_file_close(struct log_file *f);
