/* SPDX-License-Identifier: Apache-2.0 */
/* Implements the login throttle of guesses.h with fixed-size tables, so an attacker cannot make it use more memory. */
#include "users/guesses.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <string.h>

#include "common/base/log.h"

bool peer_is_local(const struct sockaddr *a)
{
    if (a && a->sa_family == AF_INET)
        return ntohl(((const struct sockaddr_in *)(const void *)a)->sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
    if (a && a->sa_family == AF_INET6) {
        const struct in6_addr *v6 = &((const struct sockaddr_in6 *)(const void *)a)->sin6_addr;

        return IN6_IS_ADDR_LOOPBACK(v6) || (IN6_IS_ADDR_V4MAPPED(v6) && v6->s6_addr[12] == IN_LOOPBACKNET);
    }
    return false;
}

struct peer peer_of(const struct sockaddr *a)
{
    struct peer p = {0};

    if (a && a->sa_family == AF_INET) {
        memcpy(p.of + 4, &((const struct sockaddr_in *)(const void *)a)->sin_addr, 4);
    } else if (a && a->sa_family == AF_INET6) {
        const struct in6_addr *v6 = &((const struct sockaddr_in6 *)(const void *)a)->sin6_addr;

        if (IN6_IS_ADDR_V4MAPPED(v6))
            memcpy(p.of + 4, &v6->s6_addr[12], 4);
        else
            memcpy(p.of, v6->s6_addr, 8);
    }
    return p;
}

/* Returns the entry of @p, or else the oldest entry, which @p may replace. */
static const struct failures *find(const struct guesses *g, const struct peer *p)
{
    const struct failures *oldest = g->failures;

    for (const struct failures *f = g->failures; f < g->failures + ARRAY_SIZE(g->failures); f++) {
        if (f->n > 0 && memcmp(&f->peer, p, sizeof *p) == 0)
            return f;
        if (f->since < oldest->since)
            oldest = f;
    }
    return oldest;
}

bool guesses_too_many(const struct guesses *g, const struct peer *p, uint64_t now)
{
    const struct failures *f = find(g, p);

    return f->n >= GUESSES_MAX && memcmp(&f->peer, p, sizeof *p) == 0 && now < f->since + GUESSES_NS;
}

bool guesses_known(const struct guesses *g, const uint8_t guess[GUESS_SIZE])
{
    for (unsigned i = 0; i < MIN(g->n_wrong, (unsigned)ARRAY_SIZE(g->wrong)); i++) {
        if (memcmp(g->wrong[i], guess, GUESS_SIZE) == 0)
            return true;
    }
    return false;
}

void guesses_forget(struct guesses *g)
{
    g->n_wrong = 0;
}

static void format_peer(const struct peer *p, char ret[INET6_ADDRSTRLEN])
{
    static const uint8_t none[4];
    uint8_t v6[16] = {0};

    memcpy(v6, p->of, sizeof p->of);
    if (memcmp(p->of, none, 4) == 0 && memcmp(p->of + 4, none, 4) != 0)
        (void)inet_ntop(AF_INET, p->of + 4, ret, INET6_ADDRSTRLEN);
    else
        (void)inet_ntop(AF_INET6, v6, ret, INET6_ADDRSTRLEN);
}

void guesses_add(struct guesses *g, const struct peer *p, const uint8_t guess[GUESS_SIZE], uint64_t now)
{
    struct failures *f = &g->failures[find(g, p) - g->failures];
    char text[INET6_ADDRSTRLEN];

    memcpy(g->wrong[g->n_wrong++ % ARRAY_SIZE(g->wrong)], guess, GUESS_SIZE);
    if (f->n == 0 || memcmp(&f->peer, p, sizeof *p) != 0 || now >= f->since + GUESSES_NS)
        *f = (struct failures){.peer = *p, .since = now};
    format_peer(p, text);
    LOG_INFO("gateway", "login failed", "address=%s", text);
    if (++f->n == GUESSES_MAX)
        LOG_WARN("gateway", "too many failed logins; blocking this address for a minute", "address=%s", text);
}
