/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for a client that was suspended with dirty data (PROTOCOL 2.7 to 2.9, and 3.8). Client 0 has written two files and synced
 * neither when it is cut off. Other clients then access one of the files, and client 0 reconnects. Its data must survive unless another
 * client has written the file.
 */
#include <string.h>
#include <sys/stat.h>

#include "common/wire/schema.h"
#include "meta/fsm/fsm.h"
#include "sim/scene.h"

enum { F, G, FILES };

static struct file {
    uint64_t ino;
    struct tc_file *f;
    int status; /* of its fsync */
} files[FILES];

static int write_all(struct actor *a, struct tc_file *f, char c)
{
    uint8_t data[LEN];

    memset(data, c, LEN);
    return a_write(a, f, data, LEN, 0, false);
}

/* Both files: old content that is synced, new content that is not. s->done: of how many there were before. */
static void writer(struct actor *a)
{
    struct scene *s = a->arg;
    static const char *const names[2 * FILES] = {"f", "g", "f2", "g2"};

    if (!actor_ready(a))
        return;
    for (int i = 0; i < FILES; i++) {
        if (a_make(a, tc_client_root(a->cl->tc), names[s->done + (uint64_t)i], S_IFREG | 0644, true))
            return;
        files[i].ino = a->ino;
        if (a_open(a, files[i].ino, TC_OPEN_READ | TC_OPEN_WRITE, &files[i].f) || write_all(a, files[i].f, 'o') ||
            a_fsync(a, files[i].f))
            return;
    }
    s->ino = files[F].ino;
    for (int i = 0; i < FILES; i++)
        if (write_all(a, files[i].f, 'a'))
            return;
    s->written = true;
}

static void syncer(struct actor *a)
{
    struct scene *s = a->arg;

    for (int i = 0; i < FILES; i++)
        files[i].status = a_fsync(a, files[i].f);
    s->ended = true;
}

/* What all of file s->n is made of: one letter, or 0. */
static void looker(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *f;

    s->status = 0;
    if (!actor_ready(a) || a_open(a, files[s->n].ino, TC_OPEN_READ, &f) || a_read(a, f, 0, LEN))
        return;
    for (size_t i = 0; i < a->len && a->data[i] == a->data[0]; i++)
        if (i + 1 == LEN)
            s->status = a->data[0];
    s->stale = true;
}

/* The same of file F, cut to 5000 bytes. */
static void short_looker(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *f;

    s->status = 0;
    if (a_open(a, files[F].ino, TC_OPEN_READ, &f) == 0 && a_read(a, f, 0, LEN) == 0 && a->len == 5000 && a->data[4999] == 'a')
        s->status = a->data[0];
    s->stale = true;
}

static int content(struct scene *s, unsigned client, int file)
{
    s->n = (uint64_t)file;
    s->stale = false;
    actor_new(&s->c->clients[client], looker, s);
    ck_assert(scene_wait(s, &s->stale, 30000));
    return s->status;
}

static void sleep_begins(struct scene *s, unsigned clients)
{
    memset(files, 0, sizeof files);
    ck_assert(scene_start(s, clients, NULL));
    actor_new(&s->c->clients[0], writer, s);
    ck_assert(scene_wait(s, &s->written, 3000));
    scene_cut(s, 0, true, true, true);
}

static void sleep_ends(struct scene *s)
{
    scene_cut(s, 0, true, true, false);
    actor_new(&s->c->clients[0], syncer, s);
    ck_assert(scene_wait(s, &s->ended, 30000));
}

/* Somebody reads one file: both have what was saved. */
START_TEST(read_elsewhere)
{
    struct scene s = {0};

    sleep_begins(&s, 2);
    ck_assert_int_eq(content(&s, 1, F), 'o');
    sleep_ends(&s);
    ck_assert_int_eq(files[F].status, 0);
    ck_assert_int_eq(files[G].status, 0);
    ck_assert_int_eq(content(&s, 1, F), 'a');
    ck_assert_int_eq(content(&s, 1, G), 'a');
}
END_TEST

/* Somebody writes one file: that one fails here, and has what was written there. */
START_TEST(written_elsewhere)
{
    struct scene s = {0};

    sleep_begins(&s, 2);
    actor_new(&s.c->clients[1], replacer, &s);
    ck_assert(scene_wait(&s, &s.replaced, 20000));
    sleep_ends(&s);
    ck_assert_int_eq(files[F].status, -TC_E_IO);
    ck_assert_int_eq(files[G].status, 0);
    ck_assert_int_eq(content(&s, 1, F), 'b');
    ck_assert_int_eq(content(&s, 1, G), 'a');
}
END_TEST

/* The same, and whoever wrote died before an entry said that it had. */
START_TEST(writer_died)
{
    struct scene s = {0};

    sleep_begins(&s, 3);
    actor_new(&s.c->clients[1], replacer, &s);
    ck_assert(scene_wait(&s, &s.replaced, 20000));
    client_kill(&s.c->clients[1]);
    sleep_ends(&s);
    ck_assert_int_eq(files[F].status, -TC_E_IO);
    ck_assert_int_eq(files[G].status, 0);
    ck_assert_int_eq(content(&s, 2, F), 'b');
}
END_TEST

/* Who reads a file that its writer left takes X, and writes again what it found. It dies with that. */
START_TEST(reader_died)
{
    struct scene s = {0};

    sleep_begins(&s, 3);
    ck_assert_int_eq(content(&s, 1, F), 'o');
    client_kill(&s.c->clients[1]);
    sleep_ends(&s);
    ck_assert_int_eq(files[F].status, 0);
    ck_assert_int_eq(content(&s, 2, F), 'a');
}
END_TEST

/* ---- what was taken is not used ------------------------------------------------------------------------- */

/* Writes file F as soon as it may. */
static void late_writer(struct actor *a)
{
    struct scene *s = a->arg;

    s->ended = write_all(a, files[F].f, 'c') == 0;
}

/* Makes file F longer as soon as it may. */
static void late_appender(struct actor *a)
{
    struct scene *s = a->arg;

    s->ended = a_write(a, files[F].f, "c", 1, 0, true) == 0;
}

/* Looks at the size that it has cached, last when the other one's write has been answered. */
static void watcher(struct actor *a)
{
    struct scene *s = a->arg;

    for (bool last = false; !last; actor_sleep(a, 20000)) {
        last = s->ended;
        if (a_getattr(a, files[F].ino))
            return;
    }
    s->n = a->size;
    s->stale = true;
}

/* The first write after waking is under an X of now: who has the file cached sees it. */
START_TEST(write_after_waking)
{
    struct scene s = {0};

    sleep_begins(&s, 2);
    ck_assert_int_eq(content(&s, 1, F), 'o');
    scene_run(&s, 1000); /* client 1 has it clean, and cached */
    ck_assert_int_eq(content(&s, 1, F), 'o');
    s.stale = false;
    actor_new(&s.c->clients[1], watcher, &s);
    actor_new(&s.c->clients[0], late_appender, &s);
    scene_cut(&s, 0, true, true, false);
    ck_assert(scene_wait(&s, &s.stale, 30000));
    ck_assert_uint_eq(s.n, LEN + 1);
}
END_TEST

/* Nothing is answered under an X that may have been taken, however long the session lives. */
START_TEST(no_write_without_right)
{
    struct scene s = {.ttl_ms = 10000};

    sleep_begins(&s, 2);
    ck_assert_int_eq(content(&s, 1, F), 'o');
    actor_new(&s.c->clients[0], late_writer, &s);
    scene_run(&s, 500);
    ck_assert(!s.ended);
    scene_cut(&s, 0, true, true, false);
    ck_assert(scene_wait(&s, &s.ended, 30000));
    ck_assert_int_eq(content(&s, 1, F), 'c');
}
END_TEST

/* The answer that granted X is lost, and X taken before it is given once more. */
START_TEST(grant_of_before)
{
    struct scene s = {0};

    sleep_begins(&s, 2);
    sleep_ends(&s);
    scene_run(&s, 5000); /* X was given back */
    s.holds[0] = (struct hold){MSG_LEASE_GET_X, WIRE_REPLY, s.c->clients[0].node, UINT64_MAX, 1};
    s.ended = false;
    actor_new(&s.c->clients[0], late_writer, &s);
    scene_run(&s, 20);
    ck_assert_uint_eq(s.holds[0].times, 0);
    scene_cut(&s, 0, true, true, true);
    ck_assert_int_eq(content(&s, 1, F), 'a');
    scene_run(&s, 1000);
    scene_cut(&s, 0, true, true, false);
    ck_assert(scene_wait(&s, &s.ended, 30000));
    ck_assert_int_eq(content(&s, 1, F), 'c');
}
END_TEST

/* ---- a truncate under way -------------------------------------------------------------------------------- */

static void cutter(struct actor *a)
{
    struct scene *s = a->arg;

    s->replaced = a_truncate(a, files[F].ino, 5000) == 0;
}

static void truncate_survives(struct scene *s)
{
    sleep_ends(s);
    ck_assert_int_eq(files[F].status, 0);
    ck_assert(s->replaced);
    s->stale = false;
    actor_new(&s->c->clients[1], short_looker, s);
    ck_assert(scene_wait(s, &s->stale, 30000));
    ck_assert_int_eq(s->status, 'a');
}

/* One message of it is lost: @kind. It is done once, and what was written before it is there. */
static void truncate_lost(uint8_t kind)
{
    struct scene s = {0};

    memset(files, 0, sizeof files);
    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[0], writer, &s);
    ck_assert(scene_wait(&s, &s.written, 3000));
    s.holds[0] = (struct hold){MSG_SETATTR, kind, NULL, UINT64_MAX, 1};
    actor_new(&s.c->clients[0], cutter, &s);
    scene_run(&s, 20);
    ck_assert_uint_eq(s.holds[0].times, 0);
    scene_cut(&s, 0, true, true, true);
    s.n = F;
    actor_new(&s.c->clients[1], looker, &s);
    ck_assert(scene_wait(&s, &s.stale, 30000));
    truncate_survives(&s);
}

START_TEST(truncate_answer_lost)
{
    truncate_lost(WIRE_REPLY);
}
END_TEST

START_TEST(truncate_request_lost)
{
    truncate_lost(WIRE_REQUEST);
}
END_TEST

/* The suspended client hears a recall, which stops waiting for the truncate. Its own truncate must not count as another client's write. */
START_TEST(truncate_passed_by_recall)
{
    struct scene s = {0};

    memset(files, 0, sizeof files);
    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[0], writer, &s);
    ck_assert(scene_wait(&s, &s.written, 3000));
    scene_cut(&s, 0, true, false, true);
    actor_new(&s.c->clients[0], cutter, &s);
    scene_run(&s, 2100);
    ck_assert_int_eq(content(&s, 1, F), 'o');
    scene_run(&s, 500);
    s.holds[0] = (struct hold){MSG_SETATTR, WIRE_REPLY, NULL, 100 * NS_PER_MS, 10};
    truncate_survives(&s);
}
END_TEST

/* ---- what nobody asked for ------------------------------------------------------------------------------- */

static struct file_lock whole(uint64_t owner)
{
    return (struct file_lock){.owner = owner, .end = UINT64_MAX, .family = LOCK_RANGES, .type = LOCK_EXCLUSIVE};
}

static void locker(struct actor *a)
{
    struct scene *s = a->arg;
    struct file_lock l = whole(1);

    s->replaced = a_lock(a, files[G].f, &l, 0) == 0;
}

static void lock_looker(struct actor *a)
{
    struct scene *s = a->arg;
    struct file_lock l = whole(2);
    struct tc_file *f;

    s->stale = a_open(a, files[G].ino, TC_OPEN_READ | TC_OPEN_WRITE, &f) == 0 && a_lock_test(a, f, &l) == 0 && a->found;
    s->ended = true;
}

/* One file is taken, by the next leader if @killed; the session goes on, and so does a lock on the other. */
static void goes_on(struct scene *s, bool killed)
{
    actor_new(&s->c->clients[0], writer, s);
    ck_assert(scene_wait(s, &s->written, 3000));
    actor_new(&s->c->clients[0], locker, s);
    ck_assert(scene_wait(s, &s->replaced, 500));
    scene_cut(s, 0, true, true, true);
    if (killed)
        member_kill(cluster_leader(s->c));
    ck_assert_int_eq(content(s, 1, F), 'o');
    scene_run(s, 10000);
    sleep_ends(s);
    ck_assert_int_eq(files[F].status, 0);
    ck_assert_int_eq(files[G].status, 0);
    s->ended = s->stale = false;
    actor_new(&s->c->clients[1], lock_looker, s);
    ck_assert(scene_wait(s, &s->ended, 30000));
    ck_assert(s->stale);
}

START_TEST(session_goes_on)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 2, NULL));
    goes_on(&s, false);
}
END_TEST

/* The next leader has not heard the client: the session's row says what it can do, if it was opened since the level is in force. */
START_TEST(next_leader)
{
    struct scene s = {0};

    sleep_begins(&s, 2);
    ck_assert_int_eq(content(&s, 1, F), 'o');
    sleep_ends(&s);
    client_kill(&s.c->clients[0]);
    client_boot(&s.c->clients[0]);
    s.done = FILES;
    s.written = s.ended = false;
    goes_on(&s, true);
}
END_TEST

/* Somebody wants what it had locked: that ends the session, and the data is saved in the next. */
START_TEST(session_ends)
{
    struct scene s = {0};

    memset(files, 0, sizeof files);
    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[0], writer, &s);
    ck_assert(scene_wait(&s, &s.written, 3000));
    actor_new(&s.c->clients[0], locker, &s);
    ck_assert(scene_wait(&s, &s.replaced, 500));
    scene_cut(&s, 0, true, true, true);
    actor_new(&s.c->clients[1], lock_looker, &s);
    ck_assert(scene_wait(&s, &s.ended, 30000));
    ck_assert(!s.stale);
    s.ended = false;
    sleep_ends(&s);
    ck_assert_int_eq(files[F].status, 0);
    ck_assert_int_eq(content(&s, 1, F), 'a');
    ck_assert_int_eq(content(&s, 1, G), 'a');
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {read_elsewhere,     written_elsewhere,      writer_died,     reader_died,
                                  write_after_waking, no_write_without_right, grant_of_before, truncate_answer_lost,
                                  truncate_request_lost, session_goes_on,     next_leader,     session_ends,
                                  truncate_passed_by_recall};

    return cases_run("sleep", tests, ARRAY_SIZE(tests));
}
