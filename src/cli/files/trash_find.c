/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the trash (deleted files that are still retained) through a mount, for `tercet trash` and `tercet versions` (trash.h). It lists the
 * deleted entries of a live or deleted directory page by page, and finds those that had a given path, even if directories on that path were
 * deleted or created again. It also has the helpers that send any trash request, including changes, and that explain a refusal.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/files/dir_access.h"
#include "cli/files/trash.h"
#include "cli/files/version_copy.h"
#include "cli/user_name.h"

#define PAGE 96u /* entries that are asked for at once; fewer if their names are long */
#define NOT_OPENED 2 /* beside the results of mount_request(): the directory cannot be opened, or is not on a Tercet mount */

/* ---- requests ---- */

int trash_ask_list(int fd, struct trash_list_req *req, struct trash_list_res *res)
{
    int r;

    req->has_ctx = true;
    req->max = req->max ? req->max : PAGE;
    while ((r = mount_request(fd, MSG_TRASH_LIST, req, res)) == -E2BIG && req->max > 1)
        req->max /= 2;
    return r;
}

int trash_ask_change(int fd, struct trash_req *req, struct trash_res *res)
{
    req->has_ctx = true;
    return mount_request(fd, MSG_TRASH, req, res);
}

int trash_refused(const struct trash *t, const char *path, int r)
{
    if (r == -TC_E_VERSION)
        return cli_fail(t->cli, FAIL_TOO_OLD,
                        "a metadata server runs a version that has no trash, or is down; see tercet status. Nothing was changed");
    if (r != -TC_E_PERM)
        return mount_report_error(t->cli, "the trash", path, r);
    return cli_fail(t->cli, FAIL_PERMISSION, "%s: only its owner and root manage the trash of a directory; other users need write "
                    "permission there, and can use only their own files", cli_quote(path));
}

/* ---- entries ---- */

static void set_deleter(struct trash_entry *e, const struct trash_item *it)
{
    e->has_uid = it->has_deleter && it->deleter.user.n == 0;
    e->uid = it->deleter.uid;
    if (it->deleter.user.n) {
        e->user = tc_asprintf("%.*s", (int)it->deleter.user.n, it->deleter.user.p);
        e->by = tc_asprintf("%s (gateway)", e->user);
    } else if (e->has_uid && *e->client) {
        e->by = tc_asprintf("%s@%s", user_name(e->uid), e->client);
    } else {
        e->by = tc_strdup(e->has_uid ? user_name(e->uid) : e->client);
    }
}

static void entries_add(struct trash_entries *l, const struct trash_item *it, int fd)
{
    l->items = array_grow(l->items, l->n, sizeof *l->items);
    l->items[l->n++] = (struct trash_entry){
        .dir = it->dir, .id = it->id, .ino = it->ino, .removed = it->removed, .until = it->until, .files = it->files,
        .btime = it->btime, .superseded = it->superseded, .version_time = it->version_time, .hot_journal = it->hot_journal,
        .owner = it->uid, .group = it->gid, .acl_hash = it->acl_hash, .entered = it->entered, .lost_from = it->lost_from,
        .bytes = it->bytes, .mode = it->mode, .whole = it->whole, .replaced = it->replaced, .fd = fd,
        .was_hidden = it->was_hidden && S_ISDIR(it->mode), .is_marked = it->was_hidden, .mtime = it->mtime,
        .path = tc_asprintf("%.*s%s%.*s", (int)it->path.n, it->path.n ? it->path.p : "", it->path.n ? "/" : "",
                            (int)it->name.n, it->name.p),
        .client = tc_asprintf("%.*s", (int)it->by.n, it->by.n ? it->by.p : "")};
    set_deleter(&l->items[l->n - 1], it);
}

void trash_entry_free(struct trash_entry *e)
{
    free(e->path);
    free(e->by);
    free(e->client);
    free(e->user);
}

void trash_entries_free(struct trash_entries *l)
{
    for (size_t i = 0; i < l->n; i++)
        trash_entry_free(&l->items[i]);
    free(l->items);
    *l = (struct trash_entries){0};
}

int trash_newest_first(const void *a, const void *b)
{
    const struct trash_entry *x = a, *y = b;

    if (x->removed != y->removed)
        return x->removed < y->removed ? 1 : -1;
    return (x->id < y->id) - (x->id > y->id);
}

uint64_t trash_last_superseded(const struct trash_entry *entries, size_t n)
{
    uint64_t last = 0;

    for (size_t i = 0; i < n; i++)
        last = MAX(last, entries[i].superseded);
    return last;
}

bool trash_would_expose(const struct trash_entry *dir, int fd)
{
    const struct dir_access was = {.mode = dir->mode, .uid = dir->owner, .gid = dir->group, .acl_hash = dir->acl_hash};
    char path[FD_PATH_MAX];

    return dir->was_hidden || (fd >= 0 && dir_admits_more(&was, fd_path(fd, path)));
}

int trash_read(int fd, struct trash_list_req req, struct trash_entries *ret)
{
    struct trash_list_res res;

    do {
        int r = trash_ask_list(fd, &req, &res);

        if (r)
            return r;
        for (uint32_t i = 0; i < res.items.n; i++)
            entries_add(ret, &res.items.items[i], fd);
        req.after = res.after;
        req.after_id = res.after_id;
        ret->keep = res.keep;
        ret->withheld += res.withheld;
    } while (!res.eof);
    return 0;
}

int trash_read_deleted(const struct trash_entry *dir, const char *name, struct trash_entries *ret)
{
    struct trash_list_req req = {.dir = dir->ino, .here = true, .name = wire_str_of(name ? name : "")};
    size_t first = ret->n;
    bool dismantled;
    int r;

    req.inside = dir->whole;
    r = req.inside ? trash_read(dir->fd, req, ret) : 0;
    dismantled = r == -TC_E_CHANGED; /* Its entries have become items with the time of the tree's deletion. */
    req.inside = false;
    if (r == 0 || dismantled)
        r = trash_read(dir->fd, req, ret);
    for (size_t i = first; i < ret->n; i++) {
        ret->items[i].in_deleted = true;
        ret->items[i].before_tree = dir->whole && ret->items[i].id && (!dismantled || ret->items[i].removed < dir->removed);
    }
    return r;
}

/* ---- paths ---- */

/* Sets path, name and missing. Symbolic links are resolved in the part that exists. Returns 0 or an errno. */
static int path_resolve(const char *given, struct trash_found *f)
{
    char *head = tc_strdup(given), *real = NULL;
    size_t end = strlen(head), cut;
    int err = end ? ENOENT : EINVAL;
    struct stat st;

    while (end > 1 && head[end - 1] == '/')
        head[--end] = '\0';
    if (lstat(given, &st) == 0 && S_ISDIR(st.st_mode)) { /* it may be called "." */
        f->path = realpath(given, NULL);
        f->missing = 1;
        err = f->path ? 0 : errno;
    }
    for (cut = end; !f->path && (err == ENOENT || err == ENOTDIR) && cut > 0; f->missing++) {
        char *above;

        while (cut > 0 && head[cut - 1] == '/')
            cut--;
        while (cut > 0 && head[cut - 1] != '/')
            cut--;
        above = tc_asprintf("%.*s.", (int)cut, head);
        real = realpath(above, NULL);
        err = real ? 0 : errno;
        if (real)
            f->path = tc_asprintf("%s/%s", strcmp(real, "/") == 0 ? "" : real, head + cut);
        free(real);
        free(above);
    }
    free(head);
    f->name = f->path ? strrchr(f->path, '/') + 1 : NULL;
    return f->path ? 0 : err ? err : ENOENT;
}

/* Replaces @level, the entries that had the path of a directory, by its entries called @name. @fd is the live directory, or -1. */
static int descend(int fd, const char *name, struct trash_entries *level)
{
    struct trash_entries next = {.keep = level->keep};
    int r = fd < 0 ? 0 : trash_read(fd, (struct trash_list_req){.here = true, .name = wire_str_of(name)}, &next);
    int err = errno;
    uint64_t keep = next.keep;

    for (size_t i = 0; i < level->n; i++) {
        const size_t first = next.n;

        if (S_ISDIR(level->items[i].mode) && trash_read_deleted(&level->items[i], name, &next) == -TC_E_PERM)
            next.withheld++;
        for (size_t k = first; k < next.n; k++)
            next.items[k].was_hidden = next.items[k].was_hidden || trash_would_expose(&level->items[i], fd);
    }
    next.keep = keep;
    trash_entries_free(level);
    *level = next;
    errno = err;
    return r;
}

/* Follows the path from its component number @first. Only an error of the deepest existing directory, number @last, counts. */
static int follow(struct trash_found *f, unsigned first, unsigned last)
{
    char *names = tc_strdup(f->path), *rest = NULL;
    unsigned i = 0;
    int status = 0;

    for (char *name = strtok_r(names, "/", &rest); name && status == 0; name = strtok_r(NULL, "/", &rest), i++) {
        char *dir = tc_asprintf("%.*s", (int)MAX(name - names - 1, 1), f->path);
        int fd = i < first || i > last ? -1 : open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC), r;

        if (fd >= 0 && !mount_has_fd(fd)) {
            close_fd(&fd);
            trash_entries_free(&f->entries);
        }
        if (fd >= 0) {
            f->fds = tc_realloc(f->fds, (f->n_fds + 1) * sizeof(*f->fds));
            f->fds[f->n_fds++] = fd;
        }
        r = descend(fd, name, &f->entries);
        if (i == last && fd < 0)
            status = NOT_OPENED;
        else if (i == last && r)
            status = r;
        free(dir);
    }
    free(names);
    return status;
}

int trash_find(struct trash *t, const char *path, struct trash_found *ret)
{
    unsigned depth = 0, last;
    struct stat st;
    bool is_dir;
    char *above;
    int r;

    *ret = (struct trash_found){0};
    r = path_resolve(path, ret);
    if (r) {
        errno = r;
        return mount_report_error(t->cli, "the trash", path, r == EINVAL ? -TC_E_NOENT : 1);
    }
    for (const char *p = ret->path; *p; p++)
        depth += *p == '/' && p[1] != '/';
    last = depth - ret->missing;
    is_dir = lstat(ret->path, &st) == 0 && S_ISDIR(st.st_mode);
    r = is_dir ? 0 : follow(ret, last, last);
    if (r == 0 && ret->entries.n == 0) /* one of its ancestors may have been deleted and created again */
        r = follow(ret, 0, last);
    if (ret->entries.n)
        qsort(ret->entries.items, ret->entries.n, sizeof(*ret->entries.items), trash_newest_first);
    if (r == 0 || is_dir) /* an existing directory has a trash of its own, whatever its parent allows */
        return 0;
    above = tc_strdup(ret->path);
    for (unsigned i = 0; i < ret->missing; i++)
        *strrchr(above, '/') = '\0';
    if (r != NOT_OPENED)
        (void)trash_refused(t, *above ? above : "/", r);
    else if ((r = mount_dir_open(t->cli, *above ? above : "/", NULL)) >= 0) /* it prints the reason */
        (void)close(r);
    free(above);
    return CLI_FAILED;
}

void trash_found_free(struct trash_found *found)
{
    trash_entries_free(&found->entries);
    for (size_t i = 0; i < found->n_fds; i++)
        (void)close(found->fds[i]);
    free(found->fds);
    free(found->path);
}
