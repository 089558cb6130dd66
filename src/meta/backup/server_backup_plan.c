/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides when the leader backs up the metadata and to which storage nodes, the *targets*, and reports the backups in the status and the
 * event history (PROTOCOL 17.3). It starts the transfers (server_backup_send.c), and drives the shipping of the Raft log to the targets in
 * between (server_log_shipping.c).
 *
 * A backup is taken when the configured interval has passed and something has changed, when the client keys have changed, when the shipped
 * log has a gap or has grown too long, and on an operator's request. The preferred targets have free space, and are on different hosts and
 * in different zones.
 *
 * A backup makes no log entry, so it needs no feature level and does not count as a change. The leader learns from the nodes' heartbeats
 * which backups exist.
 */
#include "meta/server/server_backup.h"

#include <stdio.h>

#include "common/base/timestamp.h"
#include "common/env/resolver.h"
#include "common/store/space_reserve.h"
#include "meta/jobs/job.h"

#define COPIES_MIN 3U
#define LOOK_NS NS_PER_S
#define START_DELAY_NS (600 * NS_PER_S) /* A server that has just started has more urgent work. */
#define URGENT_DELAY_NS (30 * NS_PER_S) /* replaces that delay for a backup that cannot wait */
#define PAUSE_NS (10 * NS_PER_S)        /* after a backup that succeeded */
#define RETRY_NS (300 * NS_PER_S)       /* after one that did not */
#define OVERDUE_NS (600 * NS_PER_S)     /* A backup that is due may take this long before the status warns. */
#define LOG_AT_RISK_NS (10 * NS_PER_S)  /* The status warns if the log has had fewer than two current copies for this long ... */
#define LOG_SHORT_NS (START_DELAY_NS + OVERDUE_NS) /* ... or has lacked any for longer than a backup may take to bridge a gap. */
#define SMALL_BYTES (UINT64_C(32) << 20) /* A backup of this size takes a second. */
#define ANSWERS 64U                     /* Each request polls for its answer, and is carried out again if that is gone. */

struct answer { /* to the request of an operator */
    uint64_t id;
    struct backup_info backup;
    uint64_t nodes[PG_VOTERS_MAX];
    uint32_t n_nodes;
    char error[160];
};

struct backups {
    struct fiber *job; /* NULL: no backup is running */
    struct backup_targets targets; /* of the log, as chosen at `chosen_at` */
    uint64_t chosen_at;
    uint64_t bridge_at; /* A gap in the log causes no backup before this ... */
    uint64_t retry_at;  /* ... nor before this, because an attempt fell short, unless there is a new target. */
    struct backup_targets tried; /* when the last attempt began, including those that had the backup already */
    uint64_t at_risk_since, short_since; /* The log has had fewer than two current copies, or fewer than its targets; 0: it has not. */
    uint64_t look_at;
    uint64_t due_since; /* 0: no backup is due */
    uint64_t refill_at; /* An unchanged state is sent at most once per interval, even if a node keeps refusing it. */
    uint64_t asked;     /* ID of the operator's request that `job` serves, or 0 */
    char error[160];    /* why the last attempt fell short; empty if it did not */
    struct answer answers[ANSWERS];
    uint32_t n_answered;
};

/* What the nodes that are up hold. */
struct holdings {
    struct backup_info newest; /* its index is 0 if there is none */
    uint32_t copies, wanted;
    uint64_t age;  /* of the newest, or of the cluster if there is none */
    bool current;  /* nothing has changed since the newest */
};

static struct backups *backups_of(struct meta_server *s)
{
    if (!s->lead->backups)
        s->lead->backups = tc_calloc(1, sizeof(struct backups));
    return s->lead->backups;
}

static struct holdings holdings_of(struct meta_server *s)
{
    const struct genesis *g = fsm_genesis(s->fsm);
    struct holdings all = {0};
    uint64_t now = server_time(s), since;
    uint32_t n, lasting = 0;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);

    for (uint32_t i = 0; i < n; i++) {
        const struct meta_store *h = store_find_health(s, st[i].store);

        lasting += st[i].state != STORE_REPLACED && st[i].admin != STORE_DRAIN;
        if (!store_up(s, st[i].store) || !h->backup.index || backup_is_newer(&all.newest, &h->backup))
            continue;
        all.copies = backup_is_same(&all.newest, &h->backup) ? all.copies + 1 : 1;
        if (all.copies == 1 || h->backup.time > all.newest.time)
            all.newest = h->backup;
    }
    since = all.copies ? all.newest.time : g->time;
    all.age = now > since ? now - since : since - now; /* A time in the future must not put off the next backup. */
    all.wanted = MIN(MAX(g->n, COPIES_MIN), lasting);
    all.current = all.newest.index == fsm_applied(s->fsm) && all.newest.term == fsm_applied_term(s->fsm);
    return all;
}

uint32_t backups_wanted(struct meta_server *s)
{
    return holdings_of(s).wanted;
}

/* ---- choosing the nodes ---- */

/* How well @st would complement the targets chosen so far. Lower is better, and UINT64_MAX rules it out. */
static uint64_t target_cost(struct meta_server *s, const struct fsm_store *st, const struct backup_targets *chosen)
{
    const struct meta_store *h = store_find_health(s, st->store);
    uint64_t tight, host = 0, zone = 0;

    if (st->state == STORE_REPLACED || st->admin == STORE_DRAIN || !store_up(s, st->store) || h->level < LEVEL_REBUILD ||
        h->flags & STORE_DISK_ERROR)
        return UINT64_MAX;
    for (uint32_t i = 0; i < chosen->n; i++) {
        const struct fsm_store *other = fsm_store(s->fsm, chosen->items[i].store);

        if (other == st)
            return UINT64_MAX;
        host |= endpoint_same_host(st->endpoint, other->endpoint);
        zone |= st->zone[0] && strcmp(st->zone, other->zone) == 0;
    }
    /* A node that holds a backup has reserved space for the next. */
    tight = store_refuses_backups(h) ? 2 : !h->backup.index && h->free < store_tight_below(h->capacity);
    return tight << 34 | host << 33 | zone << 32 | st->node; /* The node number keeps the choice stable. */
}

static struct backup_targets targets_choose(struct meta_server *s, uint32_t wanted)
{
    struct backup_targets chosen = {0};
    uint32_t n;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);

    while (chosen.n < wanted) {
        const struct fsm_store *best = NULL;
        uint64_t least = UINT64_MAX;

        for (uint32_t i = 0; i < n; i++) {
            uint64_t cost = target_cost(s, &st[i], &chosen);

            best = cost < least ? &st[i] : best;
            least = MIN(least, cost);
        }
        if (!best)
            break;
        chosen.items[chosen.n++] = (struct backup_target){.store = best->store, .node = best->node};
    }
    return chosen;
}

static void targets_drop_holders(struct meta_server *s, struct backup_targets *targets, const struct backup_info *backup)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < targets->n; i++) {
        if (!backup_is_same(&store_find_health(s, targets->items[i].store)->backup, backup))
            targets->items[n++] = targets->items[i];
    }
    targets->n = n;
}

/* ---- one attempt ---- */

static void error_set(struct backups *b, const struct backup_target *t)
{
    if (t->status == -TC_E_NOSPC)
        snprintf(b->error, sizeof b->error, "storage node %u has no space for it", t->node);
    else if (t->status == -TC_E_DEADLINE)
        snprintf(b->error, sizeof b->error, "storage node %u stopped responding", t->node);
    else
        snprintf(b->error, sizeof b->error, "the transfer to storage node %u failed: %s", t->node, tc_strerror(t->status));
}

static void attempt_done(struct meta_server *s, const struct backup_info *backup, const struct backup_targets *targets)
{
    struct backups *b = s->lead->backups;
    uint64_t nodes[PG_VOTERS_MAX] = {0}, interval = s->cfg.backup_interval_ns;
    uint32_t n = 0;
    struct holdings all;

    b->error[0] = '\0';
    for (uint32_t i = 0; i < targets->n; i++) {
        const struct backup_target *t = &targets->items[i];
        struct meta_store *h = store_find_health(s, t->store);

        if (t->status < 0) {
            error_set(b, t);
        } else if (h) {
            h->backup = *backup;
            h->backup_acked_at = env_now(s->env);
            h->log.bytes = 0;
            nodes[n++] = t->node;
        }
    }
    b->retry_at = b->error[0] ? env_now(s->env) + MIN(interval, RETRY_NS) : 0;
    all = holdings_of(s);
    if (!b->error[0] && (!n || all.copies < all.wanted))
        snprintf(b->error, sizeof b->error, "too few storage nodes can take it; the others are down, failing or run an older version");
    if (n) {
        b->due_since = 0;
        LOG_INFO("meta", "backed up the metadata", "index=%llu bytes=%llu copies=%u", (unsigned long long)backup->index,
                 (unsigned long long)backup->bytes, all.copies);
    }
    if (b->error[0])
        LOG_WARN("meta", n ? "the metadata backup has too few copies" : "the metadata backup failed", "why=\"%s\"", b->error);
    event_change(s, (struct event_source){EVENT_BACKUP, 0}, !b->error[0] ? 0 : n ? 1 : 2, b->error[0] ? EVENT_WARNING : EVENT_INFO, "%s%s",
                 !b->error[0] ? "the metadata backup succeeded again" : n ? "the metadata backup has too few copies: "
                                                                          : "the metadata backup failed: ", b->error);
    b->look_at = env_now(s->env) + MIN(interval, n ? PAUSE_NS : RETRY_NS);
    if (b->asked) {
        struct answer *a = &b->answers[b->n_answered++ % ANSWERS];

        *a = (struct answer){.id = b->asked, .backup = *backup, .n_nodes = n};
        memcpy(a->nodes, nodes, sizeof nodes);
        memcpy(a->error, b->error, sizeof b->error);
    }
    b->asked = 0;
}

static void attempt(struct fiber *f, struct meta_server *s, void *arg)
{
    struct backup_targets targets = *(const struct backup_targets *)arg;
    struct backup_info backup = targets.n ? backup_send(f, &targets) : (struct backup_info){0};

    attempt_done(s, &backup, &targets);
}

static void attempt_begin(struct meta_server *s, struct backups *b, struct backup_targets *targets)
{
    b->tried = targets_choose(s, backups_wanted(s));
    if (job_start(s, &b->job, attempt, targets) < 0)
        b->asked = 0; /* The backup stays due, and an operator's request is repeated. */
}

/* ---- the schedule ---- */

void backups_watch_keys(struct meta_server *s)
{
    if (!s->fsm || s->keys_changed.version == fsm_keys(s->fsm)->version)
        return;
    s->keys_changed.version = fsm_keys(s->fsm)->version;
    s->keys_changed.at = (struct backup_info){.term = fsm_applied_term(s->fsm), .index = fsm_applied(s->fsm)};
}

static uint64_t true_since(bool condition, uint64_t since, uint64_t now)
{
    if (!condition)
        return 0;
    return since ? since : now;
}

static void log_tick(struct meta_server *s, struct backups *b)
{
    uint64_t now = env_now(s->env);
    struct shipping_state log;

    if (!b->targets.n || now - b->chosen_at >= LOOK_NS) {
        b->targets = targets_choose(s, backups_wanted(s));
        b->chosen_at = now;
    }
    shipping_tick(s, &b->targets);
    log = shipping_state(s, &b->targets);
    b->at_risk_since = true_since(log.current < MIN(log.able, 2U), b->at_risk_since, now);
    b->short_since = true_since(log.current < log.able, b->short_since, now);
}

static bool has_new_target(const struct backups *b)
{
    uint32_t known = 0;

    for (uint32_t i = 0; i < b->targets.n; i++) {
        for (uint32_t k = 0; k < b->tried.n; k++)
            known += b->targets.items[i].store == b->tried.items[k].store;
    }
    return known < b->targets.n;
}

/*
 * A log is of no use without a backup that it continues. While two targets have both, a third waits for a while, so that a node that
 * keeps restarting does not cause one backup after another.
 */
static bool log_needs_backup(struct meta_server *s, const struct backups *b)
{
    struct shipping_state log = shipping_state(s, &b->targets);

    if ((log.complete == log.targets && !log.too_long) || (env_now(s->env) < b->retry_at && !has_new_target(b)))
        return false;
    return env_now(s->env) >= b->bridge_at && (log.too_long || log.complete < 2 || holdings_of(s).age >= START_DELAY_NS ||
                                               holdings_of(s).newest.bytes < SMALL_BYTES);
}

void backups_tick(struct meta_server *s)
{
    struct backups *b = backups_of(s);
    uint64_t now = env_now(s->env), interval = s->cfg.backup_interval_ns, delay = MIN(interval, START_DELAY_NS), due_age;
    struct backup_targets targets;
    struct holdings all;
    bool keys_unsaved, scheduled = interval && fsm_has_table(s->fsm) && !stores_unheard(s);

    if (scheduled)
        log_tick(s, b);
    if (b->job)
        return;
    if (scheduled && log_needs_backup(s, b)) {
        b->due_since = b->due_since ? b->due_since : now;
        b->bridge_at = now + LOOK_NS;
        all = holdings_of(s);
        targets = targets_choose(s, all.wanted);
        if (all.current)
            targets_drop_holders(s, &targets, &all.newest);
        attempt_begin(s, b, &targets);
        return;
    }
    if (!scheduled || now < b->look_at || now - s->started < MIN(interval, URGENT_DELAY_NS))
        return;
    b->look_at = now + LOOK_NS;
    all = holdings_of(s);
    due_age = all.copies ? interval : 0;
    /* A change of the keys does not wait for the interval, because a rebuild would otherwise undo a revocation. */
    keys_unsaved = all.copies && backup_is_newer(&s->keys_changed.at, &all.newest);
    if (all.age < due_age && !keys_unsaved)
        return;
    targets = targets_choose(s, all.wanted);
    /* The delay is measured from the time at which the backup became due as well, so that restarts cannot postpone it for ever. */
    if (now - s->started < delay && (!targets.n || (!keys_unsaved && all.age < due_age + delay)))
        return;
    if (all.current) {
        targets_drop_holders(s, &targets, &all.newest);
        if (!targets.n || now < b->refill_at)
            return;
        b->refill_at = now + interval;
    }
    b->due_since = b->due_since ? b->due_since : now;
    attempt_begin(s, b, &targets);
}

static struct answer *answer_find(struct backups *b, uint64_t id)
{
    for (uint32_t i = 0; i < ANSWERS; i++) {
        if (b->answers[i].id == id)
            return &b->answers[i];
    }
    return NULL;
}

void backups_request(struct meta_server *s, const struct request *q)
{
    const struct backup_req *req = q->msg;
    struct backups *b = backups_of(s);
    uint32_t wanted = backups_wanted(s);
    struct answer *a;
    struct backup_res res;

    if (!req->id) {
        server_reply(s, q->peer, q->id, q->type, -TC_E_INVAL, NULL, NULL);
        return;
    }
    if (!answer_find(b, req->id) && !b->job && !stores_unheard(s)) {
        struct backup_targets targets = targets_choose(s, wanted);

        b->asked = req->id;
        attempt_begin(s, b, &targets);
    }
    a = answer_find(b, req->id);
    if (!a) {
        server_reply(s, q->peer, q->id, q->type, -TC_E_AGAIN, NULL, NULL);
        return;
    }
    res = (struct backup_res){.has_backup = a->n_nodes > 0, .backup = a->backup, .wanted = wanted,
                              .nodes = {a->nodes, a->n_nodes}, .text = wire_str_of(a->error)};
    server_reply(s, q->peer, q->id, q->type, 0, &backup_res_schema, &res);
}

/* ---- status ---- */

/* An old backup of an idle cluster is as good as a new one, and a new leader gets the time to take one. */
static bool is_stale(struct meta_server *s, const struct backups *b, const struct holdings *all)
{
    return b->due_since && !all->current && all->age > 2 * s->cfg.backup_interval_ns &&
           (b->error[0] || env_now(s->env) - b->due_since >= OVERDUE_NS);
}

static bool has_old_node(struct meta_server *s)
{
    for (const struct meta_store *h = s->stores; h; h = h->hh.next) {
        if (store_up(s, h->id) && h->level < LEVEL_REBUILD)
            return true;
    }
    return false;
}

/* During a rolling upgrade it is only a notice, because the upgrade waits for a healthy status before each storage node. */
static void stale_problem(struct meta_server *s, struct meta_status *d, const struct backups *b, const struct holdings *all)
{
    char when[TIME_TEXT];
    struct status_problem *p = problem_add(d, PROBLEM_BACKUP_STALE, 0, "the metadata has %s%s: %s",
                                           all->copies ? "not been backed up since " : "no backup",
                                           all->copies ? format_time(all->newest.time, when) : "",
                                           b->error[0] ? b->error : "the backup is taking very long");

    if (has_old_node(s)) {
        p->severity = SEVERITY_INFO;
        p->cure = "upgrade the storage nodes; until then, use `tercet meta dump`";
    }
}

static void log_status(struct meta_server *s, struct meta_status *d, const struct backups *b)
{
    struct shipping_state log = shipping_state(s, &b->targets);
    uint64_t now = env_now(s->env);

    d->backup.log_copies = log.current;
    d->backup.log_stale = (b->at_risk_since && now - b->at_risk_since >= LOG_AT_RISK_NS) ||
                          (b->short_since && now - b->short_since >= LOG_SHORT_NS);
    if (d->backup.log_stale)
        problem_add(d, PROBLEM_LOG_STALE, 0, "recent changes %s be lost with the metadata servers' disks: the metadata log is up to date "
                    "on %u of %u storage nodes%s%s", log.current ? "could" : "would", log.current, log.able,
                    b->error[0] ? ", and the last backup fell short: " : "", b->error);
}

void backups_status(struct meta_server *s, struct meta_status *d)
{
    const struct backups *b = backups_of(s);
    struct holdings all = holdings_of(s);
    struct status_backup *o = &d->backup;
    size_t first = d->problems.n;

    *o = (struct status_backup){.interval_s = s->cfg.backup_interval_ns / NS_PER_S, .copies = all.copies, .wanted = all.wanted,
                                .current = all.current, .running = b->job != NULL, .stale = is_stale(s, b, &all),
                                .error = b->error};
    if (all.copies) {
        STATUS_SET(o, time, all.newest.time);
        STATUS_SET(o, age_s, all.age / NS_PER_S);
        STATUS_SET(o, bytes, all.newest.bytes);
        STATUS_SET(o, index, all.newest.index);
    }
    if (o->stale)
        stale_problem(s, d, b, &all);
    log_status(s, d, b);
    o->problems = problems_from(&d->problems, first);
}
