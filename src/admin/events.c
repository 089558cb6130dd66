/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Validates a filter for the event history, and merges the matching events of all metadata servers into one sorted list without duplicates.
 */
#include "admin/events.h"

#include "common/base/timestamp.h"

static const char *const types[] = {"node", "meta", "election", "rebuild", "disk", "corruption", "backup", "client", "command", "expiry",
                                    "stall"};
#define OTHER_TYPE (1u << ARRAY_SIZE(types))

/* One bit for each type in the list, and OTHER_TYPE for any that is unknown. */
static unsigned type_mask(const char *list)
{
    unsigned mask = 0;

    for (;; list++) {
        size_t len = strcspn(list, ","), i = 0;

        while (i < ARRAY_SIZE(types) && (strlen(types[i]) != len || memcmp(types[i], list, len) != 0))
            i++;
        mask |= 1u << i;
        list += len;
        if (!*list)
            return mask;
    }
}

char *events_query_check(const struct events_query *q, uint64_t now)
{
    const struct parsed_time since = parse_time(q->since ? q->since : "now", now, ZONE_LOCAL);
    const struct parsed_time until = parse_time(q->until ? q->until : "now", now, ZONE_LOCAL);

    if (since.error || until.error)
        return tc_asprintf("invalid time for %s: %s", since.error ? "since" : "until", since.error ? since.error : until.error);
    if (q->since && q->until && since.first > until.last)
        return tc_strdup("the time for since is later than the time for until");
    if (q->types && (type_mask(q->types) & OTHER_TYPE))
        return tc_strdup("invalid type: expected a list of node, meta, election, rebuild, disk, corruption, backup, expiry, stall, "
                         "client and command");
    if (q->severity && status_word_value(severity_words, q->severity) == SEVERITY_UNKNOWN)
        return tc_strdup("invalid severity: expected info, warning or error");
    return NULL;
}

/* Zero for two servers' copies of one event. */
static int event_order(const struct status_event *a, const struct status_event *b)
{
    return a->time != b->time ? (a->time < b->time ? -1 : 1) : strcmp(a->text, b->text);
}

static int by_time_stored_first(const void *pa, const void *pb)
{
    const struct status_event *a = pa, *b = pb;

    return event_order(a, b) ? event_order(a, b) : b->stored - a->stored;
}

/* An event of a severity that only a newer release knows is always shown. */
static void add_matching(struct status_event_list *to, const struct status_event_list *from, const struct events_query *q, uint64_t now)
{
    uint64_t first = q->since ? parse_time(q->since, now, ZONE_LOCAL).first : 0;
    uint64_t last = q->until ? parse_time(q->until, now, ZONE_LOCAL).last : UINT64_MAX;
    unsigned mask = q->types ? type_mask(q->types) : ~0u, lowest = q->severity ? status_word_value(severity_words, q->severity) : 0;

    to->items = tc_realloc(to->items, (to->n + from->n + 1) * sizeof *to->items);
    STATUS_FOREACH(e, *from) {
        if (e->time >= first && e->time <= last && (type_mask(e->type) & mask) && (!q->node || e->node == q->node) &&
            (e->severity >= lowest || e->severity == SEVERITY_UNKNOWN))
            to->items[to->n++] = *e;
    }
}

bool events_merge(const struct tool_status *s, const struct events_query *q, uint64_t now, struct events_history *out)
{
    struct status_event_list *all = &out->events;

    *out = (struct events_history){0};
    for (const struct meta_status *d = s->servers; d < s->servers + s->n; d++) {
        if (!d->has.events || (s->leader >= 0 && strcmp(d->cluster, tool_leader(s)->cluster) != 0))
            continue;
        add_matching(all, &d->events, q, now);
        out->persistent = out->persistent || d->events_persistent;
    }
    if (!all->items)
        return false;
    qsort(all->items, all->n, sizeof *all->items, by_time_stored_first);
    for (size_t k = 0; k < all->n; k++) {
        if (out->total == 0 || event_order(&all->items[out->total - 1], &all->items[k]) != 0)
            all->items[out->total++] = all->items[k];
    }
    all->n = q->limit ? MIN(q->limit, out->total) : out->total;
    memmove(all->items, all->items + (out->total - all->n), all->n * sizeof *all->items);
    if (!out->persistent)
        out->note = "the upgrade is not finalized, so events are kept only in memory, and a metadata server forgets its events when it "
                    "restarts; `tercet meta upgrade` enables the persistent history";
    else if (s->leader < 0)
        out->note = "the metadata cluster has no leader, so recent events may be missing, and storage nodes are not being monitored";
    return true;
}

json_t *events_json(const struct events_history *h)
{
    json_t *list = json_array();

    STATUS_FOREACH(e, h->events)
        json_array_append(list, e->json);
    return json_pack("{s:o,s:I,s:b,s:s?}", "events", list, "total", (json_int_t)h->total, "persistent", h->persistent, "note", h->note);
}

const char *events_why_none(const struct tool_status *s)
{
    return tool_status_formatted(s) ? "the metadata servers run an older version, which keeps no event history" : tool_no_leader(s);
}
