/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A limited network link in front of one node (sim_node_limit_link()).
 *
 * The messages of the node's connected ports wait here, in order for each port and direction. The link carries a burst at a time, for a
 * port that it picks at random, so connections share it as unevenly as those of TCP do. A stopped peer accepts nothing.
 */
#include "sim/sim_internal.h"

#include <utlist.h>

enum { BURST_BYTES = 32 << 10 };

struct sim_transfer {
    struct sim_event *message; /* not in the heap yet */
    struct sim_node *to;
    uint64_t left, latency;
    struct sim_transfer *prev, *next;
};

void sim_node_limit_link(struct sim_node *n, uint64_t ns_per_byte)
{
    n->link_ns_per_byte = ns_per_byte;
    for (unsigned way = 0; way < 2; way++)
        n->link[way].node = n;
}

uint64_t sim_node_link_bytes(const struct sim_node *n, bool received)
{
    return n->link[received].bytes;
}

static bool may_move(const struct sim_port *p, unsigned way)
{
    return p->transfers[way] && !p->closed && !p->transfers[way]->to->paused;
}

static void burst_ends(void *arg);

static void burst_begins(struct sim_link *l)
{
    struct sim *s = l->node->sim;
    const unsigned way = (unsigned)(l - l->node->link);
    unsigned ready = 0;
    bool waiting = false;

    l->port = NULL;
    for (struct sim_port *p = l->node->env ? l->node->env->ports : NULL; p; p = p->next) {
        waiting = waiting || (p->transfers[way] && !p->closed);
        if (may_move(p, way) && sim_below(&s->net_rng, ++ready) == 0)
            l->port = p;
    }
    l->burst = l->port ? MIN(l->port->transfers[way]->left, (uint64_t)BURST_BYTES) : 0;
    l->busy = waiting;
    if (waiting)
        sim_at(s, s->now + (l->port ? l->burst * l->node->link_ns_per_byte : NS_PER_MS / 10), burst_ends, l);
}

static void burst_ends(void *arg)
{
    struct sim_link *l = arg;
    const unsigned way = (unsigned)(l - l->node->link);
    struct sim_transfer *t = l->port ? l->port->transfers[way] : NULL;

    if (t) {
        l->bytes += l->burst;
        l->port->moved[way] += l->burst;
        t->left -= l->burst;
    }
    if (t && t->left == 0) {
        DL_DELETE(l->port->transfers[way], t);
        sim_event_resume(l->node->sim, t->message, l->node->sim->now + t->latency);
        free(t);
    }
    burst_begins(l);
}

void sim_link_carry(struct sim_port *p, bool received, struct sim_node *to, struct sim_event *message)
{
    struct sim_link *l = &p->env->node->link[received];
    const struct buf *payload = message->u.msg.payload;
    struct sim_transfer *t;

    if (!p->env->node->link_ns_per_byte)
        return;
    t = tc_calloc(1, sizeof(*t));
    *t = (struct sim_transfer){.message = message, .to = to, .left = message->u.msg.head->len + (payload ? payload->len : 0),
                               .latency = l->node->sim->lag[message->u.msg.from_node][to->index] + l->node->sim->net.latency_ns};
    sim_event_suspend(l->node->sim, message);
    DL_APPEND(p->transfers[received], t);
    if (!l->busy)
        burst_begins(l);
}

bool sim_flow(struct net_port *base, struct env_flow *ret)
{
    const struct sim_port *p = container_of(base, struct sim_port, base);
    const struct sim_transfer *t = p->transfers[0];

    *ret = (struct env_flow){.delivered = p->moved[0], .received = p->moved[1], .backlogged = t && (t->next || t->left >= 8192)};
    return true;
}

void sim_link_free(struct sim_port *p)
{
    for (unsigned way = 0; way < 2; way++) {
        for (struct sim_transfer *t = p->transfers[way], *next; t; t = next) {
            next = t->next;
            sim_event_free(t->message);
            free(t);
        }
    }
}
