/* SPDX-License-Identifier: Apache-2.0 */
/* Implements local_store.h. */
#include "storage/background/local_store.h"

struct local_call {
    struct fiber *f;
    struct env *env;
    struct env_task wake;
    enum { CALL_NONE, CALL_READ, CALL_WRITE, CALL_DROP, CALL_PURGE } kind;
    int status;
    union {
        struct chunk_read_op read;
        struct chunk_write_op write;
        struct chunk_drop_op drop;
        struct chunk_purge_op purge;
    };
    struct chunk_read items[];
};

static void call_free(void *object)
{
    struct local_call *c = object;

    env_defer_cancel(c->env, &c->wake);
    if (c->kind == CALL_WRITE)
        env_defer_cancel(c->env, &c->write.task);
    if (c->kind == CALL_READ) {
        env_defer_cancel(c->env, &c->read.task);
        chunk_read_op_fini(&c->read);
    }
    free(c);
}

static void wake(struct env_task *task)
{
    const struct local_call *c = container_of(task, struct local_call, wake);

    fiber_complete(c->f, c->status, (struct fiber_reply){0});
}

static struct local_call *call_new(struct fiber *f, uint32_t n_items)
{
    struct local_call *c = tc_calloc(1, sizeof(*c) + n_items * sizeof(*c->items));

    c->f = f;
    c->env = f->env;
    c->wake.fn = wake;
    return fiber_hold(f, call_free, c);
}

static void call_end(void *call, int status)
{
    struct local_call *c = call;

    c->status = status;
    env_defer(c->env, &c->wake);
}

/* @started is the result of starting the operation. */
static int call_wait(struct fiber *f, int started)
{
    return started < 0 ? started : fiber_await(f);
}

static void on_read(struct chunk_read_op *op)
{
    call_end(container_of(op, struct local_call, read), 0);
}

const struct chunk_read_op *local_read(struct fiber *f, struct storage_server *s, const struct chunk_read *items, uint32_t n,
                                       bool from_disk)
{
    struct local_call *c = call_new(f, n);

    c->kind = CALL_READ;
    c->read = (struct chunk_read_op){.items = memcpy(c->items, items, n * sizeof(*items)), .n = n, .from_disk = from_disk, .done = on_read};
    chunk_store_read(s->cs, &c->read);
    (void)fiber_await(f);
    return &c->read;
}

static void on_written(struct chunk_write_op *op)
{
    int status = 0;

    for (uint32_t i = 0; i < op->n; i++)
        status = op->items[i].status < 0 ? op->items[i].status : status;
    call_end(container_of(op, struct local_call, write), status);
}

int local_write(struct fiber *f, struct storage_server *s, struct chunk_write *items, uint32_t n, struct buf *payload)
{
    struct local_call *c = call_new(f, 0);

    c->kind = CALL_WRITE;
    c->write = (struct chunk_write_op){.items = items, .n = n, .payload = payload, .done = on_written};
    chunk_store_write(s->cs, &c->write);
    return fiber_await(f);
}

static void on_dropped(struct chunk_drop_op *op, int status)
{
    call_end(op->owner, status);
}

int local_drop(struct fiber *f, struct storage_server *s, struct chunk_key key)
{
    struct local_call *c = call_new(f, 0);

    c->kind = CALL_DROP;
    c->drop = (struct chunk_drop_op){.key = key, .done = on_dropped, .owner = c};
    return call_wait(f, chunk_store_drop(s->cs, &c->drop));
}

static void on_purged(struct chunk_purge_op *op, int status)
{
    call_end(container_of(op, struct local_call, purge), status);
}

int local_purge(struct fiber *f, struct storage_server *s, struct chunk_key key, const struct spared_block *spared, uint32_t n_spared)
{
    struct local_call *c = call_new(f, 0);

    c->kind = CALL_PURGE;
    c->purge = (struct chunk_purge_op){.key = key, .spared = spared, .n_spared = n_spared, .done = on_purged};
    return call_wait(f, chunk_store_purge(s->cs, &c->purge));
}

int local_forget(struct fiber *f, struct storage_server *s, const struct chunk_key *key, const struct chunk_block *refuted)
{
    return call_wait(f, chunk_store_forget(s->cs, key, refuted, call_end, call_new(f, 0)));
}

struct loss_record { /* It is too large to be part of every call. */
    struct chunk_lost_op op;
    struct local_call *call;
};

static void on_recorded(struct chunk_lost_op *op, int status)
{
    call_end(container_of(op, struct loss_record, op)->call, status);
}

int local_record_lost(struct fiber *f, struct storage_server *s, const struct chunk_lost_op *op)
{
    struct loss_record *record = fiber_alloc(f, sizeof(*record), NULL);

    record->op = *op;
    record->op.done = on_recorded;
    record->call = call_new(f, 0);
    return call_wait(f, chunk_store_record_lost(s->cs, &record->op));
}
