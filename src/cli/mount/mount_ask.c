/* SPDX-License-Identifier: Apache-2.0 */
#include "mount_ask.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

int mount_ask(struct mount_ask *q, int fd, uint16_t type, const void *req, void *res)
{
    struct buf *b = wire_encode(schema_of(type, WIRE_REQUEST), req);

    q->m.type = type;
    q->m.len = b->len;
    q->m.status = 0;
    if (b->len > sizeof q->m.body) {
        buf_unref(b);
        return -E2BIG;
    }
    memcpy(q->m.body, b->data, b->len);
    buf_unref(b);
    if (ioctl(fd, TERCET_IOC_TRASH, &q->m) < 0)
        return 1;
    memset(res, 0, schema_of(type, WIRE_REPLY)->size); /* an order may have no answer but that it was done */
    if (q->m.status || q->m.len == 0)
        return q->m.status;
    wire_arena_reset(&q->a);
    return wire_decode(slice_of(q->m.body, q->m.len), schema_of(type, WIRE_REPLY), &q->a, res);
}

int mount_refused(const struct mount_ask *q, const char *path, int r)
{
    struct tercet_about about;
    int fd, err = errno;
    bool ours;

    if (r == 1 && (err == ENOTTY || err == ENOSYS || err == EINVAL)) {
        fd = open(path, O_RDONLY | O_CLOEXEC);
        ours = fd >= 0 && ioctl(fd, TERCET_IOC_ABOUT, &about) == 0;
        if (fd >= 0)
            (void)close(fd);
        if (ours)
            return cli_failed(q->cli, "the mount at %s is served by version %s, which has no %s; see tercet mount --upgrade", path,
                              about.version, q->what);
        return cli_failed(q->cli, "%s is not on a mounted cluster", path);
    }
    return cli_failed(q->cli, "%s: %s", path, r == 1 ? strerror(err) : tc_strerror(r));
}

int mount_open(const struct mount_ask *q, const char *dir)
{
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (fd < 0)
        (void)cli_failed(q->cli, "%s: %s%s", dir, strerror(errno), errno == ENOENT ? ". Name a directory that is there" : "");
    return fd;
}
