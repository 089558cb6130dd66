/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether chosen daemons can be stopped, for `tercet ok-to-stop`, and whether one can be relied on, for `tercet ready`. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "admin/topology.h"

#define HEARD_AGAIN_MS 3000 /* every running daemon is heard within this time: three of the longest heartbeat interval */

/* ---- stopping chosen machines ---- */

#define add_reason(answer, ...) (*STATUS_APPEND(&(answer)->pool, (answer)->reasons) = status_format(&(answer)->pool, __VA_ARGS__))

/* Marks the daemons of @target as stopped, and lists them in @answer. */
static void stop_target(struct topology *t, const char *target, struct stop_answer *answer)
{
    char machine[MACHINE_NAME_SIZE], host[MACHINE_NAME_SIZE], section[32];
    bool known = false;

    tolerance_machine_named(target, machine);
    for (struct daemon *d = t->daemons; d < t->daemons + t->n_daemons; d++) {
        snprintf(section, sizeof section, "%s.%u", d->node ? "storage" : "meta", d->id);
        tolerance_machine(d->endpoint, host);
        if (strcmp(d->machine, machine) != 0 && strcmp(host, machine) != 0 && strcmp(section, target) != 0)
            continue;
        if (!d->stopped)
            *STATUS_APPEND(&answer->pool, answer->daemons) = status_format(&answer->pool, "%s", section);
        known = d->stopped = true;
    }
    if (!known)
        *STATUS_APPEND(&answer->pool, answer->unknown) = status_format(&answer->pool, "%s", target);
}

static void explain_outage(const struct topology *t, struct stop_answer *answer)
{
    struct outage o = topology_outage(t);

    if (topology_unavailable(t->leader))
        add_reason(answer, "%s", topology_unavailable(t->leader));
    if (o.divided)
        add_reason(answer, "the remaining metadata servers might be unable to elect a leader, because %s",
                   topology_weakest_link(t, true).text);
    else if (o.stops_metadata)
        add_reason(answer, "%u of %u voting metadata servers would be left, and a quorum needs %u", o.voters_left, o.voters,
                   o.voters / 2 + 1);
    if (o.pgs && !t->sets)
        add_reason(answer, "some placement groups might be left without a quorum of up-to-date replicas");
    else if (o.pgs)
        add_reason(answer, "%" PRIu64 " of %" PRIu64 " placement groups would be left without a quorum of up-to-date replicas", o.pgs,
                   t->leader->pgs.total);
    if (o.holders)
        add_reason(answer, "%" PRIu64 " of %" PRIu64 " holder groups would be left with too few nodes to be read", o.holders,
                   t->leader->holder_groups.total);
    for (const struct daemon *d = t->daemons; d < t->daemons + t->n_daemons; d++) {
        if (daemon_weakness(d) && !d->stopped && (d->node ? o.stops_data && d->votes : o.stops_metadata))
            add_reason(answer, "%s %u (%s) %s", daemon_kind(d), d->id, d->machine, daemon_weakness(d));
        else if (d->lacks_fragments && !d->stopped && o.holders)
            add_reason(answer, "storage node %u (%s) %s", d->id, d->machine, fault_lacks_fragments);
    }
}

/* A daemon that would not come back has not been stopped for a while, but for good. */
static void check_restart(const struct topology *t, const struct tool_status *answers, struct stop_answer *answer)
{
    for (const struct daemon *d = t->daemons; d < t->daemons + t->n_daemons; d++) {
        if (d->stopped && (d->node ? status_has_problem(&t->leader->protection.problems, PROBLEM_NODE_KEY_FILE, d->id)
                                   : status_has_problem(&tool_server(answers, d->id)->problems, PROBLEM_SERVER_KEY_FILE, d->id)))
            add_reason(answer, "%s %u (%s) could not restart with its key file; see `tercet status`", daemon_kind(d), d->id, d->machine);
    }
}

/* Checks whether the cluster was set up so that it needs the marked daemons even when all others are well. Clears the faults. */
static void check_design(struct topology *t, struct stop_answer *answer)
{
    struct tolerance v = tolerance_of(t->leader, NULL);
    struct outage o;

    for (struct daemon *d = t->daemons; d < t->daemons + t->n_daemons; d++)
        d->fault = NULL;
    t->ignore_links = true;
    t->n_lagging = 0;
    o = topology_outage(t);
    answer->permanent = v.level == TOLERANCE_NOT_REDUNDANT && (o.stops_metadata || o.stops_data);
    if (answer->permanent)
        add_reason(answer, "waiting will not help, because %s", v.text);
}

/* Replaces @answer with the reasons against stopping @targets, counting only on daemons that were heard within the given time. */
static bool can_stop(const struct tool_status *answers, const struct status_texts *targets, uint64_t heard_within_ms,
                     struct stop_answer *answer)
{
    struct topology t;

    *answer = (struct stop_answer){.pool = answer->pool};
    topology_init(&t, tool_leader(answers), answers, heard_within_ms);
    STATUS_FOREACH(target, *targets)
        stop_target(&t, *target, answer);
    explain_outage(&t, answer);
    check_restart(&t, answers, answer);
    check_design(&t, answer);
    topology_fini(&t);
    return !answer->reasons.n && !answer->unknown.n;
}

struct stop_answer tolerance_ok_to_stop(const struct tool_status *answers, const struct status_texts *targets, uint64_t since)
{
    const struct meta_status *leader = tool_leader(answers);
    struct stop_answer answer = {0};

    if (!leader->present || topology_gap(leader)) {
        add_reason(&answer, "%s", tolerance_of(leader, NULL).text);
    } else if (can_stop(answers, targets, UINT64_MAX, &answer)) {
        uint64_t asked = answers->answers[answers->leader].came_at - answers->answers[answers->leader].took;
        uint64_t waited_ms = (asked - MIN(asked, since)) / NS_PER_MS;
        bool ok = asked >= since && can_stop(answers, targets, waited_ms, &answer);

        answer.ok = ok;
        answer.early = !ok && waited_ms < HEARD_AGAIN_MS;
    }
    return answer;
}

/* ---- relying on one daemon ---- */

/* Whether a link of metadata server @d is not known to work, and that could prevent an election. */
static bool weakens_election(struct topology *t, const struct daemon *d)
{
    bool weak = false, divided = false;

    for (struct daemon *other = t->daemons; other < t->daemons + t->n_servers; other++) {
        weak = weak || (d->votes && other->votes && !other->fault && (!topology_receives(t, d, other) || !topology_receives(t, other, d)));
        other->stopped = true;
        divided = divided || topology_outage(t).divided;
        other->stopped = false;
    }
    return weak && divided;
}

static bool holds(const struct replicas *set, uint32_t daemon)
{
    for (uint32_t i = 0; i < set->n; i++) {
        if (set->daemons[i] == daemon)
            return true;
    }
    return false;
}

/* Whether a storage node is receiving replicas of groups that have none to spare, or may be chosen to receive a missing one. */
static bool is_being_rebuilt(const struct topology *t, uint32_t daemon)
{
    for (const struct set *s = t->sets; s && s < t->sets + t->n_sets; s++) {
        bool receiver = s->next.n ? holds(&s->next, daemon) : holds(&s->current, NOBODY) && !t->daemons[daemon].drained;
        struct replicas spare = s->current;

        spare.quorum++;
        if (receiver && !holds(&s->current, daemon) && !topology_has_quorum(t, &spare))
            return true;
    }
    return false;
}

/* The same for a holder group, which may need all its members to tolerate the failure of a machine. */
static bool rebuilds_fragments(const struct topology *t, uint32_t daemon)
{
    for (size_t i = 0; i < t->n_holders; i++) {
        struct replicas all = t->holders[i].current;

        all.quorum = all.n;
        if (holds(&t->holders[i].next, daemon) && !holds(&all, daemon) && !topology_has_quorum(t, &all))
            return true;
    }
    return false;
}

static const char *fault_of(struct topology *t, const struct daemon *d)
{
    if (d->node && !d->votes && d->drained && d->node->state == NODE_UP)
        return NULL; /* Nothing depends on its disk. */
    if (daemon_weakness(d) || d->lacks_fragments)
        return daemon_weakness(d) ? daemon_weakness(d) : fault_lacks_fragments;
    if (d->node && d->node->behind)
        return fault_catching_up;
    if (!d->node)
        return weakens_election(t, d) ? "has not confirmed that it can reach the other metadata servers" : NULL;
    if (!t->leader->pgs.total)
        return "is waiting for the other storage nodes";
    if (rebuilds_fragments(t, (uint32_t)(d - t->daemons)))
        return "is needed to rebuild missing fragments";
    return is_being_rebuilt(t, (uint32_t)(d - t->daemons)) ? "is needed to rebuild missing replicas" : NULL;
}

const char *tolerance_fault(const struct meta_status *leader, bool storage, uint64_t id, uint64_t heard_within_ms)
{
    const char *fault = storage ? "is not registered with the cluster" : "is not a member of the metadata cluster";
    struct topology t;

    if (leader->loading || leader->has.history)
        return "is waiting for the leader to resume service; see `tercet status`";
    if (topology_gap(leader))
        return "cannot be judged, because the leader's status is incomplete; see `tercet status`";
    topology_init(&t, leader, NULL, UINT64_MAX);
    for (struct daemon *d = t.daemons; d < t.daemons + t.n_daemons; d++) {
        if ((d->node != NULL) != storage || d->id != id)
            continue;
        d->fault = d->fault ? d->fault : topology_stale(d, heard_within_ms);
        fault = fault_of(&t, d);
    }
    topology_fini(&t);
    return fault;
}

const char *tolerance_machine_fault(const struct meta_status *leader, bool storage, uint64_t id)
{
    const struct daemon *own = NULL;
    bool fault = false;
    struct topology t;

    topology_init(&t, leader, NULL, UINT64_MAX);
    for (uint32_t i = 0; i < t.n_daemons; i++)
        own = (t.daemons[i].node != NULL) == storage && t.daemons[i].id == id ? &t.daemons[i] : own;
    if (topology_on_one_machine(&t, 0, t.n_daemons))
        own = NULL;
    for (const struct daemon *d = t.daemons; own && d < t.daemons + t.n_daemons; d++)
        fault = fault || ((d->votes || !d->node) && strcmp(d->machine, own->machine) == 0 && fault_of(&t, d));
    topology_fini(&t);
    return fault ? "shares its machine with a daemon that is not ready; see `tercet status`" : NULL;
}
