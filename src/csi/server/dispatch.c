/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A job is a call or a run of a background function:
 *
 *   WAITING ──a child is available──► RUNNING ──the handler returns──► answered
 *      │                                 └──the child dies──► DYING ──its process group is empty──► UNAVAILABLE
 *      └──cancelled──► dropped
 *
 * A job holds its lock from its arrival until it is freed, and counts toward the limit on children even after its client has gone. A
 * process that waits for FUSE may survive SIGKILL and still complete its system call, so nothing is released merely because it was killed.
 *
 * An interrupted or refused call gets UNAVAILABLE, because Kubernetes takes most other codes to mean that the call had no effect.
 */
#include "csi/server/dispatch.h"

#include <errno.h>
#include <inttypes.h>
#include <malloc.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#include <utlist.h>

#include "common/base/log.h"
#include "common/base/text.h"
#include "common/host/helpers.h"
#include "csi/request.h"
#include "csi/server/call_internal.h"

#define SERVICES_MAX 4
#define NEVER UINT64_MAX
#define STOPPING "the driver is stopping; try again later"

struct service_state {
    const struct service *service;
    bool background_runs;
    uint64_t background_due_ns;
};

struct job {
    struct job *prev, *next;
    enum { WAITING, RUNNING, DYING } state;
    struct service_state *owner;
    const struct method *method; /* NULL for a background job */
    struct grpc_stream *stream;  /* NULL if no client waits for the answer */
    struct grpc_message message;
    char *lock;
    uint64_t arrived_ns, deadline_ns;
    struct call *call;
    pid_t pid; /* also the ID of its process group */
};

static struct service_state services[SERVICES_MAX];
static size_t n_services;
static struct job *jobs; /* in the order of arrival */
static bool draining;
static void (*forget_connections)(void);

void dispatch_init(void (*forget)(void))
{
    forget_connections = forget;
}

void dispatch_add_service(const struct service *service)
{
    ASSERT(n_services < SERVICES_MAX);
    services[n_services++] = (struct service_state){.service = service};
}

static struct service_state *service_of(const struct method *method)
{
    for (size_t i = 0; i < n_services; i++) {
        for (const struct method *m = services[i].service->methods; m->path; m++) {
            if (m == method)
                return &services[i];
        }
    }
    ASSERT(!"the method belongs to a service");
}

/* ---- answers ---- */

/* Replaces whatever could disturb a terminal, and the characters in @also, with \xNN. It truncates between two characters. */
static const char *escape(const char *text, const char *also, char out[static GRPC_STATUS_MAX])
{
    size_t len = strlen(text), used = 0;

    for (size_t i = 0; i < len && used + 4 < GRPC_STATUS_MAX;) {
        size_t n = strchr(also, text[i]) ? 0 : text_printable_char(text + i, len - i);

        memcpy(out + used, text + i, n);
        used += n ? n : (size_t)snprintf(out + used, 5, "\\x%02x", (unsigned char)text[i]);
        i += n ? n : 1;
    }
    out[used] = '\0';
    return out;
}

/* Successful calls are logged only if they took a lock and are not routine, which leaves out the periodic ones. */
static void log_outcome(const struct job *job, enum grpc_code code, const char *error)
{
    const char *name = job->method ? strrchr(job->method->path, '/') + 1 : "background";
    uint64_t ms = (monotonic_ns() - job->arrived_ns) / NS_PER_MS;
    char subject[GRPC_STATUS_MAX], why[GRPC_STATUS_MAX];

    (void)escape(job->lock ? job->lock : "", "\"\\", subject);
    if (code != GRPC_OK)
        LOG_WARN("csi", "call failed", "method=%s subject=\"%s\" ms=%" PRIu64 " code=%d error=\"%s\"", name, subject, ms, (int)code,
                 escape(error, "\"\\", why));
    else if (job->lock && !job->call->is_routine)
        LOG_INFO("csi", "call succeeded", "method=%s subject=\"%s\" ms=%" PRIu64, name, subject, ms);
}

static void answer_error(struct job *job, enum grpc_code code, const char *error)
{
    char escaped[GRPC_STATUS_MAX];

    log_outcome(job, code, error);
    if (job->stream)
        grpc_stream_fail(TAKE(job->stream), code, escape(error, "", escaped));
}

static void job_destroy(struct job *job)
{
    grpc_message_free(&job->message);
    call_free(job->call);
    free(job->lock);
    free(job);
}

static void job_free(struct job *job)
{
    struct service_state *owner = job->owner;
    unsigned period_s = owner->service->background_period_s;

    if (!job->method) {
        owner->background_runs = false;
        if (period_s)
            owner->background_due_ns = MIN(owner->background_due_ns, monotonic_ns() + period_s * NS_PER_S);
    }
    if (job->call && job->call->wakes_background)
        owner->background_due_ns = 0;
    DL_DELETE(jobs, job);
    job_destroy(job);
}

static void refuse(struct job *job, enum grpc_code code, const char *error)
{
    answer_error(job, code, error);
    job_free(job);
}

/* Passes on what the handler has answered, and frees the job. */
static void finish(struct job *job)
{
    const struct call *call = job->call;

    if (job->method && !call->answered) {
        answer_error(job, GRPC_INTERNAL, "the handler returned without an answer");
    } else if (call->code != GRPC_OK) {
        answer_error(job, call->code, call->error);
    } else {
        log_outcome(job, GRPC_OK, "");
        if (job->stream)
            grpc_stream_reply(TAKE(job->stream), call->response, call->response_len);
    }
    job_free(job);
}

/* ---- admission ---- */

static struct job *job_new(struct service_state *owner, const struct method *method)
{
    struct job *job = tc_malloc(sizeof *job);

    *job = (struct job){.owner = owner, .method = method, .arrived_ns = monotonic_ns(), .deadline_ns = NEVER};
    DL_APPEND(jobs, job);
    return job;
}

/* Allocates the call and decodes its request, if it has one. On failure it answers and frees the job. */
static bool prepare(struct job *job, ProtobufCMessage **request)
{
    job->call = call_new();
    if (!job->call) {
        refuse(job, GRPC_UNAVAILABLE, "the driver is out of memory; try again later");
        return false;
    }
    *request = job->method ? request_decode(job->call, job->method->request, job->message.data, job->message.len) : NULL;
    if (job->method && !*request) {
        finish(job);
        return false;
    }
    return true;
}

/* Leaves the newest job in the queue, unless its lock is taken or the queue is full. */
static void admit(struct job *job)
{
    unsigned waiting = 0, same_method = 0;

    for (const struct job *other = jobs; other != job; other = other->next) {
        if (job->lock && other->lock && other->owner == job->owner && strcmp(other->lock, job->lock) == 0) {
            refuse(job, GRPC_ABORTED, "another operation on the same volume or snapshot is in progress; try again later");
            return;
        }
        waiting += other->state == WAITING;
        same_method += other->method == job->method;
    }
    if (draining)
        refuse(job, GRPC_UNAVAILABLE, STOPPING);
    else if (waiting >= WAITING_CALLS_MAX && same_method >= METHOD_CHILDREN_MAX)
        refuse(job, GRPC_UNAVAILABLE, "too many calls are waiting; check that the Tercet cluster is available");
}

void dispatch_request(struct grpc_stream *stream, const void *target, struct grpc_message message, uint64_t timeout_ns)
{
    const struct method *method = target;
    struct job *job = job_new(service_of(method), method);
    ProtobufCMessage *request;

    job->stream = stream;
    job->message = message;
    job->deadline_ns = job->arrived_ns + MIN(timeout_ns, NEVER - job->arrived_ns);
    grpc_stream_hold(stream, job);
    if (!prepare(job, &request))
        return;
    if (method->immediate) {
        (void)method->handle(job->call, request);
        finish(job);
    } else {
        /* A waiting call keeps only its encoded request, whose size is accounted for. */
        job->lock = method->lock ? method->lock(request) : NULL;
        call_free(TAKE(job->call));
        admit(job);
    }
    protobuf_c_message_free_unpacked(request, NULL);
}

void dispatch_cancel(void *holder)
{
    struct job *job = holder;

    job->stream = NULL;
    if (job->state == WAITING)
        job_free(job);
    else if (job->state == RUNNING && !job->lock)
        (void)kill(-job->pid, SIGKILL);
}

/* ---- children ---- */

/* As the server's memory changes, a blocked child would come to own a complete copy of its old state. */
static void forget_server(const struct job *own)
{
    forget_connections();
    for (struct job *job = jobs, *following; job; job = following) {
        following = job->next;
        grpc_message_free(&job->message);
        if (job != own)
            job_destroy(job);
    }
    jobs = NULL;
    (void)malloc_trim(0);
}

static TC_NORETURN void run_child(const struct job *job, const ProtobufCMessage *request)
{
    sigset_t none;

    (void)setpgid(0, 0);
    closefrom(STDERR_FILENO + 1); /* A blocked child must not keep the sockets open. */
    forget_server(job);
    (void)sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, NULL);
    (void)(job->method ? job->method->handle(job->call, request) : job->owner->service->background(job->call));
    job->call->returned = true;
    _exit(EXIT_SUCCESS);
}

static void start(struct job *job)
{
    ProtobufCMessage *request;

    if (!prepare(job, &request))
        return;
    job->pid = call_fork();
    if (job->pid == 0)
        run_child(job, request);
    if (job->pid < 0) {
        (void)call_fail(job->call, GRPC_UNAVAILABLE, "the driver cannot start a process: %s", strerror(errno));
        finish(job);
    } else {
        (void)setpgid(job->pid, job->pid); /* Both processes do this, because either may run first. */
        job->state = RUNNING;
    }
    protobuf_c_message_free_unpacked(request, NULL);
}

static bool may_start(const struct job *job)
{
    unsigned children = 0;

    /* The calls of one method start in order, so its children are all earlier in the list. */
    for (const struct job *other = jobs; other != job && children < METHOD_CHILDREN_MAX; other = other->next)
        children += other->method == job->method;
    return children < METHOD_CHILDREN_MAX;
}

/* The server is a subreaper, so this also collects what its children have left behind. */
static void reap(void)
{
    for (siginfo_t info = {0}; waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT) == 0 && info.si_pid; info.si_pid = 0) {
        struct job *job = jobs;

        while (job && (job->state != RUNNING || job->pid != info.si_pid))
            job = job->next;
        if (job)
            (void)kill(-job->pid, SIGKILL); /* The zombie still reserves the ID of the group. */
        (void)waitpid(info.si_pid, NULL, 0);
        if (!job)
            continue;
        if (job->call->returned) {
            finish(job);
            continue;
        }
        (void)call_fail(job->call, GRPC_UNAVAILABLE, "the operation was interrupted, because its process %s %d; try again",
                        info.si_code == CLD_EXITED ? "exited with status" : "was killed by signal", info.si_status);
        job->state = DYING;
    }
}

static uint64_t run_background_jobs(uint64_t now)
{
    uint64_t next = NEVER;

    for (struct service_state *s = services; s < services + n_services && !draining; s++) {
        if (s->service->background && !s->background_runs && s->background_due_ns <= now) {
            s->background_runs = true;
            s->background_due_ns = NEVER;
            start(job_new(s, NULL));
        }
        if (s->service->background && !s->background_runs)
            next = MIN(next, s->background_due_ns);
    }
    return next;
}

uint64_t dispatch_run(void)
{
    uint64_t now = monotonic_ns(), next = NEVER;
    struct job *job, *following;

    reap();
    DL_FOREACH_SAFE(jobs, job, following) {
        if (job->state == DYING && kill(-job->pid, 0) < 0) {
            finish(job);
        } else if (job->stream && job->deadline_ns <= now) {
            answer_error(job, GRPC_DEADLINE_EXCEEDED, "the deadline passed before the operation had ended");
            dispatch_cancel(job);
        } else {
            next = MIN(next, job->stream ? job->deadline_ns : NEVER);
            if (job->state == DYING) /* No signal arrives if the last process of the group has a different parent. */
                next = MIN(next, now + NS_PER_S);
            if (job->state == WAITING && may_start(job))
                start(job);
        }
    }
    return MIN(next, run_background_jobs(now));
}

bool dispatch_drain(void)
{
    struct job *job, *following;

    draining = true;
    DL_FOREACH_SAFE(jobs, job, following) {
        if (job->state == WAITING)
            refuse(job, GRPC_UNAVAILABLE, STOPPING);
        else if (job->state == RUNNING && !job->method)
            (void)kill(-job->pid, SIGKILL);
    }
    return jobs != NULL;
}

void dispatch_fini(void)
{
    while (jobs) {
        if (jobs->state == RUNNING)
            (void)kill(-jobs->pid, SIGKILL);
        refuse(jobs, GRPC_UNAVAILABLE, STOPPING);
    }
}
