/* SPDX-License-Identifier: Apache-2.0 */
/* The gateway's table of background jobs, and the responses that report on them (see jobs.h). */
#include "gateway/administration/jobs.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "common/base/json_any.h"

#define ID_SIZE 17

struct entry {
    struct job job;
    job_fn *fn;
    struct entry *next;
    char id[ID_SIZE]; /* random, so that only a client that was given it can access the job */
    char *what;
    uint64_t ended; /* from env_now(); 0 while the job runs */
    uint64_t begun_real, ended_real;
    bool told;              /* The request received the result, so it need not be kept. */
    struct exchange *asker; /* the request, or NULL if it is no longer waiting */
    struct env_timer patience;
    json_t *progress, *result;
    unsigned status;
};

struct jobs {
    struct env *env;
    struct entry *list; /* newest first */
    unsigned n, n_running;
    bool leaving;
};

static json_t *time_text(uint64_t ns)
{
    return ns ? json_time(ns) : json_null();
}

static const char *state_of(const struct entry *e)
{
    if (!e->ended)
        return "running";
    return e->job.stopped ? "stopped" : e->status < 400 ? "done" : "failed";
}

/* Returns a new document that describes the job. With @all, it includes the result, which may be large. */
static json_t *job_json(const struct entry *e, bool all)
{
    char href[48];
    json_t *o;

    snprintf(href, sizeof href, "/api/v1/jobs/%s", e->id);
    o = json_pack("{s:s, s:s, s:o, s:s, s:o, s:o, s:O?}", "id", e->id, "href", href, "what", json_name(e->what), "state", state_of(e),
                  "begun", time_text(e->begun_real), "ended", time_text(e->ended_real), "progress", e->progress);
    if (e->ended)
        json_object_set_new(o, "status", json_integer((json_int_t)e->status));
    if (all && e->ended)
        json_object_set(o, "result", e->result);
    return o;
}

/* ---- the table ---- */

static void job_free(struct entry *e)
{
    json_decref(e->progress);
    json_decref(e->result);
    free(e->what);
    free(e);
}

static void remove_at(struct jobs *j, struct entry **at)
{
    struct entry *e = *at;

    *at = e->next;
    j->n--;
    job_free(e);
}

/* Drops the finished jobs whose result was delivered or has expired, and the oldest finished ones if the table is full. */
static void sweep(struct jobs *j)
{
    uint64_t now = env_now(j->env);

    for (struct entry **at = &j->list; *at;) {
        if ((*at)->ended && ((*at)->told || now - (*at)->ended > JOB_KEPT_NS))
            remove_at(j, at);
        else
            at = &(*at)->next;
    }
    while (j->n >= JOBS_KEPT_MAX) {
        struct entry **oldest = NULL;

        for (struct entry **at = &j->list; *at; at = &(*at)->next)
            oldest = (*at)->ended ? at : oldest;
        ASSERT(oldest); /* JOBS_RUNNING_MAX is below JOBS_KEPT_MAX. */
        remove_at(j, oldest);
    }
}

static struct entry *find(struct jobs *j, const char *id)
{
    struct entry *e = j->list;

    while (e && strcmp(e->id, id) != 0)
        e = e->next;
    return e;
}

/* ---- the request that began it ---- */

static void stop(struct entry *e)
{
    if (e->ended || e->job.stopped)
        return;
    e->job.stopped = true;
    if (e->job.interruptible)
        fiber_cancel(e->job.f);
}

/* Separates the waiting request from the job, and returns it. */
static struct exchange *release(struct entry *e)
{
    env_timer_cancel(e->job.g->env, &e->patience);
    exchange_own(e->asker, NULL, NULL);
    return TAKE(e->asker);
}

static void on_over(void *e)
{
    (void)release(e);
    stop(e); /* No one else has been given the job's ID. */
}

void job_detach(struct job *job)
{
    struct entry *e = container_of(job, struct entry, job);
    char href[48];

    if (!e->asker)
        return;
    snprintf(href, sizeof href, "/api/v1/jobs/%s", e->id);
    exchange_add(e->asker, "Location", href);
    exchange_json(release(e), 202, job_json(e, true));
}

static void on_patience(struct env_timer *t)
{
    job_detach(&container_of(t, struct entry, patience)->job);
}

/* ---- starting and ending ---- */

static void end(struct entry *e, int status)
{
    struct jobs *j = e->job.g->jobs;

    ASSERT(e->result && status >= 200);
    j->n_running--;
    e->ended = env_now(j->env);
    e->ended_real = env_realtime(j->env);
    e->status = (unsigned)status;
    e->told = e->asker != NULL;
    if (e->asker && status == 503)
        exchange_add(e->asker, "Retry-After", "5");
    if (e->asker)
        exchange_json(release(e), e->status, json_incref(e->result));
}

static int run(struct fiber *f, void *arg)
{
    struct entry *e = arg;

    e->job.f = f;
    end(e, e->fn(&e->job));
    return 0;
}

void job_start(struct gateway *g, struct exchange *x, job_fn *fn, void *arg, const char *fmt, ...)
{
    static const struct exchange_ops ops = {.over = on_over};
    unsigned max = exchange_user(x)->role == ROLE_ADMIN ? JOBS_RUNNING_MAX : JOBS_READERS_MAX;
    struct jobs *j = g->jobs;
    struct entry *e;
    va_list ap;

    sweep(j);
    if (j->n_running >= max || j->leaving) {
        exchange_error(x, 503, "too_many_jobs", "wait for a job to finish, or cancel one; GET /api/v1/jobs lists them",
                       "%u jobs are already running",
                       j->n_running);
        return;
    }
    e = tc_calloc(1, sizeof *e);
    *e = (struct entry){.job = {.g = g, .arg = arg}, .fn = fn, .next = j->list, .begun_real = env_realtime(j->env), .asker = x,
                        .patience.fn = on_patience};
    snprintf(e->id, sizeof e->id, "%016llx", (unsigned long long)env_random(j->env));
    va_start(ap, fmt);
    if (vasprintf(&e->what, fmt, ap) < 0)
        e->what = tc_strdup("?");
    va_end(ap);
    j->list = e;
    j->n++;
    j->n_running++;
    exchange_own(x, &ops, e);
    env_timer_set(j->env, &e->patience, env_now(j->env) + JOB_PATIENCE_NS);
    if (pathfs_start(&g->files.fs, run, e) < 0)
        end(e, job_failed(&e->job, 503, "unavailable", "try again", "the gateway is out of memory"));
}

void job_progress(struct job *job, json_t *doc)
{
    struct entry *e = container_of(job, struct entry, job);

    json_decref(e->progress);
    e->progress = doc;
}

int job_result(struct job *job, int status, json_t *doc)
{
    container_of(job, struct entry, job)->result = doc;
    return status;
}

int job_failed(struct job *job, int status, const char *error, const char *cure, const char *fmt, ...)
{
    char *message = NULL;
    va_list ap;

    va_start(ap, fmt);
    if (vasprintf(&message, fmt, ap) < 0)
        message = NULL;
    va_end(ap);
    job_result(job, status, json_pack("{s:s, s:o, s:s}", "error", error, "message", json_name(message ? message : error), "cure", cure));
    free(message);
    return status;
}

int job_interrupted(struct job *job)
{
    return job_failed(job, 409, "stopped", "repeat the request", "the job was cancelled before it finished");
}

struct jobs *jobs_new(struct env *env)
{
    struct jobs *j = tc_calloc(1, sizeof *j);

    j->env = env;
    return j;
}

void jobs_shutdown(struct jobs *j, bool now)
{
    j->leaving = true;
    for (struct entry *e = j->list; e; e = e->next) {
        stop(e);
        if (now && !e->ended)
            fiber_cancel(e->job.f);
    }
}

void jobs_free(struct jobs *j)
{
    while (j && j->list)
        remove_at(j, &j->list);
    free(j);
}

/* ---- requests ---- */

static void unknown(struct exchange *x)
{
    exchange_error(x, 404, "no_job", "check GET /api/v1/nodes or /api/v1/members for the outcome",
                   "unknown job; a job is known only to the gateway that started it, and is forgotten 10 minutes "
                   "after it finishes or when that gateway restarts");
}

void jobs_list(struct jobs *j, struct exchange *x)
{
    json_t *list = json_array();

    sweep(j);
    for (const struct entry *e = j->list; e; e = e->next)
        json_array_append_new(list, job_json(e, false));
    exchange_json(x, 200, json_pack("{s:o}", "jobs", list));
}

void jobs_answer(struct jobs *j, struct exchange *x, const char *id)
{
    const struct entry *e;

    sweep(j);
    e = find(j, id);
    if (e)
        exchange_json(x, 200, job_json(e, true));
    else
        unknown(x);
}

void jobs_stop(struct jobs *j, struct exchange *x, const char *id)
{
    struct entry *e = find(j, id);

    if (!e) {
        unknown(x);
        return;
    }
    stop(e);
    exchange_json(x, 200, job_json(e, true));
}
