/* SPDX-License-Identifier: Apache-2.0 */
/* Implements connections.h. The HTTP library owns the sockets, so this file never closes one, and only shuts down its reading side. */
#include "gateway/http/connections.h"

#include <errno.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>
#include <utlist.h>

#include "common/base/log.h"
#include "common/env/os_env.h"

#define GRACE_NS NS_PER_S /* a client that has just connected, or has just been answered, is probably about to send a request */
#define HANGUPS_MAX 64    /* in one turn of the loop; the rest follow in the next */

struct connection {
    struct connection *prev, *next;             /* in connections.idle; prev is NULL otherwise */
    struct connection *ended_prev, *ended_next; /* likewise in connections.ended */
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

static void forget_ended(struct connections *all, struct connection *c)
{
    if (!c->ended_prev)
        return;
    DL_DELETE2(all->ended, c, ended_prev, ended_next);
    c->ended_prev = NULL;
}

void connections_after_reading(struct connections *all)
{
    struct connection *c, *next;

    DL_FOREACH_SAFE2(all->ended, c, next, ended_next) {
        int unread;

        if (ioctl(c->fd, FIONREAD, &unread) == 0 && unread > 0)
            continue;
        forget_ended(all, c);
        (void)shutdown(c->fd, SHUT_RD); /* The stream has already ended, so the only effect is a new event for the library. */
    }
}

static void on_hangups(void *arg, short revents TC_UNUSED)
{
    struct connections *all = arg;
    struct epoll_event events[HANGUPS_MAX];
    int n = epoll_wait(all->hangups, events, HANGUPS_MAX, 0);

    for (int i = 0; i < n; i++) {
        struct connection *c = events[i].data.ptr;

        DL_APPEND2(all->ended, c, ended_prev, ended_next);
    }
    connections_after_reading(all);
}

int connections_init(struct connections *all, struct env *env)
{
    *all = (struct connections){.env = env, .timer.fn = on_timer, .hangups = epoll_create1(EPOLL_CLOEXEC)};
    if (all->hangups < 0)
        return tc_error_from_errno(errno);
    os_env_add_fd(env, all->hangups, POLLIN, on_hangups, all);
    return 0;
}

void connections_fini(struct connections *all)
{
    env_timer_cancel(all->env, &all->timer);
    os_env_remove_fd(all->env, all->hangups);
    close(all->hangups);
}

struct connection *connection_opened(struct connections *all, int fd)
{
    struct connection *c = tc_calloc(1, sizeof *c);

    c->fd = fd;
    /* If this fails, the idle timeout still closes the connection. */
    (void)epoll_ctl(all->hangups, EPOLL_CTL_ADD, fd, &(struct epoll_event){.events = EPOLLRDHUP | EPOLLONESHOT, .data.ptr = c});
    all->n++;
    if (connections_full(all))
        LOG_WARN("gateway", "the connection limit is reached; further clients wait for a free connection", "limit=%d", CONNECTIONS_MAX);
    connection_idle(all, c);
    return c;
}

void connection_closed(struct connections *all, struct connection *c)
{
    (void)epoll_ctl(all->hangups, EPOLL_CTL_DEL, c->fd, NULL);
    forget_ended(all, c);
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
