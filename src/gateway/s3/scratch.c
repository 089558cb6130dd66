/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Failed uploads and the parts of multipart uploads are of no use to anybody, so their directories retain nothing in the trash.
 * No request waits for this.
 */
#include "gateway/s3/multipart.h"

static char own_dir[] = PATH_OWN, uploads_dir[] = "upload", multipart_dir[] = S3_UPLOADS_DIR;
static char *const scratch_dirs[][2] = {{own_dir, uploads_dir}, {own_dir, multipart_dir}};

struct scratch {
    struct s3 *s3;
    struct walk walk;
};

static void on_set(void *arg, int status, const void *data TC_UNUSED, size_t len TC_UNUSED)
{
    struct scratch *s = arg;

    if (failure_is_temporary(status) && status != -TC_E_LIMIT)
        s->s3->scratch_ready = false;
    walk_drop(&s->walk);
    s->s3->f->n_ops--;
    free(s);
}

static void on_directory(struct walk *w, int status)
{
    struct scratch *s = container_of(w, struct scratch, walk);
    struct trash_req req = {.op = TRASH_KEEP, .dir = w->facts.ino};

    if (status < 0)
        on_set(s, status, NULL, 0);
    else
        (void)tc_trash(w->f->client, &req, on_set, s);
}

void s3_scratch_prepare(struct s3 *s3)
{
    if (s3->scratch_ready || tc_client_level(s3->f->client) < LEVEL_TRASH) /* setting a retention would raise the level */
        return;
    s3->scratch_ready = true;
    for (size_t i = 0; i < ARRAY_SIZE(scratch_dirs); i++) {
        struct scratch *s = tc_calloc(1, sizeof *s);

        s->s3 = s3;
        s->walk = (struct walk){.f = s3->f, .names = scratch_dirs[i], .n = 2, .make = true, .own_mode = 0700, .done = on_directory};
        s3->f->n_ops++;
        walk_start(&s->walk, NULL);
    }
}
