/* SPDX-License-Identifier: Apache-2.0 */
#include "gateway/files/operation.h"

void *operation_new(size_t size, const struct operation_ops *ops, struct files *f, struct exchange *x, const struct path *path)
{
    struct operation *op = tc_calloc(1, size);

    *op = (struct operation){.ops = ops, .f = f, .x = x, .path = path ? *path : (struct path){0}};
    f->n_ops++;
    exchange_own(x, &ops->exchange, op);
    return op;
}

void operation_free(struct operation *op)
{
    if (op->ops->fini)
        op->ops->fini(op);
    walk_drop(&op->walk);
    path_fini(&op->path);
    op->f->n_ops--;
    free(op);
}

bool operation_resume(struct operation *op, int status)
{
    op->call = NULL;
    op->busy = false;
    if (!op->x) {
        operation_free(op);
        return false;
    }
    if (status < 0)
        exchange_failed(op->x, status);
    return status >= 0;
}

void operation_over(void *state)
{
    struct operation *op = state;
    struct tc_call *call = op->call ? op->call : op->walk.call;

    op->x = NULL;
    if (call)
        tc_client_cancel(op->f->client, call);
    else if (!(op->ops->cancel && op->ops->cancel(op)) && !op->busy)
        operation_free(op);
}
