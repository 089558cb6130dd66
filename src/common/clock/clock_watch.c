/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements clock_watch.h: choosing the best reading, intersecting the error intervals of time servers, and estimating drift by linear
 * regression.
 */
#include "common/clock/clock_watch.h"

#include <stdio.h>
#include <string.h>

#define WARN_NS NS_PER_S
#define KERNEL_NS (10 * NS_PER_S)
#define KERNEL_ERROR_MAX (16 * NS_PER_S) /* With a larger error, the clock has not been synchronized recently. */
#define GROUP_NS (10 * NS_PER_S)         /* An older reading of the group's clock is not used. */
#define AGES 20000                       /* A reading's error grows by 1/AGES of its age, as quartz drifts by up to 50 ppm. */
#define CONTRADICTS ((int64_t)(5 * NS_PER_MS)) /* Readings contradict if they differ by this plus their errors. */
#define SERVER_ERROR_MIN NS_PER_MS       /* Even good servers differ by this much. */
#define SERVER_MISSES 3
#define POINT_NS (16 * NS_PER_S)
#define POINT_LEAP ((int64_t)(100 * NS_PER_MS)) /* A jump this large means that the reference was set or replaced. */
#define LINE_NS (120 * NS_PER_S)                /* Over a shorter period, noise would be mistaken for drift. */
enum { LINE_POINTS = 5 };

static int64_t apart(int64_t a, int64_t b)
{
    return a < b ? b - a : a - b;
}

/* ---- readings ---- */

struct clock_reading clock_reading_of(uint64_t sent, uint64_t now, int64_t from, int64_t to)
{
    int64_t took = (int64_t)(now - sent) - (to - from);

    return (struct clock_reading){.at = from + (to - from) / 2 - (int64_t)(sent + (now - sent) / 2),
                                  .error = took > 0 ? (uint64_t)took / 2 : 0, .taken = now};
}

static struct clock_reading aged(const struct clock_reading *r, uint64_t now)
{
    struct clock_reading a = *r;

    a.error += (now - MIN(now, r->taken)) / AGES;
    return a;
}

bool clock_reading_best(const struct clock_readings *c, uint64_t now, uint64_t age, struct clock_reading *ret)
{
    struct clock_reading best = {0};

    for (unsigned i = 0; i < MIN(c->n, (unsigned)CLOCK_READINGS); i++) {
        struct clock_reading r = aged(&c->all[i], now);

        if (now - MIN(now, r.taken) <= age && (!best.taken || r.error < best.error))
            best = r;
    }
    if (best.taken)
        *ret = best;
    return best.taken != 0;
}

void clock_reading_add(struct clock_readings *c, const struct clock_reading *r)
{
    struct clock_reading best;

    if (clock_reading_best(c, r->taken, UINT64_MAX, &best) &&
        apart(best.at, r->at) > (int64_t)(best.error + r->error) + CONTRADICTS)
        c->n = 0; /* The other clock has been set. */
    c->all[c->n % CLOCK_READINGS] = *r;
    c->n = c->n + 1 < 2 * CLOCK_READINGS ? c->n + 1 : CLOCK_READINGS;
}

bool clock_of_majority(int64_t *at, unsigned n, unsigned total, int64_t *ret)
{
    unsigned first = 0, last;

    if (n == 0)
        return false;
    for (unsigned i = 1; i < n; i++) {
        int64_t is = at[i];
        unsigned k = i;

        for (; k > 0 && at[k - 1] > is; k--)
            at[k] = at[k - 1];
        at[k] = is;
    }
    while (at[(n - 1) / 2] - at[first] > CLOCK_APART)
        first++;
    for (last = n - 1; at[last] - at[(n - 1) / 2] > CLOCK_APART;)
        last--;
    if (2 * (last - first + 1) <= total)
        return false;
    *ret = at[(first + last) / 2] + (at[(first + last + 1) / 2] - at[(first + last) / 2]) / 2;
    return true;
}

int clock_successor(const struct clock_member *m, unsigned n, unsigned self)
{
    int64_t at[CLOCK_MEMBERS_MAX], most;
    unsigned known = 0;
    int best = -1;

    ASSERT(n <= CLOCK_MEMBERS_MAX);
    for (unsigned i = 0; i < n; i++)
        if (m[i].known)
            at[known++] = m[i].at;
    if (!clock_of_majority(at, known, n, &most) || apart(m[self].at, most) <= CLOCK_FAR)
        return -1;
    for (unsigned i = 0; i < n; i++)
        if (m[i].known && m[i].able && apart(m[i].at, most) <= CLOCK_APART && (best < 0 || m[i].rank > m[best].rank))
            best = (int)i;
    return best;
}

/* ---- drift ---- */

static void line_add(struct clock_line *l, const struct clock_reading *r)
{
    const struct clock_point *last = l->n ? &l->points[l->n - 1] : NULL;

    if (last && r->taken < last->when + POINT_NS)
        return;
    if (last && apart(last->at, r->at) > POINT_LEAP)
        l->n = 0;
    if (l->n == CLOCK_POINTS)
        memmove(l->points, l->points + 1, --l->n * sizeof l->points[0]);
    l->points[l->n++] = (struct clock_point){r->taken, r->at};
}

/* Estimates by how many parts per billion this host's clock is faster than the reference. Returns false without enough data. */
static bool line_drift(const struct clock_line *l, int64_t *ret)
{
    double mean_x = 0, mean_y = 0, xy = 0, xx = 0;

    if (l->n < LINE_POINTS || l->points[l->n - 1].when - l->points[0].when < LINE_NS)
        return false;
    for (unsigned i = 0; i < l->n; i++) {
        mean_x += (double)(l->points[i].when - l->points[0].when) / l->n;
        mean_y += (double)(l->points[i].at - l->points[0].at) / l->n;
    }
    for (unsigned i = 0; i < l->n; i++) {
        double x = (double)(l->points[i].when - l->points[0].when) - mean_x;

        xy += x * ((double)(l->points[i].at - l->points[0].at) - mean_y);
        xx += x * x;
    }
    *ret = (int64_t)(-1e9 * xy / xx);
    return true;
}

/* ---- the watch ---- */

void clock_watch_init(struct clock_watch *w, uint64_t warn_ns)
{
    *w = (struct clock_watch){.warn = warn_ns ? warn_ns : WARN_NS};
}

void clock_watch_fini(struct clock_watch *w)
{
    free(w->server);
    w->server = NULL;
    w->n_servers = 0;
}

void clock_watch_name_servers(struct clock_watch *w, const struct sntp_server *list, unsigned n)
{
    w->server = tc_calloc(n, sizeof *w->server);
    w->n_servers = n;
    for (unsigned i = 0; i < n; i++) {
        if (list[i].port == SNTP_PORT)
            snprintf(w->server[i].name, sizeof w->server[i].name, "%s", list[i].host);
        else
            snprintf(w->server[i].name, sizeof w->server[i].name, "%s:%u", list[i].host, list[i].port);
    }
}

/* How far this machine's clock is ahead of @ref. */
static int64_t ahead(const struct clock_reading *ref, struct env *env)
{
    return (int64_t)(env_realtime(env) - env_now(env)) - ref->at;
}

static bool is_off(const struct clock_watch *w, const struct clock_reading *ref, struct env *env)
{
    struct clock_reading r = aged(ref, env_now(env));

    return apart(ahead(&r, env), 0) > (int64_t)(w->warn + r.error);
}

static void count(unsigned *running, bool off)
{
    *running = off ? MIN(*running + 1, (unsigned)CLOCK_RUNNING) : 0;
}

static bool has_group(const struct clock_watch *w, uint64_t now)
{
    return w->group.taken && now - w->group.taken < GROUP_NS;
}

void clock_watch_look(struct clock_watch *w, struct env *env)
{
    uint64_t now = env_now(env);

    if (!w->kernel_at || now - w->kernel_at >= KERNEL_NS) {
        w->kernel_at = now;
        env_clock(env, &w->kernel);
    }
    count(&w->group_off, has_group(w, now) && is_off(w, &w->group, env));
}

void clock_watch_group(struct clock_watch *w, const struct clock_reading *r)
{
    w->group = *r;
    line_add(&w->group_line, r);
}

void clock_watch_heard(struct clock_watch *w, unsigned i, const struct clock_reading *r, enum clock_server_says says)
{
    struct clock_server *s = &w->server[i];

    ASSERT(i < w->n_servers);
    if (r) {
        s->missed = 0;
        if (s->says != CLOCK_SERVER_DISAGREES) /* Only the end of the round can revise that. */
            s->says = CLOCK_SERVER_GOOD;
        clock_reading_add(&s->readings, r);
        return;
    }
    s->missed++;
    if (says != CLOCK_SERVER_SILENT || s->missed >= SERVER_MISSES || !s->readings.n) {
        s->says = says;
        s->readings.n = 0;
    }
}

/*
 * Finds the interval in which the error intervals of most servers overlap. Returns false unless a majority of those with a reading agree.
 */
static bool servers_agree(struct clock_watch *w, uint64_t now, struct clock_reading *ret)
{
    int64_t from[SNTP_SERVERS_MAX], to[SNTP_SERVERS_MAX], lo = 0, hi = 0;
    unsigned most = 0, good = 0;

    for (unsigned i = 0; i < w->n_servers; i++) {
        struct clock_reading r;

        from[i] = INT64_MAX;
        to[i] = INT64_MIN;
        if (!clock_reading_best(&w->server[i].readings, now, UINT64_MAX, &r))
            continue;
        good++;
        from[i] = r.at - (int64_t)MAX(r.error, SERVER_ERROR_MIN);
        to[i] = r.at + (int64_t)MAX(r.error, SERVER_ERROR_MIN);
    }
    for (unsigned i = 0; i < w->n_servers; i++) { /* The best overlap begins where one of the intervals does. */
        unsigned n = 0;
        int64_t end = to[i];

        for (unsigned k = 0; k < w->n_servers; k++) {
            if (from[k] > from[i] || to[k] < from[i])
                continue;
            n++;
            end = MIN(end, to[k]);
        }
        if (n > most) {
            most = n;
            lo = from[i];
            hi = end;
        }
    }
    for (unsigned i = 0; i < w->n_servers; i++)
        if (w->server[i].readings.n)
            w->server[i].says = 2 * most > good && from[i] <= lo && to[i] >= lo ? CLOCK_SERVER_GOOD : CLOCK_SERVER_DISAGREES;
    if (2 * most <= good)
        return false;
    *ret = (struct clock_reading){.at = lo + (hi - lo) / 2, .error = (uint64_t)(hi - lo) / 2, .taken = now};
    return true;
}

bool clock_watch_round(struct clock_watch *w, struct env *env)
{
    if (!servers_agree(w, env_now(env), &w->servers)) {
        w->servers = (struct clock_reading){0};
        w->servers_off = 0;
        return false;
    }
    line_add(&w->servers_line, &w->servers);
    count(&w->servers_off, is_off(w, &w->servers, env));
    return w->servers_off > 0 && w->servers_off < CLOCK_RUNNING;
}

/* ---- reporting ---- */

void clock_watch_state(const struct clock_watch *w, struct env *env, struct clock_state *ret)
{
    uint64_t now = env_now(env);
    bool kernel = w->kernel.known && w->kernel.error < KERNEL_ERROR_MAX, group = has_group(w, now);
    const struct clock_reading *ref = w->servers.taken ? &w->servers : group ? &w->group : NULL;
    struct clock_state s = {.source = w->servers.taken ? CLOCK_SERVERS : kernel ? CLOCK_KERNEL : group ? CLOCK_PEERS : CLOCK_ALONE,
                            .synchronized = kernel};

    if (ref) {
        s.known = true;
        s.offset = ahead(ref, env);
        s.error = aged(ref, now).error;
        /* The best reference gives the offset, but repeated measurements against either one can confirm it. */
        s.off = is_off(w, ref, env) && MAX(w->servers_off, w->group_off) >= CLOCK_RUNNING;
        s.drifts = line_drift(w->servers.taken ? &w->servers_line : &w->group_line, &s.drift);
    }
    if (w->servers.taken)
        s.synchronized = !is_off(w, &w->servers, env);
    *ret = s;
}
