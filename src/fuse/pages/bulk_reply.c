/* SPDX-License-Identifier: Apache-2.0 */
/* Implements bulk_reply.h. */
#include "fuse/pages/bulk_reply.h"

#include <errno.h>
#include <sys/uio.h>

#include "common/base/log.h"

struct bulk_reply {
    struct env_job job;
    struct tc_mount *m;
    uint64_t ino;
    struct tc_read_data *data;
    int fd, count, error;
    bool sent;
    struct fuse_out_header out;
    struct bulk_reply *prev, *next;
    struct iovec iov[];
};

static void send_run(struct env_job *j)
{
    struct bulk_reply *r = container_of(j, struct bulk_reply, job);

    r->error = writev(r->fd, r->iov, r->count) < 0 ? errno : 0;
    r->sent = true;
}

static void send_done(struct env_job *j)
{
    struct bulk_reply *r = container_of(j, struct bulk_reply, job);

    if (r->error && r->error != ENOENT && r->error != ENODEV) /* With those, the kernel has withdrawn the request. */
        LOG_WARN("fuse", "the kernel has rejected the reply to a read", "ino=%llu errno=%d", (unsigned long long)r->ino, r->error);
    request_answered(r->m, r->out.unique);
    tc_read_release(r->m->client, r->data);
    DL_DELETE(r->m->bulk_replies, r);
    free(r);
}

bool bulk_reply_start(struct tc_mount *m, const struct pending_request *t, const struct iovec *iov, int count)
{
    const struct fuse_out_header *out = iov[0].iov_base;
    const uint32_t asked = m->bulk_read ? request_read_in(t->q).size : 0;
    struct bulk_reply *r;

    if (!asked || out->len != sizeof(*out) + asked || !env_offloads(m->env, asked) || invalidation_is_running(m, request_inode(m, t->q)))
        return false;
    r = tc_malloc(sizeof(*r) + ((size_t)count * sizeof(*iov)));
    *r = (struct bulk_reply){.job = {.run = send_run, .done = send_done}, .m = m, .ino = request_inode(m, t->q),
                             .data = tc_read_keep(m->bulk_read), .fd = fuse_session_fd(m->se), .count = count, .out = *out};
    memcpy(r->iov, iov, (size_t)count * sizeof(*iov));
    r->iov[0].iov_base = &r->out;
    DL_APPEND(m->bulk_replies, r);
    env_work_submit(m->env, &r->job);
    return true;
}

void bulk_replies_finish(struct tc_mount *m, uint64_t ino)
{
    for (struct bulk_reply *r = m->bulk_replies, *next; r; r = next) {
        next = r->next;
        if (ino && r->ino != ino)
            continue;
        env_work_cancel(m->env, &r->job);
        if (!r->sent)
            send_run(&r->job);
        send_done(&r->job);
    }
}
