/* SPDX-License-Identifier: Apache-2.0 */
/* Builds the report of `tercet tradeoffs` (see tradeoffs.h). Each choice_*() function adds the row for one setting. */
#include "admin/tradeoffs.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "admin/mount_rates.h"

#define MEASURE "to collect samples, run `tercet tradeoffs --measure`, which writes and reads a hidden 64 MiB file for up to 5 s"

struct sums {
    const json_t *facts, *leader;
    unsigned n, w, r; /* the replication factor, write quorum and read quorum */
    struct mount_stats mounts;
    double period; /* the seconds that `mounts` covers */
    json_t *choices;
};

/* Adds a row to the report. Takes ownership of the text @said and of @values, which may be NULL. */
static void add(struct sums *s, const char *choice, const char *now, const char *changed_by, const char *measured_by, uint64_t samples,
                double period, char *said, json_t *values)
{
    bool enough = samples >= TRADEOFFS_SAMPLES;
    char *few = tc_asprintf("too few samples: %" PRIu64 " of %u", samples, TRADEOFFS_SAMPLES);

    json_array_append_new(s->choices,
                          json_pack("{s:s,s:s,s:s,s:s,s:I,s:f,s:b,s:s,s:o}", "choice", choice, "now", now, "changed_by", changed_by,
                                    "measured_by", measured_by, "samples", (json_int_t)samples, "period", period, "enough", enough, "said",
                                    enough ? said : few, "values", values && enough ? json_incref(values) : json_array()));
    json_decref(values);
    free(said);
    free(few);
}

static char *ms(double seconds)
{
    return seconds < 0.00995 ? tc_asprintf("%.2f ms", seconds * 1000) : tc_asprintf("%.0f ms", seconds * 1000);
}

/* ---- write quorum ---- */

/* Describes what a write quorum of @w means for safety and availability. */
static char *meaning_of_w(const struct sums *s, unsigned w)
{
    if (2 * w <= s->n)
        return tc_strdup(w == 1 ? "but one disk failure could lose data"
                                : "but without a majority, two writers could miss each other's writes");
    if (w == s->n)
        return tc_strdup(s->n == 1 ? "with no redundancy" : "but writes block while any node is down");
    return tc_asprintf("and writes continue with %u node%s down", s->n - w, plural(s->n - w));
}

/*
 * Clients stop waiting for a replica half a second after the quorum, so the mean may cover only the faster writes. Returns a remark if more
 * than 5% are missing, and otherwise an empty string.
 */
static char *missing(const struct sums *s, unsigned w)
{
    uint64_t n = stats_count(&s->mounts.acks[w - 1]), all = stats_count(&s->mounts.acks[0]);

    if (n == 0 || n * 20 >= all * 19)
        return tc_strdup("");
    return tc_asprintf(" (in %" PRIu64 " of %" PRIu64 " writes; the others lagged the quorum by more than 0.5 s)", n, all);
}

static void choice_w(struct sums *s)
{
    json_t *values = json_array();
    char *said = tc_strdup(""), now[24];

    for (unsigned w = 1; w <= MIN(s->n, (unsigned)MOUNT_ANSWERS); w++) {
        const struct stats_hist *h = &s->mounts.acks[w - 1];
        double mean = mean_seconds_of(h);
        char *meaning = meaning_of_w(s, w), *time = mean < 0 ? tc_strdup("not observed") : ms(mean), *is = tc_asprintf("W = %u", w);
        char *some = missing(s, w);
        char *more = tc_asprintf("%s%s%u replica%s: %s%s, %s", said, *said ? "; " : "", w, plural(w), time, some, meaning);

        if (mean >= 0)
            json_array_append_new(values, json_pack("{s:s,s:f,s:f,s:I}", "is", is, "seconds", mean,
                                                    "p99", (double)stats_quantile(h, 990) / (double)NS_PER_S,
                                                    "samples", (json_int_t)stats_count(h)));
        free(said);
        free(meaning);
        free(some);
        free(time);
        free(is);
        said = more;
    }
    snprintf(now, sizeof now, "W = %u", s->w);
    add(s, "Write quorum", now, "tercet replicas N --write=W", "write_ack_seconds",
        s->w >= 1 && s->w <= MOUNT_ANSWERS ? stats_count(&s->mounts.acks[s->w - 1]) : 0, s->period, said, values);
}

/* ---- read quorum ---- */

static void choice_r(struct sums *s)
{
    double mean = mean_seconds_of(&s->mounts.confirm);
    char now[24], *time = ms(MAX(mean, 0.0));
    char *said = tc_asprintf("a read waits %s for other replicas to confirm that its data is current; R = 1 would avoid that, but requires "
                             "W = %u", time, s->n);

    snprintf(now, sizeof now, "R = %u", s->r);
    add(s, "Read quorum", now, "tercet replicas N --read=R", "read_vote_seconds", stats_count(&s->mounts.confirm),
        s->period, said, json_pack("[{s:s,s:f}]", "is", "R = 1 saves", "seconds", MAX(mean, 0.0)));
    free(time);
}

/* ---- replication factor ---- */

static void choice_n(struct sums *s)
{
    json_t *stores = json_object_get(s->facts, "stores"), *e;
    uint64_t copied = 0, most = 0, used = 0, bytes = json_u64(s->leader, "bytes", 0);
    double speed = 0, period = 0; /* `speed` is in chunks per second, summed over all nodes */
    char now[24], a[16], b[16], *said;
    const char *node;

    json_object_foreach(stores, node, e)
    {
        const json_t *stats = json_object_get(e, "stats");
        double took = (double)json_u64(stats, "copying_ns", 0) / (double)NS_PER_S;

        used += json_u64(e, "used", 0);
        most = MAX(most, json_u64(e, "chunks", 0));
        copied += json_u64(stats, "copied_chunks", 0);
        speed += took > 0 ? (double)json_u64(stats, "copied_chunks", 0) / took : 0;
        period = MAX(period, took);
    }
    said = tc_asprintf("%s of file data uses %s of disk space. At the rate measured, rebuilding the %" PRIu64 " chunks of a failed storage "
                       "node would take %.1f minutes", format_bytes(bytes, a), format_bytes(used, b), most,
                       speed > 0 ? (double)most / speed / 60 : 0.0);
    snprintf(now, sizeof now, "N = %u", s->n);
    add(s, "Replication factor", now, "tercet replicas N", "chunks copied between storage nodes",
        copied, period, said,
        json_pack("[{s:s,s:f},{s:s,s:f}]", "is", "disk bytes per byte of data", "ratio", bytes ? (double)used / (double)bytes : 0.0, "is",
                  "time to rebuild a storage node", "seconds", speed > 0 ? (double)most / speed : 0.0));
}

/* ---- fsync ---- */

static void choice_fsync(struct sums *s)
{
    json_t *stores = json_object_get(s->facts, "stores"), *e;
    const struct stats_hist *acks = s->w >= 1 && s->w <= MOUNT_ANSWERS ? &s->mounts.acks[s->w - 1] : &s->mounts.acks[0];
    double ack = mean_seconds_of(acks), sync, period = s->period;
    struct stats_hist syncs = {0};
    char *whole, *disk;
    const char *node;

    json_object_foreach(stores, node, e)
    {
        struct stats_hist h = facts_hist(json_object_get(json_object_get(e, "stats"), "sync_seconds"));

        stats_merge(&syncs, &h, sizeof h);
    }
    sync = MAX(mean_seconds_of(&syncs), 0.0);
    whole = ms(MAX(ack, 0.0));
    disk = ms(sync);
    add(s, "fsync on storage nodes", "every write is synced", "cannot be turned off, because it protects acknowledged data from a power "
        "loss",
        "write_ack_seconds, sync_seconds", MIN(stats_count(acks), stats_count(&syncs)), period,
        tc_asprintf("a write takes %s, of which %s is spent writing and syncing the journal", whole, disk),
        json_pack("[{s:s,s:f},{s:s,s:f}]", "is", "write latency", "seconds", MAX(ack, 0.0), "is", "journal sync", "seconds", sync));
    free(whole);
    free(disk);
}

/* ---- mount options ---- */

static void choice_locks(struct sums *s)
{
    const struct stats_hist *h = &s->mounts.seconds[MOUNT_KIND_LOCK];
    char *mean = ms(MAX(mean_seconds_of(h), 0.0));

    add(s, "locks=mount", "locks are cluster-wide", "mount option", "mount_op_seconds{op=\"lock\"}", stats_count(h),
        s->period,
        tc_asprintf("acquiring a lock takes %s, including any wait for its holder. With locks=mount, no server is contacted, but a lock "
                    "applies only to that mount", mean),
        json_pack("[{s:s,s:f}]", "is", "lock latency", "seconds", MAX(mean_seconds_of(h), 0.0)));
    free(mean);
}

static void choice_reads(struct sums *s)
{
    const json_t *members = json_object_get(json_object_get(s->facts, "status"), "members"), *e;
    uint64_t all = 0, leader = 0;
    double period = 0, share;
    size_t i;

    json_array_foreach(members, i, e)
    {
        const json_t *status = json_object_get(e, "status"), *stats = json_object_get(status, "stats");
        uint64_t reads = json_u64(json_object_get(stats, "requests"), "read", 0);

        all += reads;
        leader += status == s->leader ? reads : 0;
        period = MAX(period, (double)json_u64(stats, "running_ns", 0) / (double)NS_PER_S);
    }
    share = all ? (double)leader / (double)all : 0;
    add(s, "reads=anywhere", "the leader serves metadata reads", "mount option", "member_requests_total{kind=\"read\"}", all, period,
        tc_asprintf("the leader served %.0f %% of the metadata reads. With reads=anywhere, a mount sends half of its reads to followers, "
                    "and does not cache their results", share * 100),
        json_pack("[{s:s,s:f}]", "is", "the leader's share", "ratio", share));
}

json_t *tradeoffs_json(const json_t *facts, const struct mount_stats *measured, double seconds)
{
    struct sums s = {.facts = facts, .leader = facts_leader(facts), .choices = json_array()};
    bool few = false;
    const json_t *c;
    size_t i;

    s.n = (unsigned)json_u64(s.leader, "n", 0);
    s.w = (unsigned)json_u64(s.leader, "w", 0);
    s.r = (unsigned)json_u64(s.leader, "r", 0);
    s.period = measured ? seconds : (double)json_u64(json_object_get(s.leader, "stats"), "leads_ns", 0) / (double)NS_PER_S;
    if (measured)
        s.mounts = *measured;
    else if (!facts_all_mounts(facts, &s.mounts))
        s.mounts = (struct mount_stats){0};
    if (s.leader) {
        choice_w(&s);
        choice_r(&s);
        choice_n(&s);
        choice_fsync(&s);
        choice_locks(&s);
        choice_reads(&s);
    }
    json_array_foreach(s.choices, i, c)
        few = few || !json_is_true(json_object_get(c, "enough"));
    return json_pack("{s:b,s:o,s:s}", "leader", s.leader != NULL, "choices", s.choices, "cure",
                     !s.leader ? "no metadata leader responds; see `tercet status`" : few && !measured ? MEASURE : "");
}

static char *period_text(double s)
{
    return s < 120 ? tc_asprintf("%.0f s", s) : s < 7200 ? tc_asprintf("%.0f min", s / 60) : tc_asprintf("%.0f h", s / 3600);
}

char *tradeoffs_text(const json_t *doc)
{
    char *text = NULL;
    const json_t *c;
    size_t i, len;
    FILE *f = open_memstream(&text, &len);

    ASSERT(f);
    json_array_foreach(json_object_get(doc, "choices"), i, c)
    {
        char *period = period_text(json_real_value(json_object_get(c, "period")));

        fprintf(f, "%s (%s; %s)\n    %s\n", json_text(c, "choice", ""), json_text(c, "now", ""), json_text(c, "changed_by", ""),
                json_text(c, "said", ""));
        fprintf(f, "    measured: %s, %" PRIu64 " samples in %s\n\n", json_text(c, "measured_by", ""), json_u64(c, "samples", 0), period);
        free(period);
    }
    if (*json_text(doc, "cure", ""))
        fprintf(f, "%s\n", json_text(doc, "cure", ""));
    fclose(f);
    return text;
}
