/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Predicates for narrowed replica sets (PROTOCOL 6.11). The leader "narrows" a placement group by temporarily removing the replicas that
 * are down, so that an interrupted write can be reconciled without them.
 *
 * N is the replication factor, W the write quorum and R the read quorum. A narrowed set keeps the cluster's N and W. It has fewer than N
 * members, all of which have copied from a read quorum, so its R is smaller by the number of missing members. That R would be invalid for N
 * members, which is how such a set is recognized.
 *
 * The functions recognize and validate such sets. The last one tells how many missing replicas should make a metadata restore doubt that it
 * has found the newest cluster map.
 */
#pragma once

#include "common/wire/map.h"

static inline bool replication_narrowed(struct replication q)
{
    return q.r > 0 && q.w + q.r <= q.n;
}

/* Whether @q is @target, or a narrowed form of it. */
static inline bool replication_fits(struct replication q, struct replication target)
{
    return replication_narrowed(q) ? q.n == target.n && q.w == target.w : replication_equal(q, target);
}

/* As replication_valid(), for a set of so many @members, which may be narrowed. */
static inline bool replication_valid_for(struct replication q, uint32_t members)
{
    if (!replication_narrowed(q))
        return replication_valid(q);
    return members < q.w + q.r && q.r < q.n && replication_valid((struct replication){q.n, q.w, q.n});
}

/* Whether the group is in a transition that leaves out some of its members. */
static inline bool map_pg_narrows(const struct map_pg *pg)
{
    return pg->n_next && pg->n_next < pg->n && replication_narrowed(pg->next_quorums);
}

/*
 * How many of the group's current replicas must be missing for a restore to doubt that it has the newest map (PROTOCOL 1.10), if @missing
 * nodes are missing in total. One member of a narrowed set may have been enough to supply a new write quorum.
 */
static inline uint32_t map_pg_doubt_from(const struct map_pg *pg, uint32_t missing)
{
    return replication_narrowed(pg->quorums) && missing >= pg->quorums.w ? pg->quorums.r : pg->quorums.w;
}
