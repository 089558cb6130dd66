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

struct status_storage_stats counts_status(struct storage_server *s)
{
    const struct store_counts *c = &s->stats;

    return (struct status_storage_stats){
        .present = true, .request_seconds = {.read = c->seconds[PACE_READ], .write = c->seconds[PACE_WRITE]},
        .sync_seconds = *chunk_store_syncs(s->cs), .read_bytes = c->bytes[PACE_READ], .written_bytes = c->bytes[PACE_WRITE],
        .copied_chunks = c->copied, .copying_ns = c->copying_ns + (c->copying ? env_now(s->env) - c->copying_since : 0),
        .relayed_bytes = s->relay.forwarded_bytes, .unclaimed_bytes = s->relay.parked_bytes,
    };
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
