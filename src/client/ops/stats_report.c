/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Publishes the client's operation counters, latencies and amount of unflushed data. They are sent to the leader with a keepalive every
 * five seconds, or every second while someone is watching them, and a summary is logged every 5 minutes. The connection to the metadata
 * servers (link/link.h) calls stats_report() for each keepalive, and frees the result. tc_client_counts() gives the client's owner the same
 * counters.
 */
#include "client/inodes/inodes.h"

#include "client/activity.h"
#include "common/base/log.h"
#include "common/base/steps.h"

#define TELL_NS (5 * NS_PER_S)
#define TELL_WATCHED_NS (900 * NS_PER_MS) /* while someone is watching, which is nearly every second keepalive */

static void summary(struct tc_client *c)
{
    const struct mount_stats *s = &c->counts;
    struct summary_values v = {.read_bytes = s->counters[MOUNT_READ_BYTES], .written_bytes = s->counters[MOUNT_WRITTEN_BYTES]};
    char text[SUMMARY_TEXT_MAX];

    for (unsigned i = 0; i < MOUNT_OP_N; i++) {
        v.ops += s->ops[i];
        v.errors += s->errors[i];
    }
    for (unsigned i = 0; i < MOUNT_KIND_N; i++)
        stats_merge(&v.seconds, &s->seconds[i], sizeof v.seconds);
    if (summary_text(&c->summary, &v, text))
        LOG_INFO("client", "summary", "%s", text);
}

static void add_loop(struct mount_stats *counts, struct mount_now *state)
{
    const struct step_stats *loop = steps_stats();

    if (!loop)
        return;
    counts->steps = loop->steps;
    counts->turns = loop->turns;
    counts->counters[MOUNT_SLOW_COMPUTING] = loop->computed;
    counts->counters[MOUNT_SLOW_WAITING] = loop->waited;
    state->longest_step_cpu_ns = loop->longest_step_cpu_ns;
    state->longest_turn_cpu_ns = loop->longest_turn_cpu_ns;
}

char *stats_report(struct tc_client *c)
{
    uint64_t now = env_now(c->env);
    struct mount_now state = {.at = now, .dirty_bytes = c->dirty_bytes + c->flight_bytes};

    if (summary_due(&c->summary, now))
        summary(c);
    if (c->link.told_at && now < c->link.told_at + (c->link.watched ? TELL_WATCHED_NS : TELL_NS))
        return NULL;
    c->link.told_at = now;
    add_loop(&c->counts, &state);
    return stats_encode(&c->counts, &state);
}

void tc_client_report_activity(struct tc_client *c, struct activity *a)
{
    c->link.activity = a;
}

struct mount_stats *tc_client_counts(struct tc_client *c)
{
    return &c->counts;
}
