/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Throttles password guessing. An address that has made GUESSES_MAX failed logins within a minute is blocked until that minute is over.
 * Repeating the same wrong credentials does not count again, because that is usually a forgotten program and not an attack. login.c is the
 * caller, and supplies the time.
 *
 * Invalid tokens count like wrong passwords. The module also classifies client addresses, and route.c uses peer_is_local() to recognize
 * requests from this machine.
 */
#pragma once

#include <sys/socket.h>

#include "common/base/base.h"

#define GUESSES_MAX 10
#define GUESSES_NS (60 * NS_PER_S)
#define GUESS_SIZE 32

/* The unit of throttling: an IPv4 address, or the /64 network of an IPv6 address, which one customer usually has to itself. */
struct peer {
    uint8_t of[8];
};
/* Whether @a is a loopback address. Accepts NULL. */
bool peer_is_local(const struct sockaddr *a);
/* Returns the unit of throttling to which @a belongs. Accepts NULL. */
struct peer peer_of(const struct sockaddr *a);

/* The recent failures by address, and the digests of recent wrong credentials. Start with a zeroed struct. */
struct guesses {
    struct failures {
        struct peer peer;
        unsigned n;
        uint64_t since;
    } failures[1024]; /* a new address takes the place of the oldest */
    uint8_t wrong[256][GUESS_SIZE];
    unsigned n_wrong; /* the number ever added to the ring `wrong` */
};

/* Whether these credentials have recently been found to be wrong. */
bool guesses_known(const struct guesses *g, const uint8_t guess[GUESS_SIZE]);
/* Whether @p is blocked at @now. */
bool guesses_too_many(const struct guesses *g, const struct peer *p, uint64_t now);
/* Records and logs a failed login. @guess is a digest of the credentials, for which guesses_known() was false. */
void guesses_add(struct guesses *g, const struct peer *p, const uint8_t guess[GUESS_SIZE], uint64_t now);
/* Forgets the wrong credentials, which may have become valid because the users file has changed. */
void guesses_forget(struct guesses *g);
