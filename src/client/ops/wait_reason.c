/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements tc_request_waits(), which says in words what an unfinished request is waiting for, for the log of slow operations. The reason
 * is derived from the client's state, so waiting itself records nothing.
 */
#include "client/ops/ops.h"

static const struct rpc *rpc_of(const struct link *l, uint64_t request)
{
    const struct rpc *r;

    DL_SEARCH_SCALAR(l->inflight, r, behalf, request);
    if (!r)
        DL_SEARCH_SCALAR(l->rpc_queue, r, behalf, request);
    return r;
}

static const char *inode_wait(const struct tc_call *call, const struct inode *i)
{
    if (i->locks && call->waiting == &i->locks->blocked)
        return "a file lock that another process holds";
    if (call->waiting == &i->wq && i->getting)
        return "a lease, which another client may have to return first";
    if (i->n_flights)
        return "the storage nodes to acknowledge writes";
    if (i->recall.purge_pending || i->outside.discarding || i->kernel.size_update)
        return "the kernel to update its cache";
    if (i->commit_inflight || i->commit_queued)
        return "the metadata leader to commit the file's size and times";
    return call->waiting == &i->wq ? "the metadata leader to grant a lease" : NULL;
}

static const char *wait_reason(struct tc_client *c, const struct tc_call *call)
{
    const char *reason = call->ino ? inode_wait(call, call->ino) : NULL;

    if (!session_valid(&c->link) || call->waiting == &c->link.session_wq)
        return "a connection to the metadata leader";
    if (call->waiting == &c->link.map_wq)
        return "the current cluster map";
    if (call->waiting == &c->room_wq || call->waiting == &c->evict.wq)
        return "memory, which is freed when buffered writes reach the storage nodes";
    if (space_is_awaited(call))
        return "the storage nodes to free the space of deleted files";
    if (reason)
        return reason;
    if (rpc_of(&c->link, call->behalf))
        return "a reply from the metadata leader, which may be recalling another client's lease";
    if (mount_op_kinds[call->kind->op] == MOUNT_KIND_READ || (call->ino && call->ino->fetching))
        return "data from the storage nodes";
    return "earlier changes of this client to become durable";
}

bool tc_request_waits(struct tc_client *c, uint64_t request, struct tc_wait *ret)
{
    const struct tc_call *call;
    bool found = false;

    DL_FOREACH(c->calls.all, call)
    {
        if (call->behalf != request || call->finished)
            continue;
        if (!found) /* The first call is the caller's, and it waits for any that it has started. */
            ret->operation = call->counted ? mount_op_names[call->kind->op] : "-";
        ret->reason = wait_reason(c, call);
        found = true;
    }
    return found;
}
