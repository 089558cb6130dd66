/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records which clients have been evicted (PROTOCOL 2.11). A client carries its buffered changes from one session into the next, so an
 * eviction applies to all its sessions. They share an origin, which is the ID of the first. Those that it opens later are read-only.
 */
#include "meta/fsm/fsm_evict.h"

#include <utlist.h>

#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "meta/fsm/fsm_int.h"

struct origin {
    uint64_t id;
    struct session *sessions; /* in ascending order of IDs; never empty */
    UT_hash_handle hh;
};

uint64_t origin_of(const struct session *s)
{
    return s->origin ? s->origin : s->id;
}

static struct origin *origin_find(const struct fsm *f, uint64_t id)
{
    struct origin *o;

    HASH_FIND(hh, f->origins, &id, sizeof(id), o);
    return o;
}

void origin_add(struct fsm *f, struct session *s)
{
    struct origin *o = origin_find(f, origin_of(s));

    if (!o) {
        o = tc_calloc(1, sizeof(*o));
        o->id = origin_of(s);
        HASH_ADD(hh, f->origins, id, sizeof(o->id), o);
    }
    DL_APPEND2(o->sessions, s, client_prev, client_next);
}

void origin_remove(struct fsm *f, struct session *s)
{
    struct origin *o = origin_find(f, origin_of(s));

    ASSERT(o);
    DL_DELETE2(o->sessions, s, client_prev, client_next);
    if (o->sessions)
        return;
    HASH_DEL(f->origins, o);
    free(o);
}

void origins_unload(struct fsm *f)
{
    struct origin *o = f->origins;

    HASH_CLEAR(hh, f->origins);
    while (o) {
        struct origin *next = o->hh.next;

        free(o);
        o = next;
    }
}

/* Returns the session of @client that follows @s, or its first one if @s is NULL. */
static struct session *session_after(const struct fsm *f, uint64_t client, const struct session *s)
{
    const struct origin *o = s ? NULL : origin_find(f, client);

    work_count(WORK_ITEMS, 1);
    return s ? s->client_next : o ? o->sessions : NULL;
}

bool session_is_remembered(const struct session *s)
{
    return s->evicted || (s->claimant && s->state == FSM_SESSION_EXPIRED);
}

uint64_t fsm_client_session_next(const struct fsm *f, uint64_t client, uint64_t after)
{
    for (const struct session *s = NULL; (s = session_after(f, client, s));) {
        if (s->id > after && s->state == FSM_SESSION_LIVE && !s->read_only)
            return s->id;
    }
    return 0;
}

static void mark_evicted(struct fsm *f, struct session *s)
{
    f->n_remembered += !session_is_remembered(s);
    s->evicted = true;
    session_save(f, s);
}

void evict_absent_client(struct fsm *f, uint64_t client)
{
    for (struct session *s = NULL; (s = session_after(f, client, s));) {
        if (!s->evicted && s->state == FSM_SESSION_EXPIRED)
            mark_evicted(f, s);
    }
}

/* A client names its previous session itself, so that claim does not tie it to the sessions of another key. */
static bool same_client(const struct session *a, const struct session *b)
{
    if (!TC_RULE(EVICT_SUCCESSORS))
        return a == b;
    return origin_of(a) == origin_of(b) && (a->key == b->key || !a->key || !b->key);
}

/* Below LEVEL_FENCING no origin was recorded, so a later session with the same name is either a successor or a new mount. */
static bool may_continue(const struct session *later, const struct session *s)
{
    return s->state == FSM_SESSION_EXPIRED && !later->origin && later->id > s->id && later->opened >= s->ended &&
           strcmp(later->client, s->client) == 0;
}

int op_client_evict(struct fsm *f, const struct client_req *req)
{
    const struct session *named = session_find(f, req->session);

    if (fsm_level(f) < LEVEL_FENCING)
        return -TC_E_VERSION;
    if (!named)
        return -TC_E_NOENT;
    for (const struct session *s = named->hh.next; s && !s->origin; s = s->hh.next) { /* They precede all that have an origin. */
        work_count(WORK_ITEMS, 1);
        if (!s->evicted && s->state != FSM_SESSION_CLOSED && may_continue(s, named))
            return -TC_E_BUSY;
    }
    for (struct session *s = NULL; (s = session_after(f, origin_of(named), s));) {
        if (!s->evicted && same_client(s, named))
            mark_evicted(f, s);
    }
    return 0;
}

uint64_t fsm_evict_horizon(const struct fsm *f)
{
    uint64_t n = f->n_remembered;

    for (const struct session *s = f->sessions; s && n >= EVICTED_KEPT; s = s->hh.next) {
        if (session_is_remembered(s) && n-- == EVICTED_KEPT)
            return s->id;
    }
    return 0;
}

void evict_session_opened(const struct fsm *f, struct session *s, uint64_t previous)
{
    const struct session *old = session_find(f, previous);

    if (fsm_level(f) < LEVEL_FENCING)
        return;
    s->origin = old ? origin_of(old) : s->id;
    s->claimant = old && old->claimant;
    /* A session below the horizon may have been evicted before it was forgotten. */
    s->evicted = s->read_only = old ? old->evicted : previous && previous < fsm_evict_horizon(f);
}

int fsm_evict_ended(const struct fsm *f, uint64_t session)
{
    const struct session *named = session_find(f, session);

    if (!named || !named->evicted)
        return -TC_E_NOENT;
    for (const struct session *s = NULL; (s = session_after(f, origin_of(named), s));) {
        if (s->state == FSM_SESSION_LIVE && s->evicted && !s->read_only && same_client(s, named))
            return -TC_E_AGAIN;
    }
    return 0;
}
