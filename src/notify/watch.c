/* SPDX-License-Identifier: Apache-2.0 */
/* Implements watch.h. The hashes are shared between servers and stored, so they must never change. */
#include "notify/watch.h"

#include <inttypes.h>
#include <uthash.h>
#include <xxhash.h>

#include "common/base/json_any.h"

#define NAME_KEPT 300u /* the characters of a subject's name that the ledger keeps if the whole problem does not fit */

struct watched {
    uint64_t id, subject;
    uint64_t first_ms, last_ms;
    enum severity severity, worst; /* in the last observation, and within the delay */
    uint64_t worst_first_ms, worst_last_ms;
    json_t *problem; /* NULL if it was absent from the last observation */
    UT_hash_handle hh;
};

/* The status says little else about a daemon that is down, so its other problems are unknown rather than resolved. */
struct down_daemon {
    uint64_t subject;
    UT_hash_handle hh;
};

static uint64_t hash(const char *text, uint64_t seed)
{
    return XXH3_64bits_withSeed(text, strlen(text), seed);
}

void watch_init(struct watch *w, const struct target *t)
{
    *w = (struct watch){.target = hash(t->name, 0) | 1, .delay_ms = t->delay_ms, .severity = t->severity};
}

/* Forgets the problems that have been absent since @until_ms or earlier. */
static void forget_absent(struct watch *w, uint64_t until_ms)
{
    struct watched *x = w->problems, *next;

    HASH_CLEAR(hh, w->problems); /* This leaves the items linked. */
    for (; x; x = next) {
        next = x->hh.next;
        if (!x->problem && x->last_ms <= until_ms)
            free(x);
        else
            HASH_ADD(hh, w->problems, id, sizeof x->id, x);
    }
}

static void forget_observation(struct watch *w)
{
    struct down_daemon *d = w->down, *next;

    for (struct watched *x = w->problems; x; x = x->hh.next)
        json_decref(TAKE(x->problem));
    HASH_CLEAR(hh, w->down);
    for (; d; d = next) {
        next = d->hh.next;
        free(d);
    }
}

void watch_fini(struct watch *w)
{
    forget_observation(w);
    forget_absent(w, UINT64_MAX);
}

static bool is_down(const struct watch *w, uint64_t subject)
{
    struct down_daemon *d;

    HASH_FIND(hh, w->down, &subject, sizeof subject, d);
    return d != NULL;
}

/* The identity comes from the words in the JSON, so that it also covers the codes of a newer server. */
static void observe_problem(struct watch *w, const struct status_problem *p)
{
    json_t *problem = status_write(status_problem_schema(), p, STATUS_ALWAYS);
    const json_t *about = json_object_get(problem, "subject");
    uint64_t subject = hash(json_text(about, "name", ""), hash(json_text(about, "kind", ""), json_u64(about, "id", 0)));
    uint64_t id = hash(json_text(problem, "code", ""), subject);
    struct watched *x;

    if ((p->code == PROBLEM_NODE_DOWN || p->code == PROBLEM_SERVER_DOWN) && !is_down(w, subject)) {
        struct down_daemon *d = tc_calloc(1, sizeof *d);

        d->subject = subject;
        HASH_ADD(hh, w->down, subject, sizeof d->subject, d);
    }
    HASH_FIND(hh, w->problems, &id, sizeof id, x);
    if (p->severity < w->severity || (x && x->problem)) {
        json_decref(problem);
        return;
    }
    if (!x) {
        x = tc_calloc(1, sizeof *x);
        *x = (struct watched){.id = id, .subject = subject, .first_ms = w->ended_ms};
        HASH_ADD(hh, w->problems, id, sizeof x->id, x);
    }
    json_object_set_new(problem, "id", json_sprintf("%016" PRIx64, id));
    x->problem = problem;
    x->severity = p->severity;
    x->last_ms = w->ended_ms;
    if (x->severity > x->worst || (x->severity < x->worst && x->last_ms - x->worst_last_ms >= w->delay_ms)) {
        x->worst = x->severity;
        x->worst_first_ms = x->last_ms;
    }
    if (x->severity == x->worst)
        x->worst_last_ms = x->last_ms;
}

void watch_observe(struct watch *w, const struct observation *o)
{
    ASSERT(w->ended_ms <= o->began_ms && o->began_ms <= o->ended_ms);
    if (o->term != w->term)
        w->term_ms = o->ended_ms;
    w->term = o->term;
    w->began_ms = o->began_ms;
    w->ended_ms = o->ended_ms;
    forget_observation(w);
    STATUS_FOREACH(p, *o->problems)
        observe_problem(w, p);
    if (w->began_ms >= w->delay_ms)
        forget_absent(w, w->began_ms - w->delay_ms);
}

void watch_confirm(const struct watch *w, struct ledger *l)
{
    for (size_t i = 0; i < l->n; i++) {
        struct ledger_entry *e = &l->entries[i];
        const struct watched *x;

        if (e->target != w->target || !e->problem)
            continue;
        HASH_FIND(hh, w->problems, &e->id, sizeof e->id, x);
        e->seen_here_ms = MAX(e->seen_here_ms, is_down(w, e->subject) ? w->ended_ms : x ? x->last_ms : 0);
        e->seen_ms = MAX(e->seen_ms, e->seen_here_ms);
    }
}

/* ---- planning ---- */

/* How long the problem of an open entry is known to have been absent. A new leader needs some time to learn of every problem. */
static uint64_t absent_ms(const struct watch *w, const struct ledger_entry *e)
{
    const struct watched *x;
    uint64_t since_ms = MAX(e->seen_ms, w->term_ms);

    HASH_FIND(hh, w->problems, &e->id, sizeof e->id, x);
    if (!w->term || (x && x->problem))
        return 0;
    return w->began_ms - MIN(w->began_ms, since_ms);
}

/*
 * How long the problem must have been absent. If only other notifiers have seen it lately, their silence must outlast one of their rounds,
 * which takes longer than a short delay when they wait for an unreachable server or for a delivery.
 */
static uint64_t absence_needed_ms(const struct watch *w, const struct ledger_entry *e)
{
    return e->seen_here_ms && e->seen_here_ms + w->delay_ms >= e->seen_ms ? w->delay_ms : MAX(w->delay_ms, (uint64_t)NOTIFY_LOCK_MS);
}

/* What the ledger keeps of a problem, for the message that resolves it. A long one loses its text, and then the end of its name. */
static char *ledger_text(const json_t *problem)
{
    json_t *kept = json_pack("{s:O, s:O, s:O, s:o, s:O}", "id", json_object_get(problem, "id"), "severity",
                             json_object_get(problem, "severity"), "code", json_object_get(problem, "code"), "subject",
                             json_deep_copy(json_object_get(problem, "subject")), "what", json_object_get(problem, "what"));
    json_t *subject = json_object_get(kept, "subject");
    const char *name = json_text(json_object_get(problem, "subject"), "name", "");
    char *text = json_dumps(kept, JSON_COMPACT);

    for (size_t n = NAME_KEPT; text && strlen(text) > NOTIFY_PROBLEM_MAX && n > 0; n /= 2) {
        if (*name)
            json_object_set_new(subject, "name", json_any(name, strnlen(name, n)));
        json_object_set_new(kept, "what", json_sprintf("%s %s", json_text(kept, "code", ""), json_text(subject, "name", "")));
        free(text);
        text = json_dumps(kept, JSON_COMPACT);
    }
    json_decref(kept);
    if (text && strlen(text) <= NOTIFY_PROBLEM_MAX)
        return text;
    free(text);
    return tc_strdup("{}");
}

static void add_entry(struct plan *p, const struct ledger *l, struct notify_entry entry, uint64_t wall_ms)
{
    const struct ledger_entry *before = ledger_find(l, entry.target, entry.id);

    entry.stamp = MAX(wall_ms, (before ? before->stamp : 0) + 1);
    p->entries = status_grow(&p->pool, p->entries, p->n, sizeof *p->entries);
    p->entries[p->n++] = entry;
}

/* Returns whether any is due, and sets *@ret_open to the number of the target's entries that stay open. */
static bool plan_resolved(const struct watch *w, const struct ledger *l, uint64_t wall_ms, struct plan *p, size_t *ret_open)
{
    bool due = false;

    *ret_open = 0;
    for (size_t i = 0; i < l->n; i++) {
        const struct ledger_entry *e = &l->entries[i];
        json_t *problem;

        if (e->target != w->target || !e->problem)
            continue;
        if (absent_ms(w, e) < absence_needed_ms(w, e) / 2) {
            ++*ret_open;
            continue;
        }
        due = due || absent_ms(w, e) >= absence_needed_ms(w, e);
        problem = json_loads(e->problem, 0, NULL);
        json_array_append_new(p->resolved, problem ? problem : json_object());
        add_entry(p, l, (struct notify_entry){.target = e->target, .id = e->id, .subject = e->subject}, wall_ms);
    }
    return due;
}

/* Whether the problem is more severe than it was announced in the open entry @e. */
static bool has_worsened(const struct watched *x, const struct ledger_entry *e)
{
    json_t *told = json_loads(e->problem, 0, NULL);
    enum severity before = (enum severity)status_word_value(severity_words, json_text(told, "severity", ""));

    json_decref(told);
    return before != SEVERITY_UNKNOWN && x->severity > before;
}

/* Half of the target's entries are reserved for errors, so that a flood of warnings cannot hide one. Returns whether any is due. */
static bool plan_appeared(const struct watch *w, const struct ledger *l, uint64_t wall_ms, struct plan *p, size_t open)
{
    bool due = false;

    for (enum severity severity = SEVERITY_ERROR; severity >= SEVERITY_INFO; severity--) {
        for (const struct watched *x = w->problems; x; x = x->hh.next) {
            const struct ledger_entry *e = ledger_find(l, w->target, x->id);
            bool is_open = e && e->problem;
            uint64_t age_ms = x->last_ms - (is_open ? x->worst_first_ms : x->first_ms);

            if (!x->problem || x->severity != severity || age_ms < w->delay_ms / 2 || (is_open && !has_worsened(x, e)))
                continue;
            if (!is_open && open >= (severity == SEVERITY_ERROR ? LEDGER_TARGET_MAX : LEDGER_TARGET_MAX / 2)) {
                p->omitted++;
                continue;
            }
            open += !is_open;
            due = due || age_ms >= w->delay_ms;
            json_array_append(p->appeared, x->problem);
            add_entry(p, l, (struct notify_entry){.target = w->target, .id = x->id, .subject = x->subject,
                                                  .problem = wire_str_of(status_keep(&p->pool, ledger_text(x->problem)))}, wall_ms);
        }
    }
    return due;
}

static int by_id(const void *a, const void *b)
{
    const struct notify_entry *x = a, *y = b;

    return (x->id > y->id) - (x->id < y->id);
}

void watch_plan(const struct watch *w, const struct ledger *l, uint64_t wall_ms, struct plan *out)
{
    size_t open;
    bool due;

    *out = (struct plan){.appeared = json_array(), .resolved = json_array()};
    due = plan_resolved(w, l, wall_ms, out, &open);
    due = plan_appeared(w, l, wall_ms, out, open) || due;
    if (due)
        qsort(out->entries, out->n, sizeof *out->entries, by_id);
    else
        out->n = 0;
}

void plan_fini(struct plan *p)
{
    json_decref(p->appeared);
    json_decref(p->resolved);
    status_pool_fini(&p->pool);
    *p = (struct plan){0};
}
