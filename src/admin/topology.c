/* SPDX-License-Identifier: Apache-2.0 */
/* Builds the model of topology.h from the leader's status, and decides which daemons can be counted on. */
#include "admin/topology.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "admin/report.h"
#include "common/env/resolver.h"
#include "common/status/holder_sets.h"
#include "common/wire/survival.h"

#define SERVER_SILENT_MS 1000 /* or two election timeouts, if that is longer */
#define SERVER_BEHIND_MS 3000 /* that an entry has been waiting for a follower's disk */
#define SERVER_BEHIND_ENTRIES 10000

const char fault_catching_up[] = "is catching up";
const char fault_lacks_fragments[] = "has corrupt or missing fragments";
static const char not_heard[] = "has not been heard from since this check began";
static const char not_understood[] = "is in a state that this version of the command does not know";

/* ---- machines ---- */

void tolerance_machine_named(const char *host, char ret[MACHINE_NAME_SIZE])
{
    size_t len = strlen(host), bracket = len >= 2 && host[0] == '[';

    snprintf(ret, MACHINE_NAME_SIZE, "%.*s", (int)(len - 2 * bracket), host + bracket);
    for (char *c = ret; *c; c++)
        *c = (char)tolower((unsigned char)*c);
    if (strcmp(ret, "::1") == 0 || (strncmp(ret, "127.", 4) == 0 && ret[strspn(ret, "0123456789.")] == '\0'))
        snprintf(ret, MACHINE_NAME_SIZE, "localhost");
}

void tolerance_machine(const char *endpoint, char ret[MACHINE_NAME_SIZE])
{
    char host[HOST_MAX_BYTES];

    tolerance_machine_named(report_host(endpoint, host), ret);
}

/* A daemon that has not reported its machine, because it is down or of an older release, is on that of any other with the same host. */
void tolerance_machine_of(const struct meta_status *leader, const char *endpoint, const char *reported, char ret[MACHINE_NAME_SIZE])
{
    STATUS_FOREACH(other, leader->daemons) {
        if (!*reported && *other->machine && endpoint_same_host(other->endpoint, endpoint))
            reported = other->machine;
    }
    if (*reported)
        tolerance_machine_named(reported, ret);
    else
        tolerance_machine(endpoint, ret);
}

/* ---- what the status must contain ---- */

/* Returns the field's key if it is absent, although the leader is of release @since or later. */
#define REQUIRE(object, field, since) \
    if (!(object)->has.field && leader->release >= STATUS_RELEASE_##since) \
        return #field

static const char *member_gap(const struct meta_status *leader, const struct status_member *m)
{
    REQUIRE(m, id, 0_1);
    REQUIRE(m, endpoint, 0_1);
    REQUIRE(m, learner, 0_1);
    REQUIRE(m, silent_ms, 0_1);
    REQUIRE(m, behind_ms, 0_2);
    STATUS_FOREACH(link, m->links)
        REQUIRE(link, id, 0_1);
    return NULL;
}

static const char *node_gap(const struct meta_status *leader, const struct status_node *n)
{
    REQUIRE(n, node, 0_1);
    REQUIRE(n, endpoint, 0_1);
    REQUIRE(n, zone, 0_1);
    REQUIRE(n, silent_ms, 0_1);
    REQUIRE(n, behind, 0_1);
    REQUIRE(n, flags, 0_1);
    REQUIRE(n, pgs, 0_1);
    REQUIRE(n, coming, 0_1);
    REQUIRE(&n->scrub, unrepaired, 0_1);
    REQUIRE(n, mute_to, 0_2);
    REQUIRE(n, reached, 0_3);
    return NULL;
}

static bool is_valid(const struct status_lagging_group *g)
{
    return g->current.r && MAX(g->current.nodes.n, g->next.nodes.n) <= PG_VOTERS_MAX;
}

/* A state that is absent is unknown, and so counts as a fault. Neither that nor a figure whose absence is as cautious is checked here. */
const char *topology_gap(const struct meta_status *leader)
{
    const char *gap = leader->invalid;
    uint64_t in_sets = 0;

    REQUIRE(leader, version, 0_1);
    REQUIRE(leader, last, 0_1);
    REQUIRE(leader, n, 0_1);
    REQUIRE(leader, w, 0_1);
    REQUIRE(leader, r, 0_1);
    REQUIRE(leader, stores, 0_1);
    REQUIRE(&leader->pgs, unavailable, 0_1);
    REQUIRE(leader, unreachable, 0_2);
    REQUIRE(leader, replica_sets, 0_2);
    STATUS_FOREACH(p, leader->unreachable)
        REQUIRE(p, node, 0_1);
    STATUS_FOREACH(d, leader->daemons)
        gap = gap ? gap : d->node ? node_gap(leader, d->node) : member_gap(leader, d->member);
    STATUS_FOREACH(set, leader->sets)
        in_sets += set->pgs;
    STATUS_FOREACH(g, leader->lagging_groups)
        gap = is_valid(g) ? gap : "lagging_groups";
    if (!gap && !holder_sets_valid(leader))
        return "holder_sets";
    return !gap && leader->has.replica_sets && in_sets != leader->pgs.total ? "replica_sets" : gap;
}

const char *topology_unavailable(const struct meta_status *leader)
{
    if (!leader->present)
        return "the metadata cluster has no leader";
    if (leader->loading)
        return "a metadata dump is being loaded";
    if (!leader->pgs.total)
        return "the cluster is waiting for storage nodes";
    if (leader->pgs.unavailable)
        return "some placement groups have no quorum";
    return leader->holder_groups.unavailable ? "some holder groups have too few nodes up to be read" : NULL;
}

/* ---- daemons ---- */

bool tolerance_server_heard(const struct meta_status *leader, const struct status_member *member)
{
    return member->silent_ms <= MAX(2 * leader->election_ms, (uint64_t)SERVER_SILENT_MS);
}

/* Returns NULL if one of the two is of a release that does not test its links. */
static const struct status_link *link_of(const struct status_member *from, const struct status_member *to)
{
    STATUS_FOREACH(link, to->links) {
        if (from->has.links && link->id == from->id)
            return link;
    }
    return NULL;
}

bool tolerance_link_is_down(const struct status_member *from, const struct status_member *to)
{
    return link_of(from, to) && link_of(from, to)->state == LINK_STATE_DOWN;
}

const char *tolerance_own_fault(const struct meta_status *leader, const struct meta_status *own)
{
    if (!own->present)
        return "does not respond to this host";
    if (own->invalid || !own->has.term || own->role == SERVER_ROLE_UNKNOWN)
        return not_understood;
    if (own->has.trouble)
        return "reports a failure";
    if (own->full)
        return "has a full disk";
    if (status_has_problem(&own->problems, PROBLEM_SERVER_DISK_HUNG, own->id))
        return "has a disk that does not respond";
    return own->term > leader->term ? "is electing another leader" : NULL;
}

static const char *server_fault(const struct meta_status *leader, const struct status_member *m, const struct tool_status *answers)
{
    const char *own = answers ? tolerance_own_fault(leader, tool_server(answers, m->id)) : NULL;

    if (!tolerance_server_heard(leader, m))
        return own && tool_server(answers, m->id)->present ? own : "does not respond to the leader";
    if (m->full)
        return "has a full disk";
    if (m->state == MEMBER_STATE_UNKNOWN)
        return not_understood;
    if (!m->match || leader->last - MIN(leader->last, m->match) > SERVER_BEHIND_ENTRIES || m->behind_ms > SERVER_BEHIND_MS ||
        m->state == MEMBER_SNAPSHOT)
        return fault_catching_up;
    return !own && m->learner && !m->standby ? fault_catching_up : own; /* Such a learner is being rebuilt, and will vote again. */
}

static const char *backlog_of(const struct status_node *n)
{
    if (n->scrub.unrepaired > n->scrub.lost)
        return "has corrupt chunks";
    return n->behind ? fault_catching_up : NULL;
}

static const char *node_fault(const struct meta_status *leader, const struct status_node *n)
{
    if (n->state == NODE_STATE_UNKNOWN || n->admin == ADMIN_STATE_UNKNOWN || node_has_flag(n, NODE_FLAG_UNKNOWN))
        return not_understood;
    if (n->state != NODE_UP)
        return n->state == NODE_DOWN ? "is down" : "has not sent a heartbeat recently";
    if (status_find_problem(&leader->unreachable, n->node))
        return "cannot be reached at its address";
    if (n->mute_to)
        return "cannot be reached by some clients";
    if (node_has_flag(n, NODE_DISK_ERROR))
        return "reports disk errors";
    if (node_has_flag(n, NODE_FULL))
        return "is full";
    return n->has.lagging ? NULL : backlog_of(n);
}

/* A check that insists on fresh evidence does not count on a node before the leader has reached it. The status allows some seconds. */
const char *topology_stale(const struct daemon *d, uint64_t heard_within_ms)
{
    if ((d->node ? d->node->silent_ms : d->member->silent_ms) > heard_within_ms)
        return not_heard;
    return heard_within_ms != UINT64_MAX && d->node && d->node->has.reached && !d->node->reached ? "has not yet answered the leader" : NULL;
}

static int by_id(const void *a, const void *b)
{
    const struct daemon *x = a, *y = b;

    return (x->id > y->id) - (x->id < y->id);
}

static uint32_t daemon_of(const struct topology *t, uint64_t node)
{
    struct daemon key = {.id = (uint32_t)node};
    const struct daemon *d = bsearch(&key, t->daemons + t->n_servers, t->n_daemons - t->n_servers, sizeof key, by_id);

    return d ? (uint32_t)(d - t->daemons) : NOBODY;
}

static struct replicas read_set(const struct topology *t, const struct status_replicas *from)
{
    struct replicas set = {.n = (uint32_t)from->nodes.n, .quorum = MAX(from->w, from->r)};

    ASSERT(set.n <= PG_VOTERS_MAX);
    for (uint32_t k = 0; k < set.n; k++)
        set.daemons[k] = daemon_of(t, from->nodes.items[k]);
    return set;
}

static void read_holders(struct topology *t, const struct status_layout *layout, const char *text)
{
    struct holder_set from;
    size_t n = t->n_holders + 1;

    for (const char *c = text; *c; c++)
        n += *c == ';';
    t->holders = tc_realloc(t->holders, n * sizeof *t->holders);
    while (holder_set_read(&text, t->leader, layout, &from)) {
        struct set *set = &t->holders[t->n_holders++];

        *set = (struct set){.layout = layout};
        for (uint32_t i = 0; i < from.n; i++) {
            struct replicas *to = i < layout->k + layout->m ? &set->current : &set->next;
            const uint32_t daemon = daemon_of(t, t->leader->holder_sets.nodes.items[from.members[i]]);

            to->quorum = layout->k;
            to->daemons[to->n++] = daemon != NOBODY && t->daemons[daemon].lacks_fragments && !t->daemons[daemon].node->has.lagging
                                       ? NOBODY : daemon;
            t->holder_missing = t->holder_missing || daemon == NOBODY;
        }
    }
}

static void leave_out(struct replicas *set, uint32_t daemon)
{
    for (uint32_t i = 0; i < set->n; i++)
        set->daemons[i] = set->daemons[i] == daemon ? NOBODY : set->daemons[i];
}

static void read_lagging(struct topology *t)
{
    t->lagging = tc_calloc(t->leader->lagging_groups.n + 1, sizeof *t->lagging);
    STATUS_FOREACH(from, t->leader->lagging_groups) {
        struct lagging_set *l = &t->lagging[t->n_lagging];

        if (!is_valid(from))
            continue;
        t->n_lagging++;
        l->holder = from->holder;
        l->counted = l->whole = (struct set){.pgs = 1, .current = read_set(t, &from->current), .next = read_set(t, &from->next)};
        STATUS_FOREACH(node, from->lagging) {
            leave_out(&l->counted.current, daemon_of(t, *node));
            leave_out(&l->counted.next, daemon_of(t, *node));
        }
    }
    for (struct daemon *d = t->daemons + t->n_servers; d < t->daemons + t->n_daemons; d++) {
        if (d->node->lagging)
            d->lag = backlog_of(d->node) ? backlog_of(d->node) : d->lacks_fragments ? fault_lacks_fragments : fault_catching_up;
    }
}

void topology_init(struct topology *t, const struct meta_status *leader, const struct tool_status *answers, uint64_t heard_within_ms)
{
    *t = (struct topology){.leader = leader, .n_servers = (uint32_t)leader->members.n, .n = leader->n, .quorum = MAX(leader->w, leader->r),
                           .heard_within_ms = heard_within_ms};
    t->daemons = tc_calloc(leader->daemons.n + 1, sizeof *t->daemons);
    STATUS_FOREACH(from, leader->daemons) {
        struct daemon *d = &t->daemons[t->n_daemons++];

        *d = (struct daemon){.member = from->member, .node = from->node, .endpoint = from->endpoint, .id = from->id};
        d->votes = d->node ? d->node->pgs + d->node->coming > 0 : !d->member->learner;
        d->drained = d->node && d->node->admin == ADMIN_DRAIN;
        d->fault = d->node ? node_fault(leader, d->node) : server_fault(leader, d->member, answers);
        d->fault = d->fault ? d->fault : topology_stale(d, heard_within_ms);
        tolerance_machine_of(leader, from->endpoint, from->machine, d->machine);
        while (strcmp(t->daemons[d->first_on_machine].machine, d->machine) != 0)
            d->first_on_machine++;
    }
    STATUS_FOREACH(p, leader->protection.problems) {
        if (p->code == PROBLEM_NODE_LACKS_FRAGMENTS && daemon_of(t, p->subject.id) != NOBODY)
            t->daemons[daemon_of(t, p->subject.id)].lacks_fragments = true;
    }
    read_lagging(t);
    STATUS_FOREACH(n, leader->stores)
        t->replaced += n->state == NODE_REPLACED && n->pgs + n->coming > n->holder_groups;
    for (size_t i = 0; i < MIN(leader->layouts.n, leader->holder_sets.tables.n); i++)
        read_holders(t, &leader->layouts.items[i], leader->holder_sets.tables.items[i]);
    if (leader->has.replica_sets)
        t->sets = tc_calloc(leader->sets.n + 1, sizeof *t->sets);
    ASSERT(t->sets || leader->sets.n == 0);
    STATUS_FOREACH(from, leader->sets) {
        struct set *set = &t->sets[t->n_sets++];

        *set = (struct set){.pgs = from->pgs, .current = read_set(t, &from->current), .next = read_set(t, &from->next)};
        for (uint32_t k = 0; k < set->current.n; k++)
            t->replaced = t->replaced || set->current.daemons[k] == NOBODY;
    }
}

void topology_fini(struct topology *t)
{
    free(t->daemons);
    free(t->sets);
    free(t->holders);
    free(t->lagging);
}

bool topology_on_one_machine(const struct topology *t, uint32_t first, uint32_t end)
{
    for (uint32_t i = first; i < end; i++) {
        if (strcmp(t->daemons[i].machine, t->daemons[first].machine) != 0)
            return false;
    }
    return true;
}

/* ---- the question ---- */

static bool counts(const struct daemon *d)
{
    return !d->fault && !d->stopped;
}

bool topology_receives(const struct topology *t, const struct daemon *to, const struct daemon *from)
{
    const struct status_link *link = t->ignore_links ? NULL : link_of(from->member, to->member);

    return !link || (link->state == LINK_STATE_UP && link->has.silent_ms && link->silent_ms <= t->heard_within_ms);
}

struct weak_link topology_weakest_link(const struct topology *t, bool left)
{
    const struct daemon *end = t->daemons + t->n_servers;
    struct weak_link weakest = {0};

    for (const struct daemon *from = t->daemons; from < end; from++) {
        for (const struct daemon *to = t->daemons; to < end && !weakest.down; to++) {
            if (!from->votes || !to->votes || from->fault || to->fault || (left && (from->stopped || to->stopped)) ||
                topology_receives(t, to, from))
                continue;
            weakest.down = tolerance_link_is_down(from->member, to->member);
            snprintf(weakest.text, sizeof weakest.text, "metadata server %u %s metadata server %u", from->id,
                     weakest.down ? "cannot reach" : "has not yet confirmed that it can reach", to->id);
        }
    }
    return weakest;
}

/*
 * Whether the voters that are left have a leader, or are sure to elect one. Only a server whose log is as new as its voters' can win, and
 * any of them may have the newest. So there must be a set in which every server forms a majority with those that it can exchange
 * messages with. It is found by dropping the servers that fall short until none does.
 */
static bool will_have_leader(const struct topology *t, unsigned voters)
{
    bool *in = tc_calloc(t->n_servers + 1, sizeof *in), leader_is_left = false, dropped = true, any = false;

    for (uint32_t i = 0; i < t->n_servers; i++) {
        in[i] = t->daemons[i].votes && counts(&t->daemons[i]);
        leader_is_left = leader_is_left || (in[i] && t->daemons[i].id == t->leader->id);
    }
    while (dropped && !leader_is_left) {
        dropped = any = false;
        for (uint32_t i = 0; i < t->n_servers; i++) {
            const struct daemon *d = &t->daemons[i];
            unsigned votes = 1;

            for (uint32_t k = 0; k < t->n_servers; k++)
                votes += k != i && in[k] && topology_receives(t, d, &t->daemons[k]) && topology_receives(t, &t->daemons[k], d);
            if (in[i] && 2 * votes <= voters) {
                in[i] = false;
                dropped = true;
            }
            any = any || in[i];
        }
    }
    free(in);
    return leader_is_left || any;
}

int topology_survives(const struct topology *t, const struct replicas *set, uint32_t needed)
{
    struct domains left[PG_VOTERS_MAX];
    uint32_t n = 0;

    for (uint32_t i = 0; i < set->n; i++) {
        if (set->daemons[i] != NOBODY && counts(&t->daemons[set->daemons[i]]))
            left[n++].of[DOMAIN_MACHINE] = t->daemons[set->daemons[i]].first_on_machine;
    }
    return survival_at(left, n, needed, DOMAIN_MACHINE);
}

bool topology_has_quorum(const struct topology *t, const struct replicas *set)
{
    return !set->quorum || topology_survives(t, set, set->quorum) >= 0;
}

bool topology_first_of_zone(const struct topology *t, uint32_t i, bool among_lost)
{
    for (uint32_t k = t->n_servers; k < i && t->daemons[i].node->zone[0]; k++) {
        const struct daemon *d = &t->daemons[k];

        if (d->votes && !(among_lost && counts(d)) && strcmp(d->node->zone, t->daemons[i].node->zone) == 0)
            return false;
    }
    return true;
}

/*
 * The most replicas that any placement group can lose, for a leader that does not say where they are. Any nodes may share a group, unless
 * the planner has finished with every node at its disposal and with enough zones, because then no two replicas are in the same zone.
 */
static uint32_t worst_loss(const struct topology *t)
{
    bool spread = t->leader->placement.idle;
    uint32_t nodes_lost = 0, zones_lost = 0, zones = 0;

    for (uint32_t i = t->n_servers; i < t->n_daemons; i++) {
        const struct daemon *d = &t->daemons[i];

        if (!d->votes)
            continue;
        spread = spread && (!d->fault || d->fault == not_heard) && d->node->admin == ADMIN_IN && !node_has_flag(d->node, NODE_NEARLY_FULL);
        zones += topology_first_of_zone(t, i, false);
        nodes_lost += !counts(d);
        zones_lost += !counts(d) && topology_first_of_zone(t, i, true);
    }
    return t->replaced + (spread && zones >= t->n ? zones_lost : nodes_lost);
}

/* During a transition, a write needs a quorum of both sets. A holder group needs k of both, because it may switch at any moment. */
static bool works(const struct topology *t, const struct set *set)
{
    return topology_has_quorum(t, &set->current) && topology_has_quorum(t, &set->next);
}

struct outage topology_outage(const struct topology *t)
{
    struct outage o = {0};

    for (uint32_t i = 0; i < t->n_servers; i++) {
        o.voters += t->daemons[i].votes;
        o.voters_left += t->daemons[i].votes && counts(&t->daemons[i]);
    }
    o.divided = 2 * o.voters_left > o.voters && !will_have_leader(t, o.voters);
    o.stops_metadata = 2 * o.voters_left <= o.voters || o.divided;
    if (!t->sets && worst_loss(t) + t->quorum > t->n)
        o.pgs = t->leader->pgs.total;
    for (size_t i = 0; t->sets && i < t->n_sets; i++)
        o.pgs += works(t, &t->sets[i]) ? 0 : t->sets[i].pgs;
    for (size_t i = 0; i < t->n_holders; i++)
        o.holders += !works(t, &t->holders[i]);
    for (const struct lagging_set *l = t->lagging; l < t->lagging + t->n_lagging; l++)
        *(l->holder ? &o.holders : &o.pgs) += works(t, &l->whole) && !works(t, &l->counted);
    o.stops_data = o.pgs || o.holders;
    return o;
}
