/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reports on all snapshots of the cluster to the operator (PROTOCOL 13.18). It answers the paged request that lists them with their space
 * and the snapshot policy, logs each snapshot request that was applied, and builds the `snapshots` part of the status document. That part
 * names the largest snapshots when disks are filling up, and the users who have the most when snapshot numbers run out. It includes the
 * mirrors, and the problems with schedules and failed snapshots.
 *
 * The leader estimates the snapshots' space in the background, one work budget per tick, and answers from the last complete estimate. It
 * repeats that scan, the *survey*, every few minutes, more often while disks are filling up, and when a command asks for it.
 */
#include "meta/snapshot/server_snapshot_int.h"

#include <limits.h>
#include <stdio.h>

#include "common/base/text.h"
#include "common/base/work.h"
#include "meta/retention/policy.h"

#define REST_NS (300 * NS_PER_S)
#define REST_FILLING_NS (2 * NS_PER_S)
#define REST_FACTOR 4u /* An unrequested scan also waits this many times as long as the last one took. */
#define PAGE_ITEMS 256u
#define PAGE_PATH_BYTES 65536u
#define NAMED 3u /* snapshots or directories that status names */

struct survey {
    struct snapshot_space done, building;
    uint64_t scans; /* completed */
    uint64_t cursor, began, ended;
    bool running, wanted;
};

/* ---- the estimate ---- */

static bool disks_filling(struct meta_server *s)
{
    struct meta_store *h, *tmp;

    HASH_ITER(hh, s->stores, h, tmp)
    {
        if (store_up(s, h->id) && ((h->flags & (STORE_FULL | STORE_NEARLY_FULL)) || h->free < h->capacity / 10))
            return true;
    }
    return stores_tight(s);
}

static struct survey *survey_of(struct meta_server *s)
{
    if (!s->lead->snapshots->survey)
        s->lead->snapshots->survey = tc_calloc(1, sizeof(struct survey));
    return s->lead->snapshots->survey;
}

static bool is_due(struct meta_server *s, const struct survey *v, uint64_t now)
{
    uint64_t rested = now - v->ended;

    if (v->wanted || !v->scans)
        return true;
    return rested >= MAX(REST_FILLING_NS, REST_FACTOR * (v->ended - v->began)) && (rested >= REST_NS || disks_filling(s));
}

void survey_tick(struct meta_server *s, uint64_t now)
{
    struct survey *v = s->lead->snapshots->survey || fsm_snapshots_live(s->fsm) ? survey_of(s) : NULL;
    int r;

    if (!v || (!v->running && !is_due(s, v, now)))
        return;
    if (!v->running) {
        memset(&v->building, 0, sizeof(v->building));
        v->building.made = fsm_snapshots_made(s->fsm);
        v->cursor = 0;
        v->began = now;
        v->wanted = false;
    }
    r = fsm_space_scan(s->fsm, &v->cursor, &v->building);
    v->running = r > 0;
    if (v->running)
        return;
    v->done = v->building;
    v->done.made = r < 0 ? 0 : v->done.made;
    v->ended = now;
    v->scans++;
}

static bool next_facts(struct meta_server *s, struct snapshot_facts *facts)
{
    if (!fsm_snapshot_facts(s->fsm, facts->k, s->lead->snapshots->survey ? &s->lead->snapshots->survey->done : NULL, facts))
        return false;
    if (facts->lock && facts->locked_until <= server_lock_horizon(s))
        facts->lock = 0;
    return true;
}

/* ---- the list ---- */

static void page_fill(struct meta_server *s, const struct snapshot_survey_req *req, char *paths, struct snapshot_survey_res *res)
{
    struct snapshot_facts facts = {.k = req->after};
    const struct work_budget budget = work_budget();
    struct wire_str path = {0};
    uint64_t dir = 0; /* Consecutive snapshots are often of the same one. */
    bool below = false;
    size_t bytes = 0;

    while (res->items.n < PAGE_ITEMS && bytes + PATH_MAX <= PAGE_PATH_BYTES && work_left(&budget)) {
        res->next = next_facts(s, &facts) ? facts.k : 0;
        if (!res->next)
            return;
        work_count(WORK_ITEMS, 1);
        if (facts.dir != dir) {
            dir = facts.dir;
            below = req->dir == INO_ROOT || fsm_is_below(s->fsm, dir, req->dir);
            path = below && fsm_path_of(s->fsm, dir, paths + bytes, PATH_MAX) == 0 ? wire_str_of(paths + bytes) : (struct wire_str){0};
        }
        if (!below)
            continue;
        facts.path = path;
        bytes += path.n;
        res->items.items[res->items.n++] = facts;
    }
}

void survey_request(struct meta_server *s, const struct request *q)
{
    const struct snapshot_survey_req *req = q->msg;
    struct snapshot_survey_res res = {.has_policy = true, .policy = fsm_policy(s->fsm, &s->arena), .count = fsm_snapshots_live(s->fsm)};
    struct survey *v = survey_of(s);
    char *paths = tc_malloc(PAGE_PATH_BYTES);

    res.scans = v->scans;
    res.reserved = fsm_policy_reserved(s->fsm, &res.policy);
    if (req->refresh) {
        v->wanted = true;
        res.fresh_at = v->scans + 1 + v->running;
    }
    res.items.items = tc_calloc(PAGE_ITEMS, sizeof(struct snapshot_facts));
    page_fill(s, req, paths, &res);
    server_reply(s, q->peer, q->id, q->type, 0, &snapshot_survey_res_schema, &res);
    free(res.items.items);
    free(paths);
}

/* ---- status ---- */

char *survey_path_quoted(struct meta_server *s, uint64_t dir)
{
    char path[PATH_MAX];

    if (fsm_path_of(s->fsm, dir, path, sizeof(path)) < 0)
        return tc_asprintf("/'(inode %llu)'", (unsigned long long)dir);
    return text_quote(path, strlen(path));
}

const char *survey_path(struct meta_server *s, struct meta_status *d, uint64_t dir)
{
    char path[PATH_MAX];

    return fsm_path_of(s->fsm, dir, path, sizeof(path)) == 0 ? status_format(&d->pool, "%s", path) : NULL;
}

static const char *lock_change(const struct snapshot_lock *lock)
{
    if (lock->check_only)
        return "a client has checked that it can lock snapshots";
    return lock->bypass_governance ? "the lock of a snapshot was changed, bypassing governance" : "a snapshot was locked";
}

void survey_log(struct meta_server *s, const struct snapshot_req *req)
{
    struct wire_str subject = req->has_report ? req->report.mirror : req->has_lock ? req->lock.name : req->name;
    char *dir = survey_path_quoted(s, req->ino), *name = text_quote(subject.p, subject.n), uid[16] = "-";
    const char *what = req->has_report     ? "the state of a mirror has changed"
                       : req->has_schedule ? "a snapshot schedule was changed"
                       : req->has_lock     ? lock_change(&req->lock)
                       : req->remove       ? "a snapshot was deleted"
                                           : "a snapshot was taken";
    struct fsm_session session;

    if (req->with_uid || req->has_schedule)
        (void)snprintf(uid, sizeof(uid), "%u", req->uid);
    LOG_INFO("meta", what, "directory=%s name=%s uid=%s client=\"%s\"", dir, name, uid,
             fsm_session(s->fsm, req->ctx.session, &session) && session.client ? session.client : "-");
    free(dir);
    free(name);
}

/* Adds a problem that names a snapshot and continues with @after, with the command that deletes that snapshot. Frees @after. */
static void name_one(struct meta_server *s, struct meta_status *d, enum problem_code code, const struct snapshot_facts *facts, char *after)
{
    char *dir = survey_path_quoted(s, facts->dir), *name = text_quote(facts->name.p, facts->name.n);
    struct status_problem *p = problem_add(d, code, 0, "snapshot %s of %s, owned by uid %u, %s", name, dir, facts->owner, after);

    p->cure = status_format(&d->pool, "if it is no longer needed: `tercet snapshot remove %sMOUNT%s %s`, where MOUNT is the mount point",
                            *name == '-' || name[1] == '-' ? "-- " : "", dir, name);
    if (facts->lock == RETAIN_COMPLIANCE)
        p->cure = "it is locked in compliance mode, so nobody can delete it before the time that `tercet snapshot list --all` shows";
    else if (facts->lock)
        p->cure = status_format(&d->pool, "%s. It is locked, so run `tercet snapshot unlock` on it first", p->cure);
    p->subject = (struct status_subject){.kind = SUBJECT_DIRECTORY, .name = survey_path(s, d, facts->dir)};
    free(dir);
    free(name);
    free(after);
}

static double mib(uint64_t bytes)
{
    return (double)bytes / (1 << 20);
}

static int by_space(const void *a, const void *b)
{
    const struct snapshot_facts *x = a, *y = b;
    uint64_t p = x->bytes + x->shared, q = y->bytes + y->shared;

    return p != q ? (p < q ? 1 : -1) : (x->k > y->k) - (x->k < y->k);
}

static void name_largest(struct meta_server *s, struct meta_status *d, struct snapshot_facts *all, uint32_t n, uint64_t total)
{
    problem_add(d, PROBLEM_SNAPSHOT_SPACE, 0, "disks are filling up, and snapshots hold about %.0f MiB of deleted or overwritten data",
                mib(total));
    qsort(all, n, sizeof(*all), by_space);
    for (uint32_t i = 0; i < MIN(n, NAMED) && all[i].bytes + all[i].shared; i++)
        name_one(s, d, PROBLEM_SNAPSHOT_SPACE, &all[i],
                 all[i].shared > all[i].bytes / 10
                     ? tc_asprintf("holds about %.1f MiB alone and %.1f MiB together with older snapshots or the trash", mib(all[i].bytes),
                                   mib(all[i].shared))
                     : tc_asprintf("holds about %.1f MiB", mib(all[i].bytes)));
}

static int by_owner(const void *a, const void *b)
{
    const struct snapshot_facts *x = a, *y = b;

    return x->owner != y->owner ? (x->owner > y->owner ? 1 : -1) : (x->k > y->k) - (x->k < y->k);
}

/* Names the oldest snapshot of each of the users who have the most. */
static void name_most(struct meta_server *s, struct meta_status *d, struct snapshot_facts *all, uint32_t n)
{
    struct {
        uint32_t first, count;
    } top[NAMED + 1] = {0};

    qsort(all, n, sizeof(*all), by_owner);
    for (uint32_t first = 0, end = 0; first < n; first = end) {
        unsigned at = NAMED;

        while (end < n && all[end].owner == all[first].owner)
            end++;
        for (; at > 0 && top[at - 1].count < end - first; at--)
            top[at] = top[at - 1];
        top[at].first = first;
        top[at].count = end - first;
    }
    for (unsigned i = 0; i < NAMED && top[i].count; i++)
        name_one(s, d, PROBLEM_SNAPSHOT_LIMIT, &all[top[i].first],
                 tc_asprintf("is the oldest of the %u snapshots of that user", top[i].count));
}

void survey_status(struct meta_server *s, struct meta_status *d)
{
    uint32_t count = fsm_snapshots_live(s->fsm), left = FSM_SNAPSHOTS_MAX - count, n = 0;
    struct snapshot_facts facts = {0}, *named = tc_calloc(count + 1, sizeof(*named));
    struct wire_arena a = {0};
    struct snapshot_policy policy = fsm_policy(s->fsm, &a);
    size_t first = d->problems.n;
    bool estimated = !count;
    uint64_t total = 0;

    while (next_facts(s, &facts)) {
        total += facts.bytes + facts.shared;
        estimated = estimated || facts.estimated;
        if (facts.name.n)
            named[n++] = facts;
    }
    if (total >= (1u << 20) && disks_filling(s))
        name_largest(s, d, named, n, total);
    if (count && left <= fsm_policy_reserved(s->fsm, &policy)) {
        problem_add(d, PROBLEM_SNAPSHOT_LIMIT, 0, "%u of %u snapshot numbers are in use, so %s can take another snapshot", count,
                    FSM_SNAPSHOTS_MAX, left ? "only root" : "nobody")->severity = left ? SEVERITY_INFO : SEVERITY_WARNING;
        name_most(s, d, named, n);
    }
    schedule_problems(s, d);
    refusal_problem(s, d);
    wire_arena_fini(&a);
    free(named);
    d->snapshots = (struct status_snapshots){.count = count, .limit = FSM_SNAPSHOTS_MAX};
    if (estimated)
        STATUS_SET(&d->snapshots, bytes, total);
    mirrors_status(s, d);
    d->snapshots.problems = problems_from(&d->problems, first);
}
