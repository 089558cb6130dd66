/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A pass visits every name of both trees. It deletes what the snapshot lacks, and replaces each file that differs by renaming a clone
 * over it. No file is ever modified, so other hard links to it keep their content. Directories stay, because they carry quotas,
 * schedules and snapshots: one that was renamed since the snapshot is moved back. A directory gets its attributes when the walk leaves it.
 *
 * Some work has to wait for later parts of the same pass: a directory cannot be deleted while it contains one that will be moved back,
 * and a file may fit the quota only after others are gone. Another pass follows in that case. Only the last one's problems count.
 */
#include "cli/files/rollback.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cli/files/tree_walk.h"
#include "cli/files/version_copy.h"
#include "cli/mount/mount_ask.h"
#include "cli/progress.h"
#include "common/wire/schedule.h"

#define PASSES_MAX 5
#define COMPARED_MAX (1 << 20) /* Larger files are cloned, which costs less than reading them. */

enum {
    HOLDS_WANTED = 1, /* Something below is waiting to be moved back. */
    HOLDS_PROBLEM = 2,
};

/* A live file that is known to equal a file of the snapshot. */
struct match {
    uint64_t saved, live;
    const struct place *dir; /* One of its names, if the snapshot has several. */
    char *name;
    bool is_new;
    UT_hash_handle by_saved, by_live;
};

struct run {
    struct rollback *r;
    struct tree_walk walk;
    struct match *by_saved, *by_live;
    bool unfinished; /* Another pass may achieve more. */
    uint64_t steps;  /* The number of changes in this pass. */
};

/* ---- reports ---- */

void rollback_problem(struct rollback *r, char *path, char *reason)
{
    if ((r->n_problems & (r->n_problems + 1)) == 0)
        r->problems = tc_realloc(r->problems, 2 * (r->n_problems + 1) * sizeof(*r->problems));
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

/* @err is -errno, or 0 if @what says it all. */
static void problem(struct run *x, const char *name, const char *what, int err)
{
    if (x->walk.depth)
        walk_here(&x->walk)->marks |= HOLDS_PROBLEM;
    x->unfinished = x->unfinished || err == -EDQUOT;
    rollback_problem(x->r, walk_path(&x->walk, name), tc_asprintf("%s%s%s", what, err ? ": " : "", err ? strerror(-err) : ""));
}

static void open_failed(struct run *x, const char *name, int err)
{
    if (err == -EXDEV)
        problem(x, name, "is a mount point and was left as it is", 0);
    else
        problem(x, name, "cannot open the directory", err);
}

static void changed(struct run *x, const char *name, uint64_t *counter)
{
    struct rollback *r = x->r;
    char *path;

    ++*counter;
    x->steps++;
    if (!r->dry_run)
        return;
    path = walk_path(&x->walk, name);
    r->planned(r, counter == &r->deleted ? "delete" : counter == &r->moved ? "move" : "restore", path);
    free(path);
}

static int here(const struct run *x, enum side s)
{
    return walk_here(&x->walk)->fd[s];
}

/* ---- files ---- */

static struct match *match_find(const struct run *x, uint64_t saved)
{
    struct match *m;

    HASH_FIND(by_saved, x->by_saved, &saved, sizeof(saved), m);
    return m;
}

static void match_add(struct run *x, const char *name, const struct stat *was, uint64_t live, bool is_new)
{
    struct match *m = match_find(x, was->st_ino);

    if (m)
        return;
    m = tc_calloc(1, sizeof(*m));
    *m = (struct match){.saved = was->st_ino, .live = live, .is_new = is_new, .dir = walk_here(&x->walk)->place};
    m->name = was->st_nlink > 1 ? tc_strdup(name) : NULL;
    HASH_ADD(by_saved, x->by_saved, saved, sizeof(m->saved), m);
    HASH_ADD(by_live, x->by_live, live, sizeof(m->live), m);
}

/* Reads a small file or a symbolic link. Returns true if it has exactly the size in @st. */
static bool read_whole(int fd, const struct stat *st, char *out)
{
    char path[FD_PATH_MAX];
    int in = S_ISREG(st->st_mode) ? open(fd_path(fd, path), O_RDONLY | O_NONBLOCK | O_CLOEXEC) : -1;
    ssize_t n = in >= 0 ? read(in, out, (size_t)st->st_size + 1) : readlinkat(fd, "", out, (size_t)st->st_size + 1);

    if (in >= 0)
        (void)close(in);
    return n == st->st_size;
}

static bool same_content(int from, const struct stat *was, int to, const struct stat *is)
{
    size_t n = (size_t)was->st_size;
    char *both;
    bool same;

    if (n == 0 || was->st_size > COMPARED_MAX || was->st_blocks != is->st_blocks)
        return n == 0;
    both = tc_malloc(2 * n + 1);
    same = read_whole(from, was, both) && read_whole(to, is, both + n) && memcmp(both, both + n, n) == 0;
    free(both);
    return same;
}

/*
 * Every change of a file raises its ctime, which no program can set, so the same inode with the same ctime is unchanged. Any other file
 * has to be compared. Its number of links counts too: it must not stand for two files of the snapshot.
 */
static bool is_unchanged(const struct run *x, const char *name, const struct stat *was, const struct stat *is)
{
    const struct match *taken;
    uint64_t live = is->st_ino;
    struct stat opened;
    int from, to;
    bool same;

    HASH_FIND(by_live, x->by_live, &live, sizeof(live), taken);
    if (taken || was->st_dev != is->st_dev || was->st_mode != is->st_mode || was->st_size != is->st_size || was->st_rdev != is->st_rdev ||
        !same_time(&was->st_mtim, &is->st_mtim) || is->st_nlink > was->st_nlink)
        return false;
    if (ino_count(was->st_ino) == live && same_time(&was->st_ctim, &is->st_ctim))
        return true;
    from = openat(here(x, SAVED), name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    to = openat(here(x, LIVE), name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    same = from >= 0 && to >= 0 && fstat(to, &opened) == 0 && opened.st_ino == live && opened.st_dev == is->st_dev &&
           version_attrs_equal(from, was, to, is) && same_content(from, was, to, is);
    if (from >= 0)
        (void)close(from);
    if (to >= 0)
        (void)close(to);
    return same;
}

static int link_match(const struct run *x, const struct match *m, const char *temp)
{
    char path[FD_PATH_MAX];
    struct stat st;
    int dir = walk_open_place(&x->walk, m->dir, &st), fd, r;

    if (dir < 0)
        return dir;
    fd = openat(dir, m->name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) < 0 || st.st_ino != m->live)
        r = -ESTALE;
    else
        r = linkat(AT_FDCWD, fd_path(fd, path), here(x, LIVE), temp, AT_SYMLINK_FOLLOW) < 0 ? -errno : 0;
    if (fd >= 0)
        (void)close(fd);
    (void)close(dir);
    return r;
}

static int file_replace(struct run *x, const char *name, const struct stat *was, char step[VERSION_STEP_MAX])
{
    const struct match *m = match_find(x, was->st_ino);
    int dir = here(x, LIVE), from = openat(here(x, SAVED), name, O_PATH | O_NOFOLLOW | O_CLOEXEC), r;
    struct stat made;
    char *temp;

    if (from < 0)
        return -errno;
    temp = version_temp(dir);
    (void)snprintf(step, VERSION_STEP_MAX, "hard link");
    r = m && m->name ? link_match(x, m, temp) : version_copy_fd(from, was, dir, temp, step);
    if (r == 0 && fstatat(dir, temp, &made, AT_SYMLINK_NOFOLLOW) == 0 && renameat(dir, temp, dir, name) == 0) {
        match_add(x, name, was, made.st_ino, true);
    } else if (r == 0) {
        r = -errno;
        (void)unlinkat(dir, temp, 0);
    }
    free(temp);
    (void)close(from);
    return r;
}

/* @is describes the live file of that name, or is NULL. */
static void file_restore(struct run *x, const char *name, const struct stat *was, const struct stat *is)
{
    const struct match *m = match_find(x, was->st_ino);
    char step[VERSION_STEP_MAX] = "", what[VERSION_STEP_MAX + 32];
    int r;

    if (is && (m ? m->live == is->st_ino : is_unchanged(x, name, was, is))) {
        x->r->unchanged += !m || !m->is_new;
        if (was->st_nlink > 1)
            match_add(x, name, was, is->st_ino, false);
        return;
    }
    if (x->r->dry_run && was->st_nlink > 1)
        match_add(x, name, was, 0, true);
    r = x->r->dry_run ? 0 : file_replace(x, name, was, step);
    if (r == -EDQUOT && is && unlinkat(here(x, LIVE), name, 0) == 0) { /* The quota has no room for both versions. */
        x->steps++;
        r = file_replace(x, name, was, step);
    }
    (void)snprintf(what, sizeof(what), "cannot restore%s%s", *step ? ": " : "", step);
    if (r < 0)
        problem(x, name, what, r);
    else
        changed(x, name, &x->r->restored);
}

static bool file_delete(struct run *x, const char *name)
{
    if (!x->r->dry_run && unlinkat(here(x, LIVE), name, 0) < 0 && errno != ENOENT) {
        problem(x, name, "cannot delete", -errno);
        return false;
    }
    changed(x, name, &x->r->deleted);
    return true;
}

/* ---- entering directories ---- */

/* Without root's privileges, a directory can be changed only while its mode allows it. The proper mode is set on leaving it. */
static void dir_unlock(const struct run *x, int fd, const struct stat *st)
{
    char path[FD_PATH_MAX];

    if (!x->r->dry_run && geteuid() != 0 && geteuid() == st->st_uid && (st->st_mode & S_IRWXU) != S_IRWXU)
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
        problem(x, name, "is the name of this mount's snapshot directory; restore it on a mount with -o snapdir=NAME", 0);
    else if (ino_share(st->st_ino))
        problem(x, name, "has its own keys, so snapshots skip it; it was left as it is", 0);
    else
        return fd;
    (void)close(fd);
    return -1;
}

/* Moves the directory @p back to @name. If that fails, it is no longer wanted: its content is then restored file by file. */
static bool dir_move_back(struct run *x, struct place *p, const char *name)
{
    struct stat st;
    int from = p->parent ? walk_open_place(&x->walk, p->parent, &st) : -1;

    p->wanted = from >= 0 && fstatat(from, p->name, &st, AT_SYMLINK_NOFOLLOW) == 0 && st.st_ino == p->ino &&
                (x->r->dry_run || renameat2(from, p->name, here(x, LIVE), name, RENAME_NOREPLACE) == 0);
    if (from >= 0)
        (void)close(from);
    x->unfinished = true;
    if (p->wanted)
        changed(x, name, &x->r->moved);
    else
        x->steps++;
    return p->wanted;
}

/* @exists: the live directory has a subdirectory @name, which is to be used. */
static void dir_restore(struct run *x, const char *name, struct place *original, bool exists)
{
    struct stat was, is = {0};
    int saved = walk_open(here(x, SAVED), name, &was), live = -1, r = 0;
    bool moves = saved >= 0 && !exists && original && dir_move_back(x, original, name), is_new = !exists && !moves;
    struct place *p = NULL;

    if (saved < 0) {
        open_failed(x, name, saved);
        return;
    }
    if (x->r->dry_run && moves) {
        r = live = walk_open_place(&x->walk, original, &is);
        p = original;
    } else if (!x->r->dry_run && is_new && mkdirat(here(x, LIVE), name, 0700) < 0 && errno != EEXIST) {
        r = -errno;
    } else if (!x->r->dry_run || exists) {
        live = live_open(x, name, &is);
        p = live < 0 ? NULL : walk_note(&x->walk, is.st_ino, name);
    }
    if (r < 0)
        problem(x, name, "cannot create the directory", r);
    if (r < 0 || (live < 0 && (exists || !x->r->dry_run))) {
        (void)close(saved);
        return;
    }
    if (is_new)
        changed(x, name, &x->r->restored);
    if (p) {
        p->counted = p->counted || is_new;
        dir_unlock(x, live, &is);
    }
    r = walk_enter(&x->walk, name, saved, live, p);
    if (r < 0)
        problem(x, name, "cannot list the directory", r);
}

/* A directory that has to stay until a later pass frees its name, if the snapshot needs that for something else. */
static void dir_postpone(struct run *x, const char *name, uint64_t ino)
{
    struct stat st;
    char *temp;

    x->unfinished = true;
    walk_here(&x->walk)->marks |= HOLDS_WANTED;
    if (x->r->dry_run || here(x, SAVED) < 0 || fstatat(here(x, SAVED), name, &st, AT_SYMLINK_NOFOLLOW) < 0)
        return;
    temp = version_temp(here(x, LIVE));
    if (renameat2(here(x, LIVE), name, here(x, LIVE), temp, RENAME_NOREPLACE) == 0) {
        (void)walk_note(&x->walk, ino, temp);
        x->steps++;
    }
    free(temp);
}

static bool is_wanted(const struct run *x, uint64_t ino)
{
    const struct place *p = walk_find(&x->walk, ino);

    return p && p->wanted;
}

static void dir_delete(struct run *x, const char *name)
{
    struct stat st;
    int fd = live_open(x, name, &st), r;

    if (fd < 0)
        return;
    if (is_wanted(x, st.st_ino)) {
        dir_postpone(x, name, st.st_ino);
        (void)close(fd);
        return;
    }
    dir_unlock(x, fd, &st);
    r = walk_enter(&x->walk, name, -1, fd, walk_note(&x->walk, st.st_ino, name));
    if (r < 0)
        problem(x, name, "cannot list the directory", r);
}

static void visit(struct run *x, const struct walk_entry *e)
{
    struct stat was = {0}, is = {0};
    bool exists = e->has[LIVE] && fstatat(here(x, LIVE), e->name, &is, AT_SYMLINK_NOFOLLOW) == 0;
    struct place *original = NULL;

    if ((e->has[LIVE] && !exists && errno != ENOENT) ||
        (e->has[SAVED] && fstatat(here(x, SAVED), e->name, &was, AT_SYMLINK_NOFOLLOW) < 0)) {
        problem(x, e->name, "cannot read its attributes", -errno);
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
            (void)file_delete(x, e->name);
    } else if (!S_ISDIR(was.st_mode)) {
        file_restore(x, e->name, &was, exists ? &is : NULL);
    } else if (!exists || file_delete(x, e->name)) {
        dir_restore(x, e->name, original, false);
    }
}

/* ---- leaving directories ---- */

static bool has_own_snapshots(int dir, const char *name)
{
    struct mount_ask *q = tc_calloc(1, sizeof(*q));
    struct snapshot_list_req req = {.has_ctx = true};
    struct snapshot_list_res res = {0};
    int fd = openat(dir, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    bool found = false;

    while (fd >= 0 && !found && !res.eof && mount_ask(q, fd, MSG_SNAPSHOT_LIST, &req, &res) == 0) {
        for (uint32_t i = 0; i < res.items.n; i++) {
            found = found || res.items.items[i].dir == res.dir;
            req.after = res.items.items[i].k;
        }
    }
    if (fd >= 0)
        (void)close(fd);
    wire_arena_fini(&q->a);
    free(q);
    return found;
}

/* The walk has just left the directory @name, and deleted what it could there. */
static void dir_emptied(struct run *x, const char *name, uint64_t ino, unsigned marks)
{
    int r;

    if (marks & HOLDS_PROBLEM) {
        walk_here(&x->walk)->marks |= HOLDS_PROBLEM;
        return;
    }
    if ((marks & HOLDS_WANTED) && !x->r->dry_run) {
        dir_postpone(x, name, ino);
        return;
    }
    r = x->r->dry_run || unlinkat(here(x, LIVE), name, AT_REMOVEDIR) == 0 || errno == ENOENT ? 0 : -errno;
    if ((x->r->dry_run || r == -ENOTEMPTY) && has_own_snapshots(here(x, LIVE), name))
        problem(x, name, "has snapshots of its own, so it can be emptied but not deleted", 0);
    else if (r < 0)
        problem(x, name, "cannot delete", r);
    else
        changed(x, name, &x->r->deleted);
}

static void dir_attributes(struct run *x)
{
    struct place *p = walk_here(&x->walk)->place;
    int from = here(x, SAVED), to = here(x, LIVE);
    char step[VERSION_STEP_MAX] = "", what[VERSION_STEP_MAX + 40];
    struct stat was, is;
    int r = fstat(from, &was) < 0 || fstat(to, &is) < 0 ? -errno : 0;

    if (r == 0 && version_attrs_equal(from, &was, to, &is))
        return;
    if (r == 0 && !x->r->dry_run)
        r = version_attrs_copy(from, &was, to, step);
    (void)snprintf(what, sizeof(what), "cannot restore its attributes%s%s", *step ? ": " : "", step);
    if (r < 0)
        problem(x, NULL, what, r);
    else if (!p->counted)
        changed(x, NULL, &x->r->restored);
    p->counted = true;
}

static void leave(struct run *x)
{
    struct walk_level left = *walk_here(&x->walk);
    int r;

    if (left.has[SAVED] && left.has[LIVE])
        dir_attributes(x);
    r = walk_leave(&x->walk);
    if (r < 0)
        problem(x, x->r->path, "the restore stopped because a directory was moved or locked meanwhile", r);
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
            p->wanted = true;
        if (st.st_nlink > 2) /* It has subdirectories. */
            (void)!walk_enter(&x->walk, e.name, s == SAVED ? fd : -1, s == LIVE ? fd : -1, p);
        else
            (void)close(fd);
    }
}

static void pass(struct run *x)
{
    struct walk_entry e;
    int r;

    rollback_problems_clear(x->r);
    x->r->unchanged = x->steps = 0;
    x->unfinished = false;
    r = top_enter(x, true, true);
    if (r < 0)
        problem(x, x->r->path, "cannot list the directory", r);
    while (x->walk.depth) {
        if (!x->r->dry_run)
            progress_show("%" PRIu64 " restored, %" PRIu64 " deleted, %" PRIu64 " unchanged", x->r->restored, x->r->deleted,
                          x->r->unchanged);
        if (walk_next(&x->walk, &e))
            visit(x, &e);
        else
            leave(x);
    }
}

void rollback_run(struct rollback *r)
{
    struct run x = {.r = r, .walk = {.top = {r->saved, r->live}}};
    struct match *m, *next;
    int passes = 0;

    survey(&x, LIVE);
    survey(&x, SAVED);
    do
        pass(&x);
    while (!r->dry_run && x.unfinished && x.steps && ++passes < PASSES_MAX);
    if (!r->dry_run && x.unfinished && !r->n_problems)
        problem(&x, r->path, "directories were renamed during the restore; run it again", 0);
    progress_end();
    m = x.by_saved;
    HASH_CLEAR(by_live, x.by_live);
    HASH_CLEAR(by_saved, x.by_saved);
    for (; m; m = next) {
        next = m->by_saved.next;
        free(m->name);
        free(m);
    }
    walk_fini(&x.walk);
}
