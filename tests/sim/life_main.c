/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sim-life: simulates the life cycle of a cluster with unequal disks. In each episode the cluster runs out of bytes or inodes, and then
 * suffers failures while it is full. An operator who does only what status suggests must make it HEALTHY and writable again, with every
 * synced file on three disks. With an odd seed, the files also have a storage class.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "admin/status_documents.h"
#include "sim/actor.h"
#include "sim/classes.h"
#include "sim/life.h"
#include "sim/nemesis.h"
#include "sim/seed_runner.h"

enum { EPISODES = 2, FILES_MAX = 4096, FILE_CHUNKS = 8, PROBE_FILES = 3 };
#define DENSE_BYTES ((size_t)128 << 10) /* of each chunk, so that small disks hold enough chunks for an even spread */
#define STEP_MS 50u

static struct {
    struct file {
        uint64_t ino;
        size_t chunk_bytes; /* 0: it is deleted, or was never synced */
    } files[FILES_MAX];
    unsigned n_files, oldest, oldest_trashed;
    size_t chunk_bytes; /* of the next file */
    uint64_t to_delete;
    int (*job)(struct actor *a); /* NULL: the user is idle */
    int status;
} user;

/* ---- the user ---- */

static const uint8_t *content(unsigned file, unsigned chunk)
{
    static uint8_t data[DENSE_BYTES];

    memset(data, (int)(1 + (file * FILE_CHUNKS + chunk) % 251), sizeof data);
    return data;
}

static uint64_t offset_of(unsigned chunk)
{
    return (uint64_t)chunk * CHUNK_SIZE + CHUNK_SIZE / 2;
}

static const char *name_of(unsigned file)
{
    static char name[16];

    snprintf(name, sizeof name, "%u", file);
    return name;
}

static int write_file(struct actor *a)
{
    unsigned i = user.n_files++;
    struct tc_file *f;
    int r = a_make(a, tc_client_root(a->cl->tc), name_of(i), S_IFREG | 0644, true);

    ASSERT(i < FILES_MAX);
    user.files[i].ino = a->ino;
    if (r < 0 || (r = a_open(a, a->ino, TC_OPEN_WRITE, &f)) < 0)
        return r;
    for (unsigned k = 0; k < FILE_CHUNKS && r == 0; k++)
        r = a_write(a, f, content(i, k), user.chunk_bytes, offset_of(k), false);
    if (r == 0)
        r = a_fsync(a, f);
    tc_release(a->cl->tc, f);
    user.files[i].chunk_bytes = r == 0 ? user.chunk_bytes : 0;
    return r;
}

static int delete_files(struct actor *a)
{
    int r = 0;

    for (; user.to_delete && user.oldest < user.n_files && r == 0; user.oldest++) {
        r = a_unlink(a, tc_client_root(a->cl->tc), name_of(user.oldest), false);
        user.to_delete -= MIN(user.to_delete, (uint64_t)user.files[user.oldest].chunk_bytes * FILE_CHUNKS);
        user.files[user.oldest].chunk_bytes = 0;
    }
    return r;
}

static int empty_trash(struct actor *a)
{
    int r = 0;

    for (; user.oldest_trashed < user.oldest && (r == 0 || r == -TC_E_NOENT); user.oldest_trashed++)
        r = a_drop(a, tc_client_root(a->cl->tc), name_of(user.oldest_trashed));
    return r;
}

static int verify_files(struct actor *a)
{
    int r = 0;

    for (unsigned i = user.oldest; i < user.n_files && r == 0; i++) {
        size_t len = user.files[i].chunk_bytes;
        struct tc_file *f;

        if (!len || (r = a_open(a, user.files[i].ino, TC_OPEN_READ, &f)) < 0)
            continue;
        for (unsigned k = 0; k < FILE_CHUNKS && r == 0; k++) {
            r = a_read(a, f, offset_of(k), len);
            if (r == 0 && (a->len != len || memcmp(a->data, content(i, k), len) != 0))
                r = -TC_E_IO;
        }
        tc_release(a->cl->tc, f);
    }
    return r;
}

static void user_main(struct actor *a)
{
    while (actor_ready(a)) {
        if (user.job)
            user.status = user.job(a);
        user.job = NULL;
        actor_sleep(a, STEP_MS * NS_PER_MS);
    }
}

/* Returns the job's status. Any error but @allowed fails the run. */
static int perform(struct life_story *l, int (*job)(struct actor *a), int allowed, const char *what)
{
    user.job = job;
    for (unsigned ms = 0; user.job && ms < 60000; ms += STEP_MS)
        life_wait(l, STEP_MS);
    if (user.job || (user.status < 0 && user.status != allowed))
        cluster_fail(l->c, "%s: %s", what, user.job ? "it hangs" : tc_error_name(user.status));
    return l->c->failed ? -TC_E_IO : user.status;
}

void life_delete(struct life_story *l, uint64_t bytes)
{
    user.to_delete = bytes;
    (void)perform(l, delete_files, 0, "deleting files");
}

void life_empty_trash(struct life_story *l)
{
    (void)perform(l, empty_trash, -TC_E_NOENT, "emptying the trash");
}

/* ---- the disks ---- */

/* A deleted file frees its space when the filesystem commits. */
static void commit_disks(void *arg)
{
    struct cluster *c = arg;

    for (unsigned i = 0; i < c->opt.n_meta + c->opt.n_store; i++)
        sim_disk_commit(sim_node_disk(cluster_node(c, i)));
    sim_at(c->s, sim_now(c->s) + NS_PER_S, commit_disks, c);
}

void life_wait(struct life_story *l, uint64_t ms)
{
    cluster_run_until(l->c, sim_now(l->c->s) + ms * NS_PER_MS);
}

uint64_t life_random_disk(struct life_story *l)
{
    return (64 + sim_below(&l->rng, sim_below(&l->rng, 4) ? 64 : 256)) * MIB;
}

static struct store *install_disk(struct life_story *l, unsigned server, uint64_t bytes)
{
    struct store *s = store_new(l->c);

    l->server_of[s->id - 1] = server ? server : ++l->servers;
    snprintf(s->zone, sizeof s->zone, "m%u", l->server_of[s->id - 1]);
    s->disk_bytes = bytes;
    cluster_log(l->c, "story: node %u has %" PRIu64 " MiB on %s", s->id, bytes / MIB, s->zone);
    return s;
}

void life_add_disk(struct life_story *l, unsigned server, uint64_t bytes)
{
    store_boot(install_disk(l, server, bytes));
}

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
        store_kill(s);
        sim_disk_others(sim_node_disk(s->node), false);
        sim_disk_erase(sim_node_disk(s->node));
        s->down = true;
    } else {
        l->other_data[s->id - 1] = true;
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
static void fill(struct life_story *l, bool to_the_end)
{
    bool warned = false;

    while ((to_the_end || !warned) && perform(l, write_file, -TC_E_NOSPC, "filling the cluster") == 0) {
        json_t *status = warned ? NULL : life_status(l);

        warned = warned || mentions(status, "% full") || mentions(status, "nearly full") || mentions(status, "few inodes");
        json_decref(status);
        life_wait(l, 200);
    }
    cluster_log(l->c, "story: %u files are written", user.n_files);
    if (!warned)
        cluster_fail(l->c, "a write failed before status gave any warning");
}

static void check_replicas(struct life_story *l)
{
    json_t *status = life_status(l), *node;
    uint64_t needed = 0, stored = 0;
    size_t i;

    for (i = user.oldest; i < user.n_files; i++)
        needed += user.files[i].chunk_bytes ? l->c->opt.n * FILE_CHUNKS : 0;
    json_array_foreach(json_object_get(json_object_get(status, "cluster"), "stores"), i, node)
        stored += json_u64(node, "chunks", 0);
    if (stored < needed)
        cluster_fail(l->c, "the cluster is HEALTHY with %" PRIu64 " of %" PRIu64 " replicas", stored, needed);
    json_decref(status);
}

static void episode(struct life_story *l)
{
    unsigned first = (unsigned)sim_below(&l->rng, MISHAPS);

    fill(l, sim_below(&l->rng, 4));
    if (sim_below(&l->rng, 2)) /* The mishaps then find files in the trash. */
        life_delete(l, (4 + sim_below(&l->rng, 20)) * MIB);
    for (unsigned i = 0; i < MISHAPS && !l->c->failed; i++) {
        if (sim_below(&l->rng, 5) < 2)
            suffer(l, (first + i) % MISHAPS);
    }
    life_follow_advice(l);
    check_replicas(l);
    for (unsigned i = 0; i < PROBE_FILES; i++)
        (void)perform(l, write_file, 0, "writing to the HEALTHY cluster");
    (void)perform(l, verify_files, 0, "reading the synced files");
}

/* Every cluster of the story has three servers, which is enough for 2+1. */
static void add_class(struct life_story *l)
{
    struct class_req req = class_command(CLASS_ADD, "archive", (struct layout_shape){.k = 2, .m = 1});
    int r;

    req.uncompressed = true; /* The disks would never fill up otherwise. */
    r = cluster_class(l->c, &req);
    if (r == 0)
        r = cluster_class(l->c, &(struct class_req){.op = CLASS_SET, .name = req.name, .ino = INO_ROOT});
    if (r < 0)
        cluster_fail(l->c, "the class is refused: %s", tc_error_name(r));
}

static bool story(uint64_t seed, bool verbose)
{
    struct cluster_options opt = {.seed = seed, .n_meta = 3, .n_client = 1, .n = 3, .w = 2, .r = 2, .pg_count = 128, .ttl_ms = 60000,
                                  .faults = FAULT_FULL, .trash = 86400, .behind = true, .verbose = verbose};
    struct life_story l = {.c = cluster_new(&opt)};
    bool inodes = seed % 3 == 0;

    l.rng = sim_stream(seed, 0, 0);
    for (uint64_t n = 3 + sim_below(&l.rng, 3); l.c->opt.n_store < n;) {
        unsigned server = l.servers < 3 ? 0 : (unsigned)sim_below(&l.rng, l.servers + 1);
        struct store *s = install_disk(&l, server, life_random_disk(&l));

        if (inodes)
            sim_disk_set_inodes(sim_node_disk(s->node), 400 + sim_below(&l.rng, 400));
    }
    for (unsigned i = 0; i < l.c->n_members; i++)
        tool_members_add(&l.members, l.c->members[i].id, l.c->members[i].endpoint);
    l.observer = sim_node_boot(sim_node_new(l.c->s, "observer"));
    if (cluster_start(l.c)) {
        commit_disks(l.c);
        actor_new(&l.c->clients[0], user_main, NULL);
        life_follow_advice(&l);
    }
    if (seed % 2 && !l.c->failed)
        add_class(&l);
    for (unsigned i = 0; i < EPISODES && !l.c->failed; i++) {
        user.chunk_bytes = inodes && i == 0 ? BLOCK_SIZE : DENSE_BYTES;
        episode(&l);
    }
    printf("seed=%" PRIu64 " %s files=%u disks=%u actions=%u seconds=%" PRIu64 " trace=%016" PRIx64 " %s\n", seed,
           l.c->failed ? "FAILED" : "ok", user.n_files, l.c->opt.n_store, l.actions, (uint64_t)(sim_now(l.c->s) / NS_PER_S),
           sim_trace(l.c->s), l.c->why);
    fflush(stdout);
    return !l.c->failed;
}

/* With --time=0, only the outages run, which are much shorter. The story has a fixed number of episodes, so other values are refused. */
static bool run(uint64_t seed, uint64_t seconds, bool verbose)
{
    return life_outages(seed, verbose) && (!seconds || story(seed, verbose));
}

int main(int argc, char **argv)
{
    return seed_runner_main_limited(argc, argv, run, 0, 0);
}
