/* SPDX-License-Identifier: Apache-2.0 */
/* Implements job.h. */
#include "meta/jobs/job.h"

struct start {
    struct fiber **handle;
    job_fn *fn;
    void *arg;
};

struct meta_server *job_server(const struct fiber *f)
{
    return container_of(f->set, struct meta_server, fibers);
}

static void handle_clear(void *handle)
{
    *(struct fiber **)handle = NULL;
}

static int job_main(struct fiber *f, void *arg)
{
    const struct start *start = arg;

    if (start->handle) {
        *start->handle = f;
        (void)fiber_hold(f, handle_clear, start->handle);
    }
    start->fn(f, job_server(f), start->arg);
    return 0;
}

int job_start_from(const char *origin, struct meta_server *s, struct fiber **handle, job_fn *fn, void *arg)
{
    ASSERT(s->lead && (!handle || !*handle));
    return fiber_start_from(origin, &s->fibers, job_main, &(struct start){handle, fn, arg});
}

void job_cancel(struct fiber **handle)
{
    if (*handle)
        fiber_cancel(*handle);
    ASSERT(!*handle);
}

int job_pause(struct fiber *f, uint64_t ns)
{
    struct meta_server *s = job_server(f);
    int r = fiber_sleep_until(f, env_now(f->env) + ns);

    while (r == 0 && (!server_ready(s) || fsm_loading(s->fsm))) /* lead_tick() explains both conditions. */
        r = fiber_sleep_until(f, env_now(f->env) + TICK_NS);
    return r;
}

int job_call(struct fiber *f, const struct rpc_query *q, void *ret_res)
{
    return rpc(f, store_link(job_server(f), q->store), q, ret_res);
}

/* ---- Proposals ---- */

/* Connects a job to its operation, which goes on without the job if that ends first. */
struct proposer {
    struct fiber *f;
    struct meta_op *op; /* NULL once it has been applied or given up */
    bool applied;
    int status;
};

static void proposer_free(void *proposer)
{
    struct proposer *p = proposer;

    if (p->op)
        p->op->arg = NULL;
    free(p);
}

static void proposer_wake(struct meta_op *op, bool applied, int status)
{
    struct proposer *p = TAKE(op->arg);

    if (!p)
        return;
    *p = (struct proposer){.f = p->f, .applied = applied, .status = status};
    fiber_wake(p->f);
}

static void on_applied(struct meta_server *s TC_UNUSED, struct meta_op *op, int status)
{
    proposer_wake(op, true, status);
}

/* Returns whether nobody caches the inodes of @op or holds a delegation for them any more. */
static bool is_recalled(struct meta_op *op)
{
    struct meta_server *s = op->s;

    if (op->lease.state == LEASE_OP_QUEUED && !lease_op_admissible(&op->lease))
        return false;
    if (op->lease.state == LEASE_OP_QUEUED)
        lease_op_begin(&op->lease);
    if (!op->told && !op_wait_dirs(op)) {
        op->told = true;
        for (unsigned i = 0; i < op->n_inos; i++)
            lease_recall_s(s->lead->leases, &op->lease, op->inos[i], 0, RECALL_ALL, wire_str_of(""), env_now(s->env));
    }
    if (op->lease.waits)
        server_turn(s);
    if (op->lease.waits || lease_op_blocked(&op->lease))
        return false;
    lease_op_proposed(s->lead->leases, &op->lease);
    return true;
}

void job_op_ready(struct meta_op *op)
{
    if (op->applied != on_applied || op->proposed || (op->n_inos && !is_recalled(op)))
        return;
    op->proposed = server_propose(op->s, op->type, op->body, op) == 0;
    if (!op->proposed) {
        proposer_wake(op, false, 0);
        op_free(op);
    }
}

static void submit(struct proposer *p, uint32_t type, struct buf *body, const uint64_t *inos, unsigned n)
{
    struct meta_server *s = job_server(p->f);
    struct meta_op *op = n && s->lead->grace ? NULL : op_new(s, OP_INTERNAL, NULL); /* During the grace period, leases are unknown. */

    if (!op)
        return;
    p->op = op;
    op->type = (uint16_t)type;
    op->frame = buf_ref(body);
    op->body = slice_of(body->data, body->len);
    op->applied = on_applied;
    op->arg = p;
    for (; op->n_inos < n; op->n_inos++) {
        op->inos[op->n_inos] = inos[op->n_inos];
        lease_op_add(&op->lease, inos[op->n_inos], LEASE_MODE_CHANGE);
    }
    if (n)
        lease_op_enqueue(s->lead->leases, &op->lease);
    job_op_ready(op);
}

int job_propose_change(struct fiber *f, uint32_t type, const struct wire_schema *schema, const void *body, const uint64_t *inos,
                       unsigned n)
{
    size_t mark = fiber_mark(f);
    struct buf *encoded = fiber_own_buf(f, wire_encode(schema, body));
    struct proposer *p = fiber_hold(f, proposer_free, tc_calloc(1, sizeof *p));
    int r;

    ASSERT(n <= LEASE_OP_INOS && type <= UINT16_MAX);
    p->f = f;
    while (!p->applied && !fiber_cancelled(f)) {
        submit(p, type, encoded, inos, n);
        while (p->op && !fiber_cancelled(f))
            fiber_wait(f);
        if (!p->applied)
            (void)job_pause(f, TICK_NS);
    }
    r = p->applied ? p->status : -TC_E_CANCELLED;
    fiber_release(f, mark);
    return r;
}

int job_propose(struct fiber *f, uint32_t type, const struct wire_schema *schema, const void *body)
{
    return job_propose_change(f, type, schema, body, NULL, 0);
}
