/* SPDX-License-Identifier: Apache-2.0 */
/* Follows the advice of `tercet status` for files, their snapshots, and the cluster time that dates them (see advice.h). */
#include <sys/stat.h>

#include "common/wire/messages/clock.h"
#include "meta/snapshot/snapshot_int.h"
#include "meta/snapshot/snapshot_rate.h"
#include "sim/cases/advice.h"

enum { USER = 1000, MINUTE_MS = 60000 };

/* ---- files that are being written ---- */

static void write_and_keep_open(struct actor *a)
{
    OK(make_file(a, LEN));
    OK(a_fsync(a, scene.f));
    OK(a_write(a, scene.f, "more", 4, LEN, false));
}

/* Leaves the second client with unwritten data. */
static void start_a_writer(void)
{
    ck_assert(scene_wait(&scene, &actor_new(&scene.c->clients[1], write_and_keep_open, &scene)->done, PATIENCE_MS));
}

START_TEST(a_writer_dies)
{
    scene.metas = 1;
    scene.pgs = 1;
    advice_start(2);
    start_a_writer();
    client_kill(&scene.c->clients[1]);
    allow_entries(0);
    FOLLOW(FILES_UNCLEAN, "no action is needed")
        run_ms(HOUR_NS / NS_PER_MS);
}
END_TEST

static void cut_writer_from_nodes(bool cut)
{
    for (uint32_t node = 1; node <= 3; node++)
        sim_net_cut(scene.c->s, scene.c->clients[1].node, node_at(node)->node, cut);
}

static void fail_to_take_a_snapshot(struct actor *a)
{
    FAILS(BUSY, a_snapshot(a, INO_ROOT, "manual"));
}

START_TEST(a_writer_does_not_flush_for_a_snapshot)
{
    advice_start(2);
    start_a_writer();
    cut_writer_from_nodes(true);
    as_client(fail_to_take_a_snapshot, NULL);
    allow_entries(2);
    FOLLOW(SNAPSHOT_FAILED, "try again, and check the clients that use this file") {
        cut_writer_from_nodes(false);
        snapshot_take("manual");
    }
}
END_TEST

/* ---- limits on snapshots ---- */

static void tercet_snapshot_policy(struct snapshot_policy policy)
{
    ask_leader(MSG_SETTINGS, &(struct cluster_settings){.has_snapshots = true, .snapshots = policy});
}

START_TEST(only_reserved_snapshots_are_left)
{
    advice_start(1);
    tercet_snapshot_policy((struct snapshot_policy){.reserve = 1 + FSM_SNAPSHOTS_MAX - 2});
    snapshot_take("old");
    snapshot_take("new");
    allow_entries(0);
    FOLLOW(SNAPSHOT_LIMIT, "`tercet snapshot remove MOUNT/ old`")
        snapshot_delete("old");
}
END_TEST

/* It would take three million snapshots to get here, so the case sets their count. */
START_TEST(snapshots_are_taken_too_often)
{
    enum { WARNING_BELOW = 1000000 };

    scene.metas = 1;
    advice_start(1);
    snapshot_take("first");
    leader_state()->past->made = NUMBERS_FOR_USERS - WARNING_BELOW;
    snapshot_take("second");
    FOLLOW(SNAPSHOT_RATE, "take snapshots less often")
        run_ms(MINUTE_MS);
}
END_TEST

/* ---- schedules ---- */

static void on_scheduled(void *arg, int status, const void *reply TC_UNUSED, size_t len TC_UNUSED)
{
    OK(status);
    *(bool *)arg = true;
}

static void schedule_hourly(uint32_t uid, uint32_t keep)
{
    bool done = false;

    (void)tc_schedule(scene.c->clients[0].tc, INO_ROOT, uid, &(struct schedule){.hourly = keep}, on_scheduled, &done);
    ck_assert(scene_wait(&scene, &done, PATIENCE_MS));
}

static void on_changed(void *arg, int status, const struct tc_entry *entry TC_UNUSED)
{
    on_scheduled(arg, status, NULL, 0);
}

static void give_root_to(uint32_t uid)
{
    bool done = false;

    (void)tc_setattr(scene.c->clients[0].tc, &(struct setattr_req){.ino = INO_ROOT, .mask = SET_UID, .uid = uid}, on_changed, &done);
    ck_assert(scene_wait(&scene, &done, PATIENCE_MS));
}

static uint64_t snapshots(void)
{
    return status_now()->leader->snapshots.count;
}

START_TEST(the_policy_refuses_a_schedule)
{
    advice_start(1);
    snapshot_take("first");
    give_root_to(USER);
    schedule_hourly(USER, 4);
    tercet_snapshot_policy((struct snapshot_policy){.allow = SNAPSHOT_ALLOW_LISTED});
    set_clocks(HOUR_NS);
    allow_entries(0);
    FOLLOW(SCHEDULE_REFUSED, "set the schedule again as root")
        schedule_hourly(0, 4);
    AWAIT(snapshots() == 2);
}
END_TEST

START_TEST(a_writer_delays_a_schedule)
{
    advice_start(2);
    snapshot_take("first");
    schedule_hourly(0, 4);
    start_a_writer();
    cut_writer_from_nodes(true);
    set_clocks(2 * HOUR_NS);
    allow_entries(3);
    FOLLOW(SCHEDULE_LATE, "fix any other problems first; `tercet snapshot create MOUNT/ manual`") {
        as_client(fail_to_take_a_snapshot, NULL);
        FOLLOW(NODE_UNREACHABLE, "check the network and firewall between them")
            cut_writer_from_nodes(false);
    }
    ck_assert_uint_eq(snapshots(), 2);
}
END_TEST

/* ---- the cluster time ---- */

static void tercet_clock(enum clock_op op)
{
    const uint64_t now = env_realtime(sim_node_env(server_at(1)->node));

    ask_leader(MSG_CLOCK_CHANGE, &(struct clock_req){.op = op, .server_time = now});
}

static void jump_ahead(void)
{
    scene.trash = 86400;
    advice_start(1);
    (void)file_create("deleted", 1);
    file_delete("deleted");
    set_clocks(60 * DAY_NS);
    run_ms(3000);
    (void)file_create("file", 1);
}

START_TEST(the_clocks_were_behind)
{
    jump_ahead();
    FOLLOW(EXPIRY_DELAYED, "if that time is right, run `tercet clock confirm`")
        tercet_clock(CLOCK_OP_CONFIRM);
    AWAIT(status_now()->leader->trash.names == 0);
}
END_TEST

START_TEST(the_clocks_jump_ahead)
{
    jump_ahead();
    FOLLOW(EXPIRY_DELAYED, "otherwise correct the clocks and run `tercet clock reset`") {
        set_clocks(0);
        FOLLOW(CLOCK_AHEAD, "if the servers' clocks are right, run `tercet clock reset`")
            tercet_clock(CLOCK_OP_RESET);
    }
    ck_assert_uint_eq(status_now()->leader->trash.names, 1);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {a_writer_dies, a_writer_does_not_flush_for_a_snapshot, only_reserved_snapshots_are_left,
                                  snapshots_are_taken_too_often, the_policy_refuses_a_schedule, a_writer_delays_a_schedule,
                                  the_clocks_were_behind, the_clocks_jump_ahead};

    return cases_run("advice-files", tests, ARRAY_SIZE(tests));
}
