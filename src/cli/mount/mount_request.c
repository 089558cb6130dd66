/* SPDX-License-Identifier: Apache-2.0 */
/* Passes metadata requests to a mount through an ioctl, and explains their failures (see mount_request.h). */
#include "cli/mount/mount_request.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

int mount_request(struct mount_request *q, int fd, uint16_t type, const void *req, void *res)
{
    struct buf *b = wire_encode(schema_of(type, WIRE_REQUEST), req);
    struct tercet_proof proof;

    q->m.type = type;
    q->m.len = b->len;
    q->m.status = 0;
    if (b->len > sizeof q->m.body) {
        buf_unref(b);
        return -E2BIG;
    }
    memcpy(q->m.body, b->data, b->len);
    buf_unref(b);
    if (q->source > 0 && sizeof q->m.body - q->m.len >= sizeof proof && ioctl(q->source, TERCET_IOC_PROOF, &proof) == 0)
        memcpy(q->m.body + q->m.len, &proof, sizeof proof); /* Mounts of earlier releases neither give nor need one. */
    if (ioctl(fd, TERCET_IOC_TRASH, &q->m) < 0)
        return 1;
    memset(res, 0, schema_of(type, WIRE_REPLY)->size); /* A successful reply may have no body. */
    if (q->m.status || q->m.len == 0)
        return q->m.status;
    wire_arena_reset(&q->a);
    return wire_decode(slice_of(q->m.body, q->m.len), schema_of(type, WIRE_REPLY), &q->a, res);
}

int mount_report_error(const struct mount_request *q, const char *path, int r)
{
    struct tercet_about about;
    int fd, err = errno;
    bool ours;

    if (r == 1 && (err == ENOTTY || err == ENOSYS || err == EINVAL)) {
        fd = open(path, O_RDONLY | O_CLOEXEC);
        ours = fd >= 0 && mount_has_fd(fd) && ioctl(fd, TERCET_IOC_ABOUT, &about) == 0;
        if (fd >= 0)
            (void)close(fd);
        if (ours)
            return cli_fail(q->cli, FAIL_TOO_OLD, "the mount at %s runs version %s, which does not support %s; see tercet mount --upgrade",
                            cli_quote(path), about.version, q->what);
        return mount_not_tercet(q->cli, path);
    }
    return cli_fail_on(q->cli, path, r == 1 ? err : r);
}

int mount_request_open(const struct mount_request *q, const char *dir)
{
    return mount_dir_open(q->cli, dir, NULL);
}
