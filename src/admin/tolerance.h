/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fault tolerance: what stops working if a given machine stops right now? Every verdict on the cluster's health derives from this one
 * question. tolerance_of() asks it for each machine and zone in turn, and words the result with its cause and a suggested action.
 * tolerance_ok_to_stop() asks it for a chosen set of machines or daemons. Both consider the quorums of the metadata servers and of every
 * placement group, and whether the remaining servers could reach each other to elect a leader.
 *
 * The functions are pure, and work on the leader's status.
 *
 * A machine is the host part of an endpoint, and all loopback addresses are the same machine. A daemon counts towards a quorum only if it
 * is known to work and to be up to date in that group, so an answer errs on the side of caution. That includes a status with a field that
 * is missing or malformed, and a state that only a newer release knows. Data that is lost already counts against no daemon.
 *
 * @leader is not `present` if there is none. @answers, the replies of all metadata servers, is optional and only makes an answer stricter.
 */
#pragma once

#include "admin/query/meta_servers.h"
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
    bool crowded_holders; /* The risk is that too many fragments share a machine. */
    bool zone_at_risk; /* any one machine can fail, but not every zone of several machines; the text names it */
    char text[512];   /* for people: a clause without a full stop */
    const char *action; /* the suggested action, or "" */
    uint32_t node, server; /* the storage node or metadata server that the text names as the cause, or 0 */
    enum problem_code cause; /* otherwise the problem that it names, if any */
};

struct tolerance tolerance_of(const struct meta_status *leader, const struct tool_status *answers);
/* The name of a level in JSON. */
const char *tolerance_name(enum tolerance_level level);

/* The name under which a host, or the host of an endpoint, appears in verdicts. */
void tolerance_machine_named(const char *host, char ret[MACHINE_NAME_SIZE]);
void tolerance_machine(const char *endpoint, char ret[MACHINE_NAME_SIZE]);
/* The same for a daemon that the leader lists. The name that it has @reported (machine.h) takes precedence, unless that is empty. */
void tolerance_machine_of(const struct meta_status *leader, const char *endpoint, const char *reported, char ret[MACHINE_NAME_SIZE]);
/* Whether @member has responded to the leader recently. */
bool tolerance_server_heard(const struct meta_status *leader, const struct status_member *member);
/* Whether the messages of one metadata server fail to reach another. */
bool tolerance_link_is_down(const struct status_member *from, const struct status_member *to);

/* `permanent` is a refusal that waiting cannot change, and `unknown` lists the targets that match no daemon. */
#define STOP_ANSWER(F) \
    F(ALWAYS, flag, ok) F(ALWAYS, flag, permanent) F(ALWAYS, texts, daemons) F(ALWAYS, texts, unknown) F(ALWAYS, texts, reasons)
STATUS_DECLARE(stop_answer, STOP_ANSWER, struct status_pool pool; bool early;)

/*
 * Whether @targets can be stopped together. A target is a machine's name, "meta.ID" or "storage.ID". End with status_fini().
 *
 * The leader notices a stopped daemon only after a delay, which a script that stops one machine after another would outrun. So the
 * caller passes the time at which it was asked as @since, and only daemons that were heard after that count. `early` is set if the
 * answer is no merely because some have not been heard yet, in which case the caller should fetch the status again.
 */
struct stop_answer tolerance_ok_to_stop(const struct tool_status *answers, const struct status_texts *targets, uint64_t since);

/*
 * Why the cluster cannot rely on one storage node or metadata server, as a static predicate such as "is catching up", or NULL if it can.
 * The leader must have heard from it within @heard_within_ms. A daemon is not blamed for the faults of others.
 */
const char *tolerance_fault(const struct meta_status *leader, bool storage, uint64_t id, uint64_t heard_within_ms);
/* The same for what a metadata server's own status adds to the leader's view. */
const char *tolerance_own_fault(const struct meta_status *leader, const struct meta_status *own);
/* The same for the other daemons on its machine, unless that is the cluster's only one. Storage nodes without replicas do not count. */
const char *tolerance_machine_fault(const struct meta_status *leader, bool storage, uint64_t id);
