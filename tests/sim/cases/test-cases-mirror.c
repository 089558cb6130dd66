/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for the change index that a mirror relies on (PROTOCOL 18.1 and 18.2), while servers fail. A copy of one directory is kept
 * in memory and updated only where the index and the block versions say that something has changed. It must then equal the snapshot, which
 * is read in full.
 */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/wire/block_versions.h"
#include "common/wire/messages/snapshot_diff.h"
#include "sim/scene.h"
#include "unit/seed-offset.h"

enum { NAMES_MAX = 900, BLOCKS = 4, FILE_MAX = BLOCKS * BLOCK_SIZE, ROUNDS = 12 };

struct copied {
    uint64_t ino; /* 0: there is no file of this name */
    size_t size;
    uint8_t data[FILE_MAX];
    bool listed;
};

static struct {
    struct scene s;
    uint64_t top, base; /* the live directory, and the snapshot that the copy was made from */
    unsigned names, blocks_skipped, blocks_sent;
    bool interrupt, paused; /* With @interrupt, the diff pauses after its first page until the test clears @paused. */
    struct copied copy[NAMES_MAX];
} mirror;

static const char *name_in(char text[16], unsigned n)
{
    (void)snprintf(text, 16, "%u", n);
    return text;
}
#define NAME(n) name_in((char[16]){0}, n)

static void must(int status)
{
    if (status != 0)
        ck_abort_msg("%s", tc_error_name(status));
}

static uint64_t find(struct actor *a, uint64_t dir, unsigned n)
{
    int status = a_lookup(a, dir, NAME(n));

    if (status == -TC_E_NOENT)
        return 0;
    must(status);
    return a->ino;
}

static void read_range(struct actor *a, uint64_t ino, uint64_t off, size_t len)
{
    struct tc_file *f;

    must(a_open(a, ino, TC_OPEN_READ, &f));
    must(a_read(a, f, off, len));
    a_release(a, f, a->cl->kills);
}

static uint64_t snapshot(struct actor *a, const char *name)
{
    int status;

    while ((status = a_snapshot(a, mirror.top, name)) == -TC_E_BUSY)
        ;
    must(status);
    return a->ino;
}

/* ---- the mirror ---- */

static void list_changes(struct actor *a, uint64_t newer)
{
    struct snapshot_diff_req req = {.older = mirror.base, .newer = newer, .query = DIFF_CHANGES};
    struct wire_arena arena = {0};
    uint8_t cursor[512];

    do {
        struct snapshot_diff_res res;

        must(a_snapshot_diff(a, &req));
        must(wire_decode(slice_of(a->data, a->len), &snapshot_diff_res_schema, &arena, &res));
        for (uint32_t i = 0; i < res.entries.n; i++) {
            char name[16];

            (void)snprintf(name, sizeof name, "%.*s", (int)res.entries.items[i].name.n, res.entries.items[i].name.p);
            mirror.copy[strtoul(name, NULL, 10)].listed = true;
        }
        if (res.cursor.n)
            memcpy(cursor, res.cursor.p, res.cursor.n);
        req.cursor = (struct wire_bin){cursor, res.cursor.n};
        if (mirror.interrupt && req.cursor.n) {
            must(a_snapshot_remove(a, mirror.top, "between"));
            mirror.interrupt = false;
            for (mirror.paused = true; mirror.paused;)
                actor_sleep(a, NS_PER_MS);
        }
    } while (req.cursor.n);
    wire_arena_fini(&arena);
}

static void read_versions(struct actor *a, uint64_t view, struct tc_block_run ret[BLOCKS])
{
    const struct tc_block_versions *v = (const void *)a->data;

    must(a_block_versions(a, view, BLOCKS));
    for (uint64_t r = 0, b = 0; r < v->n_runs; r++) {
        for (uint32_t k = 0; k < v->runs[r].count; k++)
            ret[b++] = v->runs[r];
    }
}

static void update_file(struct actor *a, uint64_t newer, unsigned n)
{
    struct tc_block_run old[BLOCKS] = {0}, new[BLOCKS] = {0};
    struct copied *c = &mirror.copy[n];
    uint64_t view = find(a, newer, n);
    size_t size = view ? a->size : 0;

    if (c->ino != ino_count(view))
        *c = (struct copied){.ino = ino_count(view)};
    else if (view)
        read_versions(a, find(a, mirror.base, n), old);
    if (view)
        read_versions(a, view, new);
    c->size = size;
    memset(c->data + size, 0, FILE_MAX - size);
    for (size_t b = 0; b * BLOCK_SIZE < size; b++) {
        if (old[b].epoch == new[b].epoch && old[b].seq == new[b].seq && old[b].visible == new[b].visible) {
            mirror.blocks_skipped += new[b].visible > 0;
            continue;
        }
        read_range(a, view, b * BLOCK_SIZE, BLOCK_SIZE);
        memcpy(c->data + b * BLOCK_SIZE, a->data, a->len);
        mirror.blocks_sent++;
    }
}

static void verify_file(struct actor *a, uint64_t newer, unsigned n)
{
    const struct copied *c = &mirror.copy[n];
    uint64_t view = find(a, newer, n);

    ck_assert_msg(c->ino == ino_count(view), "the change of entry %u was missed", n);
    if (view) {
        read_range(a, view, 0, FILE_MAX);
        ck_assert_msg(a->len == c->size && memcmp(a->data, c->data, c->size) == 0, "the copy of file %u differs", n);
    }
}

/* Runs are numbered from 1, and each deletes the snapshot of the one before. */
static void run_mirror(struct actor *a, unsigned run)
{
    uint64_t newer = snapshot(a, NAME(run));

    list_changes(a, newer);
    for (unsigned n = 0; n < mirror.names; n++) {
        if (mirror.copy[n].listed)
            update_file(a, newer, n);
        mirror.copy[n].listed = false;
        verify_file(a, newer, n);
    }
    must(a_snapshot_remove(a, mirror.top, NAME(run - 1)));
    mirror.base = newer;
}

static void add_mirror(struct actor *a)
{
    ck_assert(actor_ready(a));
    must(a_make(a, tc_client_root(a->cl->tc), "top", S_IFDIR | 0755, true));
    mirror.top = a->ino;
    mirror.base = snapshot(a, NAME(0));
}

static void start(uint64_t seed, unsigned names, actor_fn *sender)
{
    memset(&mirror, 0, sizeof mirror);
    mirror.s = (struct scene){.seed = seed, .snapshots = true, .behind = true, .trash = 3600};
    mirror.names = names;
    ck_assert(scene_start(&mirror.s, 2, NULL));
    actor_new(&mirror.s.c->clients[0], sender, NULL);
}

/* ---- a snapshot in between is deleted, and the leader dies, between two pages ---- */

static void send_many(struct actor *a)
{
    add_mirror(a);
    for (unsigned n = 0; n < NAMES_MAX; n++)
        must(a_make(a, mirror.top, NAME(n), S_IFREG | 0644, true));
    run_mirror(a, 1);
    for (unsigned n = NAMES_MAX; n > 0; n--) {
        if (n == NAMES_MAX / 2) /* The rest sort first, so the sweep moves them to where an ascending cursor would have been. */
            (void)snapshot(a, "between");
        must(a_truncate(a, find(a, mirror.top, n - 1), 1));
    }
    mirror.interrupt = true;
    run_mirror(a, 2);
    mirror.s.ended = true;
}

START_TEST(swept_between_pages)
{
    start(0, NAMES_MAX, send_many);
    ck_assert(scene_wait(&mirror.s, &mirror.paused, 120000));
    scene_run(&mirror.s, 5000);
    member_kill(cluster_leader(mirror.s.c));
    mirror.paused = false;
    ck_assert(scene_wait(&mirror.s, &mirror.s.ended, 120000));
}
END_TEST

/* ---- another client makes random changes, and servers fail at random ---- */

static void overwrite(struct actor *a, uint64_t ino)
{
    uint64_t off = sim_below(&a->rng, FILE_MAX);
    uint8_t data[BLOCK_SIZE];
    struct tc_file *f;

    memset(data, 1 + (int)sim_below(&a->rng, 255), sizeof data);
    must(a_open(a, ino, TC_OPEN_WRITE, &f));
    must(a_write(a, f, data, MIN(sizeof data, FILE_MAX - off), off, false));
    a_release(a, f, a->cl->kills);
}

static void change(struct actor *a)
{
    unsigned n = (unsigned)sim_below(&a->rng, mirror.names), other = (unsigned)sim_below(&a->rng, mirror.names);
    uint64_t what = sim_below(&a->rng, 12), ino = find(a, mirror.top, n);

    if (!ino) {
        if (what < 6 || a_restore(a, mirror.top, NAME(n), mirror.top, NAME(n)) != 0)
            must(a_make(a, mirror.top, NAME(n), S_IFREG | 0644, true));
    } else if (what == 0) {
        must(a_unlink(a, mirror.top, NAME(n), false));
    } else if (what == 1) {
        must(a_rename(a, mirror.top, NAME(n), mirror.top, NAME(other), 0));
    } else if (what < 5) {
        must(a_truncate(a, ino, what == 2 ? 0 : sim_below(&a->rng, FILE_MAX)));
        must(a_truncate(a, ino, sim_below(&a->rng, FILE_MAX)));
    } else {
        overwrite(a, ino);
    }
}

static void keep_changing(struct actor *a)
{
    while (actor_ready(a) && !mirror.s.ended) {
        if (mirror.base)
            change(a);
        actor_sleep(a, 20 * NS_PER_MS);
    }
}

static void send_rounds(struct actor *a)
{
    add_mirror(a);
    for (unsigned run = 1; run <= ROUNDS; run++) {
        actor_sleep(a, sim_below(&a->rng, 600) * NS_PER_MS);
        run_mirror(a, run);
    }
    mirror.s.ended = true;
}

static void fail_one_server(struct cluster *c)
{
    struct sim_rng *rng = sim_rng(c->s);
    struct member *leader = sim_below(rng, 3) ? NULL : cluster_leader(c);
    struct store *store = &c->stores[sim_below(rng, 3)];

    if (leader)
        member_kill(leader);
    else
        store_kill(store);
    scene_run(&mirror.s, 100 + sim_below(rng, 1000));
    if (leader)
        member_boot(leader);
    else
        store_boot(store);
}

START_TEST(random_changes_and_faults)
{
    const char *seeds = getenv("TC_SEEDS");

    for (uint64_t seed = 1; seed <= (seeds ? strtoull(seeds, NULL, 10) : 8); seed++) {
        start(seed_offset() + seed, 8, send_rounds);
        actor_new(&mirror.s.c->clients[1], keep_changing, NULL);
        for (unsigned faults = 0; faults < 100 && !scene_wait(&mirror.s, &mirror.s.ended, 500); faults++)
            fail_one_server(mirror.s.c);
        ck_assert(mirror.s.ended && !mirror.s.c->failed);
        ck_assert(mirror.blocks_sent > 0 && mirror.blocks_skipped > 0);
        cluster_free(mirror.s.c);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {swept_between_pages, random_changes_and_faults};

    return cases_run("cases-mirror", tests, ARRAY_SIZE(tests));
}
