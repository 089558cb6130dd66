/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet versions DIR --restore=TIME: gives every key below a directory of a versioned bucket the content that it had at that time
 * (PROTOCOL 20.6). It only adds versions and delete markers, so a second run with a later time undoes it.
 *
 *   read all rows ──► search the trash ──► walk the tree and delete the keys that did not exist ──► restore the keys that differ
 *
 * A key whose content at that time is not in the history is left as it is, and reported. The command then fails.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cli/files/bucket.h"
#include "cli/files/restore_limits.h"
#include "cli/files/trash.h"
#include "cli/files/version_copy.h"
#include "common/config/progress.h"
#include "common/host/tree_walk.h"
#include "namespace/versions.h"

#define NOT_A_VERSION "existed then but was no version, and has since been changed, renamed or restored; see tercet versions"

struct key {
    const char *name;
    uint64_t id;          /* of the version of that time, or 0 */
    uint64_t ino, origin; /* of the newest row; `ino` is 0 for a marker */
    bool decided;         /* No older row matters. */
    bool in_doubt;        /* The history is incomplete at that time. */
    bool is_current;      /* The newest row has the content of that time ... */
    bool is_in_place;     /* ... and is the file at the path. */
};

struct rewind {
    const struct cli *cli;
    struct bucket_tree *tree;
    uint64_t when;
    bool dry_run;
    struct key *keys; /* in ascending order */
    size_t n_keys;
    bool has_old_leader;
    const char **in_trash; /* the keys whose content of that time is only there, in ascending order */
    size_t n_in_trash;
    struct tree_walk walk;
    uint64_t restored, deleted, unchanged, closed, withheld;
    json_t *problems, *changes; /* NULL without --json */
    uint64_t n_problems;
};

/* ---- reports ---- */

static void problem(struct rewind *w, enum failure code, const char *key, const char *reason)
{
    char *path = tc_asprintf("%s/%s", w->tree->path, key);

    (void)cli_fail(w->cli, code, "%s: %s", cli_quote(path), reason);
    json_array_append_new(w->problems, json_pack("{s:o, s:o}", "path", json_name(path), "reason", json_name(reason)));
    w->n_problems++;
    free(path);
}

static void failed(struct rewind *w, const char *key, const char *what, int r)
{
    enum failure code = failure_of(r == 1 ? errno : r);
    const char *refusal = bucket_restore_refusal(r, &code);
    char *reason = tc_asprintf("%s: %s", what, refusal ? refusal : mount_strerror(r));

    problem(w, code, key, reason);
    free(reason);
}

static void changed(struct rewind *w, const char *key, uint64_t *counter)
{
    const char *action = counter == &w->deleted ? "delete" : "restore";
    char *path = tc_asprintf("%s/%s", w->tree->path, key);

    ++*counter;
    if (!w->dry_run)
        progress_show("%" PRIu64 " restored, %" PRIu64 " deleted", w->restored, w->deleted);
    else if (w->changes)
        json_array_append_new(w->changes, json_pack("{s:s, s:o}", "action", action, "path", json_name(path)));
    else
        printf("%-8s %s\n", action, cli_quote(path));
    free(path);
}

/* ---- the history ---- */

static struct key *key_of_row(struct rewind *w, const struct version_item *row)
{
    const char *last = w->n_keys ? w->keys[w->n_keys - 1].name : NULL;

    if (!last || strlen(last) != row->key.n || memcmp(last, row->key.p, row->key.n) != 0) {
        w->keys = array_grow(w->keys, w->n_keys, sizeof(*w->keys));
        w->keys[w->n_keys++] = (struct key){.name = pool_copy(&w->walk.pool, row->key.p, row->key.n), .ino = row->attr.ino,
                                            .origin = row->origin};
    }
    return &w->keys[w->n_keys - 1];
}

/* A key can be in doubt although it had a version, if a file that was elsewhere at the time has replaced that. */
static bool row_visit(void *arg, const struct version_item *row)
{
    struct rewind *w = arg;
    struct key *k = key_of_row(w, row);
    const struct file_version version = version_in_bucket(row);

    w->has_old_leader = w->has_old_leader || !row->origin;
    if (k->decided)
        return true;
    k->decided = version.since <= w->when;
    if (!version_was_current(&version, w->when)) {
        k->in_doubt = k->in_doubt || k->decided || (row->gap_from && row->gap_from <= w->when);
    } else if (row->has_attr) {
        k->id = row->id;
        k->is_current = k->origin == row->origin;
    }
    return true;
}

static size_t key_position(const struct rewind *w, const char *name)
{
    return LOWER_BOUND(i, (uint32_t)w->n_keys, strcmp(w->keys[i].name, name) < 0);
}

/* ---- the trash ---- */

static void departures_check(struct rewind *w, const char *prefix, const struct absence *times)
{
    if (times->lost_from <= w->when && w->when < times->entered)
        problem(w, FAIL_INCOMPLETE, prefix, "a file of which the bucket has no version has since left it, and may have been there then");
}

static void tracing_check(struct rewind *w)
{
    if (!w->tree->traced_since || w->when < w->tree->traced_since)
        problem(w, FAIL_INCOMPLETE, w->tree->prefix, "files that had no version then may be missing, because their departure is recorded "
                                                     "only from feature level 27 on; see tercet meta upgrade");
}

/* A deleted version whose directories are gone has them in its name (PROTOCOL 20.2). */
static char *key_in_trash(const char *dir, const struct trash_entry *e)
{
    char *key = tc_asprintf("%s%s%s", dir, e->path, S_ISDIR(e->mode) ? "/" : "");

    for (char *at = key; e->superseded && (at = strstr(at, "%2F")); at++) {
        *at = '/';
        memmove(at + 1, at + 3, strlen(at + 3) + 1);
    }
    return key;
}

static bool starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Reports the files that existed at the time and are now only in the trash. The length of a key limits the depth. */
static void trash_search(struct rewind *w, const char *dir, const struct trash_entries *l)
{
    for (const struct trash_entry *e = l->items; e < l->items + l->n; e++) {
        const bool existed = e->superseded ? e->version_time <= w->when && w->when < e->superseded
                                           : e->btime <= w->when && w->when < e->removed;
        char *key = key_in_trash(dir, e);

        if (S_ISDIR(e->mode) && e->removed > w->when && strlen(key) <= VERSION_KEY_MAX &&
            (starts_with(key, w->tree->prefix) || starts_with(w->tree->prefix, key))) {
            struct trash_entries inside = {0};
            const int r = trash_read_deleted(e, NULL, &inside);

            if (r)
                failed(w, key, "cannot list the deleted directory", r);
            departures_check(w, key, &(struct absence){.lost_from = e->lost_from, .entered = e->entered});
            trash_search(w, key, &inside);
            trash_entries_free(&inside);
        } else if (!S_ISDIR(e->mode) && existed && starts_with(key, w->tree->prefix)) {
            char *reason = tc_asprintf("its content of %s is only in the trash; see tercet trash restore --id=%" PRIu64,
                                       e->version_time <= w->when ? "that time" : "then or later", e->id);

            problem(w, FAIL_INCOMPLETE, key, reason);
            w->in_trash = array_grow(w->in_trash, w->n_in_trash, sizeof(*w->in_trash));
            w->in_trash[w->n_in_trash++] = pool_copy(&w->walk.pool, key, strlen(key));
            free(reason);
        }
        free(key);
    }
}

/* ---- the present tree ---- */

static int by_text(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* All times are 0 if they cannot be read, so that the file counts as old. */
static struct absence times_of(int dir, const char *name)
{
    char at[FD_PATH_MAX], *path = tc_asprintf("%s/%s", fd_path(dir, at), name);
    struct absence times = {0};

    if (absence_read(path, &times) < 0)
        times = (struct absence){0};
    free(path);
    return times;
}

/* A file without a row gets one first, so that the bucket keeps it. One with hard links cannot, and goes to the trash. */
static void file_delete(struct rewind *w, int dir, const char *name, const char *key, bool has_row)
{
    int r = has_row || w->dry_run ? 0 : bucket_keep(dir, name);

    if ((r == 0 || r == -TC_E_MLINK) && !w->dry_run)
        r = unlinkat(dir, name, 0) < 0 && errno != ENOENT;
    if (r == 0)
        changed(w, key, &w->deleted);
    else if (r == -TC_E_VERSION || r == -TC_E_INVAL)
        problem(w, FAIL_TOO_OLD, key, "was not deleted, because it cannot become a version before tercet meta upgrade");
    else
        failed(w, key, "was not deleted", r);
}

/* Was what has no row at its path with its present content? A file from before versioning gets a row before it changes. */
static bool is_unchanged(const struct rewind *w, const struct stat *st, const struct absence *times)
{
    return ns_of(st->st_ctim) <= w->when || (times->btime && st->st_nlink == 1 && ns_of(st->st_mtim) <= w->when &&
                                             MAX(times->btime, times->named) < w->tree->versioned_since);
}

static void file_visit(struct rewind *w, int dir, const char *name, const char *key)
{
    const size_t at = key_position(w, key);
    struct key *k = at < w->n_keys && strcmp(w->keys[at].name, key) == 0 ? &w->keys[at] : &(struct key){0};
    const bool had_content = k->id || k->in_doubt || (w->n_in_trash && bsearch(&key, w->in_trash, w->n_in_trash, sizeof(key), by_text));
    struct absence times = {0};
    struct stat st;

    if (fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) < 0) {
        if (errno != ENOENT)
            failed(w, key, "cannot read its attributes", 1);
        return;
    }
    if (k->ino != st.st_ino && S_ISREG(st.st_mode))
        times = times_of(dir, name);
    if (k->ino == st.st_ino || MAX(times.btime, times.entered) > w->when) {
        k->is_in_place = k->is_current && k->ino == st.st_ino;
        if (!had_content)
            file_delete(w, dir, name, key, k->ino == st.st_ino);
    } else if (!k->id && is_unchanged(w, &st, &times)) {
        k->in_doubt = false; /* The file is newer than all rows. */
        w->unchanged++;
    } else if (!k->in_doubt) {
        problem(w, FAIL_INCOMPLETE, key, S_ISREG(st.st_mode) ? NOT_A_VERSION : "is not a regular file, and has changed since then");
    }
}

static bool is_needed(const struct rewind *w, const char *prefix)
{
    size_t at = key_position(w, prefix);

    while (at < w->n_keys && starts_with(w->keys[at].name, prefix) && !w->keys[at].id)
        at++;
    return at < w->n_keys && starts_with(w->keys[at].name, prefix);
}

/* The key of @name in the current directory, or the prefix of that directory if @name is "". */
static char *key_here(const struct rewind *w, const char *name)
{
    char *path = walk_path(&w->walk, name), *key = tc_asprintf("%s%s", w->tree->prefix, path + strlen("./"));

    free(path);
    return key;
}

/* If the top of the tree has been deleted since, its record has passed to the nearest directory that has been in place. */
static void ancestors_check(struct rewind *w)
{
    char *prefix = tc_strdup(w->tree->prefix);
    struct absence times = times_of(w->tree->top, *prefix ? prefix : ".");

    while (*prefix && (!times.btime || MAX(times.btime, times.named) > w->when)) {
        char *slash = memrchr(prefix, '/', strlen(prefix) - 1);

        *(slash ? slash + 1 : prefix) = '\0';
        times = times_of(w->tree->top, *prefix ? prefix : ".");
        departures_check(w, prefix, &times);
    }
    free(prefix);
}

/* A directory that was created or restored later goes if it is empty by now, because it may have the name of a key. */
static void dir_leave(struct rewind *w)
{
    const struct walk_level left = *walk_here(&w->walk);
    const struct absence times = times_of(left.fd[LIVE], ".");
    char *prefix = key_here(w, "");
    const bool goes = !w->dry_run && !is_needed(w, prefix) && MAX(times.btime, times.named) > w->when;
    const int r = walk_leave(&w->walk);

    departures_check(w, prefix, &times);
    if (r < 0)
        problem(w, FAIL_AGAIN, prefix, "was moved during the restore; try again");
    else if (goes && w->walk.depth)
        (void)unlinkat(walk_here(&w->walk)->fd[LIVE], left.name, AT_REMOVEDIR);
    free(prefix);
}

/* @r is the result of entering the directory @key. */
static void dir_entered(struct rewind *w, const char *key, int r)
{
    errno = -r;
    if (r < 0 && r != -ENOENT && r != -ENOTDIR)
        failed(w, key, "cannot list the directory", 1);
}

static void tree_visit(struct rewind *w)
{
    struct stat st = {0};
    const int top = walk_open(w->tree->top, *w->tree->prefix ? w->tree->prefix : ".", &st);
    struct walk_entry e;

    dir_entered(w, w->tree->prefix, top < 0 ? top : walk_begin(&w->walk, top, "."));
    while (w->walk.depth) {
        const int dir = walk_here(&w->walk)->fd[LIVE];
        char *key;

        if (!walk_next(&w->walk, &e)) {
            dir_leave(w);
            continue;
        }
        key = key_here(w, e.name);
        if (e.is_dir)
            dir_entered(w, key, walk_descend(&w->walk, e.name));
        else
            file_visit(w, dir, e.name, key);
        free(key);
    }
}

/* ---- restoring ---- */

static void keys_restore(struct rewind *w)
{
    struct bucket_restore b = {.top = w->tree->top, .from = w->tree->top, .time = w->when};

    for (const struct key *k = w->keys; k < w->keys + w->n_keys; k++) {
        int r = 0;

        if (k->in_doubt)
            problem(w, FAIL_INCOMPLETE, k->name, "its history of that time is incomplete, because a version was deleted or a file was "
                                                 "changed before it became one; see tercet versions");
        w->unchanged += k->is_in_place;
        if (!k->id || k->is_in_place)
            continue;
        b.key = b.rest = k->name;
        b.id = k->id;
        if (!w->dry_run)
            r = bucket_restore(&b);
        if (r)
            failed(w, k->name, "was not restored", r);
        else
            changed(w, k->name, &w->restored);
        w->closed += r == 0 && b.res.closed;
        w->withheld += r == 0 && !w->dry_run && restore_limits_find_withheld(b.top, k->name);
    }
    bucket_restore_fini(&b);
}

static void outcome_print(struct rewind *w, const char *path)
{
    char at[32];

    progress_end();
    if (w->problems) {
        json_t *o = json_pack("{s:f, s:b, s:I, s:I, s:I, s:I, s:O}", "time", (double)w->when / 1e9, "complete", !w->n_problems, "restored",
                              (json_int_t)w->restored, "deleted", (json_int_t)w->deleted, "unchanged", (json_int_t)w->unchanged,
                              "restricted", (json_int_t)w->closed, "problems", w->problems);

        if (w->dry_run)
            json_object_set(o, "changes", w->changes);
        json_print_line(o);
    } else {
        printf("%s %s to %s: %" PRIu64 " restored, %" PRIu64 " deleted, %" PRIu64 " unchanged%s\n",
               w->dry_run ? (w->n_problems ? "Would only partly restore" : "Would restore")
                          : (w->n_problems ? "Only partly restored" : "Restored"),
               cli_quote(path), format_time(w->when, at), w->restored, w->deleted, w->unchanged,
               !w->dry_run && w->restored + w->deleted ? "; the bucket keeps what was replaced or deleted" : "");
    }
    if (w->closed)
        cli_note(w->cli, "%" PRIu64 " restored file%s got a stricter mode or ACL, to stay as private as before", w->closed,
                 plural(w->closed));
    if (w->withheld)
        cli_note(w->cli, "%" PRIu64 " restored %s " WITHHELD_NOTE, w->withheld, w->withheld == 1 ? "file is" : "files are");
}

static int rewind_run(struct rewind *w, const char *path)
{
    struct trash_entries deleted = {0};
    int r = bucket_tree_rows(w->tree, row_visit, w);
    char at[32];

    if (r)
        return mount_report_error(w->cli, "restoring a versioned tree", w->tree->path, r);
    if (w->has_old_leader)
        return cli_fail(w->cli, FAIL_TOO_OLD, "%s: upgrade the metadata servers to restore a whole tree", cli_quote(path));
    if (w->when < w->tree->versioned_since)
        return cli_fail(w->cli, FAIL_NOT_FOUND, "%s: versioning was enabled only at %s; see tercet snapshot list for earlier times",
                        cli_quote(path), format_time(w->tree->versioned_since, at));
    r = trash_read(w->tree->top, (struct trash_list_req){.since = w->when}, &deleted);
    if (r == 0)
        trash_search(w, "", &deleted);
    trash_entries_free(&deleted);
    if (r)
        return mount_report_error(w->cli, "the trash", w->tree->path, r);
    if (!w->n_keys && !w->n_problems && faccessat(w->tree->top, *w->tree->prefix ? w->tree->prefix : ".", F_OK, 0) < 0)
        return cli_fail(w->cli, FAIL_NOT_FOUND, "%s: no such directory, and the bucket has no versions below it", cli_quote(path));
    if (w->n_in_trash)
        qsort(w->in_trash, w->n_in_trash, sizeof(*w->in_trash), by_text);
    tracing_check(w);
    ancestors_check(w);
    tree_visit(w);
    keys_restore(w);
    outcome_print(w, path);
    return w->n_problems ? CLI_FAILED : 0;
}

int bucket_rewind(const struct cli *cli, struct bucket_tree *tree, const char *path, uint64_t when, bool dry_run, bool json)
{
    struct rewind w = {.cli = cli, .tree = tree, .when = when, .dry_run = dry_run, .walk.pool.limit = SIZE_MAX,
                       .problems = json ? json_array() : NULL, .changes = json ? json_array() : NULL};
    const int status = geteuid() == 0 ? rewind_run(&w, path)
                                      : cli_fail(cli, FAIL_PERMISSION, "%s: only root can restore a whole versioned tree; you can "
                                                 "restore your own files one by one", cli_quote(path));

    walk_fini(&w.walk);
    free(w.keys);
    free(w.in_trash);
    json_decref(w.problems);
    json_decref(w.changes);
    return status;
}
