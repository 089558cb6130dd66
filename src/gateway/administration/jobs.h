/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Background jobs, for administrative requests that may take longer than an HTTP client should wait, such as a drain or a scrub.
 *
 * If a job ends within JOB_PATIENCE_NS, its request gets the result directly. Otherwise the request is answered with 202 and the URL
 * /api/v1/jobs/ID, where the client can follow the progress, cancel the job, and fetch the result for JOB_KEPT_NS after its end. Jobs exist
 * only in the memory of the gateway that started them.
 */
#pragma once

#include "gateway/http/http.h"

#define JOB_PATIENCE_NS (2 * NS_PER_S)
#define JOB_KEPT_NS (600 * NS_PER_S)
#define JOBS_RUNNING_MAX 32 /* each may hold a cluster map of up to 8 MiB */
#define JOBS_READERS_MAX 24 /* the limit for users other than administrators, which leaves capacity for those */
#define JOBS_KEPT_MAX 256

struct jobs;
struct job;

struct jobs *jobs_new(struct env *env);
/* Call this after the env has been freed. Accepts NULL. */
void jobs_free(struct jobs *j);
/* Refuses new jobs and asks the running ones to stop. Returns how many are still running. */
unsigned jobs_shutdown(struct jobs *j);

/*
 * Starts a job for the request @x, with the description @fmt. Returns NULL, after answering @x with 503, if too many jobs are running or
 * the gateway is shutting down. Otherwise the caller must call job_end() or job_failed() exactly once, but not from inside @stop.
 *
 * @stop(arg) is called if the job is cancelled, the client disconnects before it has an answer, or the gateway shuts down. The job should
 * then end soon. Work that the servers do on their own is not interrupted.
 */
TC_PRINTF(5, 6) struct job *job_begin(struct jobs *j, struct exchange *x, void (*stop)(void *arg), void *arg, const char *fmt, ...);
/* Replaces the job's progress document. Takes ownership of @doc. */
void job_progress(struct job *job, json_t *doc);
/* Answers the request with 202 now, unless it has been answered, because the job is known to take long. */
void job_detach(struct job *job);
/*
 * Ends the job with an HTTP status and a result, which go to the request if it is still waiting. Takes ownership of @doc, and invalidates
 * @job.
 */
void job_end(struct job *job, unsigned status, json_t *doc);
/* Ends the job with an error document, in which @cure is the suggested action. */
TC_PRINTF(5, 6) void job_failed(struct job *job, unsigned status, const char *error, const char *cure, const char *fmt, ...);

/* These answer GET /api/v1/jobs, GET /api/v1/jobs/ID and DELETE /api/v1/jobs/ID. */
void jobs_list(struct jobs *j, struct exchange *x);
void jobs_answer(struct jobs *j, struct exchange *x, const char *id);
void jobs_stop(struct jobs *j, struct exchange *x, const char *id);
