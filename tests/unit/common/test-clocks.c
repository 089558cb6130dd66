/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests clock monitoring without a network, on a simulated machine: parsing SNTP packets, choosing the best of several readings, combining
 * the clocks of metadata servers and of time servers, deciding that a clock is wrong, and estimating its drift.
 */
#include <check.h>
#include <string.h>

#include "common/clock/clock_watch.h"
#include "sim/sim.h"

#define MS ((int64_t)NS_PER_MS)
#define S ((int64_t)NS_PER_S)
#define NONCE UINT64_C(0x1122334455667788)

/* ---- packets ---- */

/* An answer of a server whose clock is 2023-11-14 22:13:20.5 UTC, 250 ms later when it sends. */
static void answer(uint8_t p[SNTP_PACKET])
{
    static const uint8_t good[SNTP_PACKET] = {0x24, 1, 6, 0xec, 0, 0, 0x80, 0, 0, 0, 0x40, 0, 'G', 'P', 'S', 0,
                                              [32] = 0xe8, 0xfe, 0x6f, 0x80, 0x80, 0, 0, 0, 0xe8, 0xfe, 0x6f, 0x80, 0xc0, 0, 0, 0};
    uint64_t nonce = NONCE;

    memcpy(p, good, sizeof good);
    memcpy(p + 24, &nonce, sizeof nonce);
}

START_TEST(packet)
{
    struct sntp_answer a = {0};
    uint8_t p[SNTP_PACKET];
    uint64_t nonce = NONCE;

    sntp_ask(p, NONCE);
    ck_assert_uint_eq(p[0], 0x23);
    ck_assert_int_eq(memcmp(p + 40, &nonce, 8), 0);
    answer(p);
    ck_assert_int_eq(sntp_read(p, sizeof p, NONCE, &a), SNTP_GOOD);
    ck_assert_int_eq(a.received, 1700000000 * S + 500 * MS);
    ck_assert_int_eq(a.sent - a.received, 250 * MS);
    ck_assert_uint_eq(a.error, 500 * NS_PER_MS); /* half of the delay to its own source, and its dispersion */
    p[32] = p[40] = 0; /* 2036 has passed */
    ck_assert_int_eq(sntp_read(p, sizeof p, NONCE, &a), SNTP_GOOD);
    ck_assert_int_gt(a.sent, 2085978496 * S);
}
END_TEST

static const struct {
    size_t at;
    const char *bytes;
    size_t n;
    enum sntp_refusal why;
} wrong[] = {
    {0, "\x23", 1, SNTP_FOREIGN},  /* a question */
    {24, "\0", 1, SNTP_FOREIGN},   /* of another question */
    {0, "\xe4", 1, SNTP_UNSYNCED}, /* leap 3 */
    {1, "\x10", 1, SNTP_UNSYNCED}, /* stratum 16 */
    {1, "\0", 1, SNTP_UNSYNCED},   /* stratum 0, and no code that is known */
    {40, "\0\0\0\0\0\0\0\0", 8, SNTP_UNSYNCED},
    {40, "\xe8\xfe\x6f\x70", 4, SNTP_UNSYNCED}, /* sent before it was received */
};

START_TEST(packet_wrong)
{
    struct sntp_answer a = {.sent = 7};
    uint8_t p[SNTP_PACKET];

    answer(p);
    memcpy(p + wrong[_i].at, wrong[_i].bytes, wrong[_i].n);
    ck_assert_int_eq(sntp_read(p, sizeof p, NONCE, &a), wrong[_i].why);
    ck_assert_int_eq(a.sent, 7);
}
END_TEST

START_TEST(packet_kiss)
{
    struct sntp_answer a;
    uint8_t p[SNTP_PACKET];

    answer(p);
    p[1] = 0;
    memcpy(p + 12, "RATE", 4);
    ck_assert_int_eq(sntp_read(p, sizeof p, NONCE, &a), SNTP_SLOWER);
    memcpy(p + 12, "DENY", 4);
    ck_assert_int_eq(sntp_read(p, sizeof p, NONCE, &a), SNTP_AWAY);
    ck_assert_int_eq(sntp_read(p, sizeof p - 1, NONCE, &a), SNTP_FOREIGN);
    ck_assert_int_eq(sntp_read(p, sizeof p, NONCE + 1, &a), SNTP_FOREIGN); /* a kiss by nobody that was asked */
}
END_TEST

/* ---- names ---- */

static const struct {
    const char *list;
    int n;          /* of servers; below 0: refused ... */
    const char *at; /* ... there; else the last one's host */
    unsigned port;
    bool pool;
} lists[] = {
    {"time.example.org", 1, "time.example.org", 123, false},
    {"a, b:1123 ,\t[fd00::1]:5", 3, "[fd00::1]", 5, false},
    {"10.0.0.1,[::1]", 2, "[::1]", 123, false},
    {"2.Debian.POOL.ntp.org", 1, "2.Debian.POOL.ntp.org", 123, true},
    {"pool.ntp.org.", 1, "pool.ntp.org.", 123, true},
    {"whirlpool.ntp.org", 1, "whirlpool.ntp.org", 123, false},
    {"a,b,c,d,e,f,g,h", 8, "h", 123, false},
    {"a,b,c,d,e,f,g,h,i", -1, "i", 0, false},
    {"", -1, "", 0, false},
    {"a,,b", -1, ",b", 0, false},
    {"a b", -1, "a b", 0, false},
    {"a, b:0", -1, "b:0", 0, false},
    {"a:65536", -1, "a:65536", 0, false},
    {"a:", -1, "a:", 0, false},
    {"a:12x", -1, "a:12x", 0, false},
    {"ntp://a", -1, "ntp://a", 0, false},
    {"fd00::1", -1, "fd00::1", 0, false},
    {"-a", -1, "-a", 0, false},
};

START_TEST(names)
{
    struct sntp_server s[SNTP_SERVERS_MAX];
    const char *bad;
    int n = sntp_servers(lists[_i].list, s, &bad);

    if (lists[_i].n < 0) {
        ck_assert_int_eq(n, -TC_E_CONFIG);
        ck_assert_str_eq(bad, lists[_i].at);
        return;
    }
    ck_assert_int_eq(n, lists[_i].n);
    ck_assert_str_eq(s[n - 1].host, lists[_i].at);
    ck_assert_uint_eq(s[n - 1].port, lists[_i].port);
    ck_assert_int_eq(s[n - 1].pool, lists[_i].pool);
}
END_TEST

/* ---- readings ---- */

START_TEST(best_reading)
{
    struct clock_readings c = {0};
    struct clock_reading r, best;

    ck_assert(!clock_reading_best(&c, 1, UINT64_MAX, &best));
    /* Asked at 100 ms, answered at 140; it stood at 1000 s when it was asked, 10 ms later when it answered. */
    r = clock_reading_of(100 * NS_PER_MS, 140 * NS_PER_MS, 1000 * S, 1000 * S + 10 * MS);
    ck_assert_int_eq(r.at, 1000 * S + 5 * MS - 120 * MS);
    ck_assert_uint_eq(r.error, 15 * NS_PER_MS);
    clock_reading_add(&c, &r);
    for (unsigned i = 0; i < 3 * CLOCK_READINGS; i++) {
        r = (struct clock_reading){1000 * S - 115 * MS, 15 * NS_PER_MS + (i != 50) * NS_PER_MS, (i + 1) * NS_PER_S};
        clock_reading_add(&c, &r);
    }
    ck_assert(clock_reading_best(&c, 60 * NS_PER_S, UINT64_MAX, &best));
    ck_assert_uint_eq(best.taken, 51 * NS_PER_S);
    ck_assert_uint_gt(best.error, 15 * NS_PER_MS); /* it has aged */
    ck_assert(!clock_reading_best(&c, 100 * NS_PER_S, 30 * NS_PER_S, &best));
    r = (struct clock_reading){7 * S, 100 * NS_PER_MS, 101 * NS_PER_S}; /* that clock was set: what was before means nothing */
    clock_reading_add(&c, &r);
    ck_assert(clock_reading_best(&c, 101 * NS_PER_S, UINT64_MAX, &best));
    ck_assert_int_eq(best.at, 7 * S);
}
END_TEST

static const struct {
    int ms[5];
    unsigned n, total;
    int most; /* ms; -1: no majority agrees */
} mosts[] = {
    {{0}, 1, 1, 0},
    {{5}, 1, 3, -1},
    {{300000, 0, 10}, 3, 3, 5},
    {{0, 300000, -300000}, 3, 3, -1},
    {{0, 1500}, 2, 3, 750}, /* who of them is right? half of it each */
    {{0, 300000}, 2, 3, -1},
    {{0, 1, 2, 90000, 90001}, 5, 5, 1},
    {{0, 1, 90000, 90001}, 4, 5, -1},
    {{1900, 0, 3800}, 3, 3, 1900},
};

START_TEST(most)
{
    int64_t at[5], is = 0;

    for (unsigned i = 0; i < 5; i++)
        at[i] = mosts[_i].ms[i] * MS;
    ck_assert_int_eq(clock_of_majority(at, mosts[_i].n, mosts[_i].total, &is), mosts[_i].most >= 0);
    ck_assert_int_eq(is, MAX(mosts[_i].most, 0) * MS);
}
END_TEST

/* ---- the watch ---- */

static struct sim *sim;
static struct sim_node *node;
static struct env *env;
static struct clock_watch w;

static void watch_begin(void)
{
    static const struct sntp_server servers[3] = {{"a", 123, false}, {"b", 123, false}, {"c", 1123, false}};

    sim = sim_new(1);
    node = sim_node_new(sim, "m");
    env = sim_node_boot(node);
    sim_run_until(sim, NS_PER_S);
    clock_watch_init(&w, 0);
    clock_watch_name_servers(&w, servers, 3);
    ck_assert_str_eq(w.server[2].name, "c:1123");
}

static void watch_end(void)
{
    clock_watch_fini(&w);
    sim_free(sim);
}

/* A reading of a clock that is @ms ahead of ours. */
static struct clock_reading reading(int64_t ms)
{
    return (struct clock_reading){(int64_t)(env_realtime(env) - env_now(env)) + ms * MS, 20 * NS_PER_MS, env_now(env)};
}

static struct clock_state state(void)
{
    struct clock_state s;

    clock_watch_state(&w, env, &s);
    return s;
}

static void later(uint64_t ns)
{
    sim_run_until(sim, sim_now(sim) + ns);
}

START_TEST(sources)
{
    struct clock_reading r;

    watch_begin();
    clock_watch_look(&w, env);
    ck_assert_uint_eq(state().source, CLOCK_ALONE);
    ck_assert(!state().known && !state().synchronized);
    r = reading(-3);
    clock_watch_group(&w, &r);
    ck_assert_uint_eq(state().source, CLOCK_PEERS);
    ck_assert_int_eq(state().offset, 3 * MS);
    sim_node_set_kernel(node, (struct env_clock){true, 4 * NS_PER_MS});
    later(10 * NS_PER_S);
    clock_watch_look(&w, env);
    ck_assert_uint_eq(state().source, CLOCK_KERNEL);
    ck_assert(state().synchronized && !state().known); /* the leader has been silent for 10 s */
    r = reading(2);
    clock_watch_heard(&w, 0, &r, CLOCK_SERVER_GOOD);
    ck_assert(!clock_watch_round(&w, env));
    ck_assert_uint_eq(state().source, CLOCK_SERVERS);
    ck_assert_int_eq(state().offset, -2 * MS);
    sim_node_set_kernel(node, (struct env_clock){true, 16 * NS_PER_S}); /* nothing sets the clock any more */
    for (unsigned i = 0; i < 3; i++) {
        later(10 * NS_PER_S);
        clock_watch_look(&w, env);
        clock_watch_heard(&w, 0, NULL, CLOCK_SERVER_SILENT);
        clock_watch_round(&w, env);
    }
    ck_assert_uint_eq(state().source, CLOCK_ALONE); /* the logical clock goes on */
    watch_end();
}
END_TEST

static const struct {
    int ms[3]; /* ahead of ours; 99999: silent */
    int offset;
    bool agree;
    enum clock_server_says says[3];
} votes[] = {
    {{5, 6, 7}, -6, true, {CLOCK_SERVER_GOOD, CLOCK_SERVER_GOOD, CLOCK_SERVER_GOOD}},
    {{5, -90000, 7}, -6, true, {CLOCK_SERVER_GOOD, CLOCK_SERVER_DISAGREES, CLOCK_SERVER_GOOD}},
    {{5, 99999, 7}, -6, true, {CLOCK_SERVER_GOOD, CLOCK_SERVER_SILENT, CLOCK_SERVER_GOOD}},
    {{5, 99999, 9000}, 0, false, {CLOCK_SERVER_DISAGREES, CLOCK_SERVER_SILENT, CLOCK_SERVER_DISAGREES}},
    {{0, 5000, 10000}, 0, false, {CLOCK_SERVER_DISAGREES, CLOCK_SERVER_DISAGREES, CLOCK_SERVER_DISAGREES}},
};

START_TEST(liar)
{
    watch_begin();
    for (unsigned i = 0; i < 3; i++) {
        struct clock_reading r = reading(votes[_i].ms[i]);

        clock_watch_heard(&w, i, votes[_i].ms[i] == 99999 ? NULL : &r, CLOCK_SERVER_SILENT);
    }
    clock_watch_round(&w, env);
    ck_assert_int_eq(state().source == CLOCK_SERVERS, votes[_i].agree);
    if (votes[_i].agree)
        ck_assert_int_eq(state().offset, votes[_i].offset * MS);
    for (unsigned i = 0; i < 3; i++) { /* also in the middle of the next round */
        struct clock_reading r = reading(votes[_i].ms[i]);

        ck_assert_int_eq(w.server[i].says, votes[_i].says[i]);
        clock_watch_heard(&w, i, votes[_i].ms[i] == 99999 ? NULL : &r, CLOCK_SERVER_SILENT);
        ck_assert_int_eq(w.server[i].says, votes[_i].says[i]);
    }
    watch_end();
}
END_TEST

/* Three measurements running, beyond warn and the error; and at once no more when the clock was set. */
START_TEST(off)
{
    struct clock_reading r;

    watch_begin();
    for (unsigned i = 0; i < 5; i++) { /* twice off, then right, then twice */
        r = reading(i == 2 ? 0 : 2000);
        clock_watch_group(&w, &r);
        clock_watch_look(&w, env);
        ck_assert(!state().off);
        later(CLOCK_LOOK_NS);
    }
    r = reading(2000);
    clock_watch_group(&w, &r);
    clock_watch_look(&w, env);
    ck_assert(state().off);
    ck_assert_int_eq(state().offset, -2 * S);
    sim_node_set_wall(node, 2 * S);
    ck_assert(!state().off);
    clock_watch_look(&w, env);
    sim_node_set_wall(node, 2 * S + 1010 * MS); /* within warn and error */
    for (unsigned i = 0; i < 5; i++)
        clock_watch_look(&w, env);
    ck_assert(!state().off);
    sim_node_set_wall(node, 0);
    for (unsigned i = 0; i < 3; i++) { /* time servers know better: it is the group that is off */
        r = reading(0);
        clock_watch_heard(&w, 1, &r, CLOCK_SERVER_GOOD);
        ck_assert(!clock_watch_round(&w, env));
        clock_watch_look(&w, env);
    }
    ck_assert(!state().off && state().synchronized);
    for (unsigned i = 0; i < 3; i++) {
        sim_node_set_wall(node, -90 * S);
        ck_assert_int_eq(clock_watch_round(&w, env), i < 2); /* asked again soon */
    }
    ck_assert(state().off && !state().synchronized);
    watch_end();
}
END_TEST

START_TEST(drift)
{
    struct clock_state last = {0};
    struct clock_reading r;

    watch_begin();
    sim_node_set_drift(node, 40); /* ppm too fast */
    for (unsigned i = 0; i < 100; i++) {
        r = (struct clock_reading){(int64_t)(sim_now(sim) - env_now(env)), NS_PER_MS, env_now(env)};
        r.at += ((int64_t)i * 7919 % 11 - 5) * MS / 10; /* as well as it can be measured */
        clock_watch_group(&w, &r);
        last = state();
        ck_assert_int_eq(last.drifts, i >= 8);
        later(16 * NS_PER_S + NS_PER_MS);
    }
    ck_assert_int_gt(last.drift, 38000);
    ck_assert_int_lt(last.drift, 42000);
    r.at += 5 * S; /* another reference: it begins anew */
    r.taken += 17 * NS_PER_S;
    clock_watch_group(&w, &r);
    ck_assert(!state().drifts);
    watch_end();
}
END_TEST

int main(void)
{
    Suite *s = suite_create("clocks");
    TCase *t = tcase_create("clocks");
    SRunner *r;

    suite_add_tcase(s, t);
    tcase_add_test(t, packet);
    tcase_add_loop_test(t, packet_wrong, 0, ARRAY_SIZE(wrong));
    tcase_add_test(t, packet_kiss);
    tcase_add_loop_test(t, names, 0, ARRAY_SIZE(lists));
    tcase_add_test(t, best_reading);
    tcase_add_loop_test(t, most, 0, ARRAY_SIZE(mosts));
    tcase_add_test(t, sources);
    tcase_add_loop_test(t, liar, 0, ARRAY_SIZE(votes));
    tcase_add_test(t, off);
    tcase_add_test(t, drift);
    r = srunner_create(s);
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
