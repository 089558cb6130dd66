/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The operations that only pass a request to the leader and return its encoded reply: listing, restoring and purging the trash (PROTOCOL
 * 14), setting snapshot schedules (13.17), listing snapshots and the differences between two, reporting the status of a mirror, reading a
 * directory's usage, and cloning a tree (16.8). They all use struct trash_call, despite its name.
 *
 * The leader recalls this client's leases on whatever they change, like any other client's, so nothing is validated or cached here.
 * Requests about the trash first commit the truncates that this client has deferred (safe_replace.c), so that the trash has the files'
 * previous versions. A request that the leader refuses with CROSSED is sent again.
 */
#include "client/ops/ops.h"

#include "common/wire/messages/snapshot_diff.h"
#include "common/wire/messages/schedule.h"
#include "namespace/ops.h"

/* Any request. All but USAGE begin with a context. */
union request {
    struct session_close_req head;
    uint8_t bytes[1024];
};

struct trash_call {
    struct tc_call call;
    uint16_t type;
    uint64_t began;
    struct buf *body; /* the encoded request, into which its decoded form points */
    struct wire_arena arena;
    struct buf *answer;
};

static void trash_done(struct rpc *r, int status, const void *res)
{
    struct trash_call *t = r->arg;

    t->call.busy = false;
    if (status == -TC_E_CROSSED && !t->call.answered) {
        call_wake(&t->call);
        return;
    }
    if (status == 0)
        t->answer = wire_encode(schema_of(t->type, WIRE_REPLY), res);
    call_finish(&t->call, status);
}

static void trash_tick(struct tc_call *call)
{
    struct trash_call *t = container_of(call, struct trash_call, call);
    const struct wire_schema *schema = schema_of(t->type, WIRE_REQUEST);
    union request req;
    unsigned flags = t->type == MSG_USAGE ? RPC_NO_CTX | RPC_TO_LEADER : ns_op_find(t->type) ? RPC_MUTATION : RPC_READ;
    int r;

    if ((t->type == MSG_TRASH || t->type == MSG_TRASH_LIST) && truncate_commit_all(call, t->began))
        return;
    wire_arena_reset(&t->arena);
    r = wire_decode(slice_of(t->body->data, t->body->len), schema, &t->arena, &req);
    call->busy = r == 0;
    if (r < 0)
        call_finish(call, r);
    else
        rpc_send(&call->c->link, t->type, flags, schema, &req, schema->size, schema_of(t->type, WIRE_REPLY), trash_done, t);
}

static void trash_answer(struct tc_call *call, int status)
{
    const struct buf *b = container_of(call, struct trash_call, call)->answer;

    call->fn.bytes(call->arg, status, b ? b->data : NULL, b ? b->len : 0);
}

static void trash_fini(struct tc_call *call)
{
    struct trash_call *t = container_of(call, struct trash_call, call);

    buf_unref(t->body);
    buf_unref(t->answer);
    wire_arena_fini(&t->arena);
}

static const struct call_kind change_kind = {
    .size = sizeof(struct trash_call), .op = MOUNT_OP_RENAME, .tick = trash_tick, .answer = trash_answer, .fini = trash_fini};
static const struct call_kind list_kind = {
    .size = sizeof(struct trash_call), .op = MOUNT_OP_READDIR, .tick = trash_tick, .answer = trash_answer, .fini = trash_fini};

static struct tc_call *start(struct tc_client *c, const struct call_kind *kind, uint16_t type, struct buf *body, tc_bytes_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, kind, arg);
    struct trash_call *t = container_of(call, struct trash_call, call);

    call->fn.bytes = fn;
    t->type = type;
    t->began = env_now(c->env);
    t->body = body;
    return call_start(call);
}

struct tc_call *tc_leader_request(struct tc_client *c, uint16_t type, const void *req, tc_bytes_fn *fn, void *arg)
{
    const struct wire_schema *schema = schema_of(type, WIRE_REQUEST);
    union request with;

    ASSERT(schema->size <= sizeof(with) && schema->fields[0].sub == &req_ctx_schema);
    memcpy(&with, req, schema->size);
    with.head.ctx = (struct req_ctx){0};
    req_has_ctx(&with.head);
    return start(c, ns_op_find(type) ? &change_kind : &list_kind, type, wire_encode(schema, &with), fn, arg);
}

struct tc_call *tc_trash(struct tc_client *c, const struct trash_req *req, tc_bytes_fn *fn, void *arg)
{
    return tc_leader_request(c, MSG_TRASH, req, fn, arg);
}

struct tc_call *tc_trash_list(struct tc_client *c, const struct trash_list_req *req, tc_bytes_fn *fn, void *arg)
{
    return tc_leader_request(c, MSG_TRASH_LIST, req, fn, arg);
}

struct tc_call *tc_schedule(struct tc_client *c, uint64_t dir, uint32_t uid, const struct schedule *schedule, tc_bytes_fn *fn, void *arg)
{
    struct snapshot_req req = {.ino = dir, .uid = uid, .has_schedule = true, .schedule = *schedule};

    req_has_ctx(&req);
    return start(c, &change_kind, MSG_SNAPSHOT, wire_encode(&snapshot_req_schema, &req), fn, arg);
}

struct tc_call *tc_mirror_report(struct tc_client *c, uint64_t dir, const struct mirror_report *report, tc_bytes_fn *fn, void *arg)
{
    struct snapshot_req req = {.ino = dir, .has_report = true, .report = *report};

    req_has_ctx(&req);
    return start(c, &change_kind, MSG_SNAPSHOT, wire_encode(&snapshot_req_schema, &req), fn, arg);
}

struct tc_call *tc_snapshot_list(struct tc_client *c, uint64_t dir, uint32_t after, tc_bytes_fn *fn, void *arg)
{
    struct snapshot_list_req req = {.dir = dir, .after = after};

    req_has_ctx(&req);
    return start(c, &list_kind, MSG_SNAPSHOT_LIST, wire_encode(&snapshot_list_req_schema, &req), fn, arg);
}

struct tc_call *tc_snapshot_diff(struct tc_client *c, const struct snapshot_diff_req *req, tc_bytes_fn *fn, void *arg)
{
    return tc_leader_request(c, MSG_SNAPSHOT_DIFF, req, fn, arg);
}

struct tc_call *tc_usage(struct tc_client *c, uint64_t dir, bool above, tc_bytes_fn *fn, void *arg)
{
    return start(c, &list_kind, MSG_USAGE, wire_encode(&usage_req_schema, &(struct usage_req){.ino = dir, .above = above}), fn, arg);
}

struct tc_call *tc_clone_tree(struct tc_client *c, const struct clone_tree_req *req, tc_bytes_fn *fn, void *arg)
{
    return tc_leader_request(c, MSG_CLONE_TREE, req, fn, arg);
}
