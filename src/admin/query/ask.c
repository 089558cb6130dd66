/* SPDX-License-Identifier: Apache-2.0 */
/* Implements ask.h. */
#include "admin/query/ask.h"

#include "common/auth/own_key.h"
#include "common/env/os_env.h"

#define RETRY_NS (10 * NS_PER_MS) /* while the connection is being made */

struct fiber *tool_loop_open(void)
{
    struct fibers *set = tc_calloc(1, sizeof *set);

    if (os_env_new(&(struct os_env_options){.threads = 1}, &set->env) == 0)
        return fiber_adopt(set, os_env_run, os_env_stop);
    free(set);
    return NULL;
}

void tool_loop_close(struct fiber *f)
{
    struct fibers *set = f ? f->set : NULL;

    if (!set)
        return;
    fiber_disown(f);
    fibers_fini(set);
    os_env_free(set->env);
    free(set);
}

static int link_take(struct env *env, struct rpc_pool *pool, const char *endpoint, struct rpc_link **ret)
{
    int r;

    for (unsigned i = 0; pool && i < pool->n; i++) {
        if (strcmp(pool->idle[i]->endpoint, endpoint) == 0) {
            *ret = pool->idle[i];
            pool->idle[i] = pool->idle[--pool->n];
            return 0;
        }
    }
    r = rpc_link_open(env, endpoint, NULL, ret);
    if (r == 0)
        os_port_hold_nothing((*ret)->port); /* A request that the port held and then dropped would count as sent. */
    return r;
}

/* Only a link that has just worked is kept. */
static void link_release(struct rpc_pool *pool, struct rpc_link *link, int status)
{
    if (pool && status == 0) {
        pool->idle = tc_realloc(pool->idle, (pool->n + 1) * sizeof(struct rpc_link *));
        pool->idle[pool->n++] = link;
    } else {
        rpc_link_close(link);
    }
}

void rpc_pool_fini(struct rpc_pool *pool)
{
    while (pool->n > 0)
        rpc_link_close(pool->idle[--pool->n]);
    free(TAKE(pool->idle));
}

void rpc_ask(struct fiber *f, const char *const *endpoints, unsigned n, const struct rpc_request *req, struct rpc_answer *answers)
{
    struct rpc_query q = {.type = req->type, .body = req->body, .cluster = req->cluster, .retry_ns = RETRY_NS, .probe = !req->once,
                          .payload = req->payload, .deadline = env_now(f->env) + req->timeout_ms * NS_PER_MS};
    struct rpc_link **links = tc_calloc(n + 1, sizeof(struct rpc_link *));
    const size_t mark = fiber_mark(f);
    struct rpc_batch *batch = rpc_batch_new(f);
    struct rpc_answer *a;

    for (unsigned i = 0; i < n; i++) {
        int r = endpoints[i] ? link_take(f->env, req->pool, endpoints[i], &links[i]) : -TC_E_UNREACHABLE;

        answers[i] = (struct rpc_answer){.status = r};
        q.store = req->stores ? req->stores[i] : 0;
        if (r == 0)
            rpc_batch_send(batch, links[i], &q, &answers[i]);
    }
    a = rpc_batch_next(batch, 0);
    if (!a) /* Nothing could be sent. A loop of such requests must still let others run. */
        (void)fiber_sleep_ms(f, 0);
    while (a && !(a->status == 0 && req->enough && req->enough(a)))
        a = rpc_batch_next(batch, 0);
    fiber_release(f, mark);
    for (unsigned i = 0; i < n; i++) {
        if (req->tell_key_refusal && links[i] && !answers[i].frame && os_port_key_refused(links[i]->port))
            answers[i].status = -TC_E_PERM;
        else if (answers[i].status == -TC_E_PERM) /* Servers do not check users, so this is about the key. */
            own_key_refused(NULL);
        link_release(req->pool, links[i], answers[i].status);
    }
    free(links);
}

int rpc_ask_one(struct fiber *f, const char *endpoint, const struct rpc_request *req, void *ret_res)
{
    struct rpc_answer *a = rpc_answer_new(f);

    rpc_ask(f, &endpoint, 1, req, a);
    return ret_res ? rpc_decode(a, schema_of(req->type, WIRE_REPLY), ret_res) : a->status;
}

bool rpc_any_answer(struct rpc_answer *a TC_UNUSED)
{
    return true;
}

int rpc_apply_map(struct rpc_answer *a, struct map *map)
{
    struct cluster_map msg;
    int r = rpc_decode(a, &cluster_map_schema, &msg);

    return r < 0 ? r : map_apply(map, &msg);
}
