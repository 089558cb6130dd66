/* SPDX-License-Identifier: Apache-2.0 */
/* Implements server_notify.h. */
#include "meta/status/server_notify.h"

#include <stdio.h>

#include "common/status/notify_ledger.h"
#include "meta/server/server_internal.h"

#define LOCKS_MAX 16        /* Each notifier holds one at a time. */
#define TEST_POLLED_MS 5000 /* A test whose command has not asked for so long was abandoned. */

struct notify_server {
    struct ledger ledger;
    struct notify_lock {
        uint64_t target, token, until_ms;
    } locks[LOCKS_MAX];
    bool configured, others;            /* This server has a notifier; that of another one has been heard. */
    uint64_t heard_ms, others_heard_ms; /* when each of them last sent a request */
    char not_running[NOTIFY_ERROR_MAX + 1], trouble[NOTIFY_ERROR_MAX + 1];
    struct {
        uint64_t id, polled_ms;
        bool done;
        uint32_t n;
        char targets[NOTIFY_TARGETS_MAX][NOTIFY_NAME_MAX + 1], errors[NOTIFY_TARGETS_MAX][NOTIFY_ERROR_MAX + 1];
    } test;
};

static uint64_t now_ms(const struct meta_server *s)
{
    return env_now(s->env) / NS_PER_MS;
}

void notify_open(struct meta_server *s)
{
    s->notify = tc_calloc(1, sizeof *s->notify);
}

void notify_close(struct meta_server *s)
{
    ledger_fini(&s->notify->ledger);
    free(TAKE(s->notify));
}

void meta_server_notifier(struct meta_server *s, bool configured, const char *trouble)
{
    struct notify_server *n = s->notify;

    if (configured && !n->configured) {
        n->heard_ms = now_ms(s);
        n->trouble[0] = '\0';
    }
    n->configured = configured;
    snprintf(n->not_running, sizeof n->not_running, "%s", trouble);
}

/* Gives @token the lock on @target, or releases its lock if @target is 0. Returns whether it has the lock. */
static bool lock(struct notify_server *n, uint64_t token, uint64_t target, uint64_t now)
{
    struct notify_lock *unused = NULL;
    bool taken = false;

    for (struct notify_lock *l = n->locks; l < n->locks + LOCKS_MAX; l++) {
        if (l->token == token || l->until_ms <= now) {
            *l = (struct notify_lock){0};
            unused = l;
        }
        taken = taken || l->target == target;
    }
    if (!target || taken || !unused)
        return false;
    *unused = (struct notify_lock){target, token, now + NOTIFY_LOCK_MS};
    return true;
}

static void own_notifier_reports(struct notify_server *n, const struct notify_sync_req *req)
{
    device_text_take(n->trouble, sizeof n->trouble, req->trouble);
    if (!req->test || req->test != n->test.id)
        return;
    n->test.done = true;
    n->test.n = MIN(req->results.n, NOTIFY_TARGETS_MAX);
    for (uint32_t i = 0; i < n->test.n; i++) {
        device_text_take(n->test.targets[i], sizeof n->test.targets[i], req->results.items[i].target);
        device_text_take(n->test.errors[i], sizeof n->test.errors[i], req->results.items[i].error);
    }
}

static bool test_is_awaited(const struct notify_server *n, uint64_t now)
{
    return n->test.id && now - n->test.polled_ms < TEST_POLLED_MS;
}

void notify_sync_request(struct meta_server *s, const struct request *q)
{
    const struct notify_sync_req *req = q->msg;
    struct notify_server *n = s->notify;
    struct notify_sync_res res = {0};
    uint64_t now = now_ms(s);
    int r = ledger_merge(&n->ledger, req->entries.items, req->entries.n, now);

    if (r < 0) {
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
        return;
    }
    if (req->server == s->cfg.id) {
        n->heard_ms = now;
        own_notifier_reports(n, req);
        res.test = !n->test.done && test_is_awaited(n, now) ? n->test.id : 0;
    } else {
        n->others = true;
        n->others_heard_ms = now;
    }
    res.locked = req->token && lock(n, req->token, req->lock, now);
    res.entries.items = ledger_export(&n->ledger, now);
    res.entries.n = (uint32_t)n->ledger.n;
    server_reply(s, q->peer, q->id, q->type, 0, &notify_sync_res_schema, &res);
    free(res.entries.items);
}

/* Why this server's notifier cannot do anything, or NULL. */
static const char *out_of_order(const struct notify_server *n, uint64_t now)
{
    if (!n->configured)
        return "it has no " NOTIFY_FILE;
    if (n->not_running[0])
        return n->not_running;
    return now - n->heard_ms > NOTIFY_SILENT_MS ? "tercet-notify does not respond" : NULL;
}

void notify_test_request(struct meta_server *s, const struct request *q)
{
    const struct notify_test_req *req = q->msg;
    struct notify_server *n = s->notify;
    struct notify_result results[NOTIFY_TARGETS_MAX];
    struct notify_test_res res = {.results = {results, 0}};
    uint64_t now = now_ms(s);
    const char *error = out_of_order(n, now);

    if (!error && req->test != n->test.id && !n->test.done && test_is_awaited(n, now))
        error = "another test is in progress";
    if (!error) {
        n->test.done = n->test.done && req->test == n->test.id;
        n->test.id = req->test;
        n->test.polled_ms = now;
        error = n->test.done && n->test.n == 0 ? n->trouble : NULL; /* Its notify.conf is invalid. */
    }
    res.state = error ? NOTIFY_TEST_FAILED : n->test.done ? NOTIFY_TEST_DONE : NOTIFY_TEST_PENDING;
    res.error = wire_str_of(error ? error : "");
    for (uint32_t i = 0; res.state == NOTIFY_TEST_DONE && i < n->test.n; i++)
        results[res.results.n++] = (struct notify_result){wire_str_of(n->test.targets[i]), wire_str_of(n->test.errors[i])};
    server_reply(s, q->peer, q->id, q->type, 0, &notify_test_res_schema, &res);
}

void notify_status(struct meta_server *s, struct meta_status *d)
{
    const struct notify_server *n = s->notify;
    uint64_t now = now_ms(s);
    const char *why = out_of_order(n, now);
    size_t first = d->problems.n;

    if (n->configured && (why || n->trouble[0]))
        problem_add(d, PROBLEM_NOTIFY_FAILED, d->id, "metadata server %u cannot send notifications: %s", d->id, why ? why : n->trouble);
    else if (!n->configured && n->others && now - n->others_heard_ms < NOTIFY_SILENT_MS)
        problem_add(d, PROBLEM_NOTIFY_MISSING, d->id, "metadata server %u has no " NOTIFY_FILE ", so it cannot report a failure of the "
                    "other servers", d->id);
    d->notify_problems = problems_from(&d->problems, first);
}
