/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fault tolerance: what stops working if a given machine stops right now? Every verdict on the cluster's health derives from this one
 * question. tolerance_of() asks it for each machine and zone in turn, and words the result with its cause and a suggested action.
 * tolerance_ok_to_stop() asks it for a chosen set of machines or daemons. Both consider the quorums of the metadata servers and of every
 * placement group, and whether the remaining servers could reach each other to elect a leader.
 *
 * The functions are pure, and work on the leader's status document (docs/reference/status.md).
 *
 * A machine is the host part of an endpoint, and all loopback addresses are the same machine. A daemon counts towards a quorum only if it
 * is known to work and to be up to date, so an answer errs on the side of caution.
 *
 * @leader is NULL if there is no leader. @answers, the replies of all metadata servers, is optional and can only make an answer stricter.
 */
#pragma once

#include "admin/meta_servers.h"
#include "common/wire/machine.h"

enum tolerance_level {
    TOLERANCE_UNAVAILABLE,   /* some data or all metadata is unavailable already */
    TOLERANCE_AT_RISK,       /* the cluster is meant to survive the failure of any machine, but currently may not */
    TOLERANCE_NOT_REDUNDANT, /* it was set up not to: on one machine, with one metadata server, or with too few replicas */
    TOLERANCE_ONE_MACHINE,   /* any one machine can fail */
};

struct tolerance {
    enum tolerance_level level;
    bool settling;    /* the risk should pass without intervention, because daemons are catching up */
    bool zone_at_risk; /* any one machine can fail, but not every zone of several machines; the text names it */
    char text[512];   /* for people: a clause without a full stop */
    char action[256]; /* the suggested action, or "" */
};

struct tolerance tolerance_of(const json_t *leader, const struct tool_status *answers);
/* The name of a level in JSON. */
const char *tolerance_name(enum tolerance_level level);

/* The name under which the machine of @endpoint appears in verdicts. */
void tolerance_machine(const char *endpoint, char ret[MACHINE_NAME_SIZE]);
/* The same for @daemon, an item of the leader's `members` or `stores`. A name that was reported (machine.h) takes precedence. */
void tolerance_machine_of(const json_t *leader, const json_t *daemon, char ret[MACHINE_NAME_SIZE]);
/* Whether @member, an item of the leader's `members`, has responded to the leader recently. */
bool tolerance_server_heard(const json_t *leader, const json_t *member);
/* Whether the messages of one metadata server fail to reach another. Both are items of `members`, or both are the servers' own replies. */
bool tolerance_link_is_down(const json_t *from, const json_t *to);

/*
 * Whether @targets can be stopped together. A target is a machine's name, "meta.ID" or "storage.ID". Returns a new document with the
 * keys ok, permanent (a refusal that waiting cannot change), daemons, unknown and reasons.
 *
 * The leader notices a stopped daemon only after a delay, which a script that stops one machine after another would outrun. So the
 * caller passes the time at which it was asked as @since, and only daemons that were heard after that count. *ret_early is set if the
 * answer is no merely because some have not been heard yet, in which case the caller should fetch the status again.
 */
json_t *tolerance_ok_to_stop(const struct tool_status *answers, const json_t *targets, uint64_t since, bool *ret_early);

/*
 * Why the cluster cannot rely on one storage node or metadata server, as a static predicate such as "is catching up", or NULL if it can.
 * The leader must have heard from it within @heard_within_ms. A daemon is not blamed for the faults of others.
 */
const char *tolerance_fault(const json_t *leader, bool storage, uint64_t id, uint64_t heard_within_ms);
/* The same for what a metadata server's own status adds to the leader's view. */
const char *tolerance_own_fault(const json_t *leader, const json_t *own);
/* The same for the other daemons on its machine, unless that is the cluster's only one. Storage nodes without replicas do not count. */
const char *tolerance_machine_fault(const json_t *leader, bool storage, uint64_t id);
