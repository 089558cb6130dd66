/* SPDX-License-Identifier: Apache-2.0 */
/* Implements connections.h. The HTTP library owns the sockets, so this file never closes one, and only shuts it down. */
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
#define EVENTS_MAX 64     /* in one turn of the loop; the rest follow in the next */
#define WINDOW_SPARE (128 << 10) /* The receive window closes when less than a segment fits, which can be 64 KiB. */
#define SPARE_MIN 32u
#define SPARE_SHARE 8 /* One spare connection is added for so many of the limit. */

/* The HTTP library clears a connection's whole buffer for a second request, which makes it resident. This many take 256 MiB. */
#define KEPT_MIN 2048u

/* A client has stalled if it has kept its request waiting this long without transferring so many bytes, which no real network does. */
#define STALL_NS (10 * NS_PER_S)
#define STALL_BYTES (16u << 10)

enum state { IDLE, BUSY, CLOSING };

struct connection {
    struct connection *prev, *next;             /* in connections.idle or connections.busy, according to the state */
    struct connection *ended_prev, *ended_next; /* in connections.ended; ended_prev is NULL otherwise */
    enum state state;
    int fd;
    bool in_request; /* also while it is IDLE, if the request is exempt or has been refused */
    bool held;
    uint64_t since;  /* the last change of the state, of `held` or of `waited` */
    uint64_t waited; /* for the client before `since`, in which time it has transferred `moved` bytes */
    size_t moved;
    void (*arrived)(void *arg); /* NULL: it is not in connections.arrivals */
    void *arrived_arg;
    int awaited; /* the unread bytes for which `arrived` waits */
};

/* ---- the limit ---- */

static unsigned spare(unsigned max)
{
    return SPARE_MIN + max / SPARE_SHARE;
}

unsigned connections_sockets(unsigned max)
{
    return max + spare(max);
}

unsigned connections_fitting(unsigned files)
{
    return (MAX(files, 2 * SPARE_MIN) - SPARE_MIN) / (SPARE_SHARE + 1) * SPARE_SHARE;
}

static bool connections_crowded(const struct connections *all)
{
    return all->load.connections >= all->load.max + spare(all->load.max) / 2;
}

bool connections_may_keep(const struct connections *all)
{
    return !connections_crowded(all) && all->load.connections <= MAX(KEPT_MIN, all->load.max / 2);
}

/* If the port is crowded, looks again when the oldest idle connection may be closed. */
static void watch(struct connections *all)
{
    if (connections_crowded(all) && all->idle)
        env_timer_set(all->env, &all->timer, all->idle->since + GRACE_NS);
}

static void leave_state(struct connections *all, struct connection *c)
{
    struct connection **list = c->state == BUSY ? &all->busy : &all->idle;

    if (c->state == CLOSING)
        return;
    DL_DELETE(*list, c);
    all->load.connections--;
    all->load.requests -= c->state == BUSY;
    c->state = CLOSING;
}

static void enter_state(struct connections *all, struct connection *c, enum state state)
{
    struct connection **list = state == BUSY ? &all->busy : &all->idle;

    DL_APPEND(*list, c);
    all->load.connections++;
    all->load.requests += state == BUSY;
    c->state = state;
    c->since = env_now(all->env);
    c->waited = c->moved = 0;
    watch(all);
}

/* The HTTP library reads the end of the stream, or fails to write, and closes the socket. */
static void evict(struct connections *all, struct connection *c)
{
    leave_state(all, c);
    if (c->in_request) /* The kernel would otherwise keep the data that the client does not read. */
        (void)setsockopt(c->fd, SOL_SOCKET, SO_LINGER, &(struct linger){.l_onoff = 1}, sizeof(struct linger));
    (void)shutdown(c->fd, c->in_request ? SHUT_RDWR : SHUT_RD);
}

static void on_timer(struct env_timer *t)
{
    struct connections *all = container_of(t, struct connections, timer);

    if (connections_crowded(all) && all->idle && env_now(all->env) >= all->idle->since + GRACE_NS) {
        LOG_INFO("gateway", "closing an idle connection to accept new clients", "connections_max=%u", all->load.max);
        evict(all, all->idle);
    }
    watch(all);
}

static uint64_t stalled_ns(const struct connection *c, uint64_t now)
{
    return c->state == BUSY && !c->held ? c->waited + (now - c->since) : 0;
}

bool connection_abort_if_stalled(struct connections *all, struct connection *c)
{
    if (stalled_ns(c, env_now(all->env)) < STALL_NS)
        return false;
    LOG_INFO("gateway", "closing a stalled connection to accept new clients", "connections_max=%u", all->load.max);
    all->load.stalled++;
    evict(all, c);
    return true;
}

/* Returns the connection whose client has stalled for longest, or NULL. */
static struct connection *find_stalled(const struct connections *all)
{
    uint64_t now = env_now(all->env), longest = STALL_NS;
    struct connection *found = NULL;

    for (struct connection *c = all->busy; c; c = c->next) {
        if (stalled_ns(c, now) >= longest) {
            longest = stalled_ns(c, now);
            found = c;
        }
    }
    return found;
}

bool connections_full(const struct connections *all)
{
    return all->load.requests >= all->load.max && !find_stalled(all);
}

static bool make_room(struct connections *all)
{
    struct connection *stalled;

    if (all->load.requests < all->load.max)
        return true;
    stalled = find_stalled(all);
    if (!stalled) {
        LOG_WARN("gateway", "the connection limit is reached, so further requests get 503; raise connections_max, or add a gateway",
                 "connections_max=%u", all->load.max);
        all->load.refused++;
        return false;
    }
    return connection_abort_if_stalled(all, stalled);
}

/* ---- requests ---- */

bool connection_begin(struct connections *all, struct connection *c, bool exempt)
{
    bool admitted = !exempt && make_room(all);

    c->in_request = true;
    c->held = false;
    leave_state(all, c);
    enter_state(all, c, admitted ? BUSY : IDLE); /* also if it was told to close just after it had received the request */
    return admitted || exempt;
}

void connection_end(struct connections *all, struct connection *c)
{
    c->in_request = false;
    if (c->state == CLOSING)
        return;
    leave_state(all, c);
    enter_state(all, c, IDLE);
}

void connection_set_held(struct connections *all, struct connection *c, bool held)
{
    uint64_t now = env_now(all->env);

    if (c->state != BUSY)
        return;
    c->waited += c->held ? 0 : now - c->since;
    c->since = now;
    c->held = held;
}

void connection_moved(struct connections *all, struct connection *c, size_t bytes)
{
    c->moved += bytes;
    if (c->state == BUSY && c->moved >= STALL_BYTES) {
        c->waited = c->moved = 0;
        c->since = env_now(all->env);
    }
}

/* ---- the ends of streams ---- */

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
    struct epoll_event events[EVENTS_MAX];
    int n = epoll_wait(all->hangups, events, EVENTS_MAX, 0);

    for (int i = 0; i < n; i++) {
        struct connection *c = events[i].data.ptr;

        DL_APPEND2(all->ended, c, ended_prev, ended_next);
    }
    connections_after_reading(all);
}

/* ---- data that waits in the kernel ---- */

/* Linux also enlarges the receive buffer so that it can hold this much, and does not shrink it again. */
static int set_low_water(const struct connection *c, int bytes)
{
    return setsockopt(c->fd, SOL_SOCKET, SO_RCVLOWAT, &bytes, sizeof bytes);
}

void connection_watch(struct connections *all, struct connection *c, int bytes, void (*fn)(void *arg), void *arg)
{
    connection_unwatch(all, c);
    c->arrived = fn;
    c->arrived_arg = arg;
    c->awaited = bytes;
    if (set_low_water(c, bytes + WINDOW_SPARE) < 0 || set_low_water(c, bytes) < 0 ||
        epoll_ctl(all->arrivals, EPOLL_CTL_ADD, c->fd, &(struct epoll_event){.events = EPOLLIN | EPOLLRDHUP | EPOLLET, .data.ptr = c}) < 0)
        connection_unwatch(all, c);
}

void connection_unwatch(struct connections *all, struct connection *c)
{
    if (!c->arrived)
        return;
    c->arrived = NULL;
    (void)epoll_ctl(all->arrivals, EPOLL_CTL_DEL, c->fd, NULL);
    (void)set_low_water(c, 1);
}

static void on_arrivals(void *arg, short revents TC_UNUSED)
{
    struct connections *all = arg;
    struct epoll_event events[EVENTS_MAX];
    int n = epoll_wait(all->arrivals, events, EVENTS_MAX, 0);

    for (int i = 0; i < n; i++) {
        struct connection *c = events[i].data.ptr;
        void (*arrived)(void *arg) = c->arrived;
        int unread;

        /* A socket also counts as readable while its window is small or the kernel is short of memory. */
        if (!arrived || (events[i].events == EPOLLIN && ioctl(c->fd, FIONREAD, &unread) == 0 && unread < c->awaited))
            continue;
        connection_unwatch(all, c);
        arrived(c->arrived_arg);
    }
}

/* ---- lifetime ---- */

int connections_init(struct connections *all, struct env *env, unsigned max)
{
    *all = (struct connections){.env = env, .timer.fn = on_timer, .load.max = max, .hangups = epoll_create1(EPOLL_CLOEXEC)};
    if (all->hangups < 0)
        return tc_error_from_errno(errno);
    all->arrivals = epoll_create1(EPOLL_CLOEXEC);
    if (all->arrivals < 0) {
        int r = tc_error_from_errno(errno);

        close(all->hangups);
        return r;
    }
    os_env_add_fd(env, all->hangups, POLLIN, on_hangups, all);
    os_env_add_fd(env, all->arrivals, POLLIN, on_arrivals, all);
    return 0;
}

void connections_fini(struct connections *all)
{
    env_timer_cancel(all->env, &all->timer);
    os_env_remove_fd(all->env, all->hangups);
    close(all->hangups);
    os_env_remove_fd(all->env, all->arrivals);
    close(all->arrivals);
}

struct connection *connection_opened(struct connections *all, int fd)
{
    struct connection *c = tc_calloc(1, sizeof *c);

    c->fd = fd;
    /* If this fails, the idle timeout still closes the connection. */
    (void)epoll_ctl(all->hangups, EPOLL_CTL_ADD, fd, &(struct epoll_event){.events = EPOLLRDHUP | EPOLLONESHOT, .data.ptr = c});
    enter_state(all, c, IDLE);
    return c;
}

void connection_closed(struct connections *all, struct connection *c)
{
    (void)epoll_ctl(all->hangups, EPOLL_CTL_DEL, c->fd, NULL);
    connection_unwatch(all, c);
    forget_ended(all, c);
    leave_state(all, c);
    free(c);
}
