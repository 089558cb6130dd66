/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects performance statistics: this metadata server's request counts and latencies, and the counters that clients report to the leader.
 * They are returned by STATUS with `what` set to 2, and the server's own are summarized periodically in the log.
 *
 * The leader keeps each client's last report in memory, and a total over all clients since its term began. Only the increase of each report
 * is added to that total, so it never falls when a client disconnects.
 *
 * While somebody requests these statistics repeatedly, stats_watched() is true, and clients are asked to report more often.
 */
#include "meta/server/server_internal.h"

#define MOUNTS_TOLD_MAX 4096 /* clients that one document lists; the total covers all */
#define WATCHED_NS (3 * NS_PER_S) /* Two requests within this time mean that somebody is watching, so clients report more often. */

void stats_applied(struct meta_server *s, const struct meta_op *op)
{
    if (op && op->proposed_at)
        stats_add(&s->commits, env_now(s->env) - op->proposed_at);
}

void stats_mount(struct meta_server *s, struct meta_session *x, struct wire_str text)
{
    struct lead *l = s->lead;
    struct mount_stats new, old;
    struct mount_now now;

    if (text.n == 0 || stats_decode(text.p, text.n, &new, &now) < 0)
        return; /* There is no report, or its format is that of another version. */
    if (x->stats && stats_decode(x->stats, strlen(x->stats), &old, &now) == 0) {
        stats_subtract(&new, &old, sizeof new);
        stats_merge(&l->mounts, &new, sizeof new);
    }
    free(x->stats);
    x->stats = tc_calloc(1, text.n + 1u);
    memcpy(x->stats, text.p, text.n);
}

bool stats_watched(const struct meta_server *s)
{
    return env_now(s->env) < s->watched_until;
}

static void add_mounts(struct meta_server *s, struct meta_status *d)
{
    struct status_meta_stats *o = &d->stats;
    struct fsm_session f;

    o->has.mounts = true;
    for (struct meta_session *x = s->lead->sessions; x && o->mounts.n < MOUNTS_TOLD_MAX; x = x->hh.next) {
        if (fsm_session(s->fsm, x->lease.id, &f))
            *STATUS_APPEND(&d->pool, o->mounts) = (struct status_client_stats){
                .id = x->lease.id, .name = status_client_name(d, &f), .silent_ms = (env_now(s->env) - x->heard_at) / NS_PER_MS,
                .silent = session_silent(s, x), .stats = x->stats};
    }
    STATUS_SET(o, mounts_total, HASH_COUNT(s->lead->sessions));
    STATUS_SET(o, all, status_keep(&d->pool, stats_encode(&s->lead->mounts, &(struct mount_now){0})));
    STATUS_SET(o, leads_ns, env_now(s->env) - s->lead->began);
}

void stats_status(struct meta_server *s, struct meta_status *d)
{
    uint64_t now = env_now(s->env);

    d->stats = (struct status_meta_stats){.present = true, .requests = {.read = s->n.reads, .mutation = s->n.mutations},
                                          .elections = s->n.elections, .commit_seconds = s->commits,
                                          .sync_seconds = *replica_syncs(s->replica), .running_ns = now - s->started};
    if (s->stats_asked && now - s->stats_asked < WATCHED_NS)
        s->watched_until = now + WATCHED_NS;
    s->stats_asked = now;
    if (s->lead && s->fsm)
        add_mounts(s, d);
}

void stats_tick(struct meta_server *s)
{
    struct summary_values v = {.ops = s->n.reads + s->n.mutations, .errors = s->n.bad, .seconds = s->commits};
    char text[SUMMARY_TEXT_MAX];

    if (summary_due(&s->summary, env_now(s->env)) && summary_text(&s->summary, &v, text))
        LOG_INFO("meta", "summary", "%s", text);
}
