/* SPDX-License-Identifier: Apache-2.0 */
/* Implements reachability.h by resolving the hosts of all endpoints in parallel. */
#include "common/config/reachability.h"

#include <inttypes.h>
#include <netdb.h>
#include <signal.h>
#include <string.h>

#include "common/base/log.h"
#include "common/env/os_env.h"
#include "common/env/resolver.h"

#define WAIT_MS 5000  /* for an answer */
#define POLL_MS 2
#define AGAIN_MS 1000 /* between queries for the daemon's own name */

/* The hosts of all endpoints, each once. */
struct hosts {
    char (*names)[HOST_MAX_BYTES];
    struct host_addresses *found;
    uint32_t n;
};

static uint32_t hosts_add(struct hosts *h, const char *endpoint)
{
    char host[HOST_MAX_BYTES];
    const char *port;
    int r = endpoint_split(endpoint, host, &port);

    ASSERT(r == 0); /* config.c has validated the endpoint. */
    for (uint32_t i = 0; i < h->n; i++)
        if (strcmp(h->names[i], host) == 0)
            return i;
    h->names = tc_realloc(h->names, (h->n + 1) * sizeof *h->names);
    strcpy(h->names[h->n], host);
    return h->n++;
}

static void hosts_find(struct hosts *h, const struct config *c)
{
    const char **list;

    for (uint32_t i = 0; i < c->n_metas; i++)
        (void)hosts_add(h, c->metas[i].endpoint);
    for (uint32_t i = 0; i < c->n_storages; i++)
        (void)hosts_add(h, c->storages[i].endpoint);
    h->found = tc_calloc(h->n + 1, sizeof *h->found);
    list = tc_calloc(h->n + 1, sizeof *list);
    for (uint32_t i = 0; i < h->n; i++)
        list[i] = h->names[i];
    resolver_resolve_all(list, h->n, WAIT_MS, h->found);
    free(list);
}

static void hosts_free(struct hosts *h)
{
    free(h->names);
    free(h->found);
}

/* Whether any host other than @self is a different machine. A name that does not resolve counts as one. */
static bool others_elsewhere(const struct hosts *h, uint32_t self)
{
    for (uint32_t i = 0; i < h->n; i++)
        if (i != self && !host_is_loopback(&h->found[i]))
            return true;
    return false;
}

/* Whether a daemon whose endpoint has a name, with the answer @f, has to listen on all addresses for the other hosts to reach it. */
static bool needs_all_addresses(const struct config *c, const struct config_node *own, const struct host_addresses *f)
{
    struct hosts h = {0};
    uint32_t self;
    bool all;

    if (own->listen || !(f->err == RESOLVER_TIMEOUT || f->err == EAI_AGAIN || host_is_loopback(f)))
        return false;
    self = hosts_add(&h, own->endpoint);
    hosts_find(&h, c);
    all = others_elsewhere(&h, self);
    hosts_free(&h);
    return all;
}

/* The first process of a container ignores the signals that it does not handle, so they are awaited here. */
static bool asked_to_stop(const sigset_t *stop, uint32_t within_ms)
{
    return sigtimedwait(stop, NULL, &(struct timespec){within_ms / 1000, (long)(within_ms % 1000) * 1000000}) > 0;
}

/* Waits up to WAIT_MS for an answer. A query that takes longer stays in *@query for the next call. Returns false after a signal. */
static bool resolve_own(struct resolver_query **query, const char *host, const sigset_t *stop, struct host_addresses *out)
{
    *out = (struct host_addresses){.err = RESOLVER_TIMEOUT};
    if (!*query)
        *query = resolver_query_new(host, -1);
    for (uint32_t waited = 0; *query && waited < WAIT_MS; waited += POLL_MS) {
        if (asked_to_stop(stop, POLL_MS))
            return false;
        if (resolver_query_result(*query, out))
            *query = resolver_query_free(*query);
    }
    return true;
}

static void describe_answer(const char *host, const struct host_addresses *f, char *out, size_t size)
{
    if (f->n)
        snprintf(out, size, "%s resolves to %s, which is not an address of this host", host, f->list[0].text);
    else
        snprintf(out, size, "%s does not resolve: %s", host, resolver_error(f));
}

int reachability_listen_endpoint(struct env *env, const struct config *c, const struct config_node *own, uint32_t patience_ms, char **ret,
                                 char *why, size_t why_size)
{
    const char *endpoint = own->listen ? own->listen : own->endpoint, *port;
    uint64_t give_up_at = env_now(env) + patience_ms * NS_PER_MS;
    char host[HOST_MAX_BYTES], finding[HOST_MAX_BYTES + 128], told[sizeof finding] = "";
    struct resolver_query *query = NULL;
    struct host_addresses f;
    sigset_t stop, before;
    int r = -TC_E_SHUTDOWN;

    if (endpoint_split(endpoint, host, &port) < 0 || host_is_numeric(host, &f)) {
        *ret = tc_strdup(endpoint);
        return 0;
    }
    (void)sigemptyset(&stop);
    (void)sigaddset(&stop, SIGTERM);
    (void)sigaddset(&stop, SIGINT);
    (void)pthread_sigmask(SIG_BLOCK, &stop, &before);
    while (r == -TC_E_SHUTDOWN && resolve_own(&query, host, &stop, &f)) {
        describe_answer(host, &f, finding, sizeof finding);
        if (needs_all_addresses(c, own, &f)) {
            LOG_WARN("net", "this host's name does not resolve to an address that other hosts can reach; listening on all addresses",
                     "name=%s is=\"%s\" port=%s", host, f.n ? f.list[0].text : resolver_error(&f), port);
            *ret = tc_asprintf("tcp://*:%s", port);
            r = 0;
        } else if (host_can_bind(&f)) {
            os_env_cache_host(env, host, &f); /* Another name server might still give the previous answer. */
            *ret = tc_strdup(endpoint);
            r = 0;
        } else if (env_now(env) >= give_up_at) {
            snprintf(why, why_size, "cannot listen on %s: %s. Check the daemon's ID, and correct the name in DNS, in /etc/hosts or in %s",
                     endpoint, finding, c->path);
            r = -TC_E_NXIO;
        } else {
            if (strcmp(finding, told) != 0)
                LOG_WARN("net", "cannot listen yet; waiting for DNS. If it is up to date, check the daemon's ID and endpoint",
                         "endpoint=%s why=\"%s\" seconds=%" PRIu32, endpoint, finding, patience_ms / 1000);
            strcpy(told, finding);
            if (asked_to_stop(&stop, AGAIN_MS))
                break;
        }
    }
    (void)resolver_query_free(query);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    return r;
}

/* ---- --check-config --------------------------------------------------------------------------- */

static uint32_t warn_node(const struct config *c, const char *kind, const struct config_node *n, struct hosts *h, FILE *f)
{
    uint32_t i = hosts_add(h, n->endpoint); /* It is already in the list, so this only finds its index. */
    const struct host_addresses *a = &h->found[i];
    const char *name = h->names[i];
    bool number = name[0] == '[' || (a->n && strcmp(name, a->list[0].text) == 0);

    if (a->err == 0 && (strcmp(name, "*") == 0 || strcmp(name, "0.0.0.0") == 0 || strcmp(a->list[0].text, "[::]") == 0))
        fprintf(f, "%s:%" PRIu32 ": warning: [%s.%" PRIu32
                "] endpoint=%s: other hosts cannot connect to a wildcard address. Use the host's name here, and set listen=tcp://*:PORT\n",
                c->path, n->line, kind, n->id, n->endpoint);
    else if (a->err != 0)
        fprintf(f, "%s:%" PRIu32 ": warning: [%s.%" PRIu32
                "] endpoint=%s: %s: %s. Every host must be able to resolve it, through DNS or /etc/hosts\n",
                c->path, n->line, kind, n->id, n->endpoint, name, resolver_error(a));
    else if (host_is_loopback(a) && others_elsewhere(h, i))
        fprintf(f, "%s:%" PRIu32 ": warning: [%s.%" PRIu32 "] endpoint=%s: %s%s%s on this host, so other hosts cannot reach it%s\n",
                c->path, n->line, kind, n->id, n->endpoint, name, number ? " is loopback" : " is ", number ? "" : a->list[0].text,
                number ? "" :
                " (/etc/hosts). Its daemon listens on all addresses; on other hosts the name must resolve to a routable address");
    else
        return 0;
    return 1;
}

uint32_t reachability_warn(const struct config *c, FILE *f)
{
    struct hosts h = {0};
    uint32_t n = 0;

    fputs(c->notes ? c->notes : "", f);
    hosts_find(&h, c);
    if (c->n_metas % 2 == 0 && ++n)
        fprintf(f, "%s: warning: %" PRIu32 " metadata servers tolerate no more failures than %" PRIu32 ". Use 1, 3 or 5\n", c->path,
                c->n_metas, c->n_metas - 1);
    if (c->n_storages < c->cluster.n && ++n)
        fprintf(f, "%s: warning: %" PRIu32 " storage nodes are too few for n=%" PRIu64
                " replicas, unless others were added with tercet join. Add [storage.ID] sections\n",
                c->path, c->n_storages, c->cluster.n);
    for (uint32_t i = 0; i < c->n_metas; i++)
        n += warn_node(c, "meta", &c->metas[i], &h, f);
    for (uint32_t i = 0; i < c->n_storages; i++)
        n += warn_node(c, "storage", &c->storages[i], &h, f);
    hosts_free(&h);
    return n;
}
