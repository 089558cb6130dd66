/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Binds the socket of a listening port, and keeps it reachable if its endpoint has a host name.
 *
 * The name is resolved again every few seconds, and every second while the port has none of its addresses or this host has lost them. The
 * port then also listens on any new address that this host has. It keeps the previous ones, because peers may be connected to them and
 * the answer may be wrong. It never listens on an address that the name has not had.
 */
#include <stdio.h>
#include <string.h>
#include <zmq.h>

#include "common/base/log.h"
#include "common/env/os_env_impl.h"

#define LOOK_NS NS_PER_S
#define SETTLED_NS (5 * NS_PER_S)          /* between queries while the name leads to this port */
#define BOUND_MAX (2 * HOST_ADDRESSES_MAX) /* The oldest address that the name no longer has makes way for a new one. */
#define NAME_WAIT_MS 5000                  /* for the first answer, unless the name is cached */

struct os_listener {
    struct os_env *env;
    void *socket;
    struct os_host *name; /* NULL if the endpoint has an address */
    struct env_timer timer;
    char port[16];
    struct host_address bound[BOUND_MAX]; /* oldest first */
    uint32_t n_bound;
    bool astray; /* The last answer had no address on which the port listens. */
};

static bool is_bound(const struct os_listener *l, const char *text)
{
    for (uint32_t i = 0; i < l->n_bound; i++)
        if (strcmp(l->bound[i].text, text) == 0)
            return true;
    return false;
}

static void unbind_oldest(struct os_listener *l, const struct host_addresses *wanted)
{
    char address[OS_ADDRESS_SIZE];
    uint32_t i = 0;

    while (host_has_address(wanted, l->bound[i].text))
        i++;
    os_socket_address(l->socket, l->bound[i].text, l->port, address);
    (void)zmq_unbind(l->socket, address);
    memmove(&l->bound[i], &l->bound[i + 1], (--l->n_bound - i) * sizeof l->bound[0]);
}

static int bind_one(struct os_listener *l, const struct host_addresses *f, uint32_t i)
{
    char address[OS_ADDRESS_SIZE];

    os_socket_address(l->socket, f->list[i].text, l->port, address);
    if (zmq_bind(l->socket, address) < 0)
        return os_socket_error();
    LOG_INFO("net", "listening", "address=%s", address);
    if (l->n_bound == BOUND_MAX)
        unbind_oldest(l, f);
    l->bound[l->n_bound++] = f->list[i];
    return 0;
}

/* Binds those of the addresses that this host has. @out receives the first, with the port number that the kernel chose. */
static int bind_all(struct os_listener *l, const struct host_addresses *f, char out[OS_ADDRESS_SIZE])
{
    int r = -TC_E_NXIO;

    for (uint32_t i = 0; i < f->n && r != -TC_E_ADDRINUSE; i++) {
        size_t len = OS_ADDRESS_SIZE;

        r = bind_one(l, f, i);
        if (r == 0 && l->n_bound == 1 && zmq_getsockopt(l->socket, ZMQ_LAST_ENDPOINT, out, &len) == 0)
            snprintf(l->port, sizeof l->port, "%s", strrchr(out, ':') + 1);
    }
    return l->n_bound && r != -TC_E_ADDRINUSE ? 0 : r;
}

void os_listener_follow(struct os_listener *l, const struct os_host *n)
{
    const struct host_addresses *f = &n->found;
    bool reachable = false;
    int r = -TC_E_NXIO;

    if (n != l->name)
        return;
    for (uint32_t i = 0; i < f->n; i++) {
        const char *text = f->list[i].text;

        /* Filtering resolvers answer with the wildcard address for names that they block. */
        if (!is_bound(l, text) && strcmp(text, "0.0.0.0") != 0 && strcmp(text, "[::]") != 0)
            r = bind_one(l, f, i);
        reachable = reachable || is_bound(l, text);
    }
    if (!reachable && !l->astray)
        LOG_WARN("net", "cannot listen on the address that this host's name now resolves to; keeping the previous address and retrying",
                 "name=%s address=%s why=\"%s\"", n->host, f->list[0].text,
                 r == -TC_E_NXIO ? "not an address of this host" : tc_strerror(r));
    l->astray = !reachable;
}

static void on_timer(struct env_timer *t)
{
    struct os_listener *l = container_of(t, struct os_listener, timer);
    uint64_t now = env_now(&l->env->base);

    if (l->astray || now >= l->name->asked_at + SETTLED_NS || !host_is_this_machine(&l->name->found))
        os_host_refresh(l->env, l->name);
    env_timer_set(&l->env->base, t, now + LOOK_NS);
}

int os_listener_new(struct os_env *e, void *socket, char endpoint[OS_ADDRESS_SIZE], struct os_listener **ret)
{
    char host[HOST_MAX_BYTES];
    const struct os_host *cached;
    struct os_listener *l;
    struct host_addresses f;
    const char *port;
    bool numeric;
    int r = endpoint_split(endpoint, host, &port);

    if (r < 0 || strlen(port) >= sizeof l->port)
        return -TC_E_INVAL;
    l = tc_malloc(sizeof *l);
    *l = (struct os_listener){.env = e, .socket = socket, .timer.fn = on_timer};
    strcpy(l->port, port);
    numeric = host_is_numeric(host, &f);
    cached = os_host_find(e, host);
    if (cached && host_can_bind(&cached->found))
        f = cached->found;
    else if (!numeric)
        resolver_resolve_all((const char *const[]){host}, 1, NAME_WAIT_MS, &f);
    r = bind_all(l, &f, endpoint);
    if (r == -TC_E_NXIO)
        LOG_ERR("net", "cannot listen on this address; use an address of this host, or set listen = tcp://*:PORT", "endpoint=%s why=\"%s\"",
                endpoint, f.n ? "not an address of this host" : resolver_error(&f));
    if (r < 0) {
        free(l);
        return r;
    }
    if (!numeric) {
        os_env_cache_host(&e->base, host, &f);
        l->name = os_host_find(e, host);
        env_timer_set(&e->base, &l->timer, env_now(&e->base) + LOOK_NS);
    }
    *ret = l;
    return 0;
}

void os_listener_stop(struct os_listener *l)
{
    if (l)
        env_timer_cancel(&l->env->base, &l->timer);
}
