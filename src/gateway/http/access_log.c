/* SPDX-License-Identifier: Apache-2.0 */
/* Implements access_log.h with two buffers: the loop appends to one while a job writes the other. */
#include "gateway/http/access_log.h"

#include <inttypes.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/log_file.h"

#define DELAY_NS (100 * NS_PER_MS)    /* for which lines are collected before they are written */
#define PENDING_MAX ((size_t)4 << 20) /* beyond this, lines are dropped and counted */

struct access_log {
    struct env *env;
    struct env_queue queue;
    struct env_job job;
    struct env_timer timer;
    struct bytes pending;
    uint64_t dropped;
    bool busy, failing; /* busy: the timer is set or the job is running */

    /* These belong to the job while it runs. */
    struct log_file file;
    struct bytes writing;
    int status;
};

static void run_write(struct env_job *j)
{
    struct access_log *log = container_of(j, struct access_log, job);

    log->status = log_file_append(&log->file, log->writing.data, log->writing.len);
    bytes_fini(&log->writing);
}

static void schedule(struct access_log *log)
{
    log->busy = log->pending.len > 0;
    if (log->busy)
        env_timer_set(log->env, &log->timer, env_now(log->env) + DELAY_NS);
}

static void write_done(struct env_job *j)
{
    struct access_log *log = container_of(j, struct access_log, job);

    if (log->status < 0 && !log->failing)
        LOG_ERR("gateway", "cannot write the access log; requests are served but not recorded", "error=\"%s\"", strerror(-log->status));
    else if (log->status == 0 && log->failing)
        LOG_INFO("gateway", "the access log is being written again");
    if (log->dropped)
        LOG_WARN("gateway", "the disk of the access log is too slow; lines were dropped", "lines=%" PRIu64, log->dropped);
    log->failing = log->status < 0;
    log->dropped = 0;
    schedule(log);
}

static void on_timer(struct env_timer *t)
{
    struct access_log *log = container_of(t, struct access_log, timer);

    log->writing = log->pending;
    log->pending = (struct bytes){0};
    log->job = (struct env_job){.run = run_write, .done = write_done};
    env_job_submit(log->env, &log->queue, &log->job);
}

void access_log_add(struct access_log *log, const struct access *a)
{
    if (log->pending.len > PENDING_MAX) {
        log->dropped++;
        return;
    }
    access_format(a, &log->pending);
    if (!log->busy)
        schedule(log);
}

int access_log_open(struct env *env, const char *path, struct access_log **ret)
{
    struct log_file file;
    int r = log_file_open(&file, path);

    if (r < 0)
        return r;
    *ret = tc_malloc(sizeof **ret);
    **ret = (struct access_log){.env = env, .timer.fn = on_timer, .file = file};
    env_queue_init(env, &(*ret)->queue, true);
    return 0;
}

void access_log_close(struct access_log *log)
{
    if (!log)
        return;
    bytes_add(&log->writing, log->pending.data, log->pending.len);
    if (log->writing.len > 0)
        run_write(&log->job);
    if (log->status < 0)
        LOG_ERR("gateway", "cannot write the last lines of the access log", "error=\"%s\"", strerror(-log->status));
    log_file_close(&log->file);
    bytes_fini(&log->writing);
    bytes_fini(&log->pending);
    free(log);
}
