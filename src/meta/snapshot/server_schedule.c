/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Snapshots from time to time, at the leader (PROTOCOL 13.17): it looks whether one is due, and makes it as if somebody had asked.
 *
 * Nothing is remembered here but whose turn it is. What is due says the state machine, by the cluster's clock: so a new leader goes
 * on where the last one was, and an entry that comes twice finds nothing to do.
 */
#include "meta/server/server_internal.h"

#include <jansson.h>

#include "common/json_any.h"
#include "common/schedule.h"

#define LOOK_NS NS_PER_S
#define AGAIN_NS (30 * NS_PER_S) /* for those that could not be made */
#define LATE_NS (300 * NS_PER_S) /* then status says so */
#define LATE_CURE "mend what else is wrong here; tercet snapshot create there says what stands in its way"
#define ROOM_NS (60 * NS_PER_S)  /* in which the stores tell what came back */
#define TRASH_NS (3 * NS_PER_S)  /* the same for the last of the trash */

static void made(struct meta_server *s, struct meta_op *op, int status)
{
    (void)s;
    (void)op;
    if (status < 0 && status != -TC_E_NOENT) /* that was another leader, or the schedule has ended */
        LOG_WARN("meta", "a scheduled snapshot was not made; it is tried again", "error=\"%s\"", tc_strerror(status));
}

static void make_due(struct meta_server *s, uint64_t now)
{
    struct lead *l = s->lead;
    uint64_t dir, since;

    if (l->gate || now < l->schedule.next)
        return;
    l->schedule.next = now + LOOK_NS;
    if (fsm_schedule_due(s->fsm, server_time(s), l->schedule.tried, &dir, &since)) {
        l->schedule.tried = dir;
        l->schedule.next = now;
        snapshot_due(s, dir, made);
    } else if (l->schedule.tried) { /* all had their turn */
        l->schedule.tried = 0;
        if (fsm_schedule_due(s->fsm, server_time(s), 0, &dir, &since))
            l->schedule.next = now + AGAIN_NS;
    }
}

/* The trash goes first, and never the newest snapshot of a directory. */
static void make_room(struct meta_server *s, uint64_t now)
{
    struct lead *l = s->lead;
    struct fsm_snapshot ended;
    struct cmd_schedule cmd;
    uint64_t names, blocks;

    if (!stores_lack(s) || reap_waits(s)) {
        l->schedule.lacks_since = 0;
        return;
    }
    fsm_trash_room(s->fsm, &names, &blocks);
    if (!names && !l->schedule.lacks_since)
        l->schedule.lacks_since = now;
    if (names || now < l->schedule.room_next || now < l->schedule.lacks_since + TRASH_NS)
        return;
    if (fsm_snapshot_ended(s->fsm, &ended) || !fsm_schedule_spare(s->fsm, &cmd))
        return;
    LOG_INFO("meta", "room is needed: a scheduled snapshot goes before its time", "snapshot=%u", cmd.drop);
    if (internal_propose(s, CMD_SCHEDULE, &cmd_schedule_schema, &cmd, NULL, NULL) == 0)
        l->schedule.room_next = now + ROOM_NS;
}

void schedule_tick(struct meta_server *s, uint64_t now)
{
    make_due(s, now);
    make_room(s, now);
}

void schedule_problems(struct meta_server *s, struct json_t *problems)
{
    uint64_t now = server_time(s), dir = 0, since;

    while (fsm_schedule_due(s->fsm, now, dir, &dir, &since)) {
        char path[FSM_PATH_SHOWN], what[FSM_PATH_SHOWN + 80];

        if (now - since < LATE_NS)
            continue;
        fsm_dir_path(s->fsm, dir, path);
        snprintf(what, sizeof(what), "the scheduled snapshot of %s is late by %llu minutes", path,
                 (unsigned long long)((now - since) / NS_PER_S / 60));
        json_array_append_new(problems, json_pack("{s:s,s:o,s:s}", "severity", "warning", "what", json_name(what), "cure", LATE_CURE));
    }
}

void snapshot_list(struct meta_server *s, const struct request *q)
{
    struct snapshot_list_res res;
    int r;

    if (!session_of(s, q))
        return;
    r = fsm_snapshot_list(s->fsm, q->msg, &s->arena, &res);
    server_reply(s, q->peer, q->id, q->type, r, r < 0 ? NULL : &snapshot_list_res_schema, r < 0 ? NULL : &res);
}
