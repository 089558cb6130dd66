/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who guesses passwords: after GUESSES_MAX wrong ones in a minute an address waits until that minute is over. The same wrong one again
 * is a program that was forgotten, and no guess. Pure.
 */
#pragma once

#include <sys/socket.h>

#include "common/base/base.h"

#define GUESSES_MAX 10
#define GUESSES_NS (60 * NS_PER_S)
#define GUESS_SIZE 32

/* IPv4, or the network of IPv6 that one customer has. */
struct peer {
    uint8_t of[8];
};
/* Does it ask from this machine, by a loopback address? Accepts NULL. */
bool peer_is_local(const struct sockaddr *a);
/* Accepts NULL. */
struct peer peer_of(const struct sockaddr *a);

/* Zero-initialise. */
struct guesses {
    struct failures {
        struct peer peer;
        unsigned n;
        uint64_t since;
    } failures[1024]; /* a new address takes the place of the oldest */
    uint8_t wrong[256][GUESS_SIZE];
    unsigned n_wrong; /* ever */
};

bool guesses_known(const struct guesses *g, const uint8_t guess[GUESS_SIZE]);
bool guesses_too_many(const struct guesses *g, const struct peer *p, uint64_t now);
/* @guess: a digest of what was tried; it was not known. */
void guesses_add(struct guesses *g, const struct peer *p, const uint8_t guess[GUESS_SIZE], uint64_t now);
/* What was wrong may be right now. */
void guesses_forget(struct guesses *g);
