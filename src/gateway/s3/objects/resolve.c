/* SPDX-License-Identifier: Apache-2.0 */
/* Other requests create and prune the same directories concurrently, so a resolution starts again when one changes under it. */
#include "gateway/s3/objects/resolve.h"

#include "gateway/home.h"
#include "gateway/s3/objects/record_cache.h"
#include "gateway/s3/objects/tags.h"
#include "gateway/s3/protocol/key.h"
#include "gateway/s3/versions/select.h"

#define ATTEMPTS_MAX 100

static void forget_last(struct s3_resolved *t)
{
    s3_fields_fini(&t->last.record);
    t->last.node = (struct node){0};
    t->is_marker = t->is_noncurrent = t->is_oldest = false;
}

static void resolved_fini(struct fiber *f TC_UNUSED, void *arg)
{
    struct s3_resolved *t = arg;

    forget_last(t);
    path_fini(&t->path);
    free(t->steps);
}

struct s3_resolved *s3_resolved_new(struct fiber *f, struct s3 *s3, const struct user *user, struct path path)
{
    struct s3_resolved *t = fiber_alloc(f, sizeof *t, resolved_fini);

    *t = (struct s3_resolved){.f = f, .s3 = s3, .user = user, .path = path, .steps = tc_calloc(path.n + 1, sizeof *t->steps)};
    return t;
}

static struct node *deepest(const struct s3_resolved *t)
{
    return &t->steps[t->n_steps - 1];
}

const struct s3_object *s3_resolved_object(const struct s3_resolved *t)
{
    return t->path.n > 1 && (t->path.dir ? s3_object_is_marked(&t->last) : S_ISREG(t->last.node.mode)) ? &t->last : NULL;
}

enum s3_error s3_resolved_obstacle(const struct s3_resolved *t)
{
    if (!s3_resolved_has_bucket(t))
        return S3_NO_BUCKET;
    if (t->last.node.ino && !t->path.dir)
        return S_ISREG(t->last.node.mode) ? S3_OK : S3_IS_DIRECTORY;
    return S_ISDIR(deepest(t)->mode) ? S3_OK : S3_NOT_DIRECTORY;
}

/* ---- following and creating ---- */

static int mark_implied(struct fiber *f, const struct pathfs_path *p)
{
    return s3_directory_imply(f, &p->node);
}

static int attempt(struct s3_resolved *t, bool make)
{
    static const struct pathfs_hooks hooks = {.created = mark_implied};
    const struct pathfs_how how = {.flags = PATHFS_NO_SYMLINKS | PATHFS_NO_PRIVATE | PATHFS_OPTIONAL, .hooks = &hooks,
                                   .create_max = make ? S3_KEY_MAX : 0, .create_depth = 1, .user = user_identity(t->user)};
    const char *text = fiber_own(t->f, path_text(&t->path));
    struct pathfs_path p;
    struct node home;
    int r = home_find(t->f, t->user, &home);

    forget_last(t);
    t->n_steps = 0;
    if (r == -TC_E_NOTDIR && home.ino)
        t->steps[t->n_steps++] = home;
    if (r < 0) /* A key whose home directory is missing, or is a file, has no buckets. */
        return r == -TC_E_NXIO || t->n_steps > 0 ? 0 : r;
    r = pathfs_resolve(t->f, &home, make && t->path.dir ? fiber_own(t->f, tc_asprintf("%s/.", text)) : text, &how, &p);
    for (; t->n_steps < p.depth; t->n_steps++)
        t->steps[t->n_steps] = p.dirs[t->n_steps];
    if (p.kind == PATHFS_NAME && p.node.ino)
        t->steps[t->n_steps++] = p.node;
    if (r == -TC_E_NOTDIR || (r == -TC_E_NOENT && (!make || p.depth == 1)) || pathfs_is_private(pathfs_parent(&p)->ino, p.name))
        r = 0;
    if (r == 0 && t->n_steps > t->path.n)
        t->last.node = *deepest(t);
    if (r == 0 && t->version)
        r = s3_version_select(t);
    if (r < 0 || !t->last.node.ino)
        return r;
    return t->with_tags ? s3_record_load_with_tags(t->f, t->s3, &t->last) : s3_record_load(t->f, t->s3, &t->last);
}

static int follow(struct s3_resolved *t, bool make)
{
    if (t->path.n > 0 && !user_may_use_bucket(t->user, t->path.names[0]))
        return S3_OTHER_BUCKET;
    for (unsigned i = 0; i < ATTEMPTS_MAX; i++) {
        size_t mark = fiber_mark(t->f);
        int r = attempt(t, make);

        if (!pathfs_is_gone(r) && r != -TC_E_EXIST)
            return r;
        fiber_release(t->f, mark);
    }
    return S3_CONTENDED;
}

int s3_resolve(struct s3_resolved *t)
{
    return follow(t, false);
}

int s3_resolve_and_create(struct s3_resolved *t)
{
    return follow(t, true);
}

/* ---- pruning ---- */

static int prune_deepest(struct s3_resolved *t)
{
    const struct s3_directory d = s3_resolved_directory(t);
    int r = pathfs_getattr(t->f, deepest(t)->ino, &t->last.node);

    if (r == 0 && t->last.node.size > 0) /* The size of a directory is its number of entries. */
        r = -TC_E_NOTEMPTY;
    r = r < 0 ? r : s3_record_load(t->f, t->s3, &t->last);
    if (r < 0 || !s3_object_is_implied(&t->last))
        return r < 0 ? r : -TC_E_NOTEMPTY;
    return s3_directory_delete(t->f, t->user, &d);
}

void s3_prune_parents(struct s3_resolved *t)
{
    while (t->n_steps > 2 && (!S_ISDIR(deepest(t)->mode) || t->n_steps > t->path.n + t->path.dir))
        t->n_steps--;
    for (unsigned attempts = 0; t->n_steps > 2;) {
        int r = prune_deepest(t);

        if (r == 0)
            t->n_steps--;
        else if (r != -TC_E_CHANGED || ++attempts == ATTEMPTS_MAX)
            break;
    }
    forget_last(t);
}
