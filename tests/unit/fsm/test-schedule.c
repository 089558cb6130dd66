/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests scheduled snapshots in the metadata state machine (PROTOCOL 13.17), with a clock that jumps: when a snapshot is due, that it is
 * taken only once, and which snapshots the retention rules delete. It also tests locked snapshots (PROTOCOL 13.23).
 */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "common/wire/messages/clock.h"
#include "common/wire/messages/retention.h"
#include "common/wire/messages/schedule.h"
#include "meta/events/early_expiry.h"
#include "unit/fsm-world.h"

static struct world w;

static uint64_t at(const char *text)
{
    struct tm tm = {0};

    ck_assert(strptime(text, "%Y-%m-%d %H:%M", &tm));
    return (uint64_t)timegm(&tm) * NS_PER_S;
}

static void begin(void)
{
    w.snapshots = true;
    world_open(&w, false);
    world_format(&w, 1);
}

static void end(void)
{
    world_close(&w);
}

static int set_as(uint64_t dir, uint32_t uid, struct schedule s)
{
    struct snapshot_req req = {.ctx = world_ctx(&w), .ino = dir, .name = wire_str_of(""), .has_schedule = true, .schedule = s, .uid = uid};

    return world_apply(&w, MSG_SNAPSHOT, &snapshot_req_schema, &req);
}

static void set(struct schedule s)
{
    ck_assert_int_eq(set_as(INO_ROOT, 0, s), 0);
}

static bool is_due(void)
{
    uint64_t dir, since;

    return fsm_schedule_due(w.f, w.now, 0, &dir, &since);
}

static int make_one(void)
{
    struct cmd_schedule cmd = {.dir = INO_ROOT};

    return world_apply(&w, CMD_SCHEDULE, &cmd_schedule_schema, &cmd);
}

/* As the leader does all the time. */
static void look(void)
{
    if (is_due())
        ck_assert_int_eq(make_one(), 0);
    ck_assert(!is_due());
}

/* The names of all there are, by age. */
static const char *names(void)
{
    static char text[4096 * 20];
    struct fsm_snapshot s = {0};
    size_t n = 0;

    text[0] = '\0';
    while (fsm_snapshot_next(w.f, s.k, &s)) {
        if (!s.ended)
            n += (size_t)snprintf(text + n, sizeof(text) - n, "%s%.*s", n ? " " : "", (int)s.name.n, s.name.p);
    }
    return text;
}

static unsigned count(void)
{
    unsigned n = 0;

    for (const char *p = names(); p && *p; p = strchr(p, ' '), p = p ? p + 1 : p)
        n++;
    return n;
}

/* All hours from now to @until, as they come. */
static void hours_until(uint64_t until)
{
    for (; w.now < until; w.now += 3600 * NS_PER_S)
        look();
}

static void by_hand(const char *name)
{
    struct snapshot_req req = {.ctx = world_ctx(&w), .ino = INO_ROOT, .name = wire_str_of(name)};

    ck_assert_int_eq(world_apply(&w, MSG_SNAPSHOT, &snapshot_req_schema, &req), 0);
}

static struct snapshot_item item(const char *name)
{
    struct snapshot_list_req req = {.dir = INO_ROOT};
    struct snapshot_list_res res;

    do {
        wire_arena_reset(&w.a);
        ck_assert_int_eq(fsm_snapshot_list(w.f, &req, &w.a, &res), 0);
        for (uint32_t i = 0; i < res.items.n; i++) {
            req.after = res.items.items[i].k;
            if (res.items.items[i].name.n == strlen(name) && !memcmp(res.items.items[i].name.p, name, strlen(name)))
                return res.items.items[i];
        }
    } while (!res.eof);
    ck_abort_msg("no snapshot %s", name);
    return (struct snapshot_item){0};
}

/* The first is made with the next hour, then one an hour, under the time of its making. */
START_TEST(each_hour)
{
    w.now = at("2026-12-18 13:30");
    set((struct schedule){.hourly = 24});
    look();
    ck_assert_str_eq(names(), "");
    w.now = at("2026-12-18 14:00") - 1;
    ck_assert(!is_due());
    w.now = at("2026-12-18 14:00");
    look();
    w.now = at("2026-12-18 15:02");
    look();
    ck_assert_str_eq(names(), "2026-12-18_1400 2026-12-18_1502");
}
END_TEST

/* Everything was off for a week: one snapshot, not 168, and no older one goes for it. */
START_TEST(off_for_a_week)
{
    w.now = at("2026-12-18 13:30");
    set((struct schedule){.hourly = 3, .daily = 2});
    hours_until(at("2026-12-18 17:00"));
    ck_assert_str_eq(names(), "2026-12-18_1430 2026-12-18_1530 2026-12-18_1630");
    w.now = at("2026-12-25 09:17");
    world_reopen(&w);
    look();
    ck_assert_str_eq(names(), "2026-12-18_1430 2026-12-18_1530 2026-12-18_1630 2026-12-25_0917");
    hours_until(at("2026-12-25 11:30"));
    ck_assert_str_eq(names(), "2026-12-18_1430 2026-12-25_0917 2026-12-25_1017 2026-12-25_1117");
}
END_TEST

/* Two leaders, one after the other, ask for the same one. */
START_TEST(asked_twice)
{
    w.now = at("2026-12-18 13:59");
    set((struct schedule){.hourly = 24});
    w.now = at("2026-12-18 14:00");
    ck_assert_int_eq(make_one(), 0);
    w.term++;
    ck_assert_int_eq(make_one(), -TC_E_NOENT);
    ck_assert_int_eq(world_again(&w), -TC_E_NOENT);
    ck_assert_uint_eq(count(), 1);
}
END_TEST

/* A clock that was wrong by a year makes one snapshot, and removes no more than one does. */
START_TEST(clock_leaps)
{
    w.now = at("2026-12-18 00:00");
    set((struct schedule){.hourly = 24, .daily = 14});
    hours_until(at("2026-12-20 00:00"));
    ck_assert_uint_eq(count(), 24 + 1);
    w.now = at("2027-12-20 00:00");
    look();
    ck_assert_uint_eq(count(), 24 + 2);
    w.now = at("2026-12-20 01:00"); /* it is right again; the cluster's time does not go back */
    look();
    ck_assert_uint_eq(count(), 24 + 2);
}
END_TEST

static void reset_clock_to(uint64_t time)
{
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = LEVEL_EVIDENCE}), 0);
    w.now = time;
    ck_assert_int_eq(world_apply(&w, CMD_CLOCK, &clock_req_schema, &(struct clock_req){CLOCK_OP_RESET, time}), 0);
    world_reopen(&w);
}

static bool shows(const char *name, uint64_t ino)
{
    struct fsm_snapshot s = {0};
    struct attr attr;

    do
        ck_assert(fsm_snapshot_next(w.f, s.k, &s));
    while (s.name.n != strlen(name) || memcmp(s.name.p, name, s.name.n) != 0);
    return fsm_getattr(w.f, 0, INO_VIEW | (uint64_t)s.slot << INO_VIEW_SLOT | ino, &w.a, &attr) == 0;
}

static uint64_t new_directory(const char *name)
{
    ck_assert_int_eq(w_make(&w, INO_ROOT, name, S_IFDIR | 0755, 0), 0);
    return w.entry.attr.ino;
}

/* A reset of the cluster time changes no snapshot's contents, and later snapshots include what was created under the wrong clock. */
START_TEST(contents_after_a_reset)
{
    uint64_t first, second, third, fourth;

    w.now = at("2027-12-18 13:30");
    set((struct schedule){.hourly = 24});
    first = new_directory("first");
    hours_until(at("2027-12-18 15:00"));
    second = new_directory("second");
    reset_clock_to(at("2026-12-18 15:30"));
    third = new_directory("third");
    by_hand("later");
    fourth = new_directory("fourth");
    for (int i = 0; i < 2; i++) {
        ck_assert(shows("2027-12-18_1430", first) && !shows("2027-12-18_1430", second) && !shows("2027-12-18_1430", third));
        ck_assert(shows("later", first) && shows("later", second) && shows("later", third) && !shows("later", fourth));
        if (i == 0)
            ck_assert_int_eq(w_unlink(&w, INO_ROOT, "first", true), 0);
        reset_clock_to(w.now - (600 * NS_PER_S));
    }
}
END_TEST

/* The clocks were a year ahead for five days. The snapshots of those days keep their ages, and so their retention. */
START_TEST(retention_after_a_reset)
{
    w.now = at("2027-12-17 23:30");
    set((struct schedule){.daily = 6});
    hours_until(at("2027-12-22 12:00"));
    new_directory("d");
    reset_clock_to(at("2026-12-22 12:30"));
    hours_until(at("2026-12-24 12:00"));
    ck_assert_str_eq(names(), "2027-12-19_0030 2027-12-20_0030 2027-12-21_0030 2027-12-22_0030 2026-12-23_0030 2026-12-24_0030");
}
END_TEST

/* The newest 24 hours, 14 days and 8 weeks, each by its first snapshot. What was promised as the end of one comes true. */
START_TEST(retention)
{
    struct snapshot_item it;
    uint64_t until;

    w.now = at("2026-01-01 00:00") + 1;
    set((struct schedule){.hourly = 24, .daily = 14, .weekly = 8});
    hours_until(at("2026-04-01 12:30"));
    ck_assert_uint_eq(count(), 24 + 13 + 6); /* today's first is among the hours, two Mondays among the days */
    ck_assert_ptr_nonnull(strstr(names(), "2026-02-09_0000 2026-02-16_0000 2026-02-23_0000"));
    ck_assert_ptr_nonnull(strstr(names(), "2026-03-31_1300 2026-03-31_1400"));
    it = item("2026-03-31_1300");
    ck_assert_uint_eq(it.until, at("2026-04-01 13:00"));
    ck_assert_uint_eq(it.every, EVERY_HOUR);
    it = item("2026-04-01_0000");
    ck_assert_uint_eq(it.until, at("2026-04-15 00:00"));
    ck_assert_uint_eq(it.every, EVERY_DAY);
    it = item("2026-03-30_0000"); /* a Monday */
    ck_assert_uint_eq(it.until, at("2026-05-25 00:00"));
    ck_assert_uint_eq(it.every, EVERY_WEEK);
    until = it.until;
    hours_until(until);
    ck_assert_ptr_nonnull(strstr(names(), "2026-03-30_0000"));
    look();
    ck_assert_ptr_null(strstr(names(), "2026-03-30_0000"));
}
END_TEST

/* Months have their lengths, also in leap years. */
START_TEST(each_month)
{
    w.now = at("2027-12-31 23:00");
    set((struct schedule){.monthly = 12});
    for (w.now = at("2028-01-01 00:00"); w.now < at("2029-03-01 12:00"); w.now += NS_PER_S * 12 * 3600)
        look();
    ck_assert_str_eq(names(), "2028-04-01_0000 2028-05-01_0000 2028-06-01_0000 2028-07-01_0000 2028-08-01_0000 2028-09-01_0000 "
                              "2028-10-01_0000 2028-11-01_0000 2028-12-01_0000 2029-01-01_0000 2029-02-01_0000 2029-03-01_0000");
}
END_TEST

/* What was made by hand stays, whatever its name is; and what the schedule made stays when that has ended. */
START_TEST(only_its_own)
{
    w.now = at("2026-12-18 00:30");
    by_hand("2026-12-17_0000");
    set((struct schedule){.hourly = 2});
    hours_until(at("2026-12-18 05:00"));
    ck_assert_str_eq(names(), "2026-12-17_0000 2026-12-18_0330 2026-12-18_0430");
    ck_assert(!item("2026-12-17_0000").scheduled);
    ck_assert_uint_eq(item("2026-12-17_0000").until, 0);
    set((struct schedule){0});
    hours_until(at("2026-12-19 05:00"));
    ck_assert_str_eq(names(), "2026-12-17_0000 2026-12-18_0330 2026-12-18_0430");
    ck_assert_uint_eq(item("2026-12-18_0430").until, 0);
}
END_TEST

/* Without a number all are kept. */
START_TEST(keeps_all)
{
    w.now = at("2026-12-18 00:30");
    set((struct schedule){.hourly = SCHEDULE_ALL, .daily = 1});
    hours_until(at("2027-01-18 00:30"));
    ck_assert_uint_eq(count(), 31 * 24 - 1);
    ck_assert(item("2026-12-18_0130").scheduled);
    ck_assert_uint_eq(item("2026-12-18_0130").until, 0);
    set((struct schedule){.hourly = 10, .daily = 5});
    for (unsigned i = 0; i < 20; i++) { /* a part goes with each new one */
        hours_until(w.now + 3600 * NS_PER_S);
    }
    ck_assert_uint_eq(count(), 10 + 5);
}
END_TEST

/* To say the same again changes nothing, and does not lose what is late. */
START_TEST(said_again)
{
    w.now = at("2026-12-18 13:30");
    set((struct schedule){.hourly = 24});
    w.now = at("2026-12-18 14:10");
    set((struct schedule){.hourly = 24, .daily = 3});
    ck_assert(is_due());
    look();
    set((struct schedule){.hourly = 24});
    ck_assert(!is_due());
    ck_assert_str_eq(names(), "2026-12-18_1410");
}
END_TEST

/* Somebody has made one of that name: it is tried again, under the next minute's. */
START_TEST(name_is_taken)
{
    w.now = at("2026-12-18 13:30");
    set((struct schedule){.hourly = 24});
    w.now = at("2026-12-18 14:00");
    by_hand("2026-12-18_1400");
    ck_assert_int_eq(make_one(), -TC_E_EXIST);
    ck_assert(is_due());
    w.now += 60 * NS_PER_S;
    look();
    ck_assert_str_eq(names(), "2026-12-18_1400 2026-12-18_1401");
}
END_TEST

START_TEST(who_may)
{
    struct wire_bin none;
    uint64_t dir;

    ck_assert_int_eq(w_make(&w, INO_ROOT, "d", S_IFDIR | 0755, 0), 0);
    dir = w.entry.attr.ino;
    ck_assert_int_eq(w_setattr(&w, (struct setattr_req){.ino = dir, .mask = SET_UID, .uid = 7}), 0);
    ck_assert_int_eq(set_as(dir, 8, (struct schedule){.daily = 1}), -TC_E_PERM);
    ck_assert_int_eq(set_as(dir, 7, (struct schedule){.daily = 1}), 0);
    ck_assert_int_eq(set_as(INO_VIEW | dir, 0, (struct schedule){.daily = 1}), -TC_E_ROFS);
    ck_assert_int_eq(fsm_getxattr(w.f, INO_VIEW | dir, wire_str_of("system.posix_acl_access"), &w.a, &none), -TC_E_NODATA);
    ck_assert_int_eq(w_make(&w, INO_ROOT, "f", S_IFREG | 0644, 0), 0);
    ck_assert_int_eq(set_as(w.entry.attr.ino, 0, (struct schedule){.daily = 1}), -TC_E_NOTDIR);
}
END_TEST

/* The schedule goes with its directory. */
START_TEST(directory_goes)
{
    uint64_t dir;

    w.now = at("2026-12-18 13:30");
    ck_assert_int_eq(w_make(&w, INO_ROOT, "d", S_IFDIR | 0755, 0), 0);
    dir = w.entry.attr.ino;
    ck_assert_int_eq(set_as(dir, 0, (struct schedule){.hourly = 1}), 0);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "d", true), 0);
    w.now = at("2026-12-18 14:30");
    ck_assert(!is_due());
    ck_assert_int_eq(w_reap(&w, dir), 0);
    world_reopen(&w);
    ck_assert(!is_due());
}
END_TEST

/* For room the oldest goes, of those that a schedule made, and never a directory's newest. */
START_TEST(for_room)
{
    struct cmd_schedule cmd;

    w.now = at("2026-12-18 12:30");
    by_hand("mine");
    set((struct schedule){.hourly = 24});
    hours_until(at("2026-12-18 16:00"));
    while (fsm_schedule_spare(w.f, &cmd))
        ck_assert_int_eq(world_apply(&w, CMD_SCHEDULE, &cmd_schedule_schema, &cmd), 0);
    ck_assert_str_eq(names(), "mine 2026-12-18_1530");
    const struct early_expiry expiry = fsm_early_expiry(w.f, EARLY_SNAPSHOT_SPACE, 0);
    ck_assert_uint_eq(expiry.count, 2);
    ck_assert_str_eq(expiry.name, "2026-12-18_1430");
}
END_TEST

static void sweep_ended(void)
{
    struct fsm_snapshot s;

    while (fsm_snapshot_ended(w.f, &s)) {
        struct cmd_snapshot_sweep cmd = {.k = s.k};

        ck_assert_int_eq(world_apply(&w, CMD_SNAPSHOT_SWEEP, &cmd_snapshot_sweep_schema, &cmd), 0);
    }
}

static void fill(void)
{
    struct snapshot_req req = {.ino = INO_ROOT};
    char name[16];
    int r = 0;

    for (unsigned i = 0; r == 0; i++) {
        snprintf(name, sizeof(name), "%llu.%u", (unsigned long long)(w.now / NS_PER_S % 1000000), i);
        req.ctx = world_ctx(&w);
        req.name = wire_str_of(name);
        r = world_apply(&w, MSG_SNAPSHOT, &snapshot_req_schema, &req);
    }
    ck_assert_int_eq(r, -TC_E_MLINK);
}

/* There are as many as there can be: the one goes that would go for the new one, and that is made when there is a number for it. */
START_TEST(all_numbers_taken)
{
    w.now = at("2026-12-18 12:30");
    set((struct schedule){.hourly = 2});
    hours_until(at("2026-12-18 15:00"));
    sweep_ended();
    fill();
    ck_assert_uint_eq(count(), 4095);
    for (unsigned i = 0; i < 3; i++) { /* asked again before it is swept: no other goes */
        ck_assert(is_due());
        ck_assert_int_eq(make_one(), 0);
        ck_assert_uint_eq(count(), 4094);
    }
    ck_assert_ptr_null(strstr(names(), "2026-12-18_1330"));
    ck_assert_ptr_nonnull(strstr(names(), "2026-12-18_1430"));
    sweep_ended();
    look();
    ck_assert_ptr_nonnull(strstr(names(), "2026-12-18_1430"));
    ck_assert_ptr_nonnull(strstr(names(), "2026-12-18_1530"));
    ck_assert_uint_eq(count(), 4095);
    ck_assert_uint_eq(fsm_early_expiry(w.f, EARLY_SNAPSHOT_LIMIT, 0).count, 0);
    set((struct schedule){.hourly = 24}); /* none would go for it: the oldest does */
    w.now = at("2026-12-18 16:30");
    ck_assert_int_eq(make_one(), 0);
    sweep_ended();
    look();
    ck_assert_ptr_null(strstr(names(), "2026-12-18_1430"));
    ck_assert_ptr_nonnull(strstr(names(), "2026-12-18_1530"));
    ck_assert_ptr_nonnull(strstr(names(), "2026-12-18_1630"));
    const struct early_expiry expiry = fsm_early_expiry(w.f, EARLY_SNAPSHOT_LIMIT, 0);
    ck_assert_str_eq(expiry.name, "2026-12-18_1430");
}
END_TEST

/* ---- locks ---- */

#define HOUR_S UINT64_C(3600)
#define GOVERNANCE(hours) ((struct snapshot_lock){.mode = RETAIN_GOVERNANCE, .keep_s = (hours) * HOUR_S})
#define COMPLIANCE(hours) ((struct snapshot_lock){.mode = RETAIN_COMPLIANCE, .keep_s = (hours) * HOUR_S})
#define UNLOCK ((struct snapshot_lock){.bypass_governance = true})

static void allow_locks(uint64_t hours)
{
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = LEVEL_BOUNDED}), 0);
    ck_assert_int_eq(world_apply(&w, CMD_RETENTION_POLICY, &retention_policy_schema, &(struct retention_policy){hours * HOUR_S}), 0);
}

static int request(struct snapshot_req req)
{
    req.ctx = world_ctx(&w);
    req.ino = INO_ROOT;
    return world_apply(&w, MSG_SNAPSHOT, &snapshot_req_schema, &req);
}

static int lock(const char *name, struct snapshot_lock how)
{
    how.name = wire_str_of(name);
    return request((struct snapshot_req){.has_lock = true, .lock = how});
}

static int set_locked(uint32_t hourly, struct snapshot_lock how)
{
    return request((struct snapshot_req){.has_schedule = true, .schedule.hourly = hourly, .has_lock = true, .lock = how});
}

static int delete(const char *name)
{
    return request((struct snapshot_req){.name = wire_str_of(name), .remove = true});
}

START_TEST(lock_is_only_extended)
{
    w.now = at("2026-12-18 12:30");
    by_hand("a");
    by_hand("mirror.m.0.x");
    ck_assert_int_lt(lock("a", GOVERNANCE(1)), 0); /* The feature level is too low. */
    allow_locks(0);
    ck_assert_int_eq(lock("a", COMPLIANCE(1)), -TC_E_OPNOTSUPP);
    allow_locks(3);
    ck_assert_int_eq(lock("a", COMPLIANCE(4)), -TC_E_RANGE);
    ck_assert_int_eq(lock("", COMPLIANCE(1)), -TC_E_NOENT);
    ck_assert_int_eq(lock("mirror.m.0.x", COMPLIANCE(1)), -TC_E_BUSY);
    ck_assert_int_eq(request((struct snapshot_req){.uid = 7, .has_lock = true, .lock = GOVERNANCE(1)}), -TC_E_ACCES);
    ck_assert_int_eq(lock("a", GOVERNANCE(9)), 0);
    ck_assert_int_eq(lock("a", GOVERNANCE(8)), -TC_E_PERM);
    ck_assert_int_eq(delete("a"), -TC_E_PERM);
    ck_assert_int_eq(lock("a", UNLOCK), 0);
    ck_assert_int_eq(lock("a", COMPLIANCE(1)), 0);
    ck_assert_int_eq(lock("a", COMPLIANCE(2)), 0);
    world_reopen(&w);
    ck_assert_int_eq(lock("a", UNLOCK), -TC_E_PERM);
    ck_assert_int_eq(lock("a", GOVERNANCE(9)), -TC_E_PERM);
    w.now = item("a").locked_until - 1;
    ck_assert_int_eq(delete("a"), -TC_E_PERM);
    ck_assert_int_eq(delete("a"), 0);
}
END_TEST

START_TEST(taken_name_delays_no_locked_snapshot)
{
    w.now = at("2026-12-18 13:30");
    allow_locks(0);
    ck_assert_int_eq(set_locked(1, GOVERNANCE(3)), 0);
    by_hand("2026-12-18_1400");
    w.now = at("2026-12-18 14:00");
    look();
    ck_assert_uint_eq(count(), 2);
    ck_assert_int_eq(delete(strchr(names(), ' ') + 1), -TC_E_PERM);
}
END_TEST

START_TEST(schedule_skips_locked)
{
    struct cmd_schedule cmd;

    w.now = at("2026-12-18 12:30");
    allow_locks(3);
    ck_assert_int_eq(set_locked(1, GOVERNANCE(4095)), -TC_E_MLINK);
    ck_assert_int_eq(set_locked(1, COMPLIANCE(4)), -TC_E_RANGE);
    ck_assert_int_eq(set_locked(1, COMPLIANCE(3)), 0);
    ck_assert_int_eq(set_as(INO_ROOT, 0, (struct schedule){0}), -TC_E_ACCES); /* as an older client sends it */
    world_reopen(&w);
    hours_until(at("2026-12-18 18:00"));
    ck_assert_str_eq(names(), "2026-12-18_1530 2026-12-18_1630 2026-12-18_1730");
    ck_assert_uint_eq(item("2026-12-18_1530").until, item("2026-12-18_1530").locked_until);
    ck_assert(!fsm_schedule_spare(w.f, &cmd));
    ck_assert_int_eq(set_locked(1, (struct snapshot_lock){0}), 0);
    ck_assert(fsm_schedule_spare(w.f, &cmd));
    ck_assert_int_eq(lock("2026-12-18_1530", COMPLIANCE(3)), 0);
    ck_assert_int_eq(world_apply(&w, CMD_SCHEDULE, &cmd_schedule_schema, &cmd), -TC_E_PERM);
    set((struct schedule){.hourly = 1, .lock = RETAIN_COMPLIANCE, .lock_s = 3 * HOUR_S}); /* a copied schedule */
    hours_until(at("2026-12-18 21:00"));
    ck_assert_str_eq(names(), "2026-12-18_1530 2026-12-18_2030");
}
END_TEST

/* The snapshot stays due, which the status reports, and is taken once a lock has expired. */
START_TEST(all_numbers_taken_and_locked)
{
    w.now = at("2026-12-18 12:30");
    allow_locks(3);
    ck_assert_int_eq(set_locked(1, COMPLIANCE(3)), 0);
    hours_until(at("2026-12-18 15:00"));
    fill();
    ck_assert_int_eq(make_one(), -TC_E_MLINK);
    ck_assert(is_due() && count() == 4095);
    w.now = at("2026-12-18 16:31");
    ck_assert_int_eq(make_one(), 0);
    sweep_ended();
    look();
    ck_assert(strstr(names(), "2026-12-18_1430") && strstr(names(), "2026-12-18_1631"));
}
END_TEST

START_TEST(lock_survives_a_clock_leap)
{
    const struct command leap = {.type = CMD_TICK, .time = at("2027-12-18 15:00"), .term = w.term, .elapsed = 1 + NS_PER_S};
    struct buf *entry = wire_encode(&command_schema, &leap);

    w.now = at("2026-12-18 12:30");
    allow_locks(24);
    ck_assert_int_eq(set_locked(1, COMPLIANCE(24)), 0);
    hours_until(at("2026-12-18 14:00"));
    ck_assert_int_eq(world_apply_bytes(&w, slice_of(entry->data, entry->len)), 0);
    w.now = leap.time;
    ck_assert_int_eq(world_apply(&w, CMD_CLOCK, &clock_req_schema, &(struct clock_req){CLOCK_OP_CONFIRM, w.now}), 0);
    look();
    ck_assert_int_eq(delete("2026-12-18_1330"), -TC_E_PERM);
    ck_assert_uint_eq(count(), 2);
    buf_unref(entry);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("schedule");
    TCase *c = tcase_create("schedule");
    SRunner *r;
    int failed;

    tcase_add_checked_fixture(c, begin, end);
    tcase_set_timeout(c, 60);
    tcase_add_test(c, each_hour);
    tcase_add_test(c, off_for_a_week);
    tcase_add_test(c, asked_twice);
    tcase_add_test(c, clock_leaps);
    tcase_add_test(c, contents_after_a_reset);
    tcase_add_test(c, retention_after_a_reset);
    tcase_add_test(c, retention);
    tcase_add_test(c, each_month);
    tcase_add_test(c, only_its_own);
    tcase_add_test(c, keeps_all);
    tcase_add_test(c, said_again);
    tcase_add_test(c, name_is_taken);
    tcase_add_test(c, who_may);
    tcase_add_test(c, directory_goes);
    tcase_add_test(c, for_room);
    tcase_add_test(c, all_numbers_taken);
    tcase_add_test(c, lock_is_only_extended);
    tcase_add_test(c, schedule_skips_locked);
    tcase_add_test(c, taken_name_delays_no_locked_snapshot);
    tcase_add_test(c, all_numbers_taken_and_locked);
    tcase_add_test(c, lock_survives_a_clock_leap);
    suite_add_tcase(suite, c);
    r = srunner_create(suite);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed ? 1 : 0;
}
