/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for prefetching across files and directories (PROTOCOL 3.13): the round trips of programs that read a tree, what a wrong
 * guess may cost, and that prefetched data is never stale.
 */
#include <stdio.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "sim/cases/everyday.h"

#define MIB (UINT64_C(1) << 20)
enum { MANY = 1200, DIRS = 40, PER_DIR = 30, BYTES = 8192 };

static void expect_round_trips(struct scene *s, unsigned client, actor_fn *fn, unsigned limit)
{
    unsigned n = everyday_round_trips(s, client, fn);

    ck_assert_uint_le(n, limit);
}

static uint64_t lookup(struct actor *a, uint64_t dir, const char *name)
{
    ck_assert_int_eq(a_lookup(a, dir, name), 0);
    return a->ino;
}

static uint64_t top(struct actor *a)
{
    return lookup(a, tc_client_root(a->cl->tc), "tree");
}

/* ---- everyday programs ---- */

static void ls(struct actor *a)
{
    everyday_walk(a, top(a), NULL, NULL);
}

static void read_entry(struct actor *a, uint64_t dir, const struct actor_entry *e)
{
    struct tc_client *c = a->cl->tc;

    if (!S_ISREG(e->mode))
        return;
    everyday_read(a, dir, e->name);
    ((struct scene *)a->arg)->n++;
    ck_assert_uint_le(c->ra_bytes, c->budget.readahead);
}

static void grep_in(struct actor *a, uint64_t dir)
{
    struct scene *s = a->arg;

    s->n = 0;
    everyday_walk(a, dir, read_entry, NULL);
    ck_assert_uint_eq(s->n, EVERYDAY_FILES);
}

static void grep(struct actor *a)
{
    grep_in(a, top(a));
}

static int by_name(const void *x, const void *y)
{
    return strcmp(((const struct actor_entry *)x)->name, ((const struct actor_entry *)y)->name);
}

static int by_inode(const void *x, const void *y)
{
    return ((const struct actor_entry *)x)->ino < ((const struct actor_entry *)y)->ino ? -1 : 1;
}

static void read_sorted(struct actor *a, uint64_t dir, int (*order)(const void *, const void *))
{
    unsigned n;
    struct actor_entry *entries = everyday_list(a, dir, &n);

    if (order)
        qsort(entries, n, sizeof(*entries), order);
    for (unsigned k = 0; k < n; k++) {
        read_entry(a, dir, &entries[k]);
        if (S_ISDIR(entries[k].mode))
            read_sorted(a, lookup(a, dir, entries[k].name), order);
    }
    free(entries);
}

static void cp(struct actor *a)
{
    read_sorted(a, top(a), by_inode);
}

static const char *const packages[] = {"asyncio", "concurrent", "logging", "http", "email", "html", "urllib", "xml", "json", "importlib"};

/* Python probes for extensions, lists each package, and reads most of the compiled modules from a directory that it never lists. */
static void import(struct actor *a)
{
    uint64_t tree = top(a);
    unsigned n;

    free(everyday_list(a, tree, &n));
    for (unsigned p = 0; p < ARRAY_SIZE(packages); p++) {
        uint64_t dir = lookup(a, tree, packages[p]);

        ck_assert(a_lookup(a, dir, "init.abi3.so") == -TC_E_NOENT && a_lookup(a, dir, "init.so") == -TC_E_NOENT);
        everyday_read(a, lookup(a, dir, "cache"), everyday_name(0));
        free(everyday_list(a, dir, &n));
        for (unsigned k = 1; k < (n - 2) * 2 / 3 && a_lookup(a, dir, everyday_name(k)) == 0; k++)
            everyday_read(a, lookup(a, dir, "cache"), everyday_name(k));
    }
}

static void stat_all(struct actor *a, uint64_t dir)
{
    for (unsigned k = 0; a_lookup(a, dir, everyday_name(k)) == 0; k++)
        ;
}

/* git knows the paths from its index, and lists nothing. */
static void git_refresh(struct actor *a)
{
    for (unsigned p = 0; p < ARRAY_SIZE(packages); p++) {
        uint64_t dir = lookup(a, top(a), packages[p]);

        stat_all(a, lookup(a, dir, "cache"));
        stat_all(a, dir);
    }
}

START_TEST(programs)
{
    struct scene s = {0};

    everyday_start(&s, 5, everyday_make_tree);
    expect_round_trips(&s, 0, ls, 8);
    expect_round_trips(&s, 1, grep, 15);
    expect_round_trips(&s, 2, cp, 24);
    expect_round_trips(&s, 3, import, 24);
    expect_round_trips(&s, 4, git_refresh, 24);
}
END_TEST

static void nothing(struct actor *a TC_UNUSED)
{
}

static void untar(struct actor *a)
{
    everyday_make_tree(a);
    ck_assert_int_eq(a_fsync_dir(a, ((struct scene *)a->arg)->ino), 0);
}

/* A new tree has nothing to prefetch. */
START_TEST(unpacking)
{
    struct scene s = {0};

    everyday_start(&s, 1, nothing);
    expect_round_trips(&s, 0, untar, 12);
}
END_TEST

static void make_snapshot(struct actor *a)
{
    struct scene *s = a->arg;

    everyday_make_tree(a);
    ck_assert_int_eq(a_snapshot(a, s->ino, "backup"), 0);
    s->ino = a->ino;
}

static void grep_snapshot(struct actor *a)
{
    grep_in(a, ((struct scene *)a->arg)->ino);
}

START_TEST(in_a_snapshot)
{
    struct scene s = {.snapshots = true};

    everyday_start(&s, 1, make_snapshot);
    expect_round_trips(&s, 0, grep_snapshot, 15);
}
END_TEST

START_TEST(with_little_memory_or_a_node_down)
{
    struct scene s = {0};

    everyday_start(&s, 2, everyday_make_tree);
    s.c->clients[0].tc->budget = budget_of(64 * MIB);
    expect_round_trips(&s, 0, grep, 30);
    store_kill(&s.c->stores[0]);
    expect_round_trips(&s, 1, grep, 30);
}
END_TEST

/* ---- large directories and data sets ---- */

static uint64_t received;

static void count_reply(void *arg TC_UNUSED, struct sim_node *from TC_UNUSED, struct buf *head, struct buf *payload)
{
    struct wire_header h;
    struct slice body;

    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) == 0 && h.kind == WIRE_REPLY &&
        (h.type == MSG_READ || h.type == MSG_READDIR || h.type == MSG_LOOKUP))
        received += head->len + (payload ? payload->len : 0);
}

static uint64_t bytes_fetched(struct scene *s, unsigned client, actor_fn *fn)
{
    const struct tc_client *c = s->c->clients[client].tc;

    received = 0;
    sim_net_set_tap(s->c->s, count_reply, NULL);
    (void)everyday_round_trips(s, client, fn);
    scene_run(s, 3000);
    ck_assert(c->ra_bytes == 0 && c->prefetch.n_unused == 0);
    return received;
}

/* The renames make the order of the names differ from that of the inode numbers. */
static void make_large(struct actor *a)
{
    uint64_t dir;
    char name[16];

    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "tree", S_IFDIR | 0755, true), 0);
    dir = a->ino;
    everyday_make_files(a, dir, MANY, BYTES);
    for (unsigned k = 0; k < MANY; k++) {
        snprintf(name, sizeof name, "n%u", k * 77 % MANY);
        ck_assert_int_eq(a_rename(a, dir, everyday_name(k), dir, name, 0), 0);
    }
}

static void cat_listed(struct actor *a)
{
    read_sorted(a, top(a), NULL);
}

static void cat_sorted(struct actor *a)
{
    read_sorted(a, top(a), by_name);
}

static void cat_one(struct actor *a)
{
    everyday_read(a, top(a), "n7");
}

static void cat_shuffled(struct actor *a)
{
    unsigned n;
    struct actor_entry *entries = everyday_list(a, top(a), &n);

    for (unsigned k = 0; k < 100; k++)
        everyday_read(a, top(a), entries[sim_below(&a->rng, n)].name);
    free(entries);
}

START_TEST(large_directory)
{
    struct scene s = {0};
    uint64_t bytes;

    everyday_start(&s, 4, make_large);
    expect_round_trips(&s, 0, cat_listed, 16);
    expect_round_trips(&s, 1, cp, 16);
    expect_round_trips(&s, 2, cat_sorted, 16);
    bytes = bytes_fetched(&s, 3, cat_one);
    ck_assert_uint_le(bytes, UINT64_C(3) * BYTES);
    bytes = bytes_fetched(&s, 3, cat_shuffled);
    ck_assert_uint_le(bytes, UINT64_C(200) * BYTES + MIB);
}
END_TEST

static void make_mixed(struct actor *a)
{
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "tree", S_IFDIR | 0755, true), 0);
    everyday_make_files(a, a->ino, 60, BYTES);
    for (unsigned k = 55; k < 60; k++)
        ck_assert_int_eq(a_truncate(a, lookup(a, top(a), everyday_name(k)), MIB), 0);
}

static void cat_small(struct actor *a)
{
    for (unsigned k = 0; k < 55; k++)
        everyday_read(a, top(a), everyday_name(k));
}

START_TEST(larger_than_the_credit)
{
    struct scene s = {0};

    everyday_start(&s, 1, make_mixed);
    expect_round_trips(&s, 0, cat_small, 10);
}
END_TEST

static void make_data_set(struct actor *a)
{
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "tree", S_IFDIR | 0755, true), 0);
    for (unsigned d = 0; d < DIRS; d++) {
        ck_assert_int_eq(a_make(a, top(a), everyday_name(d), S_IFDIR | 0755, true), 0);
        everyday_make_files(a, a->ino, PER_DIR, BYTES);
    }
}

/* Two files from each directory are the worst case: they look like the start of a pass through it. The limit holds at all times. */
static void sample(struct actor *a)
{
    for (uint64_t k = 1; k <= 100; k++) {
        uint64_t dir = lookup(a, top(a), everyday_name((unsigned)sim_below(&a->rng, DIRS)));

        everyday_read(a, dir, everyday_name((unsigned)sim_below(&a->rng, PER_DIR)));
        everyday_read(a, dir, everyday_name((unsigned)sim_below(&a->rng, PER_DIR)));
        ck_assert_uint_le(received, 4 * k * BYTES + MIB);
        actor_sleep(a, k % 20 ? 0 : 3 * NS_PER_S);
    }
}

/* The network has just become slow. Until the client has measured that, it asks a second replica for most of the data. */
static void measure_latency(struct actor *a)
{
    for (unsigned d = 0; d < DIRS; d++) {
        const uint64_t dir = lookup(a, top(a), everyday_name(d));

        everyday_read(a, dir, everyday_name(0));
    }
    actor_sleep(a, 61 * NS_PER_S); /* The credit is full again. */
}

START_TEST(random_files)
{
    struct scene s = {0};

    everyday_start(&s, 1, make_data_set);
    (void)everyday_round_trips(&s, 0, measure_latency);
    ck_assert(bytes_fetched(&s, 0, sample) > 0);
}
END_TEST

/* ---- other clients ---- */

static void overwrite(struct actor *a, uint64_t dir, const char *name)
{
    struct tc_file *f;

    ck_assert(a_open(a, lookup(a, dir, name), TC_OPEN_WRITE, &f) == 0 && a_write(a, f, "new", 3, 0, false) == 0 && a_fsync(a, f) == 0);
    a_release(a, f, a->cl->kills);
}

static void overwrite_package(struct actor *a)
{
    uint64_t dir = lookup(a, top(a), "asyncio");

    for (unsigned k = 0; k < 10; k++)
        overwrite(a, dir, everyday_name(k));
}

/* It stops after the first directory, which is not the writer's. */
static void begin_walk(struct actor *a)
{
    unsigned n;

    free(everyday_list(a, top(a), &n));
    everyday_walk(a, lookup(a, top(a), "json"), read_entry, NULL);
    actor_sleep(a, 10 * EVERYDAY_RTT_NS);
    ck_assert_uint_gt(a->cl->tc->prefetch.n_unused, 250);
}

START_TEST(writer_pays_one_recall)
{
    struct scene alone = {0}, s = {0};
    unsigned n;

    everyday_start(&alone, 2, everyday_make_tree);
    n = everyday_round_trips(&alone, 1, overwrite_package);
    everyday_start(&s, 2, everyday_make_tree);
    (void)everyday_round_trips(&s, 0, begin_walk);
    expect_round_trips(&s, 1, overwrite_package, n + n / 10);
    ck_assert_uint_eq(s.c->clients[0].tc->stats.recalls, 1);
}
END_TEST

static void stall_and_continue(struct actor *a)
{
    struct scene *s = a->arg;
    uint64_t dir = lookup(a, top(a), "json");
    unsigned n;

    free(everyday_list(a, top(a), &n));
    free(everyday_list(a, dir, &n));
    everyday_read(a, dir, everyday_name(0));
    actor_sleep(a, 10 * EVERYDAY_RTT_NS);
    s->holds[0] = (struct hold){MSG_READ, WIRE_REPLY, NULL, 3 * NS_PER_S, UINT32_MAX};
    everyday_read(a, dir, everyday_name(1));
}

static void end_stall(void *arg)
{
    ((struct scene *)arg)->holds[0].times = 0;
}

START_TEST(leases_expire_after_slow_fetches)
{
    struct scene s = {0};

    everyday_start(&s, 1, everyday_make_tree);
    sim_at(s.c->s, sim_now(s.c->s) + 4 * NS_PER_S, end_stall, &s);
    (void)everyday_round_trips(&s, 0, stall_and_continue);
    scene_run(&s, 8000);
    for (const struct inode *i = s.c->clients[0].tc->inodes; i; i = i->hh.next)
        ck_assert(!S_ISREG(i->attr.mode) || !i->held || i->lookups > 0);
}
END_TEST

static void begin_reading(struct actor *a)
{
    uint64_t dir = lookup(a, top(a), "json");
    unsigned n;

    free(everyday_list(a, dir, &n));
    everyday_read(a, dir, everyday_name(0));
    everyday_read(a, dir, everyday_name(1));
    ck_assert(inode_find(a->cl->tc, lookup(a, dir, everyday_name(2)))->prefetch.data);
}

static void overwrite_next(struct actor *a)
{
    overwrite(a, lookup(a, top(a), "json"), everyday_name(2));
}

static void read_next(struct actor *a)
{
    struct scene *s = a->arg;

    s->ino = lookup(a, lookup(a, top(a), "json"), everyday_name(2));
    ck_assert(a->cl->index > 0 || inode_find(a->cl->tc, s->ino)->prefetch.data);
    ck_assert(read_file(a, 3) == 0 && memcmp(a->data, "new", 3) == 0);
}

/* Client 0 has prefetched the file. The read of client 2 ends the write lease, so that nothing is left in the writer's buffers. */
static void changed_by(unsigned writer)
{
    struct scene s = {0};

    everyday_start(&s, 3, everyday_make_tree);
    (void)everyday_round_trips(&s, 0, begin_reading);
    (void)everyday_round_trips(&s, writer, overwrite_next);
    (void)everyday_round_trips(&s, 2, read_next);
    (void)everyday_round_trips(&s, 0, read_next);
}

START_TEST(never_stale)
{
    changed_by(0);
    changed_by(1);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {programs, unpacking, in_a_snapshot, with_little_memory_or_a_node_down, large_directory, random_files,
                                  larger_than_the_credit, writer_pays_one_recall, leases_expire_after_slow_fetches, never_stale};

    return cases_run("prefetch", tests, ARRAY_SIZE(tests));
}
