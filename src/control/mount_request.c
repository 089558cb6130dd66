/* SPDX-License-Identifier: Apache-2.0 */
/* Passes metadata requests to a mount through an ioctl, and explains their failures (see mount_request.h). */
#include "control/mount_request.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "common/wire/messages/versioning.h"

int mount_request_from(int fd, int source, uint16_t type, const void *req, void *res)
{
    static struct tercet_message m;
    static struct wire_arena arena;
    struct buf *b = wire_encode(schema_of(type, WIRE_REQUEST), req);
    struct tercet_proof proof;

    m = (struct tercet_message){.type = type, .len = b->len};
    memcpy(m.body, b->data, MIN(b->len, sizeof m.body));
    buf_unref(b);
    if (m.len > sizeof m.body)
        return -E2BIG;
    if (source >= 0 && sizeof m.body - m.len >= sizeof proof && ioctl(source, TERCET_IOC_PROOF, &proof) == 0)
        memcpy(m.body + m.len, &proof, sizeof proof); /* Mounts of earlier releases neither give nor need one. */
    if (ioctl(fd, TERCET_IOC_TRASH, &m) < 0)
        return 1;
    if (!res)
        return m.status;
    memset(res, 0, schema_of(type, WIRE_REPLY)->size); /* A successful reply may have no body. */
    if (m.status || m.len == 0)
        return m.status;
    wire_arena_reset(&arena);
    return wire_decode(slice_of(m.body, m.len), schema_of(type, WIRE_REPLY), &arena, res);
}

int mount_request(int fd, uint16_t type, const void *req, void *res)
{
    return mount_request_from(fd, -1, type, req, res);
}

const char *mount_strerror(int r)
{
    return r == 1 ? strerror(errno) : tc_strerror(r);
}

int mount_report_error(const struct cli *cli, const char *what, const char *path, int r)
{
    struct tercet_about about;
    bool ours;
    int fd;

    if (r != 1 || (errno != ENOTTY && errno != ENOSYS && errno != EINVAL))
        return cli_fail_on(cli, path, r == 1 ? errno : r);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    ours = fd >= 0 && mount_has_fd(fd) && ioctl(fd, TERCET_IOC_ABOUT, &about) == 0;
    close_fd(&fd);
    if (!ours)
        return mount_not_tercet(cli, path);
    return cli_fail(cli, FAIL_TOO_OLD, "the mount at %s runs version %s, which does not support %s; see tercet mount --upgrade",
                    cli_quote(path), about.version, what);
}

bool mount_is_versioned(int fd)
{
    const struct version_list_req req = {.has_ctx = true, .prefix = wire_str_of("."), .exact = true};
    struct version_list_res res;

    return mount_request(fd, MSG_VERSION_LIST, &req, &res) == 0;
}

const struct snapshot_item *snapshot_next(struct snapshot_cursor *c)
{
    while (c->status == 0 && c->next == c->res.items.n && !c->res.eof) {
        c->status = mount_request(c->fd, MSG_SNAPSHOT_LIST, &(struct snapshot_list_req){.has_ctx = true, .after = c->after}, &c->res);
        c->next = 0;
    }
    if (c->status || c->next == c->res.items.n)
        return NULL;
    c->after = c->res.items.items[c->next].k;
    return &c->res.items.items[c->next++];
}
