/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes metadata operations into a batch of the write-back log, as a client with a directory delegation would. */
#include "unit/op-batch.h"

#include <sys/stat.h>


void op_batch_add(struct op_batch *p, uint32_t type, const struct wire_schema *schema, const void *req, uint64_t ino)
{
    struct buf *b = schema ? wire_encode(schema, req) : NULL;

    ASSERT(p->n < STREAM_OPS_MAX);
    p->bodies[p->n] = b;
    p->ops[p->n++] = (struct stream_op){.type = type, .time = p->time, .ino = ino, .body = {b ? b->data : NULL, b ? b->len : 0}};
}

void op_batch_make(struct op_batch *p, uint64_t parent, const char *name, uint32_t mode)
{
    struct make_req m = {.has_ctx = true, .parent = parent, .name = wire_str_of(name), .mode = mode, .umask = 022, .uid = 10, .gid = 20,
                         .want = LEASE_X};

    if (S_ISLNK(mode))
        m.target = wire_str_of("to/there");
    op_batch_add(p, MSG_MAKE, &make_req_schema, &m, p->ino++);
}

void op_batch_chmod(struct op_batch *p, uint64_t ino, uint32_t mode)
{
    struct setattr_req m = {.has_ctx = true, .ino = ino, .mask = SET_MODE, .mode = mode};

    op_batch_add(p, MSG_SETATTR, &setattr_req_schema, &m, 0);
}

void op_batch_unlink(struct op_batch *p, uint64_t parent, const char *name, bool dir)
{
    struct unlink_req m = {.has_ctx = true, .parent = parent, .name = wire_str_of(name), .dir = dir};

    op_batch_add(p, MSG_UNLINK, &unlink_req_schema, &m, 0);
}

void op_batch_end(struct op_batch *p, uint64_t dir)
{
    op_batch_add(p, STREAM_OP_END, NULL, NULL, dir);
}

struct stream_req op_batch_request(struct op_batch *p, uint64_t n)
{
    return (struct stream_req){.has_ctx = true, .n = n, .want_inos = true, .ops = {p->ops, p->n}, .first = p->first};
}

void op_batch_clear(struct op_batch *p)
{
    for (; p->n > 0; p->n--)
        buf_unref(p->bodies[p->n - 1]);
}
