/* SPDX-License-Identifier: Apache-2.0 */
/*
 * PUT, and the steps that other uploads share with it. The target is checked twice: before the client is told to send the body, and again
 * when all of that is durable.
 */
#include "gateway/upload/upload.h"

#include <inttypes.h>

#include "gateway/http/digest.h"
#include "gateway/http/types.h"

#define DIRTY_MAX (UINT64_C(8) << 20) /* A file is synced after so many bytes, which keeps the memory and the last sync small. */

uint64_t upload_length(const struct exchange *x)
{
    const char *text = exchange_header(x, "Content-Length");

    return text ? strtoull(text, NULL, 10) : 0;
}

int upload_check_size(const struct request *rq, uint64_t size)
{
    if (rq->files->upload_max == 0 || size <= rq->files->upload_max)
        return 0;
    return exchange_error(rq->x, 413, "too_large", "upload a smaller file, or ask an administrator to raise upload_max",
                          "the file exceeds this gateway's upload limit of %" PRIu64 " bytes", rq->files->upload_max);
}

int upload_find_target(struct request *rq, const struct path *path, struct node *out)
{
    struct pathfs_path p;
    int r = files_resolve(rq, path, 0, &p);

    *out = r == 0 ? p.node : (struct node){0};
    if (r < 0 && (r != -TC_E_NOENT || p.depth == 0))
        return r;
    if (r < 0 && pathfs_remaining(&p) - 1 > HOME_CREATE_MAX)
        return -PATHFS_TOO_DEEP;
    return pathfs_check_reachable(pathfs_of(rq->f), r == 0 ? p.node.ino : pathfs_parent(&p)->ino);
}

int upload_check_target(struct exchange *x, const struct node *target)
{
    if (target->ino && !S_ISREG(target->mode))
        return exchange_error(x, 409, S_ISDIR(target->mode) ? "is_directory" : "no_file", "choose another name",
                              "%s with this name already exists",
                              S_ISDIR(target->mode) ? "a directory" : "a symbolic link or a special file");
    return change_check(x, target);
}

struct pathfs_writer *upload_writer(struct fiber *f, const struct pathfs_temp *temp, uint64_t off, uint64_t expected)
{
    return pathfs_writer_open(f, temp->file, (struct pathfs_writer_options){.off = off, .expected = expected, .sync_every = DIRTY_MAX});
}

static int check_conditions(void *x, const struct node *target, struct expected *ret_expect)
{
    *ret_expect = change_expects(x, target);
    return upload_check_target(x, target);
}

int upload_publish(struct request *rq, struct pathfs_temp *temp, const struct path *path, const char *type, struct pathfs_publication *p)
{
    const struct pathfs_how how = {.flags = PATHFS_PARENT, .create_max = HOME_CREATE_MAX};
    char *given = fiber_alloc(rq->f, TYPE_SIZE, NULL);
    struct pathfs_path at;
    int r = home_resolve(rq->f, exchange_user(rq->x), path, how, &at);

    if (r < 0)
        return r;
    p->dir = pathfs_parent(&at);
    p->name = at.name;
    p->user = files_user(rq);
    p->mime_type = type_given(type, at.name, given) ? given : NULL;
    if (!p->check) {
        p->check = check_conditions;
        p->arg = rq->x;
    }
    return pathfs_publish(rq->f, temp, p);
}

/* ---- PUT ---- */

static int read_headers(const struct request *rq, const struct path *path, struct digest *digest, uint64_t *ret_mtime)
{
    struct exchange *x = rq->x;
    const char *mtime = exchange_header(x, "X-OC-Mtime"), *why = digest_start(digest, exchange_header(x, "Repr-Digest"));

    if (path->dir)
        return exchange_error(x, 400, "is_directory", "remove the trailing slash", "the path ends with a slash, so it names a directory");
    if (exchange_header(x, "Content-Range"))
        return exchange_error(x, 400, "part", "send the whole file without Content-Range, or use a resumable upload at /uploads",
                              "partial uploads with Content-Range are not supported");
    if (why)
        return exchange_error(x, 400, "bad_digest", "use the form sha-256=:BASE64:", "invalid Repr-Digest header: %s", why);
    if (mtime && !seconds_parse(mtime, ret_mtime))
        return exchange_error(x, 400, "bad_time", "give the time in seconds since 1970", "invalid X-OC-Mtime header: %s", mtime);
    return upload_check_size(rq, upload_length(x));
}

static int receive(struct request *rq, const struct pathfs_temp *temp, struct digest *digest)
{
    struct pathfs_writer *w = upload_writer(rq->f, temp, 0, upload_length(rq->x));
    const char *data;
    ssize_t n;

    while ((n = request_read(rq, SIZE_MAX, UINT64_MAX, &data)) > 0) {
        int r = upload_check_size(rq, pathfs_writer_end(w) + (size_t)n);

        if (r < 0)
            return r;
        digest_add(digest, data, (size_t)n);
        pathfs_writer_add(w, data, (size_t)n);
        r = pathfs_writer_wait(w);
        if (r < 0)
            return r;
    }
    if (n == 0 && !digest_holds(digest))
        return exchange_error(rq->x, 422, "digest", "upload it again; nothing was changed",
                              "the uploaded data does not match the checksum in Repr-Digest");
    return n < 0 ? (int)n : pathfs_writer_sync(w);
}

int files_upload(struct request *rq, const struct path *path)
{
    uint64_t mtime = 0;
    struct pathfs_publication p = {.mtime = exchange_header(rq->x, "X-OC-Mtime") ? &mtime : NULL};
    struct pathfs_temp *temp;
    struct digest digest;
    struct node target;
    int r = read_headers(rq, path, &digest, &mtime);

    r = r < 0 ? r : admission_wait(rq, ADMISSION_STREAM);
    r = r < 0 ? r : upload_find_target(rq, path, &target);
    r = r < 0 ? r : upload_check_target(rq->x, &target);
    r = r < 0 ? r : pathfs_temp_create(rq->f, upload_length(rq->x), &temp);
    r = r < 0 ? r : receive(rq, temp, &digest);
    r = r < 0 ? r : upload_publish(rq, temp, path, exchange_header(rq->x, "Content-Type"), &p);
    if (r < 0)
        return r;
    if (p.mtime)
        exchange_add(rq->x, "X-OC-Mtime", "accepted");
    exchange_empty(rq->x, p.replaced ? 204 : 201);
    return 0;
}
