/* SPDX-License-Identifier: Apache-2.0 */
/* Follows the advice of `tercet status` for a shortage of space on the storage nodes (see advice.h). */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "sim/cases/advice.h"

#define GIB (1024 * MIB)
#define DISK_BYTES (128 * MIB) /* A quarter is reserved, and the node is nearly full with less than another quarter. */

enum { FILE_CHUNKS = 8, PIECE = MIB / FILE_CHUNKS }; /* Every file has 1 MiB, which spreads evenly over the placement groups. */

/* ---- numbered files ---- */

static int write_file(struct actor *a, const char *name)
{
    static const uint8_t data[PIECE] = {1};
    struct tc_file *f = NULL;
    int r = 0;

    OK(a_make(a, INO_ROOT, name, S_IFREG | 0644, true));
    OK(a_open(a, a->ino, TC_OPEN_WRITE, &f));
    for (uint64_t i = 0; i < FILE_CHUNKS && r == 0; i++)
        r = a_write(a, f, data, sizeof data, i * CHUNK_SIZE, false);
    r = r ? r : a_fsync(a, f);
    a_release(a, f, a->cl->kills);
    return r;
}

static int delete_file(struct actor *a, const char *name)
{
    OK(a_lookup(a, INO_ROOT, name));
    tc_forget(a->cl->tc, a->ino, UINT64_MAX);
    return a_unlink(a, INO_ROOT, name, false);
}

/* In a full cluster, the file may have expired early. */
static int drop_from_trash(struct actor *a, const char *name)
{
    const int r = a_drop(a, INO_ROOT, name);

    return r == -TC_E_NOENT ? 0 : r;
}

struct job {
    int (*fn)(struct actor *a, const char *name);
    unsigned first, count;
};

static void do_job(struct actor *a)
{
    const struct job *job = a->arg;

    for (unsigned i = job->first; i < job->first + job->count; i++) {
        char name[16];

        (void)snprintf(name, sizeof name, "f%u", i);
        OK(job->fn(a, name));
    }
}

static void for_files(int (*fn)(struct actor *a, const char *name), unsigned first, unsigned count)
{
    as_client(do_job, &(struct job){fn, first, count});
}

/* Returns the number of the next file. */
static unsigned write_until(enum problem_code code, unsigned next)
{
    while (!status_shows(code)) {
        for_files(write_file, next++, 1);
        run_ms(500);
    }
    return next;
}

/* ---- disks ---- */

static void set_disk_size(uint32_t node, uint64_t bytes)
{
    node_at(node)->disk_bytes = bytes;
    sim_disk_set_limit(node_disk(node), bytes);
}

static void start(unsigned nodes, unsigned files)
{
    scene.stores = nodes;
    scene.faults = FAULT_FULL;
    scene.trash = 100 * 86400;
    scene.pgs = 64;
    advice_start(1);
    for (uint32_t node = 1; node <= nodes; node++)
        set_disk_size(node, DISK_BYTES);
    run_ms(1000);
    for_files(write_file, 0, files);
}

/* Reads a size such as "12.5 MiB". */
static uint64_t size_at(const char *text)
{
    char *unit = NULL;
    const double number = strtod(text, &unit);

    ck_assert_msg(strncmp(unit, " MiB", 4) == 0 || strncmp(unit, " GiB", 4) == 0, "no size: %s", text);
    return (uint64_t)(number * (unit[1] == 'G' ? 1024 : 1) * MIB);
}

/* Adds each disk of a list such as "of at least 200 MiB to s1 and 1.0 GiB to s2", on a new server. */
static void add_advised_disks(void)
{
    const char *text = advice_text();

    ck_assert_msg(strstr(text, "new server"), "%s", text);
    for (const char *at = strstr(text, "iB to s"); at; at = strstr(at + 1, "iB to s")) {
        const char *size = at - 3;
        struct store *s = store_new(scene.c);

        while (size[-1] != ' ')
            size--;
        s->disk_bytes = size_at(size);
        store_boot(s);
    }
}

/* ---- the cluster ---- */

START_TEST(files_fill_the_cluster)
{
    unsigned mib = 0;

    start(3, 48);
    (void)write_until(PROBLEM_CLUSTER_FULL, 48);
    FOLLOW(CLUSTER_FULL, "of files and then empty the trash with `tercet trash empty MOUNT`") {
        mib = (unsigned)((size_at(strstr(advice_text(), "delete at least ") + strlen("delete at least ")) + MIB - 1) / MIB);
        for_files(delete_file, 0, mib);
        for_files(drop_from_trash, 0, mib);
        run_ms(2000);
        set_clocks(HOUR_NS); /* An early expiry is a warning for so long. */
    }
}
END_TEST

START_TEST(one_disk_is_larger_than_the_others)
{
    start(3, 0);
    for (uint32_t node = 1; node <= 3; node++)
        set_disk_size(node, (node == 1 ? 512 : 256) * GIB);
    allow_entries(0);
    FOLLOW(SPACE_STRANDED, "with `tercet join m1 DIR`")
        add_advised_disks();
}
END_TEST

/* ---- one node ---- */

START_TEST(other_data_nearly_fills_a_disk)
{
    start(3, 4);
    run_ms(2000);
    sim_disk_others_take(node_disk(1), status_find_node(status_now()->leader, 1)->free - (5 * MIB));
    FOLLOW(NODE_NEARLY_FULL, "remove any other data from it")
        sim_disk_others(node_disk(1), false);
}
END_TEST

START_TEST(a_full_disk_misses_writes)
{
    start(3, 0);
    sim_disk_others(node_disk(1), true);
    for_files(write_file, 0, 4);
    FOLLOW(PGS_INCOMPLETE, "remove any other data from it")
        sim_disk_others(node_disk(1), false);
}
END_TEST

/* ---- retained data ---- */

START_TEST(a_rebuild_would_cost_the_trash)
{
    start(4, 54);
    for_files(delete_file, 0, 16);
    store_kill(node_at(1));
    allow_entries(2);
    FOLLOW(REBUILD_PAUSED, "start the storage nodes that are down")
        store_boot(node_at(1));
}
END_TEST

/* The advice prevents further losses. The problem itself ends with time, as its text says. */
START_TEST(writes_displace_the_trash)
{
    unsigned next = 0;

    start(3, 40);
    for_files(delete_file, 0, 40);
    next = write_until(PROBLEM_EXPIRED_EARLY, 40);
    FOLLOW(EXPIRED_EARLY, "to prevent this, add disks") {
        uint64_t in_trash = 0;

        ck_assert(strstr(advice_text(), "This is a warning for an hour, and a notice for a day"));
        for (unsigned i = 0; i < 3; i++)
            (void)node_add();
        run_ms(20000);
        in_trash = status_now()->leader->trash.names;
        for_files(write_file, next, 16);
        set_clocks(HOUR_NS);
        await_health();
        ck_assert(status_shows(PROBLEM_EXPIRED_EARLY) && in_trash && status_now()->leader->trash.names == in_trash);
        set_clocks(DAY_NS);
    }
}
END_TEST

START_TEST(a_snapshot_holds_deleted_files)
{
    start(3, 32);
    snapshot_take("old");
    for_files(delete_file, 0, 32);
    for_files(drop_from_trash, 0, 32);
    (void)write_until(PROBLEM_SNAPSHOT_SPACE, 32);
    FOLLOW(SNAPSHOT_SPACE, "`tercet snapshot remove MOUNT/ old`")
        snapshot_delete("old");
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {files_fill_the_cluster, one_disk_is_larger_than_the_others, other_data_nearly_fills_a_disk,
                                  a_full_disk_misses_writes, a_rebuild_would_cost_the_trash, writes_displace_the_trash,
                                  a_snapshot_holds_deleted_files};

    return cases_run("advice-space", tests, ARRAY_SIZE(tests));
}
