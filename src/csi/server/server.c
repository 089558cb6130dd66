/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sockets, connections and signals. When it stops, the server refuses new calls and gives the running ones a moment to finish. It keeps
 * its sockets until then, so that a second driver, which would not know of its locks, cannot start in the meantime.
 */
#include "csi/server/server.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/host/helpers.h"
#include "csi/server/dispatch.h"

#define LISTENERS_MAX 2
/* The kubelet opens a connection for each call. This exceeds the number of calls that can run or wait, so one can always be evicted. */
#define CLIENTS_MAX (WAITING_CALLS_MAX + 16 * METHOD_CHILDREN_MAX)
#define STOP_GRACE_NS (5 * NS_PER_S)
#define ACCEPT_PAUSE_NS (100 * NS_PER_MS)

struct listener {
    const char *path;
    const struct service *const *services;
    int fd;
    struct stat identity;
};

struct client {
    const struct listener *listener;
    struct grpc_connection *connection; /* NULL if this slot is free */
    int fd;
    uint64_t active_ns;
};

static struct listener listeners[LISTENERS_MAX];
static size_t n_listeners;
static struct client clients[CLIENTS_MAX];
static uint64_t accept_after_ns;
static bool stopping;
static int signal_fd = -1, exit_status;

/* ---- sockets ---- */

static int remove_stale_socket(const struct sockaddr_un *address)
{
    struct stat st;
    int fd, r;

    if (lstat(address->sun_path, &st) < 0)
        return errno == ENOENT ? 0 : -errno;
    if (!S_ISSOCK(st.st_mode))
        return -ENOTSOCK;
    fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -errno;
    r = connect(fd, (const struct sockaddr *)address, sizeof *address) == 0 || errno == EAGAIN ? -EADDRINUSE : -errno;
    close(fd);
    if (r != -ECONNREFUSED)
        return r;
    return unlink(address->sun_path) < 0 ? -errno : 0;
}

int server_listen(const char *path, const struct service *const *services)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    struct listener l = {.path = path, .services = services};
    mode_t mask;
    int r;

    ASSERT(n_listeners < LISTENERS_MAX);
    if (strlen(path) >= sizeof address.sun_path)
        return -ENAMETOOLONG;
    strcpy(address.sun_path, path);
    r = remove_stale_socket(&address);
    if (r < 0)
        return r;
    l.fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (l.fd < 0)
        return -errno;
    mask = umask(0177);
    if (bind(l.fd, (const struct sockaddr *)&address, sizeof address) < 0 || listen(l.fd, SOMAXCONN) < 0 || lstat(path, &l.identity) < 0)
        r = -errno;
    (void)umask(mask);
    if (r < 0) {
        close(l.fd);
        return r;
    }
    listeners[n_listeners++] = l;
    for (; *services; services++)
        dispatch_add_service(*services);
    return 0;
}

/* If the socket was deleted, its path may belong to another driver by now. */
static void close_listener(const struct listener *l)
{
    struct stat st;

    if (lstat(l->path, &st) == 0 && st.st_dev == l->identity.st_dev && st.st_ino == l->identity.st_ino)
        (void)unlink(l->path);
    close(l->fd);
}

/* ---- connections ---- */

static ssize_t send_to_client(void *arg, const uint8_t *data, size_t len)
{
    const struct client *c = arg;
    ssize_t n = send(c->fd, data, len, MSG_NOSIGNAL);

    return n < 0 ? -errno : n;
}

static const void *find_method(void *arg, const char *path)
{
    const struct client *c = arg;

    for (const struct service *const *s = c->listener->services; *s; s++) {
        for (const struct method *m = (*s)->methods; m->path; m++) {
            if (strcmp(m->path, path) == 0)
                return m;
        }
    }
    return NULL;
}

static void close_client(struct client *c)
{
    grpc_connection_free(TAKE(c->connection));
    close(c->fd);
}

static void forget_clients(void)
{
    for (struct client *c = clients; c < clients + CLIENTS_MAX; c++) {
        if (c->connection)
            grpc_connection_forget(TAKE(c->connection));
    }
}

/* If no slot is free, this closes the connection that has been idle for the longest time. */
static struct client *free_slot(void)
{
    struct client *idle = NULL;

    for (struct client *c = clients; c < clients + CLIENTS_MAX; c++) {
        if (!c->connection)
            return c;
        if ((!idle || c->active_ns < idle->active_ns) && !grpc_connection_has_held_streams(c->connection))
            idle = c;
    }
    LOG_WARN("csi", "too many connections; closing an idle one", "limit=%d", CLIENTS_MAX);
    if (idle)
        close_client(idle);
    return idle;
}

static void accept_client(const struct listener *l)
{
    static const struct grpc_hooks hooks = {send_to_client, find_method, dispatch_request, dispatch_cancel};
    int fd = accept4(l->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    struct client *c = fd < 0 ? NULL : free_slot();

    if (c) {
        *c = (struct client){l, grpc_connection_new(&hooks, c), fd, monotonic_ns()};
    } else if (fd >= 0) {
        close(fd);
    } else if (errno != EAGAIN && errno != ECONNABORTED) {
        LOG_WARN("csi", "cannot accept a connection", "error=\"%s\"", strerror(errno));
        accept_after_ns = monotonic_ns() + ACCEPT_PAUSE_NS;
    }
}

static void receive(struct client *c)
{
    uint8_t data[16 << 10];
    ssize_t n = recv(c->fd, data, sizeof data, 0);

    c->active_ns = monotonic_ns();
    if (n > 0 ? !grpc_connection_receive(c->connection, data, (size_t)n) : n == 0 || errno != EAGAIN)
        close_client(c);
}

/* Returns whether a connection was closed, which may have cancelled calls. */
static bool flush_clients(void)
{
    bool closed = false;

    for (struct client *c = clients; c < clients + CLIENTS_MAX; c++) {
        if (c->connection && !grpc_connection_flush(c->connection)) {
            close_client(c);
            closed = true;
        }
    }
    return closed;
}

/* ---- the loop ---- */

static int open_signals(void)
{
    sigset_t set;

    (void)signal(SIGPIPE, SIG_IGN);
    (void)signal(SIGCHLD, SIG_DFL); /* If it were inherited as ignored, children would vanish without being reaped. */
    (void)sigemptyset(&set);
    (void)sigaddset(&set, SIGCHLD);
    (void)sigaddset(&set, SIGTERM);
    (void)sigaddset(&set, SIGINT);
    (void)sigprocmask(SIG_BLOCK, &set, NULL);
    signal_fd = signalfd(-1, &set, SFD_NONBLOCK | SFD_CLOEXEC);
    return signal_fd;
}

static void read_signals(void)
{
    struct signalfd_siginfo info;

    while (read(signal_fd, &info, sizeof info) > 0)
        stopping |= info.ssi_signo != SIGCHLD;
}

static void serve_once(uint64_t until_ns)
{
    struct pollfd fds[CLIENTS_MAX + LISTENERS_MAX + 1];
    struct client *polled[CLIENTS_MAX];
    uint64_t now = monotonic_ns(), wait_ns;
    bool accepts = accept_after_ns <= now;
    size_t n = 0;

    if (!accepts)
        until_ns = MIN(until_ns, accept_after_ns);
    wait_ns = flush_clients() || until_ns < now ? 0 : MIN(until_ns - now, 3600 * NS_PER_S);
    /* Nothing is read from a client that does not read its responses, so that they cannot pile up. */
    for (struct client *c = clients; c < clients + CLIENTS_MAX; c++) {
        if (c->connection) {
            polled[n] = c;
            fds[n++] = (struct pollfd){.fd = c->fd, .events = grpc_connection_wants_to_send(c->connection) ? POLLOUT : POLLIN};
        }
    }
    for (size_t i = 0; i < n_listeners; i++)
        fds[n + i] = (struct pollfd){.fd = listeners[i].fd, .events = accepts ? POLLIN : 0};
    fds[n + n_listeners] = (struct pollfd){.fd = signal_fd, .events = POLLIN};
    if (poll(fds, n + n_listeners + 1, (int)((wait_ns + NS_PER_MS - 1) / NS_PER_MS)) <= 0)
        return;
    read_signals();
    for (size_t i = 0; i < n; i++) {
        if (fds[i].revents & ~POLLOUT)
            receive(polled[i]);
    }
    for (size_t i = 0; i < n_listeners; i++) {
        if (fds[n + i].revents)
            accept_client(&listeners[i]);
    }
}

void server_stop(int status)
{
    exit_status = status;
    stopping = true;
}

int server_run(void)
{
    uint64_t stop_ns = UINT64_MAX;

    dispatch_init(forget_clients);
    if (open_signals() < 0 || prctl(PR_SET_CHILD_SUBREAPER, 1) < 0) {
        LOG_ERR("csi", "cannot supervise child processes", "error=\"%s\"", strerror(errno));
        server_stop(EXIT_FAILURE);
    }
    for (;;) {
        uint64_t next_ns = dispatch_run();

        if (stopping) {
            stop_ns = MIN(stop_ns, monotonic_ns() + STOP_GRACE_NS);
            if (!dispatch_drain() || stop_ns <= monotonic_ns())
                break;
        }
        serve_once(MIN(next_ns, stop_ns));
    }
    dispatch_fini();
    for (size_t i = 0; i < n_listeners; i++)
        close_listener(&listeners[i]);
    (void)flush_clients();
    for (struct client *c = clients; c < clients + CLIENTS_MAX; c++) {
        if (c->connection)
            close_client(c);
    }
    return exit_status;
}
