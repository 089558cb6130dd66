/* SPDX-License-Identifier: Apache-2.0 */
/* The gateway's table of background jobs, and the responses that report on them (see jobs.h). */
#include "gateway/administration/jobs.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "common/base/json_any.h"

#define ID_SIZE 17

/* A request that waits for its job. It lives as long as the exchange. */
struct asker {
    struct exchange *x;
    struct job *job; /* NULL once the request has been answered */
};

struct job {
    struct jobs *jobs;
    struct job *next;
    char id[ID_SIZE]; /* random, so that only a client that was given it can access the job */
    char *what;
    uint64_t begun, ended;                /* from env_now(); `ended` is 0 while the job runs */
    uint64_t begun_real, ended_real;
    void (*stop)(void *arg);
    void *arg;
    bool stopped, told; /* `told` means that the request received the result, so it need not be kept */
    struct asker *asker; /* the request, or NULL if it is no longer waiting */
    struct env_timer patience;
    json_t *progress, *result;
    unsigned status;
};

struct jobs {
    struct env *env;
    struct job *list; /* newest first */
    unsigned n, n_running;
    bool leaving;
};

static json_t *time_text(uint64_t ns)
{
    return ns ? json_time(ns) : json_null();
}

static const char *state_of(const struct job *job)
{
    if (!job->ended)
        return "running";
    return job->stopped ? "stopped" : job->status < 400 ? "done" : "failed";
}

/* Returns a new document that describes the job. With @all, it includes the result, which may be large. */
static json_t *job_json(const struct job *job, bool all)
{
    char href[48];
    json_t *o;

    snprintf(href, sizeof href, "/api/v1/jobs/%s", job->id);
    o = json_pack("{s:s, s:s, s:o, s:s, s:o, s:o, s:O?}", "id", job->id, "href", href, "what", json_name(job->what), "state", state_of(job),
                  "begun", time_text(job->begun_real), "ended", time_text(job->ended_real), "progress", job->progress);
    if (job->ended)
        json_object_set_new(o, "status", json_integer((json_int_t)job->status));
    if (all && job->ended)
        json_object_set(o, "result", job->result);
    return o;
}

/* ---- the table ---- */

static void job_free(struct job *job)
{
    json_decref(job->progress);
    json_decref(job->result);
    free(job->what);
    free(job);
}

static void remove_at(struct jobs *j, struct job **at)
{
    struct job *job = *at;

    *at = job->next;
    j->n--;
    job_free(job);
}

/* Drops the finished jobs whose result was delivered or has expired, and the oldest finished ones if the table is full. */
static void sweep(struct jobs *j)
{
    uint64_t now = env_now(j->env);

    for (struct job **at = &j->list; *at;) {
        if ((*at)->ended && ((*at)->told || now - (*at)->ended > JOB_KEPT_NS))
            remove_at(j, at);
        else
            at = &(*at)->next;
    }
    while (j->n >= JOBS_KEPT_MAX) {
        struct job **oldest = NULL;

        for (struct job **at = &j->list; *at; at = &(*at)->next)
            oldest = (*at)->ended ? at : oldest;
        ASSERT(oldest); /* JOBS_RUNNING_MAX is below JOBS_KEPT_MAX. */
        remove_at(j, oldest);
    }
}

static struct job *find(struct jobs *j, const char *id)
{
    struct job *job = j->list;

    while (job && strcmp(job->id, id) != 0)
        job = job->next;
    return job;
}

/* ---- the request that began it ---- */

static void on_over(void *op)
{
    struct asker *a = op;
    struct job *job = a->job;

    free(a);
    if (!job)
        return;
    job->asker = NULL;
    env_timer_cancel(job->jobs->env, &job->patience);
    if (!job->stopped) { /* No one else has been given the job's ID. */
        job->stopped = true;
        job->stop(job->arg);
    }
}

/* Separates the waiting request from the job, and returns it for the caller to answer. */
static struct exchange *release(struct job *job)
{
    struct asker *a = TAKE(job->asker);

    env_timer_cancel(job->jobs->env, &job->patience);
    a->job = NULL;
    return a->x;
}

void job_detach(struct job *job)
{
    char href[48];
    struct exchange *x;

    if (!job->asker)
        return;
    x = release(job);
    snprintf(href, sizeof href, "/api/v1/jobs/%s", job->id);
    exchange_add(x, "Location", href);
    exchange_json(x, 202, job_json(job, true));
}

static void on_patience(struct env_timer *t)
{
    job_detach(container_of(t, struct job, patience));
}

/* ---- starting and ending ---- */

struct job *job_begin(struct jobs *j, struct exchange *x, void (*stop)(void *arg), void *arg, const char *fmt, ...)
{
    static const struct exchange_ops ops = {.over = on_over};
    unsigned max = exchange_user(x)->role == ROLE_ADMIN ? JOBS_RUNNING_MAX : JOBS_READERS_MAX;
    struct job *job;
    va_list ap;

    sweep(j);
    if (j->n_running >= max || j->leaving) {
        exchange_error(x, 503, "too_many_jobs", "wait for a job to finish, or cancel one; GET /api/v1/jobs lists them",
                       "%u jobs are already running",
                       j->n_running);
        return NULL;
    }
    job = tc_calloc(1, sizeof *job);
    *job = (struct job){.jobs = j, .next = j->list, .begun = env_now(j->env), .begun_real = env_realtime(j->env), .stop = stop, .arg = arg,
                        .patience.fn = on_patience};
    snprintf(job->id, sizeof job->id, "%016llx", (unsigned long long)env_random(j->env));
    va_start(ap, fmt);
    if (vasprintf(&job->what, fmt, ap) < 0)
        job->what = tc_strdup("?");
    va_end(ap);
    job->asker = tc_calloc(1, sizeof *job->asker);
    *job->asker = (struct asker){.x = x, .job = job};
    j->list = job;
    j->n++;
    j->n_running++;
    exchange_own(x, &ops, job->asker);
    env_timer_set(j->env, &job->patience, job->begun + JOB_PATIENCE_NS);
    return job;
}

void job_progress(struct job *job, json_t *doc)
{
    json_decref(job->progress);
    job->progress = doc;
}

void job_end(struct job *job, unsigned status, json_t *doc)
{
    struct jobs *j = job->jobs;

    j->n_running--;
    job->ended = env_now(j->env);
    job->ended_real = env_realtime(j->env);
    job->status = status;
    job->result = doc;
    if (job->asker) {
        struct exchange *x = release(job);

        if (status == 503)
            exchange_add(x, "Retry-After", "5");
        exchange_json(x, status, json_incref(doc));
        job->told = true;
    }
}

void job_failed(struct job *job, unsigned status, const char *error, const char *cure, const char *fmt, ...)
{
    char *message = NULL;
    va_list ap;

    va_start(ap, fmt);
    if (vasprintf(&message, fmt, ap) < 0)
        message = NULL;
    va_end(ap);
    job_end(job, status, json_pack("{s:s, s:o, s:s}", "error", error, "message", json_name(message ? message : error), "cure", cure));
    free(message);
}

struct jobs *jobs_new(struct env *env)
{
    struct jobs *j = tc_calloc(1, sizeof *j);

    j->env = env;
    return j;
}

unsigned jobs_shutdown(struct jobs *j)
{
    j->leaving = true;
    for (struct job *job = j->list; job; job = job->next) {
        if (!job->ended && !job->stopped) {
            job->stopped = true;
            job->stop(job->arg);
        }
    }
    return j->n_running;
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
    for (const struct job *job = j->list; job; job = job->next)
        json_array_append_new(list, job_json(job, false));
    exchange_json(x, 200, json_pack("{s:o}", "jobs", list));
}

void jobs_answer(struct jobs *j, struct exchange *x, const char *id)
{
    const struct job *job;

    sweep(j);
    job = find(j, id);
    if (job)
        exchange_json(x, 200, job_json(job, true));
    else
        unknown(x);
}

void jobs_stop(struct jobs *j, struct exchange *x, const char *id)
{
    struct job *job = find(j, id);

    if (!job) {
        unknown(x);
        return;
    }
    if (!job->ended && !job->stopped) {
        job->stopped = true;
        job->stop(job->arg);
    }
    exchange_json(x, 200, job_json(job, true));
}
