/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases: conditional renames (PROTOCOL 9.6) against each other, against writes in place, and below their feature level. */
#include <stdio.h>
#include <sys/stat.h>

#include "meta/fsm/fsm.h"
#include "meta/server/server.h"
#include "sim/scene.h"

enum { RACERS = 6 };

struct play {
    struct scene s;
    uint64_t dir;
    struct tc_file *file;
    struct expected version;
    unsigned ready, won, lost;
    int status;
    bool done;
};

/* Runs @fn on client @i to its end. */
static int step(struct play *p, unsigned i, actor_fn *fn)
{
    struct actor *a = actor_new(&p->s.c->clients[i], fn, p);

    ck_assert(scene_wait(&p->s, &a->done, 60000));
    return p->status;
}

static void write_in_place(struct actor *a)
{
    struct play *p = a->arg;

    ck_assert_int_eq(a_write(a, p->file, "12345678", 8, 0, false), 0);
}

/* The files "f", which stays open, and "new", in a directory that asynchronous metadata delegates to this client. */
static void prepare(struct actor *a)
{
    struct play *p = a->arg;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "d", S_IFDIR | 0755, true), 0);
    p->dir = a->ino;
    actor_sleep(a, 100 * NS_PER_MS); /* the client's stream opens */
    ck_assert_int_eq(a_make(a, p->dir, "new", S_IFREG | 0644, true), 0);
    ck_assert_int_eq(a_make(a, p->dir, "f", S_IFREG | 0644, true), 0);
    ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_WRITE, &p->file), 0);
    write_in_place(a);
}

static void read_version(struct actor *a)
{
    struct play *p = a->arg;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_lookup(a, p->dir, "f"), 0);
    p->version = (struct expected){.ino = a->ino, .ctime = a->ctime, .size = a->size};
}

static void replace(struct actor *a)
{
    struct play *p = a->arg;

    p->status = a_replace_if(a, p->dir, "new", "f", &p->version);
}

static void racer(struct actor *a)
{
    struct play *p = a->arg;
    char name[16];
    int r;

    snprintf(name, sizeof name, "r%u", a->index);
    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_make(a, p->dir, name, S_IFREG | 0644, true), 0);
    for (p->ready++; p->ready < RACERS;)
        actor_sleep(a, NS_PER_MS / 10);
    r = a_replace_if(a, p->dir, name, "f", &p->version);
    ck_assert(r == 0 || r == -TC_E_CHANGED);
    p->won += r == 0;
    p->lost += r != 0;
    p->done = p->won + p->lost == RACERS;
}

static void race(struct play *p)
{
    step(p, 1, read_version);
    p->ready = p->won = p->lost = 0;
    p->done = false;
    for (unsigned i = 0; i < RACERS; i++)
        actor_new(&p->s.c->clients[i % 2], racer, p);
    ck_assert(scene_wait(&p->s, &p->done, 60000));
    ck_assert_uint_eq(p->won, 1);
}

static uint32_t level_of(struct play *p)
{
    return fsm_level(meta_server_fsm(cluster_leader(p->s.c)->server));
}

static void begin(struct play *p, bool behind)
{
    *p = (struct play){.s = {.behind = behind}};
    ck_assert(scene_start(&p->s, 2, NULL));
}

static void end(struct play *p)
{
    ck_assert(!p->s.c->failed);
    cluster_free(p->s.c);
}

/* Client 0 overwrites bytes after client @sender has read the version, and commits nothing by itself. */
static void modify_and_replace(struct play *p, unsigned sender)
{
    uint64_t began;

    step(p, 0, prepare);
    step(p, sender, read_version);
    step(p, 0, write_in_place);
    began = sim_now(p->s.c->s);
    ck_assert_int_eq(step(p, sender, replace), -TC_E_CHANGED);
    /* The lease is recalled: the rename does not wait in simulated time until the writer returns it by itself. */
    ck_assert_uint_lt(sim_now(p->s.c->s) - began, 200 * NS_PER_MS);
    step(p, 0, write_in_place);
    step(p, sender, read_version);
    ck_assert_int_eq(step(p, sender, replace), 0);
}

/* With asynchronous metadata and one client, an unconditional rename would be answered by the client itself. */
START_TEST(written_in_place)
{
    struct play p;

    for (unsigned i = 0; i < 4; i++) {
        begin(&p, i & 1);
        modify_and_replace(&p, i / 2);
        end(&p);
    }
}
END_TEST

START_TEST(the_writer_dies)
{
    struct play p;

    begin(&p, false);
    step(&p, 0, prepare);
    step(&p, 1, read_version);
    step(&p, 0, write_in_place);
    client_kill(&p.s.c->clients[0]); /* its last write was never durable, and is lost */
    ck_assert_int_eq(step(&p, 1, replace), 0);
    end(&p);
}
END_TEST

/* The leader evaluates the conditions until the operator finalizes the upgrade. Conditional operations do not raise the level. */
START_TEST(below_the_level)
{
    struct play p = {.s = {.level = LEVEL_RECOVER}};
    struct member *away;

    ck_assert(scene_start(&p.s, 2, NULL));
    scene_run(&p.s, 6000); /* the leader waits a while for servers that know a newer level */
    ck_assert_uint_eq(level_of(&p), LEVEL_RECOVER);
    away = &p.s.c->members[0];
    p.s.c->opt.level = 0; /* the upgrade */
    for (unsigned i = 0; i < 3; i++) {
        member_kill(&p.s.c->members[i]);
        if (&p.s.c->members[i] != away)
            member_boot(&p.s.c->members[i]);
    }
    scene_run(&p.s, 6000);
    modify_and_replace(&p, 1);
    race(&p);
    member_boot(away);
    scene_run(&p.s, 20000);
    ck_assert_uint_eq(level_of(&p), LEVEL_RECOVER);
    race(&p);
    ck_assert_uint_eq(level_of(&p), LEVEL_RECOVER);
    cluster_say_member(p.s.c, 0, META_UPGRADE, NULL);
    scene_run(&p.s, 1000);
    ck_assert_uint_eq(level_of(&p), LEVEL_FORMATTED);
    race(&p);
    end(&p);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {written_in_place, the_writer_dies, below_the_level};

    return cases_run("expect", tests, ARRAY_SIZE(tests));
}
