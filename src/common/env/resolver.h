/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Names of machines, and their addresses as the system's resolver knows them.
 *
 * A DNS server that does not answer keeps getaddrinfo() for half a minute. So each question has a thread of its own,
 * which nobody has to wait for: who gives a question up leaves it to end by itself.
 */
#pragma once

#include "common/base/base.h"
#include "common/base/error.h"

enum { HOST_ADDRESSES_MAX = 8, HOST_MAX_BYTES = 256 };
#define RESOLVER_TIMEOUT 1 /* beside the EAI_ numbers, which are negative: nobody answered in time */

struct host_address {
    char text[64]; /* as in an endpoint: "10.0.0.1", "[fd00::1]" */
    bool loopback;
};

struct host_addresses {
    int err; /* 0, EAI_x of getaddrinfo(), or RESOLVER_TIMEOUT */
    uint32_t n;
    struct host_address list[HOST_ADDRESSES_MAX]; /* IPv4 first: older programs know no other */
};

/* "tcp://HOST:PORT" into HOST ("[::1]" with its brackets) and a pointer to PORT. INVAL: it is no such thing. */
TC_MUST_CHECK int endpoint_split(const char *endpoint, char host[HOST_MAX_BYTES], const char **ret_port);
/* Whether two endpoints spell their host in the same way. */
bool endpoint_same_host(const char *a, const char *b);
/* Is @host an address already, or "*"? Then @ret has it, and nobody need be asked. */
bool host_is_numeric(const char *host, struct host_addresses *ret);
/* Are all of them of this machine alone? */
bool host_is_loopback(const struct host_addresses *f);
/* The same of "tcp://HOST:PORT", without asking anybody: HOST is such an address, or "localhost". */
bool endpoint_is_loopback(const char *endpoint);
/* Whether any of the addresses belongs to this machine, on loopback or on another interface. */
bool host_is_this_machine(const struct host_addresses *f);
/* "no such host", "the name server does not answer", ... Static storage. */
const char *resolver_error(const struct host_addresses *f);

/* One question. @event_fd is written to when the answer is there. NULL: no thread can be made. */
struct resolver_query;
struct resolver_query *resolver_query_new(const char *host, int event_fd);
bool resolver_query_result(struct resolver_query *a, struct host_addresses *ret); /* false: not yet */
struct resolver_query *resolver_query_free(struct resolver_query *a);               /* waits for nothing. Accepts NULL, returns NULL */

/* All of @hosts at once, names and addresses; waits for @timeout_ms at most. For a program that starts, or a tool. */
void resolver_resolve_all(const char *const *hosts, uint32_t n, uint32_t timeout_ms, struct host_addresses *ret);
