/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rolls a live directory tree back to a snapshot (rollback.h). Each pass visits every name in the snapshot and in the live tree. It deletes
 * what the snapshot lacks, and restores each file that differs (rollback_files.c). Directories stay, because they carry snapshots: one that
 * was renamed since the snapshot is moved back. A directory gets its attributes and its settings (rollback_settings.c) when the walk leaves
 * it.
 *
 * The first passes only plan. They find the files that were renamed, and whether the result fits the quotas; if not, nothing is changed.
 * A dry run is one more such pass, and takes the same decisions as a real one.
 *
 * Some work has to wait for later parts of the same pass: a directory cannot be deleted while it contains something that will be moved
 * back, and a file may fit the quota only after others are gone. Another pass follows in that case. Only the last one's problems count.
 */
#include "cli/files/dir_access.h"
#include "cli/files/rollback_int.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/config/progress.h"
#include "namespace/journal_rule.h"

#define PASSES_MAX 8
#define STOPPED "the restore stopped because a directory was moved or locked meanwhile"

/* ---- reports ---- */

void rollback_problem(struct rollback *r, char *path, char *reason)
{
    r->problems = array_grow(r->problems, r->n_problems, sizeof(*r->problems));
    r->problems[r->n_problems++] = (struct rollback_problem){path, reason};
}

void rollback_problems_clear(struct rollback *r)
{
    for (size_t i = 0; i < r->n_problems; i++) {
        free(r->problems[i].path);
        free(r->problems[i].reason);
    }
    free(r->problems);
    r->problems = NULL;
    r->n_problems = 0;
}

const char *run_path(struct run *x, const char *name)
{
    char *path = walk_path(&x->walk, name), *kept = pool_copy(&x->walk.pool, path, strlen(path));

    free(path);
    return kept;
}

int run_nearest_live(const struct run *x)
{
    const struct walk_level *l = walk_here(&x->walk);

    while (l > x->walk.levels && l->fd[LIVE] < 0)
        l--;
    return l->fd[LIVE] < 0 ? x->r->live : l->fd[LIVE];
}

void run_problem(struct run *x, const char *name, const char *what, int err)
{
    struct stat st;

    if (x->walk.depth)
        walk_here(&x->walk)->marks |= HOLDS_PROBLEM;
    if (x->walk.depth && name && (fstatat(here(x, LIVE), name, &st, AT_SYMLINK_NOFOLLOW) == 0 || errno == EACCES))
        walk_here(&x->walk)->marks |= HOLDS_PRESENT;
    x->unfinished = x->unfinished || err == -EDQUOT;
    rollback_problem(x->r, walk_path(&x->walk, name), tc_asprintf("%s%s%s", what, err ? ": " : "", err ? strerror(-err) : ""));
}

static void open_failed(struct run *x, const char *name, int err)
{
    if (err == -EXDEV)
        run_problem(x, name, "is a mount point and was left as it is", 0);
    else
        run_problem(x, name, "cannot open the directory", err);
}

void run_changed(struct run *x, const char *name, uint64_t *counter)
{
    struct rollback *r = x->r;
    char *path;

    ++*counter;
    x->steps++;
    walk_here(&x->walk)->marks |= name ? ENTRIES_CHANGED : 0;
    if (x->kind != PASS_DRY_RUN)
        return;
    path = walk_path(&x->walk, name);
    r->planned(r, counter == &r->deleted ? "delete" : counter == &r->moved ? "move" : "restore", path);
    free(path);
}

void run_note_limits(struct run *x, const char *name, const struct stat *was, const struct restore_limits *limits)
{
    struct rollback *r = x->r;
    int saved = x->kind == PASS_PLAN ? -1 : openat(here(x, SAVED), name ? name : ".", O_PATH | O_NOFOLLOW | O_CLOEXEC);
    const char *note = NULL;
    struct rollback_note *entry;
    char *path;

    if (saved >= 0 && !name && limits->replaces && !limits->object.withheld)
        note = restore_limits_exposure(here(x, LIVE), walk_here(&x->walk) == x->walk.levels);
    if (saved >= 0 && !note)
        note = restore_limits_note(limits, saved, was, name ? -1 : here(x, LIVE));
    close_fd(&saved);
    if (!note)
        return;
    path = walk_path(&x->walk, name);
    HASH_FIND_STR(r->s3_notes, path, entry); /* Later passes visit it again. */
    if (!entry && name && HASH_COUNT(r->s3_notes) >= NOTES_MAX) {
        r->s3_notes_truncated = true;
    } else if (!entry) {
        entry = tc_malloc(sizeof(*entry));
        *entry = (struct rollback_note){.path = TAKE(path), .text = note};
        HASH_ADD_KEYPTR(hh, r->s3_notes, entry->path, strlen(entry->path), entry);
    }
    free(path);
}

static void notes_free(struct rollback_note **list)
{
    struct rollback_note *note = *list;

    HASH_CLEAR(hh, *list);
    for (struct rollback_note *next; note; note = next) {
        next = note->hh.next;
        free(note->path);
        free(note);
    }
}

void rollback_notes_free(struct rollback *r)
{
    notes_free(&r->s3_notes);
    notes_free(&r->protection_notes);
}

/* ---- what the caller may do ---- */

bool caller_owns(const struct stat *st)
{
    return geteuid() == 0 || geteuid() == st->st_uid;
}

bool caller_in_group(gid_t gid)
{
    return geteuid() == 0 || getegid() == gid || group_member(gid);
}

/* The owner counts as having access, because the walk unlocks the directories that it enters. */
static bool may_write(int dir)
{
    struct stat st;

    return geteuid() == 0 || (fstat(dir, &st) == 0 && caller_owns(&st)) || faccessat(dir, ".", W_OK | X_OK, AT_EACCESS) == 0;
}

bool caller_may_change(const struct run *x)
{
    return here(x, LIVE) < 0 || may_write(here(x, LIVE));
}

bool caller_may_move(const struct run *x, int from, const char *name, const struct stat *st)
{
    const struct place *to = walk_here(&x->walk)->place;
    struct stat dir;

    if (geteuid() == 0)
        return true;
    if (fstat(from, &dir) < 0 || !may_write(from) || !caller_may_change(x))
        return false;
    if ((dir.st_mode & S_ISVTX) && !caller_owns(&dir) && !caller_owns(st))
        return false;
    return !S_ISDIR(st->st_mode) || (to && to->ino == dir.st_ino) || faccessat(from, name, W_OK, AT_EACCESS) == 0;
}

/* ---- entering directories ---- */

/* Without root's privileges, a directory can be changed only while its mode allows it. The proper mode is set on leaving it. */
static void dir_unlock(const struct run *x, int fd, const struct stat *st)
{
    char path[FD_PATH_MAX];

    if (is_real(x) && geteuid() != 0 && geteuid() == st->st_uid && (st->st_mode & S_IRWXU) != S_IRWXU)
        (void)chmod(fd_path(fd, path), (st->st_mode & 07777) | S_IRWXU);
}

/* Opens the live directory @name. Returns -1 after reporting why it is off limits. */
static int live_open(struct run *x, const char *name, struct stat *st)
{
    int fd = walk_open(here(x, LIVE), name, st);

    if (fd < 0) {
        open_failed(x, name, fd);
        return -1;
    }
    if (ino_is_view(st->st_ino))
        run_problem(x, name, "is the name of this mount's snapshot directory; restore it on a mount with -o snapdir=NAME", 0);
    else if (ino_share(st->st_ino))
        run_problem(x, name, "has its own keys, so snapshots skip it; it was left as it is", 0);
    else
        return fd;
    (void)close(fd);
    return -1;
}

/* Foresees the result of version_attrs_copy() for a directory. @is is NULL if it has yet to be created, in the directory @parent. */
static int attributes_refusal(const struct stat *was, const struct stat *is, int parent)
{
    struct stat made;

    if (!is && (fstat(parent, &made) < 0 || !(made.st_mode & S_ISGID)))
        made.st_gid = getegid();
    if (!caller_owns(was) || (is && !caller_owns(is)))
        return -EPERM;
    if (caller_in_group(was->st_gid))
        return 0;
    return was->st_gid == (is ? is : &made)->st_gid && (!(was->st_mode & S_ISGID) || (is && is->st_mode == was->st_mode)) ? 0 : -EPERM;
}

static void entered(struct run *x, bool is_new)
{
    int r;

    if (privacy_enter(x)) {
        settings_enter(x, is_new);
        return;
    }
    r = walk_leave(&x->walk);
    if (r < 0)
        run_problem(x, x->r->path, STOPPED, r);
    else if (x->walk.depth)
        walk_here(&x->walk)->marks |= HOLDS_PROBLEM | HOLDS_PRESENT;
}

static void enter(struct run *x, const char *name, int saved, int live, struct place *p, bool is_new)
{
    int r = walk_enter(&x->walk, name, saved, live, p);

    if (r < 0) {
        run_problem(x, name, "cannot list the directory", r);
        return;
    }
    walk_here(&x->walk)->marks |= is_new ? CREATED : 0;
    entered(x, is_new);
}

/*
 * Moves the directory @p back to @name. If that fails, it is no longer wanted: its content is then restored file by file. The same happens
 * in a public bucket, where the move would publish whatever the directory contains now. One that leaves a private place is closed first.
 */
static bool dir_move_back(struct run *x, struct place *p, const char *name)
{
    struct stat st;
    int from = p->parent ? walk_open_place(&x->walk, p->parent, &st) : -1;
    const bool found = from >= 0 && fstatat(from, p->name, &st, AT_SYMLINK_NOFOLLOW) == 0 && st.st_ino == p->ino;

    p->notes->wanted = found && caller_may_move(x, from, p->name, &st) && !restore_limits_is_granted(run_nearest_live(x)) &&
                (!privacy_is_lost(p->parent, privacy_nearest_place(x)) || privacy_close(x, p, from, &st)) &&
                (!is_real(x) || renameat2(from, p->name, here(x, LIVE), name, RENAME_NOREPLACE) == 0);
    if (p->notes->wanted)
        settings_moved(x, from);
    else if (found)
        privacy_reopen(p, from, &st);
    close_fd(&from);
    x->unfinished = true;
    x->steps++;
    if (!p->notes->wanted)
        return false;
    scope_grows(x, p->parent->notes->quota, true, true);
    run_changed(x, name, &x->r->moved);
    return true;
}

/* Whether the directory @live admits more users than @saved, and the caller cannot give it the attributes of that. */
static bool stays_more_open(int saved, const struct stat *was, int live, const struct stat *is)
{
    char a[FD_PATH_MAX], b[FD_PATH_MAX];

    return attributes_refusal(was, is, -1) < 0 && dir_is_more_open(fd_path(saved, a), fd_path(live, b));
}

/* @exists: the live directory has a subdirectory @name, which is to be used. */
static void dir_restore(struct run *x, const char *name, struct place *original, bool exists)
{
    struct stat was, is = {0};
    int saved = walk_open(here(x, SAVED), name, &was), live = -1, r = 0;
    bool moves = saved >= 0 && !exists && original && dir_move_back(x, original, name), is_new = !exists && !moves;
    bool was_known = false; /* A directory that could not be deleted may still have the name. */
    struct place *p = NULL;

    if (saved < 0) {
        open_failed(x, name, saved);
        return;
    }
    if (!is_real(x) && moves) {
        r = live = walk_open_place(&x->walk, original, &is);
        p = original;
    } else if (is_new && !caller_may_change(x) && x->kind != PASS_PLAN) { /* A plan has to find the files that belong there. */
        r = -EACCES;
    } else if (is_real(x) && is_new && mkdirat(here(x, LIVE), name, 0700) < 0 && errno != EEXIST) {
        r = -errno;
    } else if (is_real(x) || exists) {
        live = live_open(x, name, &is);
        was_known = live >= 0 && walk_find(&x->walk, is.st_ino);
        p = live < 0 ? NULL : walk_note(&x->walk, is.st_ino, name);
    }
    if (r < 0)
        run_problem(x, name, "cannot create the directory", r);
    if (r < 0 || (live < 0 && (exists || is_real(x)))) {
        (void)close(saved);
        return;
    }
    if (exists && stays_more_open(saved, &was, live, &is)) {
        run_problem(x, name, "is more open than the directory in the snapshot, and only root can change that; rename it", 0);
        (void)close(saved);
        (void)close(live);
        return;
    }
    if (is_new) {
        scope_grows(x, NULL, false, true);
        run_changed(x, name, &x->r->restored);
    }
    if (p) {
        p->notes->counted = p->notes->counted || is_new;
        dir_unlock(x, live, &is);
    }
    enter(x, name, saved, live, p, is_new && !was_known);
}

char *run_spare_name(struct run *x, const char *name)
{
    struct stat st;

    for (unsigned n = 1;; n++) {
        char *other = n == 1 ? tc_asprintf("%.200s.before-restore", name) : tc_asprintf("%.200s.before-restore-%u", name, n);
        bool taken = fstatat(here(x, SAVED), other, &st, AT_SYMLINK_NOFOLLOW) == 0 ||
                     fstatat(here(x, LIVE), other, &st, AT_SYMLINK_NOFOLLOW) == 0;

        if (!taken)
            return other;
        free(other);
    }
}

/* A directory that has to stay until a later pass frees its name, if the snapshot needs that for something else. */
static void dir_postpone(struct run *x, const char *name, uint64_t ino)
{
    struct stat st;
    char *temp;

    x->unfinished = true;
    walk_here(&x->walk)->marks |= HOLDS_WANTED | ENTRIES_CHANGED;
    if (!is_real(x) || here(x, SAVED) < 0 || fstatat(here(x, SAVED), name, &st, AT_SYMLINK_NOFOLLOW) < 0)
        return;
    temp = run_spare_name(x, name);
    if (renameat2(here(x, LIVE), name, here(x, LIVE), temp, RENAME_NOREPLACE) == 0) {
        (void)walk_note(&x->walk, ino, temp);
        x->steps++;
    }
    free(temp);
}

static bool is_wanted(const struct run *x, uint64_t ino)
{
    const struct place *p = walk_find(&x->walk, ino);

    return p && p->notes->wanted;
}

static void dir_delete(struct run *x, const char *name)
{
    struct stat st;
    int fd = live_open(x, name, &st);

    if (fd < 0)
        return;
    if (is_wanted(x, st.st_ino)) {
        dir_postpone(x, name, st.st_ino);
        (void)close(fd);
        return;
    }
    dir_unlock(x, fd, &st);
    enter(x, name, -1, fd, walk_note(&x->walk, st.st_ino, name), false);
}

/* Names are visited in sorted order, so a database has been dealt with before its journals (PROTOCOL 1.14). */
static bool database_was_left(struct run *x, const char *name, uint32_t mode)
{
    const struct wire_str stem = journal_name_parse(wire_str_of(name), mode).database;
    char *database, *path;
    bool left = false;

    if (!stem.n || !(walk_here(&x->walk)->marks & HOLDS_PROBLEM))
        return false;
    database = tc_asprintf("%.*s", (int)stem.n, stem.p);
    path = walk_path(&x->walk, database);
    for (size_t i = x->r->n_problems; i > 0 && !left; i--)
        left = strcmp(x->r->problems[i - 1].path, path) == 0;
    free(database);
    free(path);
    return left;
}

static void visit(struct run *x, const struct walk_entry *e)
{
    struct stat was = {0}, is = {0};
    bool exists = e->has[LIVE] && fstatat(here(x, LIVE), e->name, &is, AT_SYMLINK_NOFOLLOW) == 0;
    struct place *original = NULL;

    if ((e->has[LIVE] && !exists && errno != ENOENT) ||
        (e->has[SAVED] && fstatat(here(x, SAVED), e->name, &was, AT_SYMLINK_NOFOLLOW) < 0)) {
        run_problem(x, e->name, "cannot read its attributes", -errno);
        return;
    }
    exists = exists && !file_moved_away(x, e->name, &is);
    if (x->kind != PASS_PLAN && database_was_left(x, e->name, exists ? is.st_mode : was.st_mode)) {
        run_problem(x, e->name, "was left as it is, because it is the journal of a database that was not rolled back", 0);
        return;
    }
    if (S_ISDIR(was.st_mode) && is_wanted(x, ino_count(was.st_ino)))
        original = walk_find(&x->walk, ino_count(was.st_ino));
    if (exists && S_ISDIR(is.st_mode)) {
        /* The original directory is preferred. Failing that, any other of that name serves, unless it belongs elsewhere. */
        if (S_ISDIR(was.st_mode) && (original ? original->ino == is.st_ino : !is_wanted(x, is.st_ino))) {
            dir_restore(x, e->name, NULL, true);
            return;
        }
        if (e->has[SAVED])
            walk_repeat_saved(&x->walk);
        dir_delete(x, e->name);
    } else if (!e->has[SAVED]) {
        if (exists)
            (void)file_delete(x, e->name, &is, false);
    } else if (!S_ISDIR(was.st_mode)) {
        file_restore(x, e->name, &was, exists ? &is : NULL);
    } else if (!exists || file_delete(x, e->name, &is, true)) {
        dir_restore(x, e->name, original, false);
    }
}

/* ---- leaving directories ---- */

static bool has_own_snapshots(struct run *x, const char *name)
{
    struct snapshot_cursor c = {.fd = openat(here(x, LIVE), name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)};
    bool found = false;

    for (const struct snapshot_item *it; !found && (it = snapshot_next(&c));)
        found = it->dir == c.res.dir;
    close_fd(&c.fd);
    return found;
}

/* Why the emptied directory @name must stay, or NULL. The caller must be able to undo its deletion. */
static const char *why_dir_stays(struct run *x, const char *name)
{
    struct stat st;

    if (fstatat(here(x, LIVE), name, &st, AT_SYMLINK_NOFOLLOW) == 0 && !caller_owns(&st))
        return "was not deleted, because it belongs to another user and only root can create it again";
    if (!caller_may_change(x))
        return "cannot be deleted without write permission for its parent";
    if (!settings_replaceable(x, name))
        return "was not deleted, because it has a quota, which only an admin key can set again";
    return NULL;
}

/* The walk has just left the directory @name, and deleted what it could there. */
static void dir_emptied(struct run *x, const char *name, uint64_t ino, uint64_t marks)
{
    const char *why;
    int r;

    if (marks & HOLDS_PROBLEM) {
        walk_here(&x->walk)->marks |= HOLDS_PROBLEM;
        scope_count(x, 0);
        return;
    }
    if ((marks & HOLDS_WANTED) && is_real(x)) {
        dir_postpone(x, name, ino);
        return;
    }
    why = why_dir_stays(x, name);
    r = why || !is_real(x) || unlinkat(here(x, LIVE), name, AT_REMOVEDIR) == 0 || errno == ENOENT ? 0 : -errno;
    if (!why && (!is_real(x) || r == -ENOTEMPTY) && has_own_snapshots(x, name))
        why = "has snapshots of its own, so it can be emptied but not deleted";
    if (why || r < 0) {
        run_problem(x, name, why ? why : "cannot delete", why ? 0 : r);
        scope_count(x, 0);
    } else {
        run_changed(x, name, &x->r->deleted);
    }
}

static void dir_attributes(struct run *x)
{
    const struct walk_level *l = walk_here(&x->walk);
    int from = l->fd[SAVED], to = l->fd[LIVE];
    char step[VERSION_STEP_MAX] = "", what[VERSION_STEP_MAX + 40];
    struct stat was = {0}, is = {0};
    int r = fstat(from, &was) < 0 || (to >= 0 && fstat(to, &is) < 0) ? -errno : 0;
    bool mtime_would_change = !is_real(x) && (l->marks & ENTRIES_CHANGED);
    const bool restricted = l->place && l->place->notes->restricted;
    struct restore_limits limits;

    if (privacy_holds_back(x)) {
        run_problem(x, NULL, "keeps a restricted mode, because its earlier permissions would expose what could not be rolled back", 0);
        return;
    }
    r = r < 0 ? r : restore_limits_find(l->marks & CREATED ? -1 : to, "", was.st_mode, &limits);
    if (restricted)
        limits.object.withheld = l->place->notes->withheld;
    if (r == 0)
        run_note_limits(x, NULL, &was, &limits);
    if (r == 0)
        privacy_limit_top(x, &was, &limits);
    if (r == 0 && to >= 0 && !restricted && (!mtime_would_change || caller_owns(&is)) &&
        version_attrs_equal(from, &was, to, &is, &limits))
        return;
    if (r == 0 && is_real(x) && caller_owns(&is))
        r = version_attrs_copy(from, &was, to, &limits, step);
    else if (r == 0)
        r = attributes_refusal(&was, to >= 0 ? &is : NULL, to >= 0 ? -1 : l[-1].fd[LIVE]);
    (void)snprintf(what, sizeof(what), "cannot restore its attributes%s%s", *step ? ": " : "", step);
    if (r < 0)
        run_problem(x, NULL, what, r);
    else if (l->place && !l->place->notes->counted)
        run_changed(x, NULL, &x->r->restored);
    if (l->place) {
        l->place->notes->counted = true;
        l->place->notes->restricted = false;
    }
}

static void leave(struct run *x)
{
    struct walk_level left = *walk_here(&x->walk);
    int r;

    if (left.has[SAVED]) {
        dir_attributes(x);
        settings_leave(x);
    }
    r = walk_leave(&x->walk);
    if (r == 0 && x->walk.depth && privacy_holds_present(x, left.marks))
        walk_here(&x->walk)->marks |= HOLDS_PRESENT;
    if (r < 0)
        run_problem(x, x->r->path, STOPPED, r);
    else if (!left.has[SAVED])
        dir_emptied(x, left.name, left.place->ino, left.marks);
}

/* ---- passes ---- */

static int top_enter(struct run *x, bool saved, bool live)
{
    struct stat st;

    if (fstat(x->r->live, &st) < 0)
        return -errno;
    if (saved && live)
        dir_unlock(x, x->r->live, &st);
    return walk_enter(&x->walk, x->r->path, saved ? dup(x->r->saved) : -1, live ? dup(x->r->live) : -1, walk_note(&x->walk, st.st_ino, ""));
}

/* Records the live directories, or marks those that the snapshot has. What cannot be read here is reported by the passes. */
static void survey(struct run *x, enum side s)
{
    struct walk_entry e;
    struct stat st;

    if (top_enter(x, s == SAVED, s == LIVE) < 0)
        return;
    if (s == LIVE)
        privacy_survey(walk_here(&x->walk)->place, x->r->live);
    while (x->walk.depth) {
        struct place *p;
        int fd;

        if (!walk_next(&x->walk, &e)) {
            (void)!walk_leave(&x->walk);
            continue;
        }
        fd = e.is_dir ? walk_open(here(x, s), e.name, &st) : -1;
        if (fd < 0)
            continue;
        p = s == LIVE ? walk_note(&x->walk, st.st_ino, e.name) : walk_find(&x->walk, ino_count(st.st_ino));
        if (p && s == SAVED)
            p->notes->wanted = true;
        else if (p)
            privacy_survey(p, fd);
        if (st.st_nlink > 2) /* It has subdirectories. */
            (void)!walk_enter(&x->walk, e.name, s == SAVED ? fd : -1, s == LIVE ? fd : -1, p);
        else
            (void)close(fd);
    }
}

static void pass(struct run *x, enum pass_kind kind)
{
    struct rollback *r = x->r;
    struct walk_entry e;
    int err;

    if (!is_real(x)) { /* What a plan has counted has not happened. */
        r->restored = r->deleted = r->moved = 0;
        files_forget_plan(x);
        for (struct place *p = x->walk.places; p; p = p->hh.next)
            p->notes->counted = false;
    }
    rollback_problems_clear(r);
    x->kind = kind;
    r->unchanged = x->steps = 0;
    x->unfinished = false;
    err = top_enter(x, true, true);
    if (err < 0)
        run_problem(x, r->path, "cannot list the directory", err);
    else
        entered(x, false);
    while (x->walk.depth) {
        if (kind == PASS_REAL)
            progress_show("%" PRIu64 " restored, %" PRIu64 " deleted, %" PRIu64 " unchanged", r->restored, r->deleted, r->unchanged);
        else if (!r->dry_run)
            progress_show("comparing: %" PRIu64 " unchanged", r->unchanged);
        if (walk_next(&x->walk, &e))
            visit(x, &e);
        else
            leave(x);
    }
    files_report_kept(x);
}

static void change_all(struct run *x)
{
    int passes = 0;

    do
        pass(x, PASS_REAL);
    while (x->unfinished && x->steps && ++passes < PASSES_MAX);
    if (x->unfinished && !x->r->n_problems)
        run_problem(x, x->r->path, "entries were renamed during the restore; run it again", 0);
    settings_finish(x);
    protection_finish(x);
}

void rollback_run(struct rollback *r)
{
    struct run *x = &(struct run){.r = r, .matches.limit = SIZE_MAX,
                                  .walk = {.top = {[SAVED] = r->saved, [LIVE] = r->live}, .pool.limit = SIZE_MAX,
                                           .notes_size = sizeof(struct place_notes)}};

    survey(x, LIVE);
    survey(x, SAVED);
    pass(x, PASS_PLAN);
    if (r->dry_run || x->quotas) { /* Only the second plan knows all renamed files and hard links from its start. */
        pass(x, r->dry_run ? PASS_DRY_RUN : PASS_PLAN);
        if (!r->dry_run)
            rollback_problems_clear(r);
        r->refused = scopes_report_exceeded(x);
    }
    if (!r->dry_run && r->refused)
        r->restored = r->deleted = r->moved = 0;
    else if (!r->dry_run)
        change_all(x);
    progress_end();
    files_free(x);
    settings_free(x);
    walk_fini(&x->walk);
}
