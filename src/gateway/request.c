/* SPDX-License-Identifier: Apache-2.0 */
/* The callbacks of the exchange switch directly to the fiber, so data passes between the server's buffers and the handler's uncopied. */
#include "gateway/request.h"

#include <string.h>

static size_t on_body(void *op, const void *data, size_t len)
{
    struct request *rq = op;
    size_t taken = 0;

    while (taken < len && rq->in_max > 0) {
        rq->in = slice_of((const char *)data + taken, MIN(len - taken, rq->in_max));
        taken += rq->in.len;
        rq->in_max = 0;
        fiber_wake(rq->f);
    }
    return taken;
}

static void on_body_end(void *op)
{
    struct request *rq = op;

    rq->body_ended = true;
    fiber_wake(rq->f);
}

static ssize_t on_read(void *op, char *buf, size_t max)
{
    struct request *rq = op;
    size_t n = MIN(max, rq->out.len);

    if (n == 0)
        return !rq->finished ? 0 : rq->broken ? -1 : EXCHANGE_END;
    memcpy(buf, rq->out.data, n);
    rq->out = slice_of((const char *)rq->out.data + n, rq->out.len - n);
    if (rq->out.len == 0)
        fiber_wake(rq->f);
    return (ssize_t)n;
}

void request_abandon(struct request *rq)
{
    rq->abandoned = true;
    if (rq->detached)
        fiber_wake(rq->f);
    else
        fiber_cancel(rq->f);
}

static void on_over(void *op)
{
    struct request *rq = op;

    rq->over = true;
    request_abandon(rq);
}

struct start {
    struct request request;
    request_fn *fn;
};

static int serve(struct fiber *f, void *arg)
{
    static const struct exchange_ops ops = {.body = on_body, .body_end = on_body_end, .read = on_read, .over = on_over};
    const struct start *start = arg;
    struct request rq = start->request;
    int r;

    rq.f = f;
    exchange_own(exchange_ref(rq.x), &ops, &rq);
    exchange_set_fiber(rq.x, f);
    r = start->fn(&rq);
    if (r < 0 && !exchange_status(rq.x))
        exchange_failed(rq.x, r);
    ASSERT(rq.over || exchange_status(rq.x));
    rq.broken = rq.broken || r < 0;
    fiber_release(f, 0);
    request_finish(&rq);
    exchange_unref(rq.x);
    return 0;
}

void request_start(struct files *files, struct exchange *x, request_fn *fn, void *arg)
{
    if (pathfs_start(&files->fs, serve, &(struct start){{.files = files, .x = x, .arg = arg}, fn}) < 0)
        exchange_failed(x, -TC_E_NOMEM);
}

ssize_t request_read(struct request *rq, size_t max, uint64_t deadline, const char **ret_data)
{
    bool in_time = true;

    if (rq->abandoned)
        return -TC_E_CANCELLED;
    if (rq->body_ended || (!rq->body_taken && !exchange_has_body(rq->x)))
        return 0;
    rq->body_taken = true;
    rq->in_max = max;
    exchange_take_body(rq->x);
    while (rq->in_max > 0 && !rq->body_ended && !rq->abandoned && in_time) {
        if (deadline == UINT64_MAX)
            fiber_wait(rq->f);
        else
            in_time = fiber_wait_until(rq->f, deadline);
    }
    if (rq->in_max == 0) {
        *ret_data = rq->in.data;
        return (ssize_t)rq->in.len;
    }
    rq->in_max = 0;
    return rq->body_ended ? 0 : rq->abandoned ? -TC_E_CANCELLED : -TC_E_TIMEDOUT;
}

static int drain(struct request *rq)
{
    while (rq->out.len > 0 && !rq->over)
        fiber_wait(rq->f);
    return rq->over ? -TC_E_CANCELLED : 0;
}

int request_write(struct request *rq, const void *data, size_t len)
{
    int r = drain(rq);

    if (r < 0 || len == 0)
        return r;
    rq->out = slice_of(data, len);
    exchange_go_on(rq->x);
    return drain(rq);
}

void request_offer(struct request *rq, const char *text)
{
    if (rq->out.len == 0)
        rq->out = slice_of(text, strlen(text));
    exchange_go_on(rq->x);
}

void request_finish(struct request *rq)
{
    rq->finished = true;
    exchange_go_on(rq->x);
    while (!rq->over)
        fiber_wait(rq->f);
}

static void release_json(struct fiber *f TC_UNUSED, void *doc)
{
    json_decref(doc);
}

json_t *request_own_json(struct request *rq, json_t *doc)
{
    fiber_defer(rq->f, release_json, doc);
    return doc;
}
