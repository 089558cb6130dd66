/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A member reads its own files again while it runs, now and then and by command (tercet scrub): the log (replica_check.c),
 * then the store. So damage is found while the others are whole.
 *
 * What the log's files hold is in memory and written anew at once. A corrupt database stays in use until an intact server has replaced
 * it, unless a restart can rebuild it from the log. The only server of a cluster keeps running and reports the corruption.
 */
#include <stdio.h>

#include "common/base/log.h"
#include "meta/server/server_internal.h"

#define FOUND_CORRUPT "the database (kv) is corrupt: detected during verification"
#define FIRST_NS (3600 * NS_PER_S) /* times the id: not all at once, and also where nothing runs for a week */

static void check_end(struct meta_server *s)
{
    s->check.running = false;
    s->check.ended = server_time(s);
    LOG_INFO("meta", "verified this server's files", "found=%u", s->check.found);
}

static void log_checked(void *arg, unsigned bad)
{
    struct meta_server *s = arg;

    for (; bad; bad &= bad - 1)
        s->check.found++;
    s->check.store = true;
    meta_server_checkpoint(s);
    if (!s->flush) { /* it ended, or has no store */
        s->check.store = false;
        check_end(s);
    }
}

void check_begin(struct meta_server *s)
{
    if (s->check.running || s->failed || !s->replica || !replica_check(s->replica, log_checked, s))
        return; /* the next tick tries again if it is due */
    s->check.running = true;
    s->check.due = env_now(s->env) + (s->cfg.check_interval_ns ? s->cfg.check_interval_ns : UINT64_MAX / 2);
}

void check_store_done(struct meta_server *s, int status)
{
    struct replica_status r;

    replica_get_status(s->replica, &r);
    s->check.found += status < 0;
    s->check.store_bad = status < 0 || r.database_corrupt || (s->check.store_bad && r.n_peers <= 1);
    if (status < 0 && status != -TC_E_DAMAGED && r.n_peers > 1)
        LOG_ERR("meta", "cannot read all of the database (kv); check the disk", "dir=%s error=%s", s->dir, tc_error_name(status));
    else if (status < 0 && r.n_peers > 1 && replica_log_is_complete(s->replica))
        server_fail(s, -TC_E_DAMAGED, FOUND_CORRUPT);
    else if (status < 0 && r.n_peers > 1)
        replica_replace_database(s->replica, FOUND_CORRUPT);
    else if (status < 0)
        LOG_ERR("meta", "the database (kv) is corrupt, and there is no other metadata server to rebuild from; run tercet meta dump now",
                "dir=%s error=%s",
                s->dir, tc_error_name(status));
    check_end(s);
}

void check_tick(struct meta_server *s)
{
    if (s->check.replaced) {
        s->check.replaced = false;
        free(s->aside);
        s->aside = replica_aside_newest(env_vfs(s->env), s->dir, s->aside_why, sizeof s->aside_why);
        if (s->aside)
            aside_keeper_measure(s->kept);
    }
    if (!s->cfg.check_interval_ns)
        return;
    if (!s->check.due)
        s->check.due = s->started + MIN(s->cfg.check_interval_ns, s->cfg.id * FIRST_NS);
    if (env_now(s->env) >= s->check.due)
        check_begin(s);
}

/* MSG_SCRUB, as stores answer it. */
void check_request(struct meta_server *s, const struct request *q)
{
    const struct scrub_req *req = q->msg;
    struct scrub_status report;
    struct status_res res;
    struct aside aside;
    char *json;

    if (req->action == SCRUB_START)
        check_begin(s);
    if (req->action == SCRUB_CLEAN && s->kept)
        aside_keeper_clean(s->kept);
    aside = aside_keeper_now(s->kept);
    report = (struct scrub_status){.member = s->cfg.id, .running = s->check.running, .ended = s->check.ended, .found = s->check.found,
                                   .damaged = s->check.store_bad, .unrepaired = s->check.store_bad, .aside = aside.n,
                                   .aside_bytes = aside.bytes, .cleaning = aside.busy};
    json = status_write_text(scrub_status_schema(), &report, STATUS_ALWAYS);
    res.json = wire_str_of(json);
    server_reply(s, q->peer, q->id, q->type, 0, &status_res_schema, &res);
    free(json);
}
