/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements steps.h. The monotonic clock is cheap, and is read for every part. The CPU clock costs a system call, so it is read before a
 * step only if the last reading is older than SAMPLE_NS, and after a step only if that took longer than SAMPLE_NS. The CPU time of a step
 * is therefore too high by at most SAMPLE_NS, and a shorter step counts as having computed throughout.
 */
#include "common/base/steps.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/text.h"

#define SAMPLE_NS (2 * NS_PER_MS)
#define WAITING_LOG_NS NS_PER_S /* On an overloaded machine, a step that waited is logged this rarely, unless it beats the previous one. */

struct part {
    struct step_cause cause;
    uint64_t ns;
};

static struct {
    uint64_t (*now)(void);
    uint64_t (*cpu)(void);
    const struct step_observer *observer;
    void *observer_arg;

    bool in_step;
    uint64_t step_began, part_began;
    struct step_cause cause; /* of the current part */
    struct part run;         /* the latest consecutive parts with the same name and client, which count as one */
    struct part longest;

    struct turn {
        uint64_t began, ended, cpu_ns;
        uint32_t steps;
        bool had_slow_step;
        struct work work;
        struct part longest;
    } turn;

    uint64_t waiting_logged_at, waiting_logged_ns;
    struct step_stats stats;
} meter;

/* The loop can move between threads, each of which has its own CPU clock. */
static _Thread_local struct {
    uint64_t at, cpu_ns;
} sample;

void steps_start(uint64_t (*now)(void), uint64_t (*cpu)(void))
{
    memset(&meter, 0, sizeof meter);
    meter.now = now;
    meter.cpu = cpu;
    sample.at = 0;
}

void steps_observe(const struct step_observer *observer, void *arg)
{
    if (!meter.now)
        return;
    meter.observer = observer;
    meter.observer_arg = arg;
}

/* ---- parts ---- */

static void part_end(uint64_t now)
{
    uint64_t ns = now - meter.part_began;

    if (meter.run.cause.name != meter.cause.name || meter.run.cause.client != meter.cause.client)
        meter.run = (struct part){.cause = meter.cause};
    if (ns >= meter.run.ns / 2) /* The inode of a run is that of a part that matters. */
        meter.run.cause = meter.cause;
    meter.run.ns += ns;
    if (meter.run.ns >= meter.longest.ns)
        meter.longest = meter.run;
    meter.part_began = now;
    if (meter.observer && meter.observer->charge)
        meter.observer->charge(meter.observer_arg, &meter.cause, ns);
}

void step_part(enum step_kind kind, const char *name)
{
    if (!meter.in_step)
        return;
    part_end(meter.now());
    meter.cause = (struct step_cause){.kind = kind, .name = name};
}

void step_rename(enum step_kind kind, const char *name)
{
    if (!meter.in_step)
        return;
    meter.cause.kind = kind;
    meter.cause.name = name;
}

void step_about(uint64_t client, uint64_t ino)
{
    if (!meter.in_step)
        return;
    meter.cause.client = client;
    meter.cause.ino = ino;
}

/* ---- text ---- */

void step_cause_text(const struct step_cause *c, char out[STEP_CAUSE_SIZE])
{
    static const char *const kinds[] = {[STEP_TASK] = "task", [STEP_REQUEST] = "request", [STEP_REPLY] = "reply", [STEP_ENTRY] = "entry"};
    const char *name = c->name ? c->name : "unknown";

    for (const char *src; (src = strstr(name, "src/"));)
        name = src + strlen("src/");
    (void)snprintf(out, STEP_CAUSE_SIZE, "%s %.*s", kinds[c->kind], (int)strcspn(name, "."), name);
}

void step_text(const struct slow_step *s, char out[STEP_TEXT_SIZE])
{
    char *client = text_quote(s->client, strlen(s->client));

    (void)snprintf(out, STEP_TEXT_SIZE, "a %s of %" PRIu64 " ms (%s%" PRIu64 " ms of CPU time) for %s%s%s", s->steps > 1 ? "turn" : "step",
                   s->elapsed_ns / NS_PER_MS, step_computed(s) ? "" : "blocked or descheduled; ", s->cpu_ns / NS_PER_MS, s->cause,
                   *s->client ? " of client " : "", *s->client ? client : "");
    free(client);
}

/* Writes a pair whose value a user has chosen, such that it cannot end the value or steer a terminal. */
static void put_pair(FILE *f, const char *key, const char *value)
{
    if (!*value)
        return;
    (void)fprintf(f, " %s=\"", key);
    for (size_t left = strlen(value), n; left > 0; value += n, left -= n) {
        n = *value == '"' || *value == '\\' ? 0 : text_printable_char(value, left);
        if (n > 0)
            (void)fwrite(value, 1, n, f);
        else
            (void)fprintf(f, "\\x%02x", (unsigned char)*value), n = 1;
    }
    (void)fputc('"', f);
}

static void log_step(enum log_level level, const char *msg, const struct slow_step *s)
{
    const uint64_t *n = s->work.n;
    char *pairs = NULL;
    size_t len;
    FILE *f = open_memstream(&pairs, &len);

    ASSERT(f);
    (void)fprintf(f, "elapsed_ms=%" PRIu64 " cpu_ms=%" PRIu64 " state=%s", s->elapsed_ns / NS_PER_MS, s->cpu_ns / NS_PER_MS,
                  step_computed(s) ? "computing" : "waiting");
    if (s->steps > 1)
        (void)fprintf(f, " steps=%" PRIu32, s->steps);
    (void)fprintf(f, " work=%" PRIu64 " rows=%" PRIu64 " tombstones=%" PRIu64 " iterators=%" PRIu64 " groups=%" PRIu64 " items=%" PRIu64,
                  work_units(&s->work), n[WORK_ROWS], n[WORK_TOMBSTONES], n[WORK_ITERATORS], n[WORK_GROUPS], n[WORK_ITEMS]);
    put_pair(f, "cause", s->cause);
    put_pair(f, "client", s->client);
    if (s->ino)
        (void)fprintf(f, " ino=%" PRIu64, s->ino);
    put_pair(f, "path", s->path);
    (void)fclose(f);
    LOG_AT(level, "loop", msg, " %s", pairs);
    free(pairs);
}

/* ---- steps and turns ---- */

/* Makes room at the front of the recent slow steps. */
static struct slow_step *recent_insert(struct step_stats *stats)
{
    unsigned victim = STEPS_KEPT - 1, waiting = 0, oldest_waiting = 0;

    for (unsigned i = 0; i < STEPS_KEPT; i++) {
        if (!step_computed(&stats->recent[i])) {
            waiting++;
            oldest_waiting = i;
        }
    }
    if (waiting >= STEPS_KEPT / 2)
        victim = oldest_waiting;
    memmove(stats->recent + 1, stats->recent, victim * sizeof *stats->recent);
    return stats->recent;
}

static void note_slow(const struct slow_step *measured, const struct step_cause *cause)
{
    struct step_stats *stats = &meter.stats;
    uint64_t number = stats->computed + stats->waited + 1;
    struct slow_step *s = recent_insert(stats);
    const char *msg = measured->steps > 1 ? "slow turn" : "slow step";

    *s = *measured;
    s->number = number;
    s->ino = cause->ino;
    step_cause_text(cause, s->cause);
    if (meter.observer && meter.observer->describe)
        meter.observer->describe(meter.observer_arg, cause, s);
    if (step_computed(s)) {
        stats->computed++;
        log_step(LOG_LEVEL_WARN, msg, s);
        return;
    }
    stats->waited++;
    if (s->ended_at - meter.waiting_logged_at < WAITING_LOG_NS && s->elapsed_ns <= meter.waiting_logged_ns)
        return;
    meter.waiting_logged_at = s->ended_at;
    meter.waiting_logged_ns = s->elapsed_ns;
    log_step(LOG_LEVEL_INFO, msg, s);
}

void steps_begin(uint64_t now, const char *task)
{
    if (!sample.at || now - sample.at > SAMPLE_NS) {
        sample.at = now;
        sample.cpu_ns = meter.cpu();
    }
    if (meter.turn.steps == 0)
        meter.turn.began = now;
    meter.in_step = true;
    meter.step_began = meter.part_began = now;
    meter.cause = (struct step_cause){.kind = STEP_TASK, .name = task};
    meter.run = meter.longest = (struct part){.cause = meter.cause};
}

static uint64_t step_cpu_ns(uint64_t now)
{
    uint64_t elapsed = now - meter.step_began, before = sample.cpu_ns;

    if (elapsed <= SAMPLE_NS)
        return elapsed;
    sample.at = now;
    sample.cpu_ns = meter.cpu();
    return MIN(elapsed, sample.cpu_ns - before);
}

void steps_log_excess(const struct work *work)
{
    uint64_t now = meter.now();
    struct slow_step s = {.elapsed_ns = now - meter.step_began, .work = *work};

    part_end(now);
    s.cpu_ns = MIN(s.elapsed_ns, meter.cpu() - sample.cpu_ns);
    s.ino = meter.longest.cause.ino;
    step_cause_text(&meter.longest.cause, s.cause);
    log_step(LOG_LEVEL_INFO, "a step exceeded the work budget", &s);
}

void steps_end(const struct work *work)
{
    uint64_t now = meter.now(), elapsed = now - meter.step_began, cpu = step_cpu_ns(now);
    struct turn *turn = &meter.turn;

    part_end(now);
    meter.in_step = false;
    stats_add(&meter.stats.steps, elapsed);
    if (cpu > meter.stats.longest_step_cpu_ns) {
        meter.stats.longest_step_cpu_ns = cpu;
        step_cause_text(&meter.longest.cause, meter.stats.longest_cause);
    }
    turn->steps++;
    turn->ended = now;
    turn->cpu_ns += cpu;
    stats_merge(&turn->work, work, sizeof *work);
    if (meter.longest.ns >= turn->longest.ns)
        turn->longest = meter.longest;
    if (elapsed < STEP_SLOW_NS)
        return;
    turn->had_slow_step = true;
    note_slow(&(struct slow_step){.ended_at = now, .elapsed_ns = elapsed, .cpu_ns = cpu, .steps = 1, .work = *work}, &meter.longest.cause);
}

void steps_turn_end(void)
{
    const struct turn *t = &meter.turn;

    if (t->steps == 0)
        return;
    stats_add(&meter.stats.turns, t->ended - t->began);
    meter.stats.longest_turn_cpu_ns = MAX(meter.stats.longest_turn_cpu_ns, t->cpu_ns);
    if (t->cpu_ns >= STEP_SLOW_NS && !t->had_slow_step)
        note_slow(&(struct slow_step){.ended_at = t->ended, .elapsed_ns = t->ended - t->began, .cpu_ns = t->cpu_ns, .steps = t->steps,
                                      .work = t->work}, &t->longest.cause);
    meter.turn = (struct turn){0};
}

/* ---- results ---- */

const struct step_stats *steps_stats(void)
{
    return meter.now ? &meter.stats : NULL;
}

const struct slow_step *steps_recent(unsigned i)
{
    return i < STEPS_KEPT && meter.stats.recent[i].number ? &meter.stats.recent[i] : NULL;
}

const struct slow_step *steps_longest_since(uint64_t since)
{
    const struct slow_step *s, *longest = NULL;

    for (unsigned i = 0; (s = steps_recent(i)) && s->ended_at >= since; i++) {
        if (!longest || s->elapsed_ns > longest->elapsed_ns)
            longest = s;
    }
    return longest;
}
