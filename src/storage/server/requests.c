/* SPDX-License-Identifier: Apache-2.0 */
/* The requests that a storage node serves, each with its handler and with the precondition that must hold before the handler runs. */
#include "common/base/test_rules.h"
#include "storage/server/server_int.h"
#include "storage/stripes/read/reader.h"
#include "storage/stripes/stripes.h"

/* clang-format off */
/*    message         member of q->u  handler                precondition */
#define REQUESTS(X) \
    X(WRITE,          write,          handle_write,          NEEDS_CLIENT) \
    X(READ,           read,           handle_read,           NEEDS_CLIENT) \
    X(VERIFY,         read,           handle_read,           NEEDS_CLIENT) \
    X(STRIPE_READ,    stripe_read,    handle_stripe_read,    NEEDS_CLIENT) \
    X(MANIFEST,       manifest,       handle_manifest,       NEEDS_BARRIER) \
    X(SIZE_QUERY,     size,           handle_size_query,     NEEDS_BARRIER) \
    X(CHUNK_SEEK,     seek,           handle_chunk_seek,     NEEDS_BARRIER) \
    X(RECONCILE,      reconcile,      handle_reconcile,      NEEDS_BARRIER) \
    X(DIGESTS,        digests,        handle_digests,        NEEDS_BARRIER) \
    X(RECENT_CHUNKS,  recent_chunks,  handle_recent_chunks,  NEEDS_BARRIER) \
    X(CHUNK_SURVEY,   survey,         handle_chunk_survey,   NEEDS_BARRIER) \
    X(CHUNK_STRIPES,  chunk_stripes,  handle_stripe_audit,   NEEDS_BARRIER) \
    X(STRIPE_AUDIT,   stripe_audit,   handle_stripe_audit,   NEEDS_BARRIER) \
    X(SPAN_ENCODE,    span_encode,    handle_span_encode,    NEEDS_BARRIER) \
    X(SEAL,           seal,           handle_seal,           NEEDS_STRIPE_BARRIER) \
    X(FRAGMENT_LIST,  fragment,       handle_fragment,       NEEDS_STRIPE_BARRIER) \
    X(FRAGMENT_PUT,   fragment,       handle_fragment,       NEEDS_STRIPE_BARRIER) \
    X(FRAGMENT_DROP,  fragment,       handle_fragment,       NEEDS_STRIPE_BARRIER) \
    X(FRAGMENT_GET,   fragment,       handle_fragment,       NEEDS_STRIPE_BARRIER_IF_WHOLE) \
    X(DAMAGED_CHUNKS, damaged_chunks, handle_damaged_chunks, NEEDS_GROUPS) \
    X(ACCEPT_CHUNKS,  accept_chunks,  handle_accept_chunks,  NEEDS_GROUPS) \
    X(SUPPLY_BLOCKS,  supply_blocks,  handle_supply_blocks,  NEEDS_NOTHING) \
    X(SCRUB,          scrub,          handle_scrub,          NEEDS_NOTHING) \
    X(RELAY,          relay,          handle_relay,          NEEDS_NOTHING) \
    X(MAP_GET,        map,            handle_map_get,        NEEDS_NOTHING) \
    X(STORE_STATUS,   status,         handle_status,         NEEDS_NOTHING) \
    X(SECRETS,        secrets,        handle_secrets,        NEEDS_NOTHING) \
    X(DISK_KIND,      disk_kind,      handle_disk_kind,      NEEDS_NOTHING) \
    X(BACKUP_PUT,     backup_put,     handle_backup,         NEEDS_NOTHING) \
    X(BACKUP_LIST,    backup_list,    handle_backup,         NEEDS_NOTHING) \
    X(BACKUP_GET,     backup_get,     handle_backup,         NEEDS_NOTHING) \
    X(LOG_PUT,        log_put,        handle_log,            NEEDS_NOTHING) \
    X(LOG_LIST,       empty,          handle_log,            NEEDS_NOTHING) \
    X(LOG_GET,        backup_get,     handle_log,            NEEDS_NOTHING)
/* clang-format on */

/* If a precondition is false, the request has been answered, or it waits for a newer map and is then dispatched again. */
#define NEEDS_NOTHING(req) true
#define NEEDS_GROUPS(req) has_groups(q)
#define NEEDS_BARRIER(req) admit(q, 0, 0, (req).barrier)
#define NEEDS_CLIENT(req) admit(q, (req).session, (req).incarnation, (req).barrier)
#define NEEDS_STRIPE_BARRIER(req) admit(q, 0, 0, TC_RULE(MAP_FIRST) ? (req).barrier : 0)
#define NEEDS_STRIPE_BARRIER_IF_WHOLE(req) ((req).count || NEEDS_STRIPE_BARRIER(req)) /* A range is read without the map. */

static bool has_groups(struct request *q)
{
    if (q->s->map && q->s->map->pgs)
        return true;
    request_reply(q, -TC_E_NO_MAP, NULL, NULL, NULL);
    return false;
}

/* Requires a map that is at least as new as @barrier, and in which @session is alive, unless that is 0 (PROTOCOL 4.6). */
static bool admit(struct request *q, uint64_t session, uint32_t incarnation, uint64_t barrier)
{
    struct storage_server *s = q->s;
    const uint64_t have = s->map ? s->map->epoch : 0;

    if ((have < barrier && TC_RULE(BARRIER)) || !have) {
        request_wait_map(q, MAX(barrier, 1));
        return false;
    }
    if (!has_groups(q))
        return false;
    if (session && TC_RULE(FENCING) && map_session_dead(s->map, session, incarnation)) {
        request_reply(q, -TC_E_FENCED, NULL, NULL, NULL);
        return false;
    }
    if (!session && s->fenced_writes && q->type != MSG_WRITE) { /* Recovery would miss what those writes are about to store. */
        request_wait_map(q, have);
        return false;
    }
    if (session) {
        q->begun = q->begun ? q->begun : env_now(s->env);
        pace_client(&s->pace, env_now(s->env));
    }
    return true;
}

bool request_is_served(uint16_t type)
{
#define SERVED(message, ...) [MSG_##message] = true,
    static const bool served[] = {REQUESTS(SERVED)};

    return type < ARRAY_SIZE(served) && served[type];
}

/* NOLINTBEGIN(bugprone-macro-parentheses,bugprone-branch-clone): each case comes from a row of the table. */
#define DISPATCH(message, member, handler, precondition) \
    case MSG_##message: { \
        static_assert(_Generic(q->u.member, MSG_##message##_body: true, default: false)); \
        if (precondition(q->u.member)) \
            handler(q); \
        return; \
    }

void request_dispatch(struct request *q)
{
    if (!request_allowed(q))
        return;
    switch (q->type) {
        REQUESTS(DISPATCH)
    default:
        ASSERT(request_is_served(q->type));
    }
}
/* NOLINTEND(bugprone-macro-parentheses,bugprone-branch-clone) */
