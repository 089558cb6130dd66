/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stores the history of cluster events (events.h) in the state machine, and lists it. Each event is one row, whose key is its time and its
 * *source*: the topic, and the node, server or key that it is about. Storing an event twice therefore changes nothing. Events arrive in
 * batches from the leader, except for the one that records a recovery from a single metadata server, which is created here.
 *
 * When the history is full, the source with the most events loses its oldest. A flapping node thus displaces its own events, and the newest
 * event of every source, from which a new leader learns that source's state, stays.
 */
#include "meta/events/events.h"
#include "meta/fsm/fsm_expiry.h"
#include "meta/fsm/fsm_int.h"

#define ROW_PREFIX 'e' /* follows TAB_SETTINGS */
#define ROW_KEY_SIZE 18u

struct event_id {
    uint64_t source, time;
};

static struct key prefix_key(uint8_t prefix)
{
    return (struct key){.b = {TAB_SETTINGS, prefix}, .n = 2};
}

static struct key event_key(struct event_id id)
{
    struct key numbers = key_u64x2(0, id.source, id.time), k = prefix_key(ROW_PREFIX);

    memcpy(k.b + 2, numbers.b + 1, ROW_KEY_SIZE - 2);
    k.n = ROW_KEY_SIZE;
    return k;
}

static struct kv_iter *events_iter(struct fsm *f, struct row_bounds *bounds)
{
    return row_iter(f, bounds, prefix_key(ROW_PREFIX), prefix_key(ROW_PREFIX + 1));
}

void fsm_events(struct fsm *f, void (*visit)(void *arg, const struct cluster_event *e), void *arg)
{
    struct wire_arena arena = {0};
    struct row_bounds bounds;
    struct kv_iter *it = events_iter(f, &bounds);

    for (; kv_iter_valid(it); kv_iter_next(it)) {
        struct cluster_event e;

        if (wire_decode(kv_iter_value(it), &cluster_event_schema, &arena, &e) == 0)
            visit(arg, &e);
    }
    row_iter_end(f, it);
    wire_arena_fini(&arena);
}

/* The IDs of the stored events in the order of their keys, with room for one more. */
struct history {
    struct event_id ids[EVENTS_MAX + 1];
    uint32_t n;
};

static void history_read(struct fsm *f, struct history *h)
{
    struct row_bounds bounds;
    struct kv_iter *it = events_iter(f, &bounds);

    for (; kv_iter_valid(it) && h->n < EVENTS_MAX; kv_iter_next(it)) {
        struct slice key = kv_iter_key(it);

        if (key.len == ROW_KEY_SIZE)
            h->ids[h->n++] = (struct event_id){key_get_u64(key, 2), key_get_u64(key, 10)};
    }
    row_iter_end(f, it);
}

/* The oldest event of the source that has the most. Among equal sources, the one with the oldest event loses it. */
static uint32_t history_victim(const struct history *h)
{
    uint32_t victim = 0, most = 0;

    for (uint32_t first = 0, end = 0; first < h->n; first = end) {
        while (end < h->n && h->ids[end].source == h->ids[first].source)
            end++;
        if (end - first > most || (end - first == most && h->ids[first].time < h->ids[victim].time)) {
            victim = first;
            most = end - first;
        }
    }
    return victim;
}

static void history_add(struct fsm *f, struct history *h, const struct cluster_event *e)
{
    const struct event_id id = {(uint64_t)e->topic << 32 | e->subject, e->time};
    struct buf *row;
    uint32_t at = 0;

    while (at < h->n && (h->ids[at].source < id.source || (h->ids[at].source == id.source && h->ids[at].time < id.time)))
        at++;
    if (at < h->n && h->ids[at].source == id.source && h->ids[at].time == id.time)
        return;
    row = wire_encode(&cluster_event_schema, e);
    row_put(f, event_key(id), row->data, row->len);
    buf_unref(row);
    memmove(&h->ids[at + 1], &h->ids[at], (h->n - at) * sizeof h->ids[0]);
    h->ids[at] = id;
    if (++h->n <= EVENTS_MAX)
        return;
    at = history_victim(h);
    row_del(f, event_key(h->ids[at]));
    h->n--;
    memmove(&h->ids[at], &h->ids[at + 1], (h->n - at) * sizeof h->ids[0]);
}

int op_events(struct fsm *f, const struct cmd_events *cmd)
{
    struct history *h;

    if (fsm_level(f) < LEVEL_REBUILD)
        return -TC_E_BAD_MESSAGE; /* as the servers of earlier releases, which do not know the command */
    if (cmd->items.n > EVENTS_BATCH)
        return -TC_E_INVAL;
    for (uint32_t i = 0; i < cmd->items.n; i++) {
        if (cmd->items.items[i].text.n > EVENT_TEXT_MAX)
            return -TC_E_INVAL;
    }
    h = tc_calloc(1, sizeof *h);
    history_read(f, h);
    for (uint32_t i = 0; i < cmd->items.n; i++)
        history_add(f, h, &cmd->items.items[i]);
    free(h);
    return 0;
}

struct redating {
    struct fsm *f;
    uint64_t next;
};

static void redate(void *arg, const struct cluster_event *e)
{
    struct redating *r = arg;
    uint64_t source = (uint64_t)e->topic << 32 | e->subject;
    struct cluster_event moved = *e;
    struct buf *row;

    if (e->time <= r->f->clock)
        return;
    moved.time = r->next++;
    row = wire_encode(&cluster_event_schema, &moved);
    row_del(r->f, event_key((struct event_id){source, e->time}));
    row_put(r->f, event_key((struct event_id){source, moved.time}), row->data, row->len);
    buf_unref(row);
}

/* Events from the future move to just before the reset. Each source keeps its order, so its newest event still tells its state. */
void events_clock_reset(struct fsm *f)
{
    fsm_events(f, redate, &(struct redating){f, f->clock - MIN(f->clock, (uint64_t)EVENTS_MAX)});
}

/* The command that writes this entry runs while no server does, so no server can report it. */
void events_recovered(struct fsm *f, uint64_t time)
{
    struct cluster_event e = {.time = time, .topic = EVENT_COMMAND, .severity = EVENT_WARNING,
                              .text = wire_str_of("the metadata cluster was recovered from a single server; later changes may be lost")};

    (void)op_events(f, &(struct cmd_events){.items = {&e, 1}}); /* Below the feature level there is no history. */
}
