/* SPDX-License-Identifier: Apache-2.0 */
/* Implements log_file.h. Rotation is detected before each append, by comparing the open file with the one that has the name now. */
#include "common/base/log_file.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

int log_file_open(struct log_file *f, const char *path)
{
    if (strcmp(path, "-") == 0)
        *f = (struct log_file){.fd = STDOUT_FILENO};
    else
        *f = (struct log_file){.path = path, .fd = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NOCTTY, 0640)};
    return f->fd < 0 ? -errno : 0;
}

void log_file_close(struct log_file *f)
{
    if (f->path && f->fd >= 0)
        (void)close(f->fd);
    f->fd = -1;
}

/* If the new file cannot be opened, the old one stays in use, so that no line is lost. */
static void follow_rotation(struct log_file *f)
{
    struct stat named, opened;
    struct log_file next;

    if (!f->path || (stat(f->path, &named) == 0 && fstat(f->fd, &opened) == 0 && named.st_dev == opened.st_dev &&
                     named.st_ino == opened.st_ino))
        return;
    if (log_file_open(&next, f->path) == 0) {
        log_file_close(f);
        *f = next;
    }
}

static int write_all(struct log_file *f, const char *data, size_t len)
{
    while (len > 0) {
        ssize_t n = write(f->fd, data, len);

        if (n < 0 && errno != EINTR)
            return -errno;
        if (n > 0) {
            f->torn = data[n - 1] != '\n';
            data += n;
            len -= (size_t)n;
        }
    }
    return 0;
}

int log_file_append(struct log_file *f, const char *lines, size_t len)
{
    int r;

    follow_rotation(f);
    r = f->torn ? write_all(f, "\n", 1) : 0;
    return r < 0 ? r : write_all(f, lines, len);
}
