/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Logs FUSE requests that have waited for a long time, together with what they are waiting for. A request is logged after 10 s, whenever
 * its wait has doubled since, and once more when such a request finishes. The reason comes from tc_request_waits(). Nothing is cancelled.
 */
#include "fuse/fuse_internal.h"

#include "common/base/log.h"
#include "fuse/caller/credentials.h"

#define SLOW_NS (10 * NS_PER_S)

static unsigned long seconds_waited(const struct fop *op)
{
    return (unsigned long)((env_now(op->m->env) - op->began) / NS_PER_S);
}

static void report_slow(struct env_timer *t)
{
    struct tc_mount *m = container_of(t, struct tc_mount, slow_timer);
    struct fop *op;

    DL_FOREACH(m->ops, op)
    {
        struct tc_wait wait = {.operation = "-", .reason = "the kernel, or an earlier request for the same file"};

        if ((env_now(m->env) - op->began) >> op->slow_reports < SLOW_NS)
            continue;
        op->slow_reports++;
        (void)tc_request_waits(m->client, op->request, &wait);
        LOG_WARN("fuse", "slow operation", "op=%s ino=%lu pid=%d uid=%u seconds=%lu waiting_for=\"%s\"", wait.operation,
                 (unsigned long)op->ino, op->tid, m->idmap ? thread_ids(op->tid).uid : fuse_req_ctx(op->req)->uid, seconds_waited(op),
                 wait.reason);
    }
    if (m->ops)
        env_timer_set(m->env, t, env_now(m->env) + NS_PER_S);
}

void slow_begin(struct fop *op)
{
    struct tc_mount *m = op->m;

    op->began = env_now(m->env);
    m->slow_timer.fn = report_slow;
    if (!env_timer_armed(&m->slow_timer))
        env_timer_set(m->env, &m->slow_timer, op->began + SLOW_NS);
}

void slow_end(const struct fop *op)
{
    if (op->slow_reports)
        LOG_INFO("fuse", "slow operation finished", "ino=%lu pid=%d seconds=%lu", (unsigned long)op->ino, op->tid, seconds_waited(op));
}
