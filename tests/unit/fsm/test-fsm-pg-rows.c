/* SPDX-License-Identifier: Apache-2.0 */
/* The placement table survives a restart in both of its forms, and an entry that changes every group of the largest one is a short step. */
#include <check.h>

#include "common/base/work.h"
#include "meta/fsm/fsm_int.h"
#include "meta/nodes/fsm_replication.h"
#include "unit/fsm-world.h"

static struct world w;

static void apply(uint32_t type, const struct wire_schema *schema, const void *body)
{
    work_step_begin();
    ck_assert_int_eq(world_apply(&w, type, schema, body), 0);
    (void)work_step_end();
}

static void raise_to(uint32_t level)
{
    apply(CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = level});
}

static void node_register(uint32_t node, uint64_t store)
{
    apply(CMD_STORE_REGISTER, &store_register_req_schema,
          &(struct store_register_req){.store = store, .node = node, .start = 1, .empty = true, .endpoint = wire_str_of("tcp://s:1")});
}

/* Formats a cluster whose groups are all on the nodes 1 to 3. */
static void format(uint32_t pg_count, uint32_t level)
{
    static const uint8_t id[16] = {1};
    struct member_info member = {.id = 1, .endpoint = wire_str_of("tcp://m1:1")};
    uint64_t voters[] = {1, 2, 3}, *pgs = tc_calloc(pg_count, sizeof(*pgs));
    struct pg_move all = {.pgs = {pgs, pg_count}, .voters = {voters, 3}};

    world_open(&w, false);
    apply(CMD_GENESIS, &genesis_schema,
          &(struct genesis){.cluster = {id, 16}, .n = 3, .w = 2, .r = 2, .pg_count = pg_count, .siphash_key = {id, 16}, .time = w.now,
                            .stores = 3, .members = {&member, 1}});
    raise_to(level);
    for (uint32_t node = 1; node <= 4; node++)
        node_register(node, node);
    for (uint32_t i = 0; i < pg_count; i++)
        pgs[i] = i;
    apply(CMD_PG_UPDATE, &cmd_pg_update_schema, &(struct cmd_pg_update){.moves = {&all, 1}});
    free(pgs);
}

/* Moves the last group and replaces node 1, each followed by a restart. */
static void change_and_restart(uint32_t pg_count)
{
    uint64_t last = pg_count - 1, voters[] = {1, 2, 3}, next[] = {1, 2, 4}, changed;
    struct pg_move move = {.pgs = {&last, 1}, .voters = {voters, 3}, .next = {next, 3}};

    apply(CMD_PG_UPDATE, &cmd_pg_update_schema, &(struct cmd_pg_update){.moves = {&move, 1}});
    changed = fsm_pg_changed(w.f, pg_count - 1);
    world_reopen(&w);
    ck_assert_uint_eq(fsm_pg_changed(w.f, pg_count - 1), changed);
    ck_assert_uint_lt(fsm_pg_changed(w.f, pg_count - 2), changed);
    node_register(1, 9);
    world_reopen(&w);
    for (uint32_t i = 0; i < pg_count; i++) {
        const struct map_pg *pg = fsm_pg(w.f, i);

        if (pg->n != 3 || pg->voters[0] != 1 || pg->n_next != 3 || pg->next[0] != 9 || pg->next[2] != (i == last ? 4 : 3) ||
            pg->epoch != (i == last ? 3 : 2) || pg->quorums.w != 2)
            ck_abort_msg("group %u differs", i);
    }
}

START_TEST(the_largest_table_changes_in_short_steps)
{
    work_strict(true);
    format(65535, LEVEL_BOUNDED);
    change_and_restart(65535);
    world_close(&w);
}
END_TEST

START_TEST(an_older_table_keeps_its_form)
{
    struct kv_value value = {0};

    format(5000, LEVEL_SAFEGUARDS);
    raise_to(LEVEL_BOUNDED);
    change_and_restart(5000);
    ck_assert_int_eq(row_get(w.f, key_u64(TAB_PG, 4999), &value), 0);
    kv_value_free(&value);
    world_close(&w);
}
END_TEST

START_TEST(a_page_is_read_whole_or_not_at_all)
{
    const struct key key = key_u64(TAB_PG, UINT64_C(1) << 32), beyond = key_u64(TAB_PG, (UINT64_C(1) << 32) + 5000 / 32 + 1);
    struct kv_value value = {0};
    struct map_pg pg;

    format(5000, LEVEL_BOUNDED);
    ck_assert_int_eq(row_get(w.f, key, &value), 0);
    ck_assert(fsm_row_pg(fsm_genesis(w.f), key_slice(&key), value_slice(&value), &pg) && pg.quorums.n == 3);
    ck_assert(!fsm_row_pg(fsm_genesis(w.f), key_slice(&beyond), value_slice(&value), &pg));
    for (size_t len = 0; len < value.len; len++)
        ck_assert(!fsm_row_pg(fsm_genesis(w.f), key_slice(&key), slice_of(value.data, len), &pg));
    kv_value_free(&value);
    world_close(&w);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("fsm-pg-rows");
    TCase *all = tcase_create("all");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_test(all, the_largest_table_changes_in_short_steps);
    tcase_add_test(all, an_older_table_keeps_its_form);
    tcase_add_test(all, a_page_is_read_whole_or_not_at_all);
    suite_add_tcase(suite, all);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? 1 : 0;
}
