/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Queues new cluster events on each metadata server, limits their rate, and has them stored in the event history (events.h, PROTOCOL 19).
 *
 *   new ──► held, while its source is over the rate limit ──► due ──► sent ──► stored, and dropped from the queue
 *            └─ replaced by the source's next event            ▲───────┘ no answer
 *
 * The leader proposes its due events, and a follower sends them to the leader. Without a quorum, or below LEVEL_REBUILD, they stay in the
 * queue, which STATUS shows together with the history.
 *
 * A *source* is a topic together with the node, server or key concerned. This file remembers the last reported state of each, so that
 * event_change() records only changes, and a new leader reads those states from the history. The queue is bounded and exists only in
 * memory.
 */
#include <stdio.h>

#include "common/base/text.h"
#include "meta/events/events_int.h"

#define QUEUE_MAX 500u
#define SEND_NS NS_PER_S          /* between a server's batches */
#define ANSWER_NS (2 * NS_PER_S) /* for the leader to answer a follower */

static const struct topic {
    const char *type;    /* in JSON */
    enum subject_kind subject;
    bool local;          /* Only the subject itself observes it, so the leader does not take its state from the history. */
    unsigned burst;      /* A source may have this many events at once ... */
    unsigned interval_s; /* ... and then one in each interval. */
} topics[EVENT_TOPICS] = {
    [0] = {"other", SUBJECT_CLUSTER, true, 0, 0}, /* of a newer release */
    [EVENT_NODE] = {"node", SUBJECT_STORAGE, false, 10, 300},
    [EVENT_NODE_SPACE] = {"disk", SUBJECT_STORAGE, false, 10, 300},
    [EVENT_NODE_DISK] = {"disk", SUBJECT_STORAGE, false, 10, 300},
    [EVENT_CORRUPT] = {"corruption", SUBJECT_STORAGE, false, 10, 300},
    [EVENT_REPAIRED] = {"corruption", SUBJECT_STORAGE, false, 10, 300},
    [EVENT_UNREPAIRED] = {"corruption", SUBJECT_STORAGE, false, 10, 300},
    [EVENT_SERVER] = {"meta", SUBJECT_META, false, 10, 300},
    [EVENT_SERVER_SPACE] = {"disk", SUBJECT_META, true, 10, 300},
    [EVENT_SERVER_DAMAGE] = {"corruption", SUBJECT_META, true, 10, 300},
    [EVENT_QUORUM] = {"meta", SUBJECT_META, true, 10, 300},
    [EVENT_ELECTION] = {"election", SUBJECT_CLUSTER, true, 10, 300},
    [EVENT_REBUILD] = {"rebuild", SUBJECT_CLUSTER, false, 10, 300},
    [EVENT_BACKUP] = {"backup", SUBJECT_CLUSTER, false, 10, 300},
    [EVENT_CLIENT] = {"client", SUBJECT_CLUSTER, true, 50, 60},
    [EVENT_COMMAND] = {"command", SUBJECT_CLUSTER, true, 200, 10},
    [EVENT_EXPIRY] = {"expiry", SUBJECT_CLUSTER, false, 200, 10},
    [EVENT_NODE_STALL] = {"stall", SUBJECT_STORAGE, false, 5, 300},
    [EVENT_SERVER_STALL] = {"stall", SUBJECT_META, true, 5, 300},
    [EVENT_GOVERNANCE] = {"command", SUBJECT_CLUSTER, true, 10, 60},
};

struct source {
    struct event_source id;
    uint64_t state, time; /* of its newest event */
    uint64_t paid_until;  /* Each event advances this by one interval, and it may be at most a burst ahead of env_now(). */
    struct queued *last;  /* its newest event, while that is queued */
    unsigned n_queued;
    UT_hash_handle hh;
};

struct queued {
    struct cluster_event event;
    char text[EVENT_TEXT_MAX];
    struct source *source;
    uint64_t due;
    bool held; /* by event_revise() */
    bool sent; /* in the batch that was sent last */
    struct queued *prev, *next;
};

static const struct topic *topic_of(uint32_t topic)
{
    return &topics[topic < EVENT_TOPICS ? topic : 0];
}

static struct source *source_get(struct events_server *ev, struct event_source id)
{
    struct source *x;

    HASH_FIND(hh, ev->sources, &id, sizeof id, x);
    if (!x) {
        x = tc_calloc(1, sizeof *x);
        x->id = id;
        HASH_ADD(hh, ev->sources, id, sizeof id, x);
    }
    return x;
}

static void source_learn(void *arg, const struct cluster_event *e)
{
    struct events_server *ev = arg;
    struct source *x;

    if (topic_of(e->topic)->local)
        return;
    x = source_get(ev, (struct event_source){e->topic, e->subject});
    if (e->time > x->time) {
        x->state = e->state;
        x->time = e->time;
    }
}

/* A new leader continues where the history ends, so it reports the return of a node whose failure its predecessor reported. */
static struct source *source_current(struct meta_server *s, struct event_source id)
{
    struct events_server *ev = s->events;

    if (s->lead && ev->loaded_term != s->lead->term) {
        ev->loaded_term = s->lead->term;
        fsm_events(s->fsm, source_learn, ev);
    }
    return source_get(ev, id);
}

uint64_t event_state(struct meta_server *s, struct event_source from)
{
    return source_current(s, from)->state;
}

uint64_t event_time(struct meta_server *s, struct event_source from)
{
    return source_current(s, from)->time;
}

/* ---- the queue ---- */

static void queue_drop(struct events_server *ev, struct queued *q)
{
    if (q->source->last == q)
        q->source->last = NULL;
    q->source->n_queued--;
    ev->n_queued--;
    DL_DELETE(ev->queue, q);
    free(q);
}

/* As in the history, the source with the most events loses its oldest. */
static void queue_make_room(struct events_server *ev)
{
    struct queued *victim = ev->queue;

    if (!victim || ev->n_queued < QUEUE_MAX)
        return;
    for (struct queued *q = victim->next; q; q = q->next) {
        if (q->source->n_queued > victim->source->n_queued)
            victim = q;
    }
    queue_drop(ev, victim);
}

/* The event to fill in: the one that the rate limit holds back, or else a new one. */
static struct queued *queue_slot(struct events_server *ev, struct source *x, uint64_t now)
{
    const struct topic *t = topic_of(x->id.topic);
    uint64_t interval = t->interval_s * NS_PER_S, credit = t->burst * interval;
    struct queued *q = x->last;

    if (q && q->due > now) {
        q->event.omitted++;
        return q;
    }
    queue_make_room(ev);
    x->paid_until = MAX(x->paid_until, now) + interval;
    q = tc_calloc(1, sizeof *q);
    q->event = (struct cluster_event){.topic = x->id.topic, .subject = x->id.subject};
    q->source = x;
    q->due = x->paid_until - MIN(x->paid_until, credit);
    x->last = q;
    x->n_queued++;
    ev->n_queued++;
    DL_APPEND(ev->queue, q);
    return q;
}

/* Copies whole characters only, and replaces those that would steer a terminal. Returns the length. */
static uint32_t text_take(char out[EVENT_TEXT_MAX], const char *text)
{
    size_t left = strlen(text), n = 0;

    while (left > 0) {
        size_t printable = text_printable_char(text, left), step = printable ? printable : 1;

        if (n + step > EVENT_TEXT_MAX)
            break;
        memcpy(out + n, printable ? text : "?", step);
        n += step;
        text += step;
        left -= step;
    }
    return (uint32_t)n;
}

TC_PRINTF(4, 0) static void queue_add(struct meta_server *s, struct source *x, enum event_severity severity, const char *fmt, va_list ap)
{
    struct events_server *ev = s->events;
    struct queued *q = queue_slot(ev, x, env_now(s->env));
    char text[2 * EVENT_TEXT_MAX];

    (void)vsnprintf(text, sizeof text, fmt, ap);
    ev->last_time = MAX(replica_time(s->replica), ev->last_time + 1);
    x->time = MAX(ev->last_time, x->time + 1); /* The previous leader's clock may have been ahead. */
    q->event.time = x->time;
    q->event.severity = severity;
    q->event.state = x->state;
    q->event.text = (struct wire_str){q->text, text_take(q->text, text)};
}

void events_time_limit(struct meta_server *s, uint64_t now)
{
    struct events_server *ev = s->events;

    for (struct source *x = ev->sources; x; x = x->hh.next)
        x->time = MIN(x->time, now);
    for (unsigned i = 0; i < ev->n_queued; i++)
        ev->queue[i].event.time = MIN(ev->queue[i].event.time, now - ev->n_queued + i);
    ev->last_time = MIN(ev->last_time, now);
}

void event_add(struct meta_server *s, struct event_source from, enum event_severity severity, const char *fmt, ...)
{
    va_list ap;

    va_start(ap, fmt);
    queue_add(s, source_current(s, from), severity, fmt, ap);
    va_end(ap);
}

void event_change(struct meta_server *s, struct event_source from, uint64_t state, enum event_severity severity, const char *fmt, ...)
{
    struct source *x = source_current(s, from);
    va_list ap;

    if (x->state == state)
        return;
    x->state = state;
    va_start(ap, fmt);
    queue_add(s, x, severity, fmt, ap);
    va_end(ap);
}

void event_revise(struct meta_server *s, struct event_source from, const char *text, bool held)
{
    struct queued *q = source_get(s->events, from)->last;

    if (!q)
        return;
    q->held = held;
    if (text)
        q->event.text.n = text_take(q->text, text);
}

/* ---- storing ---- */

static void batch_answered(struct events_server *ev, int status)
{
    struct queued *q, *tmp;

    DL_FOREACH_SAFE(ev->queue, q, tmp)
    {
        if (q->sent && status == 0)
            queue_drop(ev, q);
    }
}

static void own_batch_applied(struct meta_server *s, int status)
{
    batch_answered(s->events, status);
}

static void on_leader_reply(void *arg, uint64_t peer TC_UNUSED, struct buf *head, struct buf *payload TC_UNUSED)
{
    struct events_server *ev = arg;
    struct wire_header h;
    struct slice body;

    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) < 0 || h.kind != WIRE_REPLY || !ev->request || h.id != ev->request)
        return;
    ev->request = 0;
    batch_answered(ev, tc_error_from_wire(h.status));
}

static void send_to_leader(struct meta_server *s, const char *endpoint, const struct cmd_events *batch)
{
    struct events_server *ev = s->events;
    struct wire_header h = {.kind = WIRE_REQUEST, .type = MSG_EVENTS, .id = ++s->serial, .cluster = s->cluster_tag};

    if (env_connect(s->env, endpoint, on_leader_reply, ev, &ev->port) < 0) {
        ev->port = NULL;
        return;
    }
    ev->request = h.id;
    (void)env_send(ev->port, 0, wire_encode_frame(&h, &cmd_events_schema, batch), NULL); /* It is sent again if it is lost. */
}

static void send_due(struct meta_server *s, uint64_t now)
{
    struct events_server *ev = s->events;
    struct cluster_event items[EVENTS_BATCH];
    struct cmd_events batch = {.items = {items, 0}};
    const char *leader = replica_leads(s->replica) ? NULL : replica_endpoint(s->replica, replica_leader(s->replica));

    if (!leader && (!server_ready(s) || s->lead->events.in_flight))
        return;
    for (struct queued *q = ev->queue; q; q = q->next) {
        q->sent = q->due <= now && !q->held && batch.items.n < EVENTS_BATCH;
        if (q->sent)
            items[batch.items.n++] = q->event;
    }
    if (batch.items.n == 0)
        return;
    ev->send_at = now + (leader ? ANSWER_NS : SEND_NS);
    if (leader)
        send_to_leader(s, leader, &batch);
    else
        (void)proposal_submit(s, &s->lead->events, CMD_EVENTS, &cmd_events_schema, &batch, own_batch_applied); /* or the next time */
}

static bool can_store(struct meta_server *s)
{
    return fsm_level(s->fsm) >= LEVEL_REBUILD && !fsm_loading(s->fsm);
}

void events_tick(struct meta_server *s)
{
    struct events_server *ev = s->events;
    uint64_t now = env_now(s->env);

    if (!replica_formatted(s->replica) || (s->fsm && fsm_loading(s->fsm)) || (replica_leader(s->replica) && !replica_leads(s->replica)))
        ev->followed = true;
    if (!s->fsm || !fsm_has_table(s->fsm) || members_outside(s))
        return;
    events_observe(s);
    if (now < ev->send_at)
        return;
    env_port_close(ev->port);
    ev->port = NULL;
    ev->request = 0;
    if (ev->queue && can_store(s))
        send_due(s, now);
}

/* A former leader may have passed on a state that is newer than the one this leader read. */
static void passed_batch_applied(struct meta_server *s, int status TC_UNUSED)
{
    s->events->loaded_term = 0;
}

void events_request(struct meta_server *s, const struct request *q)
{
    if (can_store(s))
        proposal_forward(s, &s->lead->events, CMD_EVENTS, q, passed_batch_applied);
    else
        server_reply(s, q->peer, q->id, q->type, -TC_E_AGAIN, NULL, NULL);
}

/* ---- status ---- */

static void add_event(struct meta_status *d, const struct cluster_event *e, bool stored)
{
    const struct topic *t = topic_of(e->topic);
    struct status_event *o = STATUS_APPEND(&d->pool, d->events);

    *o = (struct status_event){.time = e->time, .type = t->type, .omitted = e->omitted, .stored = stored};
    o->severity = e->severity == EVENT_INFO ? SEVERITY_INFO : e->severity == EVENT_WARNING ? SEVERITY_WARNING : SEVERITY_ERROR;
    o->text = status_keep(&d->pool, text_to_utf8(e->text.n ? e->text.p : "", e->text.n));
    if (t->subject == SUBJECT_STORAGE)
        STATUS_SET(o, node, e->subject);
    else if (t->subject == SUBJECT_META)
        STATUS_SET(o, server, e->subject);
}

static void append_stored(void *d, const struct cluster_event *e)
{
    add_event(d, e, true);
}

void events_status(struct meta_server *s, struct meta_status *d)
{
    d->has.events = true;
    fsm_events(s->fsm, append_stored, d);
    for (const struct queued *q = s->events->queue; q; q = q->next)
        add_event(d, &q->event, false);
    STATUS_SET(d, events_persistent, fsm_level(s->fsm) >= LEVEL_REBUILD);
}

/* ---- the server's life ---- */

void events_open(struct meta_server *s)
{
    s->events = tc_calloc(1, sizeof *s->events);
}

void events_close(struct meta_server *s)
{
    struct events_server *ev = s->events;
    struct source *x = ev->sources;

    env_port_close(ev->port);
    while (ev->queue)
        queue_drop(ev, ev->queue);
    HASH_CLEAR(hh, ev->sources);
    while (x) {
        struct source *next = x->hh.next;

        free(x);
        x = next;
    }
    for (unsigned i = 0; i < COMMANDS_MAX; i++)
        free(ev->commands[i].text);
    free(ev);
}
