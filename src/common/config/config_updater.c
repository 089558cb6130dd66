/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements config_updater.h. A rewrite that collides with another writer is retried at the next check. After any other failure, the file
 * is left alone until the membership changes again.
 */
#include "common/config/config_updater.h"

#include <string.h>

#include "common/env/resolver.h"

struct config_updater {
    struct env *env;
    const char *path;
    char own[HOST_MAX_BYTES];
    config_group_fn *fn;
    void *arg;
    uint64_t every;
    struct env_timer timer;
    struct env_queue jobs;
    struct env_job job;
    struct config_member seen[CONFIG_METAS_MAX], done[CONFIG_METAS_MAX];
    uint32_t n_seen, n_done;
    bool changed;
    int status;
    char why[600];
};

static bool same(const struct config_member *a, uint32_t n, const struct config_member *b, uint32_t m)
{
    bool equal = n == m;

    for (uint32_t i = 0; equal && i < n; i++)
        equal = a[i].id == b[i].id && strcmp(a[i].endpoint, b[i].endpoint) == 0;
    return equal;
}

static void run(struct env_job *j)
{
    struct config_updater *k = container_of(j, struct config_updater, job);
    char *was = config_text_read(k->path), *text;
    struct config *c = NULL;

    k->changed = false;
    k->status = 0;
    if (was && strstr(was, CONFIG_MANAGED_MARK) && config_parse(was, k->path, &c, k->why, sizeof k->why) == 0) {
        text = config_text_members(tc_strdup(was), c, k->seen, k->n_seen, k->own, NULL);
        k->changed = strcmp(was, text) != 0;
        if (k->changed)
            k->status = config_text_commit(k->path, was, text, k->why, sizeof k->why);
        free(text);
    }
    config_free(c);
    free(was);
}

static void done(struct env_job *j)
{
    struct config_updater *k = container_of(j, struct config_updater, job);

    if (k->changed && k->status == 0)
        LOG_INFO("main", "updated the list of metadata servers in the configuration", "file=%s members=%u", k->path, k->n_seen);
    else if (k->status < 0 && k->status != -TC_E_AGAIN)
        LOG_WARN("main", "cannot update the list of metadata servers in the configuration", "why=\"%s\"", k->why);
    if (k->status != -TC_E_AGAIN) {
        memcpy(k->done, k->seen, sizeof k->done);
        k->n_done = k->n_seen;
    }
    env_timer_set(k->env, &k->timer, env_now(k->env) + k->every);
}

static void look(struct env_timer *t)
{
    struct config_updater *k = container_of(t, struct config_updater, timer);
    struct config_member now[CONFIG_METAS_MAX] = {0};
    uint32_t n = k->fn(k->arg, now);
    bool settled = n && same(now, n, k->seen, k->n_seen);

    memcpy(k->seen, now, sizeof now);
    k->n_seen = n;
    if (settled && !same(now, n, k->done, k->n_done))
        env_job_submit(k->env, &k->jobs, &k->job);
    else
        env_timer_set(k->env, t, env_now(k->env) + k->every);
}

struct config_updater *config_updater_new(struct env *env, const char *path, const char *own, config_group_fn *fn, void *arg,
                                          uint64_t every_ns)
{
    struct config_updater *k = tc_calloc(1, sizeof *k);
    const char *port;

    *k = (struct config_updater){.env = env, .path = path, .fn = fn, .arg = arg, .every = every_ns, .timer.fn = look,
                                 .job = {.run = run, .done = done}};
    if (endpoint_split(own, k->own, &port) < 0)
        k->own[0] = 0;
    env_queue_init(env, &k->jobs, true);
    env_timer_set(env, &k->timer, env_now(env) + k->every);
    return k;
}

void config_updater_free(struct config_updater *k)
{
    env_timer_cancel(k->env, &k->timer);
    free(k);
}
