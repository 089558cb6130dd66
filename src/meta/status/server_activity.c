/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Says who is causing load on a metadata server (server_activity.h). Every server names the client and the path of its slow steps. While
 * somebody is watching, the leader also adds up its time by client and by task, in windows of a second, and keeps each client's latest
 * report. All of it is only in memory, and is dropped when the watching or the leadership ends.
 */
#include "meta/status/server_activity.h"

#include <stdio.h>

#include "common/base/steps.h"
#include "common/base/text.h"
#include "common/status/loop_status.h"
#include "common/wire/messages/activity.h"
#include "meta/server/server_internal.h"

#define WINDOW_NS NS_PER_S
#define REPORT_VALID_NS (3 * NS_PER_S)
#define REPORT_BYTES_MAX (8u << 10) /* A full report has under 7 KiB. */
#define TASKS_MAX 64u               /* The time of further ones counts only in the total. */
#define TASKS_LISTED 10u
#define ROWS_LISTED 50u /* of each table, over all clients */
#define STEPS_LISTED 50u

struct share {
    uint64_t ns;  /* in the current window */
    double ratio; /* of the previous one */
};

struct client {
    uint64_t session;
    struct share share;
    uint64_t reported_at;
    struct buf *encoded; /* @report borrows from this and from @arena */
    struct wire_arena arena;
    struct activity_report report;
    UT_hash_handle hh;
};

struct activity_server {
    uint64_t window_began; /* 0: nothing is being added up */
    bool has_ratios;
    struct share total;
    struct client *clients;
    unsigned n_tasks;
    struct task {
        struct step_cause cause;
        struct share share;
    } tasks[TASKS_MAX];
};

/* ---- slow steps ---- */

static void describe(void *arg, const struct step_cause *cause, struct slow_step *out)
{
    struct meta_server *s = arg;
    char path[DESCRIBED_PATH_SIZE];
    struct fsm_session session;
    size_t n, half = sizeof out->path / 2 - 2;

    if (s->failed || !meta_server_fsm(s) || fsm_loading(s->fsm))
        return;
    if (cause->client && fsm_session(s->fsm, cause->client, &session) && session.client)
        (void)snprintf(out->client, sizeof out->client, "%s", session.client);
    if (!cause->ino || !fsm_describe(s->fsm, cause->ino, path))
        return;
    n = strlen(path);
    if (n < sizeof out->path)
        memcpy(out->path, path, n + 1);
    else
        (void)snprintf(out->path, sizeof out->path, "%.*s...%.*s", (int)half, path, (int)half, path + n - half);
}

/* ---- the leader's time ---- */

static struct client *client_find(const struct activity_server *a, uint64_t session)
{
    struct client *c;

    HASH_FIND(hh, a->clients, &session, sizeof session, c);
    return c;
}

/* Returns NULL if there is no such session. */
static struct client *client_get(struct meta_server *s, uint64_t session)
{
    struct client *c = client_find(s->activity, session);

    if (c || !lead_session(s, session))
        return c;
    c = tc_calloc(1, sizeof *c);
    c->session = session;
    HASH_ADD(hh, s->activity->clients, session, sizeof session, c);
    return c;
}

static void report_drop(struct client *c)
{
    buf_unref(TAKE(c->encoded));
    wire_arena_fini(&c->arena);
    c->report = (struct activity_report){0};
}

static void client_free(struct activity_server *a, struct client *c)
{
    HASH_DEL(a->clients, c);
    report_drop(c);
    free(c);
}

static void charge(void *arg, const struct step_cause *cause, uint64_t ns)
{
    struct meta_server *s = arg;
    struct activity_server *a = s->activity;
    struct task *t = a->tasks;
    struct client *c;

    if (!a->window_began || !s->lead)
        return;
    a->total.ns += ns;
    c = cause->client ? client_get(s, cause->client) : NULL;
    if (c) {
        c->share.ns += ns;
        return;
    }
    while (t < a->tasks + a->n_tasks && (t->cause.name != cause->name || t->cause.kind != cause->kind))
        t++;
    if (t == a->tasks + TASKS_MAX)
        return;
    if (t == a->tasks + a->n_tasks)
        a->tasks[a->n_tasks++] = (struct task){.cause = *cause};
    t->share.ns += ns;
}

static void share_roll(struct share *share, uint64_t window_ns)
{
    *share = (struct share){.ratio = MIN(1.0, (double)share->ns / (double)window_ns)};
}

static int busiest_first(const void *a, const void *b)
{
    const struct task *x = a, *y = b;

    return x->share.ratio > y->share.ratio ? -1 : x->share.ratio < y->share.ratio;
}

static void forget_all(struct activity_server *a)
{
    while (a->clients)
        client_free(a, a->clients); // NOLINT(clang-analyzer-unix.Malloc): HASH_DEL moves the head on.
    *a = (struct activity_server){0};
}

void activity_tick(struct meta_server *s)
{
    struct activity_server *a = s->activity;
    uint64_t now = env_now(s->env), window_ns = now - a->window_began;
    struct client *c, *next;

    if (!s->lead || !stats_watched(s)) {
        if (a->window_began || a->clients)
            forget_all(a);
        return;
    }
    if (!a->window_began)
        a->window_began = now;
    if (now - a->window_began < WINDOW_NS)
        return;
    a->window_began = now;
    a->has_ratios = steps_stats() != NULL;
    share_roll(&a->total, window_ns);
    for (unsigned i = 0; i < a->n_tasks; i++)
        share_roll(&a->tasks[i].share, window_ns);
    qsort(a->tasks, a->n_tasks, sizeof *a->tasks, busiest_first);
    while (a->n_tasks > 0 && a->tasks[a->n_tasks - 1].share.ratio <= 0)
        a->n_tasks--;
    work_count(WORK_ITEMS, HASH_COUNT(a->clients));
    HASH_ITER(hh, a->clients, c, next)
    {
        share_roll(&c->share, window_ns);
        if (!lead_session(s, c->session))
            client_free(a, c); // NOLINT(clang-analyzer-unix.Malloc): as above
        else if (now - c->reported_at > REPORT_VALID_NS)
            report_drop(c);
    }
}

/* ---- the clients' reports ---- */

void activity_reported(struct meta_server *s, uint64_t session, struct wire_bin encoded)
{
    struct client *c = encoded.n > 0 && encoded.n <= REPORT_BYTES_MAX && stats_watched(s) ? client_get(s, session) : NULL;
    const struct activity_report *r;
    struct slice body;

    if (!c)
        return;
    report_drop(c);
    c->reported_at = env_now(s->env);
    c->encoded = buf_copy(encoded.p, encoded.n);
    body = slice_of(c->encoded->data, c->encoded->len);
    r = &c->report;
    if (wire_shape_check(body) < 0 || wire_decode(body, &activity_report_schema, &c->arena, &c->report) < 0 || r->interval_ns == 0 ||
        r->users.n > ACTIVITY_ROWS || r->programs.n > ACTIVITY_ROWS || r->directories.n > ACTIVITY_ROWS || r->slow_steps.n > ACTIVITY_STEPS)
        report_drop(c);
}

/* The heaviest rows of one table over all clients, heaviest first. */
struct ranking {
    unsigned n;
    struct ranked {
        const struct client *client;
        const struct activity_row *row;
        double weight;
    } items[ROWS_LISTED];
};

static void rank(struct ranking *r, const struct client *c, const struct activity_row *rows, uint32_t n)
{
    for (const struct activity_row *row = rows; n > 0; row++, n--) {
        double weight = (double)activity_weight(row->operations, row->read + row->written) / (double)c->report.interval_ns;
        unsigned at = r->n;

        while (at > 0 && r->items[at - 1].weight < weight)
            at--;
        if (at == ROWS_LISTED)
            return; /* The client's other rows are lighter still. */
        r->n = MIN(r->n + 1, ROWS_LISTED);
        memmove(&r->items[at + 1], &r->items[at], (r->n - 1 - at) * sizeof *r->items);
        r->items[at] = (struct ranked){c, row, weight};
    }
}

/* What is needed to fill in a status document. Paths are looked up only as long as the budget lasts. */
struct filling {
    struct meta_server *s;
    struct meta_status *d;
    bool admin;
    struct work_budget budget;
};

static const char *optional_text(struct filling *l, struct wire_str text, size_t size)
{
    return text.n ? status_keep(&l->d->pool, text_to_utf8(text.p, strnlen(text.p, MIN((size_t)text.n, size - 1)))) : NULL;
}

static const char *path_of(struct filling *l, uint64_t ino)
{
    char path[DESCRIBED_PATH_SIZE];

    return ino && work_left(&l->budget) && fsm_describe(l->s->fsm, ino, path) ? optional_text(l, wire_str_of(path), sizeof path) : NULL;
}

/* Names the row's directory or, if that has been deleted, the nearest ancestor that is left. */
static void locate(struct filling *l, const struct activity_row *row, struct status_consumer *out)
{
    for (uint32_t i = 0; i < row->inodes.n && i <= ACTIVITY_ANCESTORS && !out->path; i++) {
        out->path = path_of(l, row->inodes.items[i]);
        if (out->path)
            out->inode = fsm_directory_of(l->s->fsm, row->inodes.items[i]);
    }
    if (!out->path && row->inodes.n > 0)
        out->inode = row->inodes.items[0] & INT64_MAX;
}

static struct status_consumer *consumer_add(struct filling *l, struct status_consumer_list *list, const struct status_consumer *o,
                                            bool by_directory)
{
    for (size_t i = 0; by_directory && i < list->n; i++) {
        if (list->items[i].session == o->session && list->items[i].inode == o->inode)
            return &list->items[i];
    }
    *STATUS_APPEND(&l->d->pool, *list) = *o;
    return &list->items[list->n - 1];
}

static void list_ranking(struct filling *l, const struct ranking *r, struct status_consumer_list *list, bool by_directory)
{
    for (const struct ranked *it = r->items; it < r->items + r->n; it++) {
        const struct activity_row *row = it->row;
        double seconds = (double)it->client->report.interval_ns / (double)NS_PER_S;
        struct status_consumer who = {.session = it->client->session, .user = optional_text(l, row->user, ACTIVITY_NAME_SIZE)}, *o;

        if (row->uid)
            STATUS_SET(&who, uid, (uint32_t)(row->uid - 1));
        if (l->admin) {
            who.program = optional_text(l, row->program, ACTIVITY_NAME_SIZE);
            who.pid = row->pid;
            locate(l, row, &who);
        }
        o = consumer_add(l, list, &who, by_directory);
        o->operations += (double)row->operations / seconds;
        o->read += (double)row->read / seconds;
        o->written += (double)row->written / seconds;
        o->waiting += (double)row->waiting_ns / (double)it->client->report.interval_ns;
    }
}

static void list_steps(struct filling *l, const struct client *c, struct status_client_stats *out)
{
    uint64_t since_ms = (env_now(l->s->env) - c->reported_at) / NS_PER_MS;

    for (uint32_t i = 0; i < c->report.slow_steps.n; i++) {
        const struct activity_step *step = &c->report.slow_steps.items[i];
        const char *cause = optional_text(l, step->cause, STEP_CAUSE_SIZE);
        struct status_slow_step *o = STATUS_APPEND(&l->d->pool, out->slow_steps);

        *o = (struct status_slow_step){.age_ms = (uint32_t)step->age_ms + since_ms, .elapsed_ms = (uint32_t)step->elapsed_ms,
                                       .cpu_ms = (uint32_t)step->cpu_ms, .computing = step->cpu_ms >= STEP_SLOW_NS / NS_PER_MS,
                                       .steps = step->steps, .work = (uint32_t)step->work, .cause = cause ? cause : ""};
        if (l->admin) {
            o->client = optional_text(l, step->client, STEP_CLIENT_SIZE);
            o->path = step->path.n ? optional_text(l, step->path, STEP_PATH_SIZE) : path_of(l, step->ino);
        }
    }
}

static void list_clients(struct filling *l)
{
    const struct activity_server *a = l->s->activity;
    size_t n_steps = 0;

    for (size_t i = 0; i < l->d->stats.mounts.n; i++) {
        struct status_client_stats *o = &l->d->stats.mounts.items[i];
        const struct client *c = client_find(a, o->id);

        if (a->has_ratios)
            STATUS_SET(o, leader_share, c ? c->share.ratio : 0);
        o->itemized = c && c->encoded;
        if (o->itemized && n_steps < STEPS_LISTED)
            list_steps(l, c, o);
        n_steps += o->slow_steps.n;
    }
}

static void leader_activity(struct filling *l)
{
    const struct activity_server *a = l->s->activity;
    struct status_activity *o = &l->d->stats.activity;
    struct ranking users = {0}, programs = {0}, directories = {0};
    char name[STEP_CAUSE_SIZE];

    *o = (struct status_activity){.present = true, .admin = l->admin};
    if (a->has_ratios)
        STATUS_SET(o, leader_busy, a->total.ratio);
    for (const struct task *t = a->tasks; t < a->tasks + MIN(a->n_tasks, TASKS_LISTED) && t->share.ratio > 0; t++) {
        step_cause_text(&t->cause, name);
        *STATUS_APPEND(&l->d->pool, o->tasks) = (struct status_leader_task){.name = status_format(&l->d->pool, "%s", name),
                                                                            .share = t->share.ratio};
    }
    work_count(WORK_ITEMS, HASH_COUNT(a->clients));
    for (const struct client *c = a->clients; c; c = c->hh.next) {
        rank(&users, c, c->report.users.items, c->report.users.n);
        if (!l->admin)
            continue;
        rank(&programs, c, c->report.programs.items, c->report.programs.n);
        rank(&directories, c, c->report.directories.items, c->report.directories.n);
    }
    list_ranking(l, &users, &o->users, false);
    list_ranking(l, &directories, &o->directories, true);
    list_ranking(l, &programs, &o->programs, false);
    list_clients(l);
}

void activity_status(struct meta_server *s, struct meta_status *d, bool detailed, bool admin)
{
    d->loop = loop_status(&d->pool, env_now(s->env), detailed, admin);
    if (detailed && s->lead && s->fsm)
        leader_activity(&(struct filling){s, d, admin, work_budget()});
}

/* ---- the server's life ---- */

void activity_open(struct meta_server *s)
{
    static const struct step_observer observer = {.describe = describe, .charge = charge};

    s->activity = tc_calloc(1, sizeof *s->activity);
    steps_observe(&observer, s);
}

void activity_close(struct meta_server *s)
{
    steps_observe(NULL, NULL);
    forget_all(s->activity);
    free(s->activity);
}
