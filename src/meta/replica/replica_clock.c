/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Determines the time on which a majority of the metadata servers agree (PROTOCOL 9.5).
 *
 * The leader assigns the timestamps of files, and its time never goes backwards, so a leader with a wrong clock would cause lasting damage.
 * Every Raft message therefore carries its sender's clock, and replica_time() returns the majority's time if this server's own clock
 * disagrees with it.
 *
 * Clocks are stored as offsets from env_now(), so a step of the local clock is noticed at once. A delayed message makes its sender's clock
 * seem slow but never fast, so the highest recent reading counts. The leader also knows when it sent the message that a reply answers. It
 * can thus measure the other clocks to within half the round trip, find the median of those that agree, and tell each server its offset.
 *
 * If the leader's own clock disagrees with the majority, replica_clock_look() also names a server that should take over. server_clock.c
 * performs that transfer.
 */
#include "meta/replica/replica_int.h"

#define LATELY (5 * NS_PER_S)
#define MEASURE_NS (10 * NS_PER_MS) /* between measurements, because replies arrive constantly under load */
#define SANE (INT64_MAX / 2) /* the year 2116: sums and differences stay in range */
#define SILENT_NS (5 * NS_PER_S) /* A server that is silent for this long does not count in choosing a better leader. */
#define ABLE_NS (2 * NS_PER_S)   /* One that is silent for this long does not become that leader. */

static int64_t own_clock(const struct replica *r)
{
    return (int64_t)(env_realtime(r->env) - env_now(r->env));
}

static void measured(struct replica *r, struct replica_peer_link *l, uint64_t sent_at)
{
    uint64_t now = env_now(r->env);
    struct clock_reading c;

    if (!sent_at || sent_at > now || now - l->measured_at < MEASURE_NS)
        return;
    l->measured_at = now;
    c = clock_reading_of(sent_at, now, (int64_t)r->scratch.clock, (int64_t)r->scratch.clock);
    clock_reading_add(&l->clocks, &c);
}

void replica_clock_heard(struct replica *r, struct replica_peer_link *l, const struct raft_msg *m)
{
    uint64_t now = env_now(r->env), clock = r->scratch.clock;
    int64_t is = (int64_t)(clock - now);

    if (r->scratch.clock_error && r->scratch.clock_off < SANE && r->scratch.clock_off > -SANE)
        r->group = (struct clock_reading){own_clock(r) - r->scratch.clock_off, r->scratch.clock_error, now};
    if (!clock || clock > (uint64_t)SANE)
        return;
    if (r->leading && m->type == RAFT_MSG_APPEND_RES)
        measured(r, l, m->append_res.sent_at);
    if (l->clock_at && is < l->clock && now - l->clock_at < LATELY)
        return;
    l->clock = is;
    l->clock_at = now;
}

uint64_t replica_time(const struct replica *r)
{
    uint64_t now = env_now(r->env), realtime = env_realtime(r->env);
    int64_t at[REPLICA_PEERS_MAX + 1], own = (int64_t)(realtime - now), most;
    unsigned n = 0;

    for (unsigned i = 0; i < r->n_peers; i++)
        if (r->peers[i].id != r->id && r->peers[i].clock_at)
            at[n++] = r->peers[i].clock;
    at[n++] = own;
    if (!clock_of_majority(at, n, r->n_peers, &most) || (own - most <= CLOCK_APART && most - own <= CLOCK_APART))
        return realtime;
    return now + (uint64_t)most;
}

/* ---- the leader ---- */

/* Fills in @m for the server with the status @p, and returns the error bound of its clock. */
static uint64_t member_clock(struct replica *r, const struct raft_peer_status *p, struct clock_member *m)
{
    struct replica_peer_link *l = replica_link(r, p->id);
    uint64_t now = env_now(r->env);
    struct clock_reading c = {0};

    if (p->self) {
        *m = (struct clock_member){.at = own_clock(r), .known = true};
        return 0;
    }
    *m = (struct clock_member){.known = l && clock_reading_best(&l->clocks, now, SILENT_NS, &c), .rank = p->match + 1};
    m->able = m->known && !p->blank && !l->full && now - MIN(now, l->heard_at) < ABLE_NS;
    m->at = c.at;
    return c.error;
}

uint32_t replica_clock_look(struct replica *r)
{
    struct clock_member voters[RAFT_MEMBERS_MAX];
    uint64_t error[RAFT_MEMBERS_MAX], now = env_now(r->env), most_error = 0;
    unsigned ids[RAFT_MEMBERS_MAX], n = 0, known = 0, self = 0;
    int64_t at[RAFT_MEMBERS_MAX], most;
    struct raft_status s;
    bool agree;
    int to;

    if (!r->leading || r->failed) { /* The measurements would be too old by the time it leads again. */
        for (unsigned i = 0; i < r->n_peers; i++) {
            r->peers[i].clocks.n = 0;
            r->peers[i].clock_error = 0;
        }
        return 0;
    }
    raft_get_status(r->core, &s);
    for (unsigned i = 0; i < s.n_peers; i++) {
        if (s.peers[i].member_role != RAFT_VOTER)
            continue;
        self = s.peers[i].self ? n : self;
        ids[n] = (unsigned)s.peers[i].id;
        error[n] = member_clock(r, &s.peers[i], &voters[n]);
        if (voters[n].known)
            at[known++] = voters[n].at;
        n++;
    }
    agree = clock_of_majority(at, known, n, &most);
    for (unsigned i = 0; i < n && agree; i++) /* The median is one of these clocks, or lies between two. */
        if (voters[i].known && voters[i].at - most <= CLOCK_APART && most - voters[i].at <= CLOCK_APART)
            most_error = MAX(most_error, error[i]);
    r->group = agree ? (struct clock_reading){most, most_error, now} : (struct clock_reading){0};
    for (unsigned i = 0; i < n; i++) {
        struct replica_peer_link *l = replica_link(r, ids[i]);

        if (!l)
            continue;
        l->clock_off = agree && voters[i].known ? voters[i].at - most : 0;
        l->clock_error = agree && voters[i].known ? MAX(error[i], most_error) + 1 : 0;
    }
    if (!s.voter)
        return 0;
    to = clock_successor(voters, n, self);
    return to < 0 ? 0 : ids[to];
}

const struct clock_reading *replica_clock_group(const struct replica *r)
{
    return &r->group;
}
