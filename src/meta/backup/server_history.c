/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares the leader's log and map with what the storage nodes report, to detect metadata that has been rolled back (see
 * server_history.h). A node is ahead if it has a newer map, or a backup or shipped log entry that the leader's log lacks.
 */
#include "meta/backup/server_history.h"

#include "meta/server/server_backup.h"

/* If no target of the backups may have been heard, the leader waits this long before it serves without a comparison. */
#define UNVERIFIED_NS (30 * NS_PER_S)

static bool is_ahead(struct meta_server *s, uint64_t map_epoch, const struct backup_info *backup, const struct shipped_log *log)
{
    uint64_t floor = fsm_term_floor(s->fsm);

    return map_epoch > fsm_map_epoch(s->fsm) || replica_lacks(s->replica, floor, backup, 0) ||
           replica_lacks(s->replica, floor, &log->last, log->sum);
}

/* A new leadership drops the requests in progress, and restarts the timeouts of sessions and nodes. */
static void lead_anew(struct meta_server *s)
{
    lead_end(s);
    lead_begin(s);
    server_turn(s);
}

static void outdated_update(struct meta_server *s, uint32_t node)
{
    bool outdated = false;

    for (const struct meta_store *h = s->stores; h; h = h->hh.next)
        outdated = outdated || h->ahead;
    if (outdated == s->history.outdated)
        return;
    s->history.outdated = outdated;
    if (outdated)
        LOG_ERR("meta", "the metadata is out of date, so no request is served; run tercet recover", "node=%u", node);
    lead_anew(s);
}

static void confirm_if_heard(struct meta_server *s)
{
    uint64_t waited = env_now(s->env) - s->lead->began;
    uint32_t n, unheard = 0;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);

    for (uint32_t i = 0; i < n; i++) {
        const struct meta_store *h = store_find_health(s, st[i].store);

        unheard += st[i].state != STORE_REPLACED && !(h && h->compared);
    }
    if (unheard && waited < (unheard < backups_wanted(s) ? s->cfg.store_down_ms * NS_PER_MS : UNVERIFIED_NS))
        return;
    s->history.confirmed = true;
    lead_anew(s);
}

/* Only a leader with a lease is sure to have every entry that was committed before the message arrived. */
static bool can_compare(struct meta_server *s)
{
    return s->lead && replica_lease_valid(s->replica) && s->lead->term > fsm_term_floor(s->fsm);
}

static void node_compare(struct meta_server *s, uint64_t store, uint64_t map_epoch, const struct backup_info *backup,
                         const struct shipped_log *log)
{
    const struct fsm_store *st = fsm_store(s->fsm, store);
    struct meta_store *h;
    bool ahead;

    if (!st || st->state == STORE_REPLACED || !can_compare(s))
        return;
    h = health_get(s, store);
    h->compared = true;
    ahead = is_ahead(s, map_epoch, backup, log);
    if (ahead != h->ahead) {
        h->ahead = ahead;
        outdated_update(s, st->node);
    }
    if (!history_is_trusted(s) && !s->history.outdated)
        confirm_if_heard(s);
}

void history_compare(struct meta_server *s, const struct request *q)
{
    if (q->type == MSG_STORE_BEAT) {
        const struct store_beat_req *req = q->msg;

        node_compare(s, req->store, req->map_epoch, &req->backup, &req->log);
    } else if (q->type == MSG_STORE_REGISTER) {
        const struct store_register_req *req = q->msg;

        node_compare(s, req->store, req->map_epoch, &req->backup, &req->log);
    }
}

/* A command in the current term shows that its leader trusts this history, so the next failover need not wait for the nodes. */
static bool leader_has_served(struct meta_server *s)
{
    uint64_t term;

    return replica_leader(s->replica) && replica_entry(s->replica, fsm_applied(s->fsm), &term).len && term == replica_term(s->replica);
}

void history_tick(struct meta_server *s)
{
    if (history_is_trusted(s) || s->history.outdated || !s->fsm)
        return;
    if (fsm_loading(s->fsm) || (!s->leads && leader_has_served(s)))
        s->history.confirmed = true;
    else if (can_compare(s))
        confirm_if_heard(s);
}

/* Without scheduled backups the nodes hold no log, so there is little to wait for. */
bool history_is_trusted(const struct meta_server *s)
{
    return !s->history.outdated && (s->history.confirmed || !s->cfg.backup_interval_ns);
}

enum history_state history_objection(struct meta_server *s)
{
    if (!can_compare(s) || history_is_trusted(s))
        return HISTORY_STATE_NONE;
    if (s->history.outdated)
        return HISTORY_STATE_OUTDATED;
    return env_now(s->env) - s->lead->began > 2 * s->cfg.store_down_ms * NS_PER_MS ? HISTORY_STATE_UNVERIFIED : HISTORY_STATE_NONE;
}
