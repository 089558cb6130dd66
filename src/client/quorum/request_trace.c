/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the lines of request_trace.h. */
#include "client/quorum/request_trace.h"

#include "common/base/log.h"
#include "common/wire/schema.h"

#include <inttypes.h>
#include <stdio.h>

/* Other requests may contain keys or the values of extended attributes, which do not belong in a log. */
static bool may_be_shown(uint16_t type)
{
    return (type >= MSG_LOOKUP && type <= MSG_LISTXATTR) || (type >= MSG_MAKE && type <= MSG_SETATTR) || type == MSG_LEASE_GET_READ ||
           type == MSG_LEASE_GET_X;
}

static void log_reply(uint16_t type, const void *req, uint64_t server, bool logged, uint64_t sent_at, uint64_t now)
{
    char text[1024] = "";
    FILE *f = req && may_be_shown(type) ? fmemopen(text, sizeof text - 1, "w") : NULL;

    if (f) {
        wire_print(f, schema_of(type, WIRE_REQUEST), req);
        (void)fclose(f); /* A long request is truncated. */
    }
    LOG_DEBUG("trace", "reply", "type=%s from=%" PRIu64 " to=%" PRIu64 " server=%" PRIx64 " logged=%d %s", msg_name(type), sent_at, now,
              server, logged, text);
}

void trace_reply(struct env *env, uint16_t type, const void *req, uint64_t server, bool logged, uint64_t sent_at)
{
    if (log_enabled(LOG_LEVEL_DEBUG))
        log_reply(type, req, server, logged, sent_at, env_now(env));
}

void trace_wait(struct env *env, const char *operation, uint64_t began)
{
    LOG_DEBUG("trace", "wait", "type=%s from=%" PRIu64 " to=%" PRIu64, operation, began, env_now(env));
}
