/* SPDX-License-Identifier: Apache-2.0 */
/* Implements reachability.h by resolving the hosts of all endpoints in parallel. */
#include "common/config/reachability.h"

#include <inttypes.h>
#include <netdb.h>
#include <string.h>

#include "common/base/log.h"
#include "common/env/resolver.h"

#define WAIT_MS 5000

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

char *reachability_listen_endpoint(const struct config *c, const struct config_node *own)
{
    const char *endpoint = own->listen ? own->listen : own->endpoint, *port;
    char host[HOST_MAX_BYTES], *all = NULL;
    struct host_addresses f;
    struct hosts h = {0};
    uint32_t self;

    if (own->listen || endpoint_split(endpoint, host, &port) < 0 || host_is_numeric(host, &f))
        return tc_strdup(endpoint);
    self = hosts_add(&h, endpoint);
    resolver_resolve_all((const char *const[]){host}, 1, WAIT_MS, &f);
    if (f.err == RESOLVER_TIMEOUT || f.err == EAI_AGAIN || host_is_loopback(&f)) {
        hosts_find(&h, c);
        if (others_elsewhere(&h, self))
            all = tc_asprintf("tcp://*:%s", port);
    }
    if (all)
        LOG_WARN("net", "this host's name does not resolve to an address that other hosts can reach; listening on all addresses",
                 "name=%s is=\"%s\" port=%s", host,
                 f.n ? f.list[0].text : resolver_error(&f), port);
    hosts_free(&h);
    return all ? all : tc_strdup(endpoint);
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
