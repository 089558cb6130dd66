/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the metadata leader and sends it a request, retrying across elections and after temporary refusals. The reply tells whether an
 * unanswered attempt may have taken effect, and a request can forbid being repeated then.
 *
 * Every command and gateway route that needs the leader waits by one rule:
 *
 *   - While a majority of the metadata servers answers, an election can succeed, and the wait lasts until the deadline.
 *   - Without a majority it ends after LEADER_OUTAGE_MS.
 *   - It ends at once if no server is formatted, or if the servers refuse the key.
 *
 * Cancelling the fiber ends the wait too.
 */
#pragma once

#include "admin/query/meta_servers.h"

#define LEADER_PATIENCE_MS 20000
#define LEADER_OUTAGE_MS 10000

/* ---- how long to wait ---- */

/* Zeroed, it has the defaults. Steps that are given the same @until share one deadline. */
struct leader_limits {
    uint64_t until;     /* in env's time; 0: leader_deadline() */
    uint64_t outage_ms; /* 0: LEADER_OUTAGE_MS */
};

/* LEADER_PATIENCE_MS from now, plus a few election timeouts if the configuration is known. */
uint64_t leader_deadline(struct env *env, const struct tool_members *m);

struct leader_wait {
    struct leader_limits limits;
    uint64_t quorum_at; /* when a majority last answered, or the wait began */
};
struct leader_wait leader_wait_begin(struct env *env, const struct tool_members *m, struct leader_limits limits);
/* Call this when @s shows no usable leader. Returns true if the caller should ask again. */
bool leader_wait_continues(struct leader_wait *w, struct env *env, const struct tool_status *s);

/* ---- finding a leader that serves requests ---- */

struct leader_search {
    struct leader_limits limits;
    bool (*accept)(const struct meta_status *leader, void *arg); /* a further condition on its status document, or NULL */
    void *arg;
};

/* Returns whether a leader was found. @ret has the last answers, and the caller ends with tool_status_fini(). @search may be NULL. */
bool leader_find(struct fiber *f, struct tool_members *m, const struct leader_search *search, struct tool_status *ret);
/* The same for a caller that needs only the leader's status. It replaces @status, which is zeroed or was parsed, even on failure. */
bool leader_fetch(struct fiber *f, struct tool_members *m, const struct leader_search *search, struct meta_status *status);
/* A condition for leader_search: the leader has had the time to hear from every storage node that is up. */
bool leader_knows_stores(const struct meta_status *leader, void *arg);

/* ---- sending it a request ---- */

struct leader_request {
    uint16_t type;
    const void *body;
    struct leader_search search;
    bool once; /* not idempotent: it is not sent again after an attempt that may have taken effect */
    /* Refusals that may pass by themselves; NULL: AGAIN and BACKPRESSURE. They are retried for @transient_ms with each leader, or
     * until the deadline if that is 0. */
    bool (*transient)(int status);
    uint64_t transient_ms;
};

struct leader_reply {
    int status;    /* 0 or the leader's error. Without an answer: DEADLINE if @in_doubt, otherwise UNREACHABLE */
    bool answered; /* @answer is the leader's */
    bool in_doubt; /* an attempt got no answer and may have taken effect, so EXIST or NOENT may be its own doing */
    struct rpc_answer answer;
    uint32_t member; /* the leader that was asked last, and its term; 0 if the key is shown no status */
    uint64_t term;
    struct tool_status found; /* the last search */
};

/* Finds the leader and sends it @req, retrying as @req allows. Returns ret->status. Call leader_reply_fini() afterwards. */
int leader_ask(struct fiber *f, struct tool_members *m, const struct leader_request *req, struct leader_reply *ret);
void leader_reply_fini(struct leader_reply *r);
