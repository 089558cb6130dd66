/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Samples the cluster's metrics into two ring buffers of 720 points (see metrics_history.h). The hour gets a point every 5 s, and the mean
 * of every 24 of those becomes a point of the day. Each value is a rate per second or a mean latency. An unknown value is stored as a
 * negative number and written as null.
 */
#include "gateway/administration/metrics_history.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "admin/metrics/mount_rates.h"

#define POINTS 720u
#define STEP_S 5u
#define DAY_POINTS 24u /* points of the hour that make up one point of the day */

enum series { READ, WRITTEN, OPERATIONS, ERRORS, QUORUM, SYNC, LATENCY, SERIES = LATENCY + MOUNT_KIND_N };

struct ring {
    unsigned step_s;
    uint64_t n; /* the number of points ever added */
    double end; /* the Unix time of the last point, in seconds */
    float points[POINTS][SERIES];
};

/* The histogram of journal sync latencies that a server reported last. */
struct journal_seen {
    char name[32];
    struct stats_hist last;
};

struct history {
    struct env *env;
    struct status_cache *cache;
    struct fiber *sampler; /* NULL once it has ended */
    struct mount_rates flow;
    struct journal_seen *journals;
    unsigned n_journals;
    struct ring hour, day;
};

/* ---- points ---- */

static void ring_add(struct ring *r, const float *point, double end)
{
    memcpy(r->points[r->n++ % POINTS], point, sizeof r->points[0]);
    r->end = end;
}

static void day_add(struct history *h)
{
    float mean[SERIES];

    for (unsigned s = 0; s < SERIES; s++) {
        unsigned n = 0;
        float sum = 0;

        for (uint64_t i = h->hour.n - DAY_POINTS; i < h->hour.n; i++) {
            float v = h->hour.points[i % POINTS][s];

            n += v >= 0;
            sum += v >= 0 ? v : 0;
        }
        mean[s] = n ? sum / (float)n : -1;
    }
    ring_add(&h->day, mean, h->hour.end);
}

/* Adds to @sum the syncs that the server @name has made since its previous report. */
static void journal_take(struct history *h, const char *name, const struct stats_hist *told, struct stats_hist *sum)
{
    struct stats_hist now = *told, fresh = now;
    struct journal_seen *j = NULL;

    for (unsigned i = 0; i < h->n_journals && !j; i++)
        j = strcmp(h->journals[i].name, name) == 0 ? &h->journals[i] : NULL;
    if (j) {
        if (stats_count(&now) >= stats_count(&j->last)) /* Otherwise the server has restarted. */
            stats_subtract(&fresh, &j->last, sizeof fresh);
        stats_merge(sum, &fresh, sizeof fresh);
    } else {
        h->journals = tc_realloc(h->journals, (h->n_journals + 1) * sizeof *h->journals);
        j = &h->journals[h->n_journals++];
        snprintf(j->name, sizeof j->name, "%s", name);
    }
    j->last = now;
}

static struct stats_hist syncs(struct history *h, const struct facts *facts)
{
    const struct tool_status *s = &facts->report.s;
    struct stats_hist sum = {0};
    char name[32];

    for (const struct meta_status *d = s->servers; d < s->servers + s->n; d++) {
        snprintf(name, sizeof name, "meta-%u", d->id);
        if (d->stats.present)
            journal_take(h, name, &d->stats.sync_seconds, &sum);
    }
    STATUS_FOREACH(n, facts->nodes) {
        snprintf(name, sizeof name, "storage-%u", n->node);
        if (n->stats.present)
            journal_take(h, name, &n->stats.sync_seconds, &sum);
    }
    return sum;
}

static void add_point(struct history *h, const float *point)
{
    ring_add(&h->hour, point, (double)env_realtime(h->env) / (double)NS_PER_S);
    if (h->hour.n % DAY_POINTS == 0)
        day_add(h);
}

static void add_sample(struct history *h, const struct facts *facts)
{
    const struct meta_status *leader = facts->report.leader;
    struct stats_hist sync = syncs(h, facts);
    uint64_t quorum = leader->w;
    struct rate_sum sum = {0};
    float point[SERIES];

    for (unsigned s = 0; s < SERIES; s++)
        point[s] = -1;
    if (leader->present) {
        mount_rates_update(&h->flow, facts, env_now(h->env));
        for (unsigned i = 0; i < h->flow.n; i++)
            rate_sum_add(&sum, &h->flow.mounts[i]);
        point[READ] = (float)sum.read;
        point[WRITTEN] = (float)sum.written;
        point[OPERATIONS] = (float)sum.ops;
        point[ERRORS] = (float)sum.errors;
        if (quorum >= 1 && quorum <= MOUNT_ANSWERS)
            point[QUORUM] = (float)mean_seconds_of(&sum.fresh.acks[quorum - 1]);
        for (unsigned k = 0; k < MOUNT_KIND_N; k++)
            point[LATENCY + k] = (float)mean_seconds_of(&sum.fresh.seconds[k]);
    }
    point[SYNC] = (float)mean_seconds_of(&sync);
    add_point(h, point);
}

static int sample(struct fiber *f, void *arg)
{
    struct history *h = arg;
    uint64_t due = env_now(f->env) + NS_PER_S;
    float unknown[SERIES];

    for (unsigned s = 0; s < SERIES; s++)
        unknown[s] = -1;
    h->sampler = f;
    while (fiber_sleep_until(f, due) == 0) {
        const uint64_t began = env_now(f->env);
        const struct facts *facts = status_cache_facts(f, h->cache);

        for (due = began + STEP_S * NS_PER_S; due <= env_now(f->env); due += STEP_S * NS_PER_S)
            add_point(h, unknown); /* The query took so long that a sample was missed. */
        if (facts)
            add_sample(h, facts);
    }
    h->sampler = NULL;
    return 0;
}

struct history *history_new(struct gateway *g)
{
    struct history *h = tc_calloc(1, sizeof *h);

    h->env = g->env;
    h->cache = g->watch;
    h->hour.step_s = STEP_S;
    h->day.step_s = STEP_S * DAY_POINTS;
    if (pathfs_start(&g->files.fs, sample, h) < 0)
        LOG_WARN("gateway", "out of memory; the dashboard's charts will stay empty");
    return h;
}

void history_stop(struct history *h)
{
    if (h->sampler)
        fiber_cancel(h->sampler);
    ASSERT(!h->sampler);
}

void history_free(struct history *h)
{
    if (!h)
        return;
    history_stop(h);
    mount_rates_fini(&h->flow);
    free(h->journals);
    free(h);
}

const struct mount_rates *history_rates(const struct history *h)
{
    return &h->flow;
}

/* ---- the document ---- */

static void put_series(FILE *f, const struct ring *r, const char *name, unsigned s, uint64_t n)
{
    fprintf(f, "\"%s\":[", name);
    for (uint64_t i = r->n - n; i < r->n; i++) {
        float v = r->points[i % POINTS][s];

        if (v < 0)
            fprintf(f, "%snull", i > r->n - n ? "," : "");
        else
            fprintf(f, "%s%.4g", i > r->n - n ? "," : "", (double)v);
    }
    fputs("]", f);
}

char *history_json(const struct history *h, bool day, double after)
{
    static const char *const names[LATENCY] = {"read", "written", "operations", "errors", "quorum", "sync"};
    const struct ring *r = day ? &h->day : &h->hour;
    double new = (r->end - after) / r->step_s + 0.5; /* rounded, because the intervals vary slightly */
    uint64_t n = MIN(r->n, (uint64_t)POINTS);
    char *text = NULL;
    size_t len;
    FILE *f = open_memstream(&text, &len);

    ASSERT(f);
    n = new < 0 ? 0 : MIN(n, (uint64_t)MIN(new, (double)POINTS));
    fprintf(f, "{\"step\":%u,\"end\":%.3f,\"points\":%" PRIu64 ",", r->step_s, r->end, n);
    for (unsigned s = 0; s < LATENCY; s++) {
        put_series(f, r, names[s], s, n);
        fputs(",\n", f);
    }
    fputs("\"latency\":{", f);
    for (unsigned k = 0; k < MOUNT_KIND_N; k++) {
        put_series(f, r, mount_kind_names[k], LATENCY + k, n);
        fputs(k + 1 < MOUNT_KIND_N ? ",\n" : "}}\n", f);
    }
    fclose(f);
    return text;
}
