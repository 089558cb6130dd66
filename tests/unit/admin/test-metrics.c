/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how the servers' reports are turned into metrics and text for operators: labels with user-chosen names, many clients, the rates of
 * clients that report rarely, the descriptions of trade-offs, and a cluster of 64 storage nodes and 64 clients.
 */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "admin/metrics/mount_rates.h"
#include "admin/tradeoffs.h"

/* A mount that has written @written bytes and synced @syncs times, by its own clock at @at seconds. */
static json_t *mount(uint64_t session, const char *name, uint64_t at, uint64_t written, uint64_t syncs)
{
    struct mount_now now = {.at = at * NS_PER_S, .dirty_bytes = 1};
    struct mount_stats s = {0};
    json_t *j;
    char *text;

    s.counters[MOUNT_WRITTEN_BYTES] = written;
    s.ops[MOUNT_OP_FSYNC] = syncs;
    s.seconds[MOUNT_KIND_SYNC] = (struct stats_hist){.n = {0, 0, 0, 0, 0, syncs}, .sum = syncs * 2 * NS_PER_MS};
    text = stats_encode(&s, &now);
    j = json_pack("{s:I,s:s,s:I,s:b,s:s}", "id", (json_int_t)session, "name", name, "silent_ms", (json_int_t)1, "silent", 0, "stats", text);
    free(text);
    return j;
}

/* Takes @mounts. */
static struct facts *facts(json_t *mounts, const struct mount_stats *sum, unsigned n_stores)
{
    struct facts *f = tc_calloc(1, sizeof *f);
    struct report *r = &f->report;
    struct mount_now none = {0};
    char *all = stats_encode(sum, &none);
    json_t *list = json_array();

    report_init(r, &(struct tool_members){0});
    for (unsigned i = 1; i <= n_stores; i++) {
        json_array_append_new(list, json_pack("{s:i,s:s,s:s,s:i,s:i,s:i}", "node", (int)i, "state", "up", "zone", "a\"b\\c\ne", "capacity", 100,
                                              "free", 50, "used", 40));
        *STATUS_APPEND(&r->pool, f->nodes) = (struct node_status){
            .node = i, .used = 40, .chunks = 600, .stats = {.present = true, .copied_chunks = 300, .copying_ns = 60 * NS_PER_S}};
    }
    tool_members_add(&r->m, 1, "tcp://m1:7101");
    r->s = (struct tool_status){.answers = tc_calloc(1, sizeof *r->s.answers), .servers = tc_calloc(1, sizeof *r->s.servers), .n = 1};
    meta_status_parse(json_pack("{s:i,s:s,s:i,s:i,s:i,s:i,s:o,s:{s:o,s:s,s:I}}", "id", 1, "version", "0", "n", 3, "w", 2, "r", 2, "bytes", 40,
                                "stores", list, "stats", "mounts", mounts, "all", all, "leads_ns", (json_int_t)(60 * NS_PER_S)),
                      r->s.servers);
    r->leader = tool_leader(&r->s);
    ck_assert(r->leader->present);
    free(all);
    return f;
}

/* Takes @f. */
static char *text_of(struct facts *f)
{
    struct metrics *m = metrics_new(false);

    metrics_cluster(m, f);
    facts_free(f);
    return metrics_end(m);
}

START_TEST(names)
{
    struct mount_stats none = {0};
    json_t *mounts = json_pack("[o,o,o]", mount(5, "one", 1, 7, 0), mount(9, "one", 1, 8, 0), mount(3, "x\"} 1\ny", 1, 9, 0));
    char *text = text_of(facts(mounts, &none, 1));

    ck_assert_ptr_nonnull(strstr(text, "\ntercet_mount_written_bytes_total{mount=\"one\"} 7\n"));
    ck_assert_ptr_nonnull(strstr(text, "\ntercet_mount_written_bytes_total{mount=\"one #9\"} 8\n"));
    ck_assert_ptr_nonnull(strstr(text, "\ntercet_mount_written_bytes_total{mount=\"x\\\"} 1\\ny\"} 9\n"));
    ck_assert_ptr_nonnull(strstr(text, "\ntercet_store_up{node=\"1\",zone=\"a\\\"b\\\\c\\ne\"} 1\n"));
    free(text);
}
END_TEST

START_TEST(many)
{
    struct mount_stats sum = {.counters = {[MOUNT_WRITTEN_BYTES] = 4711}};
    json_t *mounts = json_array();
    struct timespec from, to;
    char name[32], *text;

    for (unsigned i = 1; i <= METRICS_MOUNTS_MAX; i++) {
        snprintf(name, sizeof name, "m%u", i);
        json_array_append_new(mounts, mount(i, name, 1, i, 5));
    }
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &from);
    text = text_of(facts(json_incref(mounts), &sum, 64));
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &to);
    ck_assert_ptr_nonnull(strstr(text, "bytes_total{mount=\"m64\"} 64\n"));
    ck_assert_ptr_null(strstr(text, "mount=\"all\""));
    printf("# %zu bytes for 64 stores and 64 mounts in %.1f ms\n", strlen(text),
           (double)(to.tv_sec - from.tv_sec) * 1e3 + (double)(to.tv_nsec - from.tv_nsec) / 1e6);
    free(text);
    json_array_append_new(mounts, mount(65, "m65", 1, 1, 5));
    text = text_of(facts(mounts, &sum, 1));
    ck_assert_ptr_nonnull(strstr(text, "\ntercet_mount_written_bytes_total{mount=\"all\"} 4711\n"));
    ck_assert_ptr_nonnull(strstr(text, "\ntercet_mount_dirty_bytes{mount=\"all\"} 65\n"));
    ck_assert_ptr_null(strstr(text, "mount=\"m1\""));
    free(text);
}
END_TEST

static struct rate_sum flow_now(struct mount_rates *f, uint64_t second, json_t *mounts)
{
    struct mount_stats none = {0};
    struct rate_sum sum = {0};
    struct facts *all = facts(mounts, &none, 1);

    mount_rates_update(f, all, second * NS_PER_S);
    facts_free(all);
    for (unsigned i = 0; i < f->n; i++)
        rate_sum_add(&sum, &f->mounts[i]);
    return sum;
}

START_TEST(rates)
{
    struct mount_rates f = {0};
    struct rate_sum s;

    s = flow_now(&f, 1, json_pack("[o]", mount(5, "a", 100, 1000, 10)));
    ck_assert(s.written == 0 && s.mounts == 1); /* one report is no rate */
    s = flow_now(&f, 2, json_pack("[o,o]", mount(5, "a", 105, 1500, 20), mount(2, "b", 7, 50, 0)));
    ck_assert(s.written == 100 && s.ops == 2 && s.mounts == 2); /* by the mount's clock, not by ours */
    ck_assert(mean_seconds_of(&s.fresh.seconds[MOUNT_KIND_SYNC]) == 0.002);
    ck_assert(mean_seconds_of(&s.fresh.seconds[MOUNT_KIND_READ]) < 0);
    s = flow_now(&f, 3, json_pack("[o,o]", mount(5, "a", 105, 1500, 20), mount(2, "b", 8, 60, 0)));
    ck_assert(s.written == 110); /* the first holds until it tells again ... */
    s = flow_now(&f, 30, json_pack("[o]", mount(5, "a", 105, 1500, 20)));
    ck_assert(s.written == 0 && s.mounts == 1); /* ... but not for ever */
    mount_rates_fini(&f);
}
END_TEST

START_TEST(said)
{
    struct mount_stats s = {0};
    struct facts *f;
    char *text;

    for (unsigned i = 0; i < 199; i++) {
        for (unsigned k = 0; k < MOUNT_ANSWERS; k++)
            stats_add(&s.acks[k], (k + 1) * NS_PER_MS);
    }
    f = facts(json_array(), &s, 3);
    text = tradeoffs_text(f, NULL, 0);
    ck_assert_ptr_nonnull(strstr(text, "too few samples: 199 of 200\n    measured: write_ack_seconds, 199 samples in 60 s\n"));
    ck_assert_ptr_nonnull(strstr(text, "--measure"));
    ck_assert_ptr_null(strstr(text, "replicas: 2"));
    /* 300 chunks a minute in each of 3 stores: 600 are done in 40 s */
    ck_assert_ptr_nonnull(strstr(text, "600 chunks of a failed storage node would take 0.7 minutes"));
    free(text);
    for (unsigned k = 0; k < MOUNT_ANSWERS; k++)
        stats_add(&s.acks[k], (k + 1) * NS_PER_MS);
    text = tradeoffs_text(f, &s, 5);
    ck_assert_ptr_nonnull(strstr(text, "1 replica: 1.00 ms, but one disk failure could lose data; 2 replicas: 2.00 ms, "
                                       "and writes continue with 1 node "
                                       "down; 3 replicas: 3.00 ms, but writes block while any node is down\n"));
    ck_assert_ptr_nonnull(strstr(text, "200 samples in 5 s"));
    free(text);
    facts_free(f);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("metrics");
    TCase *t = tcase_create("metrics");
    SRunner *r;

    tcase_add_test(t, names);
    tcase_add_test(t, many);
    tcase_add_test(t, rates);
    tcase_add_test(t, said);
    suite_add_tcase(s, t);
    r = srunner_create(s);
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
