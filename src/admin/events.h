/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Filters and merges the event history for `tercet events` and the gateway. It does no I/O: the caller fetches the status of all metadata
 * servers, and gets their matching events as one JSON document, sorted by time and without duplicates. This works without a quorum, and the
 * document then notes that events may be missing. It also validates the user's filter.
 */
#pragma once

#include "admin/meta_servers.h"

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
/*
 * The matching events, oldest first, from answers to STATUS_EVENTS. @q must be valid, and the caller releases the result. Returns NULL if
 * no answer has a history; see events_why_none().
 */
json_t *events_document(const struct tool_status *s, const struct events_query *q, uint64_t now);
const char *events_why_none(const struct tool_status *s);
