/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet top: a full-screen view, refreshed every second, of the busiest mounts and the state of the storage nodes. Keys choose the sort
 * order and filter the mounts by name; if one mount matches, its operations are listed instead of the nodes. With --by, the rows are users,
 * programs or directories instead. If the output is not a terminal, the screens are printed one after another.
 *
 * The figures come from the metadata leader, to which the mounts report their counters, and the leader's warnings appear at the top. With
 * --json, each update is one line of JSON instead, and --count limits the number of updates.
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "admin/status_documents.h"
#include "admin/metrics/mount_rates.h"
#include "admin/metrics/top.h"
#include "cli/tercet.h"
#include "cli/terminal.h"
#include "cli/user_name.h"
#include "common/base/text.h"
#include "common/env/os_env.h"

#define NAME_MIN 20u
#define FIXED_COLUMNS 81u  /* the width of a mount's row without its name */
#define NARROW_COLUMNS 63u /* the same on a narrow terminal, without the columns LOOKUP and DIRTY */
#define CONSUMER_COLUMNS 41u /* the width of the figures of a user, program or directory */
#define PATIENCE 3u /* the updates for which the first output waits for the clients' reports */
#define STEP_SHOWN_MS 60000u

enum view { BY_MOUNT, BY_USER, BY_PROGRAM, BY_DIRECTORY, VIEWS };
static const char *const views[VIEWS] = {"mount", "user", "program", "directory"};

static const struct {
    char key;
    const char *text;
} sorts[] = {{'o', "ops"}, {'r', "read"}, {'w', "written"}, {'t', "latency"}, {'l', "leader"}, {'d', "dirty"}, {'n', "name"}};

struct top {
    struct context *c;
    bool screen; /* `screen` means an interactive terminal, which is redrawn in place */
    uint64_t count, n;
    enum view by;
    char sort;
    bool typing;
    char filter[64]; /* part of a mount's name */
    struct facts *facts; /* the latest ones */
    struct mount_rates flow;
    unsigned rows, columns, row; /* `rows` is 0 if there is no limit */
};

static struct top *sorted; /* for by_work() */

/* ---- order ---- */

struct line {
    const struct mount_rate *m;
    struct rate_sum sum;
    double worst; /* the highest mean latency of any kind of operation */
    double leader; /* its share of the leader's time; negative if that is not known */
};

static double key_of(const struct line *l, char sort)
{
    switch (sort) {
    case 'r':
        return l->sum.read;
    case 'w':
        return l->sum.written;
    case 't':
        return l->worst;
    case 'l':
        return l->leader;
    case 'd':
        return (double)l->sum.dirty_bytes;
    default:
        return l->sum.ops;
    }
}

static int by_work(const void *a, const void *b)
{
    const struct line *x = a, *y = b;
    double kx = key_of(x, sorted->sort), ky = key_of(y, sorted->sort);

    if (sorted->sort != 'n' && kx != ky)
        return kx > ky ? -1 : 1;
    return strcmp(x->m->name, y->m->name);
}

static double consumer_key(const struct status_consumer *c, char sort)
{
    return sort == 'r' ? c->read : sort == 'w' ? c->written : sort == 't' ? c->waiting : c->operations;
}

static int consumers_by_work(const void *a, const void *b)
{
    double x = consumer_key(a, sorted->sort), y = consumer_key(b, sorted->sort);

    return x > y ? -1 : x < y;
}

static double leader_share(const struct status_client_stats *c)
{
    return c && c->has.leader_share ? c->leader_share : -1;
}

/* ---- the screen ---- */

static const char *cell_percent(double ratio, char out[CELL])
{
    (void)snprintf(out, CELL, ratio < 0 ? "-" : "%.1f", 100 * ratio);
    return out;
}

/* Returns true if another line fits on the screen. End each line with row_end(). */
static bool row(struct top *t)
{
    return !t->rows || t->row < t->rows - 1;
}

static void row_end(struct top *t)
{
    fputs(t->screen ? "\033[K\n" : "\n", stdout);
    t->row++;
}

static void put_head(struct top *t, const struct meta_status *leader, const struct rate_sum *all)
{
    char at[TIME_TEXT], a[CELL], b[CELL];

    printf("%s  ", format_time_of_day(env_realtime(t->c->env), at));
    cell_print(leader->present ? leader->name : "no metadata leader responds; see `tercet status`", leader->present ? 16 : 50);
    if (leader->present)
        printf("  read %s/s  written %s/s  %.0f ops/s  %.0f errors/s  %u mount%s", cell_bytes(all->read, a), cell_bytes(all->written, b),
               all->ops, all->errors, all->mounts, plural(all->mounts));
    row_end(t);
    STATUS_FOREACH(p, leader->problems) { /* only those that the leader itself reports */
        if (p->severity == SEVERITY_INFO || !row(t) || p > leader->problems.items + 4)
            continue;
        cell_print(p->what, t->columns ? t->columns - 1 : 120);
        row_end(t);
    }
}

/* Prints a line of text that may contain names, and frees it. */
static void put_line(struct top *t, char *text)
{
    if (row(t)) {
        cell_print_name(text, t->columns ? t->columns - 1 : (unsigned)strlen(text));
        row_end(t);
    }
    free(text);
}

/* The leader's load that is not a client's, and its latest slow step. */
static void put_leader(struct top *t, const struct meta_status *leader)
{
    const struct status_activity *a = &leader->stats.activity;
    const struct status_slow_step *s = leader->loop.slow_steps.n ? leader->loop.slow_steps.items : NULL;

    if (a->has.leader_busy && a->tasks.n > 0)
        put_line(t, tc_asprintf("the leader is %.1f%% busy; its largest own cost is %s, %.1f%%", 100 * a->leader_busy, a->tasks.items->name,
                                100 * a->tasks.items->share));
    if (s && s->age_ms < STEP_SHOWN_MS)
        put_line(t, tc_asprintf("slow step %" PRIu64 " s ago: %" PRIu64 " ms, %" PRIu64 " ms CPU, %s%s%s%s%s", s->age_ms / 1000,
                                s->elapsed_ms, s->cpu_ms, s->cause, *s->client ? " from " : "", s->client,
                                *s->path ? " in " : "", s->path));
}

static const char *user_of(const struct status_consumer *c)
{
    return c->has.uid ? user_name(c->uid) : *c->user ? c->user : "(anonymous)";
}

static void put_consumer(struct top *t, const struct status_consumer *c, const struct status_client_stats *client, unsigned width)
{
    char a[CELL], b[CELL], d[CELL], *user = text_to_utf8(user_of(c), strlen(user_of(c)));
    unsigned mount_width = width / 3, left = width - mount_width;

    if (t->by == BY_PROGRAM) {
        cell_print_name(*c->program ? c->program : "-", left / 2 - 1);
        putchar(' ');
        left -= left / 2;
    }
    (void)snprintf(a, sizeof a, "inode %" PRIu64, c->inode % (UINT64_C(1) << INO_SHARE_SHIFT));
    cell_print_name(t->by != BY_DIRECTORY ? user : *c->path ? c->path : a, left);
    printf(" %8.0f %7s %7s %6.0f ", c->operations, cell_bytes(c->read, a), cell_bytes(c->written, b), 100 * c->waiting);
    cell_print_name(client->name, mount_width);
    printf(" %7s", cell_percent(leader_share(client), d));
    row_end(t);
    free(user);
}

/* Why the leader has not sent the rows of this view, or NULL. */
static const char *view_obstacle(const struct top *t)
{
    const struct meta_status *leader = t->facts->report.leader;

    if (t->by == BY_MOUNT || !leader->present)
        return NULL;
    if (!leader->stats.activity.present)
        return "the metadata leader runs an older release, which reports only mounts";
    return t->by != BY_USER && !leader->stats.activity.admin ? "programs and directories are shown only with an admin key" : NULL;
}

static void put_consumers(struct top *t, const struct meta_status *leader)
{
    const struct status_activity *a = &leader->stats.activity;
    const struct status_consumer_list *list = t->by == BY_USER ? &a->users : t->by == BY_PROGRAM ? &a->programs : &a->directories;
    unsigned width = t->columns ? MAX(t->columns, CONSUMER_COLUMNS + 25) - CONSUMER_COLUMNS - 1 : 90, left = width - width / 3;
    struct status_consumer *rows = tc_calloc(list->n + 1, sizeof *rows);
    unsigned missing = 0;

    row_end(t);
    if (t->by == BY_PROGRAM)
        cell_print("PROGRAM", left / 2);
    cell_print(t->by == BY_DIRECTORY ? "DIRECTORY" : "USER", t->by == BY_PROGRAM ? left - left / 2 : left);
    printf(" %8s %7s %7s %6s ", "OPS/S", "READ", "WRITTEN", "WAIT%");
    cell_print("MOUNT", width / 3);
    printf(" %7s", "LEADER%");
    row_end(t);
    for (size_t i = 0; i < list->n; i++)
        rows[i] = list->items[i];
    qsort(rows, list->n, sizeof *rows, consumers_by_work);
    for (size_t i = 0; i < list->n && row(t); i++) {
        const struct status_client_stats *client = top_client(t->facts, rows[i].session);

        if (client && strstr(client->name, t->filter))
            put_consumer(t, &rows[i], client, width);
    }
    STATUS_FOREACH(c, leader->stats.mounts)
        missing += !c->itemized && strstr(c->name, t->filter);
    if (view_obstacle(t))
        put_line(t, tc_strdup(view_obstacle(t)));
    else if (missing)
        put_line(t, tc_asprintf("no report from %u client%s; the library and older releases send none", missing, plural(missing)));
    free(rows);
}

static void put_mounts(struct top *t, const struct line *lines, unsigned n)
{
    static const enum mount_kind kinds[] = {MOUNT_KIND_LOOKUP, MOUNT_KIND_READ, MOUNT_KIND_WRITE, MOUNT_KIND_SYNC};
    bool narrow = t->columns && t->columns <= FIXED_COLUMNS + NAME_MIN;
    unsigned fixed = narrow ? NARROW_COLUMNS : FIXED_COLUMNS, width = t->columns ? MAX(t->columns, fixed + 9) - fixed - 1 : 40;
    unsigned room = t->rows ? MAX(t->rows / 2, 4u) : UINT32_MAX; /* leaves space for the storage nodes */
    char a[CELL], b[CELL], c[CELL];

    row_end(t);
    cell_print("MOUNT", width);
    printf(" %8s %7s %7s %7s", "OPS/S", "READ", "WRITTEN", "LEADER%");
    printf(narrow ? " %9s %9s %9s" : " %9s %9s %9s %9s %7s", narrow ? "READ" : "LOOKUP", narrow ? "WRITE" : "READ",
           narrow ? "SYNC" : "WRITE", "SYNC", "DIRTY");
    row_end(t);
    for (unsigned i = 0; i < n && i < room && row(t); i++) {
        const struct rate_sum *s = &lines[i].sum;

        cell_print_name(lines[i].m->name, width);
        if (lines[i].m->silent) {
            printf(" not responding for %" PRIu64 " s", lines[i].m->silent_ms / 1000);
            row_end(t);
            continue;
        }
        printf(" %8.0f %7s %7s %7s", s->ops, cell_bytes(s->read, a), cell_bytes(s->written, b), cell_percent(lines[i].leader, c));
        for (size_t k = narrow; k < ARRAY_SIZE(kinds); k++)
            printf(" %9s", cell_time(mean_seconds_of(&s->fresh.seconds[kinds[k]]), c));
        if (!narrow)
            printf(" %7s", cell_bytes((double)s->dirty_bytes, a));
        row_end(t);
    }
    if (n > room && row(t)) {
        printf("and %u more", n - room);
        row_end(t);
    }
}

/* Lists the operations of the one mount that matches the filter. */
static void put_operations(struct top *t, const struct mount_rate *m)
{
    char a[CELL];

    row_end(t);
    printf("%-12s %10s %10s %12s", "OPERATION", "OPS/S", "ERRORS", "TOTAL");
    row_end(t);
    for (unsigned op = 0; op < MOUNT_OP_N && row(t); op++) {
        if (!m->last.ops[op])
            continue;
        printf("%-12s %10.1f %10" PRIu64 " %12" PRIu64, mount_op_names[op], m->seconds > 0 ? (double)m->fresh.ops[op] / m->seconds : 0.0,
               m->last.errors[op], m->last.ops[op]);
        row_end(t);
    }
    for (unsigned k = 0; k < MOUNT_KIND_N && row(t); k++) {
        const struct stats_hist *h = &m->last.seconds[k];

        if (!stats_count(h))
            continue;
        printf("%-12s %10s mean, 99th percentile", mount_kind_names[k], cell_time(mean_seconds_of(h), a));
        printf(" %s", cell_time((double)stats_quantile(h, 990) / (double)NS_PER_S, a));
        row_end(t);
    }
}

static void put_stores(struct top *t, const struct meta_status *leader)
{
    char a[CELL], b[CELL];

    if (!leader->present || !row(t))
        return;
    row_end(t);
    if (!row(t))
        return;
    printf("%-5s %-8s %-12s %8s %8s %10s %10s", "NODE", "STATE", "ZONE", "USED", "FREE", "BACKLOG", "CORRUPT");
    row_end(t);
    STATUS_FOREACH(s, leader->nodes) {
        if (!row(t))
            continue;
        printf("%-5u %-8s ", s->node, s->state_text);
        cell_print(s->zone, 12);
        if (!node_has_reported(s)) {
            printf(" %8s %8s %10s %10s", "-", "-", "-", "-");
            row_end(t);
            continue;
        }
        printf(" %8s %8s %10" PRIu64 " %10" PRIu64, cell_bytes((double)s->used, a),
               cell_bytes((double)s->free, b), node_chunks_behind(s), s->scrub.unrepaired);
        row_end(t);
    }
}

static void put_keys(const struct top *t)
{
    if (t->typing) {
        printf("filter mounts by name: ");
        cell_print(t->filter, (unsigned)strlen(t->filter));
        return;
    }
    printf("q quit  b by %s  %s  ", views[(t->by + 1) % VIEWS], t->filter[0] ? "f all" : "f filter");
    for (size_t i = 0; i < ARRAY_SIZE(sorts) && (t->by == BY_MOUNT || sorts[i].key != 'l'); i++)
        printf(sorts[i].key == t->sort ? "[%c %s] " : "%c %s  ", sorts[i].key, sorts[i].text);
}

static void draw(struct top *t)
{
    const struct meta_status *leader = t->facts->report.leader;
    struct line *lines = tc_calloc(t->flow.n + 1, sizeof *lines);
    struct rate_sum all = {0};
    unsigned n = 0;

    terminal_size(&t->rows, &t->columns);
    t->row = 0;
    if (!t->screen)
        t->rows = 0;
    for (unsigned i = 0; i < t->flow.n; i++) {
        struct line *l = &lines[n];

        rate_sum_add(&all, &t->flow.mounts[i]);
        if (t->filter[0] && !strstr(t->flow.mounts[i].name, t->filter))
            continue;
        *l = (struct line){.m = &t->flow.mounts[i], .worst = -1, .leader = leader_share(top_client(t->facts, t->flow.mounts[i].session))};
        rate_sum_add(&l->sum, l->m);
        for (unsigned k = 0; k < MOUNT_KIND_N; k++)
            l->worst = MAX(l->worst, mean_seconds_of(&l->sum.fresh.seconds[k]));
        n++;
    }
    sorted = t;
    qsort(lines, n, sizeof *lines, by_work);
    if (t->screen)
        fputs("\033[H", stdout);
    put_head(t, leader, &all);
    put_leader(t, leader);
    if (t->by != BY_MOUNT) {
        put_consumers(t, leader);
    } else {
        put_mounts(t, lines, n);
        if (t->filter[0] && n == 1)
            put_operations(t, lines[0].m);
        else
            put_stores(t, leader);
    }
    if (t->screen) {
        fputs("\033[J", stdout); /* erases the rest of the previous screen */
        printf("\033[%u;1H\033[7m", t->rows);
        put_keys(t);
        fputs("\033[0m\033[K", stdout);
    } else {
        putchar('\n');
    }
    fflush(stdout);
    free(lines);
}

/* ---- JSON ---- */

static json_t *rate_json(const struct mount_rate *m, double rate)
{
    return m->seconds > 0 && !m->silent ? json_real(rate) : json_null();
}

static json_t *mount_json(const struct mount_rate *m, double share)
{
    struct rate_sum sum = {0};

    rate_sum_add(&sum, m);
    return json_pack("{s:o,s:b,s:o,s:o,s:o,s:o,s:I,s:o,s:o}", "name", json_name(m->name), "silent", m->silent,
                     "read", rate_json(m, sum.read),
                     "written", rate_json(m, sum.written), "operations", rate_json(m, sum.ops), "errors", rate_json(m, sum.errors),
                     "dirty_bytes", (json_int_t)sum.dirty_bytes, "latency", rate_latency_json(&sum),
                     "leader_share", share < 0 ? json_null() : json_real(share));
}

static void print_sample(const struct top *t)
{
    const struct meta_status *leader = t->facts->report.leader;
    json_t *mounts = json_array(), *sample;

    for (unsigned i = 0; leader->present && i < t->flow.n; i++) {
        if (strstr(t->flow.mounts[i].name, t->filter))
            json_array_append_new(mounts, mount_json(&t->flow.mounts[i], leader_share(top_client(t->facts, t->flow.mounts[i].session))));
    }
    sample = json_pack("{s:f,s:b,s:o,s:o}", "time", (double)env_realtime(t->c->env) / (double)NS_PER_S, "leader", leader->present, "mounts",
                       mounts, "nodes", doc_stores(leader));
    json_object_update_new(sample, top_json(t->facts, t->filter, true));
    json_print_progress(sample, JSON_COMPACT);
}

/* ---- the loop ---- */

/* Returns false if the user has quit. */
static bool update(struct top *t)
{
    struct facts *facts = facts_ask(t->c->f, &t->c->members, FACTS_LEADER);

    if (fiber_cancelled(t->c->f)) {
        facts_free(facts);
        return false;
    }
    facts_free(t->facts);
    t->facts = facts;
    if (facts->report.leader->present)
        mount_rates_update(&t->flow, facts, env_now(t->c->env));
    return true;
}

/* Output that is not redrawn begins only when the clients have had time to report what it is meant to show. */
static bool is_premature(const struct top *t, unsigned updates)
{
    return !t->screen && t->by != BY_MOUNT && t->n == 0 && updates < PATIENCE && t->facts->report.leader->present &&
           (updates == 0 || !top_is_complete(t->facts));
}

/* Updates once a second until the count is reached or the user quits. Returns an exit status. */
static int watch(struct top *t)
{
    for (unsigned updates = 0;; updates++) {
        uint64_t began = env_now(t->c->env), now;

        /* A second request tells the leader that somebody is watching. */
        if (!update(t) || (updates == 0 && t->facts->report.leader->present && !update(t)))
            return CLI_OK;
        if (!t->screen && view_obstacle(t))
            return cli_fail(t->c->cli, t->facts->report.leader->stats.activity.present ? FAIL_KEY : FAIL_TOO_OLD, "%s", view_obstacle(t));
        if (!is_premature(t, updates)) {
            if (t->c->json)
                print_sample(t);
            else
                draw(t);
            if (ferror(stdout) || ++t->n == t->count)
                return t->facts->report.leader->present ? CLI_OK : CLI_FAILED;
        }
        now = env_now(t->c->env);
        if (fiber_sleep_until(t->c->f, now + NS_PER_S - (now - began) % NS_PER_S) < 0)
            return CLI_OK;
    }
}

static void type(struct top *t, char key)
{
    size_t n = strlen(t->filter);

    if (key == '\n' || key == '\r')
        t->typing = false;
    else if (key == 0x7f || key == '\b')
        t->filter[n ? n - 1 : 0] = '\0';
    else if (key == 0x1b)
        t->filter[0] = '\0', t->typing = false;
    else if ((unsigned char)key >= ' ' && n + 1 < sizeof t->filter)
        t->filter[n] = key, t->filter[n + 1] = '\0';
}

static void on_key(void *arg, short revents TC_UNUSED)
{
    struct top *t = arg;
    char keys[32];
    ssize_t n = read(STDIN_FILENO, keys, sizeof keys);

    if (n <= 0) { /* the terminal has gone */
        fiber_cancel(t->c->f);
        return;
    }
    for (ssize_t i = 0; i < n; i++) {
        if (t->typing) {
            type(t, keys[i]);
            continue;
        }
        if (keys[i] == 'q')
            fiber_cancel(t->c->f);
        if (keys[i] == 'b')
            t->by = (t->by + 1) % VIEWS;
        if (keys[i] == 'f') {
            t->typing = !t->filter[0];
            t->filter[0] = '\0';
        }
        for (size_t k = 0; k < ARRAY_SIZE(sorts); k++)
            t->sort = sorts[k].key == keys[i] ? keys[i] : t->sort;
    }
    if (t->facts)
        draw(t);
}

static uint64_t count;
static const char *mount = "", *by = "mount";

static int run(struct context *c)
{
    struct top t = {.c = c, .count = count, .sort = 'o'};
    int status;

    while (t.by < VIEWS && strcmp(by, views[t.by]) != 0)
        t.by++;
    if (t.by == VIEWS)
        return cli_usage_error(c->cli, "invalid value for --by: expected mount, user, program or directory");
    snprintf(t.filter, sizeof t.filter, "%s", mount);
    terminal_size(&t.rows, &t.columns);
    t.screen = !c->json && t.rows && terminal_begin();
    if (t.screen) {
        fputs("\033[?1049h\033[?25l\033[?7l\033[2J", stdout); /* alternate screen, no cursor, no line wrapping */
        os_env_add_fd(c->env, STDIN_FILENO, POLLIN, on_key, &t);
    }
    status = watch(&t);
    terminal_end();
    facts_free(t.facts);
    mount_rates_fini(&t.flow);
    return status;
}

static const struct cli_option options[] = {
    {.name = "by", .value = "WHAT", .text = "show each mount, user, program or directory", .by_default = "mount", .string = &by},
    {.name = "count", .value = "N", .text = "exit after N updates", .number = &count},
    {.name = "mount", .value = "NAME", .text = "show only mounts whose name contains NAME", .string = &mount},
    {0},
};

const struct family top_command = {
    .name = "top",
    .brief = "show live activity of clients and storage nodes",
    .summary = "Show each mount's throughput, latency and share of the metadata leader's time, updated every second.\n"
               "Programs and directories need an admin key. A directory includes the subdirectories that are not listed.\n"
               "WAIT% is the time spent waiting for the filesystem, summed over threads. LEADER% is always the whole mount's.\n"
               "Press o, r, w, t, l, d or n to sort by operations, bytes read or written, latency, LEADER%, dirty bytes or name.\n"
               "Press b to switch between mounts, users, programs and directories.\n"
               "Press f to filter mounts by name (a single match is shown per operation), and q to quit.",
    .examples = "tercet top\n"
                "tercet top --by=user                    # who is causing the load\n"
                "tercet top --mount=web1                 # only mounts with web1 in their name\n"
                "tercet top --json --count=10            # one JSON object per line",
    .options = options,
    .commands = ONE_ROW(.options = "*", .needs = NEEDS_CLUSTER, .run = run),
};
