/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part `protection` of the leader's status: protections that have stopped, and that no other part reports. These are a rebuild that
 * waits for the sake of retained data, retention that has ended early, scrubs that do not complete, reserved space that is missing,
 * and nodes that could not restart or are not let in. Commands of earlier releases show this list too.
 */
#include <inttypes.h>

#include "common/base/timestamp.h"
#include "common/base/units.h"
#include "common/wire/messages/schedule.h"
#include "meta/nodes/server_shortage.h"

#define REPAIRS_TOLERATED 20u      /* as many blocks as may be unreadable in an hour */
#define OUTGROWN_NS (5 * NS_PER_S) /* A node that is refused asks again several times a second. */

static void check_paused(struct meta_server *s, struct meta_status *d)
{
    uint32_t node = shortage_paused_by(s);
    struct cmd_schedule spare;
    bool snapshots = node && fsm_schedule_spare(s->fsm, &spare), trash = node && (!snapshots || trash_is_evictable(s));
    struct status_problem *p;

    d->protection.paused = node != 0;
    if (!node)
        return;
    p = problem_add(d, PROBLEM_REBUILD_PAUSED, node, "some replicas are not being rebuilt or moved: storage node %" PRIu32 " is short of "
                    "space, and more data on it would make %s%s%s expire early", node, trash ? "the trash" : "",
                    trash && snapshots ? " and " : "", snapshots ? "scheduled snapshots" : "");
    p->cure = status_format(&d->pool, "start the storage nodes that are down, add a disk with `tercet join`, or %s%s%s",
                            trash ? CURE_EMPTY_TRASH : "", trash && snapshots ? " and " : "",
                            snapshots ? "delete scheduled snapshots (`tercet snapshot list --all`)" : "");
}

static void check_node(struct meta_status *d, uint32_t node, const struct meta_store *h)
{
    char when[TIME_TEXT];

    if (h->notes & STORE_SCRUB_OVERDUE)
        problem_add(d, PROBLEM_SCRUB_OVERDUE, node, "corruption on storage node %" PRIu32 " may go unnoticed: it has not completed a scrub "
                    "since %s", node, format_time(h->scrubbed, when));
    if (h->newly_repaired)
        problem_add(d, PROBLEM_NODE_REPAIRED, node, "storage node %" PRIu32 " has repaired %" PRIu64 " corrupt block%s, which may be a "
                    "sign of a failing disk", node, h->newly_repaired, plural(h->newly_repaired))
            ->severity = h->newly_repaired > REPAIRS_TOLERATED ? SEVERITY_WARNING : SEVERITY_INFO;
    if (h->key_trouble)
        problem_add(d, PROBLEM_NODE_KEY_FILE, node, "storage node %" PRIu32 " could not restart with its key file: %s", node,
                    h->key_trouble);
    if (h->notes & STORE_LACKS_FRAGMENTS)
        problem_add(d, PROBLEM_NODE_LACKS_FRAGMENTS, node, "some stripes have less redundancy: storage node %" PRIu32 " has corrupt or "
                    "missing fragments that it cannot rebuild yet", node);
    if ((h->notes & STORE_RESERVE_SPENT) && !(h->flags & STORE_FULL))
        problem_add(d, PROBLEM_NODE_RESERVE_SPENT, node, "storage node %" PRIu32 " may be unable to delete files if its disk fills up: it "
                    "cannot reserve space for that", node);
}

/* A peer that has just come back has not been tested since. One that the leader cannot reach either has a problem of its own. */
static void check_links(struct meta_server *s, struct meta_status *d, const struct fsm_store *st, const struct meta_store *h)
{
    for (uint32_t i = 0; i < SILENT_PEERS_MAX && h->silent_peers[i]; i++) {
        const struct fsm_store *peer = fsm_store(s->fsm, h->silent_peers[i]);
        const struct meta_store *other = peer && store_up(s, peer->store) ? store_find_health(s, peer->store) : NULL;
        struct status_problem *p;

        if (!other || uptime_of_store(s, other).since_ms < UINT64_C(3) * PEER_PROBE_MS || !other->seen.up || !store_reached(other))
            continue;
        p = problem_add(d, PROBLEM_NODE_LINK_DOWN, st->node, "storage node %" PRIu32 " cannot reach storage node %" PRIu32 ", so they "
                        "cannot repair each other's data", st->node, peer->node);
        p->cure = status_format(&d->pool, "check the network and firewall between %s and %s", st->endpoint, peer->endpoint);
        STATUS_SET(p, node, peer->node);
        return;
    }
}

static void check_absent(struct meta_server *s, struct meta_status *d, uint32_t node, const struct meta_store *h)
{
    struct status_problem *p;

    if (!h->outgrown_at || env_now(s->env) - h->outgrown_at >= OUTGROWN_NS)
        return;
    p = problem_add(d, PROBLEM_NODE_OLD_VERSION, node, "storage node %" PRIu32 " is running, but its version is too old for this cluster",
                    node);
    p->severity = SEVERITY_WARNING;
    p->cure = "upgrade it to the version that the metadata servers run";
}

void protection_status(struct meta_server *s, struct meta_status *d)
{
    size_t first = d->problems.n;
    uint32_t n;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);

    d->protection.present = true;
    check_paused(s, d);
    for (uint32_t i = 0; i < n; i++) {
        const struct meta_store *h = st[i].state == STORE_REPLACED ? NULL : store_find_health(s, st[i].store);

        if (h && store_up(s, h->id)) {
            check_node(d, st[i].node, h);
            check_links(s, d, &st[i], h);
        } else if (h) {
            check_absent(s, d, st[i].node, h);
        }
    }
    replacement_duplicates(s, d);
    early_expiry_status(s, d);
    d->protection.problems = problems_from(&d->problems, first);
}
