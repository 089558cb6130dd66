/* SPDX-License-Identifier: Apache-2.0 */
/* Builds the report of `tercet tradeoffs` (see tradeoffs.h). Each choice_*() function adds the row for one setting. */
#include "admin/tradeoffs.h"

#include <inttypes.h>

#include "admin/metrics/mount_rates.h"

#define MEASURE "to collect samples, run `tercet tradeoffs --measure`, which writes and reads a hidden 64 MiB file for up to 5 s"

#define VALUE(F) F(ALWAYS, text, is) F(OPTIONAL, real, seconds) F(OPTIONAL, real, p99) F(OPTIONAL, u64, samples) F(OPTIONAL, real, ratio)
STATUS_DECLARE(tradeoff_value, VALUE)

#define CHOICE(F) \
    F(ALWAYS, text, choice) F(ALWAYS, text, now) F(ALWAYS, text, changed_by) F(ALWAYS, text, measured_by) F(ALWAYS, u64, samples) \
    F(ALWAYS, real, period) F(ALWAYS, flag, enough) F(ALWAYS, text, said) F(ALWAYS, list, values, tradeoff_value)
STATUS_DECLARE(tradeoff, CHOICE)

struct sums {
    const struct facts *facts;
    unsigned n, w, r; /* the replication factor, write quorum and read quorum */
    struct mount_stats mounts;
    double period; /* the seconds that `mounts` covers */
    struct tradeoff_list choices;
    const char *cure;
    struct status_pool pool;
};

#define TEXT(s, ...) status_format(&(s)->pool, __VA_ARGS__)

/* Adds a row to the report, without its figures if it has too few samples. */
static void add(struct sums *s, struct tradeoff c)
{
    c.enough = c.samples >= TRADEOFFS_SAMPLES;
    if (!c.enough) {
        c.said = TEXT(s, "too few samples: %" PRIu64 " of %u", c.samples, TRADEOFFS_SAMPLES);
        c.values.n = 0;
        s->cure = MEASURE;
    }
    *STATUS_APPEND(&s->pool, s->choices) = c;
}

static struct tradeoff_value *add_seconds(struct sums *s, struct tradeoff *c, const char *is, double seconds)
{
    struct tradeoff_value *v = STATUS_APPEND(&s->pool, c->values);

    *v = (struct tradeoff_value){.is = is, .seconds = seconds, .has.seconds = true};
    return v;
}

static void add_ratio(struct sums *s, struct tradeoff *c, const char *is, double ratio)
{
    *STATUS_APPEND(&s->pool, c->values) = (struct tradeoff_value){.is = is, .ratio = ratio, .has.ratio = true};
}

static const char *ms(struct sums *s, double seconds)
{
    return TEXT(s, "%.*f ms", seconds < 0.00995 ? 2 : 0, seconds * 1000);
}

static double mean_of(const struct stats_hist *h)
{
    return MAX(mean_seconds_of(h), 0.0);
}

/* ---- quorums ---- */

/* Describes what a write quorum of @w means for safety and availability. */
static const char *meaning_of_w(struct sums *s, unsigned w)
{
    if (2 * w <= s->n)
        return w == 1 ? "but one disk failure could lose data" : "but without a majority, two writers could miss each other's writes";
    if (w == s->n)
        return s->n == 1 ? "with no redundancy" : "but writes block while any node is down";
    return TEXT(s, "and writes continue with %u node%s down", s->n - w, plural(s->n - w));
}

/*
 * Clients stop waiting for a replica half a second after the quorum, so the mean may cover only the faster writes. Returns a remark if more
 * than 5% are missing, and otherwise an empty string.
 */
static const char *missing(struct sums *s, unsigned w)
{
    uint64_t n = stats_count(&s->mounts.acks[w - 1]), all = stats_count(&s->mounts.acks[0]);

    if (n == 0 || n * 20 >= all * 19)
        return "";
    return TEXT(s, " (in %" PRIu64 " of %" PRIu64 " writes; the others lagged the quorum by more than 0.5 s)", n, all);
}

static void choice_w(struct sums *s)
{
    struct tradeoff c = {.choice = "Write quorum", .now = TEXT(s, "W = %u", s->w), .changed_by = "tercet replicas N --write=W",
                         .measured_by = "write_ack_seconds", .period = s->period, .said = ""};

    for (unsigned w = 1; w <= MIN(s->n, (unsigned)MOUNT_ANSWERS); w++) {
        const struct stats_hist *h = &s->mounts.acks[w - 1];
        struct tradeoff_value *v;

        c.said = TEXT(s, "%s%s%u replica%s: %s%s, %s", c.said, w > 1 ? "; " : "", w, plural(w),
                      stats_count(h) ? ms(s, mean_of(h)) : "not observed", missing(s, w), meaning_of_w(s, w));
        c.samples = w == s->w ? stats_count(h) : c.samples;
        if (!stats_count(h))
            continue;
        v = add_seconds(s, &c, TEXT(s, "W = %u", w), mean_of(h));
        STATUS_SET(v, p99, (double)stats_quantile(h, 990) / (double)NS_PER_S);
        v->samples = stats_count(h);
    }
    add(s, c);
}

static void choice_r(struct sums *s)
{
    struct tradeoff c = {.choice = "Read quorum", .now = TEXT(s, "R = %u", s->r), .changed_by = "tercet replicas N --read=R",
                         .measured_by = "read_vote_seconds", .samples = stats_count(&s->mounts.confirm), .period = s->period};
    double mean = mean_of(&s->mounts.confirm);

    c.said = TEXT(s, "a read waits %s for other replicas to confirm that its data is current; R = 1 would avoid that, but requires W = %u",
                  ms(s, mean), s->n);
    add_seconds(s, &c, "R = 1 saves", mean);
    add(s, c);
}

/* ---- storage nodes ---- */

static void choice_n(struct sums *s)
{
    struct tradeoff c = {.choice = "Replication factor", .now = TEXT(s, "N = %u", s->n), .changed_by = "tercet replicas N",
                         .measured_by = "chunks copied between storage nodes"};
    uint64_t most = 0, used = 0, bytes = s->facts->report.leader->bytes;
    double speed = 0, rebuild; /* `speed` is in chunks per second, summed over all nodes */
    char a[16], b[16];

    STATUS_FOREACH(n, s->facts->nodes) {
        double took = (double)n->stats.copying_ns / (double)NS_PER_S;

        used += n->used;
        most = MAX(most, n->chunks);
        speed += took > 0 ? (double)n->stats.copied_chunks / took : 0;
        c.samples += n->stats.copied_chunks;
        c.period = MAX(c.period, took);
    }
    rebuild = speed > 0 ? (double)most / speed : 0;
    c.said = TEXT(s, "%s of file data uses %s of disk space. At the rate measured, rebuilding the %" PRIu64 " chunks of a failed storage "
                  "node would take %.1f minutes", format_bytes(bytes, a), format_bytes(used, b), most, rebuild / 60);
    if (s->facts->report.leader->layouts.n)
        c.said = TEXT(s, "%s, and its fragments longer. The redundancy of striped data also depends on its class", c.said);
    add_ratio(s, &c, "disk bytes per byte of data", bytes ? (double)used / (double)bytes : 0);
    add_seconds(s, &c, "time to rebuild a storage node", rebuild);
    add(s, c);
}

static void choice_fsync(struct sums *s)
{
    struct tradeoff c = {.choice = "fsync on storage nodes", .now = "every write is synced",
                         .changed_by = "cannot be turned off, because it protects acknowledged data from a power loss",
                         .measured_by = "write_ack_seconds, sync_seconds", .period = s->period};
    const struct stats_hist *acks = s->w >= 1 && s->w <= MOUNT_ANSWERS ? &s->mounts.acks[s->w - 1] : &s->mounts.acks[0];
    struct stats_hist syncs = {0};

    STATUS_FOREACH(n, s->facts->nodes)
        stats_merge(&syncs, &n->stats.sync_seconds, sizeof syncs);
    c.samples = MIN(stats_count(acks), stats_count(&syncs));
    c.said = TEXT(s, "a write takes %s, of which %s is spent writing and syncing the journal", ms(s, mean_of(acks)),
                  ms(s, mean_of(&syncs)));
    add_seconds(s, &c, "write latency", mean_of(acks));
    add_seconds(s, &c, "journal sync", mean_of(&syncs));
    add(s, c);
}

/* ---- mount options ---- */

static void choice_locks(struct sums *s)
{
    const struct stats_hist *h = &s->mounts.seconds[MOUNT_KIND_LOCK];
    struct tradeoff c = {.choice = "locks=mount", .now = "locks are cluster-wide", .changed_by = "mount option",
                         .measured_by = "mount_op_seconds{op=\"lock\"}", .samples = stats_count(h), .period = s->period};

    c.said = TEXT(s, "acquiring a lock takes %s, including any wait for its holder. With locks=mount, no server is contacted, but a lock "
                  "applies only to that mount", ms(s, mean_of(h)));
    add_seconds(s, &c, "lock latency", mean_of(h));
    add(s, c);
}

static void choice_reads(struct sums *s)
{
    struct tradeoff c = {.choice = "reads=anywhere", .now = "the leader serves metadata reads", .changed_by = "mount option",
                         .measured_by = "member_requests_total{kind=\"read\"}"};
    const struct report *r = &s->facts->report;
    double share;

    for (const struct meta_status *d = r->s.servers; d < r->s.servers + r->s.n; d++) {
        c.samples += d->stats.requests.read;
        c.period = MAX(c.period, (double)d->stats.running_ns / (double)NS_PER_S);
    }
    share = c.samples ? (double)r->leader->stats.requests.read / (double)c.samples : 0;
    c.said = TEXT(s, "the leader served %.0f %% of the metadata reads. With reads=anywhere, a mount sends half of its reads to followers, "
                  "and does not cache their results", share * 100);
    add_ratio(s, &c, "the leader's share", share);
    add(s, c);
}

/* ---- the report ---- */

static void sums_init(struct sums *s, const struct facts *facts, const struct mount_stats *measured, double seconds)
{
    const struct meta_status *leader = facts->report.leader;

    *s = (struct sums){.facts = facts, .n = leader->n, .w = leader->w, .r = leader->r, .cure = ""};
    s->period = measured ? seconds : (double)leader->stats.leads_ns / (double)NS_PER_S;
    if (measured)
        s->mounts = *measured;
    else
        (void)facts_all_mounts(facts, &s->mounts);
    if (!leader->present) {
        s->cure = "no metadata leader responds; see `tercet status`";
        return;
    }
    choice_w(s);
    choice_r(s);
    choice_n(s);
    choice_fsync(s);
    choice_locks(s);
    choice_reads(s);
    if (measured)
        s->cure = "";
}

json_t *tradeoffs_json(const struct facts *facts, const struct mount_stats *measured, double seconds)
{
    struct sums s;
    json_t *doc;

    sums_init(&s, facts, measured, seconds);
    doc = json_pack("{s:b,s:o,s:s}", "leader", facts->report.leader->present, "choices",
                    status_write_list(tradeoff_schema(), s.choices.items, s.choices.n), "cure", s.cure);
    status_pool_fini(&s.pool);
    return doc;
}

static const char *period_text(struct sums *s, double t)
{
    return t < 120 ? TEXT(s, "%.0f s", t) : t < 7200 ? TEXT(s, "%.0f min", t / 60) : TEXT(s, "%.0f h", t / 3600);
}

char *tradeoffs_text(const struct facts *facts, const struct mount_stats *measured, double seconds)
{
    const char *rows = "";
    struct sums s;
    char *text;

    sums_init(&s, facts, measured, seconds);
    STATUS_FOREACH(c, s.choices)
        rows = TEXT(&s, "%s%s (%s; %s)\n    %s\n    measured: %s, %" PRIu64 " samples in %s\n\n", rows, c->choice, c->now, c->changed_by,
                    c->said, c->measured_by, c->samples, period_text(&s, c->period));
    text = tc_asprintf("%s%s%s", rows, s.cure, *s.cure ? "\n" : "");
    status_pool_fini(&s.pool);
    return text;
}
