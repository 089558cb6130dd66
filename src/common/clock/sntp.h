/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Packets of SNTP (RFC 4330): one question, one answer. Nothing but bytes and numbers in here; who sends them is sntp_client.c.
 *
 * The question bears a random number where others put their time. The server repeats it, so an answer that nobody here
 * asked for is recognised, and nobody learns our clock.
 */
#pragma once

#include "common/base/base.h"
#include "common/base/error.h"

enum { SNTP_PACKET = 48, SNTP_SERVERS_MAX = 8, SNTP_PORT = 123, SNTP_HOST_MAX = 256 };

void sntp_ask(uint8_t packet[SNTP_PACKET], uint64_t nonce);

/* Why an answer tells no time. */
enum sntp_refusal {
    SNTP_GOOD = 0,
    SNTP_FOREIGN,  /* no answer to this question: as if it had not come */
    SNTP_UNSYNCED, /* the server does not know the time itself */
    SNTP_SLOWER,   /* kiss of death: asked too often */
    SNTP_AWAY,     /* kiss of death: never to be asked again */
};

struct sntp_answer {
    int64_t received, sent; /* by the server's clock, ns since 1970 */
    uint64_t error;         /* that it may be off itself, ns */
};

enum sntp_refusal sntp_read(const void *packet, size_t n, uint64_t nonce, struct sntp_answer *ret);

/* A server as users name it. */
struct sntp_server {
    char host[SNTP_HOST_MAX]; /* "[::1]" with its brackets */
    uint16_t port;
    bool pool; /* a public pool, whose terms ask for patience */
};

/* "a, b:1123, [::1]" into @ret. Returns their number. CONFIG: *ret_bad begins at what is none, or is one too many. */
TC_MUST_CHECK int sntp_servers(const char *list, struct sntp_server ret[SNTP_SERVERS_MAX], const char **ret_bad);
