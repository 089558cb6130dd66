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

#include "common/base/json_any.h"

#define MOUNTS_TOLD_MAX 4096 /* clients that one document lists; the total covers all */
#define WATCHED_NS (3 * NS_PER_S) /* Two requests within this time mean that somebody is watching, so clients report more often. */

static json_t *num(uint64_t v)
{
    return json_integer((json_int_t)MIN(v, (uint64_t)INT64_MAX));
}

static json_t *hist(const struct stats_hist *h)
{
    char *text = stats_hist_json(h);
    json_t *j = json_loads(text, 0, NULL);

    free(text);
    return j;
}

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

static void add_mounts(struct meta_server *s, json_t *j)
{
    json_t *list = json_array();
    struct mount_now none = {0};
    struct meta_session *x, *tmp;
    struct fsm_session f;
    char *all;

    HASH_ITER(hh, s->lead->sessions, x, tmp)
    {
        if (json_array_size(list) >= MOUNTS_TOLD_MAX)
            break;
        if (!fsm_session(s->fsm, x->lease.id, &f))
            continue;
        json_array_append_new(list, json_pack("{s:o,s:o,s:o,s:b,s:s}", "id", num(x->lease.id), "name", json_name(f.client ? f.client : ""),
                                              "silent_ms", num((env_now(s->env) - x->heard_at) / NS_PER_MS), "silent",
                                              session_silent(s, x), "stats", x->stats ? x->stats : ""));
    }
    all = stats_encode(&s->lead->mounts, &none);
    json_object_set_new(j, "mounts", list);
    json_object_set_new(j, "mounts_total", num(HASH_COUNT(s->lead->sessions)));
    json_object_set_new(j, "all", json_string(all));
    json_object_set_new(j, "leads_ns", num(env_now(s->env) - s->lead->began));
    free(all);
}

json_t *stats_json(struct meta_server *s)
{
    uint64_t now = env_now(s->env);
    json_t *j = json_pack("{s:{s:o,s:o},s:o,s:o,s:o,s:o}", "requests", "read", num(s->n.reads), "mutation", num(s->n.mutations),
                          "elections", num(s->n.elections), "commit_seconds", hist(&s->commits), "sync_seconds",
                          hist(replica_syncs(s->replica)), "running_ns", num(now - s->started));

    if (s->stats_asked && now - s->stats_asked < WATCHED_NS)
        s->watched_until = now + WATCHED_NS;
    s->stats_asked = now;
    if (s->lead && s->fsm)
        add_mounts(s, j);
    return j;
}

void stats_tick(struct meta_server *s)
{
    struct summary_values v = {.ops = s->n.reads + s->n.mutations, .errors = s->n.bad, .seconds = s->commits};
    char text[SUMMARY_TEXT_MAX];

    if (summary_due(&s->summary, env_now(s->env)) && summary_text(&s->summary, &v, text))
        LOG_INFO("meta", "summary", "%s", text);
}
