/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements activity.h with three tables of fixed size, which are emptied by each report.
 *
 * Among users and programs, a new key replaces the lightest row and inherits its rank (the space-saving algorithm), so a heavy user cannot
 * be crowded out by many light ones. It does not inherit the figures, which are therefore never too high. Light directories are instead
 * merged into their parents, so that a walk through thousands of them appears as one row for the top of the tree.
 */
#include "client/activity.h"

#include <stdio.h>
#include <string.h>
#include <xxhash.h>

#include "common/base/steps.h"
#include "common/wire/messages/activity.h"

#define TABLE_ROWS 64u
#define MERGE_PASSES 16u              /* Each moves the light directories up by one level. */
#define REPORT_NS (900 * NS_PER_MS)   /* every second keepalive */
#define STEPS_REPORTED_NS (3600 * NS_PER_S)
#define DIRECTORY_HINTS 16384u
#define FILE_HINTS 4096u

struct row {
    uint64_t key, rank;
    uint64_t operations, read, written, waiting_ns;
    uint64_t ino;
    uint32_t uid, pid;
    bool named, grown; /* It has @user instead of @uid; it has absorbed another row in this pass. */
    char user[ACTIVITY_NAME_SIZE], program[ACTIVITY_NAME_SIZE];
};

struct table {
    unsigned n;
    struct row rows[TABLE_ROWS];
};

struct hint {
    uint64_t ino, parent;
};

struct activity {
    struct env *env;
    bool watched;
    uint64_t began; /* of the interval */
    struct table users, programs, directories;
    struct hint directory_hints[DIRECTORY_HINTS], file_hints[FILE_HINTS];
};

struct activity *activity_new(struct env *env)
{
    struct activity *a = tc_calloc(1, sizeof *a);

    a->env = env;
    return a;
}

void activity_free(struct activity *a)
{
    free(a);
}

bool activity_watched(const struct activity *a)
{
    return a->watched;
}

static void interval_begin(struct activity *a)
{
    a->began = env_now(a->env);
    a->users.n = a->programs.n = a->directories.n = 0;
}

void activity_watch(struct activity *a, bool watched)
{
    if (watched && !a->watched)
        interval_begin(a);
    a->watched = watched;
}

/* ---- where inodes are ---- */

static size_t hint_slot(uint64_t ino, size_t n)
{
    return (size_t)(ino * UINT64_C(0x9e3779b97f4a7c15) >> 40) % n;
}

void activity_locate(struct activity *a, uint64_t ino, uint64_t parent, bool is_directory)
{
    if (is_directory)
        a->directory_hints[hint_slot(ino, DIRECTORY_HINTS)] = (struct hint){ino, parent};
    else
        a->file_hints[hint_slot(ino, FILE_HINTS)] = (struct hint){ino, parent};
}

/* Returns 0 if the parent is not known. */
static uint64_t parent_of(const struct activity *a, uint64_t directory)
{
    const struct hint *h = &a->directory_hints[hint_slot(directory, DIRECTORY_HINTS)];

    return h->ino == directory && h->parent != directory ? h->parent : 0;
}

/* A file whose directory is not known stands for it, and the leader looks it up. */
static uint64_t directory_of(const struct activity *a, uint64_t ino)
{
    const struct hint *h = &a->file_hints[hint_slot(ino, FILE_HINTS)];

    return h->ino == ino ? h->parent : ino;
}

/* ---- tables ---- */

static struct row *row_find(struct table *t, uint64_t key)
{
    for (struct row *r = t->rows; r < t->rows + t->n; r++) {
        if (r->key == key)
            return r;
    }
    return NULL;
}

static struct row *row_new(struct table *t, uint64_t key)
{
    struct row *lightest = t->rows;

    if (t->n < TABLE_ROWS) {
        t->rows[t->n] = (struct row){.key = key};
        return &t->rows[t->n++];
    }
    for (struct row *r = t->rows; r < t->rows + t->n; r++)
        lightest = r->rank < lightest->rank ? r : lightest;
    *lightest = (struct row){.key = key, .rank = lightest->rank};
    return lightest;
}

static uint64_t weight_of(const struct row *r)
{
    return activity_weight(r->operations, r->read + r->written);
}

static void row_add(struct row *r, uint64_t operations, uint64_t read, uint64_t written, uint64_t waiting_ns)
{
    r->rank += activity_weight(operations, read + written);
    r->operations += operations;
    r->read += read;
    r->written += written;
    r->waiting_ns += waiting_ns;
}

static int heaviest_first(const void *a, const void *b)
{
    const struct row *x = a, *y = b;

    if (weight_of(x) != weight_of(y))
        return weight_of(x) > weight_of(y) ? -1 : 1;
    return x->key < y->key ? -1 : x->key > y->key;
}

static void table_cut(struct table *t, unsigned keep)
{
    qsort(t->rows, t->n, sizeof *t->rows, heaviest_first);
    t->n = MIN(t->n, keep);
}

/* Moves each directory after the first @keep to its parent. Returns whether that was possible for any. */
static bool merge_pass(struct activity *a, unsigned keep)
{
    struct table *t = &a->directories;
    bool moved = false;

    table_cut(t, TABLE_ROWS);
    for (unsigned i = 0; i < t->n; i++)
        t->rows[i].grown = false;
    for (unsigned i = t->n; i-- > keep;) {
        struct row *r = &t->rows[i];
        uint64_t parent = r->grown ? 0 : parent_of(a, r->key);
        struct row *into = parent ? row_find(t, parent) : NULL;

        moved = moved || parent;
        if (into) {
            row_add(into, r->operations, r->read, r->written, r->waiting_ns);
            into->grown = true;
            *r = t->rows[--t->n];
        } else if (parent) {
            r->key = r->ino = parent;
        }
    }
    return moved;
}

static void directories_reduce(struct activity *a, unsigned keep)
{
    for (unsigned pass = 0; pass < MERGE_PASSES && a->directories.n > keep; pass++) {
        if (!merge_pass(a, keep))
            break;
    }
    table_cut(&a->directories, keep);
}

static struct row *user_row(struct table *t, uint64_t key, const struct activity_use *use, const char *program)
{
    struct row *r = row_find(t, key);

    if (r)
        return r;
    r = row_new(t, key);
    r->uid = use->uid;
    r->named = use->user != NULL;
    (void)snprintf(r->user, sizeof r->user, "%s", use->user ? use->user : "");
    (void)snprintf(r->program, sizeof r->program, "%s", program);
    return r;
}

void activity_add(struct activity *a, const struct activity_use *use)
{
    uint64_t user, waiting_ns, directory;
    struct row *r;

    if (!a->watched)
        return;
    user = use->user ? XXH3_64bits(use->user, strlen(use->user)) : use->uid;
    waiting_ns = use->began ? env_now(a->env) - MAX(use->began, a->began) : 0;
    directory = use->ino ? directory_of(a, use->ino) : 0;
    row_add(user_row(&a->users, user, use, ""), use->operations, use->read, use->written, waiting_ns);
    r = user_row(&a->programs, XXH3_64bits_withSeed(use->program, strlen(use->program), user), use, use->program);
    row_add(r, use->operations, use->read, use->written, waiting_ns);
    r->pid = use->pid;
    r->ino = directory;
    if (!directory)
        return;
    r = row_find(&a->directories, directory);
    if (!r && a->directories.n == TABLE_ROWS) {
        directories_reduce(a, TABLE_ROWS / 2);
        r = row_find(&a->directories, directory);
    }
    r = r ? r : row_new(&a->directories, directory);
    r->ino = directory;
    row_add(r, use->operations, use->read, use->written, waiting_ns);
}

/* ---- reports ---- */

struct reported_table {
    struct activity_row rows[ACTIVITY_ROWS];
    uint64_t inodes[ACTIVITY_ROWS][1 + ACTIVITY_ANCESTORS];
};

static uint32_t table_report(const struct activity *a, struct table *t, struct reported_table *out)
{
    table_cut(t, ACTIVITY_ROWS);
    for (unsigned i = 0; i < t->n; i++) {
        const struct row *r = &t->rows[i];
        struct activity_row *o = &out->rows[i];

        *o = (struct activity_row){.operations = r->operations, .read = r->read, .written = r->written, .waiting_ns = r->waiting_ns,
                                   .uid = r->named || t == &a->directories ? 0 : (uint64_t)r->uid + 1, .user = wire_str_of(r->user),
                                   .program = wire_str_of(r->program), .pid = r->pid, .inodes = {out->inodes[i], 0}};
        for (uint64_t ino = r->ino; ino && o->inodes.n <= ACTIVITY_ANCESTORS; ino = parent_of(a, ino))
            o->inodes.items[o->inodes.n++] = ino;
    }
    return t->n;
}

static uint32_t steps_report(uint64_t now, struct activity_step out[ACTIVITY_STEPS])
{
    const struct slow_step *s;
    uint32_t n = 0;

    for (; n < ACTIVITY_STEPS && (s = steps_recent(n)) && now - s->ended_at < STEPS_REPORTED_NS; n++)
        out[n] = (struct activity_step){.age_ms = (now - s->ended_at) / NS_PER_MS, .elapsed_ms = s->elapsed_ns / NS_PER_MS,
                                        .cpu_ms = s->cpu_ns / NS_PER_MS, .steps = s->steps, .work = work_units(&s->work), .ino = s->ino,
                                        .cause = wire_str_of(s->cause), .client = wire_str_of(s->client), .path = wire_str_of(s->path)};
    return n;
}

struct buf *activity_take(struct activity *a)
{
    struct reported_table users, programs, directories;
    struct activity_step steps[ACTIVITY_STEPS];
    uint64_t now = env_now(a->env);
    struct activity_report report;
    struct buf *encoded;

    if (!a->watched || now - a->began < REPORT_NS)
        return NULL;
    directories_reduce(a, ACTIVITY_ROWS);
    report = (struct activity_report){.interval_ns = now - a->began,
                                      .users = {users.rows, table_report(a, &a->users, &users)},
                                      .programs = {programs.rows, table_report(a, &a->programs, &programs)},
                                      .directories = {directories.rows, table_report(a, &a->directories, &directories)},
                                      .slow_steps = {steps, steps_report(now, steps)}};
    encoded = wire_encode(&activity_report_schema, &report);
    interval_begin(a);
    return encoded;
}
