/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Raises the cluster's feature level, which says which log entries, rows and fields may be used (enum cluster_level, PROTOCOL 1.9).
 *
 * A metadata server skips the entry types and fields that it does not know, after which its state would differ from the others'. A newer
 * feature is therefore used only once every metadata server supports it, and from then on older servers cannot take part (level_fits() in
 * replica.c). Only `tercet meta upgrade` or the deliberate first use of a feature raises the level, by calling level_ask(), which proposes
 * an entry. Until then the cluster can be downgraded. A new cluster has no release to go back to, so its level is raised before it has a
 * placement table.
 *
 * The level says nothing about clients and storage nodes, which come and go. Code that needs a newer feature from one of them checks
 * `level` in struct meta_session or struct meta_store.
 *
 * This file also tells the status which server prevents a higher level, and whether the level could be raised.
 */
#include "meta/server/server_internal.h"

#define MEMBER_HEARD_MS 5000 /* A server that is silent for longer may come back with another version. */

/* Returns a metadata server that prevents @level, or 0. */
static uint32_t too_old(struct meta_server *s, uint32_t level)
{
    struct replica_status r;

    if (level <= LEVEL_KEYS && fsm_keys(s->fsm)->plaintext == PLAINTEXT_NEVER)
        return 0; /* Keys are required, so a server that does not support them cannot connect anyway. */
    replica_get_status(s->replica, &r);
    for (unsigned i = 0; i < r.n_peers; i++) {
        if (r.peers[i].level < level || (!r.peers[i].self && r.peers[i].heard_ms > MEMBER_HEARD_MS))
            return r.peers[i].id;
    }
    return 0;
}

uint32_t level_lacked_by(struct meta_server *s, uint32_t level)
{
    return fsm_level(s->fsm) < level ? too_old(s, level) : 0;
}

uint32_t level_blocked_by(struct meta_server *s)
{
    return s->lead ? level_lacked_by(s, s->lead->level_wanted) : 0;
}

bool level_can_rise(struct meta_server *s)
{
    return s->lead && fsm_has_table(s->fsm) && fsm_level(s->fsm) < LEVEL_FORMATTED && !too_old(s, LEVEL_FORMATTED);
}

int level_ask(struct meta_server *s, uint32_t level)
{
    struct cmd_level cmd = {.level = level};

    ASSERT(level <= LEVEL_NOW);
    if (fsm_level(s->fsm) >= level)
        return 0;
    if (!s->lead || s->lead->level.in_flight)
        return -TC_E_AGAIN;
    s->lead->level_wanted = level;
    if (too_old(s, level))
        return -TC_E_VERSION;
    (void)proposal_submit(s, &s->lead->level, CMD_LEVEL, &cmd_level_schema, &cmd, NULL); /* If this fails, the next call tries again. */
    return -TC_E_AGAIN;
}

int meta_server_level(struct meta_server *s, uint32_t level)
{
    return level_ask(s, level);
}

void level_applied(struct meta_server *s, const struct fsm_result *res)
{
    if (res->type != CMD_LEVEL || res->status < 0)
        return;
    LOG_INFO("meta", "feature level raised; metadata servers of older versions can no longer take part", "level=%u",
             fsm_level(s->fsm));
    replica_set_level(s->replica, fsm_level(s->fsm));
    s->checkpoint_soon = true; /* After the checkpoint, an older version refuses to open the database. */
}
