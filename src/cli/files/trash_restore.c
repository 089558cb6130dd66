/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet trash restore PATH...: brings deleted files and directories back from the trash, and never overwrites anything. For each path,
 * this file chooses the newest deleted entry, or the one selected by --id and --since, and the destination, which is the old path or --to.
 * If the path is an existing directory, everything that was deleted in it is restored into it. trash_merge.c does the restoring.
 *
 * The outcome is printed as text or JSON. A failure does not stop the other paths, but the command fails unless all are restored
 * completely.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/files/bucket.h"
#include "cli/files/restore_limits.h"
#include "cli/files/trash.h"
#include "common/config/progress.h"

struct restoring {
    struct trash *t;
    const char *path; /* as it was given */
    struct trash_found found;
    const struct trash_entry *entry; /* the one that is meant; NULL if there is none */
    struct trash_report report;
};

#define REFUSE(r, code, ...) trash_missing((r)->t, &(r)->report, (code), (r)->path, __VA_ARGS__)
#define OUTDATED "the trash has only earlier versions of it; see tercet versions, or choose one with --id"

/* The trash gives a name like a%2Fb to a deleted version whose directory is gone. A key can have that name too, and then is meant. */
static bool names_deleted_version(const struct trash_found *found)
{
    struct bucket_tree tree = {.top = -1};
    bool is_version = strstr(found->name, "%2F");

    for (size_t i = 0; i < found->entries.n; i++)
        is_version = is_version && found->entries.items[i].superseded;
    is_version = is_version && !(bucket_tree_open(found->path, &tree) && bucket_tree_is_key(&tree));
    bucket_tree_close(&tree);
    return is_version;
}

/* Whoever restores a file that exists to another place asks for an earlier version, even for one that a bucket has deleted. */
static void entry_choose(struct restoring *r)
{
    const struct trash_entries *l = &r->found.entries;
    const uint64_t outdated = trash_last_superseded(l->items, l->n);
    struct stat st;
    const bool earlier = (r->t->to && lstat(r->found.path, &st) == 0 && !S_ISDIR(st.st_mode)) || names_deleted_version(&r->found);

    for (size_t i = 0; i < l->n; i++) {
        const struct trash_entry *e = &l->items[i];

        if (e->removed < r->t->since || (r->t->id ? e->id != r->t->id : !earlier && (e->superseded || e->removed < outdated)))
            continue;
        /* The entries are sorted by time, but after a reset of the cluster time only their IDs show which is the newest. */
        if (!r->entry || (e->dir == r->entry->dir && r->entry->id && e->id > r->entry->id))
            r->entry = e;
    }
    if (!r->t->id)
        r->report.older += l->n - (r->entry != NULL);
    r->t->chosen = r->entry && (earlier || r->t->id) ? r->entry->id : 0;
}

static void not_found(struct restoring *r)
{
    const struct trash_entries *l = &r->found.entries;

    if (l->withheld)
        REFUSE(r, FAIL_PERMISSION, "it belongs to another user, who can restore it, as can the owner of the directory and root");
    else if (!r->t->id && trash_last_superseded(l->items, l->n))
        REFUSE(r, FAIL_NOT_FOUND, OUTDATED);
    else if (l->keep == 0 && l->n == 0)
        REFUSE(r, FAIL_NOT_FOUND, "not in the trash, which is disabled for that directory; see tercet trash keep");
    else
        REFUSE(r, FAIL_NOT_FOUND, "not in the trash%s; see tercet trash list", r->t->since ? " for the given --since" : "");
}

/* Opens the directory that --to names, or the one that contains it. *ret_name then points into @to, which is modified. */
static int open_target(struct restoring *r, char *to, const char **ret_name)
{
    int fd = open(to, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct stat from, there;
    char *slash;

    if (fd < 0) {
        while (strlen(to) > 1 && to[strlen(to) - 1] == '/')
            to[strlen(to) - 1] = '\0';
        slash = strrchr(to, '/');
        *ret_name = slash ? slash + 1 : to;
        if (slash)
            *slash = '\0';
        fd = open(!slash ? "." : slash == to ? "/" : to, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    }
    if (fd < 0) {
        REFUSE(r, failure_of(errno), "the directory given with --to cannot be opened: %s", strerror(errno));
        return -1;
    }
    if (fstat(fd, &there) == 0 && fstat(r->entry->fd, &from) == 0 && there.st_dev == from.st_dev)
        return fd;
    REFUSE(r, FAIL_REFUSED, "the destination given with --to is not on %s mount", mount_has_fd(fd) ? "the same" : "a Tercet");
    (void)close(fd);
    return -1;
}

static void parent_is_gone(struct restoring *r)
{
    char *top = tc_strdup(r->found.path);

    for (unsigned i = 1; i < r->found.missing; i++)
        *strrchr(top, '/') = '\0';
    REFUSE(r, FAIL_NOT_FOUND, "%s was deleted too; restore that directory, or use --to=PLACE to restore only this part", cli_quote(top));
    free(top);
}

/* Gives the entry a name that does not exist. Returns true if it has that name now. */
static bool restore_entry(struct restoring *r)
{
    char *to = r->t->to ? tc_strdup(r->t->to) : NULL, *as;
    const char *name = r->found.name;
    int fd = to ? open_target(r, to, &name) : r->found.fds[r->found.n_fds - 1], status = -1;

    if (fd >= 0) {
        as = to && name == r->found.name ? tc_asprintf("%s/%s", to, name) : tc_strdup(to ? r->t->to : r->path);
        status = trash_restore_entry(r->t, r->entry, fd, name, as, &r->report);
        if (status == -TC_E_EXIST)
            REFUSE(r, FAIL_EXISTS, "a file with that name already exists; use --to=PLACE to restore it elsewhere");
        else if (status == -TC_E_CHANGED)
            REFUSE(r, FAIL_NOT_FOUND, OUTDATED);
        else if (status == -TC_E_ACCES && !to)
            REFUSE(r, FAIL_REFUSED, HIDDEN_ADVICE);
        else if (status == -TC_E_NOENT && r->entry->id)
            REFUSE(r, FAIL_NOT_FOUND, "it is not in the trash any more");
        else if (status == -TC_E_NOENT)
            REFUSE(r, FAIL_NOT_FOUND, "it is not in the trash any more, or a metadata server is too old to restore part of this tree");
        else if (status == -TC_E_PERM)
            REFUSE(r, FAIL_PERMISSION,
                   "permission denied: you must own the directories involved, or own the file and be able to write to them");
        else if (status)
            REFUSE(r, failure_of(status == 1 ? errno : status), "%s", mount_strerror(status));
        free(as);
    }
    if (to && fd >= 0)
        (void)close(fd);
    free(to);
    return status == 0;
}

/* The directory exists. Returns true if anything came back. */
static bool restore_into(struct restoring *r)
{
    bool source = r->entry && S_ISDIR(r->entry->mode);
    int fd = mount_dir_open(r->t->cli, r->path, NULL), status;
    struct trash_list_res res;

    if (fd < 0) {
        r->report.missing++;
        return false;
    }
    status = trash_ask_list(fd, &(struct trash_list_req){.here = true, .max = 1}, &res);
    if (status && !source) {
        (void)trash_refused(r->t, r->path, status);
        r->report.missing++;
    } else if (r->entry && !source) {
        r->report.older++; /* a file had this name before the directory */
    }
    if (status == 0 || source)
        trash_merge(r->t, fd, r->path, r->entry, source, &r->report);
    if (r->report.entries == 0 && r->report.missing == 0)
        REFUSE(r, FAIL_NOT_FOUND, "nothing to restore: the directory exists, and any files missing from it are not in the trash%s",
               r->t->since ? " for the given --since" : "");
    (void)close(fd);
    return r->report.entries > 0;
}

static void print_outcome(const struct restoring *r, bool is_dir)
{
    const struct trash_report *report = &r->report;
    const char *path = cli_quote(r->path), *to = r->t->to ? cli_quote(r->t->to) : NULL;
    char bytes[16], at[32];

    progress_end();
    printf("%s %s%s%s: ", report->missing ? "Only partly restored" : "Restored", path, to ? " as " : "", to ? to : "");
    if (is_dir)
        printf("%" PRIu64 " %s, ", report->files, report->files == 1 ? "file" : "files");
    printf("%s\n", format_bytes(report->bytes, bytes));
    if (!is_dir && r->entry->superseded)
        printf("This is the version of %s, which had been deleted from its bucket\n", format_time(r->entry->version_time, at));
    if (report->older)
        printf("%" PRIu64 " older %s in the trash; see tercet trash list\n", report->older,
               report->older == 1 ? "entry remains" : "entries remain");
    if (report->journals)
        printf("%" PRIu64 " *-journal, *-wal or *-shm %s in the trash; restoring one could make SQLite undo committed transactions\n",
               report->journals, report->journals == 1 ? "file remains" : "files remain");
}

/* ---- versioned buckets ---- */

/* The keys that were deleted within the time that a restore covers, and that have no file. */
struct deleted_keys {
    int top;
    uint64_t from;
    uint64_t n, first; /* their number, and the earliest deletion */
};

static bool count_deleted(void *arg, const struct version_item *row)
{
    struct deleted_keys *d = arg;
    const bool hides = !row->has_attr && !row->superseded && !row->oldest && row->time >= d->from;
    char *key = hides ? tc_asprintf("%.*s", (int)row->key.n, row->key.p) : NULL;
    struct stat st;

    if (key && fstatat(d->top, key, &st, AT_SYMLINK_NOFOLLOW) < 0) {
        d->n++;
        d->first = MIN(d->first, row->time);
    }
    free(key);
    return true;
}

/* A bucket keeps its deleted objects as versions, so restoring the directory @fd from the trash has not brought those back. */
static void report_deleted_keys(struct restoring *r, int fd, struct bucket_tree *tree)
{
    struct deleted_keys d = {.top = tree->top, .from = r->t->since, .first = UINT64_MAX};
    char at[32];

    if (geteuid() != 0 || bucket_tree_rows(tree, count_deleted, &d) != 0) {
        if (bucket_has_rows(fd))
            REFUSE(r, FAIL_INCOMPLETE, "objects that were deleted from a versioned bucket are not in the trash, and may still be missing; "
                   "restore them with tercet versions");
    } else if (d.n) {
        REFUSE(r, FAIL_INCOMPLETE, "%" PRIu64 " object%s deleted since %s %s kept as versions and not in the trash; restore the directory "
               "with tercet versions --restore=TIME", d.n, plural(d.n), format_time(d.first, at), d.n == 1 ? "is" : "are");
    }
}

static void check_bucket(struct restoring *r, bool restored_dir)
{
    struct bucket_tree tree;
    int fd = restored_dir ? open(r->found.path, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;

    if (bucket_tree_open(r->found.path, &tree) && restored_dir)
        report_deleted_keys(r, fd < 0 ? tree.top : fd, &tree);
    else if (tree.top >= 0 && r->report.missing)
        cli_note(r->t->cli, "%s is in a versioned bucket, whose deleted objects are not in the trash; restore those with tercet versions",
                 cli_quote(r->path));
    bucket_tree_close(&tree);
    close_fd(&fd);
}

/* ---- the command ---- */

static void restore_path(struct restoring *r)
{
    struct trash *t = r->t;
    bool restored = false, merges;
    struct stat st, to;

    if (trash_find(t, r->path, &r->found)) {
        r->report.missing++;
        return;
    }
    entry_choose(r);
    merges = lstat(r->found.path, &st) == 0 && S_ISDIR(st.st_mode) && (!t->id || (r->entry && S_ISDIR(r->entry->mode))) &&
             (!t->to || (!t->id && stat(t->to, &to) == 0 && to.st_dev == st.st_dev && to.st_ino == st.st_ino));
    if (merges)
        restored = restore_into(r);
    else if (!r->entry)
        not_found(r);
    else if (r->found.missing > 1 && !t->to)
        parent_is_gone(r);
    else if (r->entry->was_hidden && !t->to)
        REFUSE(r, FAIL_REFUSED, HIDDEN_ADVICE);
    else
        restored = restore_entry(r);
    /* The walk restores or names what the servers have left, except in unreadable directories and beside a database that is back. */
    if (r->report.left_private && (r->report.uncounted || (r->report.journals && !r->report.missing)))
        REFUSE(r, FAIL_INCOMPLETE, "%s may still be in the trash, because their directories were more private when they were deleted",
               r->report.uncounted ? "entries that you cannot list" : "SQLite journals that a database needs");
    if (restored && !merges && r->report.uncounted) {
        r->report.files = MAX(r->report.files, r->entry->files);
        r->report.bytes = MAX(r->report.bytes, r->entry->bytes);
    }
    check_bucket(r, restored && (merges || S_ISDIR(r->entry->mode)));
    if (r->report.withheld)
        cli_note(t->cli, "%s%s is " WITHHELD_NOTE, merges || (r->entry && S_ISDIR(r->entry->mode)) ? "at least one restored file in " : "",
                 cli_quote(t->to ? t->to : r->path));
    if (restored && !t->json)
        print_outcome(r, merges || S_ISDIR(r->entry->mode));
}

int trash_restore_paths(struct trash *t, int n, char **paths)
{
    struct trash_report total = {0};
    json_t *problems, *o;
    int complete = 0;

    if ((t->to || t->id) && n > 1)
        return cli_usage_error(t->cli, "--to and --id require a single path");
    problems = json_array();
    for (int i = 0; i < n; i++) { /* a failure does not stop the others */
        struct restoring r = {.t = t, .path = paths[i], .report = {.problems = problems}};

        restore_path(&r);
        progress_end();
        trash_found_free(&r.found);
        complete += r.report.missing == 0;
        total.files += r.report.files;
        total.bytes += r.report.bytes;
        total.older += r.report.older + r.report.journals;
    }
    o = json_pack("{s:i, s:b, s:I, s:I, s:I, s:o}", "restored", complete, "complete", complete == n, "files", (json_int_t)total.files,
                  "bytes", (json_int_t)total.bytes, "older", (json_int_t)total.older, "missing", problems);
    if (t->json)
        json_print_line(json_incref(o));
    json_decref(o);
    return complete == n ? 0 : CLI_FAILED;
}
