/* SPDX-License-Identifier: Apache-2.0 */
/* Runs a case's code on a fiber of a storage node (stripes.h). */
#include "sim/cases/stripes.h"
#include "storage/stripes/stripes.h"

struct pending_call {
    struct node_call call;
    int (*fn)(struct fiber *f, struct node_call *call);
    struct env_timer timer;
    uint64_t ino, class_id;
    uint32_t span;
};

static int call_main(struct fiber *f, void *arg)
{
    struct pending_call *p = arg;

    p->call.status = p->fn(f, &p->call);
    p->call.done = true;
    return 0;
}

static void call_begin(struct env_timer *t)
{
    struct pending_call *p = container_of(t, struct pending_call, timer);

    OK(fiber_start(&p->call.s->fibers, call_main, p));
}

struct node_call *node_call_start(uint32_t node, int (*fn)(struct fiber *f, struct node_call *call), void *arg)
{
    struct pending_call *p = tc_calloc(1, sizeof(*p)); /* It lives as long as the case. */

    *p = (struct pending_call){.call = {.s = node_at(node)->server, .arg = arg}, .fn = fn, .timer.fn = call_begin};
    env_timer_set(p->call.s->env, &p->timer, 0);
    return &p->call;
}

int node_call_finish(struct node_call *call)
{
    AWAIT(call->done);
    return call->status;
}

static int encode(struct fiber *f, struct node_call *call)
{
    const struct pending_call *p = container_of(call, struct pending_call, call);
    struct span_encode_res res;
    const int r = encode_span(f, call->s, &(struct span_encode_req){.ino = p->ino, .span = p->span, .class_id = p->class_id}, &res);

    call->idle_in_s = res.idle_in_s;
    return r;
}

struct node_call *encode_start(uint32_t node, uint64_t ino, uint32_t span, uint64_t class_id)
{
    struct node_call *call = node_call_start(node, encode, NULL);
    struct pending_call *p = container_of(call, struct pending_call, call);

    p->ino = ino;
    p->span = span;
    p->class_id = class_id;
    return call;
}

int encode_on(uint32_t node, uint64_t ino, uint32_t span, uint64_t class_id)
{
    return node_call_finish(encode_start(node, ino, span, class_id));
}
