/* SPDX-License-Identifier: Apache-2.0 */
/* Implements round.h. */
#include "meta/jobs/round.h"

#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "meta/nodes/fsm_replication.h"

struct round {
    struct fiber *f;
    struct meta_server *s;
    struct round_rules rules;
    size_t mark; /* of the fiber, below the batch */
    struct rpc_batch *batch;
    uint64_t map_epoch; /* when the batch began */
    struct round_node *nodes;
    bool *needed; /* for each placement group; NULL: none is */
};

static void nodes_free(struct round *r)
{
    struct round_node *n = r->nodes;

    HASH_CLEAR(hh, r->nodes);
    while (n) {
        struct round_node *next = n->hh.next;

        rpc_answers_fini(&n->answer, 1);
        free(n);
        n = next;
    }
}

static void round_free(void *round)
{
    struct round *r = round;

    nodes_free(r);
    free(r->needed);
    free(r);
}

/* Late replies to the previous batch are ignored. */
static void begin(struct round *r)
{
    fiber_release(r->f, r->mark);
    nodes_free(r);
    r->batch = rpc_batch_new(r->f);
    r->map_epoch = fsm_map_epoch(r->s->fsm);
}

struct round *round_new(struct fiber *f, const struct round_rules *rules)
{
    struct round *r = fiber_hold(f, round_free, tc_malloc(sizeof *r));

    *r = (struct round){.f = f, .s = job_server(f), .rules = *rules, .mark = fiber_mark(f)};
    begin(r);
    return r;
}

/* ---- Nodes ---- */

static struct round_node *node_find(const struct round *r, uint64_t store)
{
    struct round_node *n;

    HASH_FIND(hh, r->nodes, &store, sizeof store, n);
    return n;
}

static bool is_awaited(const struct round *r, const struct round_node *n)
{
    return !n->counts && !n->given_up && (n->asking || !n->tries || r->rules.query.resend_ns);
}

/* Gives the node up, or asks it, if either is due. */
static void node_tend(struct round *r, struct round_node *n)
{
    struct rpc_query q = r->rules.query;
    uint64_t now = env_now(r->s->env);

    n->given_up = n->given_up || (r->rules.only_up && !store_up(r->s, n->store)) || (q.deadline && now >= q.deadline);
    if (!is_awaited(r, n) || n->asking || now < n->ask_at)
        return;
    if (r->rules.barrier)
        *r->rules.barrier = fsm_map_epoch(r->s->fsm);
    q.store = n->store;
    n->asking = true;
    n->ask_at = now + (q.resend_ns << MIN(n->tries++, q.backoff));
    rpc_answers_fini(&n->answer, 1);
    rpc_batch_send(r->batch, store_link(r->s, n->store), &q, &n->answer);
}

struct round_node *round_ask(struct round *r, uint64_t store)
{
    struct round_node *n = node_find(r, store);

    if (!n) {
        n = tc_calloc(1, sizeof *n);
        n->store = store;
        HASH_ADD(hh, r->nodes, store, sizeof store, n);
        node_tend(r, n);
    }
    return n;
}

struct round_node *round_next(struct round *r)
{
    uint64_t until = env_now(r->s->env) + TICK_NS;
    struct rpc_answer *answer;
    struct round_node *n;

    for (n = r->nodes; n; n = n->hh.next)
        node_tend(r, n);
    answer = rpc_batch_next(r->batch, until);
    if (!answer) {
        if (env_now(r->s->env) < until) /* Nothing is under way. */
            (void)fiber_sleep_until(r->f, until);
        return NULL;
    }
    n = container_of(answer, struct round_node, answer);
    n->asking = false;
    return answer->frame && !fiber_cancelled(r->f) ? n : NULL;
}

bool round_is_open(const struct round *r)
{
    const struct round_node *n = r->nodes;

    while (n && !is_awaited(r, n))
        n = n->hh.next;
    return n && !fiber_cancelled(r->f);
}

/* ---- Placement groups ---- */

void round_ask_group(struct round *r, uint32_t pg)
{
    const struct map_pg *p = fsm_pg(r->s->fsm, pg);

    for (unsigned v = 0; v < p->n; v++)
        (void)round_ask(r, p->voters[v]);
}

/* A read quorum has every acknowledged write. If every replica has told what it can, waiting would not reveal more (PROTOCOL 4.13). */
static bool has_answered(const struct round *r, uint32_t pg)
{
    const struct map_pg *p = fsm_pg(r->s->fsm, pg);
    unsigned counted = 0, partial = 0, silent = 0;

    work_count(WORK_GROUPS, 1);
    for (unsigned v = 0; v < p->n; v++) {
        const struct round_node *n = node_find(r, p->voters[v]);
        const struct fsm_store *store = fsm_store(r->s->fsm, p->voters[v]);

        counted += n && n->counts;
        partial += n && n->partial;
        silent += !(n && (n->counts || n->partial)) && !(store && store->state == STORE_REPLACED);
    }
    return counted >= (r->rules.all_replicas ? p->n : map_read_quorum(p)) || (partial && !silent && TC_RULE(AROUND_LOST));
}

static bool is_outdated(const struct round *r, uint32_t pg)
{
    return fsm_pg_changed(r->s->fsm, pg) > r->map_epoch && TC_RULE(FRESH_SIZES);
}

bool round_is_settled(const struct round *r, uint32_t pg)
{
    return has_answered(r, pg) && !is_outdated(r, pg);
}

bool round_need(struct round *r, uint32_t pg)
{
    uint32_t count = fsm_genesis(r->s->fsm)->pg_count;

    ASSERT(pg < count);
    if (!r->needed)
        r->needed = tc_calloc(count, sizeof *r->needed);
    if (r->needed[pg])
        return false;
    return r->needed[pg] = true;
}

bool round_settle(struct round *r)
{
    for (;;) {
        bool waiting = false, outdated = false;

        for (uint32_t pg = 0; r->needed && fsm_pg(r->s->fsm, pg); pg++) {
            if (!r->needed[pg])
                continue;
            if (!has_answered(r, pg)) {
                round_ask_group(r, pg);
                waiting = true;
            } else if (is_outdated(r, pg)) {
                outdated = true;
            } else {
                r->needed[pg] = false;
            }
            if (fiber_yield(r->f) < 0)
                return false;
        }
        if (waiting || !outdated)
            return !waiting;
        begin(r);
    }
}
