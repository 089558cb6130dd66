/* SPDX-License-Identifier: Apache-2.0 */
/* Deletes multipart uploads that were abandoned. Each new part changes the mtime of its upload's directory. */
#include <stdio.h>

#include "common/base/log.h"
#include "gateway/s3/layout.h"
#include "gateway/s3/multipart.h"
#include "gateway/s3/scan.h"

#define IDLE_MAX_NS (7 * UPLOAD_KEPT_NS)
#define PAGE 200

struct sweep {
    struct s3 *s3;
    char prefix[S3_UPLOAD_PREFIX_SIZE]; /* of a deleted bucket, all of whose uploads go; "" for the idle uploads of any bucket */
    char after[PATH_NAME_MAX + 2];
    struct walk walk;
    struct s3_scan scan;
    unsigned at;
    struct discard discard;
};

static void end(struct sweep *s)
{
    s3_scan_fini(&s->scan);
    walk_drop(&s->walk);
    s->s3->f->n_ops--;
    free(s);
}

static void read_page(struct sweep *s)
{
    s->at = 0;
    s3_scan_fini(&s->scan);
    s3_scan_start(&s->scan, &(struct s3_object){.facts = s->walk.facts});
}

static void next(void *arg, int status);

static void on_discarded(struct discard *d, int status TC_UNUSED)
{
    next(container_of(d, struct sweep, discard), 0);
}

static void next(void *arg, int status)
{
    struct sweep *s = arg;
    struct files *f = s->s3->f;

    while (status == 0 && !f->leaving && s->at < s->scan.n) {
        struct s3_item *item = &s->scan.items[s->at++];

        snprintf(s->after, sizeof s->after, "%s", item->key);
        if (!*s->prefix && item->object.facts.mtime + IDLE_MAX_NS >= env_realtime(f->env))
            continue;
        item->key[strlen(item->key) - 1] = '\0';
        LOG_INFO("gateway", "deleting an abandoned multipart upload", "id=%s", item->key);
        s3_layout_forget(s->s3, item->key);
        s->discard = (struct discard){.f = f, .dir = item->parent, .name = item->key, .done = on_discarded};
        discard_start(&s->discard);
        return;
    }
    if (status == 0 && !f->leaving && s->scan.truncated)
        read_page(s);
    else
        end(s);
}

static void on_directory(struct walk *w, int status)
{
    struct sweep *s = container_of(w, struct sweep, walk);

    if (status < 0)
        end(s);
    else
        read_page(s);
}

void s3_sweep_bucket(struct s3 *s3, uint64_t bucket)
{
    struct sweep *s = tc_calloc(1, sizeof *s);

    s->s3 = s3;
    s->scan = (struct s3_scan){.s3 = s3, .mode = S3_SCAN_DIRECTORIES, .prefix = s->prefix, .marker = s->after, .max = PAGE, .done = next,
                               .arg = s};
    if (bucket)
        s3_upload_prefix(bucket, s->prefix);
    s3->f->n_ops++;
    s3_uploads_walk(&s->walk, s3->f, false, on_directory);
}

void s3_sweep(struct s3 *s3)
{
    s3_sweep_bucket(s3, 0);
}
