/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Filters and merges the event history for `tercet events` and the gateway. It does no I/O: the caller fetches the status of all metadata
 * servers, and gets their matching events as one JSON document, sorted by time and without duplicates. This works without a quorum, and the
 * document then notes that events may be missing. It also validates the user's filter.
 */
#pragma once

#include "admin/query/meta_servers.h"

#define EVENTS_TIMEOUT_MS 2000

/* A filter as the user gave it. NULL and 0 mean no restriction. */
struct events_query {
    const char *since, *until; /* as for parse_time() */
    const char *types;         /* separated by commas */
    const char *severity;      /* the lowest to show */
    uint64_t node;
    uint64_t limit; /* only this many of the newest */
};

/* Returns NULL, or what is wrong with @q, which the caller frees. */
char *events_query_check(const struct events_query *q, uint64_t now);

struct events_history {
    struct status_event_list events; /* oldest first; they point into the replies */
    size_t total;                    /* the matching events, before the limit */
    const char *note;                /* why events may be missing, or NULL */
    bool persistent;
};
/*
 * Merges the matching events from answers to STATUS_EVENTS. @q must be valid, and the caller frees out->events.items. Returns false if no
 * answer has a history; see events_why_none().
 */
bool events_merge(const struct tool_status *s, const struct events_query *q, uint64_t now, struct events_history *out);
/* Returns a new document. */
json_t *events_json(const struct events_history *h);
const char *events_why_none(const struct tool_status *s);
