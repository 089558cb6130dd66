/* SPDX-License-Identifier: Apache-2.0 */
/* Listing, creating and deleting buckets. */
#include "gateway/s3/handlers.h"
#include "gateway/s3/multipart.h"
#include "gateway/s3/scan.h"

#define BUCKETS_MAX 10000    /* in one response, as in S3 */
#define EMPTY_DIRS_MAX 10000 /* that DeleteBucket deletes with the bucket */

struct buckets {
    struct s3_request *r;
    struct s3_scan scan;
    char *marker;
    unsigned left; /* directories to delete */
};

static void buckets_fini(void *state)
{
    struct buckets *b = state;

    s3_scan_fini(&b->scan);
    free(b->marker);
}

static struct buckets *buckets_new(struct s3_request *r, enum s3_scan_mode mode, tc_status_fn *done)
{
    struct buckets *b = s3_state(r, sizeof *b, buckets_fini);

    b->r = r;
    b->scan = (struct s3_scan){.s3 = r->s3, .mode = mode, .done = done, .arg = b};
    return b;
}

/* Removes the final slash from the key of a directory, and returns its name. */
static const char *name_of(struct s3_item *item)
{
    char *slash;

    item->key[strlen(item->key) - 1] = '\0';
    slash = strrchr(item->key, '/');
    return slash ? slash + 1 : item->key;
}

/* ---- ListBuckets ---- */

static void on_listed(void *arg, int status)
{
    struct buckets *b = arg;
    struct bytes *out = &b->r->out;

    if (s3_failed(b->r, status))
        return;
    s3_xml_root(out, "ListAllMyBucketsResult");
    s3_xml_user(out, "Owner", b->r->user->name);
    s3_xml_key(out, "ContinuationToken", b->scan.truncated ? b->scan.items[b->scan.n - 1].key : NULL, true);
    s3_xml_text(out, "Prefix", s3_parameter(b->r, "prefix"));
    s3_xml_open(out, "Buckets");
    for (unsigned i = 0; i < b->scan.n; i++) {
        s3_xml_open(out, "Bucket");
        s3_xml_text(out, "Name", name_of(&b->scan.items[i]));
        s3_xml_time(out, "CreationDate", b->scan.items[i].object.facts.btime);
        s3_xml_close(out, "Bucket");
    }
    s3_xml_close(out, "Buckets");
    s3_respond_xml(b->r, "ListAllMyBucketsResult");
}

void s3_list_buckets(struct s3_request *r)
{
    struct buckets *b = buckets_new(r, S3_SCAN_DIRECTORIES, on_listed);
    const char *token = s3_field_text(&r->message.query, "continuation-token");

    b->scan.marker = b->marker = s3_url_decode(token, strlen(token));
    b->scan.prefix = s3_field_text(&r->message.query, "prefix");
    if (!s3_read_limit(r, "max-buckets", BUCKETS_MAX, &b->scan.max))
        return;
    if (!b->marker || b->scan.max == 0)
        s3_fail(r, S3_BAD_ARGUMENT);
    else if (S_ISDIR(r->trail.last.facts.mode) && !strchr(b->scan.prefix, '/'))
        s3_scan_start(&b->scan, &r->trail.last);
    else
        on_listed(b, 0);
}

/* ---- HeadBucket and CreateBucket ---- */

void s3_head_bucket(struct s3_request *r)
{
    s3_respond(r, 200);
}

/* Creating a bucket that exists succeeds, because clients such as rclone do so before each upload. */
static void on_created(void *arg, int status)
{
    struct s3_request *r = arg;

    if (!s3_failed(r, status == 0 && !s3_trail_has_bucket(&r->trail) ? S3_NAME_TAKEN : status))
        s3_respond(r, 200);
}

static void on_made(void *arg, int status, const struct tc_entry *entry)
{
    struct s3_request *r = arg;

    if (status == -TC_E_EXIST) {
        s3_trail_follow(&r->trail, on_created, r);
    } else if (!s3_failed(r, status)) {
        tc_forget(r->client, entry->ino, 1);
        s3_respond(r, 200);
    }
}

void s3_create_bucket(struct s3_request *r)
{
    const struct facts *home = &r->trail.steps[0];
    struct tc_cred cred = new_owner(r->user, home);

    if (s3_xml_child(r->document, "Tags"))
        s3_fail_because(r, S3_NOT_IMPLEMENTED, "Tags are not supported.");
    else if (r->trail.n_steps != 1)
        on_created(r, 0);
    else if (!s3_failed(r, !s3_bucket_name_valid(r->bucket) ? S3_BAD_BUCKET_NAME : ino_is_view(home->ino) ? S3_DENIED : S3_OK))
        (void)tc_make(r->client, home->ino, r->bucket, S_IFDIR | new_mode(home) | (home->mode & S_ISGID), 0, NULL, &cred, true, on_made, r);
}

/* ---- DeleteBucket: nothing is deleted unless the whole tree consists of empty directories ---- */

static void on_bucket_deleted(void *arg, int status)
{
    struct s3_request *r = arg;

    if (s3_failed(r, status == -TC_E_NOTEMPTY ? S3_NOT_EMPTY : status == -TC_E_NOENT ? S3_NO_BUCKET : status))
        return;
    s3_sweep_bucket(r->s3, r->trail.steps[1].ino);
    s3_respond(r, 204);
}

static void delete_next(void *arg, int status)
{
    struct buckets *b = arg;
    struct s3_request *r = b->r;

    if (status < 0 && status != -TC_E_NOENT && status != -TC_E_STALE) {
        on_bucket_deleted(r, status);
    } else if (b->left > 0) {
        struct s3_item *item = &b->scan.items[--b->left];

        (void)tc_unlink_if(r->client, item->parent, name_of(item), true, NULL, DELETED_BY(r->user), delete_next, b);
    } else {
        (void)tc_unlink_if(r->client, r->trail.steps[0].ino, r->bucket, true, NULL, DELETED_BY(r->user), on_bucket_deleted, r);
    }
}

static void on_tree(void *arg, int status)
{
    struct buckets *b = arg;

    b->left = b->scan.n;
    if (status == 0 && b->scan.truncated)
        s3_fail_because(b->r, S3_NOT_EMPTY, "The bucket has more than %d directories; delete them on a mount.", EMPTY_DIRS_MAX);
    else if (!s3_failed(b->r, status))
        delete_next(b, 0);
}

void s3_delete_bucket(struct s3_request *r)
{
    struct buckets *b = buckets_new(r, S3_SCAN_EMPTY_TREE, on_tree);

    b->scan.max = EMPTY_DIRS_MAX;
    s3_scan_start(&b->scan, &r->trail.last);
}
