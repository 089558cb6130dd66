/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for small synced files, whose data travels while their create is being committed (PROTOCOL 11.10, 11.14): how many round
 * trips they take, and what remains when only one of the two arrives.
 */
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "common/host/takeover_memory.h"
#include "meta/fsm/fsm.h"
#include "sim/cases/everyday.h"

enum { BYTES = 3000, ALWAYS = 1000000 };
enum { INO_UNKNOWN, INO_ALIVE, INO_DEAD }; /* the results of fsm_ino_state() */
#define PAUSE_NS (3 * NS_PER_MS) /* that the kernel and the application need between two files */

static void make_directory(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "d", S_IFDIR | 0755, true), 0);
    s->ino = a->ino;
    actor_sleep(a, 100 * NS_PER_MS); /* The client receives its inode numbers. */
}

static struct tc_file *create(struct actor *a, uint64_t dir, const char *name)
{
    struct tc_file *f;

    ck_assert_int_eq(a_lookup(a, dir, name), -TC_E_NOENT);
    ck_assert_int_eq(a_make(a, dir, name, S_IFREG | 0644, true), 0);
    ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_READ | TC_OPEN_WRITE, &f), 0);
    return f;
}

/* Writes what everyday_read() expects. */
static int write_synced(struct actor *a, struct tc_file *f)
{
    uint8_t data[BYTES];

    memset(data, (uint8_t)f->ino->ino, sizeof data);
    ck_assert_int_eq(a_write(a, f, data, sizeof data, 0, false), 0);
    return a_fsync(a, f);
}

static void read_saved(struct actor *a)
{
    everyday_read(a, ((struct scene *)a->arg)->ino, "saved");
    ck_assert_uint_eq(a->len, BYTES);
}

/* ---- round trips ---- */

static void save_often(struct actor *a)
{
    struct scene *s = a->arg;

    for (unsigned k = 0; k < 20; k++) {
        struct tc_file *f = create(a, s->ino, "new");

        ck_assert_int_eq(write_synced(a, f), 0);
        a_release(a, f, a->cl->kills);
        (void)a_lookup(a, s->ino, "saved");
        ck_assert_int_eq(a_rename(a, s->ino, "new", s->ino, "saved", 0), 0);
        actor_sleep(a, PAUSE_NS);
    }
}

START_TEST(saves)
{
    struct scene s = {0};

    everyday_start(&s, 2, make_directory);
    ck_assert_uint_le(everyday_round_trips(&s, 0, save_often), 54);
    (void)everyday_round_trips(&s, 1, read_saved);
}
END_TEST

/* The target gets a second link and loses it again, after which the client no longer knows it to be exclusive. */
static void link_elsewhere(struct actor *a)
{
    uint64_t root = tc_client_root(a->cl->tc);

    actor_sleep(a, 1100 * NS_PER_MS); /* It no longer requests each directory that it changes. */
    read_saved(a);
    ck_assert(a_link(a, a->ino, root, "link") == 0 && a_unlink(a, root, "link", false) == 0);
}

/* Only the first rename has to go to the leader. */
START_TEST(saves_over_a_shared_file)
{
    struct scene s = {0};

    everyday_start(&s, 1, make_directory);
    (void)everyday_round_trips(&s, 0, save_often);
    (void)everyday_round_trips(&s, 0, link_elsewhere);
    ck_assert_uint_le(everyday_round_trips(&s, 0, save_often), 48);
}
END_TEST

/* These are the writes and syncs of SQLite with a rollback journal. */
static void transact_often(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *database = create(a, s->ino, "db");

    for (unsigned k = 0; k < 20; k++) {
        struct tc_file *journal = create(a, s->ino, "db-journal");

        ck_assert(write_synced(a, journal) == 0 && a_fsync_dir(a, s->ino) == 0);
        ck_assert(write_synced(a, journal) == 0 && write_synced(a, database) == 0);
        a_release(a, journal, a->cl->kills);
        ck_assert_int_eq(a_unlink(a, s->ino, "db-journal", false), 0);
        actor_sleep(a, PAUSE_NS);
    }
}

START_TEST(transactions)
{
    struct scene s = {0};

    everyday_start(&s, 1, make_directory);
    ck_assert_uint_le(everyday_round_trips(&s, 0, transact_often), 95);
}
END_TEST

/* ---- faults ---- */

static void save_once(struct actor *a)
{
    struct scene *s = a->arg;

    s->f = create(a, s->ino, "saved");
    s->n = s->f->ino->ino;
    s->status = write_synced(a, s->f);
    s->ended = true;
}

/* Leaves client 0 in an fsync. The requests or replies of its batches are dropped, and so are its writes unless @stored. */
static void save_begin(struct scene *s, enum wire_frame_kind dropped, bool stored)
{
    struct client *cl;

    s->behind = true;
    s->ttl_ms = 10000;
    ck_assert(scene_start(s, 2, NULL));
    cl = &s->c->clients[0];
    client_kill(cl);
    ck_assert_int_eq(takeover_mem_open(-1, &cl->keep), 0);
    client_boot(cl);
    (void)everyday_round_trips(s, 0, make_directory);
    s->holds[0] = (struct hold){.type = MSG_STREAM, .kind = (uint8_t)dropped, .ns = UINT64_MAX, .times = ALWAYS};
    s->holds[1] = (struct hold){.type = MSG_WRITE, .kind = WIRE_REQUEST, .ns = stored ? 0 : UINT64_MAX, .times = ALWAYS};
    actor_new(cl, save_once, s);
    scene_run(s, 200);
    ck_assert(!s->ended && s->holds[1].times < ALWAYS);
    ck_assert_uint_eq(s->f->ino->x->rec->size_acked, stored ? BYTES : 0);
}

static void save_end(struct scene *s, int status)
{
    s->holds[0].times = s->holds[1].times = 0;
    scene_cut(s, 0, true, true, false);
    ck_assert(scene_wait(s, &s->ended, 10000));
    ck_assert_int_eq(s->status, status);
}

static void find_nothing(struct actor *a)
{
    ck_assert_int_eq(a_lookup(a, ((struct scene *)a->arg)->ino, "saved"), -TC_E_NOENT);
}

static void create_another(struct actor *a)
{
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "other", S_IFDIR | 0755, true), 0);
    ck_assert_int_eq(write_synced(a, create(a, a->ino, "file")), 0);
}

static uint8_t inode_state(struct scene *s)
{
    return fsm_ino_state(meta_server_fsm(cluster_leader(s->c)->server), s->n);
}

static void take_the_name(struct actor *a)
{
    ck_assert_int_eq(a_make(a, ((struct scene *)a->arg)->ino, "saved", S_IFDIR | 0755, true), 0);
}

START_TEST(create_is_lost) /* Promise: disconnected-metadata */
{
    struct scene s = {0};

    save_begin(&s, WIRE_REQUEST, true);
    ck_assert_uint_eq(inode_state(&s), INO_UNKNOWN);
    scene_cut(&s, 0, true, true, true);
    (void)everyday_round_trips(&s, 1, find_nothing);
    (void)everyday_round_trips(&s, 1, take_the_name);
    save_end(&s, -TC_E_IO);
    (void)everyday_round_trips(&s, 0, create_another);
    ck_assert_uint_eq(inode_state(&s), INO_DEAD); /* The next scrub deletes its block. */
}
END_TEST

START_TEST(size_is_recovered)
{
    struct scene s = {0};

    save_begin(&s, WIRE_REPLY, true);
    client_kill(&s.c->clients[0]);
    (void)everyday_round_trips(&s, 1, read_saved);
}
END_TEST

static void find_empty(struct actor *a)
{
    ck_assert(a_lookup(a, ((struct scene *)a->arg)->ino, "saved") == 0 && a->size == 0);
}

/* The client resumes with a block in flight under a lease that it has lost before it even heard of the grant. */
START_TEST(lease_is_revoked)
{
    struct scene s = {0};

    save_begin(&s, WIRE_REPLY, false);
    scene_cut(&s, 0, true, true, true);
    (void)everyday_round_trips(&s, 1, find_empty);
    s.holds[1].times = 0;
    scene_cut(&s, 0, true, true, false);
    scene_run(&s, 2000);
    ck_assert_uint_eq(s.f->ino->x->rec->size_acked, 0);
    save_end(&s, 0);
    (void)everyday_round_trips(&s, 1, read_saved);
}
END_TEST

/* The blocks are on the nodes, under a lease that the leader has never granted. */
START_TEST(create_is_resent)
{
    struct scene s = {0};

    save_begin(&s, WIRE_REQUEST, true);
    scene_cut(&s, 0, true, true, true);
    (void)everyday_round_trips(&s, 1, find_nothing);
    save_end(&s, 0);
    client_kill(&s.c->clients[0]);
    (void)everyday_round_trips(&s, 1, read_saved);
}
END_TEST

START_TEST(write_is_fenced)
{
    struct scene s = {0};

    save_begin(&s, WIRE_REQUEST, false);
    quorum_fence(s.c->clients[0].tc->link.quorum, s.n);
    scene_run(&s, 100);
    ck_assert(s.f->ino->x && s.f->ino->dirty_blocks == 1);
    save_end(&s, 0);
    (void)everyday_round_trips(&s, 1, read_saved);
}
END_TEST

START_TEST(daemon_is_replaced)
{
    for (unsigned k = 0; k < 4; k++) {
        struct scene s = {0};

        save_begin(&s, k & 1 ? WIRE_REQUEST : WIRE_REPLY, k & 2);
        client_kill(&s.c->clients[0]);
        client_boot(&s.c->clients[0]);
        save_end(&s, ACTOR_KILLED);
        (void)everyday_round_trips(&s, 1, read_saved);
        cluster_free(s.c);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {saves,           transactions,      create_is_lost, size_is_recovered, lease_is_revoked,
                                  write_is_fenced, create_is_resent, daemon_is_replaced, saves_over_a_shared_file};

    return cases_run("saves", tests, ARRAY_SIZE(tests));
}
