/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Levels: what the programs of a cluster can do (enum cluster_level, PROTOCOL 1.9).
 *
 * A member skips a log entry of a type that it does not know, and a field too: its state would differ from then on. So what
 * is newer is used only when all members know it, and from then on they let no other take part (replica.c: level_fits). Only
 * `tercet meta upgrade` or the deliberate first use of a feature raises the level, by an entry; until then a cluster can be rolled
 * back. A new cluster has no release to roll back to, so its level is raised before it has a placement table.
 *
 * A level says nothing of mounts and stores: they come and go. What they can do is in `level` of struct meta_session and
 * struct meta_store, and whoever uses something newer with one of them looks there.
 */
#include "meta/server/server_internal.h"

#define MEMBER_HEARD_MS 5000 /* silent for longer: perhaps it comes back as another program */

/* The member that stands in the way of @level, 0: none. */
static uint32_t too_old(struct meta_server *s, uint32_t level)
{
    struct replica_status r;

    if (level <= LEVEL_KEYS && fsm_keys(s->fsm)->plaintext == PLAINTEXT_NEVER)
        return 0; /* formatted with keys: a program that knows none is not let in anyway */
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
    return s->lead && fsm_has_table(s->fsm) && fsm_level(s->fsm) < LEVEL_NOW && !too_old(s, LEVEL_NOW);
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
    (void)proposal_submit(s, &s->lead->level, CMD_LEVEL, &cmd_level_schema, &cmd, NULL); /* the next use looks again */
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
    s->checkpoint_soon = true; /* from then on an older program refuses the store */
}
