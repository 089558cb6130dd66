/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Expands the table of metadata operations (ops.h) into a struct ns_op for each message type, with the columns that the client and the
 * leader both use.
 */
#include "namespace/ops.h"

#include <string.h>

static unsigned trash_name_count(const struct trash_req *m)
{
    if (m->op == TRASH_RESTORE)
        return m->entry.n ? 2 : 1;
    return trash_req_takes(m);
}

/* As in a rename, an upload's source comes first. */
static struct ns_name versioning_first_name(const struct versioning_req *m)
{
    return m->op == VERSIONING_PUT ? (struct ns_name){m->from_dir, m->from_name} : (struct ns_name){m->dir, m->name};
}

/* The terms of the column `operands`, where `m` is the request. */
#define NOTHING .n_names = 0
#define INODE(field) .has_ino = true, .ino = m->field
#define NAME(dir, name) .n_names = 1, .names = {{m->dir, m->name}}
#define NAMES(dir, name, dir2, name2) .n_names = 2, .names = {{m->dir, m->name}, {m->dir2, m->name2}}
#define TAKES_X(condition) .takes_x = (condition)
#define TRASH_OPERANDS .n_names = trash_name_count(m), .names = {{trash_req_takes(m) ? m->dir : m->to, m->name}, {m->dir, m->entry}}
#define VERSIONING_OPERANDS \
    .has_ino = m->op == VERSIONING_SET, .ino = m->op == VERSIONING_SET ? m->bucket : 0, \
    .n_names = m->op == VERSIONING_PUT ? 2 : m->op != VERSIONING_SET && m->dir, .names = {versioning_first_name(m), {m->dir, m->name}}

#define UNWRAP(...) __VA_ARGS__
#define DEFINE_OP(message, request, name, operands, follows, barrier, concerns, waits, traits) \
    static struct ns_operands name##_operands(const void *req) \
    { \
        const struct request *m = req; \
\
        (void)m; \
        return (struct ns_operands){UNWRAP operands}; \
    } \
    static const struct ns_op name##_op = {name##_operands, follows, barrier, traits};
NS_OPS(DEFINE_OP)

const struct ns_op *ns_op_find(uint32_t type)
{
#define OP_ROW(message, request, name, ...) [MSG_##message] = &name##_op,
    static const struct ns_op *const ops[] = {NS_OPS(OP_ROW)};

    return type < ARRAY_SIZE(ops) ? ops[type] : NULL;
}

int ns_writeback_decode(uint32_t type, struct slice body, struct wire_arena *arena, union ns_writeback_req *ret)
{
#define SCHEMA_ROW(message, request, ...) [MSG_##message] = &request##_schema,
    static const struct wire_schema *const schemas[] = {NS_WRITEBACK_OPS(SCHEMA_ROW)};

    return type < ARRAY_SIZE(schemas) && schemas[type] ? wire_decode(body, schemas[type], arena, ret) : -TC_E_BAD_MESSAGE;
}

bool ns_names_overlap(const struct ns_operands *x, const struct ns_operands *y)
{
    for (const struct ns_name *a = x->names; a < x->names + x->n_names; a++) {
        for (const struct ns_name *b = y->names; b < y->names + y->n_names; b++) {
            if (a->dir == b->dir && a->name.n == b->name.n && !memcmp(a->name.p, b->name.p, a->name.n))
                return true;
        }
    }
    return false;
}

bool ns_op_has(uint32_t type, enum ns_trait trait)
{
    const struct ns_op *op = ns_op_find(type);

    return op && (op->traits & trait);
}
