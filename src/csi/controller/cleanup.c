/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The controller's background job: deletes the entries of deleted/, and those of creating/ that no call is using (see tree.h). Each entry
 * is the last thing to go, so an interrupted run leaves the rest to the next one. It also limits the trash of the other volumes.
 *
 * A volume is deleted file by file, which leaves it in the trash as one tree that uses no quota slot and expires like anything else there.
 * For that tree to equal the volume, what its pods deleted earlier must go first. The name of the entry records the progress, because a
 * rename works on full disks and succeeds for only one controller. With ENTRY for ID~RANDOM or ID~RANDOM~NAMESPACE~CLAIM:
 *
 *     intact+ENTRY ──count N files, empty the trash──► N+ENTRY ──delete the content──► ENTRY if the trash has N files ──► rmdir
 *                                                                                      ENTRY+inexact otherwise
 *
 * Controllers of 0.3.0 ignore the first two forms, and their own entries start in the last.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/host/tree_walk.h"
#include "common/wire/schema.h"
#include "csi/controller/command.h"
#include "csi/controller/handlers.h"
#include "csi/controller/survey.h"
#include "csi/controller/trash.h"
#include "csi/controller/tree.h"
#include "csi/ids.h"
#include "csi/ownership.h"
#include "namespace/journal_rule.h"

#define ENTRY_INEXACT "+inexact"
/* A file that seems older than this has outlived TRASH_SCRATCH_NS, even if the clocks differ a little. */
#define YOUNG_S 5

/* A pod chose the content of a volume and may still be changing it, so every walk here streams. Returns false with errno set. */
static bool stream_begin(struct tree_walk *w, int parent, const char *name)
{
    int r;

    *w = (struct tree_walk){.streams = true};
    r = walk_begin(w, openat(parent, name, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC), name);
    errno = -r;
    return r == 0;
}

/* The listing includes the snapshots of ancestors, which cannot be deleted from here. */
static void delete_own_snapshots(int dir)
{
    struct tree_walk w;
    struct walk_entry e;

    if (!stream_begin(&w, dir, ".snapshots"))
        return;
    while (walk_next(&w, &e))
        (void)unlinkat(walk_here(&w)->fd[LIVE], e.name, AT_REMOVEDIR);
    walk_fini(&w);
}

/*
 * A restore leaves out an SQLite journal that was deleted before its database (PROTOCOL 14.4), whose own name may end like a journal's.
 * Returns the number of such suffixes, which is the pass that deletes @name.
 */
static unsigned journal_suffixes(const char *name)
{
    struct journal_name rest = journal_name_parse(wire_str_of(name), S_IFREG);
    unsigned n = 0;

    for (; rest.kind != JOURNAL_NONE; n++)
        rest = journal_name_parse(rest.database, S_IFREG);
    return n;
}

/* The marks of a directory count the passes over it. This bit says that it needs another. */
#define AGAIN (UINT64_C(1) << 63)

/* Deletes the directory that the walk is in. Returns 0 or an errno. */
static int delete_emptied(const struct tree_walk *w, int parent)
{
    const struct walk_level *l = walk_here(w);

    if (unlinkat(parent, l->name, AT_REMOVEDIR) == 0)
        return 0;
    delete_own_snapshots(l->fd[LIVE]);
    return unlinkat(parent, l->name, AT_REMOVEDIR) == 0 || errno == ENOENT ? 0 : errno;
}

/* Deletes a file, or enters a directory. One that is too deep is moved to the top, and deleted from there. Returns 0 or an errno. */
static int delete_or_enter(struct tree_walk *w, const char *name)
{
    const int parent = walk_here(w)->fd[LIVE];
    int error = unlinkat(parent, name, 0) == 0 ? 0 : errno;

    if (error == EISDIR)
        error = -walk_descend(w, name);
    if (error == ELOOP) {
        char *unique = tree_unique("deep");

        error = renameat2(parent, name, w->levels[0].fd[LIVE], unique, RENAME_NOREPLACE) == 0 ? 0 : errno;
        w->levels[0].marks |= error ? 0 : AGAIN;
        free(unique);
    }
    return error == ENOENT ? 0 : error;
}

/* Empties the top of the walk. After a failure it continues with the other entries. Returns 0, or the errno for one that remains there. */
static int delete_content(struct tree_walk *w)
{
    int error = 0;

    for (;;) {
        struct walk_level *l = walk_here(w);
        struct walk_entry e;
        int failure = 0;

        if (walk_next(w, &e)) {
            if (journal_suffixes(e.name) > (l->marks & ~AGAIN))
                l->marks |= AGAIN;
            else
                failure = delete_or_enter(w, e.name);
        } else if (l->marks & AGAIN) {
            l->marks = (l->marks & ~AGAIN) + 1;
            error = w->depth == 1 ? 0 : error;
            walk_rewind(w);
        } else if (w->depth == 1) {
            return error;
        } else {
            failure = delete_emptied(w, l[-1].fd[LIVE]);
            if (walk_leave(w) < 0)
                return ESTALE;
        }
        error = failure && w->depth == 1 ? failure : error;
    }
}

/* Returns whether @path is gone. Otherwise errno is that of the final rmdir. */
static bool delete_tree(struct call *call, const char *path)
{
    struct tree_walk w;
    int error;

    if (unlink(path) == 0 || errno == ENOENT)
        return true;
    if (errno != EISDIR || !stream_begin(&w, AT_FDCWD, path))
        return errno == ENOENT;
    (void)delete_content(&w);
    /* Only 1000 directories can have a retention of their own, and one in the trash would still count. */
    (void)TERCET(call, "trash", "keep", path, "inherit");
    error = w.depth ? delete_emptied(&w, AT_FDCWD) : ESTALE;
    walk_fini(&w);
    errno = error;
    return !error;
}

/* Deletes volumes/@id if it has neither data nor snapshots. Its lock keeps this from interfering with the creation of a namesake. */
static int delete_record(struct call *call, const char *id)
{
    char *dir = tc_asprintf("volumes/%s", id);
    int r = tree_has_volume(call, id);

    if (r == 0 && (r = tree_lock(call, id, F_WRLCK)) == 0) {
        if (rmdir(dir) < 0 && errno != ENOENT && errno != ENOTEMPTY)
            r = tree_failed(call, "delete", dir);
        (void)tree_try_lock(id, F_UNLCK);
    }
    free(dir);
    return MIN(r, 0);
}

static void delete_entry(struct call *call, const char *id, const char *path)
{
    struct snapshot s = {0};
    bool link = snapshot_read_link(path, &s);

    if (!link && errno != EINVAL && errno != ENOENT)
        (void)tree_failed(call, "examine", path);
    else if (link && rmdir(s.path) < 0 && errno != ENOENT)
        (void)tree_failed(call, "delete", s.path);
    else if (delete_record(call, id) == 0 && !delete_tree(call, path))
        (void)tree_failed(call, "delete", path);
    free(s.volume);
    free(s.path);
}

/* An unfinished volume skips the trash, because each attempt to copy a source would leave another copy there. */
static void take_over_entry(struct call *call, const char *id, const char *path)
{
    char *to = tc_asprintf("deleted%s", strchr(path, '/'));
    struct stat st;

    if (tree_try_lock(id, F_WRLCK)) {
        if (rename(path, to) < 0 && errno != ENOENT)
            (void)tree_failed(call, "rename", path);
        (void)tree_try_lock(id, F_UNLCK);
    }
    if (lstat(to, &st) == 0 && S_ISDIR(st.st_mode))
        (void)TERCET(call, "trash", "keep", to, "off");
    free(to);
}

/* The next two perform a step of the diagram for @entry, which is at @path. They return its next path, or NULL after failing the call. */
static char *prepare_volume(struct call *call, const char *path, const char *entry)
{
    const struct survey found = survey_tree(path); /* This also makes other mounts commit their deletions. */

    if (trash_trim(call, path, (struct trash_amount){0}) < 0)
        return NULL;
    if (found.newest_empty > time(NULL) - YOUNG_S) /* The trash would not keep that file yet. */
        (void)usleep(TRASH_SCRATCH_NS / 1000);
    return tc_asprintf("deleted/%" PRIu64 "+%s", found.partial ? UINT64_MAX : found.files, entry);
}

static char *empty_volume(struct call *call, const char *path, const char *entry)
{
    uint64_t files = strtoull(path + strlen("deleted/"), NULL, 10);
    struct tree_walk w;
    const int error = stream_begin(&w, AT_FDCWD, path) ? delete_content(&w) : errno;
    struct trash_amount kept = {0};

    walk_fini(&w);
    errno = error;
    if ((error ? tree_failed(call, "empty", path) : trash_measure(call, path, &kept)) < 0)
        return NULL;
    return tc_asprintf("deleted/%s%s", entry, kept.files == files ? "" : ENTRY_INEXACT);
}

/* Renames @path to @next, unless that is NULL, and takes over both strings. Returns @next, or NULL after a failure. */
static char *advance(struct call *call, char *path, char *next)
{
    if (next && tree_commit(call, path, next) < 0)
        free(TAKE(next));
    free(path);
    return next;
}

/* Returns the volume ID at the start of @entry, or NULL if the driver has not made that name. */
static char *id_of_entry(const char *entry)
{
    char *id = tc_asprintf("%.*s", (int)strcspn(entry, "~"), entry);

    if (!id_is_valid(id) || !strchr(entry, '~'))
        free(TAKE(id));
    return id;
}

/* The lock only keeps controllers from repeating each other's work. */
static void visit_deleted(struct call *call, const char *name)
{
    size_t digits = strspn(name, "0123456789");
    bool intact = strncmp(name, ENTRY_INTACT, strlen(ENTRY_INTACT)) == 0, counted = digits && name[digits] == '+';
    const char *entry = intact || counted ? name + strcspn(name, "+") + 1 : name;
    char *id = id_of_entry(entry), *path = tc_asprintf("deleted/%s", name);

    if (id && tree_try_lock(entry, F_WRLCK)) {
        if (ownership_unfence_deleted(call, path) < 0)
            free(TAKE(path));
        if (path && intact)
            path = advance(call, path, prepare_volume(call, path, entry));
        if (path && entry != name)
            path = advance(call, path, empty_volume(call, path, entry));
        if (path)
            delete_entry(call, id, path);
        (void)tree_try_lock(entry, F_UNLCK);
    } else if (id && errno != EAGAIN) {
        (void)tree_failed(call, "lock", path);
    }
    free(path);
    free(id);
}

static void visit_creating(struct call *call, const char *name)
{
    char *id = id_of_entry(name), *path = tc_asprintf("creating/%s", name);

    if (id)
        take_over_entry(call, id, path);
    free(path);
    free(id);
}

static void for_each_entry(struct call *call, const char *parent, void (*visit)(struct call *call, const char *name))
{
    struct tree_walk w;
    struct walk_entry e;

    if (!stream_begin(&w, AT_FDCWD, parent)) {
        (void)tree_failed(call, "list", parent);
        return;
    }
    while (walk_next(&w, &e))
        visit(call, e.name);
    walk_fini(&w);
}

int controller_clean_up(struct call *call)
{
    if (tree_enter(call, true) < 0)
        return -1;
    (void)trash_default_off(call);
    for_each_entry(call, "volumes", volume_limit_trash);
    for_each_entry(call, "creating", visit_creating);
    for_each_entry(call, "deleted", visit_deleted);
    return 0;
}
