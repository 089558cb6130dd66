/* SPDX-License-Identifier: Apache-2.0 */
/* Implements fsm_preload.h. A malformed message needs no ancestors, because it will be refused. */
#include "meta/fsm/fsm_preload.h"

#include "common/base/work.h"
#include "meta/fsm/fsm_int.h"
#include "meta/fsm/standing.h"
#include "namespace/ops.h"

struct pass {
    struct fsm *f;
    struct fsm_preload *at;
    struct work_budget budget;
    uint32_t seen;     /* inodes of the message */
    uint64_t previous; /* the last of them; a batch names the same directory many times */
};

/* Returns false if the budget has ended before the root. Each call advances by at least one level. */
static bool visit(struct pass *p, uint64_t ino)
{
    const struct inode *in;

    if (!ino || ino_is_view(ino) || ino == p->previous)
        return true;
    p->previous = ino;
    if (p->seen++ < p->at->done)
        return true;
    in = fsm_inode_get(p->f, p->at->dir ? p->at->dir : ino);
    while (in && (in = dir_above(p->f, in, in->home ? ANCESTRY_COUNTED : ANCESTRY_TREES))) {
        work_count(WORK_ITEMS, 1);
        in = dir_skip_within(p->f, in, &p->budget);
        if (in && !work_left(&p->budget)) {
            p->at->dir = in->ino;
            return false;
        }
    }
    *p->at = (struct fsm_preload){.done = p->seen};
    return true;
}

/* Only directories are visited, because the other inodes of a batch are in them, and most do not exist yet. */
static bool visit_batched(struct pass *p, const struct stream_op *op)
{
    union ns_writeback_req req;
    struct ns_operands operands;

    if (op->type == MSG_SETATTR)
        return visit(p, op->ino);
    if (ns_writeback_decode(op->type, slice_of(op->body.p, op->body.n), &p->f->arena, &req) < 0)
        return true;
    operands = ns_op_find(op->type)->operands(&req);
    for (unsigned i = 0; i < operands.n_names; i++) {
        if (!visit(p, operands.names[i].dir))
            return false;
    }
    return true;
}

static bool visit_message(struct pass *p, const struct wire_schema *schema, const void *msg)
{
    if (schema == &stream_op_schema)
        return visit_batched(p, msg);
    for (const struct wire_field *field = schema->fields; field < schema->fields + schema->n_fields; field++) {
        const void *member = wire_member(field, msg);
        const struct wire_list *list = member;

        if (field->kind == WIRE_ino && !visit(p, *(const uint64_t *)member))
            return false;
        for (uint32_t i = 0; field->kind == WIRE_LIST && i < list->n; i++) {
            if (!visit_message(p, field->sub, (const uint8_t *)list->items + (size_t)i * field->sub->size))
                return false;
        }
    }
    return true;
}

static bool preload(struct fsm *f, const struct wire_schema *schema, const void *msg, struct fsm_preload *at)
{
    const bool done = !f->formatted || f->loading || visit_message(&(struct pass){.f = f, .at = at, .budget = work_budget()}, schema, msg);

    f->io_error = 0; /* If the operation needs that row, it fails in the same way. */
    return done;
}

bool fsm_preload_request(struct fsm *f, const struct wire_schema *schema, const void *msg, struct fsm_preload *at)
{
    ASSERT(schema != &stream_req_schema); /* Decoding its operations needs the arena of an entry. */
    return preload(f, schema, msg, at);
}

#define REQUEST_MEMBER(message, request, ...) struct request request;
bool fsm_preload_entry(struct fsm *f, struct slice entry, struct fsm_preload *at)
{
    union {
        struct quota_req quota_req;
        NS_OPS(REQUEST_MEMBER)
    } msg;
    const struct wire_schema *schema;
    struct command cmd;

    wire_arena_reset(&f->arena);
    if (!entry.len || wire_decode(entry, &command_schema, &f->arena, &cmd) < 0)
        return true;
    schema = ns_op_find(cmd.type) ? schema_of((uint16_t)cmd.type, WIRE_REQUEST) : cmd.type == CMD_QUOTA ? &quota_req_schema : NULL;
    return !schema || wire_decode(slice_of(cmd.body.p, cmd.body.n), schema, &f->arena, &msg) < 0 || preload(f, schema, &msg, at);
}
