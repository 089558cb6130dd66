/* SPDX-License-Identifier: Apache-2.0 */
/* Implements notifier.h. A round delivers at most one message, so that each one is based on a fresh status. */
#include "notify/notifier.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>

#include "admin/report.h"
#include "common/base/json_any.h"
#include "common/host/atomic_file.h"
#include "notify/deliver.h"

#define ASK_MS 2000u
#define ROUND_MAX_MS 5000u
#define ROUNDS_PER_DELAY 3u
#define RETRY_MAX_MS 300000u
/* A notifier that has been refused for so long delivers without the locks. Until then, a lock can expire and its next holder deliver. */
#define PATIENCE_MS (NOTIFY_LOCK_MS + NOTIFY_DELIVERY_MS + 2 * ASK_MS)
#define LEDGER_FILE "notified.json"

struct target_state {
    struct watch watch;
    char *error; /* of the last delivery, for as long as something is due */
    uint64_t retry_ms, backoff_ms;
    uint64_t patient_until_ms; /* 0 unless the locks have been refused since the last attempt */
};

/* The ledger is written by a job, because the disk may be frozen. While the job runs, it owns all of this. */
struct saving {
    struct env_queue queue;
    struct env_job job;
    const char *dir;
    char *text;
    bool failed;
};

/* The metadata servers that take part in a round. */
struct servers {
    const char *endpoints[TOOL_MEMBERS_MAX];
    unsigned n;
};

struct notifier {
    struct notifier_config cfg;
    struct target_state states[NOTIFY_TARGETS_MAX];
    struct ledger ledger;
    bool unsaved, is_saving;
    struct saving saving;
    unsigned turn; /* the target that is considered first */
    uint64_t interval_ms;
    uint64_t test_wanted, test_done;
    char *test_errors[NOTIFY_TARGETS_MAX];
};

static uint64_t now_ms(const struct notifier *n)
{
    return env_now(n->cfg.f->env) / NS_PER_MS;
}

/* ---- the saved ledger, which covers a restart of all servers ---- */

static void save_run(struct env_job *j)
{
    struct saving *s = container_of(j, struct saving, job);
    char *path = tc_asprintf("%s/" LEDGER_FILE, s->dir);

    s->failed = !s->text || atomic_file_write(AT_FDCWD, path, s->text, strlen(s->text), (struct atomic_file_options){}) < 0;
    free(path);
}

static void save_done(struct env_job *j)
{
    struct notifier *n = container_of(j, struct notifier, saving.job);

    if (n->saving.failed) /* The next round tries again. */
        LOG_DEBUG("notify", "cannot save the list of announced problems", "dir=%s", n->cfg.dir);
    n->unsaved = n->unsaved || n->saving.failed;
    n->is_saving = false;
    free(TAKE(n->saving.text));
}

static void save(struct notifier *n)
{
    json_t *rows = json_array();

    for (size_t i = 0; i < n->ledger.n; i++) {
        const struct ledger_entry *e = &n->ledger.entries[i];

        json_array_append_new(rows, json_pack("[I, I, I, I, o]", (json_int_t)e->target, (json_int_t)e->id, (json_int_t)e->stamp,
                                              (json_int_t)e->subject, json_name(e->problem ? e->problem : "")));
    }
    n->saving.text = json_dumps(rows, JSON_COMPACT);
    json_decref(rows);
    n->unsaved = false;
    n->is_saving = true;
    env_job_submit(n->cfg.f->env, &n->saving.queue, &n->saving.job);
}

static void load(struct notifier *n)
{
    char *path = tc_asprintf("%s/" LEDGER_FILE, n->cfg.dir);
    json_t *rows = json_load_file(path, 0, NULL);
    size_t count = json_array_size(rows);
    struct notify_entry *entries = tc_calloc(count + 1, sizeof *entries);

    for (size_t i = 0; i < count; i++) {
        json_int_t v[4];
        const char *problem;

        if (json_unpack(json_array_get(rows, i), "[I, I, I, I, s]", &v[0], &v[1], &v[2], &v[3], &problem) == 0)
            entries[i] = (struct notify_entry){.target = (uint64_t)v[0], .id = (uint64_t)v[1], .stamp = (uint64_t)v[2],
                                               .subject = (uint64_t)v[3], .problem = wire_str_of(problem)};
    }
    if (ledger_merge(&n->ledger, entries, count, now_ms(n)) < 0)
        LOG_WARN("notify", "ignoring an invalid list of announced problems", "file=%s", path);
    json_decref(rows);
    free(entries);
    free(path);
}

/* ---- the exchange with the servers ---- */

/* The caller frees it. It is empty if nothing is failing. */
static char *trouble_of(const struct notifier *n)
{
    const struct targets *t = n->cfg.targets;
    char *text = tc_strdup(t->error ? t->error : "");

    for (unsigned i = 0; i < t->n; i++) {
        char *before = text;

        if (!n->states[i].error)
            continue;
        text = tc_asprintf("%s%starget %s: %s", before, *before ? "; " : "", t->items[i].name, n->states[i].error);
        free(before);
    }
    return text;
}

/* Returns whether the server lets this notifier deliver. One that is silent, or rejects the request like an old release, has no say. */
static bool take_answer(struct notifier *n, struct rpc_answer *a)
{
    struct notify_sync_res res;
    int r = rpc_decode(a, &notify_sync_res_schema, &res);

    if (r < 0)
        return true;
    /* Ages count from the request, or each round trip would make a problem appear to have been seen a little later. */
    r = ledger_merge(&n->ledger, res.entries.items, res.entries.n, (a->came_at - a->took) / NS_PER_MS);
    n->unsaved = n->unsaved || r > 0;
    n->test_wanted = res.test ? res.test : n->test_wanted;
    return res.locked;
}

/*
 * Merges ledgers with @servers. Returns false if one has refused @token the lock on @target. Those that are silent leave the round, unless
 * they may have granted a lock that is still to be released.
 */
static bool exchange(struct notifier *n, struct servers *servers, uint64_t token, uint64_t target)
{
    struct notify_result results[NOTIFY_TARGETS_MAX];
    char *trouble = trouble_of(n);
    struct notify_sync_req body = {.server = n->cfg.id, .entries = {ledger_export(&n->ledger, now_ms(n)), (uint32_t)n->ledger.n},
                                   .token = token, .lock = target, .trouble = wire_str_of(trouble), .test = n->test_done,
                                   .results = {results, n->test_done ? n->cfg.targets->n : 0}};
    struct rpc_answer answers[TOOL_MEMBERS_MAX];
    const unsigned count = servers->n;
    bool locked = true;

    for (unsigned i = 0; i < body.results.n; i++)
        results[i] = (struct notify_result){wire_str_of(n->cfg.targets->items[i].name),
                                            wire_str_of(n->test_errors[i] ? n->test_errors[i] : "")};
    if (count)
        rpc_ask(n->cfg.f, servers->endpoints, count,
                &(struct rpc_request){.type = MSG_NOTIFY_SYNC, .body = &body, .timeout_ms = ASK_MS, .once = true}, answers);
    free(body.entries.items);
    free(trouble);
    servers->n = 0;
    for (unsigned i = 0; i < count; i++) {
        locked = take_answer(n, &answers[i]) && locked;
        if (answers[i].frame || target)
            servers->endpoints[servers->n++] = servers->endpoints[i];
    }
    rpc_answers_fini(answers, count);
    return locked;
}

/* ---- delivering ---- */

/* Returns what deliver() does. */
static char *send_message(struct notifier *n, const struct report *r, unsigned i, const struct plan *plan)
{
    const struct target *t = &n->cfg.targets->items[i];
    char *summary = report_headline(r), *error;
    struct message_origin from = {.cluster = r->leader->present ? r->leader->name : r->m.config->cluster.name, .summary = summary,
                                  .server = n->cfg.id, .time_ns = env_realtime(n->cfg.f->env)};
    struct message m;

    message_compose(&from, plan, &m);
    error = deliver(t, &m);
    if (error)
        LOG_WARN("notify", "cannot deliver a notification", "target=%s error=\"%s\"", t->name, error);
    else
        LOG_INFO("notify", "delivered a notification", "target=%s title=\"%s\"", t->name, m.title);
    message_fini(&m);
    free(summary);
    return error;
}

/* Takes over @error. A target that has failed is tried again after twice as long each time. */
static void set_error(struct notifier *n, struct target_state *s, char *error)
{
    free(s->error);
    s->error = error;
    s->backoff_ms = error ? MIN(MAX(2 * s->backoff_ms, n->interval_ms), (uint64_t)RETRY_MAX_MS) : 0;
    s->retry_ms = now_ms(n) + s->backoff_ms;
    s->patient_until_ms = 0;
}

static void run_test(struct notifier *n, const struct report *r, struct servers *servers)
{
    n->test_done = n->test_wanted;
    for (unsigned i = 0; i < n->cfg.targets->n; i++) {
        free(n->test_errors[i]);
        n->test_errors[i] = send_message(n, r, i, NULL);
        if (!n->test_errors[i]) /* The target works again, so whatever is due need not wait. */
            set_error(n, &n->states[i], NULL);
    }
    (void)exchange(n, servers, 0, 0);
}

static void make_plan(struct notifier *n, unsigned i, struct plan *out)
{
    watch_confirm(&n->states[i].watch, &n->ledger);
    watch_plan(&n->states[i].watch, &n->ledger, env_realtime(n->cfg.f->env) / NS_PER_MS, out);
}

static bool is_due(struct notifier *n, unsigned i)
{
    struct plan plan;
    bool due;

    make_plan(n, i, &plan);
    due = plan.n > 0;
    plan_fini(&plan);
    if (!due)
        set_error(n, &n->states[i], NULL);
    return due && now_ms(n) >= n->states[i].retry_ms;
}

/* The locks must outlast the delivery and the exchange that records it, also if this process was stopped for a while. */
static bool has_time(const struct notifier *n, const struct target_state *s)
{
    return now_ms(n) + NOTIFY_DELIVERY_MS + ASK_MS < s->watch.ended_ms + NOTIFY_LOCK_MS;
}

/* Notes that the locks were refused. Their holder may never manage to deliver, and a duplicate is better than silence. */
static bool loses_patience(struct notifier *n, struct target_state *s)
{
    if (!s->patient_until_ms)
        s->patient_until_ms = now_ms(n) + PATIENCE_MS;
    return now_ms(n) >= s->patient_until_ms;
}

/* Returns whether it has attempted a delivery. */
static bool serve_target(struct notifier *n, const struct report *r, struct servers *servers, unsigned i)
{
    struct target_state *s = &n->states[i];
    uint64_t token = env_random(n->cfg.f->env) | 1;
    struct plan plan = {0};
    bool attempted;

    if (exchange(n, servers, token, s->watch.target) || loses_patience(n, s))
        make_plan(n, i, &plan); /* The previous holder of the lock may have sent it. */
    attempted = plan.n > 0 && has_time(n, s) && n->cfg.server_runs();
    if (attempted)
        set_error(n, s, send_message(n, r, i, &plan));
    if (attempted && !s->error) {
        int merged = ledger_merge(&n->ledger, plan.entries, plan.n, now_ms(n));

        n->unsaved = n->unsaved || merged > 0;
    }
    (void)exchange(n, servers, token, 0);
    plan_fini(&plan);
    return attempted;
}

/* ---- rounds ---- */

static void observe(struct notifier *n, struct report *r)
{
    struct observation o = {.problems = &r->problems, .began_ms = now_ms(n)};

    report_hosts_begin(&r->m);
    tool_status_ask(n->cfg.f, &r->m, ASK_MS, &r->s);
    report_conclude(r);
    o.ended_ms = now_ms(n);
    if (r->leader->has.sessions && !r->leader->has.history && !r->leader->stores_unheard)
        o.term = r->leader->term;
    for (unsigned i = 0; i < n->cfg.targets->n; i++) {
        watch_observe(&n->states[i].watch, &o);
        watch_confirm(&n->states[i].watch, &n->ledger);
    }
}

uint64_t notifier_round(struct notifier *n)
{
    struct servers servers = {.n = 0};
    bool attempted = false;
    struct report r;

    report_init(&r, n->cfg.members);
    observe(n, &r);
    for (unsigned i = 0; i < r.s.n && servers.n < TOOL_MEMBERS_MAX; i++) {
        if (r.s.servers[i].present)
            servers.endpoints[servers.n++] = r.m.endpoints[i];
    }
    (void)exchange(n, &servers, 0, 0);
    for (unsigned k = 0; k < n->cfg.targets->n && !attempted; k++) {
        unsigned i = n->turn++ % n->cfg.targets->n;

        attempted = is_due(n, i) && serve_target(n, &r, &servers, i);
    }
    if (n->test_wanted != n->test_done)
        run_test(n, &r, &servers);
    if (n->unsaved && !n->is_saving && n->cfg.server_runs())
        save(n);
    report_fini(&r);
    /* The jitter separates notifiers that have each got only some of the locks. */
    return attempted ? 0 : n->interval_ms - env_random(n->cfg.f->env) % (n->interval_ms / 2);
}

struct notifier *notifier_new(const struct notifier_config *config)
{
    struct notifier *n = tc_calloc(1, sizeof *n);

    *n = (struct notifier){.cfg = *config, .interval_ms = ROUND_MAX_MS,
                           .saving = {.job = {.run = save_run, .done = save_done}, .dir = config->dir}};
    env_queue_init(config->f->env, &n->saving.queue, false);
    n->saving.queue.apart = true;
    for (unsigned i = 0; i < config->targets->n; i++) {
        watch_init(&n->states[i].watch, &config->targets->items[i]);
        n->interval_ms = MIN(n->interval_ms, config->targets->items[i].delay_ms / ROUNDS_PER_DELAY);
    }
    load(n);
    return n;
}

void notifier_free(struct notifier *n)
{
    while (n->is_saving)
        (void)fiber_sleep_ms(n->cfg.f, 10);
    for (unsigned i = 0; i < n->cfg.targets->n; i++) {
        watch_fini(&n->states[i].watch);
        free(n->states[i].error);
        free(n->test_errors[i]);
    }
    ledger_fini(&n->ledger);
    free(n);
}
