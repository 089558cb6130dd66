/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases for the whole life of stripes, and for the oracle that watches them (PROTOCOL 23.7). */
#include <sys/stat.h>

#include "meta/class/class.h"
#include "sim/stripes.h"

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
                                  older_generations_do_not_keep_a_version_alive,
                                  the_oracle_protects_what_only_a_snapshot_can_read, the_oracle_protects_what_only_a_clone_can_read};

    return cases_run("stripes", tests, ARRAY_SIZE(tests));
}
