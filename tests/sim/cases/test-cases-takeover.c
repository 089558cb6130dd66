/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for the takeover of a client (FUSE.md 7). Client 0 is killed at a critical moment, and a new process must continue from
 * its takeover state without losing or repeating an operation.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "client/writeback/writeback.h"
#include "common/host/takeover_memory.h"
#include "common/wire/schema.h"
#include "meta/fsm/fsm.h"
#include "sim/scene.h"

static struct {
    uint64_t request, number, mtime, ino;
    size_t len;
    int status;
} it;

static void begin(struct scene *s, unsigned clients)
{
    memset(&it, 0, sizeof(it));
    ck_assert(scene_start(s, clients, NULL));
    client_kill(&s->c->clients[0]);
    ck_assert_int_eq(takeover_mem_open(-1, &s->c->clients[0].keep), 0);
    client_boot(&s->c->clients[0]);
    scene_run(s, 500);
}

static void another_process(struct scene *s)
{
    client_kill(&s->c->clients[0]);
    client_boot(&s->c->clients[0]);
}

/* A request of the caller's, as the kernel would have sent it. */
static void request_comes(struct scene *s)
{
    struct takeover_mem *k = s->c->clients[0].keep;
    void *r = takeover_mem_alloc(k, 100);

    takeover_mem_add_kind(r, RECORD_REQUEST);
    it.request = takeover_mem_id(k, r);
}

/* Old content that is synced; new content of @it.len bytes that is not, in odd pieces. */
static void writer(struct actor *a)
{
    struct scene *s = a->arg;
    static uint8_t data[1 << 17];
    size_t at = 0, n = 1000;

    memset(data, 'o', sizeof(data));
    if (!actor_ready(a) || a_make(a, tc_client_root(a->cl->tc), "f", S_IFREG | 0644, true))
        return;
    s->ino = a->ino;
    if (a_open(a, s->ino, TC_OPEN_READ | TC_OPEN_WRITE, &s->f) || a_write(a, s->f, data, it.len / 2, 0, false) || a_fsync(a, s->f))
        return;
    it.number = tc_file_number(a->cl->tc, s->f, 0);
    memset(data, 'a', sizeof(data));
    for (; at < it.len; at += n, n = n * 3 % 60000 + 1) {
        if (a_write(a, s->f, data, MIN(n, it.len - at), at, false))
            return;
    }
    if (a_getattr(a, s->ino))
        return;
    it.mtime = a->mtime;
    s->written = true;
}

/* Is the file it.len bytes of 'a', of the same time? */
static void looker(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *f = NULL;

    s->status = -1;
    if (actor_ready(a) && a_getattr(a, s->ino) == 0 && a->size == it.len && a->mtime == it.mtime &&
        a_open(a, s->ino, TC_OPEN_READ, &f) == 0 && a_read(a, f, 0, it.len) == 0 && a->len == it.len) {
        s->status = 0;
        for (size_t i = 0; i < it.len; i++)
            s->status |= a->data[i] != 'a';
    }
    s->stale = true;
}

/* What the writer had not flushed is discarded once another client has taken its lock (PROTOCOL 9.3). */
static void finds_synced_data(struct actor *a)
{
    ck_assert_int_eq(read_file(a, it.len), 0);
    ck_assert_uint_eq(a->len, it.len / 2);
    for (size_t i = 0; i < a->len; i++)
        ck_assert_int_eq(a->data[i], 'o');
}

static int looks(struct scene *s, unsigned client)
{
    s->stale = false;
    actor_new(&s->c->clients[client], looker, s);
    ck_assert(scene_wait(s, &s->stale, 30000));
    return s->status;
}

START_TEST(unsaved_data)
{
    struct scene s = {0};

    begin(&s, 2);
    it.len = 100001;
    actor_new(&s.c->clients[0], writer, &s);
    ck_assert(scene_wait(&s, &s.written, 3000));
    another_process(&s);
    ck_assert_int_eq(looks(&s, 0), 0);
    ck_assert_int_eq(looks(&s, 1), 0);
}
END_TEST

static void cluster_is_known(void *arg, int status)
{
    struct scene *s = arg;

    ck_assert_int_eq(status, 0);
    s->ended = true;
}

/* A mirror and the commands compare this ID, and would take an empty map's zeros for another cluster. */
START_TEST(cluster_id_before_the_first_map)
{
    struct scene s = {0};
    uint8_t id[16];

    begin(&s, 1);
    scene_run(&s, 1000);
    memcpy(id, tc_client_cluster(s.c->clients[0].tc), sizeof(id));
    s.holds[0] = (struct hold){MSG_MAP_GET, WIRE_REPLY, s.c->clients[0].node, UINT64_MAX, 100};
    another_process(&s);
    scene_run(&s, 500);
    ck_assert_ptr_null(tc_client_cluster(s.c->clients[0].tc));
    s.ended = false;
    (void)tc_await_cluster(s.c->clients[0].tc, cluster_is_known, &s);
    scene_run(&s, 500);
    ck_assert(!s.ended);
    s.holds[0].times = 0;
    ck_assert(scene_wait(&s, &s.ended, 10000));
    ck_assert_mem_eq(tc_client_cluster(s.c->clients[0].tc), id, sizeof(id));
}
END_TEST

/* It is killed again and again, while the data goes out. */
START_TEST(killed_again)
{
    struct scene s = {0};

    begin(&s, 2);
    it.len = 120000;
    actor_new(&s.c->clients[0], writer, &s);
    ck_assert(scene_wait(&s, &s.written, 3000));
    for (uint64_t ms = 1; ms < 2000; ms = ms * 3 / 2 + 1) {
        another_process(&s);
        scene_run(&s, ms);
    }
    ck_assert_int_eq(looks(&s, 1), 0);
    ck_assert_int_eq(looks(&s, 0), 0);
}
END_TEST

/* Nobody comes before others have taken the file, and read it; what was not saved is saved after all. */
START_TEST(late)
{
    struct scene s = {0};

    begin(&s, 2);
    it.len = 100001;
    actor_new(&s.c->clients[0], writer, &s);
    ck_assert(scene_wait(&s, &s.written, 3000));
    client_kill(&s.c->clients[0]);
    ck_assert_int_ne(looks(&s, 1), 0);
    client_boot(&s.c->clients[0]);
    ck_assert_int_eq(looks(&s, 0), 0);
    ck_assert_int_eq(looks(&s, 1), 0);
}
END_TEST

/* A removed file goes on as long as it is open, by the same number. */
static void remover(struct actor *a)
{
    struct scene *s = a->arg;

    s->ended = a_unlink(a, tc_client_root(a->cl->tc), "f", false) == 0;
}

static void number_reader(struct actor *a)
{
    struct scene *s = a->arg;

    if (!actor_ready(a))
        return;
    s->f = tc_file_of(a->cl->tc, it.number);
    s->status = s->f ? a_read(a, s->f, 0, it.len) : -1;
    s->replaced = a->len == it.len && a->data[it.len - 1] == 'a';
    s->ended = true;
}

START_TEST(removed_and_open)
{
    struct scene s = {0};

    begin(&s, 2);
    it.len = 70000;
    actor_new(&s.c->clients[0], writer, &s);
    ck_assert(scene_wait(&s, &s.written, 3000));
    actor_new(&s.c->clients[0], remover, &s);
    ck_assert(scene_wait(&s, &s.ended, 3000));
    another_process(&s);
    scene_run(&s, 20000); /* what nobody has is gone by now */
    s.ended = false;
    actor_new(&s.c->clients[0], number_reader, &s);
    ck_assert(scene_wait(&s, &s.ended, 10000));
    ck_assert_int_eq(s.status, 0);
    ck_assert(s.replaced);
}
END_TEST

/* ---- once ---- */

static void maker(struct actor *a)
{
    struct scene *s = a->arg;

    if (!actor_ready(a))
        return;
    tc_on_behalf(a->cl->tc, it.request);
    it.status = a_make(a, tc_client_root(a->cl->tc), "new", S_IFREG | 0644, true);
    it.ino = a->ino;
    s->ended = it.status != ACTOR_KILLED;
}

static void renamer(struct actor *a)
{
    struct scene *s = a->arg;

    if (!actor_ready(a))
        return;
    tc_on_behalf(a->cl->tc, it.request);
    it.status = a_rename(a, tc_client_root(a->cl->tc), "new", tc_client_root(a->cl->tc), "newer", 0);
    s->ended = it.status != ACTOR_KILLED;
}

/* The answer is lost with the process: the next one's try is the same request. */
static void once(struct scene *s, uint16_t type, actor_fn *fn)
{
    request_comes(s);
    s->ended = false;
    s->holds[0] = (struct hold){type, WIRE_REPLY, s->c->clients[0].node, UINT64_MAX, 100};
    actor_new(&s->c->clients[0], fn, s);
    scene_run(s, 500);
    ck_assert(!s->ended);
    s->holds[0].times = 0;
    another_process(s);
    s->ended = false;
    actor_new(&s->c->clients[0], fn, s);
    ck_assert(scene_wait(s, &s->ended, 10000));
    ck_assert_int_eq(it.status, 0);
}

START_TEST(made_once)
{
    struct scene s = {0};

    begin(&s, 2);
    once(&s, MSG_MAKE, maker);
    once(&s, MSG_RENAME, renamer);
    /* Answered, it is another request that fails. */
    tc_answered(s.c->clients[0].tc, it.request);
    request_comes(&s);
    s.ended = false;
    actor_new(&s.c->clients[0], renamer, &s);
    ck_assert(scene_wait(&s, &s.ended, 10000));
    ck_assert_int_eq(it.status, -TC_E_NOENT);
}
END_TEST

static void many(struct actor *a)
{
    struct scene *s = a->arg;
    char name[16];

    for (unsigned i = 0; i < 2 * MUTATION_WINDOW; i++) {
        (void)snprintf(name, sizeof(name), "%u", i);
        if (a_make(a, tc_client_root(a->cl->tc), name, S_IFREG | 0644, true))
            return;
    }
    s->ended = true;
}

/* The client has its reply, the caller has not: others go on all the same, and the next process knows the reply. */
START_TEST(unanswered_for_long)
{
    struct scene s = {0};

    begin(&s, 2);
    request_comes(&s);
    actor_new(&s.c->clients[0], maker, &s);
    ck_assert(scene_wait(&s, &s.ended, 3000));
    s.ended = false;
    actor_new(&s.c->clients[0], many, &s);
    ck_assert(scene_wait(&s, &s.ended, 30000));
    for (unsigned i = 0; i < 2; i++) {
        another_process(&s);
        s.ended = false;
        actor_new(&s.c->clients[0], maker, &s);
        ck_assert(scene_wait(&s, &s.ended, 10000));
        ck_assert_int_eq(it.status, 0);
    }
}
END_TEST

static void locker(struct actor *a)
{
    struct scene *s = a->arg;
    struct file_lock l = {.owner = a->cl->index + 1, .end = LOCK_END, .type = LOCK_EXCLUSIVE};
    struct tc_file *f;

    if (!actor_ready(a) || a_open(a, s->ino, TC_OPEN_READ | TC_OPEN_WRITE, &f))
        return;
    s->ended = a_lock(a, f, &l, 20 * NS_PER_S) == 0;
}

/* Somebody wants a lock that it had, so the session is over by then. What became of the request is known all the same. */
START_TEST(made_once_in_another_session)
{
    struct scene s = {0};

    begin(&s, 2);
    it.len = 10;
    actor_new(&s.c->clients[0], writer, &s);
    ck_assert(scene_wait(&s, &s.written, 3000));
    actor_new(&s.c->clients[0], locker, &s);
    ck_assert(scene_wait(&s, &s.ended, 3000));
    request_comes(&s);
    s.holds[0] = (struct hold){MSG_MAKE, WIRE_REPLY, s.c->clients[0].node, UINT64_MAX, 100};
    actor_new(&s.c->clients[0], maker, &s);
    scene_run(&s, 500);
    s.holds[0].times = 0;
    client_kill(&s.c->clients[0]);
    s.ended = false;
    actor_new(&s.c->clients[1], locker, &s);
    ck_assert(scene_wait(&s, &s.ended, 30000));
    s.holds[1] = (struct hold){MSG_FATE, WIRE_REQUEST, NULL, UINT64_MAX, 3}; /* it has to ask the same again */
    client_boot(&s.c->clients[0]);
    s.ended = false;
    actor_new(&s.c->clients[0], maker, &s);
    ck_assert(scene_wait(&s, &s.ended, 10000));
    ck_assert_int_eq(it.status, 0);
    ck_assert_uint_eq(s.holds[1].times, 0);
    ck_assert(scene_wait(&s, &actor_new(&s.c->clients[1], finds_synced_data, &s)->done, 30000));
}
END_TEST

static void plain_reader(struct actor *a)
{
    struct scene *s = a->arg;

    s->ended = read_file(a, it.len) == 0 && a->len == it.len;
}

/* Two processes in a row have died over the answer that brought X. The leader grants no S to who holds X: it is asked for anew. */
START_TEST(unknown_x)
{
    struct scene s = {0};
    struct tc_client *c;

    begin(&s, 1);
    another_process(&s);
    it.len = 10;
    actor_new(&s.c->clients[0], writer, &s);
    ck_assert(scene_wait(&s, &s.written, 3000));
    c = s.c->clients[0].tc;
    scene_run(&s, 5000); /* its X has ended */
    lease_get(c, inode_find(c, s.ino), LEASE_X);
    scene_run(&s, 100);
    tc_release(c, s.f);
    lease_lost(c, inode_find(c, s.ino), 0);
    actor_new(&s.c->clients[0], plain_reader, &s);
    ck_assert(scene_wait(&s, &s.ended, 5000));
}
END_TEST

static void numbered_maker(struct actor *a)
{
    char name[16];

    (void)snprintf(name, sizeof(name), "%" PRIu64, it.number++);
    if (actor_ready(a))
        (void)a_make(a, tc_client_root(a->cl->tc), name, S_IFREG | 0644, true);
}

/* The second process has learned the outcome of only one of two creates when it dies. */
START_TEST(killed_between_two_outcomes)
{
    struct scene s = {0};
    struct fsm *state;

    begin(&s, 1);
    state = meta_server_fsm(cluster_leader(s.c)->server);
    s.holds[0] = (struct hold){MSG_MAKE, WIRE_REPLY, s.c->clients[0].node, UINT64_MAX, 100};
    for (int i = 0; i < 2; i++)
        actor_new(&s.c->clients[0], numbered_maker, &s);
    scene_run(&s, 500);
    ck_assert_uint_eq(fsm_leases_of(state, s.c->clients[0].tc->link.session, 0, (uint64_t[2]){0}, 2), 2);
    s.holds[0] = (struct hold){MSG_COMMIT, WIRE_REPLY, s.c->clients[0].node, UINT64_MAX, 1};
    another_process(&s);
    while (s.holds[0].times)
        scene_run(&s, 1);
    scene_run(&s, 20);
    another_process(&s);
    scene_run(&s, 10000);
    ck_assert_uint_eq(fsm_leases_of(state, s.c->clients[0].tc->link.session, 0, (uint64_t[1]){0}, 1), 0);
}
END_TEST

static void brief_locker(struct actor *a)
{
    struct scene *s = a->arg;
    struct file_lock l = {.owner = 1, .end = LOCK_END, .type = LOCK_EXCLUSIVE};

    s->stale = actor_ready(a) && a_lock(a, s->f, &l, 100 * NS_PER_MS) == -TC_E_CANCELLED;
}

static void other_locker(struct actor *a)
{
    struct scene *s = a->arg;
    struct file_lock l = {.owner = 3, .end = LOCK_END, .family = LOCK_FLOCK, .type = LOCK_SHARED};
    struct tc_file *f;

    s->replaced = actor_ready(a) && a_open(a, s->ino, TC_OPEN_READ, &f) == 0 && a_lock(a, f, &l, 0) == 0;
}

/* A lock is set, its caller has given up, and the answer is lost with the process. The lock ends with its file all the same. */
START_TEST(lock_under_way)
{
    struct scene s = {0};
    struct client *cl;

    begin(&s, 2);
    cl = &s.c->clients[0];
    it.len = 10;
    actor_new(cl, writer, &s);
    ck_assert(scene_wait(&s, &s.written, 3000));
    actor_new(&s.c->clients[1], other_locker, &s); /* so nobody gets L */
    ck_assert(scene_wait(&s, &s.replaced, 3000));
    s.holds[0] = (struct hold){MSG_LOCK, WIRE_REPLY, cl->node, UINT64_MAX, 100};
    actor_new(cl, brief_locker, &s);
    ck_assert(scene_wait(&s, &s.stale, 3000));
    s.holds[0].times = 0;
    another_process(&s);
    another_process(&s);
    scene_run(&s, 500);
    tc_release(cl->tc, tc_file_of(cl->tc, it.number));
    actor_new(&s.c->clients[1], locker, &s);
    ck_assert(scene_wait(&s, &s.ended, 3000));
}
END_TEST

static void patient_locker(struct actor *a)
{
    struct scene *s = a->arg;
    struct file_lock l = {.owner = 1, .end = LOCK_END, .type = LOCK_EXCLUSIVE};

    s->ended = actor_ready(a) && a_lock(a, tc_file_of(a->cl->tc, it.number), &l, 5 * NS_PER_S) == 0;
}

/* The answer that grants L is lost with the process, and another client has L recalled. The repeated request does not wait for that. */
START_TEST(unknown_lock_lease)
{
    struct scene s = {.ttl_ms = 10000};
    struct client *cl;

    begin(&s, 2);
    cl = &s.c->clients[0];
    it.len = 10;
    actor_new(cl, writer, &s);
    ck_assert(scene_wait(&s, &s.written, 3000));
    s.holds[0] = (struct hold){MSG_LOCK, WIRE_REPLY, cl->node, UINT64_MAX, 100};
    actor_new(cl, patient_locker, &s);
    scene_run(&s, 50);
    actor_new(&s.c->clients[1], other_locker, &s);
    scene_run(&s, 50);
    s.holds[0].times = 0;
    s.holds[1] = (struct hold){MSG_RECALL, WIRE_NOTICE, cl->node, 500 * NS_PER_MS, 100};
    another_process(&s);
    actor_new(cl, patient_locker, &s);
    ck_assert(scene_wait(&s, &s.ended, 3000));
    ck_assert(scene_wait(&s, &s.replaced, 3000));
}
END_TEST

/* It holds a shared lock for a second, during which the other client cannot get the lock delegation. */
static void passing_locker(struct actor *a)
{
    struct scene *s = a->arg;
    struct file_lock l = {.owner = 3, .end = LOCK_END, .family = LOCK_FLOCK, .type = LOCK_SHARED};
    struct tc_file *f = NULL;

    ck_assert(actor_ready(a) && a_open(a, s->ino, TC_OPEN_READ, &f) == 0 && a_lock(a, f, &l, 0) == 0);
    actor_sleep(a, NS_PER_S);
    l.type = LOCK_UNLOCK;
    ck_assert_int_eq(a_lock(a, f, &l, 0), 0);
}

static void unlocker(struct actor *a)
{
    struct scene *s = a->arg;
    struct file_lock l = {.owner = 1, .end = 99, .type = LOCK_UNLOCK};

    s->ended = actor_ready(a) && a_lock(a, tc_file_of(a->cl->tc, it.number), &l, 0) == 0;
}

/* The same if the lost reply is that of an unlock, which grants the delegation if only this client's locks remain. */
START_TEST(unlock_has_granted_the_lock_delegation)
{
    struct scene s = {.ttl_ms = 10000};
    struct client *cl;

    begin(&s, 2);
    cl = &s.c->clients[0];
    it.len = 10;
    actor_new(cl, writer, &s);
    ck_assert(scene_wait(&s, &s.written, 3000));
    actor_new(&s.c->clients[1], passing_locker, &s);
    scene_run(&s, 300);
    actor_new(cl, patient_locker, &s);
    scene_run(&s, 2000);
    ck_assert(s.ended);
    s.ended = false;
    s.holds[0] = (struct hold){MSG_LOCK, WIRE_REPLY, cl->node, UINT64_MAX, 100};
    actor_new(cl, unlocker, &s);
    scene_run(&s, 50);
    actor_new(&s.c->clients[1], other_locker, &s);
    scene_run(&s, 50);
    s.holds[0].times = 0;
    s.holds[1] = (struct hold){MSG_RECALL, WIRE_NOTICE, cl->node, 500 * NS_PER_MS, 100};
    another_process(&s);
    actor_new(cl, unlocker, &s);
    ck_assert(scene_wait(&s, &s.ended, 3000));
    ck_assert(scene_wait(&s, &s.replaced, 3000));
}
END_TEST

enum { SHORTER = 5000 };

static void shortener(struct actor *a)
{
    struct scene *s = a->arg;

    s->ended = a_truncate(a, s->ino, SHORTER) == 0;
}

static void any_reader(struct actor *a)
{
    ck_assert(actor_ready(a));
    (void)read_file(a, LEN);
}

static void extends_with_zeros(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_truncate(a, s->ino, LEN), 0);
    ck_assert_int_eq(read_file(a, LEN), 0);
    ck_assert(a->len == LEN && a->data[0] == 'a' && a->data[SHORTER - 1] == 'a' && a->data[SHORTER] == 0);
    s->replaced = true;
}

/* A recall flushes the last block while a truncation is unanswered. The next daemon must not write its old tail again. */
START_TEST(truncated_block_is_in_flight)
{
    struct scene s = {.ttl_ms = 10000};
    struct client *cl;

    begin(&s, 2);
    cl = &s.c->clients[0];
    it.len = LEN;
    actor_new(cl, writer, &s);
    ck_assert(scene_wait(&s, &s.written, 3000));
    s.holds[0] = (struct hold){MSG_SETATTR, WIRE_REPLY, cl->node, 500 * NS_PER_MS, 100};
    s.holds[1] = (struct hold){MSG_WRITE, WIRE_REPLY, cl->node, UINT64_MAX, 1000};
    actor_new(cl, shortener, &s);
    scene_run(&s, 50);
    actor_new(&s.c->clients[1], any_reader, &s);
    ck_assert(scene_wait(&s, &s.ended, 3000));
    s.holds[0].times = s.holds[1].times = 0;
    another_process(&s);
    scene_run(&s, 3000);
    actor_new(&s.c->clients[1], extends_with_zeros, &s);
    ck_assert(scene_wait(&s, &s.replaced, 10000));
}
END_TEST

static void syncs_after_truncation(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(a_fsync(a, s->f), 0);
    s->stale = true;
}

/* The same blocks are then fenced in an outage. The truncation takes effect before it, or afterwards with a new write lease. */
START_TEST(truncated_blocks_are_fenced)
{
    for (int before = 0; before < 2; before++) {
        struct scene s = {0};
        struct client *cl;

        begin(&s, 2);
        cl = &s.c->clients[0];
        it.len = LEN;
        actor_new(cl, writer, &s);
        ck_assert(scene_wait(&s, &s.written, 3000));
        s.holds[0] = before ? (struct hold){MSG_SETATTR, WIRE_REPLY, cl->node, 500 * NS_PER_MS, 100}
                            : (struct hold){MSG_SETATTR, WIRE_REQUEST, NULL, UINT64_MAX, 1000};
        s.holds[1] = (struct hold){MSG_WRITE, WIRE_REQUEST, NULL, UINT64_MAX, 10000};
        actor_new(cl, shortener, &s);
        scene_run(&s, 50);
        actor_new(&s.c->clients[1], any_reader, &s);
        scene_run(&s, 800);
        ck_assert(s.ended == before);
        s.holds[1] = (struct hold){MSG_WRITE, WIRE_REPLY, cl->node, UINT64_MAX, 10000};
        scene_cut(&s, 0, true, true, true);
        scene_run(&s, 5000);
        s.holds[0].times = 0;
        scene_cut(&s, 0, true, true, false);
        ck_assert(scene_wait(&s, &s.ended, 10000));
        s.holds[1].times = 0;
        actor_new(cl, syncs_after_truncation, &s);
        ck_assert(scene_wait(&s, &s.stale, 10000));
        actor_new(&s.c->clients[1], extends_with_zeros, &s);
        ck_assert(scene_wait(&s, &s.replaced, 10000));
        cluster_free(s.c);
    }
}
END_TEST

static void late_writer(struct actor *a)
{
    struct scene *s = a->arg;

    if (actor_ready(a) && a_open(a, s->ino, TC_OPEN_READ | TC_OPEN_WRITE, &s->f) == 0)
        (void)a_write(a, s->f, "x", 1, 0, false);
}

static void teller(struct actor *a)
{
    struct scene *s = a->arg;

    it.status = actor_ready(a) ? a_getattr(a, s->ino) : -1;
    s->n = a->mode;
    s->ended = true;
}

/* X was granted, and its process did not hear of it: the next one has it, and knows the file. */
START_TEST(granted)
{
    struct scene s = {0};

    begin(&s, 2);
    it.len = 10;
    actor_new(&s.c->clients[1], writer, &s);
    ck_assert(scene_wait(&s, &s.written, 3000));
    scene_run(&s, 3000);
    s.holds[0] = (struct hold){MSG_LEASE_GET_X, WIRE_REPLY, s.c->clients[0].node, UINT64_MAX, 100};
    actor_new(&s.c->clients[0], late_writer, &s);
    scene_run(&s, 500);
    s.holds[0].times = 0;
    another_process(&s);
    scene_run(&s, 500);
    actor_new(&s.c->clients[0], teller, &s);
    ck_assert(scene_wait(&s, &s.ended, 10000));
    ck_assert_int_eq(it.status, 0);
    ck_assert_uint_eq(s.n & S_IFMT, S_IFREG);
}
END_TEST

/* ---- names written behind ---- */

#define NAMES 30u

/* In a directory of its own: names made, each moved, every third removed; s->n rounds were answered. */
static void behind_maker(struct actor *a)
{
    struct scene *s = a->arg;
    char name[16], moved[16];

    if (!actor_ready(a) || a_make(a, tc_client_root(a->cl->tc), "d", S_IFDIR | 0755, true))
        return;
    s->ino = a->ino;
    actor_sleep(a, 100 * NS_PER_MS); /* numbers for inodes have come */
    for (s->n = 0; s->n < NAMES; s->n++) {
        snprintf(name, sizeof name, "n%02u", (unsigned)s->n);
        snprintf(moved, sizeof moved, "m%02u", (unsigned)s->n);
        if (a_make(a, s->ino, name, s->n % 2 ? S_IFREG | 0644 : S_IFDIR | 0755, true) || a_rename(a, s->ino, name, s->ino, moved, 0) ||
            (s->n % 3 == 0 && a_unlink(a, s->ino, moved, s->n % 2 == 0)))
            return;
    }
}

static void behind_lister(struct actor *a)
{
    struct scene *s = a->arg;

    if (!actor_ready(a) || a_list(a, s->ino))
        return;
    for (unsigned i = 0; i < a->n_entries; i++) {
        unsigned k = (unsigned)strtoul(a->entries[i].name + 1, NULL, 10);

        ck_assert(k >= s->n || (a->entries[i].name[0] == 'm' && k % 3));
        s->done += k < s->n;
    }
    s->ended = true;
}

static void first_maker(struct actor *a)
{
    struct scene *s = a->arg;

    if (actor_ready(a) && a_make(a, tc_client_root(a->cl->tc), "d", S_IFDIR | 0755, true) == 0)
        s->ino = a->ino;
}

static void later_maker(struct actor *a)
{
    struct scene *s = a->arg;

    s->written = actor_ready(a) && a_make(a, tc_client_root(a->cl->tc), "e", S_IFDIR | 0755, true) == 0;
    if (s->written)
        s->written = a_make(a, a->ino, "f", S_IFREG | 0644, true) == 0;
}

static void first_looker(struct actor *a)
{
    struct scene *s = a->arg;

    s->ended = actor_ready(a) && a_make(a, s->ino, "x", S_IFREG | 0644, true) == 0;
}

/* The first batch of all gives a directory back, and its answer is lost with the process. */
START_TEST(first_batch)
{
    struct scene s = {.behind = true};

    begin(&s, 2);
    s.c->clients[0].tc->link.level = LEVEL_RELEASED; /* it has not heard yet */
    actor_new(&s.c->clients[0], first_maker, &s);
    while (!s.ino && !s.c->failed)
        cluster_run_until(s.c, sim_now(s.c->s) + 10000);
    s.c->clients[0].tc->link.level = LEVEL_RELEASED;
    s.holds[0] = (struct hold){MSG_STREAM, WIRE_REPLY, s.c->clients[0].node, UINT64_MAX, 100};
    scene_run(&s, 40000); /* nobody uses it */
    s.holds[0].times = 0;
    another_process(&s);
    actor_new(&s.c->clients[0], later_maker, &s);
    ck_assert(scene_wait(&s, &s.written, 10000));
    actor_new(&s.c->clients[1], first_looker, &s);
    ck_assert(scene_wait(&s, &s.ended, 3000));
    ck_assert(!s.c->failed);
}
END_TEST

static void behind_linker(struct actor *a)
{
    struct scene *s = a->arg;

    s->written = a_make(a, s->ino, "a", S_IFREG | 0644, true) == 0;
    if (s->written)
        (void)a_link(a, a->ino, tc_client_root(a->cl->tc), "b");
}

/* A request waited for names that were lost, and was FENCED by its entry. The session goes on: nobody may ask for its end. */
START_TEST(fenced_and_unanswered)
{
    struct scene s = {.behind = true};

    begin(&s, 2);
    actor_new(&s.c->clients[0], first_maker, &s);
    scene_run(&s, 500);
    s.holds[0] = (struct hold){MSG_STREAM, WIRE_REQUEST, NULL, UINT64_MAX, UINT32_MAX};
    s.holds[1] = (struct hold){MSG_LINK, WIRE_REPLY, NULL, UINT64_MAX, UINT32_MAX};
    actor_new(&s.c->clients[0], behind_linker, &s);
    ck_assert(scene_wait(&s, &s.written, 1000));
    scene_run(&s, 50);
    scene_cut(&s, 0, true, true, true);
    actor_new(&s.c->clients[1], first_looker, &s);
    ck_assert(scene_wait(&s, &s.ended, 10000));
    s.holds[0].times = 0;
    s.holds[2] = (struct hold){MSG_STREAM, WIRE_REPLY, NULL, UINT64_MAX, UINT32_MAX};
    scene_cut(&s, 0, true, true, false);
    scene_run(&s, 2000);
    ck_assert_uint_lt(s.holds[1].times, UINT32_MAX);
    s.holds[1].times = s.holds[2].times = 0;
    another_process(&s);
    ck_assert(scene_wait(&s, &s.c->clients[0].ready, 10000));
}
END_TEST

/* Whenever its process dies, and however often: each name that was answered is there as it was. */
START_TEST(names_behind)
{
    for (uint64_t us = 0; us < 4000; us += 370) {
        struct scene s = {.behind = true};

        begin(&s, 2);
        actor_new(&s.c->clients[0], behind_maker, &s);
        while (s.n < 9 && !s.c->failed)
            cluster_run_until(s.c, sim_now(s.c->s) + 10000);
        cluster_run_until(s.c, sim_now(s.c->s) + us * 1000);
        another_process(&s);
        if (us % 740) {
            scene_run(&s, us / 100);
            another_process(&s);
        }
        for (unsigned client = 0; client < 2; client++) {
            s.ended = false;
            s.done = 0;
            actor_new(&s.c->clients[1 - client], behind_lister, &s);
            ck_assert(scene_wait(&s, &s.ended, 10000));
            ck_assert_uint_eq(s.done, s.n - (s.n + 2) / 3);
        }
        cluster_free(s.c);
    }
}
END_TEST

static struct {
    uint64_t made, linked;
    int status[5];
    uint64_t requests[4];
} did;

/* On behalf of one request each, which are not answered. */
static void behind_doer(struct actor *a)
{
    struct scene *s = a->arg;
    struct takeover_mem *k = a->cl->keep;

    if (!actor_ready(a))
        return;
    if (!s->ino) {
        if (a_make(a, tc_client_root(a->cl->tc), "d", S_IFDIR | 0755, true))
            return;
        s->ino = a->ino;
        actor_sleep(a, 100 * NS_PER_MS);
        if (a_make(a, s->ino, "old", S_IFREG | 0644, true) || a_make(a, s->ino, "gone", S_IFREG | 0644, true))
            return;
        for (unsigned i = 0; i < ARRAY_SIZE(did.requests); i++) {
            void *r = takeover_mem_alloc(k, 100);

            takeover_mem_add_kind(r, RECORD_REQUEST);
            did.requests[i] = takeover_mem_id(k, r);
        }
    }
    tc_on_behalf(a->cl->tc, did.requests[0]);
    did.status[0] = a_make(a, s->ino, "new", S_IFREG | 0644, true);
    did.made = a->ino;
    tc_on_behalf(a->cl->tc, did.requests[1]);
    did.status[1] = a_link(a, did.made, s->ino, "link");
    did.linked = a->ino;
    tc_on_behalf(a->cl->tc, did.requests[2]);
    did.status[2] = a_rename(a, s->ino, "old", s->ino, "moved", 0);
    tc_on_behalf(a->cl->tc, did.requests[3]);
    did.status[3] = a_unlink(a, s->ino, "gone", false);
    tc_on_behalf(a->cl->tc, 0);
    did.status[4] = a_unlink(a, s->ino, "gone", false);
    s->ended = did.status[4] != ACTOR_KILLED;
}

START_TEST(behind_once)
{
    for (uint64_t ms = 0; ms < 30; ms = 2 * ms + 1) {
        struct scene s = {.behind = true};
        uint64_t made = 0;

        begin(&s, 2);
        for (unsigned life = 0; life < 3; life++) {
            s.ended = false;
            actor_new(&s.c->clients[0], behind_doer, &s);
            ck_assert(scene_wait(&s, &s.ended, 10000));
            for (unsigned i = 0; i < 4; i++)
                ck_assert_int_eq(did.status[i], 0);
            ck_assert_int_eq(did.status[4], -TC_E_NOENT);
            ck_assert_uint_eq(did.made, did.linked);
            ck_assert(!made || made == did.made);
            made = did.made;
            scene_run(&s, ms);
            another_process(&s);
            if (life)
                break;
        }
        cluster_free(s.c);
    }
}
END_TEST

/* The leader makes "new" and moves it to "newer", on behalf of one request each, which are not answered. */
static void asker(struct actor *a)
{
    struct scene *s = a->arg;
    uint64_t root;

    if (!actor_ready(a))
        return;
    root = tc_client_root(a->cl->tc);
    tc_on_behalf(a->cl->tc, did.requests[0]);
    did.status[0] = a_make(a, root, "new", S_IFREG | 0644, true);
    did.made = a->ino;
    tc_on_behalf(a->cl->tc, did.requests[1]);
    did.status[1] = a_rename(a, root, "new", root, "newer", 0);
    tc_on_behalf(a->cl->tc, 0);
    s->ended = true;
}

/* So that the directory becomes the client's own. */
static void claimer(struct actor *a)
{
    struct scene *s = a->arg;

    s->ended = false;
    for (char name[2] = "a"; name[0] < 'g'; name[0]++)
        (void)a_make(a, tc_client_root(a->cl->tc), name, S_IFREG | 0644, true);
    actor_sleep(a, 100 * NS_PER_MS);
    s->ended = true;
}

static void lister(struct actor *a)
{
    struct scene *s = a->arg;

    s->ended = actor_ready(a) && a_getattr(a, tc_client_root(a->cl->tc)) == 0 && a_list(a, tc_client_root(a->cl->tc)) == 0 &&
               a_lookup(a, tc_client_root(a->cl->tc), "new") == -TC_E_NOENT;
    s->n = a->n_entries;
}

static void run_actor(struct scene *s, actor_fn *fn)
{
    s->ended = false;
    actor_new(&s->c->clients[0], fn, s);
    ck_assert(scene_wait(s, &s->ended, 10000));
}

/* Leaves operations pending that empty d/emptied, fill d/filled and set the time of d/link. None of them changes d itself. */
static void child_changer(struct actor *a)
{
    struct scene *s = a->arg;
    uint64_t emptied, filled, link;

    first_maker(a);
    actor_sleep(a, 100 * NS_PER_MS); /* The client receives its inode numbers. */
    ck_assert_int_eq(a_make(a, s->ino, "emptied", S_IFDIR | 0755, true), 0);
    emptied = a->ino;
    ck_assert_int_eq(a_make(a, s->ino, "filled", S_IFDIR | 0755, true), 0);
    filled = a->ino;
    ck_assert_int_eq(a_symlink(a, s->ino, "link", "target"), 0);
    link = a->ino;
    ck_assert_int_eq(a_make(a, emptied, "f", S_IFREG | 0644, true), 0);
    ck_assert_int_eq(a_sync(a), 0);
    s->holds[0] = (struct hold){MSG_STREAM, WIRE_REQUEST, NULL, UINT64_MAX, UINT32_MAX};
    ck_assert_int_eq(a_unlink(a, emptied, "f", false), 0);
    ck_assert_int_eq(a_make(a, filled, "f", S_IFREG | 0644, true), 0);
    ck_assert_int_eq(a_utimes(a, link, NS_PER_S), 0);
    s->ended = true;
}

enum { RMDIR_EMPTIED, RMDIR_FILLED, REPLACE_EMPTIED, REPLACE_FILLED, STAT_LINK, CHILD_USES };

/* Loads the attributes of the entries of d, with a listing if s->n is odd, and then relies on them. */
static void child_user(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert(actor_ready(a));
    if (s->n % 2)
        ck_assert_int_eq(a_list(a, s->ino), 0);
    ck_assert_int_eq(a_lookup(a, s->ino, "emptied"), 0);
    ck_assert_int_eq(a_lookup(a, s->ino, "filled"), 0);
    switch (s->n / 2) {
    case RMDIR_EMPTIED:
        ck_assert_int_eq(a_unlink(a, s->ino, "emptied", true), 0);
        break;
    case RMDIR_FILLED:
        ck_assert_int_eq(a_unlink(a, s->ino, "filled", true), -TC_E_NOTEMPTY);
        break;
    case REPLACE_EMPTIED:
        ck_assert_int_eq(a_rename(a, s->ino, "filled", s->ino, "emptied", 0), 0);
        break;
    case REPLACE_FILLED:
        ck_assert_int_eq(a_rename(a, s->ino, "emptied", s->ino, "filled", 0), -TC_E_NOTEMPTY);
        break;
    default:
        ck_assert_int_eq(a_lookup(a, s->ino, "link"), 0);
        ck_assert_uint_eq(a->mtime, NS_PER_S);
    }
    s->ended = a_sync(a) == 0;
}

/* A lookup or listing in the parent must not return attributes that predate the operations of the previous daemon. */
START_TEST(resumed_in_child)
{
    for (unsigned n = 0; n < 2 * CHILD_USES; n++) {
        struct scene s = {.behind = true, .n = n};

        begin(&s, 1);
        run_actor(&s, child_changer);
        s.holds[0].ns = 300 * NS_PER_MS;
        another_process(&s);
        run_actor(&s, child_user);
        ck_assert_uint_eq(writeback_losses(s.c->clients[0].tc), 0);
        ck_assert(!s.c->failed);
        cluster_free(s.c);
    }
}
END_TEST

/* What the next process knows of the names by then has no say: the answer was given. */
START_TEST(asked_and_own_since)
{
    struct scene s = {.behind = true};
    uint64_t made;

    begin(&s, 2);
    for (unsigned i = 0; i < 2; i++) {
        request_comes(&s);
        did.requests[i] = it.request;
    }
    run_actor(&s, asker);
    made = did.made;
    run_actor(&s, claimer);
    ck_assert_int_eq(inode_get(s.c->clients[0].tc, tc_client_root(s.c->clients[0].tc))->own, OWN_HELD);
    another_process(&s);
    run_actor(&s, lister);
    ck_assert_uint_eq(s.n, 7);
    run_actor(&s, asker);
    ck_assert_int_eq(did.status[0], 0);
    ck_assert_int_eq(did.status[1], 0);
    ck_assert_uint_eq(did.made, made);
    run_actor(&s, lister);
    ck_assert_uint_eq(s.n, 7);
}
END_TEST

static void snapshotter(struct actor *a)
{
    (void)a_snapshot(a, tc_client_root(a->cl->tc), "s"); /* its process is killed meanwhile */
}

/* Its request waits for the session's own X, which the next process gives back only when it knows what became of that request. */
START_TEST(waits_for_itself)
{
    struct scene s = {.snapshots = true};

    begin(&s, 2);
    it.len = LEN;
    actor_new(&s.c->clients[0], writer, &s);
    for (int ms = 0; ms < 3000 && !s.written; ms++)
        scene_run(&s, 1);
    ck_assert(s.written);
    s.holds[0] = (struct hold){MSG_RECALL, WIRE_NOTICE, s.c->clients[0].node, UINT64_MAX, UINT32_MAX};
    actor_new(&s.c->clients[0], snapshotter, &s);
    scene_run(&s, 50);
    ck_assert_uint_lt(s.holds[0].times, UINT32_MAX);
    another_process(&s);
    s.holds[0].times = 0;
    ck_assert(scene_wait(&s, &s.c->clients[0].ready, 2000));
    ck_assert_int_eq(looks(&s, 1), 0);
}
END_TEST

static void forget_grant(struct inode *i)
{
    i->barrier++;
}

static void forget_lost_range(struct inode *i)
{
    lost_add(i->x, (struct lost_range){.first = 1, .end = 2});
    i->x->rec->gave_up = true;
}

static void forget_error(struct inode *i)
{
    i->files->error = -TC_E_IO;
}

static void forget_new_block(struct inode *i)
{
    dirty_write(i->c, i, NULL, 0, BLOCK_SIZE, CHUNK_SIZE);
}

static void forget_changed_block(struct inode *i)
{
    dirty_write(i->c, i, NULL, 0, 1, 0);
}

static void break_lease(struct inode *i)
{
    i->held = LEASE_S;
}

static void break_machine(struct inode *i)
{
    i->phase = RECALL_COMMIT;
}

/* The simulator's checks notice a change that bypasses the takeover state, and a broken invariant. */
START_TEST(checks_notice)
{
    static const struct {
        void (*fault)(struct inode *i);
        const char *why;
    } faults[] = {{forget_grant, "rec->barrier"},       {forget_lost_range, "rec->lost"},       {forget_error, "kept->error"},
                  {forget_new_block, "block_is_kept"},  {forget_changed_block, "memcmp"},       {break_lease, "LEASE_X"},
                  {break_machine, "RECALL_COMMIT"}};

    for (size_t n = 0; n < ARRAY_SIZE(faults); n++) {
        struct scene s = {0};

        begin(&s, 1);
        it.len = 10000;
        actor_new(&s.c->clients[0], writer, &s);
        ck_assert(scene_wait(&s, &s.written, 3000) && !s.c->failed);
        faults[n].fault(inode_find(s.c->clients[0].tc, s.ino));
        scene_run(&s, 500);
        ck_assert_msg(s.c->failed && strstr(s.c->why, faults[n].why), "expected %s, got \"%s\"", faults[n].why, s.c->why);
    }
}
END_TEST

static unsigned transition;

static bool take_transition(struct scene *s, const uint64_t off[RULE_LAYERS] TC_UNUSED)
{
    struct inode *i;

    begin(s, 1);
    it.len = 10000;
    actor_new(&s->c->clients[0], writer, s);
    ck_assert(scene_wait(s, &s->written, 3000) && !s->c->failed);
    i = inode_find(s->c->clients[0].tc, s->ino);
    if (transition == 0)
        lease_set_ask(i, ASK_WANTED);
    else if (transition == 1)
        lease_set_ask(i, ASK_COMMIT);
    else if (transition == 2)
        lease_set_phase(i, RECALL_BLOCK);
    else if (transition == 3)
        lease_set_held(i, LEASE_GRANTED, LEASE_X);
    else if (transition == 4)
        lease_set_held(i, LEASE_ENDED, 0);
    else if (transition == 5)
        lease_set_own(i, OWN_HELD);
    else
        lease_set_getting(i, 0);
    return false;
}

/* Under a write lease with dirty data, only the first of these transitions is valid. The others abort the client. */
START_TEST(transitions_are_checked)
{
    for (transition = 0; transition < 7; transition++)
        ck_assert_msg(case_outcome(take_transition, NULL) == (transition > 0), "transition %u", transition);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {unsaved_data,
                                  killed_again,
                                  late,
                                  removed_and_open,
                                  made_once,
                                  unanswered_for_long,
                                  made_once_in_another_session, granted,
                                  lock_under_way,
                                  unknown_lock_lease,
                                  unlock_has_granted_the_lock_delegation,
                                  truncated_block_is_in_flight,
                                  truncated_blocks_are_fenced,
                                  unknown_x,
                                  killed_between_two_outcomes,
                                  cluster_id_before_the_first_map,
                                  first_batch,
                                  fenced_and_unanswered,
                                  names_behind,
                                  behind_once,
                                  resumed_in_child,
                                  asked_and_own_since,
                                  waits_for_itself,
                                  checks_notice,
                                  transitions_are_checked};

    return cases_run("handover", tests, ARRAY_SIZE(tests));
}
