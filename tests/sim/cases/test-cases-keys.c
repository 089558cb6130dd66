/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases in which client keys are revoked and renewed at critical moments, such as during a write or a failover (PROTOCOL 12.4). */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/host/takeover_memory.h"
#include "common/wire/map.h"
#include "common/wire/schema.h"
#include "sim/keyring.h"
#include "sim/scene.h"

#define COUNTED 1000000u /* more messages than there are */
#define REQUESTS_MS 5000

static const struct key_info *key_of(struct scene *s, const char *name)
{
    return keyring_find(keyring_list(s->c), name);
}

/* Say it until a member has applied it. A key of the name "reader" may not write. */
static void say(struct scene *s, uint32_t op, const char *name)
{
    struct key_admin_req req = {.op = op, .name = wire_str_of(name), .flags = strcmp(name, "reader") == 0 ? 0 : KEY_WRITE,
                                .plaintext = PLAINTEXT_NEVER};
    uint64_t before = keyring_list(s->c)->version;

    for (unsigned n = 0; n < 100 && keyring_list(s->c)->version == before; n++) {
        cluster_say_key(s->c, &req);
        for (unsigned k = 0; k < 50 && keyring_list(s->c)->version == before; k++)
            scene_run(s, 2);
    }
    ck_assert_uint_gt(keyring_list(s->c)->version, before);
}

static void shows(struct scene *s, unsigned client, const char *name, uint32_t generation)
{
    keyring_show(s->c->clients[client].node, key_of(s, name)->id, generation);
}

/* Two clients began without keys, and have "a" and "b" now. */
static void start_in_plaintext(struct scene *s)
{
    s->keys = true;
    ck_assert(scene_start(s, 2, NULL));
    say(s, KEY_ADD, "a");
    say(s, KEY_ADD, "b");
    shows(s, 0, "a", 1);
    shows(s, 1, "b", 1);
    scene_run(s, 1000);
}

/* Nobody speaks without one. */
static void start(struct scene *s)
{
    start_in_plaintext(s);
    say(s, KEY_PLAINTEXT, "");
}

static void reader(struct actor *a)
{
    struct scene *s = a->arg;

    s->n = 0;
    s->status = read_file(a, LEN);
    for (size_t i = 0; s->status == 0 && i < a->len; i++)
        s->n += a->data[i] == 'a';
    s->ended = true;
}

static void other_reads(struct scene *s)
{
    s->ended = false;
    actor_new(&s->c->clients[1], reader, s);
    ck_assert(scene_wait(s, &s->ended, 30000));
    ck_assert_int_eq(s->status, 0);
    ck_assert_uint_eq(s->n, LEN);
}

/* 'a's that are synced, then 'b's. */
static void writer(struct actor *a)
{
    struct scene *s = a->arg;
    uint8_t data[LEN];

    memset(data, 'b', sizeof data);
    if (make_file(a, LEN) || a_fsync(a, s->f))
        return;
    s->replaced = true;
    while (!s->stale)
        actor_sleep(a, NS_PER_MS);
    s->done = a_write(a, s->f, data, LEN, 0, false) == 0 && a_fsync(a, s->f) == 0;
}

START_TEST(revoked_while_it_writes)
{
    struct scene s = {0};

    start(&s);
    actor_new(&s.c->clients[0], writer, &s);
    ck_assert(scene_wait(&s, &s.replaced, REQUESTS_MS));
    s.holds[0] = (struct hold){MSG_WRITE, WIRE_REQUEST, NULL, 2 * NS_PER_S, COUNTED};
    s.stale = true;
    while (s.holds[0].times == COUNTED)
        scene_run(&s, 5);
    say(&s, KEY_REVOKE, "a");
    scene_run(&s, 5000); /* they have come */
    s.holds[0].times = 0;
    ck_assert_uint_eq(s.done, 0);
    other_reads(&s);
}
END_TEST

/* Names, one after the other: s->done. */
static void maker(struct actor *a)
{
    struct scene *s = a->arg;
    char name[16];

    for (unsigned n = 0; n < 100000 && actor_ready(a); n++) {
        snprintf(name, sizeof name, "m%u", n);
        s->done += a_make(a, tc_client_root(a->cl->tc), name, S_IFREG | 0644, true) == 0;
        actor_sleep(a, 5 * NS_PER_MS);
    }
}

START_TEST(leader_dies_before_the_answer)
{
    struct scene s = {0};
    struct member *m;
    uint64_t done, at;

    start(&s);
    actor_new(&s.c->clients[0], maker, &s);
    scene_run(&s, 500);
    ck_assert_uint_gt(s.done, 0);
    s.holds[0] = (struct hold){MSG_KEY_ADMIN, WIRE_REPLY, NULL, UINT64_MAX, COUNTED};
    say(&s, KEY_REVOKE, "a");
    done = s.done + 1; /* an answer may be on its way */
    at = key_of(&s, "a")->revoked;
    m = cluster_leader(s.c);
    ck_assert_ptr_nonnull(m);
    member_kill(m);
    scene_run(&s, 5000);
    ck_assert_ptr_nonnull(cluster_leader(s.c));
    ck_assert_uint_eq(key_of(&s, "a")->revoked, at);
    s.holds[0].times = 0;
    say(&s, KEY_REVOKE, "a"); /* who had no answer says it again */
    ck_assert_uint_eq(key_of(&s, "a")->revoked, at);
    member_boot(m);
    scene_run(&s, 3000);
    ck_assert_uint_le(s.done, done);
}
END_TEST

START_TEST(old_and_new_are_used)
{
    struct scene s = {0}, other = {0};
    uint64_t done;

    start(&s);
    shows(&s, 1, "a", 1); /* its session was "b"'s: it opens another */
    scene_run(&s, 3000);
    other.c = s.c;
    actor_new(&s.c->clients[0], toucher, &s);
    scene_run(&s, 500);
    say(&s, KEY_RENEW, "a");
    shows(&s, 1, "a", 2);
    actor_new(&s.c->clients[1], maker, &other);
    scene_run(&s, 2000);
    done = other.done;
    ck_assert_uint_gt(done, 10);
    ck_assert(!s.c->actors[0]->done); /* no error */
    say(&s, KEY_FINISH, "a");
    scene_run(&s, 500);
    ck_assert_uint_gt(other.done, done);
    shows(&s, 0, "a", 2); /* its session has waited for that */
    scene_run(&s, 2000);
    ck_assert(!s.c->actors[0]->done);
    ck_assert_uint_lt(sim_now(s.c->s) - s.c->actors[0]->since, NS_PER_S);
}
END_TEST

static void again_reader(struct actor *a)
{
    struct scene *s = a->arg;

    while (!s->c->stopping && a->cl->tc) {
        s->done += a->cl->ready && read_file(a, LEN) == 0;
        actor_sleep(a, 10 * NS_PER_MS);
    }
}

static void synced_writer(struct actor *a)
{
    struct scene *s = a->arg;

    s->replaced = make_file(a, LEN) == 0 && a_fsync(a, s->f) == 0;
}

START_TEST(store_was_down)
{
    struct scene s = {0};
    const struct map *map;
    uint64_t done;

    start(&s);
    actor_new(&s.c->clients[1], synced_writer, &s);
    ck_assert(scene_wait(&s, &s.replaced, REQUESTS_MS));
    actor_new(&s.c->clients[0], again_reader, &s);
    scene_run(&s, 1000);
    ck_assert_uint_gt(s.done, 0);
    store_kill(&s.c->stores[0]);
    say(&s, KEY_REVOKE, "a");
    scene_run(&s, 700); /* The client reads from its cache until its next keepalive, up to 500 ms after the entry. */
    done = s.done;
    store_boot(&s.c->stores[0]);
    scene_run(&s, 2000);
    map = storage_server_map(s.c->stores[0].server);
    ck_assert_ptr_nonnull(map);
    ck_assert_uint_eq(map->keys.list.version, keyring_list(s.c)->version);
    ck_assert_uint_eq(s.done, done);
    other_reads(&s);
}
END_TEST

static void fate_asker(struct actor *a)
{
    struct scene *s = a->arg;

    if (!actor_ready(a))
        return;
    s->status = a_make(a, tc_client_root(a->cl->tc), "f", S_IFREG | 0644, true);
    s->replaced = a_make(a, tc_client_root(a->cl->tc), "g", S_IFREG | 0644, true) == 0;
}

/* Who gets another key is not told what became of a request under the one before; he goes on. */
START_TEST(another_key_and_a_request_under_way)
{
    struct scene s = {0};

    start(&s);
    s.holds[0] = (struct hold){MSG_MAKE, WIRE_REQUEST, NULL, UINT64_MAX, COUNTED};
    s.holds[1] = (struct hold){MSG_SESSION_OPEN, WIRE_REQUEST, NULL, 0, COUNTED};
    actor_new(&s.c->clients[0], fate_asker, &s);
    scene_run(&s, 300);
    say(&s, KEY_REVOKE, "a");
    say(&s, KEY_ADD, "c");
    shows(&s, 0, "c", 1);
    s.holds[0].times = 0;
    for (unsigned n = 0; n < 2000 && !s.replaced && COUNTED - s.holds[1].times < 50; n++)
        scene_run(&s, 5);
    ck_assert(s.replaced);
    ck_assert_int_eq(s.status, -TC_E_FENCED);
    ck_assert_uint_lt(COUNTED - s.holds[1].times, 50);
}
END_TEST

/* Only the leader of before knew whose the sessions are. Without plaintext nobody could claim them any more. */
START_TEST(plaintext_ends_after_an_election)
{
    struct scene s = {0};
    struct member *old;

    start_in_plaintext(&s);
    s.holds[0] = (struct hold){MSG_KEEPALIVE, WIRE_REQUEST, NULL, UINT64_MAX, COUNTED};
    s.holds[1] = (struct hold){MSG_LEASE_LIST, WIRE_REQUEST, NULL, UINT64_MAX, COUNTED};
    old = cluster_leader(s.c);
    member_kill(old);
    scene_run(&s, 1000);
    member_boot(old); /* while it is away, that is reason enough */
    scene_run(&s, 1000);
    ck_assert_ptr_nonnull(cluster_leader(s.c));
    cluster_say_key(s.c, &(struct key_admin_req){.op = KEY_PLAINTEXT, .plaintext = PLAINTEXT_NEVER});
    scene_run(&s, 500);
    ck_assert_uint_eq(keyring_list(s.c)->plaintext, PLAINTEXT_EVERYWHERE);
    s.holds[0].times = s.holds[1].times = 0;
    say(&s, KEY_PLAINTEXT, "");
}
END_TEST

/* A lost writer left 'b's at one store. Who may not write them back shows nothing until the servers have compared the copies. */
static void reader_meets_what_was_left(struct scene *s)
{
    struct client *lost = &s->c->clients[0];

    actor_new(lost, writer, s);
    ck_assert(scene_wait(s, &s->replaced, REQUESTS_MS));
    for (int i = 1; i < 3; i++)
        sim_net_cut(s->c->s, lost->node, s->c->stores[i].node, true);
    s->holds[0] = (struct hold){MSG_RECONCILE, WIRE_REQUEST, NULL, UINT64_MAX, COUNTED};
    s->stale = true;
    scene_run(s, 300);
    client_kill(lost);
    s->holds[1] = (struct hold){MSG_LEASE_GET_READ, WIRE_REQUEST, NULL, 0, COUNTED};
    actor_new(&s->c->clients[1], reader, s);
    ck_assert(!scene_wait(s, &s->ended, 8000));
    ck_assert_uint_lt(COUNTED - s->holds[1].times, 500); /* it does not ask without a pause */
    s->holds[0].times = 0;
    ck_assert(scene_wait(s, &s->ended, 60000));
    ck_assert_int_eq(s->status, 0);
    ck_assert_uint_eq(s->n, 0);
}

static void start_with_reader(struct scene *s)
{
    start(s);
    say(s, KEY_ADD, "reader");
    shows(s, 1, "reader", 1);
    scene_run(s, 3000);
}

START_TEST(may_not_write_back)
{
    struct scene s = {0};

    start_with_reader(&s);
    reader_meets_what_was_left(&s);
}
END_TEST

/* The process that takes a session over has not opened it. */
START_TEST(nor_may_the_next_process)
{
    struct scene s = {0};
    struct client *cl;

    start_with_reader(&s);
    cl = &s.c->clients[1];
    for (int process = 0; process < 2; process++) {
        client_kill(cl);
        ck_assert(cl->keep || takeover_mem_open(-1, &cl->keep) == 0);
        client_boot(cl);
        scene_run(&s, 500);
    }
    reader_meets_what_was_left(&s);
}
END_TEST

/* Its session of before could write: it must not go on with that one. */
START_TEST(from_plaintext_to_a_narrower_key)
{
    struct scene s = {.keys = true};

    ck_assert(scene_start(&s, 2, NULL));
    say(&s, KEY_ADD, "reader");
    shows(&s, 1, "reader", 1);
    scene_run(&s, 3000);
    reader_meets_what_was_left(&s);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {revoked_while_it_writes, leader_dies_before_the_answer, old_and_new_are_used, store_was_down,
                                  another_key_and_a_request_under_way, plaintext_ends_after_an_election, may_not_write_back,
                                  nor_may_the_next_process, from_plaintext_to_a_narrower_key};

    return cases_run("keys", tests, ARRAY_SIZE(tests));
}
