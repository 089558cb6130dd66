/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects a storage node's statistics: the latencies and bytes of client reads and writes, and the number of chunks copied by repairs and
 * the time that took. The JSON reply to STORE_STATUS with `what` 2 has these, together with the latencies of syncs and the bytes of relayed
 * writes. The client requests are also summarized in a periodic line in the log.
 */
#include "storage/server/server_int.h"

#include "common/base/log.h"

void counts_served(struct storage_server *s, enum pace_kind kind, uint64_t ns, uint64_t bytes)
{
    stats_add(&s->stats.seconds[kind], ns);
    s->stats.bytes[kind] += bytes;
}

void counts_copy(struct storage_server *s, bool begins, bool copied)
{
    struct store_counts *c = &s->stats;
    uint64_t now = env_now(s->env);

    if (begins) {
        if (c->copying++ == 0)
            c->copying_since = now;
        return;
    }
    c->copied += copied;
    if (--c->copying == 0)
        c->copying_ns += now - c->copying_since;
}

char *counts_json(struct storage_server *s)
{
    const struct store_counts *c = &s->stats;
    uint64_t running = c->copying ? env_now(s->env) - c->copying_since : 0;
    char *read = stats_hist_json(&c->seconds[PACE_READ]), *write = stats_hist_json(&c->seconds[PACE_WRITE]);
    char *sync = stats_hist_json(chunk_store_syncs(s->cs));
    char *json = tc_asprintf("{\"request_seconds\":{\"read\":%s,\"write\":%s},\"sync_seconds\":%s,\"read_bytes\":%llu,"
                             "\"written_bytes\":%llu,\"copied_chunks\":%llu,\"copying_ns\":%llu,"
                             "\"relayed_bytes\":%llu,\"unclaimed_bytes\":%llu}", read, write, sync,
                             (unsigned long long)c->bytes[PACE_READ], (unsigned long long)c->bytes[PACE_WRITE],
                             (unsigned long long)c->copied, (unsigned long long)(c->copying_ns + running),
                             (unsigned long long)s->relay.forwarded_bytes, (unsigned long long)s->relay.parked_bytes);

    free(read);
    free(write);
    free(sync);
    return json;
}

void counts_tick(struct storage_server *s)
{
    const struct store_counts *c = &s->stats;
    struct summary_values v = {.errors = c->errors, .read_bytes = c->bytes[PACE_READ], .written_bytes = c->bytes[PACE_WRITE]};
    char text[SUMMARY_TEXT_MAX];

    if (!summary_due(&s->summary, env_now(s->env)))
        return;
    for (unsigned i = 0; i < PACE_KINDS; i++)
        stats_merge(&v.seconds, &c->seconds[i], sizeof v.seconds);
    v.ops = stats_count(&v.seconds);
    if (summary_text(&s->summary, &v, text))
        LOG_INFO("storage", "summary", "%s", text);
}
