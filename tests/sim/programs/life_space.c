/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of sim-life in which a cluster with unequal disks runs out of bytes or inodes, and then suffers failures while it is full. The
 * operator must make it HEALTHY and writable again, with every synced file on three disks. With an odd seed, the files have a storage class,
 * and with every other of those it has hard disks of its own. One failure is the loss of all disks of a machine.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "sim/classes.h"
#include "sim/nemesis.h"
#include "sim/programs/life.h"

enum { EPISODES = 2, PROBE_FILES = 3 };

static struct store *random_node(struct life_story *l)
{
    struct store *s;

    do
        s = &l->c->stores[sim_below(&l->rng, l->c->opt.n_store)];
    while (s->down);
    return s;
}

static void restart_everything(struct life_story *l)
{
    for (struct member *m = l->c->members; m < l->c->members + l->c->n_members; m++) {
        member_kill(m);
        member_boot(m);
    }
    for (struct store *s = l->c->stores; s < l->c->stores + l->c->opt.n_store; s++) {
        if (!s->server)
            continue;
        store_kill(s);
        store_boot(s);
        if (!s->server)
            cluster_fail(l->c, "node %u does not start on its full disk", s->id);
    }
}

enum mishap { RESTART, ADD, DRAIN, LOSE, OTHER_DATA, MISHAPS };

/* A second failure could exceed what the files survive, so an episode loses either one disk or one machine. */
static void lose(struct life_story *l, const struct store *chosen, bool machine)
{
    for (struct store *s = l->c->stores; s < l->c->stores + l->c->opt.n_store; s++) {
        if (s == chosen || (machine && !s->down && l->disks[s->id - 1].server == l->disks[chosen->id - 1].server)) {
            cluster_log(l->c, "story: the disk of node %u dies", s->id);
            life_stop_node(s);
            life_lose_disk(l, s);
        }
    }
}

static void suffer(struct life_story *l, enum mishap what)
{
    static const char *const names[] = {"restart", "add", "drain", "lose", "other data"};
    struct store *s = random_node(l);

    cluster_log(l->c, "story: %s, node %u", names[what], s->id);
    if (what == RESTART) {
        restart_everything(l);
    } else if (what == ADD) {
        unsigned server = (unsigned)sim_below(&l->rng, l->servers + 1);

        life_add_disk(l, server, life_random_disk(l));
    } else if (what == DRAIN) {
        cluster_say(l->c, s->id, STORE_DRAIN);
    } else if (what == LOSE) {
        lose(l, s, sim_below(&l->rng, 2));
    } else {
        l->disks[s->id - 1].other_data = true;
        sim_disk_others(sim_node_disk(s->node), true);
    }
    life_wait(l, sim_below(&l->rng, 8000));
}

/* ---- the story ---- */

static bool mentions(const json_t *status, const char *words)
{
    const json_t *p;
    size_t i;

    json_array_foreach(json_object_get(status, "problems"), i, p) {
        if (strstr(json_text(p, "what", ""), words))
            return true;
    }
    return false;
}

/* Writes until ENOSPC or, if @to_the_end is false, until the first warning. */
static void fill(struct life_story *l, size_t chunk_bytes, bool to_the_end)
{
    bool warned = false;

    l->made_space = 0;
    while ((to_the_end || !warned) && life_write_file(l, chunk_bytes, -TC_E_NOSPC) == 0) {
        json_t *status = warned ? NULL : life_status(l);

        warned = warned || mentions(status, "% full") || mentions(status, "nearly full") || mentions(status, "few inodes");
        if (warned && status)
            cluster_log(l->c, "story: status warns after %u files", life_files_written());
        json_decref(status);
        life_wait(l, 200);
    }
    cluster_log(l->c, "story: %u files are written", life_files_written());
    if (!warned)
        cluster_fail(l->c, "a write failed before status gave any warning");
}

static void check_replicas(struct life_story *l)
{
    json_t *status = life_status(l), *node;
    const uint64_t needed = (uint64_t)life_files_kept() * l->c->opt.n * FILE_CHUNKS;
    uint64_t stored = 0;
    size_t i;

    json_array_foreach(json_object_get(json_object_get(status, "cluster"), "stores"), i, node)
        stored += json_u64(node, "chunks", 0);
    if (stored < needed)
        cluster_fail(l->c, "the cluster is HEALTHY with %" PRIu64 " of %" PRIu64 " replicas", stored, needed);
    json_decref(status);
}

static void episode(struct life_story *l, size_t chunk_bytes)
{
    unsigned first = (unsigned)sim_below(&l->rng, MISHAPS);

    fill(l, chunk_bytes, sim_below(&l->rng, 4));
    if (sim_below(&l->rng, 2)) /* The mishaps then find files in the trash. */
        life_delete(l, (4 + sim_below(&l->rng, 20)) * MIB);
    for (unsigned i = 0; i < MISHAPS && !l->c->failed; i++) {
        if (sim_below(&l->rng, 5) < 2)
            suffer(l, (first + i) % MISHAPS);
    }
    life_follow_advice(l);
    check_replicas(l);
    for (unsigned i = 0; i < PROBE_FILES; i++)
        (void)life_write_file(l, chunk_bytes, 0);
    (void)life_read_files(l, NULL);
}

/* Gives each of the first three servers a hard disk for a class, and keeps the replicas on the other disks. */
static void add_separate_class(struct life_story *l)
{
    struct class_req add = class_command(CLASS_ADD, "archive", (struct layout_shape){.k = 2, .m = 1, .disks = DISK_HDD});
    const struct class_req restriction = class_command(CLASS_EDIT, CLASS_DEFAULT_NAME, (struct layout_shape){.disks = DISK_SSD});

    add.uncompressed = true;
    if (cluster_class(l->c, &restriction) < 0)
        cluster_fail(l->c, "the class default cannot be restricted");
    for (unsigned server = 1; server <= 3; server++) {
        struct store *s = life_install_disk(l, server, life_random_disk(l));

        s->disk_kind = DISK_HDD;
        life_start_node(l, s);
    }
    life_wait(l, 5000);
    if (cluster_class(l->c, &add) < 0 || cluster_class(l->c, &(struct class_req){.op = CLASS_SET, .name = add.name, .ino = INO_ROOT}) < 0)
        cluster_fail(l->c, "the class is refused");
}

bool life_space(uint64_t seed, bool verbose)
{
    struct cluster_options opt = {.seed = seed, .n_meta = 3, .n_client = 1, .n = 3, .w = 2, .r = 2, .pg_count = 128, .ttl_ms = 60000,
                                  .faults = FAULT_FULL, .trash = 86400, .behind = true, .verbose = verbose};
    struct life_story l = {.c = cluster_new(&opt), .space_once = true};
    const bool inodes = seed % 3 == 0, separate = seed % 4 == 3;

    l.rng = sim_stream(seed, 0, 0);
    for (uint64_t n = 3 + sim_below(&l.rng, 3); l.c->opt.n_store < n;) {
        unsigned server = l.servers < 3 ? 0 : (unsigned)sim_below(&l.rng, l.servers + 1);
        struct store *s = life_install_disk(&l, server, life_random_disk(&l));

        if (separate)
            s->disk_kind = DISK_SSD;
        if (inodes)
            sim_disk_set_inodes(sim_node_disk(s->node), 400 + sim_below(&l.rng, 400));
    }
    if (life_start(&l))
        life_follow_advice(&l);
    if (separate && !l.c->failed)
        add_separate_class(&l);
    else if (seed % 2 && !l.c->failed)
        life_add_class(&l);
    for (unsigned i = 0; i < EPISODES && !l.c->failed; i++)
        episode(&l, inodes && i == 0 ? BLOCK_SIZE : DENSE_BYTES);
    printf("seed=%" PRIu64 " space %s files=%u disks=%u actions=%u seconds=%" PRIu64 " trace=%016" PRIx64 " %s\n", seed,
           l.c->failed ? "FAILED" : "ok", life_files_written(), l.c->opt.n_store, l.actions, (uint64_t)(sim_now(l.c->s) / NS_PER_S),
           sim_trace(l.c->s), l.c->why);
    fflush(stdout);
    return !l.c->failed;
}
