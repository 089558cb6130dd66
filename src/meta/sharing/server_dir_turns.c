/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rotates the delegation of a directory among a few clients, the *takers*, which create files in it as fast as they can (PROTOCOL 11.15).
 *
 * A synchronous create costs a log entry and three reads. A turn costs two entries and completes dozens of creates, but everyone else who
 * needs the directory waits for its end. Turns are therefore granted only while nobody but their takers uses the directory.
 *
 * That is only a policy, because each turn is an ordinary delegation. The name log is not: a client concludes that a name does not exist if
 * its hash is not in the log, so the log begins with all names of the directory and then receives every name that is added.
 */
#include "meta/sharing/server_dir_turns.h"
#include "namespace/sharing.h"

#include <xxhash.h>

#define ROTATIONS_MAX 32u
#define LISTED_MAX 2000u            /* A larger directory gets no log, and its takers look up each name. */
#define LOG_NAMES 16384u            /* A taker that has missed more does the same. */

struct rotation {
    uint64_t dir;
    uint64_t asked_at;
    struct {
        uint64_t session, asked_at;
    } takers[ROTATION_TAKERS_MAX];
    uint64_t granted_at;
    uint64_t pause, paused_until;
    bool listed;     /* There has been an attempt to start the log. */
    uint64_t log_id; /* 0: there is none */
    uint64_t logged; /* the number of names, of which the ring has the last ones */
    uint64_t ring[LOG_NAMES];
};

struct rotations {
    struct rotation *all[ROTATIONS_MAX];
    uint32_t logs; /* that were started in this term */
};

static struct rotation *rotation_find(const struct meta_server *s, uint64_t dir)
{
    struct rotations *rs = s->lead ? s->lead->rotations : NULL;

    for (unsigned k = 0; rs && k < ROTATIONS_MAX && rs->all[k]; k++) {
        if (rs->all[k]->dir == dir)
            return rs->all[k];
    }
    return NULL;
}

static struct rotation *rotation_new(struct meta_server *s, uint64_t dir)
{
    if (!s->lead->rotations)
        s->lead->rotations = tc_calloc(1, sizeof(*s->lead->rotations));
    for (struct rotation **r = s->lead->rotations->all; r < s->lead->rotations->all + ROTATIONS_MAX; r++) {
        if (*r && env_now(s->env) < (*r)->asked_at + ROTATION_UNUSED_NS)
            continue;
        free(*r);
        *r = tc_calloc(1, sizeof(**r));
        (*r)->dir = dir;
        return *r;
    }
    return NULL;
}

void dir_turns_end(struct lead *l)
{
    for (unsigned k = 0; l->rotations && k < ROTATIONS_MAX; k++)
        free(l->rotations->all[k]);
    free(l->rotations);
}

/* ---- the name log ---- */

static void log_add(struct rotation *r, struct wire_str name)
{
    r->ring[r->logged++ % LOG_NAMES] = XXH3_64bits(name.p, name.n);
}

static void name_added(void *arg, uint64_t dir, struct wire_str name)
{
    struct rotation *r = rotation_find(arg, dir);

    if (r && r->log_id)
        log_add(r, name);
}

/* If the state machine has been replaced, names may have been added unseen. */
static void logs_check(struct meta_server *s)
{
    struct rotations *rs = s->lead->rotations;

    if (fsm_watch_names(s->fsm, name_added, s))
        return;
    for (unsigned k = 0; k < ROTATIONS_MAX && rs->all[k]; k++)
        rs->all[k]->log_id = 0;
}

static void log_start(struct meta_server *s, struct rotation *r, uint64_t session)
{
    struct readdir_res res = {0};
    uint64_t cookie = 0;

    r->listed = true;
    logs_check(s);
    r->log_id = s->lead->term << 32 | ++s->lead->rotations->logs;
    for (uint32_t left = LISTED_MAX; !res.eof; left -= res.entries.n) { /* With a cold cache, this takes several pages. */
        if (fsm_readdir(s->fsm, session, r->dir, cookie, left, READDIR_BYTES_MAX, false, &s->arena, &res) < 0 ||
            (!res.eof && !res.entries.n)) {
            r->log_id = 0;
            return;
        }
        for (uint32_t k = 0; k < res.entries.n; k++) {
            log_add(r, res.entries.items[k].name);
            cookie = res.entries.items[k].cookie;
        }
    }
}

void dir_turn_granted(struct meta_server *s, const struct lease_get_req *req, struct entry_res *res)
{
    struct rotation *r = rotation_find(s, req->ino);
    uint64_t from;

    if (!r)
        return;
    r->granted_at = env_now(s->env);
    logs_check(s);
    from = req->turn.id == r->log_id ? req->turn.position : 0;
    if (!r->log_id || from > r->logged || r->logged - from > LOG_NAMES)
        return;
    res->names = (struct name_log){.id = r->log_id, .position = r->logged};
    res->names.hashes.items = wire_arena_alloc(&s->arena, (r->logged - from + 1) * sizeof(uint64_t));
    res->has_names = res->names.hashes.items != NULL;
    while (res->has_names && from < r->logged)
        res->names.hashes.items[res->names.hashes.n++] = r->ring[from++ % LOG_NAMES];
}

/* ---- who gets a turn ---- */

static bool is_recent(const struct meta_server *s, uint64_t at)
{
    return at && env_now(s->env) < at + ROTATION_TAKER_NS;
}

static bool is_taker(const struct meta_server *s, const struct rotation *r, uint64_t session)
{
    for (unsigned k = 0; k < ROTATION_TAKERS_MAX; k++) {
        if (r->takers[k].session == session && is_recent(s, r->takers[k].asked_at))
            return true;
    }
    return false;
}

static void pause_turns(struct meta_server *s, struct rotation *r)
{
    uint64_t now = env_now(s->env);

    if (now < r->paused_until)
        return;
    r->pause = r->pause && now < r->paused_until + ROTATION_CALM_NS ? MIN(2 * r->pause, ROTATION_PAUSE_MAX_NS) : ROTATION_PAUSE_MIN_NS;
    r->paused_until = now + r->pause;
}

void dir_turn_waited(struct meta_server *s, uint64_t dir, uint64_t session)
{
    struct rotation *r = rotation_find(s, dir);

    if (r && is_recent(s, r->granted_at) && !is_taker(s, r, session))
        pause_turns(s, r);
}

void dir_turn_asked(struct meta_server *s, uint64_t dir, uint64_t session)
{
    struct rotation *r = rotation_find(s, dir);
    unsigned slot = 0;

    if (!r)
        r = rotation_new(s, dir);
    if (!r)
        return;
    r->asked_at = env_now(s->env);
    for (unsigned k = 1; k < ROTATION_TAKERS_MAX && r->takers[slot].session != session; k++) {
        if (r->takers[k].session == session || r->takers[k].asked_at < r->takers[slot].asked_at)
            slot = k;
    }
    if (r->takers[slot].session != session && is_recent(s, r->takers[slot].asked_at)) {
        pause_turns(s, r);
        return;
    }
    r->takers[slot].session = session;
    r->takers[slot].asked_at = r->asked_at;
    if (!r->listed && dir_turn_admits(s, dir, session))
        log_start(s, r, session);
}

bool dir_turn_admits(struct meta_server *s, uint64_t dir, uint64_t session)
{
    const struct rotation *r = rotation_find(s, dir);
    struct fsm_quota quota;
    unsigned takers = 0;

    if (!r || env_now(s->env) < r->paused_until || !is_taker(s, r, session))
        return false;
    for (const struct lease_ref *ref = lease_refs_of(s->lead->leases, dir); ref; ref = ref->next) {
        if ((lease_kinds(ref) & LEASE_S) && !is_taker(s, r, ref->session->id))
            return false;
    }
    for (unsigned k = 0; k < ROTATION_TAKERS_MAX; k++)
        takers += is_recent(s, r->takers[k].asked_at);
    /* Below a quota, each turn would also take and return a credit (PROTOCOL 15.5). */
    return takers > 1 && !fsm_has_snapshots(s->fsm, dir) && !(fsm_has_quotas(s->fsm) && fsm_quota_of(s->fsm, dir, &quota));
}
