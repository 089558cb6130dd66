/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of a rollback (rollback.h) that restores the quotas, classes, snapshot schedules and trash retentions of subdirectories.
 * Quotas and classes require an admin key, and a setting that cannot be restored is reported as a problem. While the rollback plans, this
 * file also adds up the usage under each quota that stays in force (a quota_scope), so that a rollback that would exceed one is refused.
 *
 * The top directory keeps its settings, like those above it. A quota below it that has to change is removed when the walk enters its
 * directory and set after the last pass, because the snapshot may hold more than either limit admits.
 */
#include "cli/files/rollback_int.h"

#include <fcntl.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "cli/cluster/data.h"
#include "common/base/units.h"
#include "common/wire/messages/class_admin.h"
#include "namespace/quota_rule.h"

#define QUOTA_TRIES 10 /* Each waits a few seconds for a leader. Giving up leaves a directory without its quota. */

/* Of a live directory or of one in the snapshot. */
struct known_settings {
    uint64_t ino;
    struct dir_settings s;
    char class_name[CLASS_NAME_MAX + 1]; /* empty if it inherits its class */
    bool approximate; /* They could not be read, or the snapshot did not record them. */
    const char *quota_path; /* The quota in @s has yet to be set on the live directory, which has this path. */
    UT_hash_handle hh;
};

struct quota_scope {
    uint64_t ino;
    struct quota_scope *parent;
    const char *path;
    bool is_above; /* @path is the top directory, and the quota is on one of its ancestors. */
    struct amount {
        uint64_t limit;   /* 0: none */
        uint64_t outside; /* used by what is not rolled back */
        uint64_t planned;
        bool grows;
    } bytes, entries;
    UT_hash_handle hh;
};

/* ---- reading settings ---- */

/* Sends a request through the directory @dir, which may be open with O_PATH. Returns 0, -TC_E_x, or 1 with errno set. */
static int ask(int dir, uint16_t type, const void *req, void *res)
{
    int fd = openat(dir, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC), r = fd < 0 ? 1 : mount_request(fd, type, req, res);

    close_fd(&fd);
    return r;
}

static void ask_failed(struct run *x, const char *what, int r)
{
    char *text = tc_asprintf("%s: %s", what, mount_strerror(r));

    run_problem(x, NULL, text, 0);
    free(text);
}

/* Returns NULL after reporting a failure. Releases that cannot tell the settings answer without any, or refuse to list a view. */
static struct known_settings *settings_of(struct run *x, int dir, uint64_t ino, bool is_new)
{
    struct snapshot_list_res res = {.has_settings = true};
    struct known_settings *k;
    int r = 0;

    HASH_FIND(hh, x->settings, &ino, sizeof(ino), k);
    if (k)
        return k;
    if (!is_new)
        r = ask(dir, MSG_SNAPSHOT_LIST, &(struct snapshot_list_req){.has_ctx = true, .after = SNAPSHOT_LIST_SETTINGS}, &res);
    if (r && r != -TC_E_ROFS) {
        ask_failed(x, "cannot read the quota, snapshot schedule and trash retention", r);
        return NULL;
    }
    k = pool_alloc(&x->walk.pool, sizeof(*k));
    *k = (struct known_settings){.ino = ino, .s = res.settings, .approximate = !res.has_settings || res.approximate};
    if (k->s.own_class && class_name_valid(k->s.class_name))
        (void)snprintf(k->class_name, sizeof(k->class_name), "%.*s", (int)k->s.class_name.n, k->s.class_name.p);
    HASH_ADD(hh, x->settings, ino, sizeof(k->ino), k);
    return k;
}

static bool has_quota(const struct dir_settings *s)
{
    return s->bytes || s->soft_bytes || s->files || s->soft_files;
}

static bool same_quota(const struct dir_settings *a, const struct dir_settings *b)
{
    return a->bytes == b->bytes && a->soft_bytes == b->soft_bytes && a->files == b->files && a->soft_files == b->soft_files;
}

static bool same_schedule(const struct schedule *a, const struct schedule *b)
{
    return a->hourly == b->hourly && a->daily == b->daily && a->weekly == b->weekly && a->monthly == b->monthly;
}

static bool same_retention(const struct dir_settings *a, const struct dir_settings *b)
{
    return a->has_retention == b->has_retention && a->retention == b->retention;
}

/* The current directory in the snapshot and now, and which of its settings have to change. */
struct comparison {
    const struct known_settings *then;
    struct known_settings *now, none;
    bool quota, schedule, retention, class;
};

static bool compare(struct run *x, bool is_new, struct comparison *c)
{
    const struct walk_level *l = walk_here(&x->walk);
    const struct dir_settings *then, *now;

    *c = (struct comparison){.then = settings_of(x, l->fd[SAVED], l->saved_ino, false)};
    c->now = l->place ? settings_of(x, l->fd[LIVE], l->place->ino, is_new) : &c->none;
    if (!c->then || !c->now)
        return false;
    then = &c->then->s;
    now = &c->now->s;
    c->quota = !same_quota(then, now);
    c->schedule = !same_schedule(&then->schedule, &now->schedule) && !now->schedule.lock; /* A rollback neither ends nor sets a lock. */
    c->retention = !same_retention(then, now);
    c->class = !c->then->approximate && strcmp(c->then->class_name, c->now->class_name) != 0;
    if (c->then->approximate) { /* They only fill the gaps of a directory that takes the place of a deleted one. */
        bool replaced = c->now->ino != ino_count(l->saved_ino);

        c->quota = c->quota && replaced && !has_quota(now);
        c->schedule = c->schedule && replaced && !now->has_schedule;
        c->retention = c->retention && replaced && !now->has_retention;
    }
    return true;
}

/* ---- changing quotas ---- */

static int admin_send(struct run *x, uint16_t type, const void *req)
{
    int r, tries = 0;

    do
        r = context_ask(x->r->context, &(struct leader_request){.type = type, .body = req}, NULL);
    while ((r == -TC_E_DEADLINE || r == -TC_E_UNREACHABLE || r == -TC_E_AGAIN) && ++tries < QUOTA_TRIES);
    return r;
}

static int quota_send(struct run *x, const struct quota_req *req)
{
    const int r = admin_send(x, MSG_QUOTA, req);

    return req->remove && r == -TC_E_NODATA ? 0 : r;
}

/* Only the leader knows whether a key is an admin key. A request that names no limit changes nothing. */
static bool has_admin_key(struct run *x)
{
    const struct cli *cli = x->r->context->cli;
    struct quota_req req = {0};
    bool may;

    if (x->admin != ADMIN_UNKNOWN)
        return x->admin == ADMIN_YES;
    may = (geteuid() == 0 || cli->key || cli->config_given) && tool_dir_open(x->r->context, x->r->path, &req.dir) == 0 &&
          quota_send(x, &req) == 0;
    x->admin = may ? ADMIN_YES : ADMIN_NO;
    return may;
}

/* The command that gives a directory the quota in @s, without its last argument. The caller frees it. */
static char *quota_command(const struct dir_settings *s)
{
    if (!has_quota(s))
        return tc_strdup("tercet quota remove");
    return tc_asprintf("tercet quota set --bytes=%llu --soft=%llu --files=%llu --soft-files=%llu", (unsigned long long)s->bytes,
                       (unsigned long long)s->soft_bytes, (unsigned long long)s->files, (unsigned long long)s->soft_files);
}

static void quota_not_restored(struct run *x, char *path, const struct dir_settings *wanted, const char *why)
{
    char *command = quota_command(wanted);

    rollback_problem(x->r, path, tc_asprintf("cannot restore its quota: %s; an administrator can run '%s' on it", why, command));
    free(command);
}

/* Returns whether the present quota no longer applies. */
static bool quota_lift(struct run *x, struct comparison *c)
{
    struct dir_settings *now = &c->now->s;
    const struct dir_settings *then = &c->then->s;
    int r;

    if (!has_admin_key(x)) {
        quota_not_restored(x, walk_path(&x->walk, NULL), then, "that requires an admin key");
        return false;
    }
    if (!is_real(x))
        return true;
    r = has_quota(now) ? quota_send(x, &(struct quota_req){.dir = c->now->ino, .remove = true}) : 0;
    if (r < 0) {
        quota_not_restored(x, walk_path(&x->walk, NULL), then, tc_strerror(r));
        return false;
    }
    now->bytes = then->bytes;
    now->soft_bytes = then->soft_bytes;
    now->files = then->files;
    now->soft_files = then->soft_files;
    c->now->quota_path = run_path(x, NULL);
    return true;
}

/* A mount reports a loss to only one sync, so the final one would not repeat this error. */
static bool sync_mount(struct run *x)
{
    if (ioctl(x->r->live, TERCET_IOC_SYNC) == 0)
        return true;
    rollback_problem(x->r, tc_strdup(x->r->path), tc_asprintf("cannot make the changes durable: %s", strerror(errno)));
    return false;
}

void settings_finish(struct run *x)
{
    bool synced = false;

    for (const struct known_settings *k = x->settings; k; k = k->hh.next) {
        const struct quota_req req = {.dir = k->ino, .mask = QUOTA_BYTES | QUOTA_SOFT_BYTES | QUOTA_FILES | QUOTA_SOFT_FILES,
                                      .bytes = k->s.bytes, .soft_bytes = k->s.soft_bytes, .files = k->s.files,
                                      .soft_files = k->s.soft_files};
        int r;

        if (!k->quota_path || !has_quota(&k->s))
            continue;
        synced = synced || sync_mount(x); /* The leader has to know the new directories. */
        r = quota_send(x, &req);
        if (r < 0)
            quota_not_restored(x, tc_strdup(k->quota_path), &k->s, tc_strerror(r));
    }
}

/* ---- whether the result fits ---- */

unsigned scope_depth(const struct quota_scope *q)
{
    unsigned n = 0;

    for (; q; q = q->parent)
        n++;
    return n;
}

bool scope_within(const struct quota_scope *q, const struct quota_scope *outer)
{
    while (q && q != outer)
        q = q->parent;
    return q == outer;
}

/* Makes the quota @item the nearest one of the current directory, whose own usage is @below. */
static void scope_push(struct run *x, const struct usage_item *item, const struct usage_item *below)
{
    uint64_t now = (uint64_t)time(NULL) * NS_PER_S, entries = item->files + item->dirs;
    struct walk_level *l = walk_here(&x->walk);
    struct quota_scope *q;

    HASH_FIND(hh, x->quotas, &item->ino, sizeof(item->ino), q);
    if (!q) {
        q = pool_alloc(&x->walk.pool, sizeof(*q));
        q->ino = item->ino;
        HASH_ADD(hh, x->quotas, ino, sizeof(q->ino), q);
    }
    if (scope_within(l->context, q)) /* Concurrent renames must not make the chain circular. */
        return;
    q->path = run_path(x, NULL);
    q->is_above = item->up > 0;
    q->bytes = (struct amount){.limit = quota_limit_at(now, item->hard_bytes, item->soft_bytes, item->bytes_since),
                               .outside = item->bytes - MIN(item->bytes, below->bytes)};
    q->entries = (struct amount){.limit = quota_limit_at(now, item->hard_files, item->soft_files, item->files_since),
                                 .outside = entries - MIN(entries, below->files + below->dirs)};
    q->parent = l->context;
    l->context = q;
}

/* Adds the quota of the current directory and, at the top, those above it. A quota that cannot be read is noticed when it refuses. */
static void scopes_enter(struct run *x)
{
    struct usage_res res;

    if (ask(here(x, LIVE), MSG_USAGE, &(struct usage_req){.above = true}, &res) != 0 || res.counting)
        return;
    for (uint32_t i = res.items.n; i > 1; i--) {
        if (x->walk.depth == 1 || res.items.items[i - 1].up == 0)
            scope_push(x, &res.items.items[i - 1], &res.items.items[0]);
    }
}

void scope_count(struct run *x, uint64_t bytes)
{
    for (struct quota_scope *q = walk_here(&x->walk)->context; q; q = q->parent) {
        q->bytes.planned += MIN(bytes, UINT64_MAX / 2 - q->bytes.planned);
        q->entries.planned++;
    }
}

void scope_grows(struct run *x, const struct quota_scope *from, bool bytes, bool entries)
{
    for (struct quota_scope *q = walk_here(&x->walk)->context; q && !scope_within(from, q); q = q->parent) {
        q->bytes.grows = q->bytes.grows || bytes;
        q->entries.grows = q->entries.grows || entries;
    }
}

/* A quota that is already exceeded does not object as long as nothing is added. */
static bool is_exceeded(const struct amount *a)
{
    return a->limit && a->grows && a->outside + a->planned > a->limit;
}

bool scopes_report_exceeded(struct run *x)
{
    bool any = false;

    for (const struct quota_scope *q = x->quotas; q; q = q->hh.next) {
        const struct amount *a = is_exceeded(&q->bytes) ? &q->bytes : &q->entries;
        uint64_t excess = a->outside + a->planned - a->limit;
        char text[32];

        if (!is_exceeded(a))
            continue;
        any = true;
        rollback_problem(x->r, tc_strdup(q->path),
                         tc_asprintf("the snapshot would exceed %s by %s%s, so nothing is changed; raise the quota first",
                                     q->is_above ? "the quota of a directory above it" : "its quota",
                                     a == &q->bytes ? format_bytes(excess, text) : format_count(excess, text),
                                     a == &q->bytes ? "" : excess == 1 ? " file" : " files"));
    }
    return any;
}

/* ---- the walk ---- */

static void count_change(struct run *x)
{
    struct place *p = walk_here(&x->walk)->place;

    if (p && !p->notes->counted)
        run_changed(x, NULL, &x->r->restored);
    if (p)
        p->notes->counted = true;
}

static bool is_coded(int dir)
{
    struct snapshot_list_res res;

    return ask(dir, MSG_SNAPSHOT_LIST, &(struct snapshot_list_req){.has_ctx = true, .after = SNAPSHOT_LIST_SETTINGS}, &res) == 0 &&
           class_name_is_coded(res.settings.class_name);
}

void settings_moved(struct run *x, int from)
{
    x->r->stays_coded = x->r->stays_coded || (is_real(x) && is_coded(from) && !is_coded(here(x, LIVE)));
}

/* This precedes the files of a new directory, so that they get the class without a walk (PROTOCOL 23.13). */
static void class_restore(struct run *x, struct comparison *c, bool is_new)
{
    const char *name = c->then->class_name, *why = has_admin_key(x) ? NULL : "that requires an admin key";

    if (!why && is_real(x)) {
        const bool was_coded = !is_new && is_coded(here(x, LIVE));
        int r;

        (void)sync_mount(x); /* The request fails if the leader does not know the directory. */
        r = admin_send(x, MSG_CLASS, &(struct class_req){.op = CLASS_SET, .name = wire_str_of(name), .ino = c->now->ino});
        if (r < 0)
            why = tc_strerror(r);
        else
            memcpy(c->now->class_name, name, sizeof(c->now->class_name));
        x->r->stays_coded = x->r->stays_coded || (was_coded && !is_coded(here(x, LIVE)));
    }
    if (why)
        rollback_problem(x->r, walk_path(&x->walk, NULL), tc_asprintf("cannot restore its class: %s; an administrator can run 'tercet "
                                                                      "class %s%s' on it", why, *name ? "set " : "unset", name));
    else
        count_change(x);
}

void settings_enter(struct run *x, bool is_new)
{
    struct walk_level *l = walk_here(&x->walk);
    bool is_top = x->walk.depth == 1, applies = false;
    struct comparison c;

    l->context = is_top ? NULL : l[-1].context;
    if (l->has[SAVED] && !is_top)
        scope_count(x, 0);
    if (l->has[SAVED] && compare(x, is_new, &c)) {
        if (protection_enter(x, &c.then->s))
            count_change(x);
        if (c.then->s.schedule.lock && !c.now->s.schedule.lock)
            protection_note(x, NULL, protection_schedule_note(c.then->s.schedule.lock, c.then->s.schedule.lock_s));
        else if (c.now->s.schedule.lock && !same_schedule(&c.then->s.schedule, &c.now->s.schedule))
            protection_note(x, NULL, tc_strdup("keeps its present snapshot schedule, because that locks its snapshots"));
        if (c.class && !is_top)
            class_restore(x, &c, is_new);
        if (is_top)
            x->r->top_settings_differ = c.quota || c.schedule || c.retention || c.class;
        else if (c.quota && quota_lift(x, &c))
            count_change(x);
        else
            applies = has_quota(&c.now->s) && !c.now->quota_path;
        x->r->settings_unrecorded = x->r->settings_unrecorded || (is_new && c.then->approximate);
    }
    if (is_top || applies)
        scopes_enter(x);
    if (l->place)
        l->place->notes->quota = l->context;
}

static int schedule_restore(struct run *x, const struct schedule *then, const struct stat *is)
{
    struct snapshot_req req = {.has_ctx = true, .name = wire_str_of(""), .has_schedule = true, .schedule = *then};
    struct entry_res res;

    req.with_uid = then->owner == UINT64_C(1) + is->st_uid;
    req.uid = req.with_uid ? is->st_uid : 0;
    return ask(here(x, LIVE), MSG_SNAPSHOT, &req, &res);
}

static int retention_restore(struct run *x, const struct dir_settings *then)
{
    struct trash_req req = {.has_ctx = true, .op = TRASH_KEEP, .keep = then->retention, .inherit = !then->has_retention};
    struct trash_res res;

    return ask(here(x, LIVE), MSG_TRASH, &req, &res);
}

void settings_leave(struct run *x)
{
    struct stat is = {.st_uid = geteuid()};
    struct comparison c;
    int r;

    if (x->walk.depth == 1 || !compare(x, false, &c) || (!c.schedule && !c.retention))
        return;
    if (here(x, LIVE) >= 0 && (fstat(here(x, LIVE), &is) < 0 || !caller_owns(&is))) {
        run_problem(x, NULL, "only its owner and root can restore its snapshot schedule and trash retention", 0);
        return;
    }
    count_change(x);
    if (!is_real(x))
        return;
    r = c.schedule ? schedule_restore(x, &c.then->s.schedule, &is) : 0;
    if (r)
        ask_failed(x, "cannot restore its snapshot schedule", r);
    else if (c.schedule)
        c.now->s.schedule = c.then->s.schedule;
    r = c.retention ? retention_restore(x, &c.then->s) : 0;
    if (r) {
        ask_failed(x, "cannot restore its trash retention", r);
    } else if (c.retention) {
        c.now->s.has_retention = c.then->s.has_retention;
        c.now->s.retention = c.then->s.retention;
    }
}

bool settings_replaceable(struct run *x, const char *name)
{
    struct stat st;
    int fd = walk_open(here(x, LIVE), name, &st);
    const struct known_settings *k = fd < 0 ? NULL : settings_of(x, fd, st.st_ino, false);

    close_fd(&fd);
    return !k || !has_quota(&k->s) || has_admin_key(x);
}

void settings_free(struct run *x)
{
    HASH_CLEAR(hh, x->settings);
    HASH_CLEAR(hh, x->quotas);
}
