/* SPDX-License-Identifier: Apache-2.0 */
#include "gateway/http/connections.h"

#include <sys/socket.h>
#include <utlist.h>

#include "common/base/log.h"

#define GRACE_NS NS_PER_S /* a client that has just connected, or has just been answered, is probably about to send a request */

struct connection {
    struct connection *prev, *next; /* in connections.idle; prev is NULL otherwise */
    uint64_t idle_since;
    int fd;
    bool closing;
};

/* At the limit, look again when the oldest idle connection may be closed. */
static void watch(struct connections *all)
{
    if (connections_full(all) && all->idle)
        env_timer_set(all->env, &all->timer, all->idle->idle_since + GRACE_NS);
}

static void on_timer(struct env_timer *t)
{
    struct connections *all = container_of(t, struct connections, timer);
    struct connection *c = all->idle;

    if (connections_full(all) && c && env_now(all->env) >= c->idle_since + GRACE_NS) {
        LOG_INFO("gateway", "closing an idle connection to accept new clients", "limit=%d", CONNECTIONS_MAX);
        connection_busy(all, c);
        c->closing = true;
        all->n--;
        (void)shutdown(c->fd, SHUT_RD); /* the HTTP library reads the end of the stream and closes the socket */
    }
    watch(all);
}

void connections_init(struct connections *all, struct env *env)
{
    *all = (struct connections){.env = env, .timer.fn = on_timer};
}

void connections_fini(struct connections *all)
{
    env_timer_cancel(all->env, &all->timer);
}

struct connection *connection_opened(struct connections *all, int fd)
{
    struct connection *c = tc_calloc(1, sizeof *c);

    c->fd = fd;
    all->n++;
    if (connections_full(all))
        LOG_WARN("gateway", "the connection limit is reached; further clients wait for a free connection", "limit=%d", CONNECTIONS_MAX);
    connection_idle(all, c);
    return c;
}

void connection_closed(struct connections *all, struct connection *c)
{
    connection_busy(all, c);
    all->n -= !c->closing;
    free(c);
}

void connection_busy(struct connections *all, struct connection *c)
{
    if (!c->prev)
        return;
    DL_DELETE(all->idle, c);
    c->prev = NULL;
}

void connection_idle(struct connections *all, struct connection *c)
{
    if (c->closing)
        return;
    c->idle_since = env_now(all->env);
    DL_APPEND(all->idle, c);
    watch(all);
}
