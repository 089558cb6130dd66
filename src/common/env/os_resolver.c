/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resolves and caches the host names to which an event loop's sockets ("ports") connect. ZeroMQ would resolve a name before every
 * connection attempt, on the one thread that moves all messages. It is therefore given only addresses, and names are resolved here without
 * blocking the loop.
 *
 *   queried ──► resolved, and the addresses are cached ──► queried again, at most once a second, while a port needs it
 *
 * A connected port needs that while it has no connection or doubts its peer (os_net.c), and a listening one every few seconds
 * (os_listener.c). Cached addresses stay in use while DNS fails. The cache also answers whether an endpoint is on this machine.
 */
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/env/os_env_impl.h"

#define AGAIN_NS (950 * NS_PER_MS) /* just under a second, so that a caller with a timer of one second does not miss every other turn */
#define ASKS_MAX 16 /* concurrent queries, each of which is a thread */

static void ask(struct os_env *e, struct os_host *n)
{
    if (n->ask)
        return;
    n->wanted = e->n_asks == ASKS_MAX;
    if (n->wanted)
        return;
    n->asked_at = env_now(&e->base);
    n->ask = resolver_query_new(n->host, e->names_fd);
    e->n_asks += n->ask != NULL;
}

static void answered(struct os_env *e, struct os_host *n, const struct host_addresses *f)
{
    bool same = f->n == n->found.n;

    for (uint32_t i = 0; i < f->n; i++) /* Name servers rotate the order. */
        same = same && host_has_address(&n->found, f->list[i].text);
    if (f->err == 0 && !same)
        LOG_INFO("net", "resolved a host name", "name=%s address=%s more=%u", n->host, f->list[0].text, f->n - 1);
    if (f->err != 0 && f->err != n->err)
        LOG_WARN("net", "cannot resolve a host name; retrying", "name=%s why=\"%s\" address=%s", n->host, resolver_error(f),
                 n->found.n ? n->found.list[0].text : "none");
    n->err = f->err;
    if (f->err == 0)
        n->found = *f;
    if (n->found.n)
        os_net_found(e, n);
}

static void on_answers(void *arg, short revents TC_UNUSED)
{
    struct os_env *e = arg;
    struct os_host *n, *next;
    struct host_addresses f;
    eventfd_t count;

    (void)eventfd_read(e->names_fd, &count);
    HASH_ITER(hh, e->names, n, next)
    {
        if (!n->ask || !resolver_query_result(n->ask, &f))
            continue;
        n->ask = resolver_query_free(n->ask);
        e->n_asks--;
        answered(e, n, &f);
    }
    HASH_ITER(hh, e->names, n, next)
    {
        if (n->wanted)
            ask(e, n);
    }
}

struct os_host *os_host_find(struct os_env *e, const char *host)
{
    struct os_host *n;

    HASH_FIND_STR(e->names, host, n);
    return n;
}

static struct os_host *host_add(struct os_env *e, const char *host)
{
    struct os_host *n;

    if (!e->names) {
        e->names_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
        ASSERT(e->names_fd >= 0);
        os_env_add_fd(&e->base, e->names_fd, POLLIN, on_answers, e);
    }
    n = tc_calloc(1, sizeof *n);
    snprintf(n->host, sizeof n->host, "%s", host);
    HASH_ADD_STR(e->names, host, n);
    return n;
}

struct os_host *os_host_get(struct os_env *e, const char *host)
{
    struct os_host *n = os_host_find(e, host);

    if (!n) {
        n = host_add(e, host);
        ask(e, n);
    }
    return n;
}

void os_env_cache_host(struct env *env, const char *host, const struct host_addresses *f)
{
    struct os_env *e = os_env_of(env);
    struct os_host *n = os_host_find(e, host);

    n = n ? n : host_add(e, host);
    n->found = *f;
    n->asked_at = env_now(env);
}

void os_host_refresh(struct os_env *e, struct os_host *n)
{
    if (env_now(&e->base) >= n->asked_at + AGAIN_NS)
        ask(e, n);
}

bool os_host_is_local(struct env *env, const char *endpoint)
{
    char host[HOST_MAX_BYTES];
    const char *port;
    struct host_addresses f;

    if (endpoint_split(endpoint, host, &port) < 0)
        return false;
    if (!host_is_numeric(host, &f))
        f = os_host_get(os_env_of(env), host)->found;
    return host_is_this_machine(&f);
}

void os_hosts_free(struct os_env *e)
{
    struct os_host *n, *next;

    if (!e->names)
        return;
    HASH_ITER(hh, e->names, n, next)
    {
        HASH_DEL(e->names, n); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
        n->ask = resolver_query_free(n->ask);
        free(n);
    }
    (void)close(e->names_fd);
}
