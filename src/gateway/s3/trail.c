/* SPDX-License-Identifier: Apache-2.0 */
#include "gateway/s3/trail.h"

#include <sys/xattr.h>

#include "gateway/s3/record_cache.h"

#define ATTEMPTS_MAX 100 /* while other requests create and prune the same directories */

void s3_trail_init(struct s3_trail *t, struct s3 *s3, struct user *user, struct path path)
{
    *t = (struct s3_trail){.s3 = s3, .user = user, .path = path, .steps = tc_calloc(path.n + 1, sizeof *t->steps)};
}

static struct facts *deepest(const struct s3_trail *t)
{
    return &t->steps[t->n_steps - 1];
}

static void step_back(struct s3_trail *t)
{
    tc_forget(t->s3->f->client, t->steps[--t->n_steps].ino, 1);
    s3_fields_fini(&t->last.record);
    t->last.facts = (struct facts){0};
}

void s3_trail_fini(struct s3_trail *t)
{
    while (t->n_steps > 0)
        step_back(t);
    path_fini(&t->path);
    free(TAKE(t->steps));
}

const struct s3_object *s3_trail_object(const struct s3_trail *t)
{
    return t->path.n > 1 && (t->path.dir ? s3_object_is_marked(&t->last) : S_ISREG(t->last.facts.mode)) ? &t->last : NULL;
}

enum s3_error s3_trail_obstacle(const struct s3_trail *t)
{
    if (!s3_trail_has_bucket(t))
        return S3_NO_BUCKET;
    if (t->last.facts.ino && !t->path.dir)
        return S_ISREG(t->last.facts.mode) ? S3_OK : S3_IS_DIRECTORY;
    return S_ISDIR(deepest(t)->mode) ? S3_OK : S3_NOT_DIRECTORY;
}

/* ---- following and creating ---- */

static void begin(struct s3_trail *t);
static void next(struct s3_trail *t);

/* A directory that is deleted under the trail, or a file that is replaced, makes it start again. */
static void end(void *arg, int status)
{
    struct s3_trail *t = arg;

    if (status != -TC_E_NOENT && status != -TC_E_STALE && status != -TC_E_EXIST)
        t->done(t->arg, status);
    else if (++t->attempts < ATTEMPTS_MAX)
        begin(t);
    else
        t->done(t->arg, S3_CONTENDED);
}

static void step_to(struct s3_trail *t, const struct attr *attr)
{
    t->steps[t->n_steps] = facts_of(attr);
    t->steps[t->n_steps++].top = t->steps[0].top;
}

static void on_marked(void *arg, int status)
{
    if (status == 0 || status == -TC_E_EXIST) /* another request has made it an object meanwhile */
        next(arg);
    else
        end(arg, status);
}

static void on_made(void *arg, int status, const struct tc_entry *entry)
{
    struct s3_trail *t = arg;
    struct s3_fields record = {0};

    if (status < 0) {
        end(t, status);
        return;
    }
    step_to(t, &entry->attr);
    s3_fields_add(&record, "directory", "implied");
    s3_record_store(t->s3, entry->ino, &record, XATTR_CREATE, on_marked, t);
    s3_fields_fini(&record);
}

static void on_found(void *arg, int status, const struct tc_entry *entry)
{
    struct s3_trail *t = arg;
    const struct facts *dir = deepest(t);

    if (status == 0 && entry->ino) {
        step_to(t, &entry->attr);
        next(t);
    } else if (status < 0 && status != -TC_E_NOENT) {
        end(t, status);
    } else if (t->n_steps > 1 && t->n_steps <= t->make_up_to) {
        struct tc_cred cred = new_owner(t->user, dir);

        (void)tc_make(t->s3->f->client, dir->ino, t->path.names[t->n_steps - 1], S_IFDIR | new_mode(dir) | (dir->mode & S_ISGID), 0, NULL,
                      &cred, true, on_made, t);
    } else {
        end(t, 0);
    }
}

static void next(struct s3_trail *t)
{
    const struct facts *dir = deepest(t);

    if (t->n_steps > t->path.n) {
        t->last.facts = *dir;
        if (!s3_record_load(t->s3, &t->last, end, t))
            end(t, 0);
    } else if (!S_ISDIR(dir->mode) || is_own(dir, t->path.names[t->n_steps - 1])) {
        end(t, 0);
    } else {
        (void)tc_lookup_below(t->s3->f->client, dir->top, dir->ino, t->path.names[t->n_steps - 1], on_found, t);
    }
}

static void on_home(struct walk *w, int status)
{
    struct s3_trail *t = container_of(w, struct s3_trail, home);

    if (status < 0) {
        walk_drop(w);
        end(t, status == -TC_E_NXIO ? 0 : status); /* a read-only key whose directory does not exist has no buckets */
        return;
    }
    t->steps[t->n_steps++] = w->facts;
    w->facts.ino = 0;
    next(t);
}

static void begin(struct s3_trail *t)
{
    while (t->n_steps > 0)
        step_back(t);
    t->home = (struct walk){.f = t->s3->f, .done = on_home};
    walk_start(&t->home, t->user);
}

static void start(struct s3_trail *t, unsigned make_up_to, tc_status_fn *done, void *arg)
{
    t->make_up_to = make_up_to;
    t->attempts = 0;
    t->done = done;
    t->arg = arg;
    begin(t);
}

void s3_trail_follow(struct s3_trail *t, tc_status_fn *done, void *arg)
{
    start(t, 0, done, arg);
}

void s3_trail_make(struct s3_trail *t, tc_status_fn *done, void *arg)
{
    start(t, t->path.n - !t->path.dir, done, arg);
}

/*
 * ---- pruning ----
 *
 * Only rmdir is used, which fails if a concurrent upload has put a file there. It is conditional on the ctime, so it also fails if the
 * directory has been made an object since its record was read.
 */

static void prune(struct s3_trail *t);

static void on_pruned(void *arg, int status)
{
    struct s3_trail *t = arg;

    if (status == 0)
        step_back(t);
    if (status == 0 || (status == -TC_E_CHANGED && ++t->attempts < ATTEMPTS_MAX))
        prune(t);
    else
        t->done(t->arg, 0);
}

static void on_prune_record(void *arg, int status)
{
    struct s3_trail *t = arg;
    struct expected expect = facts_expected(&t->last.facts);

    if (status < 0 || !s3_object_is_implied(&t->last))
        t->done(t->arg, 0);
    else
        (void)tc_unlink_if(t->s3->f->client, t->steps[t->n_steps - 2].ino, t->path.names[t->n_steps - 2], true, &expect,
                           DELETED_BY(t->user), on_pruned, t);
}

static void on_prune_attr(void *arg, int status, const struct tc_entry *entry)
{
    struct s3_trail *t = arg;

    if (status < 0 || entry->attr.size > 0) { /* the size of a directory is its number of entries */
        t->done(t->arg, 0);
        return;
    }
    t->last.facts = facts_of(&entry->attr);
    if (!s3_record_load(t->s3, &t->last, on_prune_record, t))
        on_prune_record(t, 0);
}

static void prune(struct s3_trail *t)
{
    if (t->n_steps > 2)
        (void)tc_getattr(t->s3->f->client, deepest(t)->ino, on_prune_attr, t);
    else
        t->done(t->arg, 0);
}

void s3_trail_prune(struct s3_trail *t, tc_status_fn *done, void *arg)
{
    t->attempts = 0;
    t->done = done;
    t->arg = arg;
    while (t->n_steps > 2 && (!S_ISDIR(deepest(t)->mode) || t->n_steps > t->path.n + t->path.dir))
        step_back(t);
    prune(t);
}
