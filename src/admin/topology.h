/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The model behind tolerance.h. It reduces the leader's status to a list of daemons, each with its machine and with the reason, if any, why
 * it cannot be counted on, and works out what would lose its quorum without the daemons that are marked as stopped.
 */
#pragma once

#include "admin/tolerance.h"

#define NOBODY UINT32_MAX

struct daemon {
    const struct status_member *member; /* of a metadata server */
    const struct status_node *node;     /* of a storage node */
    const char *endpoint;
    const char *fault; /* why it does not count towards a quorum, or NULL */
    const char *lag;   /* the same for some of its groups, which are in topology.lagging */
    uint32_t id;
    uint32_t first_on_machine; /* the index of a daemon */
    bool votes; /* it votes in Raft, or is in a placement or holder group */
    bool stopped;
    bool drained; /* or being drained */
    bool lacks_fragments; /* It has failed to rebuild some. Unless it says where, it counts in no holder group. */
    char machine[MACHINE_NAME_SIZE];
};

struct replicas {
    uint32_t n, quorum;              /* Both are 0 for a set that does not exist. */
    uint32_t daemons[PG_VOTERS_MAX]; /* indexes, or NOBODY */
};

struct topology {
    const struct meta_status *leader;
    struct daemon *daemons; /* metadata servers first, then storage nodes by ascending ID */
    uint32_t n_daemons, n_servers;
    uint32_t n, quorum; /* replicas, and how many of them it takes to both read and write */
    struct set {
        uint64_t pgs;
        const struct status_layout *layout; /* of a holder group */
        struct replicas current, next;
    } *sets; /* NULL if the leader is of a release that does not list them */
    size_t n_sets;
    struct set *holders; /* one for each holder group, whose quorum is k */
    size_t n_holders;
    struct lagging_set {
        struct set whole, counted; /* with and without the members that lag */
        bool holder;
    } *lagging; /* These groups are in `sets` or `holders` too. */
    size_t n_lagging;
    bool holder_missing; /* Some position of theirs has lost its node. */
    uint64_t heard_within_ms;
    bool ignore_links;
    uint32_t replaced; /* replaced nodes that placement groups still name; with sets, only whether a replica is missing */
};

struct outage {
    unsigned voters, voters_left;
    uint64_t pgs;        /* that would lack a quorum; without `sets`, this is the worst case */
    uint64_t holders;    /* holder groups that would have fewer than k members */
    bool stops_data;     /* for either reason */
    bool divided;        /* a majority is left, but it has no leader and lacks the links to elect one */
    bool stops_metadata; /* for that reason, or because no majority is left */
};

/* A link between two followers that is not known to work. */
struct weak_link {
    char text[128]; /* empty if there is none */
    bool down;
};

extern const char fault_catching_up[], fault_lacks_fragments[];

/* The key of a field of @leader on which the model relies, but which is missing or malformed. If there is one, no answer may be given. */
const char *topology_gap(const struct meta_status *leader);
/* Why the cluster is unavailable already, or NULL. */
const char *topology_unavailable(const struct meta_status *leader);
/* Only daemons that the leader has heard within @heard_within_ms count. @answers may be NULL. */
void topology_init(struct topology *t, const struct meta_status *leader, const struct tool_status *answers, uint64_t heard_within_ms);
void topology_fini(struct topology *t);
/* What stops working without the daemons that are marked as stopped? */
struct outage topology_outage(const struct topology *t);
/* Why @d does not count for a check that needs to have heard from it within @heard_within_ms, or NULL. */
const char *topology_stale(const struct daemon *d, uint64_t heard_within_ms);
/* How many further machines can be lost if @needed members of @set must remain, or -1 if too few count already. */
int topology_survives(const struct topology *t, const struct replicas *set, uint32_t needed);
bool topology_has_quorum(const struct topology *t, const struct replicas *set);
bool topology_receives(const struct topology *t, const struct daemon *to, const struct daemon *from);
/* Prefers a link that is known to be down. With @left, it considers only the servers that are not marked as stopped. */
struct weak_link topology_weakest_link(const struct topology *t, bool left);
bool topology_first_of_zone(const struct topology *t, uint32_t i, bool among_lost);
bool topology_on_one_machine(const struct topology *t, uint32_t first, uint32_t end);

static inline const char *daemon_weakness(const struct daemon *d)
{
    return d->fault ? d->fault : d->lag;
}

static inline const char *daemon_kind(const struct daemon *d)
{
    return d->node ? "storage node" : "metadata server";
}
