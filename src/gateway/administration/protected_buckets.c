/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves /api/v1/protected, which lists the buckets that are versioned or write-once. A bucket is a subdirectory of the directory of one of
 * this gateway's S3 keys. A confined user sees those of the key directories that are inside their own.
 */
#include <string.h>

#include "common/base/json_any.h"
#include "gateway/files/protection.h"
#include "gateway/gateway.h"
#include "pathfs/walk.h"

/* One request examines at most so many directories of keys, and entries in them. */
#define DIRECTORIES_MAX 256U
#define ENTRIES_MAX 10000U
#define PAGE 1000U

struct survey {
    struct request *rq;
    const struct path *dirs[DIRECTORIES_MAX]; /* below the user's home directory */
    unsigned n_dirs, entries;
    bool truncated;
    json_t *buckets;
};

static bool begins_with(const struct path *path, const struct path *start)
{
    unsigned i = 0;

    while (i < start->n && i < path->n && strcmp(path->names[i], start->names[i]) == 0)
        i++;
    return i == start->n;
}

static void add_directory(struct survey *s, const struct user *key)
{
    const struct path *home = &exchange_user(s->rq->x)->root;
    struct path dir;

    if (!hash_s3_secret(key->hash) || !begins_with(&key->root, home))
        return;
    dir = (struct path){.names = home->n ? key->root.names + home->n : key->root.names, .n = key->root.n - home->n};
    for (unsigned i = 0; i < s->n_dirs; i++) {
        if (s->dirs[i]->n == dir.n && begins_with(&dir, s->dirs[i]))
            return;
    }
    if (s->n_dirs == DIRECTORIES_MAX)
        s->truncated = true;
    else
        s->dirs[s->n_dirs++] = files_own_path(s->rq->f, path_copy(&dir));
}

static int examine_entry(struct survey *s, const struct path *path, uint64_t dir, const struct pathfs_entry *e)
{
    struct fiber *f = s->rq->f;
    json_t *bucket = request_own_json(s->rq, json_object());
    struct node node = e->node;
    int r = node.ino ? 0 : pathfs_probe(f, 0, dir, e->name, &node);

    r = r < 0 ? r : protection_describe_top(f, &node, bucket);
    if (r < 0 || json_object_size(bucket) == 0)
        return r;
    json_object_set_new(bucket, "name", json_name(e->name));
    json_object_set_new(bucket, "href", json_string(fiber_own(f, path_href(path, e->name, true))));
    json_array_append(s->buckets, bucket);
    return 0;
}

static int examine_directory(struct survey *s, const struct path *path)
{
    struct fiber *f = s->rq->f;
    const struct pathfs_entry *e;
    struct pathfs_path p;
    struct pathfs_dir *d;
    int r = files_resolve(s->rq, path, PATHFS_NO_SYMLINKS, &p);

    if (r < 0 || !S_ISDIR(p.node.mode))
        return failure_is_temporary(r) ? r : 0;
    d = pathfs_dir_open(f, p.node.ino, PAGE);
    d->attributes = true;
    while ((r = pathfs_dir_next(f, d, &e)) > 0 && s->entries++ < ENTRIES_MAX) {
        const size_t mark = fiber_mark(f);

        r = S_ISDIR(e->mode) ? examine_entry(s, path, d->ino, e) : 0;
        fiber_release(f, mark);
        if (r < 0)
            return r;
    }
    s->truncated = s->truncated || r > 0;
    return pathfs_is_gone(r) ? 0 : MIN(r, 0);
}

static int serve(struct request *rq)
{
    struct login *login = gateway_of(rq->files)->login;
    const struct users *users = login ? login_users(login) : nullptr;
    struct survey s = {.rq = rq, .buckets = request_own_json(rq, json_array())};
    int r = 0;

    for (unsigned i = 0; users && i < users->n && !s.truncated; i++)
        add_directory(&s, users->list[i]);
    for (unsigned i = 0; r == 0 && i < s.n_dirs && s.entries <= ENTRIES_MAX; i++) {
        const size_t mark = fiber_mark(rq->f);

        r = examine_directory(&s, s.dirs[i]);
        fiber_release(rq->f, mark);
    }
    if (r == 0)
        exchange_json(rq->x, 200, json_pack("{s:O, s:b}", "buckets", s.buckets, "truncated", s.truncated));
    return r;
}

static void get_protected(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    if (files_ready(&g->files, x))
        request_start(&g->files, x, serve, nullptr);
}

const struct route protected_routes[] = {
    {"GET", "/api/v1/protected", ROLE_READ, get_protected},
    {0},
};
