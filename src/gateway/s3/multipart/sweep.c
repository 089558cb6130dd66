/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two kinds of background work for S3, for which no request waits. The sweep deletes the multipart uploads that have been idle for a week,
 * or all those of a bucket that has been deleted. s3_scratch_prepare() turns the trash off for the directories of temporary files and
 * multipart uploads, so that discarded data is not retained.
 */
#include <stdio.h>

#include "common/base/log.h"
#include "gateway/files/cleanup.h"
#include "gateway/s3/multipart/upload.h"
#include "gateway/s3/objects/scan.h"
#include "pathfs/publish.h"
#include "pathfs/resolve.h"

#define IDLE_MAX_NS (7 * UPLOAD_KEPT_NS) /* Each new part changes the mtime of its upload's directory. */
#define PAGE 200

int s3_uploads_visit(struct fiber *f, struct s3 *s3, uint64_t bucket, s3_upload_fn *fn, void *arg)
{
    char prefix[S3_UPLOAD_PREFIX_SIZE] = "", after[PATH_NAME_MAX + 2] = "";
    struct s3_scan *s = s3_scan_new(f, (struct s3_scan){.s3 = s3, .mode = S3_SCAN_DIRECTORIES, .prefix = prefix, .marker = after,
                                                        .max = PAGE, .truncated = true});
    struct s3_object uploads = {0};
    int status = pathfs_private_dir(f, S3_UPLOADS_DIR, false, &uploads.node);
    size_t mark = fiber_mark(f);

    if (status == -TC_E_NOENT)
        return 0;
    if (bucket)
        s3_upload_prefix(bucket, prefix);
    while (status == 0 && s->truncated) {
        status = s3_scan_page(f, s, &uploads);
        for (struct s3_item *item = s->items; status == 0 && item < s->items + s->n; item++) {
            snprintf(after, sizeof after, "%s", item->key);
            (void)s3_item_trim_key(item);
            status = pathfs_of(f)->stopping ? -TC_E_SHUTDOWN : fn(f, arg, &(struct s3_upload){item->key, item->parent, &item->object});
            fiber_release(f, mark);
        }
    }
    return status;
}

struct sweep {
    struct s3 *s3;
    uint64_t bucket; /* a deleted bucket, all of whose uploads go; 0: the idle uploads of any bucket */
};

static int delete_if_abandoned(struct fiber *f, void *arg, const struct s3_upload *upload)
{
    const struct sweep *sw = arg;

    if (sw->bucket || upload->dir->node.mtime + IDLE_MAX_NS < cleanup_time(f)) {
        LOG_INFO("gateway", "deleting an abandoned multipart upload", "id=%s", upload->id);
        (void)s3_upload_remove(f, sw->s3, upload->parent, upload->id);
    }
    return 0;
}

static int sweep(struct fiber *f, void *arg)
{
    struct sweep sw = *(const struct sweep *)arg;

    return s3_uploads_visit(f, sw.s3, sw.bucket, delete_if_abandoned, &sw);
}

void s3_sweep_bucket(struct s3 *s3, uint64_t bucket)
{
    (void)pathfs_start(&s3->files->fs, sweep, &(struct sweep){s3, bucket}); /* After a failure, the uploads go once they are idle. */
}

void s3_sweep(struct s3 *s3)
{
    s3_sweep_bucket(s3, 0);
}

/* ---- Failed uploads and parts are of no use to anybody, so their directories retain nothing in the trash. ---- */

struct scratch {
    struct s3 *s3;
    const char *name;
};

static int disable_trash(struct fiber *f, void *arg)
{
    const struct scratch s = *(const struct scratch *)arg;
    struct node dir;
    int status = pathfs_private_dir(f, s.name, true, &dir);

    status = status ? status : pathfs_trash(f, (struct trash_req){.op = TRASH_KEEP, .dir = dir.ino}, (struct pathfs_user){0}, NULL);
    if (failure_is_temporary(status) && status != -TC_E_LIMIT)
        s.s3->scratch_ready = false;
    return 0;
}

void s3_scratch_prepare(struct s3 *s3)
{
    if (s3->scratch_ready || tc_client_level(s3->files->fs.client) < LEVEL_TRASH) /* Setting a retention would raise the level. */
        return;
    s3->scratch_ready = true;
    if (pathfs_start(&s3->files->fs, disable_trash, &(struct scratch){s3, PATHFS_TEMP_DIR}) < 0 ||
        pathfs_start(&s3->files->fs, disable_trash, &(struct scratch){s3, S3_UPLOADS_DIR}) < 0)
        s3->scratch_ready = false;
}
