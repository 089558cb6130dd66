/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Validates a filter for the event history, and merges the matching events of all metadata servers into one sorted list without duplicates.
 */
#include "admin/events.h"

#include "common/base/timestamp.h"

static const char *const types[] = {"node", "meta", "election", "rebuild", "disk", "corruption", "backup", "client", "command"};
static const char *const severities[] = {"info", "warning", "error"};

/* The index of the first @len bytes of @word among @n @words, or @n. */
static size_t word_index(const char *const *words, size_t n, const char *word, size_t len)
{
    size_t i = 0;

    while (i < n && (strlen(words[i]) != len || memcmp(words[i], word, len) != 0))
        i++;
    return i;
}

static size_t severity_rank(const char *severity)
{
    return word_index(severities, ARRAY_SIZE(severities), severity, strlen(severity));
}

#define OTHER_TYPE (1u << ARRAY_SIZE(types))

/* One bit for each type in the list, and OTHER_TYPE for any that is unknown. */
static unsigned type_mask(const char *list)
{
    unsigned mask = 0;

    for (;; list++) {
        size_t len = strcspn(list, ",");

        mask |= 1u << word_index(types, ARRAY_SIZE(types), list, len);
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
        return tc_strdup("invalid type: expected a list of node, meta, election, rebuild, disk, corruption, backup, client and command");
    if (q->severity && severity_rank(q->severity) == ARRAY_SIZE(severities))
        return tc_strdup("invalid severity: expected info, warning or error");
    return NULL;
}

struct filter {
    uint64_t first, last, node;
    unsigned types;
    size_t severity;
};

static bool matches(const struct filter *f, const json_t *e)
{
    uint64_t time = json_u64(e, "time", 0);

    return time >= f->first && time <= f->last && (type_mask(json_text(e, "type", "")) & f->types) &&
           severity_rank(json_text(e, "severity", "")) >= f->severity && (!f->node || json_u64(e, "node", 0) == f->node);
}

/* Zero for two servers' copies of one event. */
static int event_order(const json_t *a, const json_t *b)
{
    uint64_t x = json_u64(a, "time", 0), y = json_u64(b, "time", 0);

    return x != y ? (x < y ? -1 : 1) : strcmp(json_text(a, "text", ""), json_text(b, "text", ""));
}

static int by_time_stored_first(const void *pa, const void *pb)
{
    const json_t *a = *(json_t *const *)pa, *b = *(json_t *const *)pb;
    int order = event_order(a, b);

    return order ? order : json_is_true(json_object_get(b, "stored")) - json_is_true(json_object_get(a, "stored"));
}

/* The events of server @i, unless it belongs to another cluster than the leader. */
static const json_t *events_of(const struct tool_status *s, unsigned i)
{
    if (s->leader >= 0 && strcmp(json_text(s->docs[i], "cluster", ""), json_text(s->docs[s->leader], "cluster", "")) != 0)
        return NULL;
    return json_object_get(s->docs[i], "events");
}

/* The matching events of all servers in order, each once. The caller frees the array, whose items are borrowed. */
static json_t **merge(const struct tool_status *s, const struct filter *f, size_t *ret_n)
{
    size_t total = 0, n = 0, distinct = 0, k;
    json_t **all, *e;

    for (unsigned i = 0; i < s->n; i++)
        total += json_array_size(events_of(s, i));
    all = tc_calloc(total + 1, sizeof *all);
    for (unsigned i = 0; i < s->n; i++) {
        const json_t *list = events_of(s, i);

        json_array_foreach(list, k, e) {
            if (matches(f, e))
                all[n++] = e;
        }
    }
    qsort(all, n, sizeof *all, by_time_stored_first);
    for (k = 0; k < n; k++) {
        if (distinct == 0 || event_order(all[distinct - 1], all[k]) != 0)
            all[distinct++] = all[k];
    }
    *ret_n = distinct;
    return all;
}

static const char *note_of(const struct tool_status *s, bool persistent)
{
    if (!persistent)
        return "the upgrade is not finalized, so events are kept only in memory, and a metadata server forgets its events when it "
               "restarts; `tercet meta upgrade` enables the persistent history";
    if (s->leader < 0)
        return "the metadata cluster has no leader, so recent events may be missing, and storage nodes are not being monitored";
    return NULL;
}

json_t *events_document(const struct tool_status *s, const struct events_query *q, uint64_t now)
{
    const struct filter f = {.first = q->since ? parse_time(q->since, now, ZONE_LOCAL).first : 0,
                             .last = q->until ? parse_time(q->until, now, ZONE_LOCAL).last : UINT64_MAX,
                             .node = q->node,
                             .types = q->types ? type_mask(q->types) : ~0u,
                             .severity = q->severity ? severity_rank(q->severity) : 0};
    bool any = false, persistent = false;
    json_t **all, *list;
    size_t n;

    for (unsigned i = 0; i < s->n; i++) {
        any = any || events_of(s, i);
        persistent = persistent || (events_of(s, i) && json_is_true(json_object_get(s->docs[i], "events_persistent")));
    }
    if (!any)
        return NULL;
    all = merge(s, &f, &n);
    list = json_array();
    for (size_t k = q->limit && q->limit < n ? n - q->limit : 0; k < n; k++)
        json_array_append(list, all[k]);
    free(all);
    return json_pack("{s:o,s:I,s:b,s:s?}", "events", list, "total", (json_int_t)n, "persistent", persistent, "note",
                     note_of(s, persistent));
}

const char *events_why_none(const struct tool_status *s)
{
    for (unsigned i = 0; i < s->n; i++) {
        if (json_is_true(json_object_get(s->docs[i], "formatted")))
            return "the metadata servers run an older version, which keeps no event history";
    }
    return tool_no_leader(s);
}
