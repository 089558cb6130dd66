/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases about advisory locks (PROTOCOL 9.2, 9.3). The test says step by step what each hand does: a file of its
 * own, opened on one of the clients.
 */
#include <sys/stat.h>

#include "client/ops/ops.h"
#include "meta/fsm/fsm.h"
#include "sim/scene.h"

enum { HANDS = 3 };
enum op { OP_NONE, OP_OPEN, OP_LOCK, OP_READ, OP_WRITE, OP_CHMOD, OP_RESTARTED_LOCK, OP_RELEASE };

static struct hand {
    struct scene *s;
    struct tc_file *f;
    enum op op; /* under way */
    struct file_lock l;
    uint64_t wait_ns;
    int status;
    size_t len; /* of what it read last */
} hands[HANDS];

/* A signal interrupts the wait after every h->wait_ns. */
static int restarted_lock(struct actor *a, const struct hand *h)
{
    int status;

    while ((status = a_lock(a, h->f, &h->l, h->wait_ns)) == -TC_E_CANCELLED)
        actor_sleep(a, 200 * NS_PER_US);
    return status;
}

static void hand_main(struct actor *a)
{
    struct hand *h = a->arg;

    if (!actor_ready(a))
        return;
    for (;;) {
        if (h->op == OP_OPEN && !h->s->ino) {
            h->status = a_make(a, tc_client_root(a->cl->tc), h->f ? "second" : "f", S_IFREG | 0644, true);
            h->s->ino = a->ino;
        }
        if (h->op == OP_OPEN)
            h->status = a_open(a, h->s->ino, TC_OPEN_READ | TC_OPEN_WRITE, &h->f);
        else if (h->op == OP_LOCK)
            h->status = a_lock(a, h->f, &h->l, h->wait_ns);
        else if (h->op == OP_READ)
            h->status = a_read(a, h->f, 0, 8);
        else if (h->op == OP_WRITE)
            h->status = a_write(a, h->f, "guarded", 8, 0, false);
        else if (h->op == OP_CHMOD)
            h->status = a_chmod(a, h->s->ino, 0600);
        else if (h->op == OP_RESTARTED_LOCK)
            h->status = restarted_lock(a, h);
        else if (h->op == OP_RELEASE)
            tc_release(a->cl->tc, h->f);
        if (h->op == OP_READ)
            h->len = a->len;
        h->op = OP_NONE;
        do
            actor_sleep(a, NS_PER_MS);
        while (h->op == OP_NONE);
    }
}

static int end_of(struct hand *h)
{
    for (unsigned n = 0; n < 60000 && h->op != OP_NONE && !h->s->c->failed; n++)
        scene_run(h->s, 1);
    ck_assert(h->op == OP_NONE);
    return h->status;
}

static int act(struct hand *h, enum op op)
{
    h->op = op;
    return end_of(h);
}

static void lock_begin(struct hand *h, enum lock_type type, uint64_t start, uint64_t end, uint64_t wait_ms)
{
    h->l = (struct file_lock){.owner = (uint64_t)(h - hands) + 1, .start = start, .end = end, .type = (uint8_t)type};
    h->wait_ns = wait_ms * NS_PER_MS;
    h->op = OP_LOCK;
}

static int lock(struct hand *h, enum lock_type type, uint64_t start, uint64_t end)
{
    lock_begin(h, type, start, end, 0);
    return end_of(h);
}

/* Hands on @clients clients; those past the last share its first. */
static void begin_with(struct scene *s, unsigned clients, unsigned metas)
{
    *s = (struct scene){.metas = metas};
    ck_assert(scene_start(s, clients, NULL));
    for (unsigned i = 0; i < HANDS; i++) {
        hands[i] = (struct hand){.s = s, .op = OP_OPEN};
        actor_new(&s->c->clients[i < clients ? i : 0], hand_main, &hands[i]);
        ck_assert_int_eq(end_of(&hands[i]), 0);
    }
}

static void begin(struct scene *s, unsigned clients)
{
    begin_with(s, clients, 3);
}

/* All files are closed: no lock is left anywhere. */
static void end(struct scene *s)
{
    struct lock_req all = {.ino = s->ino, .lock = {.owner = 1, .end = LOCK_END, .type = LOCK_EXCLUSIVE}};
    struct lock_res res;
    uint64_t session;
    struct member *m;

    for (unsigned i = 0; i < HANDS; i++)
        (void)act(&hands[i], OP_RELEASE);
    scene_run(s, 4000);
    m = cluster_leader(s->c);
    ck_assert(m && !s->c->failed);
    ck_assert_int_eq(fsm_lock_look(meta_server_fsm(m->server), &all, &res, &session), 0);
    ck_assert(!res.has_other && !res.held);
    for (unsigned i = 0; i < s->c->opt.n_client; i++) {
        struct inode *ino = inode_find(s->c->clients[i].tc, s->ino);

        ck_assert(!ino || !ino->locks);
    }
}

/* Who alone holds L says what it has before anybody else gets anywhere. */
START_TEST(recalled)
{
    struct scene s;

    begin(&s, 2);
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 0, 9), 0);
    ck_assert_int_eq(lock(&hands[1], LOCK_SHARED, 5, 20), -TC_E_AGAIN);
    ck_assert_int_eq(lock(&hands[1], LOCK_SHARED, 10, 20), 0);
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 20, 20), -TC_E_AGAIN);
    lock_begin(&hands[1], LOCK_EXCLUSIVE, 0, 9, 10000);
    scene_run(&s, 500);
    ck_assert(hands[1].op == OP_LOCK);
    ck_assert_int_eq(lock(&hands[0], LOCK_UNLOCK, 0, 9), 0);
    ck_assert_int_eq(end_of(&hands[1]), 0);
    end(&s);
}
END_TEST

/* The holder is cut off, with L or with its lock registered: nobody else has the lock before its session is over. */
static void cut_off(bool registered)
{
    struct scene s;

    begin(&s, 2);
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 0, 9), 0);
    if (registered)
        ck_assert_int_eq(lock(&hands[1], LOCK_EXCLUSIVE, 0, 9), -TC_E_AGAIN);
    scene_cut(&s, 0, true, true, true);
    hands[0].op = OP_CHMOD; /* This is in flight when the lock is lost, and must not be repeated in the next session. */
    lock_begin(&hands[1], LOCK_EXCLUSIVE, 0, 9, 30000);
    for (unsigned n = 0; n < 30000 && hands[1].op; n++) {
        scene_run(&s, 1);
        ck_assert(hands[1].op || !session_valid(&s.c->clients[0].tc->link));
    }
    ck_assert_int_eq(end_of(&hands[1]), 0);
    scene_cut(&s, 0, true, true, false);
    scene_run(&s, 3000);
    ck_assert_int_eq(end_of(&hands[0]), -TC_E_IO);
    ck_assert_int_eq(act(&hands[0], OP_CHMOD), -TC_E_IO);
    ck_assert_int_eq(act(&hands[0], OP_READ), -TC_E_IO); /* Promise: lost-lock */
    ck_assert_int_eq(lock(&hands[0], LOCK_SHARED, 100, 100), -TC_E_IO);
    ck_assert_int_eq(lock(&hands[1], LOCK_UNLOCK, 0, 9), 0);
    (void)act(&hands[0], OP_RELEASE);
    (void)act(&hands[2], OP_RELEASE);
    ck_assert_int_eq(act(&hands[0], OP_OPEN), 0);
    ck_assert_int_eq(act(&hands[2], OP_OPEN), 0);
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 0, 9), 0);
    ck_assert_int_eq(act(&hands[0], OP_CHMOD), 0);
    end(&s);
}

START_TEST(holder_of_l_cut_off)
{
    cut_off(false);
}
END_TEST

START_TEST(holder_cut_off)
{
    cut_off(true);
}
END_TEST

/* A mount writes under its lock, unlocks, and stands still as soon as the other has the lock: that one reads what was written. */
static void unlocks_and_stands_still(bool registered) /* Promise: unlock-flushes */
{
    struct scene s;

    begin(&s, 2);
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 0, 9), 0);
    if (registered)
        ck_assert_int_eq(lock(&hands[1], LOCK_SHARED, 0, 9), -TC_E_AGAIN);
    ck_assert_int_eq(act(&hands[0], OP_WRITE), 0);
    ck_assert_int_eq(lock(&hands[0], LOCK_UNLOCK, 0, 9), 0);
    ck_assert(inode_unsaved(inode_find(s.c->clients[0].tc, s.ino)) == !registered); /* under L an unlock costs nothing */
    ck_assert_int_eq(lock(&hands[1], LOCK_SHARED, 0, 9), 0);
    scene_cut(&s, 0, true, true, true);
    ck_assert_int_eq(act(&hands[1], OP_READ), 0);
    ck_assert_uint_eq(hands[1].len, 8);
    scene_cut(&s, 0, true, true, false);
    scene_run(&s, 3000);
    end(&s);
}

START_TEST(saved_before_unlock)
{
    unlocks_and_stands_still(true);
}
END_TEST

START_TEST(saved_before_end_of_l)
{
    unlocks_and_stands_still(false);
}
END_TEST

/* The data cannot be flushed. The unlock succeeds after 10 s all the same. */
START_TEST(unlock_gives_up_its_flush)
{
    struct scene s;

    begin(&s, 2);
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 0, 9), 0);
    ck_assert_int_eq(lock(&hands[1], LOCK_SHARED, 0, 9), -TC_E_AGAIN);
    ck_assert_int_eq(act(&hands[0], OP_WRITE), 0);
    store_kill(&s.c->stores[0]);
    store_kill(&s.c->stores[1]);
    lock_begin(&hands[0], LOCK_UNLOCK, 0, 9, 0);
    scene_run(&s, 9500);
    ck_assert(hands[0].op == OP_LOCK);
    scene_run(&s, 1000);
    ck_assert(hands[0].op == OP_NONE && hands[0].status == 0); /* Promise: unlock-flushes */
    ck_assert_int_eq(lock(&hands[1], LOCK_SHARED, 0, 9), 0);
}
END_TEST

/* The only member stands still for longer than a session lasts. That is not the holder's silence: it keeps its lock. */
START_TEST(only_member_stands_still)
{
    struct scene s;

    begin_with(&s, 2, 1);
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 0, 9), 0);
    ck_assert_int_eq(lock(&hands[1], LOCK_EXCLUSIVE, 0, 9), -TC_E_AGAIN);
    sim_node_pause(s.c->members[0].node, true);
    lock_begin(&hands[1], LOCK_EXCLUSIVE, 0, 9, 0); /* the first that it hears afterwards */
    scene_run(&s, 10000);
    sim_node_pause(s.c->members[0].node, false);
    ck_assert_int_eq(end_of(&hands[1]), -TC_E_AGAIN);
    scene_run(&s, 1000);
    ck_assert_int_eq(act(&hands[0], OP_READ), 0);
    end(&s);
}
END_TEST

/* What L says at its end is what is locked until that is answered. */
START_TEST(calls_wait)
{
    struct scene s;

    begin(&s, 2);
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 0, 9), 0);
    s.holds[0] = (struct hold){MSG_LOCK_END, WIRE_REPLY, s.c->clients[0].node, 100 * NS_PER_MS, 1};
    ck_assert_int_eq(lock(&hands[1], LOCK_EXCLUSIVE, 20, 29), 0);
    ck_assert_uint_eq(s.holds[0].times, 0);
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 20, 29), -TC_E_AGAIN);
    end(&s);
}
END_TEST

static struct member *kill_leader(struct scene *s)
{
    struct member *m = cluster_leader(s->c);

    ck_assert(m);
    m->down = true;
    member_kill(m);
    return m;
}

/* The leader dies when L was recalled, and its end never comes. */
START_TEST(leader_dies_after_recall)
{
    struct scene s;

    begin(&s, 2);
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 0, 9), 0);
    s.holds[0] = (struct hold){MSG_LOCK_END, WIRE_REQUEST, cluster_leader(s.c)->node, UINT64_MAX, 1};
    lock_begin(&hands[1], LOCK_EXCLUSIVE, 0, 9, 30000);
    for (unsigned n = 0; n < 1000 && s.holds[0].times; n++)
        scene_run(&s, 1);
    ck_assert_uint_eq(s.holds[0].times, 0);
    (void)kill_leader(&s);
    scene_run(&s, 1500);
    ck_assert(hands[1].op == OP_LOCK && session_valid(&s.c->clients[0].tc->link));
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 5, 9), 0); /* has it still */
    ck_assert(hands[1].op == OP_LOCK);
    ck_assert_int_eq(lock(&hands[0], LOCK_UNLOCK, 0, 9), 0);
    ck_assert_int_eq(end_of(&hands[1]), 0);
    end(&s);
}
END_TEST

/* A lock was set, its answer is lost and the leader dies: it is asked for again, and had once. */
START_TEST(answer_is_lost)
{
    struct scene s;

    begin(&s, 2);
    s.holds[0] = (struct hold){MSG_LOCK, WIRE_REPLY, s.c->clients[0].node, UINT64_MAX, 1};
    lock_begin(&hands[0], LOCK_EXCLUSIVE, 0, 9, 0);
    for (unsigned n = 0; n < 1000 && s.holds[0].times; n++)
        scene_run(&s, 1);
    ck_assert_uint_eq(s.holds[0].times, 0);
    (void)kill_leader(&s);
    lock_begin(&hands[1], LOCK_EXCLUSIVE, 0, 9, 30000);
    ck_assert_int_eq(end_of(&hands[0]), 0);
    scene_run(&s, 1000);
    ck_assert(hands[1].op == OP_LOCK);
    ck_assert_int_eq(lock(&hands[0], LOCK_UNLOCK, 0, 9), 0);
    ck_assert_int_eq(end_of(&hands[1]), 0);
    end(&s);
}
END_TEST

/* The caller has gone when its lock comes: nobody has it. */
START_TEST(cancelled_under_way)
{
    struct scene s;

    begin(&s, 2);
    s.holds[0] = (struct hold){MSG_LOCK, WIRE_REPLY, s.c->clients[1].node, 100 * NS_PER_MS, 1};
    lock_begin(&hands[1], LOCK_EXCLUSIVE, 0, 9, 40);
    ck_assert_int_eq(end_of(&hands[1]), -TC_E_CANCELLED);
    ck_assert_uint_eq(s.holds[0].times, 0);
    scene_run(&s, 300);
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 0, 9), 0);
    end(&s);
}
END_TEST

/* Taking back an interrupted request must not release what its owner held before. */
START_TEST(cancelled_conversion)
{
    struct scene s;

    begin(&s, 2);
    ck_assert_int_eq(lock(&hands[0], LOCK_SHARED, 20, 29), 0);
    ck_assert_int_eq(lock(&hands[1], LOCK_SHARED, 4, 5), 0);
    s.holds[0] = (struct hold){MSG_LOCK, WIRE_REPLY, s.c->clients[1].node, 100 * NS_PER_MS, 1};
    lock_begin(&hands[1], LOCK_EXCLUSIVE, 0, 9, 40);
    ck_assert_int_eq(end_of(&hands[1]), -TC_E_CANCELLED);
    scene_run(&s, 300);
    for (unsigned byte = 0; byte <= 9; byte++)
        ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, byte, byte), byte == 4 || byte == 5 ? -TC_E_AGAIN : 0);
    end(&s);
}
END_TEST

/* The same caller has asked again meanwhile, and L is recalled: the first lock is taken back before the second is set, not after. */
START_TEST(cancelled_and_again)
{
    struct scene s;

    begin(&s, 2);
    s.holds[0] = (struct hold){MSG_LOCK, WIRE_REPLY, s.c->clients[0].node, 120 * NS_PER_MS, 1};
    lock_begin(&hands[0], LOCK_EXCLUSIVE, 0, 9, 40);
    ck_assert_int_eq(end_of(&hands[0]), -TC_E_CANCELLED);
    lock_begin(&hands[0], LOCK_EXCLUSIVE, 0, 9, 0);
    ck_assert_int_eq(lock(&hands[1], LOCK_EXCLUSIVE, 20, 29), 0);
    ck_assert_int_eq(end_of(&hands[0]), 0);
    scene_run(&s, 300);
    ck_assert_int_eq(lock(&hands[1], LOCK_EXCLUSIVE, 0, 9), -TC_E_AGAIN);
    end(&s);
}
END_TEST

/* A close has sent its unlock, and the session ends. The owner's lock in the next session is not met by that unlock. */
START_TEST(closed_and_again)
{
    struct scene s;

    begin(&s, 2);
    ck_assert_int_eq(lock(&hands[1], LOCK_SHARED, 50, 59), 0);
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 0, 9), 0);
    scene_cut(&s, 0, true, true, true);
    (void)act(&hands[0], OP_RELEASE);
    hands[0].f = tc_file_new(s.c->clients[0].tc, s.ino, TC_OPEN_READ | TC_OPEN_WRITE);
    scene_run(&s, 2500);
    lock_begin(&hands[0], LOCK_EXCLUSIVE, 20, 29, 0);
    lock_begin(&hands[1], LOCK_EXCLUSIVE, 0, 9, 30000);
    ck_assert_int_eq(end_of(&hands[1]), 0);
    scene_cut(&s, 0, true, true, false);
    ck_assert_int_eq(end_of(&hands[0]), 0);
    scene_run(&s, 300);
    ck_assert_int_eq(lock(&hands[1], LOCK_EXCLUSIVE, 20, 29), -TC_E_AGAIN);
    end(&s);
}
END_TEST

/* Two ask at the same moment: one has it. */
START_TEST(two_at_once)
{
    struct scene s;

    begin(&s, 2);
    lock_begin(&hands[0], LOCK_EXCLUSIVE, 0, 9, 0);
    lock_begin(&hands[1], LOCK_EXCLUSIVE, 9, 9, 0);
    (void)end_of(&hands[0]);
    (void)end_of(&hands[1]);
    ck_assert_int_eq(hands[0].status + hands[1].status, -TC_E_AGAIN);
    ck_assert(hands[0].status == 0 || hands[1].status == 0);
    end(&s);
}
END_TEST

/* A recall comes once more, long after L has ended, and then to one who holds L anew. */
START_TEST(stale_recall)
{
    struct scene s;

    begin(&s, 2);
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 0, 9), 0);
    s.holds[0] = (struct hold){MSG_RECALL, WIRE_NOTICE, s.c->clients[0].node, 5 * NS_PER_S, 1};
    ck_assert_int_eq(lock(&hands[1], LOCK_EXCLUSIVE, 20, 29), 0); /* it was said again */
    ck_assert_uint_eq(s.holds[0].times, 0);
    ck_assert_int_eq(lock(&hands[1], LOCK_UNLOCK, 0, LOCK_END), 0);
    ck_assert_int_eq(lock(&hands[0], LOCK_SHARED, 40, 40), 0); /* alone again */
    scene_run(&s, 7000);
    ck_assert_int_eq(lock(&hands[1], LOCK_EXCLUSIVE, 0, 9), -TC_E_AGAIN);
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 40, 50), 0);
    ck_assert_int_eq(lock(&hands[1], LOCK_SHARED, 50, 50), -TC_E_AGAIN);
    end(&s);
}
END_TEST

/* L is given back idle, and asked for again before that is answered. */
START_TEST(idle_and_again)
{
    struct scene s;

    begin(&s, 2);
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 0, 9), 0);
    ck_assert_int_eq(lock(&hands[0], LOCK_UNLOCK, 0, 9), 0);
    s.holds[0] = (struct hold){MSG_LOCK_END, WIRE_REPLY, s.c->clients[0].node, 100 * NS_PER_MS, 1};
    for (unsigned n = 0; n < 3000 && s.holds[0].times; n++)
        scene_run(&s, 1);
    ck_assert_uint_eq(s.holds[0].times, 0);
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 0, 9), 0);
    ck_assert_int_eq(lock(&hands[1], LOCK_EXCLUSIVE, 0, 9), -TC_E_AGAIN);
    end(&s);
}
END_TEST

/* A call waits while the locks of its file are lost: it fails with the file, and locks nothing. */
START_TEST(waits_through_a_failed_file)
{
    struct scene s;

    begin(&s, 2);
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 0, 9), 0);
    ck_assert_int_eq(lock(&hands[1], LOCK_EXCLUSIVE, 20, 29), 0);
    hands[2].f = (act(&hands[2], OP_RELEASE), hands[0].f); /* another owner, the same file */
    lock_begin(&hands[2], LOCK_EXCLUSIVE, 20, 29, 60000);
    scene_run(&s, 1000);
    ck_assert(hands[2].op == OP_LOCK);
    scene_cut(&s, 0, true, true, true);
    scene_run(&s, 500);
    lock_begin(&hands[1], LOCK_EXCLUSIVE, 0, 9, 30000);
    ck_assert_int_eq(end_of(&hands[1]), 0);
    ck_assert_int_eq(lock(&hands[1], LOCK_UNLOCK, 0, LOCK_END), 0);
    scene_cut(&s, 0, true, true, false);
    ck_assert_int_eq(end_of(&hands[2]), -TC_E_IO);
    scene_run(&s, 500);
    ck_assert_int_eq(lock(&hands[1], LOCK_EXCLUSIVE, 20, 29), 0);
    hands[2].op = OP_OPEN;
    ck_assert_int_eq(end_of(&hands[2]), 0);
    end(&s);
}
END_TEST

/* Two owners wait for each other: one of them is told, on one mount and across two, and the other has its lock when that one gives up. */
static void deadlock(unsigned clients)
{
    struct scene s;
    int status;

    begin(&s, clients);
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 0, 0), 0);
    ck_assert_int_eq(lock(&hands[1], LOCK_EXCLUSIVE, 1, 1), 0);
    lock_begin(&hands[0], LOCK_EXCLUSIVE, 1, 1, 60000);
    scene_run(&s, 1000); /* one that waits is no deadlock */
    ck_assert(hands[0].op == OP_LOCK);
    lock_begin(&hands[1], LOCK_EXCLUSIVE, 0, 0, 60000);
    for (unsigned n = 0; n < 5000 && hands[0].op != OP_NONE && hands[1].op != OP_NONE; n++)
        scene_run(&s, 1);
    ck_assert((hands[0].op == OP_NONE) != (hands[1].op == OP_NONE));
    status = hands[hands[0].op != OP_NONE].status;
    ck_assert_int_eq(status, -TC_E_DEADLK);
    scene_run(&s, 1000);
    ck_assert(hands[0].op == OP_LOCK || hands[1].op == OP_LOCK);
    if (hands[0].op == OP_LOCK) {
        ck_assert_int_eq(lock(&hands[1], LOCK_UNLOCK, 1, 1), 0);
        ck_assert_int_eq(end_of(&hands[0]), 0);
    } else {
        ck_assert_int_eq(lock(&hands[0], LOCK_UNLOCK, 0, 0), 0);
        ck_assert_int_eq(end_of(&hands[1]), 0);
    }
    end(&s);
}

START_TEST(told_of_a_deadlock)
{
    deadlock(1);
    deadlock(2);
}
END_TEST

static bool stray_deadlock;

static void stray_answered(struct rpc *r TC_UNUSED, int status, const void *res)
{
    ck_assert_int_eq(status, 0);
    stray_deadlock |= ((const struct lock_res *)res)->deadlock;
}

/* Sends a poll of hand 0 for byte 1 that belongs to no call. Clients of 0.2.0 and earlier leave @waited_us at 0. */
static void stray_poll(struct scene *s, uint64_t waited_us)
{
    struct lock_req req = {.ino = s->ino, .lock = {.owner = 1, .start = 1, .end = 1, .type = LOCK_EXCLUSIVE}, .waited_us = waited_us};

    RPC(s->c->clients[0].tc, MSG_LOCK_LOOK, RPC_READ, lock_req, &req, lock_res, stray_answered, NULL);
    scene_run(s, 50);
}

/* Each of the first @n hands holds the byte with its number, on a client of its own. */
static void begin_holding(struct scene *s, unsigned n)
{
    begin(s, n);
    for (unsigned i = 0; i < n; i++)
        ck_assert_int_eq(lock(&hands[i], LOCK_EXCLUSIVE, i, i), 0);
}

static void assert_one_victim(unsigned n)
{
    unsigned victims = 0;

    for (unsigned i = 0; i < n; i++) {
        ck_assert(hands[i].op != OP_NONE || hands[i].status == -TC_E_DEADLK);
        victims += hands[i].op == OP_NONE;
    }
    ck_assert_uint_eq(victims, 1);
}

START_TEST(interrupted_waits_alternate)
{
    struct scene s;

    begin_holding(&s, 2);
    for (unsigned n = 0; n < 10; n++) {
        lock_begin(&hands[n % 2], LOCK_EXCLUSIVE, !(n % 2), !(n % 2), 400);
        ck_assert_int_eq(end_of(&hands[n % 2]), -TC_E_CANCELLED);
    }
    end(&s);
}
END_TEST

/* Signals keep restarting one of the waits, or both, long before it could prove anything. */
START_TEST(deadlock_of_restarted_waits) /* Promise: deadlock, interrupted-wait */
{
    for (unsigned n = 0; n < 4; n++) {
        struct scene s;

        begin_holding(&s, 2);
        for (unsigned i = 0; i < 2; i++) {
            bool restarts = i == 0 || (n & 1);

            lock_begin(&hands[i], LOCK_EXCLUSIVE, !i, !i, !restarts ? 60000 : n & 2 ? 100 : 10);
            hands[i].op = restarts ? OP_RESTARTED_LOCK : OP_LOCK;
        }
        scene_run(&s, 2000);
        assert_one_victim(2);
    }
}
END_TEST

/* Each caller waits only while the other pauses. */
START_TEST(short_waits_alternate)
{
    struct scene s;

    begin_holding(&s, 2);
    for (unsigned n = 0; n < 200; n++) {
        lock_begin(&hands[n % 2], LOCK_EXCLUSIVE, !(n % 2), !(n % 2), 10);
        ck_assert_int_eq(end_of(&hands[n % 2]), -TC_E_CANCELLED);
    }
    end(&s);
}
END_TEST

/* Hand 0 has given up, but its withdrawal is lost and its last two polls keep arriving. */
START_TEST(repeated_polls_prove_nothing)
{
    struct scene s;

    begin_holding(&s, 2);
    for (unsigned n = 1; n <= 20; n++)
        stray_poll(&s, n * 50000);
    lock_begin(&hands[1], LOCK_EXCLUSIVE, 0, 0, 3000);
    for (unsigned n = 0; n < 60; n++)
        stray_poll(&s, (19 + n % 2) * 50000);
    ck_assert_int_eq(end_of(&hands[1]), -TC_E_CANCELLED);
    ck_assert(!stray_deadlock);
    end(&s);
}
END_TEST

START_TEST(deadlock_of_three_outlives_the_leader)
{
    struct scene s;

    begin_holding(&s, 3);
    for (unsigned i = 0; i < 3; i++)
        lock_begin(&hands[i], LOCK_EXCLUSIVE, (i + 1) % 3, (i + 1) % 3, 60000);
    scene_run(&s, 200);
    member_kill(cluster_leader(s.c));
    scene_run(&s, 5000);
    assert_one_victim(3);
}
END_TEST

START_TEST(dead_waiter_is_no_deadlock)
{
    struct scene s;

    begin_holding(&s, 2);
    lock_begin(&hands[0], LOCK_EXCLUSIVE, 1, 1, 60000);
    scene_run(&s, 1000);
    scene_cut(&s, 0, true, true, true);
    lock_begin(&hands[1], LOCK_EXCLUSIVE, 0, 0, 30000);
    ck_assert_int_eq(end_of(&hands[1]), 0);
}
END_TEST

/* The cycle spans two files. A third owner keeps taking a lock that is in the way too, and with it the delegation. */
START_TEST(deadlock_beside_a_busy_owner)
{
    struct scene s;
    struct tc_file *first;

    begin(&s, 2);
    first = hands[1].f;
    ck_assert_int_eq(lock(&hands[0], LOCK_EXCLUSIVE, 5, 5), 0);
    s.ino = 0;
    ck_assert_int_eq(act(&hands[1], OP_OPEN), 0);
    ck_assert_int_eq(act(&hands[0], OP_OPEN), 0);
    ck_assert_int_eq(lock(&hands[1], LOCK_EXCLUSIVE, 5, 5), 0);
    hands[1].f = first;
    for (unsigned i = 0; i < 2; i++)
        lock_begin(&hands[i], LOCK_EXCLUSIVE, 0, 9, 60000);
    for (unsigned n = 0; n < 40; n++) {
        ck_assert_int_eq(lock(&hands[2], n % 2 ? LOCK_UNLOCK : LOCK_EXCLUSIVE, 0, 0), 0);
        scene_run(&s, 70);
    }
    assert_one_victim(2);
}
END_TEST

START_TEST(deadlock_with_an_older_client)
{
    struct scene s;

    begin_holding(&s, 2);
    lock_begin(&hands[1], LOCK_EXCLUSIVE, 0, 0, 60000);
    for (unsigned n = 0; n < 40 && !stray_deadlock && hands[1].op == OP_LOCK; n++)
        stray_poll(&s, 0);
    ck_assert(stray_deadlock != (hands[1].status == -TC_E_DEADLK));
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {told_of_a_deadlock, recalled, calls_wait, leader_dies_after_recall, answer_is_lost, cancelled_under_way, two_at_once,
                                  stale_recall, idle_and_again, waits_through_a_failed_file, holder_of_l_cut_off, holder_cut_off,
                                  saved_before_unlock, saved_before_end_of_l, only_member_stands_still, cancelled_and_again,
                                  closed_and_again, interrupted_waits_alternate, repeated_polls_prove_nothing, dead_waiter_is_no_deadlock,
                                  deadlock_of_three_outlives_the_leader, deadlock_beside_a_busy_owner, deadlock_with_an_older_client,
                                  cancelled_conversion, deadlock_of_restarted_waits, short_waits_alternate, unlock_gives_up_its_flush};

    return cases_run("cases-locks", tests, ARRAY_SIZE(tests));
}
