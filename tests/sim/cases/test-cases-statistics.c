/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for activity statistics in a whole cluster. Every daemon and client that was active logs a summary once in five minutes,
 * and the clients' counters reach the leader, and also its successor.
 */
#include <stdio.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/stats.h"
#include "meta/server/server.h"
#include "sim/scene.h"

static unsigned lines[3];

static void count_line(void *arg, const char *line)
{
    static const char *const from[] = {"mod=meta ", "mod=storage ", "mod=client "};

    (void)arg;
    for (unsigned i = 0; i < ARRAY_SIZE(from) && strstr(line, "msg=\"summary\" ops="); i++)
        lines[i] += strstr(line, from[i]) != NULL;
}

static void writer(struct actor *a)
{
    struct scene *s = a->arg;

    s->written = make_file(a, LEN) == 0 && a_fsync(a, s->f) == 0;
}

START_TEST(summary)
{
    struct scene s = {0};
    const uint64_t off[RULE_LAYERS] = {0};

    ck_assert_ptr_nonnull(scene_start(&s, 1, off));
    log_set_sink(count_line, NULL);
    actor_new(&s.c->clients[0], writer, &s);
    ck_assert(scene_wait(&s, &s.written, 10000));
    scene_run(&s, 302000);
    ck_assert_uint_eq(lines[0], 1); /* the member that leads */
    ck_assert_uint_eq(lines[1], 3);
    ck_assert_uint_eq(lines[2], 1);
    scene_run(&s, 302000);
    ck_assert_uint_eq(lines[1] + lines[2], 4); /* nothing was done since */
    log_set_sink(NULL, NULL);
}
END_TEST

/* Bytes that the mounts which the leader knows have written; -1: nobody leads, or no mount has told yet. */
static int64_t written(struct scene *s)
{
    struct member *m = cluster_leader(s->c);
    char *json = m ? meta_server_stats_json(m->server) : NULL, *text = json ? strstr(json, "\"stats\":\"") : NULL;
    struct mount_stats stats;
    struct mount_now now;
    int64_t n = -1;

    if (text && text[9] != '"' && stats_decode(text + 9, strcspn(text + 9, "\""), &stats, &now) == 0)
        n = (int64_t)stats.counters[MOUNT_WRITTEN_BYTES];
    free(json);
    return n;
}

START_TEST(told)
{
    struct scene s = {0};
    const uint64_t off[RULE_LAYERS] = {0};
    struct member *leader;

    ck_assert_ptr_nonnull(scene_start(&s, 1, off));
    actor_new(&s.c->clients[0], writer, &s);
    ck_assert(scene_wait(&s, &s.written, 10000));
    for (unsigned i = 0; i < 12 && written(&s) != LEN; i++)
        scene_run(&s, 500);
    ck_assert_int_eq(written(&s), LEN);
    leader = cluster_leader(s.c);
    member_kill(leader);
    for (unsigned i = 0; i < 12 && written(&s) != LEN; i++)
        scene_run(&s, 500);
    ck_assert_ptr_ne(cluster_leader(s.c), leader);
    ck_assert_int_eq(written(&s), LEN);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {summary, told};

    return cases_run("counts", tests, ARRAY_SIZE(tests));
}
