/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves /api/v1/public, which lists what the S3 port of this gateway lets anyone read without a signature. A confined user sees the
 * buckets that are inside their directory, and the one that contains it.
 */
#include <stdio.h>

#include "common/base/json_any.h"
#include "gateway/gateway.h"
#include "gateway/home.h"
#include "gateway/s3/buckets/public.h"
#include "gateway/s3/objects/scan.h"

#define PAGE 1000

/* Returns the URL of the bucket's directory for @user, or NULL if it is not among their files. */
static json_t *href_for(const struct user *user, const struct path *bucket)
{
    unsigned shared = MIN(user->root.n, bucket->n);
    char *href;
    json_t *text;

    for (unsigned i = 0; i < shared; i++) {
        if (strcmp(user->root.names[i], bucket->names[i]) != 0)
            return NULL;
    }
    href = path_href(&(struct path){.names = bucket->names + shared, .n = bucket->n - shared}, NULL, true);
    text = json_string(href);
    free(href);
    return text;
}

/* Leaves out the patterns that match no key below @prefix, because a key that is hard to guess may be meant as a secret. */
static json_t *patterns_of(const struct s3_policy *policy, unsigned actions, const char *prefix)
{
    json_t *list = json_array();

    for (unsigned i = 0; i < policy->n; i++) {
        const char *pattern = policy->grants[i].pattern;

        if ((policy->grants[i].actions & actions) && strncmp(pattern, prefix, MIN(strlen(prefix), strcspn(pattern, "*?"))) == 0)
            (void)json_array_append_new(list, json_name(pattern));
    }
    return list;
}

/* Returns the prefix of the keys that @user can reach in a bucket whose path has @depth names. */
static const char *prefix_for(struct fiber *f, const struct user *user, unsigned depth)
{
    const char *prefix = "";

    for (unsigned i = depth; i < user->root.n; i++)
        prefix = fiber_own(f, tc_asprintf("%s%s/", prefix, user->root.names[i]));
    return prefix;
}

static int describe(struct request *rq, struct s3 *s3, const struct s3_item *bucket, json_t *list)
{
    const char *name = bucket->key, *prefix = prefix_for(rq->f, exchange_user(rq->x), s3->anonymous->root.n + 1);
    const struct s3_public *p;
    struct node dir;
    struct path path;
    json_t *href;
    int r = pathfs_refer(rq->f, bucket->object.node.ino, &dir);

    r = r ? r : s3_public_load(rq->f, s3, &(struct s3_bucket){s3->anonymous, name, &dir}, &p);
    if (r != 0 || !(p->policy.n > 0 || p->bucket_acl || p->object_acls))
        return r == S3_NO_BUCKET || pathfs_is_gone(r) ? 0 : r;
    path = path_copy(&s3->anonymous->root);
    path_add(&path, name);
    href = href_for(exchange_user(rq->x), &path);
    path_fini(&path);
    if (href)
        (void)json_array_append_new(list, json_pack("{s:o, s:o, s:o, s:o, s:b, s:b}", "name", json_name(name), "href", href,
                                                    "read", patterns_of(&p->policy, S3_ACTION_GET | S3_ACTION_GET_VERSION, prefix),
                                                    "list", patterns_of(&p->policy, S3_ACTION_LIST, prefix),
                                                    "bucket_acl", p->bucket_acl, "object_acls", p->object_acls));
    return 0;
}

static int collect(struct request *rq, struct s3 *s3, json_t *list)
{
    char after[PATH_NAME_MAX + 2] = "";
    struct s3_scan *s = s3_scan_new(rq->f, (struct s3_scan){.s3 = s3, .mode = S3_SCAN_DIRECTORIES, .marker = after, .max = PAGE});
    struct s3_object dir = {0};
    int r = home_find(rq->f, s3->anonymous, &dir.node);
    size_t mark = fiber_mark(rq->f);

    if (r < 0)
        return r == -TC_E_NXIO || r == -TC_E_NOTDIR ? 0 : r;
    do {
        r = s3_scan_page(rq->f, s, &dir);
        for (struct s3_item *item = s->items; r == 0 && item < s->items + s->n; item++) {
            snprintf(after, sizeof after, "%s", item->key);
            (void)s3_item_trim_key(item);
            r = item->object.node.xattrs > 0 ? describe(rq, s3, item, list) : 0;
            fiber_release(rq->f, mark);
        }
    } while (r == 0 && s->truncated);
    return r > 0 ? -TC_E_IO : r;
}

static int serve(struct request *rq)
{
    struct s3 *s3 = rq->arg;
    json_t *list = request_own_json(rq, json_array());
    int r = s3 && s3->anonymous ? collect(rq, s3, list) : 0;

    if (r == 0)
        exchange_json(rq->x, 200, json_pack("{s:O}", "buckets", list));
    return r;
}

static void get_public(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    if (files_ready(&g->files, x))
        request_start(&g->files, x, serve, g->s3);
}

const struct route public_routes[] = {
    {"GET", "/api/v1/public", ROLE_READ, get_public},
    {0},
};
