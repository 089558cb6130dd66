/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Manages a storage node's optional fast device, which holds its journal and index (device_pair.h). At startup, the node refuses to
 * continue if that device and the data disk do not belong together. If they match, the journal and the index move to the place that the
 * configuration names. If that fails, a node with data continues with the old place, and a new node does not start.
 *
 * The token that pairs the two devices is renewed at every start and stop (storage_server_stop()), and every 5 s while the journal is being
 * written. A renewal costs two flushes of the data disk, for which no request waits, and a failure stops the node. After startup, only the
 * serial background queue that saves the identity file (server_save_identity()) may use the pair, `halves`.
 *
 * Every 5 s the device is also surveyed for other nodes that share it, and for what this node's replaced data directories have left.
 * server_quarantined() reports the latter together with the node's other quarantined files, and server_clean() deletes both.
 */
#include "common/base/log.h"
#include "common/env/vfs_split.h"
#include "storage/chunks/chunk_gaps.h"
#include "storage/server/server_int.h"

#define RENEW_NS (5 * NS_PER_S)

static void job_run(struct env_job *j)
{
    struct storage_server *s = container_of(j, struct storage_server, fast.job);
    struct fast_device *f = &s->fast;

    f->status = f->running & FAST_RENEW ? server_save_identity(s) : 0;
    f->surveyed = device_pair_survey(&f->halves, f->running & FAST_CLEAN);
}

static void submit(struct storage_server *s, unsigned work)
{
    struct fast_device *f = &s->fast;

    f->wanted |= work;
    if (f->running || !f->wanted)
        return;
    f->running = f->wanted;
    f->wanted = 0;
    s->busy++;
    env_job_submit(s->env, &s->jobs, &f->job);
}

static void job_done(struct env_job *j)
{
    struct storage_server *s = container_of(j, struct storage_server, fast.job);
    struct fast_device *f = &s->fast;

    s->busy--;
    f->running = 0;
    f->replaced = f->surveyed.replaced;
    chunk_store_fast_sharing(s->cs, f->surveyed.others);
    if (f->status < 0)
        server_fatal(s, f->status, f->status == -TC_E_AGAIN ? SERVER_DIR_OTHER : "cannot write to the data disk or the fast device");
    else if (f->stopped && !f->wanted)
        f->stopped(f->stopped_arg);
    else
        submit(s, 0);
}

static void timer_fire(struct env_timer *t)
{
    struct storage_server *s = container_of(t, struct storage_server, fast.timer);
    uint64_t syncs = stats_count(chunk_store_syncs(s->cs));

    submit(s, syncs == s->fast.syncs ? FAST_SURVEY : FAST_RENEW);
    s->fast.syncs = syncs;
    env_timer_set(s->env, t, env_now(s->env) + RENEW_NS);
}

int server_save_identity(struct storage_server *s)
{
    /* A disk may have been mounted since the directories were opened. After a failure it is unknown which token is durable. */
    if (s->fast.save_status == 0)
        s->fast.save_status = server_dir_other(s) ? -TC_E_AGAIN : device_pair_save(&s->fast.halves);
    return s->fast.save_status;
}

/* A node that has data keeps serving it if the move is impossible. A new one must not quietly start without its fast device. */
static int move(struct storage_server *s, const char *wanted)
{
    const char *to = *wanted ? wanted : s->dir, *from = s->fast.halves.half ? s->fast.halves.half : s->dir;
    int refusal = -TC_E_NOENT, r = 0;

    if (!s->empty)
        LOG_INFO("storage", "moving the journal and index", "node=%u to=%s", s->cfg.node, to);
    if (vfs_has_name(s->fast.halves.half ? s->fast.halves.fast_vfs : s->vfs, from, INDEX_SALVAGE_DIR) != 0)
        refusal = -TC_E_BUSY; /* An interrupted salvage needs both indexes. */
    else if (!s->cfg.fast_unmounted)
        r = device_pair_move(&s->fast.halves, wanted, &refusal);
    if (r < 0 || refusal == 0)
        return r;
    LOG_ERR("storage", "cannot move the journal and index; check that the device is mounted and has free space, then restart the node",
            "node=%u to=%s err=%s", s->cfg.node, to, tc_error_name(refusal));
    return s->empty ? refusal : 0;
}

int fast_open(struct storage_server *s)
{
    const char *wanted = s->cfg.fast ? s->cfg.fast : "";
    struct fast_device *f = &s->fast;
    struct device_pair *h = &f->halves;
    char *problem;
    int r;

    *h = (struct device_pair){.data_vfs = s->vfs, .fast_vfs = s->cfg.fast_vfs ? s->cfg.fast_vfs : s->vfs, .dir = s->dir,
                              .file = &s->id_file, .id = s->id};
    if (!*wanted && !h->id.counter)
        return 0;
    h->next_token = env_random(s->env);
    problem = device_pair_problem(h, wanted);
    if (problem) {
        LOG_ERR("storage", "the data directory and the fast device do not match; waiting without changing either",
                "node=%u why=\"%s, and the node resumes. If it is lost, run `tercet node fast %u DIR --rebuild`\"",
                s->cfg.node, problem, s->cfg.node);
        free(problem);
        return -TC_E_STALE;
    }
    r = device_pair_open(h, wanted);
    if (r == 0 && strcmp(wanted, h->id.home.dir) != 0)
        r = move(s, wanted);
    if (r < 0)
        LOG_ERR("storage", "cannot use the fast device", "node=%u dir=%s err=%s", s->cfg.node, h->half ? h->half : wanted,
                tc_error_name(r));
    if (r < 0 || !h->half)
        return r;
    s->env->vfs = f->vfs = vfs_split_new(s->vfs, h->half, h->half_vfs);
    f->job = (struct env_job){.run = job_run, .done = job_done};
    f->timer.fn = timer_fire;
    env_timer_set(s->env, &f->timer, env_now(s->env));
    return 0;
}

void fast_close(struct storage_server *s)
{
    env_timer_cancel(s->env, &s->fast.timer);
    s->env->vfs = s->vfs;
    vfs_split_free(TAKE(s->fast.vfs));
    device_pair_close(&s->fast.halves);
}

bool fast_mismatched(struct storage_server *s)
{
    struct device_pair h = {.data_vfs = s->vfs, .fast_vfs = s->fast.halves.fast_vfs, .dir = s->dir};
    char *problem = s->fast.vfs && identity_peek(s->vfs, s->dir, &h.id) == 0 ? device_pair_problem(&h, h.id.home.dir) : NULL;
    bool mismatched = problem != NULL;

    free(problem);
    return mismatched;
}

void storage_server_stop(struct storage_server *s, void (*stopped)(void *arg), void *arg)
{
    s->fast.stopped = stopped;
    s->fast.stopped_arg = arg;
    if (s->fast.vfs)
        submit(s, FAST_RENEW);
    else
        stopped(arg);
}

struct aside server_quarantined(const struct storage_server *s)
{
    struct aside all = aside_keeper_now(s->aside), salvaged = aside_keeper_now(s->fast.aside);

    all.n += s->fast.replaced.n + salvaged.n;
    all.bytes += s->fast.replaced.bytes + salvaged.bytes;
    all.busy = all.busy || salvaged.busy || ((s->fast.running | s->fast.wanted) & FAST_CLEAN);
    return all;
}

void server_clean(struct storage_server *s)
{
    aside_keeper_clean(s->aside);
    if (s->fast.aside)
        aside_keeper_clean(s->fast.aside);
    if (s->fast.vfs && s->registered) /* Otherwise this store may be the one that was replaced. */
        submit(s, FAST_CLEAN);
}
