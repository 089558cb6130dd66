/* SPDX-License-Identifier: Apache-2.0 */
/* What others may know of a replica: role, lease, term, log, peers. Nothing here changes anything. */
#include "meta/replica/replica_int.h"

#define HEARD_MS 2000 /* who is silent for longer takes nothing now */
#define WRONG_CLUSTER_TOLD (10 * NS_PER_S) /* so long it is a problem in status */
#define OUTGROWN_TOLD (10 * NS_PER_S)      /* likewise */

void replica_visible_status(const struct replica *r, struct raft_status *out)
{
    raft_get_status(r->core, out);
    if (out->role == RAFT_LEADER && raft_database(r->core) == RAFT_DATABASE_LOST) {
        out->role = RAFT_CANDIDATE;
        out->leader = 0;
    }
}

bool replica_log_is_complete(const struct replica *r)
{
    return r->base.index == 0 && r->compact_to == 0;
}

bool replica_leads(const struct replica *r)
{
    return r->leading != 0 && !r->failed;
}

bool replica_lease_valid(const struct replica *r)
{
    return r->started && !r->failed && raft_lease_valid(r->core, env_now(r->env));
}

bool replica_failed(const struct replica *r)
{
    return r->failed;
}

uint64_t replica_term(const struct replica *r)
{
    struct raft_status s;

    raft_get_status(r->core, &s);
    return s.term;
}

uint32_t replica_leader(const struct replica *r)
{
    struct raft_status s;

    replica_visible_status(r, &s);
    return (uint32_t)s.leader;
}

uint64_t replica_cluster(const struct replica *r)
{
    return r->state.cluster;
}

uint64_t replica_term_at(const struct replica *r, uint64_t index)
{
    return raft_term_at(r->core, index);
}

uint64_t replica_last(const struct replica *r)
{
    struct raft_status s;

    raft_get_status(r->core, &s);
    return s.last;
}

const struct stats_hist *replica_syncs(const struct replica *r)
{
    return journal_syncs(r->log);
}

uint64_t replica_log_bytes(const struct replica *r)
{
    return raft_log_bytes(r->core);
}

static void status_peer(const struct replica *r, const struct raft_status *s,
                        const struct raft_peer_status *p, struct replica_peer_status *ret)
{
    static const char *const states[] = {"probe", "replicate", "snapshot"};
    uint64_t now = env_now(r->env);
    uint64_t heard = s->role == RAFT_LEADER ? p->heard_at : 0;

    ret->id = (uint32_t)p->id;
    ret->self = p->self;
    ret->voter = p->member_role == RAFT_VOTER;
    ret->standby = p->member_role == RAFT_STANDBY;
    ret->blank = p->blank;
    ret->state = p->self ? raft_role_name(s->role) : states[p->state];
    ret->match = p->match;
    ret->lag = s->last - MIN(s->last, p->match);
    ret->snapshot_bytes = p->snapshot_offset;
    ret->snapshot_refusals = p->snapshot_refusals;
    for (unsigned i = 0; i < r->n_peers; i++) {
        if (r->peers[i].id != p->id)
            continue;
        ret->endpoint = r->peers[i].endpoint;
        ret->level = r->peers[i].level;
        ret->message_at = r->peers[i].heard_at;
        ret->full = p->self ? r->full : r->peers[i].full;
        if (s->role != RAFT_LEADER)
            heard = r->peers[i].heard_at;
    }
    ret->heard_ms = heard == 0 ? UINT64_MAX : (now - MIN(now, heard)) / NS_PER_MS;
    if (p->self) {
        ret->heard_ms = 0;
        ret->level = r->level_known;
    }
}

void replica_get_status(const struct replica *r, struct replica_status *ret)
{
    struct raft_status s;

    replica_visible_status(r, &s);
    *ret = (struct replica_status){
        .id = r->id,
        .leader = (uint32_t)s.leader,
        .term = s.term,
        .role = raft_role_name(s.role),
        .formatted = s.last > 0,
        .voter = s.voter,
        .lease = replica_lease_valid(r),
        .installing = s.installing,
        .parted = s.parted,
        .outgrown = r->outgrown_at && env_now(r->env) - r->outgrown_at < OUTGROWN_TOLD,
        .refused = r->applied < r->in.index || raft_database(r->core) != RAFT_DATABASE_INTACT ? r->in.refused : 0,
        .damage = r->damage,
        .database_corrupt = raft_database(r->core) != RAFT_DATABASE_INTACT,
        .database_lost = raft_database(r->core) == RAFT_DATABASE_LOST,
        .first = s.first,
        .last = s.last,
        .persisted = s.persisted,
        .commit = s.commit,
        .applied = r->applied,
        .config_index = s.config_index,
        .cluster = r->state.cluster,
        .incarnation = s.incarnation,
        .log_bytes = raft_log_bytes(r->core),
        .disk_wait = s.disk_wait,
        .wrong_cluster = env_now(r->env) - r->wrong_cluster_at < WRONG_CLUSTER_TOLD ? r->wrong_cluster : 0,
        .n_peers = s.n_peers,
    };
    for (unsigned i = 0; i < s.n_peers; i++)
        status_peer(r, &s, &s.peers[i], &ret->peers[i]);
}

void replica_set_full(struct replica *r, bool full)
{
    r->full = full;
    if (r->log)
        journal_save_room(r->log, full);
}

bool replica_has_room(const struct replica *r, uint32_t *ret_other)
{
    struct replica_status s;
    unsigned voters = 0, room = 0, full = 0;
    bool just_elected = r->told_self && env_now(r->env) - r->told_at < HEARD_MS * NS_PER_MS; /* Nobody has been silent for long yet. */

    *ret_other = 0;
    replica_get_status(r, &s);
    for (unsigned i = 0; i < s.n_peers; i++) {
        const struct replica_peer_status *p = &s.peers[i];
        bool heard = p->self || p->heard_ms < HEARD_MS;

        voters += p->voter;
        full += p->voter && p->full;
        room += p->voter && (heard || just_elected) && !p->full;
        if (p->voter && heard && !p->full && !p->self && !p->blank)
            *ret_other = p->id;
    }
    return 2 * room > voters || !full; /* who is silent may come back, with room */
}
