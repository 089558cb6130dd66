/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Limits the connections to a listening port that have not authenticated, so that they cannot use up the server's file descriptors.
 *
 * ZeroMQ cannot disconnect a peer, so a socket monitor reports each accepted connection. It is tracked until the caller reports that it has
 * authenticated. With more than 64 from one address or 1024 in total, the oldest of that address or of all is shut down through its
 * descriptor. There is no timeout, because an idle client reconnects after its server restarts and may then send nothing for hours.
 *
 * A descriptor may have been reused for another connection. Its peer address then differs, and it is left alone.
 */
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>

#include <zmq.h>

#include "common/env/os_keys.h"

#define OF_ADDRESS 64 /* A whole office may share one address. */
#define IN_ALL 1024
#define FEW 8 /* When the table is full, an address with more than this loses one of its own connections. */

struct connection {
    int fd;
    struct sockaddr_storage at;
};

struct os_unauth {
    struct os_env *env;
    void *socket; /* the listening socket */
    void *told;   /* receives the events of the socket monitor */
    int fd;
    uint32_t n;
    struct connection all[IN_ALL + 1]; /* oldest first */
};

static void forget(struct os_unauth *s, uint32_t i)
{
    memmove(&s->all[i], &s->all[i + 1], (s->n - i - 1) * sizeof s->all[0]);
    s->n--;
}

static bool peer_of(int fd, struct sockaddr_storage *ret)
{
    socklen_t len = sizeof *ret;

    memset(ret, 0, sizeof *ret);
    return getpeername(fd, (struct sockaddr *)ret, &len) == 0;
}

static void end(struct os_unauth *s, uint32_t i)
{
    struct sockaddr_storage now;

    if (peer_of(s->all[i].fd, &now) && memcmp(&now, &s->all[i].at, sizeof now) == 0)
        (void)shutdown(s->all[i].fd, SHUT_RDWR); /* ZeroMQ closes it */
    forget(s, i);
}

static bool same_host(const struct sockaddr_storage *a, const struct sockaddr_storage *b)
{
    const struct sockaddr_in *a4 = (const struct sockaddr_in *)a, *b4 = (const struct sockaddr_in *)b;
    const struct sockaddr_in6 *a6 = (const struct sockaddr_in6 *)a, *b6 = (const struct sockaddr_in6 *)b;

    if (a->ss_family != b->ss_family)
        return false;
    return a->ss_family == AF_INET ? a4->sin_addr.s_addr == b4->sin_addr.s_addr
                                   : memcmp(&a6->sin6_addr, &b6->sin6_addr, sizeof a6->sin6_addr) == 0;
}

static void add(struct os_unauth *s, int fd)
{
    struct connection x = {.fd = fd};
    uint32_t same = 0, first = 0;

    os_unauth_forget(s, fd); /* Any earlier connection with this descriptor is closed. */
    if (!peer_of(fd, &x.at))
        return;
    s->all[s->n++] = x;
    for (uint32_t i = s->n; i-- > 0;) {
        if (same_host(&s->all[i].at, &x.at)) {
            first = i;
            same++;
        }
    }
    if (same > (s->n > IN_ALL ? FEW : OF_ADDRESS))
        end(s, first);
    else if (s->n > IN_ALL)
        end(s, 0);
}

static void on_event(void *arg, short revents TC_UNUSED)
{
    struct os_unauth *s = arg;
    uint8_t event[6];
    char where[256];
    int32_t fd;

    while (zmq_recv(s->told, event, sizeof event, ZMQ_DONTWAIT) == sizeof event) {
        (void)zmq_recv(s->told, where, sizeof where, ZMQ_DONTWAIT);
        memcpy(&fd, event + 2, sizeof fd);
        add(s, fd);
    }
}

void os_unauth_forget(struct os_unauth *s, int fd)
{
    for (uint32_t i = 0; s && i < s->n; i++) {
        if (s->all[i].fd == fd) {
            forget(s, i);
            return;
        }
    }
}

struct os_unauth *os_unauth_new(struct os_env *e, void *socket)
{
    struct os_unauth *s = tc_calloc(1, sizeof *s);
    char *name = tc_asprintf("inproc://strangers-%p", (void *)s);
    size_t len = sizeof s->fd;
    int none = 0;

    s->env = e;
    s->socket = socket;
    s->told = zmq_socket(e->zmq, ZMQ_PAIR);
    if (!s->told || zmq_socket_monitor(socket, name, ZMQ_EVENT_ACCEPTED) < 0 || zmq_connect(s->told, name) < 0 ||
        zmq_getsockopt(s->told, ZMQ_FD, &s->fd, &len) < 0) {
        if (s->told)
            (void)zmq_close(s->told);
        free(s);
        free(name);
        return NULL; /* There are no free descriptors, so the port runs without the limit. */
    }
    (void)zmq_setsockopt(s->told, ZMQ_LINGER, &none, sizeof none);
    os_env_add_fd(&e->base, s->fd, POLLIN, on_event, s);
    on_event(s, 0); /* ZeroMQ's descriptor is edge-triggered. */
    free(name);
    return s;
}

struct os_unauth *os_unauth_free(struct os_unauth *s)
{
    if (!s)
        return NULL;
    os_env_remove_fd(&s->env->base, s->fd);
    (void)zmq_socket_monitor(s->socket, NULL, 0);
    (void)zmq_close(s->told);
    free(s);
    return NULL;
}
