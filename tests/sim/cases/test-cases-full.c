/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases in which the servers' disks run out of bytes or inodes. Operations that need more space are refused once too few servers
 * have any, while the others, such as deletions, continue. If only one metadata server is full, everything continues, even if it is the
 * leader.
 */
#include <stdio.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "client/unsaved.h"
#include "common/store/space_reserve.h"
#include "meta/fsm/fsm.h"
#include "sim/nemesis.h"
#include "sim/scene.h"

static void fill(struct scene *s, unsigned i, bool take)
{
    sim_disk_others(sim_node_disk(s->c->members[i].node), take);
}

/* Makes, renames and removes files, over and over: what came of it last. */
struct program {
    struct scene *s;
    int make, rest;
    unsigned made;
};

static void program(struct actor *a)
{
    struct program *p = a->arg;
    uint64_t root;
    char name[16];

    if (!actor_ready(a))
        return;
    root = tc_client_root(a->cl->tc);
    p->rest = a_make(a, root, "there", S_IFREG | 0644, true);
    for (unsigned i = 0; !p->s->ended && !p->rest; i++) {
        (void)snprintf(name, sizeof name, "f%u", i);
        p->make = a_make(a, root, name, S_IFREG | 0644, true);
        p->made += p->make == 0;
        if (p->make == 0)
            p->rest = a_unlink(a, root, name, false);
        if (p->rest == 0)
            p->rest = a_rename(a, root, i % 2 ? "there" : "here", root, i % 2 ? "here" : "there", 0);
        if (p->rest == -TC_E_NOENT && i == 0)
            p->rest = 0;
        actor_sleep(a, 10 * NS_PER_MS);
    }
}

START_TEST(members_full)
{
    struct scene s = {.ttl_ms = 10000, .faults = FAULT_FULL};
    struct program p = {.s = &s};
    struct member *m;
    unsigned first, made;

    ck_assert(scene_start(&s, 1, NULL));
    actor_new(&s.c->clients[0], program, &p);
    scene_run(&s, 2000);
    ck_assert_uint_gt(p.made, 0);
    m = cluster_leader(s.c);
    ck_assert_ptr_ne(m, NULL);
    first = (unsigned)(m - s.c->members);
    fill(&s, first, true);
    scene_run(&s, 5000);
    m = cluster_leader(s.c);
    ck_assert_ptr_ne(m, NULL);
    ck_assert_uint_ne((unsigned)(m - s.c->members), first); /* it handed over to one that has room ... */
    ck_assert_int_eq(p.make, 0);                /* ... and nobody was refused anything */
    made = p.made;
    fill(&s, (first + 1) % 3, true);
    scene_run(&s, 3000);
    ck_assert_int_eq(p.make, -TC_E_NOSPC);
    ck_assert_int_eq(p.rest, 0);
    ck_assert_uint_gt(p.made, made);
    made = p.made;
    scene_run(&s, 5000);
    ck_assert_uint_eq(p.made, made);
    ck_assert_int_eq(p.rest, 0);
    fill(&s, first, false);
    scene_run(&s, 3000);
    ck_assert_int_eq(p.make, 0);
    ck_assert_int_eq(p.rest, 0);
    for (unsigned i = 0; i < 3; i++)
        ck_assert(s.c->members[i].server && s.c->members[i].boots == 1); /* nobody had to end */
    s.ended = true;
    scene_run(&s, 100);
}
END_TEST

static void on_status(void *arg, int status)
{
    *(int *)arg = status;
}

static int set_attribute(struct actor *a, const char *name, const char *value)
{
    int status = 1;

    (void)tc_setxattr(a->cl->tc, tc_client_root(a->cl->tc), name, value, strlen(value), 0, on_status, &status);
    while (status == 1)
        actor_sleep(a, NS_PER_MS);
    return status;
}

static void attribute_setter(struct actor *a)
{
    struct scene *s = a->arg;

    if (!actor_ready(a))
        return;
    ck_assert_int_eq(set_attribute(a, "user.acl", "public-read"), 0);
    for (unsigned i = 0; i < 3; i++)
        fill(s, i, true);
    actor_sleep(a, 3 * NS_PER_S);
    ck_assert_int_eq(set_attribute(a, "user.acl", "private"), 0);
    ck_assert_int_eq(set_attribute(a, "user.acl", "public-read"), -TC_E_NOSPC);
    ck_assert_int_eq(set_attribute(a, "user.new", ""), -TC_E_NOSPC);
    s->ended = true;
}

START_TEST(attributes_may_only_shrink)
{
    struct scene s = {.ttl_ms = 10000, .faults = FAULT_FULL};

    ck_assert(scene_start(&s, 1, NULL));
    actor_new(&s.c->clients[0], attribute_setter, &s);
    ck_assert(scene_wait(&s, &s.ended, 10000));
}
END_TEST

static void maker(struct actor *a)
{
    struct scene *s = a->arg;

    if (!actor_ready(a))
        return;
    s->written = true;
    while (!s->stale)
        actor_sleep(a, NS_PER_MS);
    s->status = a_make(a, tc_client_root(a->cl->tc), "refused", S_IFREG | 0644, true);
    s->n = (uint64_t)-a_lookup(a, tc_client_root(a->cl->tc), "refused");
    s->ended = true;
}

/* The answer gets lost until there is room, and another leads: it is the same, and nothing was made. */
START_TEST(refused_for_good)
{
    struct scene s = {.ttl_ms = 10000, .faults = FAULT_FULL};

    ck_assert(scene_start(&s, 1, NULL));
    actor_new(&s.c->clients[0], maker, &s);
    ck_assert(scene_wait(&s, &s.written, 3000));
    for (unsigned i = 0; i < 3; i++)
        fill(&s, i, true);
    scene_run(&s, 2000);
    s.holds[0] = (struct hold){.type = MSG_MAKE, .kind = WIRE_REPLY, .to = s.c->clients[0].node, .ns = UINT64_MAX, .times = UINT32_MAX};
    s.stale = true;
    scene_run(&s, 500);
    ck_assert(!s.ended);
    for (unsigned i = 0; i < 3; i++)
        fill(&s, i, false);
    scene_run(&s, 1500);
    member_kill(cluster_leader(s.c));
    scene_run(&s, 1500);
    ck_assert(!s.ended);
    s.holds[0].times = 0;
    ck_assert(scene_wait(&s, &s.ended, 5000));
    ck_assert_int_eq(s.status, -TC_E_NOSPC);
    ck_assert_uint_eq(s.n, TC_E_NOENT);
}
END_TEST

static void late_opener(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *f;

    ck_assert_int_eq(make_file(a, LEN), 0);
    while (!a->cl->tc->stats.errors) /* it is dropped, and nobody has asked */
        actor_sleep(a, 100 * NS_PER_MS);
    ck_assert_int_eq(a_open(a, s->ino, TC_OPEN_READ, &f), 0);
    s->status = a_fsync(a, f);
    tc_release(a->cl->tc, f);
    ck_assert_int_eq(a_fsync(a, s->f), -TC_E_NOSPC); /* the writer is told all the same */
    ck_assert_int_eq(a_open(a, s->ino, TC_OPEN_READ, &f), 0);
    ck_assert_int_eq(a_fsync(a, f), 0); /* who comes after that is not */
    tc_release(a->cl->tc, f);
    tc_release(a->cl->tc, s->f);
    s->ended = true;
}

/* A write is dropped while its writer has the file open. The fsync of somebody who opens it afterwards does not call it safe. */
START_TEST(opened_after_a_loss)
{
    struct scene s = {.ttl_ms = 10000, .faults = FAULT_FULL};

    ck_assert(scene_start(&s, 1, NULL));
    for (unsigned i = 0; i < 3; i++)
        sim_disk_others(sim_node_disk(s.c->stores[i].node), true);
    scene_run(&s, 2000);
    actor_new(&s.c->clients[0], late_opener, &s);
    ck_assert(scene_wait(&s, &s.ended, 30000));
    ck_assert_int_eq(s.status, -TC_E_NOSPC);
}
END_TEST

static void forgetful_writer(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_client *c = a->cl->tc;
    struct tc_file *f;

    ck_assert_int_eq(make_file(a, LEN), 0);
    tc_release(c, s->f);
    while (!c->stats.errors || (s->stale && c->x_list))
        actor_sleep(a, 100 * NS_PER_MS);
    ck_assert_int_eq(a_sync(a), -TC_E_NOSPC);
    ck_assert_int_eq(a_sync(a), 0);
    ck_assert_uint_eq(unsaved_untold(c), 1);
    ck_assert_int_eq(a_open(a, s->ino, TC_OPEN_READ, &f), 0);
    ck_assert_int_eq(a_fsync(a, f), -TC_E_NOSPC);
    tc_release(c, f);
    ck_assert_uint_eq(unsaved_untold(c), 0);
    s->ended = true;
}

/* The data of a closed file is discarded. A sync of the whole mount fails once, and leaves the error for the file's users. */
static void sync_after_a_loss(bool lease_ends)
{
    struct scene s = {.ttl_ms = 10000, .faults = FAULT_FULL};

    ck_assert(scene_start(&s, 1, NULL));
    for (unsigned i = 0; i < 3; i++)
        sim_disk_others(sim_node_disk(s.c->stores[i].node), true);
    scene_run(&s, 2000);
    s.stale = lease_ends;
    actor_new(&s.c->clients[0], forgetful_writer, &s);
    ck_assert(scene_wait(&s, &s.ended, 60000));
}

START_TEST(synced_soon_after_a_loss)
{
    sync_after_a_loss(false);
}
END_TEST

START_TEST(synced_long_after_a_loss)
{
    sync_after_a_loss(true);
}
END_TEST

static void room_told(void *arg, int status, const struct statfs_res *res)
{
    struct scene *s = arg;

    ck_assert_int_eq(status, 0);
    s->done = MIN(s->done, res->bytes_free);
    s->n = res->bytes_free;
    s->ended = true;
}

/* A new leader has heard no store yet. That is not a full disk. */
START_TEST(room_of_a_new_leader)
{
    struct scene s = {.ttl_ms = 10000, .done = UINT64_MAX};

    ck_assert(scene_start(&s, 1, NULL));
    scene_run(&s, 1000);
    member_kill(cluster_leader(s.c));
    for (unsigned i = 0; i < 3; i++) /* the mount finds it before they do */
        s.holds[i] = (struct hold){MSG_STORE_BEAT, WIRE_REQUEST, s.c->members[i].node, 500 * NS_PER_MS, UINT32_MAX};
    for (unsigned i = 0; i < 10; i++) {
        s.ended = false;
        (void)tc_statfs(s.c->clients[0].tc, 0, room_told, &s);
        ck_assert(scene_wait(&s, &s.ended, 5000));
        scene_run(&s, 300);
    }
    ck_assert_uint_gt(s.n, 0);
    ck_assert_uint_gt(s.done, s.n - s.n / 10);
}
END_TEST

enum { TRASHED = 20, TRASHED_BYTES = 4 << 20 };

static void trasher(struct actor *a)
{
    static const uint8_t data[1 << 17] = {1};
    struct scene *s = a->arg;
    struct tc_file *f = NULL;

    ck_assert(actor_ready(a));
    for (unsigned i = 0; i < TRASHED; i++) {
        ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "f", S_IFREG | 0644, true), 0);
        ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_WRITE, &f), 0);
        for (uint64_t at = 0; at < TRASHED_BYTES; at += sizeof data)
            ck_assert_int_eq(a_write(a, f, data, sizeof data, at, false), 0);
        ck_assert_int_eq(a_fsync(a, f), 0);
        tc_release(a->cl->tc, f);
        actor_sleep(a, 1500 * NS_PER_MS); /* it is worth keeping */
        ck_assert_int_eq(a_unlink(a, tc_client_root(a->cl->tc), "f", false), 0);
    }
    s->ended = true;
}

static void appender(struct actor *a)
{
    static const uint8_t data[1 << 17] = {2};
    struct scene *s = a->arg;

    ck_assert_int_eq(make_file(a, LEN), 0);
    for (uint64_t at = 0; at < s->n; at += sizeof data)
        ck_assert_int_eq(a_write(a, s->f, data, sizeof data, at, false), 0);
    ck_assert_int_eq(a_fsync(a, s->f), 0);
    s->written = true;
}

static uint64_t in_the_trash(struct scene *s)
{
    uint64_t names, blocks;

    fsm_trash_usage(meta_server_fsm(cluster_leader(s->c)->server), &names, &blocks);
    return names;
}

/* Writes make a store nearly full, and a new leader reaps nothing while a mount is silent. It takes no more of the trash for that. */
START_TEST(trash_of_a_new_leader)
{
    struct scene s = {.ttl_ms = 10000, .faults = FAULT_FULL, .trash = 1000};

    ck_assert(scene_start(&s, 2, NULL));
    scene_run(&s, 2000);
    actor_new(&s.c->clients[0], trasher, &s);
    ck_assert(scene_wait(&s, &s.ended, 60000));
    scene_run(&s, 5000);
    ck_assert_uint_eq(in_the_trash(&s), TRASHED);
    scene_cut(&s, 1, true, true, true);
    member_kill(cluster_leader(s.c));
    sim_disk_set_limit(sim_node_disk(s.c->stores[0].node), UINT64_C(180) << 20);
    s.n = UINT64_C(4) * TRASHED_BYTES;
    actor_new(&s.c->clients[0], appender, &s);
    scene_run(&s, 15000);
    ck_assert(s.written);
    ck_assert_uint_lt(in_the_trash(&s), TRASHED);
    ck_assert_uint_ge(in_the_trash(&s), TRASHED / 3);
}
END_TEST

/* ---- deleting files is the way out ---- */

struct files {
    struct scene s;
    unsigned first, count; /* of the files to work on */
    size_t piece;          /* Each file has this many bytes in the middle of each of its chunks. */
    unsigned done;
    uint8_t byte;
};

enum { FILE_CHUNKS = 8 };

static uint64_t piece_offset(unsigned chunk)
{
    return (uint64_t)chunk * CHUNK_SIZE + CHUNK_SIZE / 2;
}

static const char *next_name(const struct files *t)
{
    static char name[16];

    (void)snprintf(name, sizeof name, "f%u", t->first + t->done);
    return name;
}

/* Stops at the first error. */
static void write_files(struct actor *a)
{
    static uint8_t data[1 << 17];
    struct files *t = a->arg;
    struct tc_file *f = NULL;
    int r = 0;

    ck_assert(actor_ready(a));
    memset(data, t->byte, t->piece);
    for (; t->done < t->count && r == 0; t->done += r == 0) {
        ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), next_name(t), S_IFREG | 0644, false), 0);
        ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_WRITE, &f), 0);
        for (unsigned i = 0; i < FILE_CHUNKS && r == 0; i++)
            r = a_write(a, f, data, t->piece, piece_offset(i), false);
        if (r == 0)
            r = a_fsync(a, f);
        tc_release(a->cl->tc, f);
    }
    t->s.status = r;
    t->s.ended = true;
}

static void read_files(struct actor *a)
{
    struct files *t = a->arg;
    struct tc_file *f = NULL;

    ck_assert(actor_ready(a));
    for (; t->done < t->count; t->done++) {
        ck_assert_int_eq(a_lookup(a, tc_client_root(a->cl->tc), next_name(t)), 0);
        ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_READ, &f), 0);
        for (unsigned i = 0; i < FILE_CHUNKS; i++) {
            ck_assert_int_eq(a_read(a, f, piece_offset(i), t->piece), 0);
            ck_assert(a->len == t->piece && a->data[0] == t->byte && a->data[a->len - 1] == t->byte);
        }
        tc_release(a->cl->tc, f);
    }
    t->s.ended = true;
}

static void delete_files(struct actor *a)
{
    struct files *t = a->arg;

    for (; t->done < t->count; t->done++)
        ck_assert_int_eq(a_unlink(a, tc_client_root(a->cl->tc), next_name(t), false), 0);
    t->s.ended = true;
}

static void drop_files(struct actor *a)
{
    struct files *t = a->arg;

    for (; t->done < t->count; t->done++)
        ck_assert_int_eq(a_drop(a, tc_client_root(a->cl->tc), next_name(t)), 0);
    t->s.ended = true;
}

static void take_snapshot(struct actor *a)
{
    struct files *t = a->arg;

    t->s.status = a_snapshot(a, tc_client_root(a->cl->tc), "before");
    t->s.ended = true;
}

static struct sim_disk *node_disk(struct files *t, unsigned i)
{
    return sim_node_disk(t->s.c->stores[i].node);
}

/* Reads come from the second client, which has nothing cached. */
static int with_files(struct files *t, void (*work)(struct actor *a), unsigned first, unsigned count)
{
    t->first = first;
    t->count = count;
    t->done = 0;
    t->s.status = 0;
    t->s.ended = false;
    actor_new(&t->s.c->clients[work == read_files], work, t);
    ck_assert(scene_wait(&t->s, &t->s.ended, 60000));
    return t->s.status;
}

static void settle(struct files *t)
{
    for (unsigned round = 0; round < 100; round++) {
        scene_run(&t->s, 100);
        for (unsigned i = 0; i < t->s.stores; i++)
            sim_disk_commit(node_disk(t, i));
    }
}

static void files_start(struct files *t, unsigned nodes, size_t piece, uint64_t inodes)
{
    *t = (struct files){.s = {.ttl_ms = 10000, .faults = FAULT_FULL, .trash = 1000, .stores = nodes, .snapshots = true},
                        .piece = piece, .byte = 1};
    ck_assert(scene_start(&t->s, 2, NULL));
    for (unsigned i = 0; i < nodes; i++)
        sim_disk_set_inodes(node_disk(t, i), inodes);
    scene_run(&t->s, 2000);
}

/* These disks reserve 48 inodes beside the ballast, of which the journal and the index may have taken a few. */
static void check_inodes_are_left(struct files *t)
{
    settle(t);
    for (unsigned i = 0; i < 3; i++) {
        ck_assert_uint_ge(sim_disk_inodes_free(node_disk(t, i)), 44);
        ck_assert_uint_le(sim_disk_inodes_free(node_disk(t, i)), 48 + FILE_CHUNKS);
    }
}

static void keep_committing(void *arg)
{
    struct files *t = arg;

    for (unsigned i = 0; i < t->s.stores; i++)
        sim_disk_commit(node_disk(t, i));
    sim_at(t->s.c->s, sim_now(t->s.c->s) + 100 * NS_PER_MS, keep_committing, t);
}

/* The deleted files stay in the trash until the write needs their inodes. */
static void restart_read_delete_write(struct files *t, unsigned files)
{
    for (unsigned i = 0; i < 3; i++) {
        store_kill(&t->s.c->stores[i]);
        store_boot(&t->s.c->stores[i]);
    }
    (void)with_files(t, read_files, 0, files);
    (void)with_files(t, delete_files, 1, files - 1);
    keep_committing(t);
    settle(t);
    ck_assert_int_eq(with_files(t, write_files, 1000, 1), 0);
    (void)with_files(t, read_files, 1000, 1);
}

/* A write of one block is acknowledged long before its chunk gets a file. The deleted files are tiny, but hold all the inodes. */
START_TEST(sparse_files_take_the_inodes)
{
    struct files t;

    files_start(&t, 3, BLOCK_SIZE, 200);
    ck_assert_int_eq(with_files(&t, write_files, 0, 40), -TC_E_NOSPC);
    check_inodes_are_left(&t);
    restart_read_delete_write(&t, t.done);
}
END_TEST

/* The blocks that a snapshot retains move to files of their own. */
START_TEST(snapshots_take_the_inodes)
{
    struct files t;

    files_start(&t, 3, BLOCK_SIZE, 200);
    ck_assert_int_eq(with_files(&t, write_files, 0, 10), 0);
    settle(&t);
    ck_assert_int_eq(with_files(&t, take_snapshot, 0, 0), 0);
    t.byte++;
    ck_assert_int_eq(with_files(&t, write_files, 0, 10), -TC_E_NOSPC);
    check_inodes_are_left(&t);
    (void)with_files(&t, read_files, 0, t.done);
}
END_TEST

START_TEST(others_take_the_inodes_before_a_merge)
{
    struct files t;

    files_start(&t, 3, BLOCK_SIZE, 400);
    ck_assert_int_eq(with_files(&t, write_files, 0, 12), 0);
    settle(&t);
    ck_assert_int_eq(with_files(&t, write_files, 12, 5), 0);
    for (unsigned i = 0; i < 3; i++)
        sim_disk_others_inodes(node_disk(&t, i), true);
    settle(&t);
    for (unsigned i = 0; i < 3; i++)
        ck_assert_uint_ge(space_reserve_held(sim_disk_vfs(node_disk(&t, i)), "store"), 14u << 20);
    restart_read_delete_write(&t, 17);
}
END_TEST

/* Others fill the disks of the first @full_nodes storage nodes, and perhaps those of the metadata servers. */
static void deleting_frees_space(unsigned nodes, unsigned full_nodes, bool metadata_too)
{
    struct files t;
    uint64_t before;

    files_start(&t, nodes, 1 << 17, 0);
    ck_assert_int_eq(with_files(&t, write_files, 0, 12), 0);
    settle(&t);
    for (unsigned i = 0; i < full_nodes; i++)
        sim_disk_others(node_disk(&t, i), true);
    for (unsigned i = 0; i < 3; i++)
        fill(&t.s, i, metadata_too);
    before = sim_disk_used(node_disk(&t, 0));
    scene_run(&t.s, 2000);
    (void)with_files(&t, delete_files, 0, 12);
    (void)with_files(&t, drop_files, 0, 12); /* No write needs the space, so the trash does not give way by itself. */
    settle(&t);
    ck_assert_uint_le(sim_disk_used(node_disk(&t, 0)), before - (8u << 20) * 3 / nodes);
}

START_TEST(deleting_when_all_disks_are_full)
{
    deleting_frees_space(3, 3, true);
}
END_TEST

START_TEST(deleting_when_one_node_is_full)
{
    deleting_frees_space(3, 1, false);
}
END_TEST

START_TEST(deleting_when_one_of_five_is_full)
{
    deleting_frees_space(5, 1, false);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {members_full, refused_for_good, opened_after_a_loss, room_of_a_new_leader, trash_of_a_new_leader,
                                  sparse_files_take_the_inodes, snapshots_take_the_inodes, others_take_the_inodes_before_a_merge,
                                  deleting_when_all_disks_are_full, deleting_when_one_node_is_full, deleting_when_one_of_five_is_full,
                                  attributes_may_only_shrink, synced_soon_after_a_loss, synced_long_after_a_loss};

    return cases_run("full disks", tests, ARRAY_SIZE(tests));
}
