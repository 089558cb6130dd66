/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Snapshot schedules in the state machine (PROTOCOL 13.17): which directories have one, when their next snapshot is due, and which old ones
 * expire. This file sets schedules, and takes and deletes their snapshots when server_schedule.c proposes that. It also lists all snapshots
 * that a directory shows, with the time at which each scheduled one will expire.
 *
 * Time is divided into hours, days, weeks and months of UTC. A snapshot is due when a new period has begun since the last one was taken, so
 * a week of downtime leads to one snapshot and not 168. Each period is represented by its first snapshot, and the schedule says how many of
 * the newest periods of each kind are retained. Old snapshots expire only when a new one is due, never through the passage of time alone.
 * The oldest scheduled snapshot is deleted early if the limit on snapshots is reached, or if users' writes need its disk space.
 * A locked one is exempt from all of this.
 */
#include "meta/snapshot/snapshot_int.h"

#include <stdio.h>

#include "meta/class/class.h"
#include "meta/events/early_expiry.h"
#include "meta/fsm/fsm_barrier.h"
#include "meta/fsm/fsm_expiry.h"
#include "meta/snapshot/snapshot_lock.h"

#define SCHEDULES_MAX 1024u
#define ENDED_MAX 64u /* snapshots that one entry deletes; the rest follow with the next one */
#define HOUR UINT64_C(3600)
#define DAY (24 * HOUR)

struct scheduled {
    uint64_t dir;
    struct schedule s;
};

/* ---- the calendar ---- */

/* These convert between days since 1970 and civil dates. Years start in March here, so that the leap day comes last. */
static void date_of(uint64_t day, uint64_t *ret_year, unsigned *ret_month, unsigned *ret_day)
{
    uint64_t z = day + 719468, era = z / 146097, of_era = z % 146097;
    uint64_t year = (of_era - of_era / 1460 + of_era / 36524 - of_era / 146096) / 365;
    uint64_t of_year = of_era - (365 * year + year / 4 - year / 100), month = (5 * of_year + 2) / 153;

    *ret_day = (unsigned)(of_year - (153 * month + 2) / 5 + 1);
    *ret_month = (unsigned)(month < 10 ? month + 3 : month - 9);
    *ret_year = year + era * 400 + (*ret_month <= 2);
}

static uint64_t month_begin(uint64_t year, unsigned month)
{
    uint64_t y = year - (month <= 2), of_era = y % 400, of_year = (153 * (uint64_t)(month > 2 ? month - 3 : month + 9) + 2) / 5;

    return (y / 400 * 146097 + of_era * 365 + of_era / 4 - of_era / 100 + of_year - 719468) * DAY;
}

/* Returns the number of the hour, day, week or month that contains the time @ns. */
static uint64_t period_of(enum every e, uint64_t ns)
{
    uint64_t seconds = ns / NS_PER_S, year;
    unsigned month, day;

    switch (e) {
    case EVERY_HOUR:
        return seconds / HOUR;
    case EVERY_DAY:
        return seconds / DAY;
    case EVERY_WEEK: /* Weeks start on Monday, and 1970 started on a Thursday. */
        return (seconds / DAY + 3) / 7;
    default:
        date_of(seconds / DAY, &year, &month, &day);
        return year * 12 + month - 1;
    }
}

static uint64_t period_begin(enum every e, uint64_t period)
{
    uint64_t seconds = e == EVERY_HOUR   ? period * HOUR
                       : e == EVERY_DAY  ? period * DAY
                       : e == EVERY_WEEK ? (period * 7 - 3) * DAY
                                         : month_begin(period / 12, (unsigned)(period % 12) + 1);

    return seconds * NS_PER_S;
}

static uint32_t number_kept(const struct schedule *s, enum every e)
{
    return e == EVERY_HOUR ? s->hourly : e == EVERY_DAY ? s->daily : e == EVERY_WEEK ? s->weekly : s->monthly;
}

/* Returns when the next snapshot is due, or UINT64_MAX if never. */
static uint64_t next_due(const struct schedule *s)
{
    uint64_t next = UINT64_MAX;

    for (enum every e = EVERY_HOUR; e <= EVERY_MONTH; e++) {
        if (number_kept(s, e))
            next = MIN(next, period_begin(e, period_of(e, s->done) + 1));
    }
    return next;
}

/* ---- rows ---- */

static struct scheduled *find(const struct fsm *f, uint64_t dir)
{
    const struct schedules *all = f->schedules;
    uint32_t at = LOWER_BOUND(i, all->n, all->list[i].dir < dir);

    return at < all->n && all->list[at].dir == dir ? &all->list[at] : NULL;
}

static void insert(struct fsm *f, uint64_t dir, const struct schedule *s)
{
    uint32_t i = f->schedules->n++;

    f->schedules->list = tc_realloc(f->schedules->list, f->schedules->n * sizeof(*f->schedules->list));
    for (; i > 0 && f->schedules->list[i - 1].dir > dir; i--)
        f->schedules->list[i] = f->schedules->list[i - 1];
    f->schedules->list[i] = (struct scheduled){dir, *s};
}

static void put(struct fsm *f, uint64_t dir, const struct schedule *s)
{
    struct scheduled *d = find(f, dir);
    struct buf *row = wire_encode(&schedule_schema, s);

    if (d)
        d->s = *s;
    else
        insert(f, dir, s);
    row_put(f, key_u64(TAB_SCHEDULE, dir), row->data, row->len);
    buf_unref(row);
}

void schedule_drop(struct fsm *f, uint64_t dir)
{
    struct scheduled *d = find(f, dir);

    if (!d)
        return;
    preimage_save_settings(f, dir);
    memmove(d, d + 1, (size_t)(f->schedules->list + --f->schedules->n - d) * sizeof(*d));
    row_del(f, key_u64(TAB_SCHEDULE, dir));
}

void schedule_copy(struct fsm *f, uint64_t from, uint64_t to)
{
    const struct scheduled *d = find(f, from);
    struct schedule s;

    if (!d)
        return;
    s = d->s;
    s.lock = 0; /* Any user may be restoring it, to any place. */
    s.lock_s = 0;
    put(f, to, &s);
}

static int load_schedule(struct fsm *f, uint64_t dir, struct slice row)
{
    struct schedule s;

    if (wire_decode(row, &schedule_schema, &f->arena, &s) < 0)
        return -TC_E_DAMAGED;
    insert(f, dir, &s);
    return 0;
}

int schedule_load(struct fsm *f)
{
    f->schedules->n = 0;
    return load_table(f, TAB_SCHEDULE, load_schedule);
}

/* ---- retention ---- */

/* The outlook for a scheduled snapshot if the schedule keeps running. */
struct fate {
    bool known, goes;
    uint64_t until; /* when it expires; 0: never */
    enum every every;
};

static const struct snapshot *next_older(const struct past *p, uint64_t dir, uint32_t *i)
{
    while (*i > 0) {
        const struct snapshot *s = p->list[--*i];

        if (s->dir == dir && s->scheduled && s->state == SNAPSHOT_LIVE)
            return s;
    }
    return NULL;
}

struct periods {
    uint64_t newest, last;
    uint32_t n;
};

/* Determines whether @s is the first snapshot of a period that is still retained, and if so, until when. */
static void judge(const struct schedule *schedule, struct periods seen[EVERY_MONTH + 1], const struct snapshot *s,
                  const struct snapshot *older, struct fate *ret)
{
    bool stays = false;

    *ret = (struct fate){.known = true, .goes = true};
    for (enum every e = EVERY_HOUR; e <= EVERY_MONTH; e++) {
        uint64_t period = period_of(e, s->made), until;
        uint32_t kept = number_kept(schedule, e);
        struct periods *p = &seen[e];

        if (p->n == 0 || p->last != period)
            p->n++;
        if (p->n == 1)
            p->newest = period;
        p->last = period;
        if (p->n > kept || (older && period_of(e, older->made) == period))
            continue;
        ret->goes = false;
        stays = stays || kept == SCHEDULE_ALL;
        until = stays ? 0 : period_begin(e, p->newest + kept + 1 - p->n);
        if (until > ret->until) {
            ret->until = until;
            ret->every = e;
        }
    }
    if (stays)
        ret->until = 0;
}

/* The scheduled snapshots of @dir that count at one expiry horizon, at the cluster time @now. */
struct group {
    uint64_t dir, horizon, now;
};

static bool in_group(const struct group *g, const struct snapshot *s)
{
    return s->made <= g->horizon + CLOCK_TOLERANCE_NS;
}

static const struct snapshot *next_in_group(const struct past *p, const struct group *g, uint32_t *i)
{
    const struct snapshot *s;

    do
        s = next_older(p, g->dir, i);
    while (s && !in_group(g, s));
    return s;
}

/* Decides the fates of the snapshots to which the group's horizon applies. */
static void judge_group(const struct fsm *f, const struct group *g, const struct schedule *schedule, const struct snapshot *coming,
                        struct fate *fates)
{
    struct periods seen[EVERY_MONTH + 1] = {0};
    uint32_t i = f->past->n, at;
    const struct snapshot *s = next_in_group(f->past, g, &i), *older;
    struct fate its;

    if (coming && in_group(g, coming))
        judge(schedule, seen, coming, s, &its);
    for (at = i; s; s = older, at = i) {
        older = next_in_group(f->past, g, &i);
        judge(schedule, seen, s, older, &its);
        if (snapshot_is_locked(f, s) && (its.goes || its.until)) {
            its.until = MAX(its.until, s->locked_until);
            its.goes = false;
        }
        if (expiry_of_stamp(&f->expiry, s->made, g->now) == g->horizon)
            fates[at] = its;
    }
}

/*
 * Fills in @fates, which is parallel to the list of all snapshots. @coming, unless NULL, is treated as if it had been taken. A snapshot is
 * replaced only by those that the expiry horizon of its own era has reached (PROTOCOL 9.9).
 */
static void judge_all(const struct fsm *f, uint64_t dir, const struct snapshot *coming, struct fate *fates)
{
    const struct scheduled *d = find(f, dir);
    uint64_t now = MAX(f->clock, coming ? coming->made : 0);

    work_count(WORK_ITEMS, f->past->n / 4); /* These are simple comparisons. */
    for (uint32_t i = f->past->n; next_older(f->past, dir, &i);)
        fates[i] = (struct fate){.known = true};
    if (!d || next_due(&d->s) == UINT64_MAX)
        return;
    for (uint64_t era = 0; era < f->expiry.n; era++)
        judge_group(f, &(struct group){dir, expiry_of_era(&f->expiry.eras[era], now), now}, &d->s, coming, fates);
}

static uint32_t thin(struct fsm *f, uint64_t dir, const struct snapshot *coming)
{
    struct fate *fates = tc_calloc(f->past->n, sizeof(*fates));
    uint32_t ended = 0;

    judge_all(f, dir, coming, fates);
    for (uint32_t i = 0; i < f->past->n && ended < ENDED_MAX; i++) {
        if (!fates[i].goes)
            continue;
        snapshot_end(f, f->past->list[i]);
        ended++;
    }
    free(fates);
    return ended;
}

/* ---- entries ---- */

int schedule_set(struct fsm *f, const struct snapshot_req *req, const struct inode *dir)
{
    const struct scheduled *old = find(f, dir->ino);
    struct schedule s = req->schedule;
    int r;

    if (fsm_level(f) < LEVEL_SCHEDULE && !f->test_snapshots)
        return -TC_E_OPNOTSUPP;
    if (req->uid && req->uid != dir->uid)
        return -TC_E_PERM;
    r = schedule_lock_apply(f, req, old ? &old->s : NULL, &s);
    if (r < 0)
        return r;
    s.done = old && next_due(&old->s) <= f->now ? old->s.done : f->now; /* A snapshot that is overdue remains due. */
    s.owner = fsm_level(f) >= LEVEL_RETENTION ? UINT64_C(1) + req->uid : 0;
    if (next_due(&s) == UINT64_MAX) {
        schedule_drop(f, dir->ino);
        return 0;
    }
    if (!old && f->schedules->n >= SCHEDULES_MAX)
        return -TC_E_LIMIT;
    preimage_save_settings(f, dir->ino);
    put(f, dir->ino, &s);
    return 0;
}

static int drop(struct fsm *f, const struct cmd_schedule *cmd, enum early_cause cause)
{
    struct snapshot *s = snapshot_live(f, cmd->drop);
    struct early_expiry early = {.count = 1, .dir = cmd->dir, .cause = cause, .node = cmd->node};

    if (!s || s->dir != cmd->dir || !s->scheduled)
        return -TC_E_NOENT;
    if (snapshot_is_locked(f, s)) /* It was locked after the leader had chosen it. */
        return -TC_E_PERM;
    memcpy(early.name, s->name, MIN((size_t)s->name_len, sizeof early.name - 1));
    early_expiry_note(f, early);
    snapshot_end(f, s);
    return 0;
}

/*
 * The limit of snapshots is reached. This deletes those that the new one would replace, or else the oldest scheduled one. The new snapshot
 * remains due, and is taken once they have been swept.
 */
static int make_room(struct fsm *f, uint64_t dir)
{
    const struct snapshot coming = {.made = f->clock};
    struct cmd_schedule spare;

    if (f->past->n < SNAPSHOTS_MAX)
        return -TC_E_MLINK; /* The generation numbers are exhausted. */
    if (thin(f, dir, &coming) || f->past->n > f->snapshots)
        return 0;
    return fsm_schedule_spare(f, &spare) ? drop(f, &spare, EARLY_SNAPSHOT_LIMIT) : -TC_E_MLINK;
}

/* If another leader has already proposed the same snapshot, it is no longer due. */
int op_schedule(struct fsm *f, const struct cmd_schedule *cmd)
{
    struct scheduled *d = find(f, cmd->dir);
    struct inode *dir = fsm_inode_get(f, cmd->dir);
    struct schedule s;
    char name[64];
    uint64_t year;
    unsigned month, day;
    int r;

    if (cmd->drop)
        return drop(f, cmd, EARLY_SNAPSHOT_SPACE);
    if (!d || !dir || next_due(&d->s) > f->now)
        return -TC_E_NOENT;
    date_of(f->now / NS_PER_S / DAY, &year, &month, &day);
    snprintf(name, sizeof(name), "%04u-%02u-%02u_%02u%02u", (unsigned)year, month, day, (unsigned)(f->now / NS_PER_S / HOUR % 24),
             (unsigned)(f->now / NS_PER_S / 60 % 60));
    if (d->s.lock && f->past && snapshot_find(f->past, cmd->dir, wire_str_of(name))) /* No user can take this name in advance. */
        (void)snprintf(name + strlen(name), sizeof(name) - strlen(name), ".%011llu", (unsigned long long)(f->now % (60 * NS_PER_S)));
    r = snapshot_make(f, dir, wire_str_of(name), true, d->s.owner);
    if (r < 0)
        return r == -TC_E_MLINK ? make_room(f, cmd->dir) : r;
    schedule_lock_taken(f, &d->s, f->past->list[f->past->n - 1]);
    s = d->s;
    s.done = f->now;
    put(f, cmd->dir, &s);
    (void)thin(f, cmd->dir, NULL);
    return 0;
}

/*
 * Snapshots from the future keep their names and their ages, so that the schedule neither waits for their dates nor takes them all for one
 * period. Those that would then precede an older one count for the current period.
 */
void schedules_clock_reset(struct fsm *f, uint64_t by_ns)
{
    uint64_t previous = 0;

    for (uint32_t i = 0; i < f->schedules->n; i++) {
        struct scheduled d = f->schedules->list[i];

        if (d.s.done <= f->clock)
            continue;
        d.s.done = f->clock;
        put(f, d.dir, &d.s);
    }
    for (uint32_t i = 0; f->past && i < f->past->n; i++) {
        struct snapshot *s = f->past->list[i];

        if (!s->scheduled || s->state != SNAPSHOT_LIVE)
            continue;
        if (s->made > f->clock) {
            s->made = s->made >= previous + by_ns ? s->made - by_ns : f->clock;
            snapshot_save(f, s);
        }
        previous = s->made;
    }
}

/* ---- queries for the leader ---- */

const struct schedule *schedule_of(const struct fsm *f, uint64_t dir)
{
    const struct scheduled *d = find(f, dir);

    return d ? &d->s : NULL;
}

uint64_t schedule_keeps(const struct schedule *s)
{
    const uint64_t most_frequent = s->hourly ? s->hourly : s->daily ? s->daily : s->weekly ? s->weekly : s->monthly;
    uint64_t sum = 0;

    for (enum every e = EVERY_HOUR; e <= EVERY_MONTH; e++)
        sum += number_kept(s, e) == SCHEDULE_ALL ? 0 : number_kept(s, e);
    return sum + schedule_locks(s) - MIN(schedule_locks(s), most_frequent);
}

uint64_t schedules_of_root_keep(struct fsm *f)
{
    uint64_t sum = 0;

    work_count(WORK_ITEMS, f->schedules->n);
    for (uint32_t i = 0; i < f->schedules->n; i++) {
        const struct scheduled *d = &f->schedules->list[i];
        const struct inode *dir = fsm_inode_get(f, d->dir);

        if (dir && dir->nlink && (d->s.owner ? d->s.owner == 1 : dir->uid == 0))
            sum += schedule_keeps(&d->s);
    }
    return sum;
}

uint32_t schedule_replaces(const struct fsm *f, uint64_t dir, uint64_t now)
{
    const struct snapshot coming = {.made = now};
    struct fate *fates;
    uint32_t n = 0;

    if (!f->snapshots)
        return 0;
    fates = tc_calloc(f->past->n, sizeof(*fates));
    judge_all(f, dir, &coming, fates);
    for (uint32_t i = 0; i < f->past->n; i++)
        n += fates[i].goes;
    free(fates);
    return n;
}

/* A deleted directory keeps its schedule in case it is restored, but gets no snapshots. */
static bool has_turn(struct fsm *f, uint64_t ino)
{
    const struct inode *dir = fsm_inode_get(f, ino);

    return dir && dir->nlink && !trash_contains(f, dir);
}

bool fsm_schedule_due(struct fsm *f, uint64_t now, uint64_t after, uint64_t *ret_dir, uint64_t *ret_since)
{
    bool found = false;

    for (uint32_t at = LOWER_BOUND(i, f->schedules->n, f->schedules->list[i].dir <= after); at < f->schedules->n && !found; at++) {
        const struct scheduled *d = &f->schedules->list[at];

        if (next_due(&d->s) > now || !has_turn(f, d->dir))
            continue;
        *ret_dir = d->dir;
        *ret_since = next_due(&d->s);
        found = true;
    }
    f->io_error = 0;
    return found;
}

static bool has_newer_scheduled(const struct past *p, const struct snapshot *s)
{
    const struct snap_dir *d = snapshots_of_dir(p, s->dir);

    for (uint32_t i = d->n - 1; d->list[i] != s; i--) {
        if (d->list[i]->scheduled)
            return true;
    }
    return false;
}

static bool is_spare(const struct fsm *f, const struct snapshot *s)
{
    return s->state == SNAPSHOT_LIVE && s->scheduled && !snapshot_is_locked(f, s) && has_newer_scheduled(f->past, s);
}

/* Returns the first spare snapshot from the position *@at on, or NULL. It advances *@at, and puts the command that drops it in @ret. */
static const struct snapshot *next_spare(const struct fsm *f, uint32_t *at, struct cmd_schedule *ret)
{
    while (f->past && *at < f->past->n) {
        const struct snapshot *s = f->past->list[(*at)++];

        if (is_spare(f, s)) {
            *ret = (struct cmd_schedule){.dir = s->dir, .drop = s->k};
            return s;
        }
    }
    return NULL;
}

bool fsm_schedule_spare_on(struct fsm *f, unsigned kinds, uint32_t *cursor, struct cmd_schedule *ret)
{
    const struct work_budget budget = work_budget();
    uint32_t at = f->past ? snapshot_from(f->past, *cursor) : 0;
    const struct snapshot *s;

    for (*cursor = 0; !*cursor && (s = next_spare(f, &at, ret));) {
        if (s->dir == INO_ROOT || fsm_class_uses(f, s->dir, kinds)) /* The root contains the data of every class. */
            return true;
        *cursor = work_left(&budget) ? 0 : s->k + 1;
    }
    return false;
}

bool fsm_schedule_spare(const struct fsm *f, struct cmd_schedule *ret)
{
    return next_spare(f, &(uint32_t){0}, ret) != NULL;
}

uint64_t schedule_next(const struct fsm *f, uint64_t after)
{
    const struct schedules *all = f->schedules;
    uint32_t at = LOWER_BOUND(i, all->n, all->list[i].dir <= after);

    return at < all->n ? all->list[at].dir : UINT64_MAX;
}

static void list_items(struct fsm *f, uint64_t dir, uint32_t *cursor, struct snapshot_list_res *res)
{
    struct fate *fates = tc_calloc(f->snapshots ? f->past->n : 1, sizeof(*fates));
    struct visible *v = visible_new(f, dir);
    const struct work_budget budget = work_budget();
    const struct snapshot *s;

    while (res->items.n < SNAPSHOT_LIST_MAX && (s = visible_next(v, &budget, cursor, NULL))) {
        const struct fate *fate = &fates[snapshot_from(f->past, s->k)];

        if (s->scheduled && !fate->known)
            judge_all(f, s->dir, NULL, fates);
        res->items.items[res->items.n++] =
            (struct snapshot_item){.k = s->k, .name = {s->name, s->name_len}, .made = s->made, .scheduled = s->scheduled, .dir = s->dir,
                                   .until = fate->until, .every = fate->every, .owner = UINT64_C(1) + snapshot_owner(f, s),
                                   .by_user = snapshot_by_user(s), .faults = s->faults, .lock = s->lock, .locked_until = s->locked_until};
    }
    res->eof = visible_ended(v, *cursor);
    visible_free(v);
    free(fates);
}

int fsm_snapshot_list(struct fsm *f, struct snapshot_list_req *req, struct wire_arena *a, struct snapshot_list_res *ret)
{
    const struct inode *dir = fsm_inode_get(f, req->dir);
    const struct scheduled *d = find(f, req->dir);

    if (req->after == SNAPSHOT_LIST_SETTINGS)
        return dir_settings_list(f, req->dir, a, ret);
    if (ino_is_view(req->dir))
        return -TC_E_ROFS;
    if (!dir)
        return -TC_E_NOENT;
    if (!S_ISDIR(dir->mode))
        return -TC_E_NOTDIR;
    if (req->compare)
        return io_error_take(f, barrier_compare_view(f, dir, req->compare, a, ret));
    *ret = (struct snapshot_list_res){.dir = req->dir, .has_schedule = d, .next = d ? next_due(&d->s) : 0};
    if (d)
        ret->schedule = d->s;
    ret->items.items = wire_arena_alloc(a, SNAPSHOT_LIST_MAX * sizeof(struct snapshot_item));
    if (!ret->items.items)
        return -TC_E_LIMIT;
    list_items(f, req->dir, &req->after, ret);
    return io_error_take(f, 0);
}
