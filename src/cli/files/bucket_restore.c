/* SPDX-License-Identifier: Apache-2.0 */
/* Restores a version of a versioned bucket through a mount (bucket.h). */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <uthash.h>

#include "cli/files/bucket.h"
#include "cli/files/trash.h"

#define DIR_FLAGS (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)

/* The trash of one directory, which is read once however many of its subdirectories are missing. */
struct deleted_dirs {
    uint64_t ino;
    struct trash_entries entries; /* by name */
    UT_hash_handle hh;
};

/* ---- missing directories ---- */

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct trash_entry *)a)->path, ((const struct trash_entry *)b)->path);
}

static const struct trash_entries *trash_of(struct bucket_restore *b, int dir, uint64_t ino)
{
    struct deleted_dirs *d;

    HASH_FIND(hh, b->deleted, &ino, sizeof(ino), d);
    if (!d) {
        d = tc_calloc(1, sizeof(*d));
        d->ino = ino;
        (void)trash_read(dir, (struct trash_list_req){.here = true}, &d->entries); /* What cannot be read is created. */
        if (d->entries.n)
            qsort(d->entries.items, d->entries.n, sizeof(*d->entries.items), by_name);
        HASH_ADD(hh, b->deleted, ino, sizeof(d->ino), d);
    }
    return &d->entries;
}

/* Restores the directory that was called @name at b->time, with its permissions and settings but without its files. */
static bool dir_undelete(struct bucket_restore *b, int parent, const char *name)
{
    struct stat st;
    const struct trash_entries *l = fstat(parent, &st) == 0 ? trash_of(b, parent, st.st_ino) : &(struct trash_entries){0};
    const size_t first = LOWER_BOUND(k, (uint32_t)l->n, strcmp(l->items[k].path, name) < 0);
    const struct trash_entry *then = NULL;
    struct trash_req req = {.op = TRASH_RESTORE, .name = wire_str_of(name), .since = UINT64_MAX};
    struct trash_res res = {.more = true};
    int r = 0;

    for (size_t i = first; i < l->n && strcmp(l->items[i].path, name) == 0; i++) {
        const struct trash_entry *e = &l->items[i];

        if (S_ISDIR(e->mode) && !e->whole && e->removed >= b->time && (!then || e->removed < then->removed))
            then = e;
    }
    if (!then || then->btime > b->time + NS_PER_S) /* An upload is dated just before it creates its directories. */
        return false;
    req.dir = then->dir;
    req.id = then->id;
    while (r == 0 && res.more)
        r = trash_ask_change(parent, &req, &res);
    return r == 0;
}

/* A new directory gets the permissions of its parent and, if root creates it, also the owner. Returns -1 with errno set on failure. */
static int dir_create(int parent, const char *name)
{
    struct stat above, made;
    int fd;

    if (fstat(parent, &above) < 0 || mkdirat(parent, name, 0700) < 0)
        return errno == EEXIST ? openat(parent, name, DIR_FLAGS) : -1;
    fd = openat(parent, name, DIR_FLAGS);
    if (fd < 0 || fstat(fd, &made) < 0 || made.st_uid != geteuid())
        return fd;
    if ((geteuid() == 0 && fchown(fd, above.st_uid, above.st_gid) < 0) || fchmod(fd, (above.st_mode & 03777) | S_IRWXU) < 0)
        close_fd(&fd);
    return fd;
}

/* ---- requests ---- */

static int restore_in(struct bucket_restore *b, int dir, const char *name)
{
    struct versioning_req req = {.has_ctx = true, .op = VERSIONING_RESTORE, .key = wire_str_of(b->key), .name = wire_str_of(name),
                                 .id = b->id};
    struct stat st;

    if (fstat(b->top, &st) < 0)
        return 1;
    req.bucket = st.st_ino;
    (void)ioctl(dir, TERCET_IOC_CLONES); /* If that fails, so does the restore. */
    return mount_request_from(dir, b->top, MSG_VERSIONING, &req, &b->res);
}

/* The length of a key limits the depth. A restore that fails deletes the directories that it has added. */
static int restore_below(struct bucket_restore *b, int dir, const char *rest)
{
    const char *slash = strchr(rest, '/');
    bool added = false;
    char *name;
    int next, r, err;

    if (!slash)
        return restore_in(b, dir, rest);
    name = tc_asprintf("%.*s", (int)(slash - rest), rest);
    next = openat(dir, name, DIR_FLAGS);
    if (next < 0 && errno == ENOENT) {
        added = true;
        next = dir_undelete(b, dir, name) ? openat(dir, name, DIR_FLAGS) : dir_create(dir, name);
    }
    r = next < 0 ? 1 : restore_below(b, next, slash + 1);
    err = errno;
    close_fd(&next);
    if (r != 0 && added)
        (void)unlinkat(dir, name, AT_REMOVEDIR);
    free(name);
    errno = err;
    return r;
}

int bucket_restore(struct bucket_restore *b)
{
    return restore_below(b, b->from, b->rest);
}

void bucket_restore_fini(struct bucket_restore *b)
{
    struct deleted_dirs *d = b->deleted;

    HASH_CLEAR(hh, b->deleted);
    for (struct deleted_dirs *next; d; d = next) {
        next = d->hh.next;
        trash_entries_free(&d->entries);
        free(d);
    }
}

const char *bucket_restore_refusal(int r, enum failure *ret_code)
{
    switch (r) {
    case -TC_E_NODATA:
        *ret_code = geteuid() ? FAIL_PERMISSION : FAIL_NOT_FOUND;
        return geteuid() ? "that version has just been deleted, or it belongs to another user and only root can restore it"
                         : "that version has just been deleted";
    case -TC_E_OPNOTSUPP:
        *ret_code = FAIL_LIMIT;
        return "that version cannot be cloned; copy it through S3 instead";
    case -TC_E_MLINK:
        *ret_code = FAIL_REFUSED;
        return "the current file has other hard links; rename it and try again";
    case -TC_E_ISDIR:
        *ret_code = FAIL_EXISTS;
        return "what has that name is not a regular file; rename it and try again";
    case -TC_E_CHANGED:
    case -TC_E_NOENT:
        *ret_code = FAIL_AGAIN;
        return "its directory was deleted during the restore; try again";
    default:
        return NULL;
    }
}

int bucket_keep(int dir, const char *name)
{
    struct versioning_req req = {.has_ctx = true, .op = VERSIONING_KEEP, .key = wire_str_of(name), .name = wire_str_of(name)};
    int fd = openat(dir, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC), r = 1;
    struct stat st;

    if (fd >= 0 && fstat(fd, &st) == 0) {
        req.bucket = st.st_ino;
        r = mount_request(fd, MSG_VERSIONING, &req, &(struct versioning_res){0});
    }
    close_fd(&fd);
    return r;
}
