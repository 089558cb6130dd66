/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Forgets the sessions that have ended (PROTOCOL 2.2), and keeps the map's list of dead sessions short (PROTOCOL 2.4).
 *
 * The leader passes over all sessions every few seconds. Each entry forgets as many as the work budget allows, and the pass continues as
 * soon as that is applied. Opening and closing a session takes two entries, so no client can outpace it.
 */
#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "meta/clients/server_clients.h"
#include "meta/fsm/fsm_evict.h"
#include "meta/fsm/fsm_queues.h"
#include "meta/server/server_expiry.h"
#include "meta/server/server_internal.h"

#define PASS_NS (5 * NS_PER_S)
#define RETAINED_NS (3600 * NS_PER_S)
/* Only an expired client asks for its replies. So when there are many, closed sessions stay just long enough for a resent request. */
#define ENDED_MANY 4096u /* at about 1 KiB of memory each */
#define CLOSED_RETAINED_NS (15 * NS_PER_S)
#define FORGET_BATCH 512u
#define DEAD_MANY 256u /* The map is compacted when that makes it shorter by this many sessions. */

/* An older node ignores the list of survivors, and would refuse their requests. */
static bool nodes_know_survivors(struct meta_server *s)
{
    uint32_t n;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);

    for (uint32_t i = 0; i < n; i++) {
        const struct meta_store *h = store_find_health(s, st[i].store);

        if (st[i].state != STORE_REPLACED && (h && h->heard_at ? h->level < LEVEL_BOUNDED : fsm_store_holds_groups(s->fsm, st[i].store)))
            return false;
    }
    return true;
}

static bool map_is_long(struct meta_server *s)
{
    struct fsm_session_counts n = fsm_session_counts(s->fsm);

    return n.in_map > n.live + DEAD_MANY && fsm_level(s->fsm) >= LEVEL_BOUNDED && nodes_know_survivors(s);
}

static bool is_due(const struct expiry_view *v, const struct fsm_session *f, bool many)
{
    uint64_t retained = many && f->state == FSM_SESSION_CLOSED ? CLOSED_RETAINED_NS : RETAINED_NS;

    if (f->state == FSM_SESSION_LIVE || f->n_x > 0)
        return false;
    return f->ended + (TC_RULE(REPLIES_STAY) ? retained : 0) < MIN(expiry_of_stamp(&v->h, f->ended, v->now), v->limit);
}

static void forget_step(struct meta_server *s);

static void forgotten(struct meta_server *s, int status)
{
    if (status == 0 && s->lead->forget.passing && server_ready(s))
        forget_step(s);
}

static void forget_step(struct meta_server *s)
{
    struct lead *l = s->lead;
    struct dead_session due[FORGET_BATCH];
    struct cmd_sessions cmd = {.sessions = {due, 0}};
    struct expiry_view v = expiry_view(s);
    uint64_t horizon = fsm_evict_horizon(s->fsm), ended = fsm_session_counts(s->fsm).ended;
    struct work_budget scan = work_budget(), entry = work_budget_exact();
    struct fsm_session f;

    for (uint64_t after = l->forget.after; cmd.sessions.n < FORGET_BATCH && work_left(&scan) && work_left(&entry); after = f.id) {
        if (!fsm_session_next(s->fsm, after, &f)) {
            l->forget.passing = false;
            cmd.compacts_map = map_is_long(s);
            break;
        }
        work_count(WORK_ITEMS, 1);
        if (is_due(&v, &f, ended - cmd.sessions.n > ENDED_MANY) && !(f.remembered && f.id >= horizon)) {
            due[cmd.sessions.n++] = (struct dead_session){f.id, f.incarnation};
            work_spend(&entry, WORK_ROWS, fsm_session_rows(s->fsm, f.id));
        } else {
            l->forget.after = f.id; /* The cursor rests on a session that stays, from which the next is found at once. */
        }
    }
    if (cmd.sessions.n || cmd.compacts_map) /* If this fails, the next pass finds them again. */
        (void)proposal_submit(s, &l->forget.entry, CMD_SESSION_FORGET, &cmd_sessions_schema, &cmd, forgotten);
}

void ended_sessions_tick(struct meta_server *s, uint64_t now)
{
    struct lead *l = s->lead;

    if (l->forget.entry.in_flight)
        return;
    if (!l->forget.passing && now - l->forget.began >= PASS_NS) {
        l->forget.passing = true;
        l->forget.began = now;
        l->forget.after = 0;
    }
    if (l->forget.passing)
        forget_step(s);
}
