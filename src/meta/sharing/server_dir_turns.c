/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rotates the delegation of a directory among a few clients, the *takers*, which create files in it as fast as they can (PROTOCOL 11.15).
 *
 * dir_policy.c decides who gets a turn, which is an ordinary delegation. This file keeps the name logs, on which correctness does depend:
 * a client concludes that a name does not exist if its hash is not in the log, so the log begins with all names of the directory and then
 * receives every name that is added. Only a directory that has a slot for its log can rotate.
 */
#include "meta/sharing/server_dir_turns.h"

#include <xxhash.h>

#include "meta/sharing/server_dir_usage.h"

#define ROTATIONS_MAX 32u
#define LISTED_MAX 2000u /* A larger directory gets no log, and its takers look up each name. */
#define LOG_NAMES 16384u /* A taker that has missed more does the same. */

struct rotation {
    uint64_t dir;
    uint64_t asked_at;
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
    dir_usage_event(s, req->ino, DIR_TURN_GRANTED, req->ctx.session);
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

void dir_turn_asked(struct meta_server *s, uint64_t dir, uint64_t session)
{
    struct rotation *r = rotation_find(s, dir);

    if (!r)
        r = rotation_new(s, dir);
    if (!r)
        return;
    r->asked_at = env_now(s->env);
    dir_usage_event(s, dir, DIR_TURN_ASKED, session);
    if (!r->listed && dir_turn_admits(s, dir, session))
        log_start(s, r, session);
}

bool dir_turn_admits(struct meta_server *s, uint64_t dir, uint64_t session)
{
    struct fsm_quota quota;

    if (dir_usage_event(s, dir, DIR_MAY_ROTATE, session) != DIR_ROTATING)
        return false;
    /* Below a quota, each turn would also take and return a credit (PROTOCOL 15.5). */
    return !fsm_has_snapshots(s->fsm, dir) && !(fsm_has_quotas(s->fsm) && fsm_quota_of(s->fsm, dir, &quota));
}
