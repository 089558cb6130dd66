/* SPDX-License-Identifier: Apache-2.0 */
/* Implements direct_reply.h. */
#include "fuse/direct_reply.h"

#include "client/mapped_stores.h"
#include "fuse/notify_gate.h"

struct direct_reply {
    struct env_job job;
    struct tc_mount *m;
    uint64_t unique;
    struct direct_reply *prev, *next;
    size_t len;
    uint8_t bytes[];
};

/* The kernel names a lock owner in direct I/O, and only there. */
static bool is_direct_read(const struct request *q)
{
    struct fuse_read_in in;

    if (q->opcode != FUSE_READ || q->len < sizeof(struct fuse_in_header) + sizeof(in))
        return false;
    memcpy(&in, q->raw + sizeof(struct fuse_in_header), sizeof(in));
    return in.read_flags & FUSE_READ_LOCKOWNER;
}

static void reply_run(struct env_job *j)
{
    struct direct_reply *r = container_of(j, struct direct_reply, job);

    /* This fails if the kernel has withdrawn the request, or if the mount is ending. */
    (void)notify_gate_send(fuse_session_fd(r->m->se), &(struct iovec){r->bytes, r->len}, 1);
}

static void reply_done(struct env_job *j)
{
    struct direct_reply *r = container_of(j, struct direct_reply, job);

    request_answered(r->m, r->unique);
    DL_DELETE(r->m->direct_replies, r);
    free(r);
}

bool direct_reply_start(struct tc_mount *m, const struct pending_request *t, const struct iovec *iov, int count)
{
    const struct fuse_out_header *out = iov[0].iov_base;
    struct direct_reply *r;

    if (!is_direct_read(t->q) || !tc_may_have_mappings(m->client))
        return false;
    r = tc_malloc(sizeof(*r) + out->len);
    *r = (struct direct_reply){.job = {.run = reply_run, .done = reply_done}, .m = m, .unique = t->unique};
    r->len = iov_gather(r->bytes, out->len, iov, count);
    DL_APPEND(m->direct_replies, r);
    /* Replies must not wait for each other, because unanswered READs can occupy all of the slots that the WRITE needs. */
    env_job_submit(m->env, &m->pages_queue, &r->job);
    return true;
}

void direct_replies_free(struct tc_mount *m)
{
    struct direct_reply *r, *next;

    DL_FOREACH_SAFE(m->direct_replies, r, next)
    {
        free(r);
    }
}
