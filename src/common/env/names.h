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

enum { NAME_ADDRESSES_MAX = 8, NAME_MAX_BYTES = 256 };
#define NAME_SILENT 1 /* beside the EAI_ numbers, which are negative: nobody answered in time */

struct name_address {
    char text[64]; /* as in an endpoint: "10.0.0.1", "[fd00::1]" */
    bool loopback;
};

struct name_found {
    int err; /* 0, EAI_x of getaddrinfo(), or NAME_SILENT */
    uint32_t n;
    struct name_address list[NAME_ADDRESSES_MAX]; /* IPv4 first: older programs know no other */
};

/* "tcp://HOST:PORT" into HOST ("[::1]" with its brackets) and a pointer to PORT. INVAL: it is no such thing. */
TC_MUST_CHECK int name_of_endpoint(const char *endpoint, char host[NAME_MAX_BYTES], const char **ret_port);
/* Whether two endpoints spell their host in the same way. */
bool name_same_host(const char *a, const char *b);
/* Is @host an address already, or "*"? Then @ret has it, and nobody need be asked. */
bool name_is_address(const char *host, struct name_found *ret);
/* Are all of them of this machine alone? */
bool name_is_loopback(const struct name_found *f);
/* The same of "tcp://HOST:PORT", without asking anybody: HOST is such an address, or "localhost". */
bool name_endpoint_is_loopback(const char *endpoint);
/* Whether any of the addresses belongs to this machine, on loopback or on another interface. */
bool name_is_local(const struct name_found *f);
/* "no such host", "the name server does not answer", ... Static storage. */
const char *name_error(const struct name_found *f);

/* One question. @event_fd is written to when the answer is there. NULL: no thread can be made. */
struct name_ask;
struct name_ask *name_ask_new(const char *host, int event_fd);
bool name_ask_answer(struct name_ask *a, struct name_found *ret); /* false: not yet */
struct name_ask *name_ask_free(struct name_ask *a);               /* waits for nothing. Accepts NULL, returns NULL */

/* All of @hosts at once, names and addresses; waits for @timeout_ms at most. For a program that starts, or a tool. */
void names_find(const char *const *hosts, uint32_t n, uint32_t timeout_ms, struct name_found *ret);
