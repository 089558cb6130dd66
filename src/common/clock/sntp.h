/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Encodes SNTP requests, decodes the replies (RFC 4330), and parses the configured list of time servers. It does no I/O; sntp_client.c
 * sends the packets.
 *
 * A request carries a random nonce in place of the transmit time. The server echoes it, so unsolicited replies are recognized, and the
 * local clock is not revealed.
 */
#pragma once

#include "common/base/base.h"
#include "common/base/error.h"

enum { SNTP_PACKET = 48, SNTP_SERVERS_MAX = 8, SNTP_PORT = 123, SNTP_HOST_MAX = 256 };

/* Encodes a request. */
void sntp_ask(uint8_t packet[SNTP_PACKET], uint64_t nonce);

/* Whether a reply is usable, and why not. */
enum sntp_refusal {
    SNTP_GOOD = 0,
    SNTP_FOREIGN,  /* not a reply to this request, so it must be ignored */
    SNTP_UNSYNCED, /* the server is not synchronized itself */
    SNTP_SLOWER,   /* kiss of death: poll less often */
    SNTP_AWAY,     /* kiss of death: stop polling */
};

struct sntp_answer {
    int64_t received, sent; /* by the server's clock, ns since 1970 */
    uint64_t error;         /* the server's own maximum error, in ns */
};

/* Decodes the reply to the request with @nonce. *@ret is valid if the result is SNTP_GOOD. */
enum sntp_refusal sntp_read(const void *packet, size_t n, uint64_t nonce, struct sntp_answer *ret);

/* A time server as it is configured. */
struct sntp_server {
    char host[SNTP_HOST_MAX]; /* "[::1]" with its brackets */
    uint16_t port;
    bool pool; /* part of pool.ntp.org, whose terms require a long polling interval */
};

/*
 * Parses a list such as "a, b:1123, [::1]", and returns the number of servers. On CONFIG, *@ret_bad points to the entry that is invalid or
 * exceeds the limit.
 */
TC_MUST_CHECK int sntp_servers(const char *list, struct sntp_server ret[SNTP_SERVERS_MAX], const char **ret_bad);
