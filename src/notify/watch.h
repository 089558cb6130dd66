/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides what one target has to be told (PROTOCOL 19.1). It compares the problems that this notifier has observed with the ledger of what
 * the target was last told. There is no queue: after a failed delivery, the same comparison gives the next attempt.
 *
 * A problem is identified by its code and its subject. It is announced when it is present and was first observed at least the target's
 * delay ago, and an absence that is shorter than the delay does not restart that time. It is resolved when no notifier has seen it for the
 * delay, and for at least NOTIFY_LOCK_MS if only others have seen it lately. Whatever is at least halfway there goes into the same message.
 * A problem that has become more severe than it was announced is announced again, by the same rule.
 *
 * It is pure. Times are in milliseconds on the monotonic clock, except for @wall_ms.
 */
#pragma once

#include "common/status/notify_ledger.h"
#include "notify/targets.h"

struct observation {
    const struct status_problem_list *problems; /* the most severe first */
    uint64_t term;     /* of a leader that knows the state of the whole cluster; 0 without one, when most problems are invisible */
    uint64_t began_ms; /* when the servers were asked */
    uint64_t ended_ms;
};

struct watch {
    uint64_t target, delay_ms;
    enum severity severity;
    struct watched *problems;
    struct down_daemon *down;
    uint64_t term, term_ms; /* of the last observation, and when that term was first observed */
    uint64_t began_ms, ended_ms;
};

struct plan {
    json_t *appeared, *resolved;  /* arrays of problems */
    size_t omitted;               /* problems that must wait, because the target's share of the ledger is full */
    struct notify_entry *entries; /* what to merge into the ledger once the message has been delivered */
    size_t n;                     /* 0 if nothing is due */
    struct status_pool pool;
};

void watch_init(struct watch *w, const struct target *t);
void watch_fini(struct watch *w);
void watch_observe(struct watch *w, const struct observation *o);
/* Notes in the ledger when its problems were last observed, before planning. Those of a daemon that is down count as present. */
void watch_confirm(const struct watch *w, struct ledger *l);
/* End with plan_fini(). */
void watch_plan(const struct watch *w, const struct ledger *l, uint64_t wall_ms, struct plan *out);
void plan_fini(struct plan *p);
