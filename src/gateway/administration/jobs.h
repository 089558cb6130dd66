/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What may take longer than a client likes to wait. Its request is answered when it ends, or after JOB_PATIENCE_NS with 202 and an
 * address that tells how far it is, and later what became of it. Jobs are in the gateway's memory only.
 *
 *   job_begin() ──► running ──job_end()──► answered, or kept for JOB_KEPT_NS
 */
#pragma once

#include "gateway/http/http.h"

#define JOB_PATIENCE_NS (2 * NS_PER_S)
#define JOB_KEPT_NS (600 * NS_PER_S)
#define JOBS_RUNNING_MAX 32 /* a map of the cluster each, up to 8 MiB ... */
#define JOBS_READERS_MAX 24 /* ... so that whoever is no admin leaves room for one */
#define JOBS_KEPT_MAX 256

struct jobs;
struct job;

struct jobs *jobs_new(struct env *env);
/* Once the env is gone. Accepts NULL. */
void jobs_free(struct jobs *j);
/* No more are begun, and those that can be are stopped. Returns how many still run. */
unsigned jobs_shutdown(struct jobs *j);

/*
 * @x asks for it. @stop(arg): nobody wants to know any more; whoever reads ends soon, whoever only watches what servers do by
 * themselves stops watching. NULL: too many run, and @x has its answer. job_end() must follow, once, not from inside of these.
 */
TC_PRINTF(5, 6) struct job *job_begin(struct jobs *j, struct exchange *x, void (*stop)(void *arg), void *arg, const char *fmt, ...);
/* How far it is. Takes @doc. */
void job_progress(struct job *job, json_t *doc);
/* It has begun in earnest and will take its time: no need to be patient. */
void job_detach(struct job *job);
/* As the request is, or would have been, answered. Takes @doc; @job is gone. */
void job_end(struct job *job, unsigned status, json_t *doc);
/* The same with {error, message, cure}. */
TC_PRINTF(5, 6) void job_failed(struct job *job, unsigned status, const char *error, const char *cure, const char *fmt, ...);

/* Requests: all of them; "/api/v1/jobs/ID", read and stopped. */
void jobs_list(struct jobs *j, struct exchange *x);
void jobs_answer(struct jobs *j, struct exchange *x, const char *id);
void jobs_stop(struct jobs *j, struct exchange *x, const char *id);
