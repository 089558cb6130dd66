/* SPDX-License-Identifier: Apache-2.0 */
/* Tests the workers of the real env, and the payloads that they encrypt and decrypt. ThreadSanitizer repeats it. */
#include <check.h>
#include <string.h>

#include "common/wire/schema.h"
#include "unit/common/link-end.h"

enum { JOBS = 200, PORTS = 3, PAYLOADS = 12 };

static struct job {
    struct env_job job;
    unsigned runs, ends;
} jobs[JOBS];

static struct env *other_env; /* the server's */
static struct net_port *server, *ports[PORTS];
static unsigned received, arrivals[PAYLOADS + 1];

static void setup(void)
{
    link_begin(SECRET_ONE);
    os_env_set_workers(env, 3, JOBS);
    ck_assert_int_eq(os_env_new(&(struct os_env_options){.threads = 1}, &other_env), 0);
    pass_ms = 1;
    received = 0;
    memset(arrivals, 0, sizeof(arrivals));
}

static void teardown(void)
{
    other_env = os_env_free(other_env);
    link_end();
}

static void pass_both(void)
{
    struct env *own = env;

    pass();
    env = other_env;
    pass();
    env = own;
}

static void await_received(unsigned n)
{
    for (unsigned i = 0; i < 5000 && received < n; i++)
        pass_both();
    ck_assert_uint_eq(received, n);
}

static void job_run(struct env_job *j)
{
    container_of(j, struct job, job)->runs++;
}

/* Each job cancels the other of its pair, which may be queued, running or finished. */
static void job_done(struct env_job *j)
{
    struct job *own = container_of(j, struct job, job);

    own->ends++;
    env_work_cancel(env, &jobs[(own - jobs) ^ 1].job);
    received++;
}

START_TEST(cancelled_jobs_never_end)
{
    ck_assert(env_offloads(env, CHUNK_SIZE) && !env_offloads(env, BLOCK_SIZE));
    for (unsigned i = 0; i < JOBS; i++) {
        jobs[i] = (struct job){.job = {.run = job_run, .done = job_done}};
        env_work_submit(env, &jobs[i].job);
    }
    ck_assert(!env_offloads(env, CHUNK_SIZE));
    await_received(JOBS / 2);
    pass();
    ck_assert(env_offloads(env, CHUNK_SIZE));
    for (unsigned i = 0; i < JOBS; i++)
        ck_assert(jobs[i].ends + jobs[i ^ 1].ends == 1 && jobs[i].ends <= jobs[i].runs && jobs[i].runs <= 1);
}
END_TEST

/* The sizes lie on both sides of the threshold for workers. */
static uint32_t size_of(uint8_t n)
{
    return n % 3 ? CHUNK_SIZE / n * 2 : BLOCK_SIZE;
}

static struct buf *payload_of(uint8_t n)
{
    struct buf *whole = buf_new(size_of(n)), *view;

    whole->len = size_of(n);
    memset(whole->data, n, whole->len);
    view = buf_view(whole, 0, whole->len);
    buf_unref(whole);
    return view;
}

static void echo(void *arg TC_UNUSED, uint64_t peer, struct buf *head, struct buf *payload)
{
    (void)env_send(server, peer, buf_ref(head), payload ? buf_copy(payload->data, payload->len) : NULL);
}

static void on_echo(void *arg TC_UNUSED, uint64_t peer TC_UNUSED, struct buf *head, struct buf *payload)
{
    const uint8_t n = head->data[0];

    ck_assert(n <= PAYLOADS && !n == !payload);
    if (n)
        ck_assert(payload->len == size_of(n) && payload->data[0] == n && memcmp(payload->data, payload->data + 1, payload->len - 1) == 0);
    arrivals[n]++;
    received++;
}

static void connect_all(void)
{
    ck_assert_int_eq(env_listen(other_env, "tcp://127.0.0.1:*", echo, NULL, &server), 0);
    for (unsigned i = 0; i < PORTS; i++) {
        ck_assert_int_eq(env_connect(env, os_env_endpoint(server), on_echo, NULL, &ports[i]), 0);
        ck_assert_int_eq(env_send(ports[i], 0, buf_copy("", 1), NULL), 0);
        await_received(i + 1);
    }
    received = 0;
}

static void send_to_all(uint8_t n)
{
    struct buf *payload = payload_of(n);

    for (unsigned i = 0; i < PORTS; i++)
        ck_assert_int_eq(env_send(ports[i], 0, buf_copy(&n, 1), buf_ref(payload)), 0);
    buf_unref(payload);
}

static void close_from(unsigned first)
{
    for (unsigned i = first; i < PORTS; i++)
        env_port_close(ports[i]);
    env_port_close(server);
}

START_TEST(payloads_arrive_once_and_intact)
{
    connect_all();
    for (uint8_t n = PAYLOADS; n > 0; n--)
        send_to_all(n);
    await_received(PORTS * PAYLOADS);
    for (unsigned n = 1; n <= PAYLOADS; n++)
        ck_assert_uint_eq(arrivals[n], PORTS);
    close_from(0);
}
END_TEST

/* The first port has started the encryption for which the others wait. */
START_TEST(closed_port_does_not_affect_others)
{
    connect_all();
    send_to_all(1);
    env_port_close(ports[0]);
    await_received(PORTS - 1);
    for (uint8_t n = PAYLOADS; n > 1; n--)
        ck_assert_int_eq(env_send(ports[1], 0, buf_copy(&n, 1), payload_of(n)), 0);
    pass_both();
    pass_both();
    close_from(1); /* Workers may still be busy. */
}
END_TEST

START_TEST(held_messages_are_sent_or_refused)
{
    unsigned accepted = 0;

    os_env_set_window(env, CHUNK_SIZE);
    ck_assert_int_eq(env_listen(other_env, "tcp://127.0.0.1:*", echo, NULL, &server), 0);
    ck_assert_int_eq(env_connect(env, os_env_endpoint(server), on_echo, NULL, &ports[PORTS - 1]), 0);
    for (uint8_t n = PAYLOADS; n > 0; n--)
        accepted += env_send(ports[PORTS - 1], 0, buf_copy(&n, 1), payload_of(n)) == 0;
    ck_assert(accepted > 1 && accepted < PAYLOADS && !env_has_room(ports[PORTS - 1]));
    await_received(accepted);
    close_from(PORTS - 1);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {cancelled_jobs_never_end, payloads_arrive_once_and_intact, closed_port_does_not_affect_others,
                                  held_messages_are_sent_or_refused};
    Suite *suite = suite_create("os-workers");
    TCase *tc = tcase_create("all");
    SRunner *r;
    int failed;

    tcase_add_checked_fixture(tc, setup, teardown);
    for (size_t i = 0; i < ARRAY_SIZE(tests); i++)
        tcase_add_test(tc, tests[i]);
    suite_add_tcase(suite, tc);
    r = srunner_create(suite);
    srunner_set_fork_status(r, CK_NOFORK); /* ZeroMQ does not survive a fork. */
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed ? 1 : 0;
}
