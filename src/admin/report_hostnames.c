/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects metadata servers whose host names do not resolve, so that `tercet status` can give that as the cause. The lookups run in the
 * background while the servers are queried, and one that has not finished is ignored rather than awaited. The state is global to the
 * process. report.h has the interface.
 */
#include <netdb.h>

#include "admin/report.h"

struct lookup {
    struct gaicb cb;
    char host[HOST_MAX_BYTES];
};

static struct lookup *lookups; /* belongs to the resolver's threads until all are done */
static unsigned n_lookups;

void report_hosts_begin(const struct tool_members *m)
{
    struct gaicb **list;

    for (unsigned i = 0; i < n_lookups; i++) {
        if (lookups[i].host[0] && gai_error(&lookups[i].cb) == EAI_INPROGRESS)
            return; /* The previous lookups are still running, and serve for this report too. */
    }
    for (unsigned i = 0; i < n_lookups; i++) {
        if (lookups[i].cb.ar_result)
            freeaddrinfo(lookups[i].cb.ar_result);
    }
    free(lookups);
    list = tc_calloc(m->n + 1, sizeof(struct gaicb *));
    lookups = tc_calloc(m->n + 1, sizeof *lookups);
    n_lookups = m->n;
    for (unsigned i = 0; i < m->n; i++) {
        if (*report_host(m->endpoints[i], lookups[i].host) == '[')
            lookups[i].host[0] = '\0';
        lookups[i].cb.ar_name = lookups[i].host;
        list[i] = lookups[i].host[0] ? &lookups[i].cb : NULL;
    }
    if (getaddrinfo_a(GAI_NOWAIT, list, (int)m->n, NULL) != 0)
        n_lookups = 0;
    free(list);
}

const char *report_no_host(unsigned i, const char **ret_why)
{
    int r = i < n_lookups && lookups[i].host[0] ? gai_error(&lookups[i].cb) : 0;

    *ret_why = r == EAI_NONAME || r == EAI_NODATA ? "no such host" : gai_strerror(r);
    return r && r != EAI_INPROGRESS ? lookups[i].host : NULL;
}
