/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for bit rot (PROTOCOL 4.9). A block is corrupt on one storage node, which also loses its version, and then the file's
 * writer dies. The repair waits for the reconciliation, and that node accepts the block from no other node that is reconciling. Both must
 * complete nevertheless.
 */
#include <stdio.h>
#include <string.h>

#include "sim/nemesis.h"
#include "sim/scene.h"

enum { SIZE = 128 << 10 }; /* more than a store keeps outside of files */

static void creator(struct actor *a)
{
    struct scene *s = a->arg;
    static uint8_t data[SIZE];

    memset(data, 'a', sizeof data);
    if (!actor_ready(a) || make_file(a, LEN) || a_write(a, s->f, data, sizeof data, 0, false) || a_fsync(a, s->f))
        return;
    a_release(a, s->f, a->cl->kills);
}

static void reader(struct actor *a)
{
    struct scene *s = a->arg;

    s->status = actor_ready(a) ? read_file(a, LEN) : -TC_E_IO;
    s->ended = true;
}

static void read_by(struct scene *s, unsigned client)
{
    s->ended = false;
    actor_new(&s->c->clients[client], reader, s);
    ck_assert(scene_wait(s, &s->ended, 20000));
    ck_assert_int_eq(s->status, 0);
}

struct folder {
    struct sim_disk *disk;
    char path[32];
    unsigned flipped;
};

static int flip_first_block(void *arg, const char *name)
{
    struct folder *f = arg;
    char path[300];

    (void)snprintf(path, sizeof path, "%s/%s", f->path, name);
    f->flipped += sim_disk_flip(f->disk, path, 5, 1);
    return 0;
}

static void rot(struct store *store)
{
    struct folder f = {.disk = sim_node_disk(store->node)};

    for (unsigned i = 0; i < 16; i++) {
        int r;

        (void)snprintf(f.path, sizeof f.path, "store/data/%02x", i);
        r = vfs_list(sim_disk_vfs(f.disk), f.path, flip_first_block, &f);
        ck_assert(r == 0 || r == -TC_E_NOENT);
    }
    ck_assert_uint_eq(f.flipped, 1);
}

static void rot_then_death(unsigned which)
{
    struct scene s = {.faults = FAULT_ROT};
    struct store *one, *other;

    ck_assert(scene_start(&s, 3, NULL));
    one = &s.c->stores[(which + 1) % 3];
    other = &s.c->stores[(which + 2) % 3];
    actor_new(&s.c->clients[0], creator, &s);
    scene_run(&s, 10000);
    ck_assert(s.written);
    store_kill(one);
    store_kill(other);
    rot(&s.c->stores[which]);
    scene_run(&s, 36000); /* it finds nobody to repair from, and tries more and more seldom */
    store_boot(one);
    store_boot(other);
    actor_new(&s.c->clients[0], replacer, &s);
    ck_assert(scene_wait(&s, &s.replaced, 10000));
    client_kill(&s.c->clients[0]);
    read_by(&s, 1);
    scene_run(&s, 70000);
    store_kill(one);
    read_by(&s, 2);
}

START_TEST(on_the_first_store)
{
    rot_then_death(0);
}
END_TEST

START_TEST(on_the_second_store)
{
    rot_then_death(1);
}
END_TEST

START_TEST(on_the_third_store)
{
    rot_then_death(2);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {on_the_first_store, on_the_second_store, on_the_third_store};

    return cases_run("rot", tests, ARRAY_SIZE(tests));
}
