/* SPDX-License-Identifier: Apache-2.0 */
/* Computes per-mount rates from successive reports of cumulative counters (see mount_rates.h). */
#include "admin/metrics/mount_rates.h"

#define FORGET_NS (12 * NS_PER_S) /* a rate expires after this time; mounts report every 5 s */

static void take(struct mount_rate *m, const struct mount_facts *told, uint64_t now)
{
    bool first = !m->heard_at;

    if (told->told && (first || told->now.at != m->now.at)) {
        m->seconds = !first && told->now.at > m->now.at ? (double)(told->now.at - m->now.at) / (double)NS_PER_S : 0;
        m->fresh = told->stats;
        stats_subtract(&m->fresh, &m->last, sizeof m->last);
        m->last = told->stats;
        m->now = told->now;
        m->heard_at = now;
    }
    if (m->seconds == 0 || now > m->heard_at + FORGET_NS) {
        m->fresh = (struct mount_stats){0};
        m->seconds = 0;
    }
}

void mount_rates_update(struct mount_rates *f, const struct facts *facts, uint64_t now)
{
    unsigned n;
    struct mount_facts *told = facts_mounts(facts, &n);
    struct mount_rate *mounts = tc_calloc(n + 1, sizeof *mounts);

    for (unsigned i = 0, old = 0; i < n; i++) {
        while (old < f->n && f->mounts[old].session < told[i].session) /* Both arrays are sorted by session. */
            old++;
        if (old < f->n && f->mounts[old].session == told[i].session)
            mounts[i] = f->mounts[old];
        mounts[i].session = told[i].session;
        mounts[i].name = tc_strdup(told[i].name);
        mounts[i].silent = told[i].silent;
        mounts[i].silent_ms = told[i].silent_ms;
        take(&mounts[i], &told[i], now);
    }
    free(told);
    mount_rates_fini(f);
    *f = (struct mount_rates){mounts, n};
}

void mount_rates_fini(struct mount_rates *f)
{
    for (unsigned i = 0; i < f->n; i++)
        free(f->mounts[i].name);
    free(f->mounts);
    *f = (struct mount_rates){0};
}

void rate_sum_add(struct rate_sum *to, const struct mount_rate *m)
{
    const struct mount_stats *s = &m->fresh;

    to->mounts++;
    to->dirty_bytes += m->silent ? 0 : m->now.dirty_bytes;
    if (m->seconds == 0)
        return;
    to->read += (double)s->counters[MOUNT_READ_BYTES] / m->seconds;
    to->written += (double)s->counters[MOUNT_WRITTEN_BYTES] / m->seconds;
    for (unsigned i = 0; i < MOUNT_OP_N; i++) {
        to->ops += (double)s->ops[i] / m->seconds;
        to->errors += (double)s->errors[i] / m->seconds;
    }
    stats_merge(&to->fresh, s, sizeof *s);
}

double mean_seconds_of(const struct stats_hist *h)
{
    uint64_t n = stats_count(h);

    return n ? (double)h->sum / (double)n / (double)NS_PER_S : -1;
}

json_t *rate_latency_json(const struct rate_sum *sum)
{
    json_t *latency = json_object();

    for (unsigned k = 0; k < MOUNT_KIND_N; k++) {
        double mean = mean_seconds_of(&sum->fresh.seconds[k]);

        json_object_set_new(latency, mount_kind_names[k], mean < 0 ? json_null() : json_real(mean));
    }
    return latency;
}
