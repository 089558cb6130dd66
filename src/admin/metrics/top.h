/* SPDX-License-Identifier: Apache-2.0 */
/* Says who is causing load, from collected facts (metrics.h), for `tercet top` and /api/v1/top. */
#pragma once

#include "admin/metrics/metrics.h"

/* The client that has this session, or NULL. */
const struct status_client_stats *top_client(const struct facts *facts, uint64_t session);
/* Whether every responding client has reported its users, programs and directories. Older clients and the library never do. */
bool top_is_complete(const struct facts *facts);

struct top_step {
    const char *daemon; /* "meta-1", "storage-1" or the name of a client */
    bool of_client;
    const struct status_slow_step *step;
};
struct top_step_list STATUS_LIST_OF(struct top_step);
/* The slow steps that are known, latest first. The result borrows from @pool and @facts. */
struct top_step_list top_steps(struct status_pool *pool, const struct facts *facts);

/*
 * The document of docs/reference/http-api.md, for the clients whose name contains @filter. Paths and program names are left out unless the
 * reader is an @admin and the servers have sent them.
 */
json_t *top_json(const struct facts *facts, const char *filter, bool admin);
