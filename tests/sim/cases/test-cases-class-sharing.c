/* SPDX-License-Identifier: Apache-2.0 */
/* Data follows renames, copies and hard links into another class without a scrub (PROTOCOL 23.5 and 23.18). */
#include <fcntl.h>
#include <sys/stat.h>

#include "common/wire/messages/class_notices.h"
#include "meta/class/class.h"
#include "sim/cases/stripes.h"
#include "storage/chunks/chunk_salvage.h"
#include "storage/stripes/encode/finder.h"

enum { LARGE = 200 };

static uint64_t weak, strong; /* directories with the codes 2+1 and 2+2, in a root with the class default */

static unsigned n_clients;

struct name {
    uint64_t dir;
    const char *name;
};

struct operands {
    struct name from, to;
};

static void do_mkdir(struct actor *a)
{
    struct name *n = a->arg;

    OK(a_make(a, n->dir, n->name, S_IFDIR | 0755, true));
    n->dir = a->ino;
    OK(a_sync(a));
}

static void do_rename(struct actor *a)
{
    const struct operands *o = a->arg;

    OK(a_rename(a, o->from.dir, o->from.name, o->to.dir, o->to.name, 0));
    OK(a_sync(a));
}

static void do_link(struct actor *a)
{
    const struct operands *o = a->arg;

    OK(a_lookup(a, o->from.dir, o->from.name));
    OK(a_link(a, a->ino, o->to.dir, o->to.name));
    OK(a_sync(a));
}

static void do_copy(struct actor *a)
{
    const struct operands *o = a->arg;
    struct tc_file *from, *to;

    OK(a_lookup(a, o->from.dir, o->from.name));
    OK(a_open(a, a->ino, O_RDONLY, &from));
    OK(a_make(a, o->to.dir, o->to.name, S_IFREG | 0644, true));
    OK(a_open(a, a->ino, O_RDWR, &to));
    OK(a_clone(a, to, from, 0, (uint64_t)LARGE * BLOCK_SIZE));
    a_release(a, from, a->cl->kills);
    a_release(a, to, a->cl->kills);
}

static void change(actor_fn *fn, uint64_t dir, const char *name, uint64_t to, const char *as)
{
    as_client(fn, &(struct operands){{dir, name}, {to, as}});
}

static void set_class(const char *name, uint64_t dir)
{
    OK(cluster_class(scene.c, &(struct class_req){.op = CLASS_SET, .name = wire_str_of(name), .ino = dir}));
}

static uint64_t directory(uint64_t parent, const char *name, const char *class)
{
    struct name n = {parent, name};

    as_client(do_mkdir, &n);
    if (class)
        set_class(class, n.dir);
    return n.dir;
}

/* Returns a file in the root, once the nodes have no work left. */
static uint64_t start(void)
{
    uint64_t ino;

    stripes_start((struct stripes_setup){.k = 2, .m = 1, .spares = 1, .clients = n_clients});
    (void)class_code(CLASS_ADD, "strong", 2, 2);
    set_class("default", INO_ROOT);
    weak = directory(INO_ROOT, "weak", "archive");
    strong = directory(INO_ROOT, "strong", "strong");
    ino = file_create("f", LARGE);
    run_ms(20000);
    await_quiet();
    ck_assert_uint_eq(fragments_seen(ino, 0, NULL), 0);
    return ino;
}

static bool has_parity(uint64_t ino, uint32_t m)
{
    return stripes_seen(ino, NULL) == 1 && only_stripe(ino).complete && only_stripe(ino).header.m == m;
}

static int checkpoint(struct fiber *f, struct node_call *call)
{
    storage_server_checkpoint(call->s);
    return fiber_sleep_ms(f, 500);
}

START_TEST(a_renamed_file_follows)
{
    const uint64_t ino = start();

    change(do_rename, INO_ROOT, "f", weak, "f");
    AWAIT(has_parity(ino, 1));
    await_quiet();
    change(do_rename, weak, "f", strong, "f");
    AWAIT(has_parity(ino, 2));
    assert_decodes(ino);
}
END_TEST

START_TEST(nodes_that_were_down_follow_a_renamed_directory)
{
    const uint64_t ino = start(), top = directory(INO_ROOT, "top", NULL);

    change(do_rename, INO_ROOT, "f", directory(top, "sub", NULL), "f");
    for (uint32_t node = 1; node <= scene.c->opt.n_store; node++) {
        OK(node_call_finish(node_call_start(node, checkpoint, NULL))); /* A restart then starts no walk. */
        node_power_cut(node);
    }
    change(do_rename, INO_ROOT, "top", strong, "top");
    run_ms(3000);
    for (uint32_t node = 1; node <= scene.c->opt.n_store; node++)
        store_boot(node_at(node));
    AWAIT(has_parity(ino, 2));
}
END_TEST

/* After the rename, only the second name keeps the data out of the weaker class. */
static void share_with_stronger(actor_fn *fn)
{
    const uint64_t ino = start();

    change(fn, INO_ROOT, "f", strong, "second");
    await_quiet();
    ck_assert_uint_eq(fragments_seen(ino, 0, NULL), 0);
    change(do_rename, INO_ROOT, "f", weak, "f");
    AWAIT(has_parity(ino, 2));
    set_class("archive", INO_ROOT); /* All nodes walk. */
    run_ms(30000);
    ck_assert(has_parity(ino, 2));
    change(do_rename, strong, "second", weak, "second");
    AWAIT(has_parity(ino, 1));
}

START_TEST(a_copy_has_its_class)
{
    share_with_stronger(do_copy);
}
END_TEST

START_TEST(a_hard_link_has_its_class)
{
    share_with_stronger(do_link);
}
END_TEST

/* The clone is in the default class before the original leaves it, but the leader has yet to find that out. */
START_TEST(undecided_data_keeps_its_replicas)
{
    const uint64_t ino = start(), sub = directory(weak, "sub", NULL);

    change(do_copy, INO_ROOT, "f", sub, "copy");
    change(do_rename, weak, "sub", INO_ROOT, "sub");
    change(do_rename, INO_ROOT, "f", weak, "f");
    run_ms(30000);
    ck_assert_uint_eq(fragments_seen(ino, 0, NULL), 0);
    set_class("strong", sub);
    AWAIT(has_parity(ino, 2));
}
END_TEST

/* Stripes never become replicas again, so the name in the default class must not keep them from the best code among the others. */
START_TEST(stripes_follow_the_safest_code_beside_the_default_class)
{
    const uint64_t ino = start();

    change(do_rename, INO_ROOT, "f", weak, "f");
    AWAIT(has_parity(ino, 1));
    change(do_link, weak, "f", INO_ROOT, "plain");
    await_quiet();
    change(do_copy, weak, "f", strong, "copy");
    AWAIT(has_parity(ino, 2));
    change(do_rename, strong, "copy", weak, "copy");
    run_ms(30000);
    ck_assert(has_parity(ino, 2));
    assert_decodes(ino);
}
END_TEST

static uint32_t count_stubs(uint64_t ino)
{
    const struct seen_span span = probe_span(scene.c, leader_state(), ino, 0);
    uint32_t n = 0;

    for (uint32_t i = 0; i < span.n; i++)
        n += span.versions[i].stubs;
    free(span.versions);
    return n;
}

/* Moves the file from @dir into the weak class, and on to @to while its first stripe there is being stored. */
static void leave_during_round(uint64_t dir, uint64_t to)
{
    struct trap *puts = trap_set((struct trap){.type = MSG_FRAGMENT_PUT});

    change(do_rename, dir, "f", weak, "f");
    AWAIT(puts->caught);
    change(do_rename, weak, "f", to, "f");
    trap_release(puts);
    run_ms(30000);
    set_class("default", INO_ROOT); /* All nodes walk. */
    run_ms(30000);
    await_quiet();
}

START_TEST(a_round_spares_the_replicas_of_a_file_that_has_left_its_class)
{
    const uint64_t ino = start();

    leave_during_round(INO_ROOT, INO_ROOT);
    ck_assert_uint_eq(count_stubs(ino), 0);
    change(do_rename, INO_ROOT, "f", strong, "f");
    AWAIT(has_parity(ino, 2) && is_sealed(ino));
}
END_TEST

START_TEST(a_round_spares_the_safer_stripe_of_a_file_that_has_left_its_class)
{
    const uint64_t ino = start();

    change(do_rename, INO_ROOT, "f", strong, "f");
    AWAIT(has_parity(ino, 2) && is_sealed(ino));
    await_quiet();
    leave_during_round(strong, INO_ROOT);
    ck_assert(has_parity(ino, 2));
    assert_decodes(ino);
}
END_TEST

static int skip_ahead(struct fiber *f TC_UNUSED, struct node_call *call)
{
    call->s->stripes->finder->notices.done = 1000;
    return 0;
}

static void miss_notices(void)
{
    for (uint32_t node = 1; node <= scene.c->opt.n_store; node++)
        OK(node_call_finish(node_call_start(node, skip_ahead, NULL)));
}

START_TEST(a_gap_in_the_notices_starts_a_walk)
{
    const uint64_t ino = start();
    struct trap *lost = trap_set((struct trap){.type = MSG_CLASS_NOTICES, .drop = true});

    change(do_rename, INO_ROOT, "f", weak, "f");
    run_ms(5000);
    miss_notices();
    run_ms(10000);
    ck_assert_uint_eq(fragments_seen(ino, 0, NULL), 0);
    ck_assert_uint_gt(notices_lag_ns(node_at(1)->server->stripes->finder), 10 * NS_PER_S); /* `--wait` does not end. */
    trap_stop(lost);
    AWAIT(has_parity(ino, 1));
    run_ms(10000);
    ck_assert_uint_lt(notices_lag_ns(node_at(1)->server->stripes->finder), 5 * NS_PER_S);
}
END_TEST

START_TEST(a_walk_for_notices_spares_the_stripes_that_have_their_class)
{
    const uint64_t ino = start();
    const struct trap *asks;
    struct trap *lost;

    change(do_rename, INO_ROOT, "f", weak, "f");
    AWAIT(has_parity(ino, 1) && is_sealed(ino));
    run_ms(20000);
    await_quiet();
    asks = trap_set((struct trap){.type = MSG_SPAN_ENCODE, .pass = true});
    miss_notices();
    run_ms(20000);
    for (uint32_t node = 1; node <= scene.c->opt.n_store; node++)
        ck_assert_uint_gt(node_at(node)->server->stripes->finder->notices.gaps_walked, 0);
    ck_assert_uint_eq(asks->caught, 0);

    lost = trap_set((struct trap){.type = MSG_CLASS_NOTICES, .drop = true});
    change(do_rename, weak, "f", strong, "f");
    run_ms(5000);
    miss_notices();
    trap_stop(lost);
    AWAIT(has_parity(ino, 2));
    assert_decodes(ino);
}
END_TEST

static struct trap *batches;

/* Only after the reply to an earlier batch does a client send the blocks of a small file together with its create. */
static void create_slowly(struct actor *a)
{
    static const uint8_t data[LEN] = {1};
    struct tc_file *f;
    uint64_t dir;

    OK(a_make(a, weak, "delegated", S_IFDIR | 0755, true));
    dir = a->ino;
    OK(a_make(a, dir, "first", S_IFREG | 0644, true));
    OK(a_sync(a));
    batches = trap_set((struct trap){.type = MSG_STREAM});
    OK(a_make(a, dir, "slow", S_IFREG | 0644, true));
    scene.ino = a->ino;
    OK(a_open(a, scene.ino, O_RDWR, &f));
    OK(a_write(a, f, data, sizeof(data), 0, false));
    OK(a_fsync(a, f));
    a_release(a, f, a->cl->kills);
    scene.written = true;
}

/* This is the condition on which `tercet class list --wait` ends. */
static bool is_settled_since(uint64_t began)
{
    for (uint32_t node = 1; node <= scene.c->opt.n_store; node++) {
        struct finder *d = node_at(node)->server->stripes->finder;

        if (notices_lag_ns(d) >= sim_now(scene.c->s) - began || span_list_tally(d->list, SPAN_ALL_CLASSES).spans[SPAN_READY])
            return false;
    }
    return true;
}

START_TEST(waiting_covers_the_data_of_a_late_create)
{
    uint64_t began;

    scene.behind = true;
    (void)start();
    actor_new(&scene.c->clients[0], create_slowly, NULL);
    run_ms(8000);
    ck_assert(batches && batches->caught);
    ck_assert(scene.ino && !scene.written);
    trap_release(batches);
    AWAIT(scene.written);
    began = sim_now(scene.c->s);
    AWAIT(is_settled_since(began));
    ck_assert(has_parity(scene.ino, 1));
}
END_TEST

static void do_unlink(struct actor *a)
{
    const struct operands *o = a->arg;

    OK(a_lookup(a, o->from.dir, o->from.name));
    tc_forget(a->cl->tc, a->ino, UINT64_MAX);
    OK(a_unlink(a, o->from.dir, o->from.name, false));
    OK(a_sync(a));
}

/* Returns a file that a snapshot has in the strong class, and that is now in the weak one. */
static uint64_t weaken_after_snapshot(void)
{
    const uint64_t ino = start();

    change(do_rename, INO_ROOT, "f", strong, "f");
    snapshot_take("older");
    change(do_rename, strong, "f", weak, "f");
    AWAIT(has_parity(ino, 1) && is_sealed(ino));
    await_quiet();
    return ino;
}

static void wait_and_expect_strong(uint64_t ino)
{
    const uint64_t began = sim_now(scene.c->s);

    AWAIT(is_settled_since(began));
    ck_assert(has_parity(ino, 2));
}

START_TEST(waiting_covers_the_end_of_a_deleted_file)
{
    const uint64_t ino = weaken_after_snapshot();

    change(do_unlink, weak, "f", 0, NULL);
    wait_and_expect_strong(ino);
}
END_TEST

static void open_and_unlink(struct actor *a)
{
    OK(a_lookup(a, weak, "f"));
    OK(a_open(a, a->ino, O_RDONLY, &scene.f));
    OK(a_unlink(a, weak, "f", false));
}

static void read_open_file(struct actor *a)
{
    OK(a_read(a, scene.f, 0, 1));
}

static void close_file(struct actor *a)
{
    a_release(a, scene.f, a->cl->kills);
}

/* The client keeps its reference until the leader asks for it. */
START_TEST(waiting_covers_a_deleted_file_that_a_client_has_not_released)
{
    const uint64_t ino = weaken_after_snapshot();

    as_client(open_and_unlink, NULL);
    as_client(close_file, NULL);
    wait_and_expect_strong(ino);
}
END_TEST

START_TEST(waiting_ends_while_a_deleted_file_is_open)
{
    const uint64_t ino = weaken_after_snapshot();
    uint64_t began;

    as_client(open_and_unlink, NULL);
    began = sim_now(scene.c->s);
    AWAIT(is_settled_since(began));
    ck_assert(has_parity(ino, 1));
    run_ms(40000); /* The leader now asks only rarely. */
    as_client(read_open_file, NULL);
    as_client(close_file, NULL);
    wait_and_expect_strong(ino);
}
END_TEST

static void write_and_keep_open(struct actor *a)
{
    OK(a_lookup(a, weak, "f"));
    OK(a_open(a, a->ino, O_RDWR, &scene.f));
    OK(a_write(a, scene.f, "x", 1, 0, false));
    OK(a_fsync(a, scene.f));
}

static void unlink_file(struct actor *a)
{
    ck_assert(actor_ready(a));
    OK(a_unlink(a, weak, "f", false));
    scene.ended = true;
}

static void lose_writer_after_unlink(unsigned by_client)
{
    uint64_t ino;

    scene.ttl_ms = 20000;
    n_clients = 2;
    ino = weaken_after_snapshot();
    as_client(write_and_keep_open, NULL);
    actor_new(&scene.c->clients[by_client], unlink_file, NULL);
    AWAIT(scene.ended);
    scene_cut(&scene, 0, true, true, true);
    wait_and_expect_strong(ino);
}

START_TEST(waiting_covers_a_deleted_file_whose_writer_is_gone)
{
    lose_writer_after_unlink(0);
}
END_TEST

/* The writer then has no reference besides its write lease. */
START_TEST(waiting_covers_such_a_file_if_another_client_has_deleted_it)
{
    lose_writer_after_unlink(1);
}
END_TEST

static void view_newer_snapshot(struct actor *a)
{
    OK(a_snapshot(a, INO_ROOT, "newer"));
    OK(a_lookup(a, a->ino, "weak"));
}

/* Deletes the snapshot that gives the weak class to a deleted file. Its sweep waits until the client has given up its view. */
static uint64_t block_sweep(struct trap **out_acks)
{
    uint64_t ino;

    scene.ttl_ms = 20000;
    ino = weaken_after_snapshot();
    as_client(view_newer_snapshot, NULL);
    change(do_unlink, weak, "f", 0, NULL);
    run_ms(10000);
    ck_assert(has_parity(ino, 1));
    *out_acks = trap_set((struct trap){.type = MSG_RECALL_ACK});
    snapshot_delete("newer");
    return ino;
}

START_TEST(waiting_covers_the_sweep_of_a_deleted_snapshot)
{
    struct trap *acks;
    const uint64_t ino = block_sweep(&acks), began = sim_now(scene.c->s);

    run_ms(5000);
    ck_assert(acks->caught && has_parity(ino, 1) && !is_settled_since(began));
    trap_release(acks);
    AWAIT(is_settled_since(began));
    ck_assert(has_parity(ino, 2));
}
END_TEST

START_TEST(a_new_leader_sweeps_although_a_client_is_suspended)
{
    struct trap *acks;
    const uint64_t ino = block_sweep(&acks), began = sim_now(scene.c->s);

    scene_cut(&scene, 0, true, true, true);
    member_kill(&scene.c->members[0]);
    member_boot(&scene.c->members[0]);
    run_ms(5000);
    ck_assert(has_parity(ino, 1) && !is_settled_since(began));
    AWAIT(is_settled_since(began));
    ck_assert(has_parity(ino, 2));
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {a_renamed_file_follows, nodes_that_were_down_follow_a_renamed_directory, a_copy_has_its_class,
                                  a_hard_link_has_its_class, undecided_data_keeps_its_replicas, a_gap_in_the_notices_starts_a_walk,
                                  stripes_follow_the_safest_code_beside_the_default_class,
                                  a_round_spares_the_replicas_of_a_file_that_has_left_its_class,
                                  a_round_spares_the_safer_stripe_of_a_file_that_has_left_its_class,
                                  a_walk_for_notices_spares_the_stripes_that_have_their_class, waiting_covers_the_data_of_a_late_create,
                                  waiting_covers_the_end_of_a_deleted_file, waiting_covers_the_sweep_of_a_deleted_snapshot,
                                  waiting_covers_a_deleted_file_that_a_client_has_not_released, waiting_ends_while_a_deleted_file_is_open,
                                  a_new_leader_sweeps_although_a_client_is_suspended, waiting_covers_a_deleted_file_whose_writer_is_gone,
                                  waiting_covers_such_a_file_if_another_client_has_deleted_it};

    return cases_run("class-sharing", tests, ARRAY_SIZE(tests));
}
