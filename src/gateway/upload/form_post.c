/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves POST of a multipart form to a directory. Each part that is a file is streamed to a temporary file and then renamed into the
 * directory, one after the other; other fields are ignored. A file name may be a relative path, whose missing directories are created. The
 * response lists the files. An error stops the upload, and the response then names the failed file and lists those that are done.
 */
#include <string.h>

#include "common/base/json_any.h"
#include "gateway/http/form.h"
#include "gateway/upload/upload.h"

#define FILES_MAX 10000 /* of one form, because the response lists them */
#define PIECE (64u << 10)

struct post {
    struct request *rq;
    const struct path *dir;
    json_t *done;
    bool complete;
    struct form form;
    char piece[PIECE]; /* a copy, because one piece of the body can span several files */

    /* The file that is being written, if @writer is set. */
    size_t mark;
    struct path *path;
    struct pathfs_temp *temp;
    struct pathfs_writer *writer;
};

static void describe_errors(const struct post *p, const struct path *file)
{
    exchange_about(p->rq->x, json_pack("{s:o, s:O}", "file", file && file->n ? files_path_json(file) : json_null(), "done", p->done));
}

static int begin_file(struct post *p)
{
    struct request *rq = p->rq;
    const char *why;
    bool valid;
    int r;

    p->mark = fiber_mark(rq->f);
    p->path = files_own_path(rq->f, path_copy(p->dir));
    valid = path_extend(p->path, p->form.filename, &why);
    describe_errors(p, p->path);
    if (!valid)
        return exchange_error(rq->x, 400, "bad_name", "choose another name", "invalid file name in the form: %s", why);
    if (json_array_size(p->done) == FILES_MAX)
        return exchange_error(rq->x, 413, "too_many", "send the rest in another form", "a form can contain at most %d files", FILES_MAX);
    r = pathfs_temp_create(rq->f, json_array_size(p->done) == 0 ? upload_length(rq->x) : 0, &p->temp);
    if (r == 0)
        p->writer = upload_writer(rq->f, p->temp, 0, upload_length(rq->x));
    return r;
}

static int end_file(struct post *p)
{
    struct fiber *f = p->rq->f;
    struct pathfs_publication publication = {0};
    const char *text = fiber_own(f, path_text(p->path)), *href = fiber_own(f, path_href(p->path, NULL, false));
    int r = pathfs_writer_sync(p->writer);

    r = r < 0 ? r : upload_publish(p->rq, p->temp, p->path, p->form.type, &publication);
    if (r < 0)
        return r;
    json_array_append_new(p->done, json_pack("{s:o, s:o, s:s, s:I, s:b}", "id", json_name(text + 1), "name",
                                             json_name(p->path->names[p->path->n - 1]), "href", href, "size",
                                             (json_int_t)pathfs_writer_end(p->writer), "new", !publication.replaced));
    describe_errors(p, NULL);
    p->writer = NULL;
    fiber_release(f, p->mark);
    return 0;
}

static int write_data(struct post *p, const char *data, size_t len)
{
    int r = upload_check_size(p->rq, pathfs_writer_end(p->writer) + len);

    if (r == 0)
        pathfs_writer_add(p->writer, data, len);
    return r < 0 ? r : pathfs_writer_wait(p->writer);
}

static int parse_piece(struct post *p, size_t left)
{
    const char *at = p->piece, *data = NULL;
    size_t len = 0;
    int r = 0;

    while (r == 0 && left > 0) {
        enum form_event e = form_next(&p->form, &at, &left, &data, &len);

        p->complete = p->complete || e == FORM_END;
        if (e == FORM_BAD)
            r = exchange_error(p->rq->x, 400, "bad_form", "send valid multipart/form-data, as browsers and curl -F do", "%s", p->form.why);
        else if (e == FORM_PART && p->form.is_file && p->form.filename[0]) /* A field that was left empty has no file name. */
            r = begin_file(p);
        else if (e == FORM_DATA && p->writer)
            r = write_data(p, data, len);
        else if (e == FORM_PART_END && p->writer)
            r = end_file(p);
    }
    return r;
}

int files_upload_form(struct request *rq, const struct path *dir, bool single)
{
    struct post *p;
    struct node found;
    const char *data;
    int r = admission_wait(rq, ADMISSION_STREAM + PIECE);

    if (r < 0)
        return r;
    p = fiber_alloc(rq->f, sizeof *p, NULL);
    p->rq = rq;
    p->dir = dir;
    p->done = request_own_json(rq, json_array());
    describe_errors(p, NULL);
    if (!form_start(&p->form, exchange_header(rq->x, "Content-Type")))
        return exchange_error(rq->x, 415, "no_form", "send multipart/form-data as curl -F file=@NAME does, or PUT the file",
                              "the request body is not a multipart form");
    r = upload_find_target(rq, dir, &found);
    if (r == 0 && found.ino && !S_ISDIR(found.mode))
        r = -TC_E_NOTDIR;
    while (r == 0 && (r = (int)request_read(rq, PIECE, UINT64_MAX, &data)) > 0) {
        memcpy(p->piece, data, (size_t)r);
        r = parse_piece(p, (size_t)r);
    }
    if (r < 0 || !p->complete)
        return r < 0 ? r : exchange_error(rq->x, 400, "bad_form", "send the complete form", "the form is truncated");
    if (json_array_size(p->done) == 0)
        return exchange_error(rq->x, 400, "no_file", "attach a file, as curl -F file=@NAME does", "the form contains no file");
    exchange_json(rq->x, 201, json_incref(single && json_array_size(p->done) == 1 ? json_array_get(p->done, 0) : p->done));
    return 0;
}
