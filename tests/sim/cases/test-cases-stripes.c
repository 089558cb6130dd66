/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases for the whole life of stripes, and for the oracle that watches them (PROTOCOL 23.7). */
#include <sys/stat.h>

#include "meta/class/class.h"
#include "sim/cases/stripes.h"
#include "sim/faults/stripe_faults.h"
#include "storage/chunks/chunk_place.h"
#include "storage/chunks/chunk_seal.h"

START_TEST(data_that_is_not_idle_has_no_fragments)
{
    uint64_t ino;

    stripes_start((struct stripes_setup){.k = 2, .m = 1, .after_s = 3600, .separate = true});
    ino = file_create("f", 8);
    await_quiet();
    ck_assert(!is_striped(ino));
    ck_assert_uint_eq(fragments_seen(0, 0, NULL), 0);
    file_delete("f");
    await_tidy();
}
END_TEST

/* One file has two generations, one has two spans, and one is only in a snapshot. A holder is down during a part of each change. */
START_TEST(a_change_of_code_leaves_no_fragment_behind)
{
    static const struct layout_shape codes[] = {{.k = 4, .m = 2}, {.k = 1, .m = 2}, {.k = 3, .m = 1}};
    static struct seen_stripe stripes[SEEN_MAX];
    const uint64_t archive = stripes_start((struct stripes_setup){.k = 2, .m = 1, .spares = 3});
    const uint64_t ino = file_create("f", 24), sparse = file_create("sparse", 8), deleted = file_create("deleted", 8);

    file_write(sparse, SPAN_BLOCKS, 8);
    snapshot_take("s");
    file_write(ino, 4, 8);
    file_delete("deleted");
    await_tidy();
    for (const struct layout_shape *code = codes; code < codes + ARRAY_SIZE(codes); code++) {
        struct store *absent = node_at(holder_at(group_of_span(archive, ino, 0), 0));
        uint32_t n;

        class_code(CLASS_EDIT, "archive", code->k, code->m);
        store_kill(absent);
        run_ms(3000);
        store_boot(absent);
        await_tidy();
        ck_assert_uint_eq(layout_count(fsm_classes(leader_state())), 1);
        n = stripes_seen(0, stripes);
        ck_assert_uint_eq(n, 4);
        ck_assert_uint_eq(fragments_seen(0, 0, NULL), (uint64_t)n * shape_width(*code));
        for (const struct seen_stripe *st = stripes; st < stripes + n; st++)
            ck_assert(st->complete && st->header.k == code->k && st->key.group == group_of_span(archive, st->key.ino, st->key.span));
        ck_assert_uint_eq(only_stripe(ino).header.n_blocks, 32);
        ck_assert_uint_eq(only_stripe(deleted).header.n_blocks, 8);
        assert_decodes(ino);
    }
    snapshot_delete("s");
    file_delete("f");
    file_delete("sparse");
    AWAIT(fragments_seen(0, 0, NULL) == 0);
}
END_TEST

/* Once the second version is trimmed, two replicas answer with the first one, and the third has none. */
START_TEST(older_generations_do_not_keep_a_version_alive)
{
    const uint64_t archive = stripes_start((struct stripes_setup){.k = 2, .m = 1, .manual = true});
    struct trap *missed = trap_set((struct trap){.type = MSG_WRITE, .to = 3, .drop = true});
    uint64_t ino;

    trap_set((struct trap){.type = MSG_READ, .from = 3, .drop = true});
    ino = file_create("f", 4);
    snapshot_take("first");
    run_ms(5000);
    trap_stop(missed);
    file_write(ino, 0, 4);
    OK(encode_on(1, ino, 0, archive));
    snapshot_take("second");
    file_write(ino, 0, 4);
    snapshot_delete("second");
    run_ms(5000);
    OK(encode_on(1, ino, 0, archive));
    ck_assert_uint_eq(only_stripe(ino).header.n_blocks, 8);
    assert_decodes(ino);
}
END_TEST

enum { OUTAGE_BLOCKS = 24, OUTAGE_BYTES = OUTAGE_BLOCKS * BLOCK_SIZE };

struct reading {
    const char *snapshot;
    uint8_t bytes[OUTAGE_BYTES];
};

static void read_whole(struct actor *a)
{
    struct reading *r = a->arg;
    struct tc_file *f;

    if (r->snapshot)
        OK(a_lookup(a, INO_VIEW | INO_ROOT, r->snapshot));
    OK(a_lookup(a, r->snapshot ? a->ino : INO_ROOT, "f"));
    OK(a_open(a, a->ino, TC_OPEN_READ, &f));
    OK(a_read(a, f, 0, OUTAGE_BYTES));
    ck_assert_uint_eq(a->len, OUTAGE_BYTES);
    memcpy(r->bytes, a->data, OUTAGE_BYTES);
    a_release(a, f, a->cl->kills);
}

static void assert_stubs(uint64_t stubs)
{
    for (uint32_t node = 1; node <= 3; node++) {
        struct chunk_store_stats stats;

        chunk_store_stats(storage_server_chunks(node_at(node)->server), &stats);
        ck_assert_uint_eq(stats.stubs, stubs);
    }
}

/* The live file is read directly and the snapshot through the replicas, which scrub every minute and lose power once. */
START_TEST(five_minutes_without_holders_lose_nothing)
{
    static struct reading before[2] = {{0}, {.snapshot = "s"}}, during[2] = {{0}, {.snapshot = "s"}};
    const struct actor *readers[2];
    uint64_t ino;

    stripes_start((struct stripes_setup){.k = 4, .m = 2, .separate = true, .manual = true});
    ino = file_create("f", OUTAGE_BLOCKS);
    snapshot_take("s");
    file_write(ino, 4, 8);
    for (unsigned i = 0; i < 2; i++)
        as_client(read_whole, &before[i]);
    finders_enable(true);
    await_tidy();
    client_kill(&scene.c->clients[0]);
    client_boot(&scene.c->clients[0]);
    AWAIT(scene.c->clients[0].ready);
    for (uint32_t node = 4; node <= scene.stores; node++)
        node_power_cut(node);
    for (unsigned i = 0; i < 2; i++) {
        readers[i] = actor_new(&scene.c->clients[0], read_whole, &during[i]);
        run_ms(500);
        client_reads_through_replicas();
    }
    for (uint32_t minute = 1; minute <= 5; minute++) {
        cluster_say_scrub(scene.c);
        run_ms(60000);
        ck_assert(!readers[0]->done && !readers[1]->done);
        assert_stubs(OUTAGE_BLOCKS + 8);
        if (minute <= 3) {
            node_power_cut(minute);
            store_boot(node_at(minute));
        }
    }
    for (uint32_t node = 4; node <= scene.stores; node++)
        store_boot(node_at(node));
    AWAIT(readers[0]->done && readers[1]->done);
    for (unsigned i = 0; i < 2; i++)
        ck_assert_mem_eq(during[i].bytes, before[i].bytes, OUTAGE_BYTES);
    await_tidy();
    assert_stubs(OUTAGE_BLOCKS + 8);
    assert_decodes(ino);
}
END_TEST

static void add_stub(void *blocks, uint32_t block, const struct block *b)
{
    ((struct chunk_block *)blocks)[block] = (struct chunk_block){.vepoch = b->vepoch, .vseq = b->vseq, .sum = b->sum, .kind = b->kind,
                                                                 .stub = 1};
}

static int seal_unasked(struct fiber *f, struct node_call *call)
{
    static struct chunk_block blocks[BLOCKS_PER_CHUNK];
    const uint64_t ino = *(uint64_t *)call->arg;
    const struct chunk_key key = {.pg = map_pg_of(storage_server_map(call->s), ino, 0), .ino = ino};

    ck_assert(probe_versions(node_at(1), (struct probe_chunk){ino, 0}, add_stub, blocks));
    return chunk_seal(f, storage_server_chunks(call->s), &key, blocks);
}

START_TEST(the_oracle_objects_to_a_stub_of_an_incomplete_stripe)
{
    const uint64_t archive = stripes_start((struct stripes_setup){.k = 2, .m = 1, .manual = true});
    uint64_t ino = file_create("f", 4);

    trap_set((struct trap){.type = MSG_FRAGMENT_PUT, .to = 3, .drop = true});
    ck_assert_int_lt(encode_on(1, ino, 0, archive), 0);
    assert_decodes(ino);
    node_call_start(1, seal_unasked, &ino);
    scene_run(&scene, 1000);
    ck_assert_msg(strstr(scene.c->why, "sealed-early"), "%s", scene.c->why);
}
END_TEST

START_TEST(the_fault_budget_allows_m_losses)
{
    uint64_t ino;

    stripes_start((struct stripes_setup){.k = 2, .m = 2});
    ino = file_create("f", 4);
    await_tidy();
    scene.c->stripes->budgeted = true;
    for (uint32_t node = 1; node <= 3; node++) {
        ck_assert_int_eq(stripes_can_lose(node_at(node), NULL, NULL), node <= 2);
        ck_assert_int_eq(stripes_can_lose(node_at(node), only_fragment(ino, node).path, node_at(4)), node == 1);
        ck_assert_msg(!scene.c->failed, "%s", scene.c->why);
        ck_assert(sim_disk_chop(sim_node_disk(node_at(node)->node), only_fragment(ino, node).path, BLOCK_SIZE - 1)); /* only padding */
        stripe_oracle_update(scene.c);
    }
    ck_assert_msg(strstr(scene.c->why, "stub-lost"), "%s", scene.c->why);
}
END_TEST

/* Deletes a fragment as the node itself would, and returns whether the oracle objects. */
static bool deletion_is_noticed(uint64_t ino)
{
    const struct seen_fragment f = only_fragment(ino, 1);

    OK(vfs_unlink(sim_disk_vfs(sim_node_disk(node_at(1)->node)), f.path));
    stripe_oracle_update(scene.c);
    return strstr(scene.c->why, "fragment-deleted") != NULL;
}

START_TEST(the_oracle_protects_what_only_a_snapshot_can_read)
{
    const uint64_t archive = stripes_start((struct stripes_setup){.k = 2, .m = 1, .manual = true});
    const uint64_t retained = file_create("retained", 4), overwritten = file_create("overwritten", 4);

    OK(encode_on(1, retained, 0, archive));
    OK(encode_on(1, overwritten, 0, archive));
    file_write(overwritten, 0, 4);
    snapshot_take("s");
    file_truncate(retained, 0);
    run_ms(2000);
    ck_assert(!deletion_is_noticed(overwritten));
    ck_assert(deletion_is_noticed(retained));
}
END_TEST

/* Node 3 gets its PUT only after the others have lost their fragments: to the trim of the file if @deleted, and otherwise wrongly. */
static void seal_after_early_deletion(bool deleted)
{
    const uint64_t archive = stripes_start((struct stripes_setup){.k = 2, .m = 1, .manual = true});
    const uint64_t ino = file_create("f", 4);
    struct trap *put = trap_set((struct trap){.type = MSG_FRAGMENT_PUT, .to = 3});
    const struct trap *seal = trap_set((struct trap){.type = MSG_SEAL, .to = 3, .pass = true});

    run_ms(2000); /* Right after a write, the round would work in shifts. */
    trap_set((struct trap){.type = MSG_STORE_BEAT, .replies = true, .to = 3});
    encode_start(1, ino, 0, archive);
    AWAIT(fragments_seen(ino, 0, NULL) == 2);
    run_ms(100);
    if (deleted) {
        file_delete("f");
        AWAIT(fragments_seen(ino, 0, NULL) == 0);
    } else {
        ck_assert(!deletion_is_noticed(ino));
    }
    trap_release(put);
    scene_run(&scene, 500);
    ck_assert_int_eq(seal->caught > 0, !deleted); /* The round finds out that a dead file has no class. */
    ck_assert_uint_eq(scene.c->stripes->n_released, !deleted);
}

START_TEST(a_file_can_be_deleted_between_two_fragments_of_a_stripe)
{
    seal_after_early_deletion(true);
    ck_assert_msg(!scene.c->failed, "%s", scene.c->why);
}
END_TEST

START_TEST(the_oracle_protects_a_confirmed_fragment_of_an_unfinished_stripe)
{
    seal_after_early_deletion(false);
    ck_assert_msg(strstr(scene.c->why, "fragment-deleted"), "%s", scene.c->why);
}
END_TEST

static void clone_file(struct actor *a)
{
    struct tc_file *from, *to;

    OK(a_open(a, *(uint64_t *)a->arg, TC_OPEN_READ, &from));
    OK(a_make(a, INO_ROOT, "clone", S_IFREG | 0644, true));
    OK(a_open(a, a->ino, TC_OPEN_WRITE, &to));
    OK(a_clone(a, to, from, 0, UINT32_MAX));
    a_release(a, to, a->cl->kills);
    a_release(a, from, a->cl->kills);
}

START_TEST(the_oracle_protects_what_only_a_clone_can_read)
{
    uint64_t ino;

    stripes_start((struct stripes_setup){.k = 2, .m = 1});
    ino = file_create("f", 4);
    as_client(clone_file, &ino);
    await_tidy();
    file_delete("f");
    await_quiet();
    ck_assert(deletion_is_noticed(ino));
    ck_assert_msg(strstr(scene.c->why, "clone"), "%s", scene.c->why);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {data_that_is_not_idle_has_no_fragments, a_change_of_code_leaves_no_fragment_behind,
                                  older_generations_do_not_keep_a_version_alive, five_minutes_without_holders_lose_nothing,
                                  the_oracle_objects_to_a_stub_of_an_incomplete_stripe, the_fault_budget_allows_m_losses,
                                  a_file_can_be_deleted_between_two_fragments_of_a_stripe,
                                  the_oracle_protects_a_confirmed_fragment_of_an_unfinished_stripe,
                                  the_oracle_protects_what_only_a_snapshot_can_read, the_oracle_protects_what_only_a_clone_can_read};

    return cases_run("stripes", tests, ARRAY_SIZE(tests));
}
