/* SPDX-License-Identifier: Apache-2.0 */
/* Implements protection.h. The top of a tree is recognized by its cached attributes, so an ordinary directory costs no request. */
#include "gateway/files/protection.h"

#include "common/base/json_any.h"
#include "pathfs/retention.h"
#include "pathfs/versions.h"

/* ---- directories ---- */

static bool is_top(const struct node *dir)
{
    return S_ISDIR(dir->mode) && !ino_is_view(dir->ino) && (dir->versioning || dir->lock);
}

static const struct node *top_on(const struct pathfs_path *p)
{
    for (unsigned i = 0; i < p->depth; i++) {
        if (is_top(&p->dirs[i]))
            return &p->dirs[i];
    }
    return is_top(&p->node) ? &p->node : nullptr;
}

static int find_top_above_home(struct request *rq, struct node *out)
{
    const struct path *home = &exchange_user(rq->x)->root;
    const struct pathfs_how how = {.flags = PATHFS_NO_SYMLINKS | PATHFS_PARENT};
    struct pathfs_path p = {0};
    struct node root;
    int r = pathfs_refer(rq->f, tc_client_root(rq->files->fs.client), &root);

    r = r < 0 ? r : pathfs_resolve(rq->f, &root, fiber_own(rq->f, path_text(home)), &how, &p);
    *out = r == 0 && top_on(&p) ? *top_on(&p) : (struct node){0};
    return r;
}

/* Sets @out->lock and the default retention to those of the tree that contains @dir. */
static int read_default_retention(struct fiber *f, uint64_t dir, struct protection *out)
{
    struct retention_res res;
    const int r = pathfs_retention_get(f, dir, &res);

    out->lock = res.tree_lock;
    out->keep_s = res.keep_s;
    out->idle_s = res.idle_s;
    return r;
}

static int read_top(struct fiber *f, const struct node *top, struct protection *out)
{
    const bool enabled = top->versioning == VERSIONING_ENABLED;

    *out = (struct protection){.top = *top, .versioned = top->versioning != VERSIONING_OFF,
                               .keeps_all_files = enabled && tc_client_level(pathfs_of(f)->client) >= LEVEL_POSIX};
    return top->lock ? read_default_retention(f, top->ino, out) : 0;
}

/* A gateway whose key is for one directory cannot look at the directories above that. Object lock implies enabled versioning. */
static int ask_leader(struct fiber *f, uint64_t dir, struct protection *out)
{
    struct version_list_res res;
    int r = pathfs_version_list(f, &(struct version_list_req){.dir = dir, .max = 1}, &res);

    out->versioned = r == 0;
    r = r < 0 && r != -TC_E_NODATA ? r : read_default_retention(f, dir, out);
    out->keeps_all_files = (out->lock & RETAIN_OBJECT_LOCK) && tc_client_level(pathfs_of(f)->client) >= LEVEL_POSIX;
    return r;
}

static const struct node *directory_of(const struct pathfs_path *at)
{
    return S_ISDIR(at->node.mode) ? &at->node : pathfs_parent(at);
}

int protection_find(struct request *rq, const struct pathfs_path *at, struct protection *out)
{
    const struct tc_client *client = rq->files->fs.client;
    const uint64_t dir = directory_of(at)->ino;
    struct node top;
    int r;

    *out = (struct protection){0};
    if (ino_is_view(dir))
        return 0;
    if (top_on(at))
        return read_top(rq->f, top_on(at), out);
    r = find_top_above_home(rq, &top);
    if (r < 0 || top.ino)
        return r < 0 ? r : read_top(rq->f, &top, out);
    return tc_client_root(client) != INO_ROOT && tc_client_level(client) >= LEVEL_BOUNDED ? ask_leader(rq->f, dir, out) : 0;
}

static const char *mode_name(uint32_t lock)
{
    return lock & RETAIN_COMPLIANCE ? "compliance" : lock & RETAIN_GOVERNANCE ? "governance" : nullptr;
}

static const char *versioning_name(const struct protection *p)
{
    if (p->top.versioning == VERSIONING_ENABLED || (p->lock & RETAIN_OBJECT_LOCK))
        return "enabled";
    return p->top.versioning ? "suspended" : p->versioned ? "unknown" : nullptr;
}

static json_t *default_retention_json(const struct protection *p)
{
    if (!mode_name(p->lock))
        return json_null();
    return json_pack("{s:s, s:I, s:o*}", "mode", mode_name(p->lock), "seconds", (json_int_t)p->keep_s, "idle_seconds",
                     p->lock & RETAIN_WRITE_ONCE ? json_integer((json_int_t)p->idle_s) : nullptr);
}

static int describe(struct fiber *f, const struct protection *p, uint64_t dir, json_t *doc)
{
    struct version_list_res res;
    json_t *j;
    int r;

    if (!p->versioned && !p->lock)
        return 0;
    j = json_pack("{s:b, s:s?, s:b, s:b, s:b, s:o}", "own", dir == p->top.ino, "versioning", versioning_name(p), "keeps_all_files",
                  p->keeps_all_files, "object_lock", (p->lock & RETAIN_OBJECT_LOCK) != 0, "write_once", (p->lock & RETAIN_WRITE_ONCE) != 0,
                  "default_retention", default_retention_json(p));
    json_object_set_new(doc, "protection", j);
    if (!p->versioned || dir != p->top.ino)
        return 0;
    r = pathfs_version_list(f, &(struct version_list_req){.dir = dir, .max = 1}, &res);
    json_object_set_new(j, "has_versions", json_boolean(res.items.n > 0));
    return r == -TC_E_NODATA ? 0 : r;
}

int protection_describe(struct request *rq, const struct pathfs_path *at, json_t *doc)
{
    struct protection p;
    const int r = protection_find(rq, at, &p);

    return r < 0 ? r : describe(rq->f, &p, directory_of(at)->ino, doc);
}

int protection_describe_top(struct fiber *f, const struct node *dir, json_t *doc)
{
    struct protection p = {0};
    int r = is_top(dir) ? read_top(f, dir, &p) : 0;

    r = r < 0 ? r : describe(f, &p, dir->ino, doc);
    return pathfs_is_gone(r) ? 0 : r;
}

/* ---- files ---- */

/*
 * Returns 1 if the retention of @file has not expired, 0 if it has, or an error. The lock horizon is never ahead of the time, but it can be
 * behind (PROTOCOL 21.3), so only the leader knows about a date that has passed. Under a legal hold, it does not tell.
 */
static int is_retained(struct fiber *f, struct lock_expiry *expiry, const struct node *file)
{
    const size_t mark = fiber_mark(f);
    struct retention_res res;
    int r;

    if (!(file->lock & RETAIN_MODES) || file->retain_until <= expiry->expired_through)
        return 0;
    if (file->retain_until > env_realtime(f->env))
        return 1;
    if (file->lock & RETAIN_LEGAL_HOLD)
        return 0;
    r = pathfs_retention_get(f, file->ino, &res);
    fiber_release(f, mark);
    if (r == 0 && !res.locked)
        expiry->expired_through = MAX(expiry->expired_through, res.until);
    return pathfs_is_gone(r) ? 0 : r < 0 ? r : res.locked;
}

static bool may_be_locked(const struct node *file)
{
    return S_ISREG(file->mode) && !ino_is_view(file->ino);
}

int lock_describe(struct fiber *f, struct lock_expiry *expiry, const struct node *file, json_t *doc)
{
    const bool held = may_be_locked(file) && (file->lock & RETAIN_LEGAL_HOLD);
    const int retained = may_be_locked(file) ? is_retained(f, expiry, file) : 0;

    if (retained < 0 || (!retained && !held))
        return retained;
    json_object_set_new(doc, "lock", json_pack("{s:s?, s:o, s:b}", "mode", retained ? mode_name(file->lock) : nullptr, "until",
                                               retained ? json_time(file->retain_until) : json_null(), "legal_hold", held));
    return 0;
}

int lock_check_replace(struct fiber *f, const struct node *file)
{
    int r;

    if (!may_be_locked(file) || file->version)
        return 0;
    r = file->lock & RETAIN_LEGAL_HOLD ? 1 : is_retained(f, &(struct lock_expiry){0}, file);
    return r > 0 ? -TC_E_PERM : r;
}
