/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Background jobs, for administrative requests that may take longer than an HTTP client should wait, such as a drain or a scrub.
 *
 * If a job ends within JOB_PATIENCE_NS, its request gets the result directly. Otherwise the request is answered with 202 and the URL
 * /api/v1/jobs/ID, where the client can follow the progress, cancel the job, and fetch the result for JOB_KEPT_NS after its end. Jobs exist
 * only in the memory of the gateway that started them.
 */
#pragma once

#include "gateway/gateway.h"

#define JOB_PATIENCE_NS (2 * NS_PER_S)
#define JOB_KEPT_NS (600 * NS_PER_S)
#define JOBS_RUNNING_MAX 32 /* each may hold a cluster map of up to 8 MiB */
#define JOBS_READERS_MAX 24 /* the limit for users other than administrators, which leaves capacity for those */
#define JOBS_KEPT_MAX 256

/* A running job, as its function sees it. */
struct job {
    struct gateway *g;
    struct fiber *f;
    void *arg; /* of job_start(); if it points into the caller's stack, it is valid only until the function first waits */
    /*
     * The job was cancelled, its client disconnected before it had an answer, or the gateway is shutting down. The job should then end
     * soon. Work that the servers do on their own is not interrupted.
     */
    bool stopped;
    bool interruptible; /* The function sets this if its fiber is to be cancelled when the job is stopped. */
};

/* Returns the result of job_result() or job_failed(), which is the HTTP status. */
typedef int job_fn(struct job *job);

struct jobs *jobs_new(struct env *env);
/* Call this after the env has been freed. Accepts NULL. */
void jobs_free(struct jobs *j);
/* Refuses new jobs and stops the running ones. With @now, it also cancels the fibers of those that are not `interruptible`. */
void jobs_shutdown(struct jobs *j, bool now);

/*
 * Runs @fn on a fiber, as a job with the description @fmt for the request @x. It answers @x with 503 instead if too many jobs are running
 * or the gateway is shutting down.
 */
TC_PRINTF(5, 6) void job_start(struct gateway *g, struct exchange *x, job_fn *fn, void *arg, const char *fmt, ...);
/* Replaces the job's progress document. Takes ownership of @doc. */
void job_progress(struct job *job, json_t *doc);
/* Answers the request with 202 now, unless it has been answered, because the job is known to take long. */
void job_detach(struct job *job);
/* Takes ownership of @doc as the job's result, and returns @status. Both go to the request if it is still waiting at the end. */
int job_result(struct job *job, int status, json_t *doc);
/* The same with an error document, in which @cure is the suggested action. */
TC_PRINTF(5, 6) int job_failed(struct job *job, int status, const char *error, const char *cure, const char *fmt, ...);
/* The failure of an `interruptible` job that was stopped. */
int job_interrupted(struct job *job);

/* These answer GET /api/v1/jobs, GET /api/v1/jobs/ID and DELETE /api/v1/jobs/ID. */
void jobs_list(struct jobs *j, struct exchange *x);
void jobs_answer(struct jobs *j, struct exchange *x, const char *id);
void jobs_stop(struct jobs *j, struct exchange *x, const char *id);
