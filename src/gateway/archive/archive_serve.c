/* SPDX-License-Identifier: Apache-2.0 */
/*
 * GET of a directory with ?archive=zip or =tar: all that is in it, sent while it is read. Repeated ?select=NAME parameters
 * restrict the archive to those entries of the directory.
 *
 *   names of a directory ──► each: look it up ──► directory: its names ──► ...
 *                                     ├──► link: where it leads
 *                                     └──► file: open ──► content, as much as it had then
 *
 * What is gone before its turn is left out. A file that gets shorter while it is read is filled up with zeros, one that cannot
 * be read, too; the last file of the archive then tells which. If servers stay away the transfer is broken off.
 */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/log.h"
#include "gateway/archive/archive.h"
#include "gateway/files/ahead.h"
#include "gateway/files/operation.h"

#define NAMES 256                         /* a page */
#define SELECTED_MAX 1000
#define LEVELS_MAX 4096                   /* a path of Linux has half as many names */
#define CENTRAL_MAX ((size_t)64 << 20)    /* of zip's directory: some 600 000 files */
#define CENTRAL_ALL ((size_t)128 << 20)   /* of all zips together */
#define CENTRAL_SMALL ((size_t)1 << 20)   /* a zip below this continues even when that is used up */
#define COMPLAINTS_MAX ((size_t)64 << 10) /* bytes */
#define COMPLAINTS_NAME "NOT-COMPLETE.txt"

struct level {
    uint64_t ino;
    size_t path_len; /* of the directory, with its "/" */
    struct bytes names;
    size_t name;
    uint64_t cookie;
    bool eof;
};

struct packing {
    struct operation op;
    struct archive archive;
    size_t sent; /* of archive.out */
    size_t counted; /* its part of f->zip_bytes */

    uint64_t top; /* the user's own directory */
    struct level *levels;
    size_t n_levels;
    struct bytes at; /* the path of what is being packed, from the archive's root, with its NUL */

    uint64_t ino; /* of the file */
    struct archive_entry link; /* of a symbolic link whose target is being read */
    struct tc_file *file;
    struct ahead ahead;
    bool zeros; /* for the rest of it */
    struct bytes complaints;
    bool selects; /* the names of the first level come from the request */
    bool done, broken;
};

static void next(struct packing *p);

/* ---- the end ---- */

static void close_file(struct packing *p)
{
    if (p->file)
        tc_release(p->op.f->client, TAKE(p->file));
    if (p->ino)
        tc_forget(p->op.f->client, p->ino, 1);
    p->ino = 0;
}

static void pop(struct packing *p)
{
    struct level *l = &p->levels[--p->n_levels];

    tc_forget(p->op.f->client, l->ino, 1);
    bytes_fini(&l->names);
}

static void packing_fini(void *state)
{
    struct packing *p = state;

    close_file(p);
    while (p->n_levels > 0)
        pop(p);
    free(p->levels);
    ahead_fini(&p->ahead);
    archive_fini(&p->archive);
    p->op.f->zip_bytes -= p->counted;
    bytes_fini(&p->at);
    bytes_fini(&p->complaints);
}

static bool packing_cancel(void *state)
{
    return ahead_stop(&((struct packing *)state)->ahead);
}

/* ---- what went wrong ---- */

/* The client sees that the answer has no end. */
static void break_off(struct packing *p, const char *why)
{
    LOG_WARN("gateway", "aborting an archive download", "at=\"%s\" why=\"%s\"", p->at.data, why);
    p->broken = true;
    exchange_go_on(p->op.x);
}

/* Errors of one file alone; any other would come with the next, too. */
static bool is_own_fault(int status)
{
    static const int own[] = {TC_E_IO, TC_E_DAMAGED, TC_E_CHUNK_CORRUPT, TC_E_NODATA, TC_E_NOENT, TC_E_STALE};

    for (size_t i = 0; i < ARRAY_SIZE(own); i++) {
        if (status == -own[i])
            return true;
    }
    return false;
}

static void complain(struct packing *p, const char *what)
{
    if (p->complaints.len > COMPLAINTS_MAX)
        return;
    bytes_add(&p->complaints, p->at.data, p->at.len - 1);
    bytes_add(&p->complaints, what, strlen(what));
}

/* ---- entries ---- */

static void set_path(struct packing *p, size_t keep, const char *name, bool dir)
{
    p->at.len = keep;
    bytes_add(&p->at, name, strlen(name));
    bytes_add(&p->at, "/", dir);
    bytes_add(&p->at, "", 1);
}

static struct archive_entry entry_of(const struct packing *p, const struct attr *a)
{
    return (struct archive_entry){.path = p->at.data, .mode = a->mode, .uid = a->uid, .gid = a->gid, .mtime = a->mtime,
                                  .size = S_ISREG(a->mode) ? a->size : 0};
}

/* A header, or what is behind a file, is there to be sent. */
static void send_out(struct packing *p)
{
    p->op.f->zip_bytes += p->archive.central.len - p->counted;
    p->counted = p->archive.central.len;
    if (p->counted > CENTRAL_MAX)
        break_off(p, "too many files for a zip archive; use tar instead");
    else if (p->counted > CENTRAL_SMALL && p->op.f->zip_bytes > CENTRAL_ALL)
        break_off(p, "too many large zip downloads at once; use tar instead");
    else
        exchange_go_on(p->op.x);
}

static void end_file(struct packing *p)
{
    archive_end(&p->archive);
    close_file(p);
}

static void on_ready(struct ahead *a)
{
    struct packing *p = container_of(a, struct packing, ahead);

    if (p->op.x)
        exchange_go_on(p->op.x);
    else
        operation_free(&p->op);
}

static void on_open(void *arg, int status, const struct tc_entry *entry)
{
    struct packing *p = arg;
    struct archive_entry e;

    if (!operation_resume(&p->op, 0))
        return;
    if (status < 0 && is_own_fault(status)) {
        if (status != -TC_E_NOENT && status != -TC_E_STALE)
            complain(p, ": omitted because it could not be opened\n");
        close_file(p);
        next(p);
        return;
    }
    if (status < 0) {
        break_off(p, tc_error_name(status));
        return;
    }
    e = entry_of(p, &entry->attr);
    archive_begin(&p->archive, &e);
    p->zeros = false;
    ahead_fini(&p->ahead);
    p->ahead = (struct ahead){.f = p->op.f, .file = p->file, .end = e.size, .ready = on_ready};
    if (e.size == 0)
        end_file(p);
    send_out(p);
}

static void on_link(void *arg, int status, const void *data, size_t len)
{
    struct packing *p = arg;
    struct archive_entry e = p->link;
    char *link;

    if (!operation_resume(&p->op, 0))
        return;
    close_file(p);
    if (status < 0 && !is_own_fault(status)) {
        break_off(p, tc_error_name(status));
        return;
    }
    if (status < 0) {
        next(p);
        return;
    }
    e.link = link = tc_asprintf("%.*s", (int)len, (const char *)data);
    archive_begin(&p->archive, &e);
    archive_end(&p->archive);
    free(link);
    send_out(p);
}

static void push(struct packing *p, uint64_t ino)
{
    p->levels = tc_realloc(p->levels, (p->n_levels + 1) * sizeof *p->levels);
    p->levels[p->n_levels++] = (struct level){.ino = ino, .path_len = p->at.len - 1};
}

static void on_entry(void *arg, int status, const struct tc_entry *entry)
{
    struct packing *p = arg;
    struct archive_entry e;

    if (status == 0)
        p->ino = entry->ino;
    if (!operation_resume(&p->op, 0))
        return;
    if (status < 0 && !is_own_fault(status)) {
        break_off(p, tc_error_name(status));
    } else if (p->selects && p->n_levels == 1 && (!p->ino || tc_is_snapshots(p->ino))) {
        complain(p, ": does not exist\n");
        close_file(p);
        next(p);
    } else if (p->ino && S_ISDIR(entry->attr.mode) && p->n_levels < LEVELS_MAX) {
        set_path(p, p->at.len - 1, "", true);
        e = entry_of(p, &entry->attr);
        archive_begin(&p->archive, &e);
        archive_end(&p->archive);
        push(p, p->ino);
        p->ino = 0;
        send_out(p);
    } else if (p->ino && S_ISREG(entry->attr.mode)) {
        p->op.call = tc_open(p->op.f->client, p->ino, TC_OPEN_READ, &p->file, on_open, p);
    } else if (p->ino && S_ISLNK(entry->attr.mode)) {
        p->link = entry_of(p, &entry->attr);
        p->op.call = tc_readlink(p->op.f->client, p->ino, on_link, p);
    } else { /* gone, or a socket, pipe or device */
        if (p->ino && S_ISDIR(entry->attr.mode))
            complain(p, ": omitted because it is nested too deeply\n");
        close_file(p);
        next(p);
    }
}

static void on_names(void *arg, int status, const struct tc_dirent *entries, unsigned n, bool eof)
{
    struct packing *p = arg;
    struct level *l = &p->levels[p->n_levels - 1];
    struct facts dir = {.ino = l->ino};

    l->names.len = l->name = 0;
    for (unsigned i = 0; status == 0 && i < n; i++) {
        const struct tc_dirent *e = &entries[i];
        size_t before = l->names.len;

        l->cookie = e->cookie;
        if (e->entry)
            tc_forget(p->op.f->client, e->ino, 1);
        bytes_add(&l->names, e->name.p, e->name.n);
        bytes_add(&l->names, "", 1);
        if (strcmp(l->names.data + before, ".") == 0 || strcmp(l->names.data + before, "..") == 0 ||
            is_own(&dir, l->names.data + before))
            l->names.len = before;
    }
    l->eof = eof || status < 0;
    if (!operation_resume(&p->op, 0))
        return;
    if (status < 0 && !is_own_fault(status))
        break_off(p, tc_error_name(status));
    else
        next(p);
}

/* The last file, if there is something to be said. */
static void finish(struct packing *p)
{
    if (p->complaints.len > 0) {
        struct archive_entry e = {.mode = S_IFREG | 0644, .size = p->complaints.len, .mtime = env_realtime(p->op.f->env)};

        set_path(p, 0, COMPLAINTS_NAME, false);
        e.path = p->at.data;
        archive_begin(&p->archive, &e);
        archive_copy(&p->archive, p->complaints.data, p->complaints.len);
        archive_end(&p->archive);
    }
    archive_finish(&p->archive);
    p->done = true;
    exchange_go_on(p->op.x);
}

static void next(struct packing *p)
{
    while (p->n_levels > 0) {
        struct level *l = &p->levels[p->n_levels - 1];

        if (l->name < l->names.len) {
            const char *name = l->names.data + l->name;

            l->name += strlen(name) + 1;
            set_path(p, l->path_len, name, false);
            p->op.call = tc_lookup_below(p->op.f->client, p->top, l->ino, name, on_entry, p);
            return;
        }
        if (!l->eof) {
            p->op.call = tc_readdir(p->op.f->client, l->ino, l->cookie, NAMES, true, on_names, p);
            return;
        }
        pop(p);
    }
    finish(p);
}

/* ---- the answer ---- */

/* More of the file's content into @buf. */
static ssize_t send_content(struct packing *p, char *buf, size_t max)
{
    size_t n = (size_t)MIN(max, archive_room(&p->archive));

    if (!p->zeros) {
        ssize_t got = ahead_take(&p->ahead, buf, n);

        if (got < 0 && !is_own_fault((int)got)) {
            LOG_WARN("gateway", "aborting an archive download", "at=\"%s\" error=%s", p->at.data, tc_error_name((int)got));
            return -1;
        }
        if (got == 0)
            return 0;
        if (got < 0)
            complain(p, got == -TC_E_NODATA ? ": was truncated while it was being read; padded with zeros\n"
                                            : ": could not be read completely; padded with zeros\n");
        p->zeros = got < 0;
        n = got < 0 ? n : (size_t)got;
    }
    if (p->zeros)
        memset(buf, 0, n);
    archive_data(&p->archive, buf, n);
    if (p->archive.left == 0)
        end_file(p);
    return (ssize_t)n;
}

static ssize_t on_send(void *op, char *buf, size_t max)
{
    struct packing *p = op;
    struct bytes *out = &p->archive.out;

    for (;;) {
        size_t n = MIN(max, out->len - p->sent);

        if (n > 0) {
            memcpy(buf, out->data + p->sent, n);
            p->sent += n;
            return (ssize_t)n;
        }
        out->len = p->sent = 0;
        if (p->broken)
            return -1;
        if (p->done)
            return EXCHANGE_END;
        if (p->archive.left > 0)
            return send_content(p, buf, max);
        next(p);
        if (p->op.call)
            return 0;
    }
}

/* "photos.zip", also for names that are not ASCII. */
static void add_name(struct packing *p, const char *name, const char *ending)
{
    struct path one = {0};
    char *plain = tc_strdup(name), *href = path_href(&one, name, false), *value;

    for (char *s = plain; *s; s++) {
        if (*s < ' ' || *s > '~' || *s == '"' || *s == '\\' || *s == '%')
            *s = '_';
    }
    value = tc_asprintf("attachment; filename=\"%s.%s\"; filename*=UTF-8''%s.%s", plain, ending, strrchr(href, '/') + 1, ending);
    exchange_add(p->op.x, "Content-Disposition", value);
    free(value);
    free(href);
    free(plain);
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(a, b);
}

/* Makes the selected names, without duplicates, the content of the first level. Returns false if the request has been answered. */
static bool read_selection(struct packing *p, const struct facts *dir)
{
    const char *raw[SELECTED_MAX], *why = NULL;
    unsigned n = exchange_arguments(p->op.x, "select", raw, SELECTED_MAX);
    struct level *l = &p->levels[0];
    char(*names)[PATH_NAME_MAX + 1];

    if (n > SELECTED_MAX) {
        exchange_error(p->op.x, 400, "too_many", "select fewer entries, or download the whole directory",
                       "more than %d entries are selected", SELECTED_MAX);
        return false;
    }
    names = tc_calloc(n, sizeof *names);
    for (unsigned i = 0; i < n && !why; i++) {
        why = path_decode_name(raw[i], names[i]);
        if (!why && is_own(dir, names[i]))
            why = "the name " PATH_OWN " is reserved";
    }
    if (why)
        exchange_error(p->op.x, 400, "bad_name", "select entries of this directory by name, percent-encoded", "invalid selection: %s", why);
    else
        qsort(names, n, sizeof *names, compare_names);
    for (unsigned i = 0; i < n && !why; i++) {
        if (i == 0 || strcmp(names[i], names[i - 1]) != 0)
            bytes_add(&l->names, names[i], strlen(names[i]) + 1);
    }
    l->eof = true;
    free(names);
    return !why;
}

void archive_start(struct files *f, struct exchange *x, struct path *path, const struct facts *dir)
{
    static const struct operation_ops ops = {.exchange = {.read = on_send, .over = operation_over}, .fini = packing_fini,
                                             .cancel = packing_cancel};
    const char *kind = exchange_argument(x, "archive"), *name;
    struct packing *p = operation_new(sizeof *p, &ops, f, x, path);
    bool selects = exchange_has_argument(x, "select"), wraps = path->n > 0 && !selects;

    p->top = dir->top;
    p->selects = selects;
    p->archive.format = archive_format(kind ? kind : "");
    name = path->n ? path->names[path->n - 1] : "files";
    set_path(p, 0, wraps ? name : "", wraps);
    push(p, dir->ino);
    if (!p->archive.format) {
        exchange_error(x, 400, "bad_archive", "use ?archive=zip or ?archive=tar", "unknown archive format");
        return;
    }
    if (selects && !read_selection(p, dir))
        return;
    exchange_add(x, "Content-Type", p->archive.format->type);
    exchange_add(x, "Cache-Control", "no-store");
    add_name(p, name, p->archive.format->name);
    if (wraps) {
        archive_begin(&p->archive, &(struct archive_entry){.path = p->at.data, .mode = dir->mode, .uid = dir->uid, .gid = dir->gid,
                                                           .mtime = dir->mtime});
        archive_end(&p->archive);
    }
    exchange_stream(x, 200, EXCHANGE_ANY);
}
