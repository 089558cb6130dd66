/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resolves host names without blocking the caller, or several at once with a bounded wait. It also splits endpoints, and tells whether a
 * host is numeric, loopback or this machine. Nothing is cached.
 *
 * getaddrinfo() blocks for half a minute if a DNS server does not answer, so each query runs on a detached thread of its own. A caller can
 * abandon a query at any time, and the thread then ends by itself.
 */
#pragma once

#include "common/base/base.h"
#include "common/base/error.h"

enum { HOST_ADDRESSES_MAX = 8, HOST_MAX_BYTES = 256 };
#define RESOLVER_TIMEOUT 1 /* no answer in time; distinct from the EAI_ codes, which are negative */

struct host_address {
    char text[64]; /* as in an endpoint: "10.0.0.1", "[fd00::1]" */
    bool loopback;
};

struct host_addresses {
    int err; /* 0, EAI_x of getaddrinfo(), or RESOLVER_TIMEOUT */
    uint32_t n;
    struct host_address list[HOST_ADDRESSES_MAX]; /* IPv4 first, because older releases support nothing else */
};

/* Splits "tcp://HOST:PORT" into HOST, which keeps the brackets of "[::1]", and a pointer to PORT. Returns INVAL if it is malformed. */
TC_MUST_CHECK int endpoint_split(const char *endpoint, char host[HOST_MAX_BYTES], const char **ret_port);
/* Whether two endpoints spell their host in the same way. */
bool endpoint_same_host(const char *a, const char *b);
/* Whether @host is a numeric address or "*". If so, @ret holds it, and no query is needed. */
bool host_is_numeric(const char *host, struct host_addresses *ret);
/* Whether there is at least one address, and all of them are loopback addresses. */
bool host_is_loopback(const struct host_addresses *f);
/* Whether the host of an endpoint is a loopback address or "localhost". It makes no query. */
bool endpoint_is_loopback(const char *endpoint);
/* Whether any of the addresses belongs to this machine, on loopback or on another interface. */
bool host_is_this_machine(const struct host_addresses *f);
/* Whether a socket can be bound to any of the addresses. With ip_nonlocal_bind, that includes those of other machines. */
bool host_can_bind(const struct host_addresses *f);
bool host_has_address(const struct host_addresses *f, const char *text);
/* Whether the host of an endpoint is a name rather than an address. */
bool endpoint_has_name(const char *endpoint);
/* Describes the result of a query, for example as "no such host". The string is static. */
const char *resolver_error(const struct host_addresses *f);

/* An asynchronous query. The eventfd @event_fd is signaled when the result is ready. Returns NULL if no thread can be created. */
struct resolver_query;
struct resolver_query *resolver_query_new(const char *host, int event_fd);
bool resolver_query_result(struct resolver_query *a, struct host_addresses *ret); /* false while it is pending */
struct resolver_query *resolver_query_free(struct resolver_query *a);             /* never blocks; accepts NULL, returns NULL */

/*
 * Resolves all @hosts, which may be names or addresses, in parallel, and fills one element of @ret for each. It blocks for up to
 * @timeout_ms, so it is for commands and for the startup of daemons.
 */
void resolver_resolve_all(const char *const *hosts, uint32_t n, uint32_t timeout_ms, struct host_addresses *ret);
