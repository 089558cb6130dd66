/* SPDX-License-Identifier: Apache-2.0 */
/*
 * FAULT_EVICT: an operator evicts a client while it is working (PROTOCOL 2.11). It keeps running for a while after the command has
 * returned, and must not get a write lease in that time. Then it is mounted again.
 */
#include "client/inodes/inodes.h"
#include "common/host/takeover_memory.h"
#include "sim/checks/excuses.h"
#include "sim/nemesis_int.h"

static void strike(struct nemesis *n)
{
    struct client *cl = &n->c->clients[sim_below(&n->evict.rng, n->c->opt.n_client)];

    if (!cl->tc || !cl->ready || !cl->tc->link.session)
        return;
    n->evict = (struct evict){.rng = n->evict.rng, .client = cl, .session = cl->tc->link.session, .deaths = cl->deaths};
    cl->doomed = true;
    cluster_log(n->c, "operator: client %u is evicted", cl->index);
}

static void mount_again(struct nemesis *n)
{
    struct cluster *c = n->c;
    struct client *cl = TAKE(n->evict.client);
    unsigned node = c->opt.n_meta + c->opt.n_store + cl->index;

    if (sim_node_alive(cl->node))
        nemesis_kill(n, node);
    if (cl->keep) {
        takeover_mem_close(TAKE(cl->keep));
        client_died(cl, "evicted");
    }
    cl->doomed = false;
    actors_killed(cl);
    n->back_at[node] = sim_now(c->s) + NS_PER_MS;
}

void evict_tick(struct nemesis *n)
{
    struct cluster *c = n->c;
    struct evict *e = &n->evict;
    struct client *cl = e->client;

    if (!cl) {
        if (c->opt.faults & FAULT_EVICT && n->until && c->opt.n_client && sim_below(&e->rng, 16) == 0)
            strike(n);
        return;
    }
    outage_begin(cl, OUTAGE_EVICTED, 0);
    if (!e->remount_at && cluster_evict(c, e->session) == 0)
        e->remount_at = sim_now(c->s) + sim_below(&e->rng, 1500) * NS_PER_MS;
    if (e->remount_at && cl->tc && cl->deaths == e->deaths && cl->tc->x_list && !cl->tc->x_list->x->doubt && session_valid(&cl->tc->link))
        cluster_fail(c, "client %u can use a write lease after its eviction", cl->index);
    if (!n->until || (e->remount_at && sim_now(c->s) >= e->remount_at))
        mount_again(n);
}
