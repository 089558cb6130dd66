/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of a snapshot rollback (rollback.h) that compares, restores and deletes everything but directories, and recreates hard links. No
 * file is ever modified, so other hard links to it keep their content: one that differs is replaced in one step, and stays if that fails.
 * There is one exception: if a quota has no room for both and they are not both regular files, the old one is deleted first.
 *
 * A file that was renamed since the snapshot is called a stray here. It is moved back, which needs no space and works for other users'
 * files too, and it is not deleted until its name in the snapshot has been restored, unless a quota may require that. Users other than
 * root neither delete nor replace a file that they could not create again, because they could not undo that.
 */
#include "cli/files/rollback_int.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define COMPARED_MAX (1 << 20) /* Larger files are cloned if possible, which costs less than reading them. */

/* A live file that is known to equal a file of the snapshot. */
struct match {
    uint64_t saved, live;    /* @live is 0 for a file that a plan would create. */
    const struct place *dir; /* One of its names, if the snapshot has several. */
    const char *name;
    const struct quota_scope *quota;
    bool is_new;
    UT_hash_handle by_saved, by_live;
};

/* An inode that is in the way somewhere, or that is missing somewhere. If it is both, it is a stray. */
struct tracked {
    uint64_t ino;
    bool missing;            /* One of its names in the snapshot has to be restored. */
    const struct place *dir; /* The first live name that was found to be in the way. */
    const char *name, *path;
    bool restored, moved; /* It is back under a name of the snapshot; by a rename. */
    bool may_go;          /* It cannot be moved back, and its replacement may need its quota. */
    bool kept;            /* This pass has found it in the way, and could not delete it yet. */
    /* A hard link cannot lead into a quota, so the file is restored first under its name with this many quotas above it. */
    unsigned home_depth;
    uint64_t home_live; /* the live file of that name, if it is unchanged */
    UT_hash_handle hh;
};

/* Whether a lock keeps the live file @name as it is. In a versioned bucket it can lose its name, because it remains as a version. */
static bool is_locked(struct run *x, const char *name, const struct stat *is)
{
    const struct retention_get_req req = {.has_ctx = true};
    struct walk_level *level = walk_here(&x->walk);
    struct retention_res res;
    bool locked;
    int fd, r;

    if (!S_ISREG(is->st_mode) || (level->marks & NOT_WRITE_ONCE) || x->leader_lacks_locks)
        return false;
    fd = openat(here(x, LIVE), name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0)
        return false; /* If it is locked, the change will fail. */
    r = mount_request(fd, MSG_RETENTION_GET, &req, &res);
    x->leader_lacks_locks = r == -TC_E_BAD_MESSAGE;
    if (r != 0 || (!(res.tree_lock & RETAIN_WRITE_ONCE) && is->st_nlink == 1))
        level->marks |= NOT_WRITE_ONCE;
    locked = !(level->marks & NOT_WRITE_ONCE) && res.locked;
    close_fd(&fd);
    return locked;
}

/* ---- what the caller may do ---- */

static bool inherits_group(const struct run *x, gid_t gid)
{
    size_t depth = x->walk.depth;
    struct stat dir;

    while (depth > 1 && !x->walk.levels[depth - 1].has[LIVE])
        depth--;
    return fstat(x->walk.levels[depth - 1].fd[LIVE], &dir) == 0 && (dir.st_mode & S_ISGID) && dir.st_gid == gid;
}

/* Whether the caller can create a file like @st in the current directory, from its copy in a snapshot. */
static bool may_recreate(const struct run *x, const struct stat *st)
{
    if (geteuid() == 0)
        return true;
    if (!caller_owns(st) || S_ISBLK(st->st_mode) || S_ISCHR(st->st_mode) || (S_ISREG(st->st_mode) && !(st->st_mode & S_IRUSR)))
        return false;
    return caller_in_group(st->st_gid) || (!(st->st_mode & S_ISGID) && inherits_group(x, st->st_gid));
}

static void needs_root(struct run *x, const char *name, const char *what, const struct stat *st)
{
    char *text = tc_asprintf("%s, because only root can create it again (user %u, group %u, mode %04o)", what, (unsigned)st->st_uid,
                             (unsigned)st->st_gid, (unsigned)st->st_mode & 07777);

    run_problem(x, name, text, 0);
    free(text);
}

/* ---- tracking ---- */

static struct tracked *tracked_find(const struct run *x, uint64_t ino)
{
    struct tracked *t;

    HASH_FIND(hh, x->tracked, &ino, sizeof(ino), t);
    return t;
}

static struct tracked *track(struct run *x, uint64_t ino)
{
    struct tracked *t = tracked_find(x, ino);

    if (!t) {
        t = pool_alloc(&x->walk.pool, sizeof(*t));
        t->ino = ino;
        HASH_ADD(hh, x->tracked, ino, sizeof(t->ino), t);
    }
    return t;
}

/* @path is NULL if @dir is the current directory, and otherwise comes from run_path(). */
static void locate(struct run *x, struct tracked *t, const struct place *dir, const char *name, const char *path)
{
    t->dir = dir;
    t->name = pool_copy(&x->walk.pool, name, strlen(name));
    t->path = path ? path : run_path(x, name);
}

static bool is_at(const struct run *x, const struct tracked *t, const char *name)
{
    return t->name && t->dir == walk_here(&x->walk)->place && strcmp(t->name, name) == 0;
}

/* Notes that the live file @name is in the way. Returns it if it is a stray that must not lose this name yet. */
static struct tracked *in_the_way(struct run *x, const char *name, const struct stat *is)
{
    struct tracked *t = track(x, is->st_ino);

    if (S_ISREG(is->st_mode) && may_recreate(x, is) && (protection_here(x)->lock & RETAIN_OBJECT_LOCK))
        return NULL; /* A locked version can be deleted, but not renamed. */
    if (!t->name)
        locate(x, t, walk_here(&x->walk)->place, name, NULL);
    return t->missing && !t->restored && !t->may_go && is_at(x, t, name) ? t : NULL;
}

static void keep_stray(struct run *x, struct tracked *t)
{
    t->kept = x->unfinished = true;
    walk_here(&x->walk)->marks |= HOLDS_WANTED | ENTRIES_CHANGED;
}

/* Renames the stray @t in the current directory, where it used to be called @name. */
static bool stray_make_way(struct run *x, struct tracked *t, const char *name)
{
    char *spare = run_spare_name(x, name);
    bool done = renameat2(here(x, LIVE), t->name, here(x, LIVE), spare, RENAME_NOREPLACE) == 0;

    if (done)
        locate(x, t, t->dir, spare, NULL);
    else
        run_problem(x, t->name, "cannot rename", -errno);
    free(spare);
    return done;
}

bool file_moved_away(const struct run *x, const char *name, const struct stat *is)
{
    const struct tracked *t = is_real(x) ? NULL : tracked_find(x, is->st_ino);

    if (!t || !t->moved || !is_at(x, t, name))
        return false;
    walk_here(&x->walk)->marks |= ENTRIES_CHANGED;
    return true;
}

void files_report_kept(struct run *x)
{
    for (struct tracked *t = x->tracked; t; t = t->hh.next) {
        if (t->kept && !t->restored) {
            rollback_problem(x->r, tc_strdup(t->path), tc_strdup("was kept, because it cannot be restored under its name in the snapshot"));
        } else if (t->kept && !t->moved && !is_real(x)) { /* A later pass would delete it. */
            x->r->deleted++;
            if (x->kind == PASS_DRY_RUN)
                x->r->planned(x->r, "delete", t->path);
        }
        t->kept = false;
    }
}

/* ---- matches ---- */

static struct match *match_find(const struct run *x, uint64_t saved)
{
    struct match *m;

    HASH_FIND(by_saved, x->by_saved, &saved, sizeof(saved), m);
    return m;
}

/* The name @name of the file @was is in order, and leads to the inode @live. */
static void matched(struct run *x, const char *name, const struct stat *was, uint64_t live, bool is_new)
{
    struct tracked *t = tracked_find(x, ino_count(was->st_ino));
    struct match *m = match_find(x, was->st_ino);

    if (m)
        return;
    scope_count(x, S_ISREG(was->st_mode) ? (uint64_t)was->st_size : 0);
    if (t) {
        x->steps += !t->restored;
        t->restored = true;
        t->home_live = is_new ? 0 : live;
    }
    if (was->st_nlink == 1 && !(is_new && live))
        return;
    m = pool_alloc(&x->matches, sizeof(*m));
    *m = (struct match){.saved = was->st_ino, .live = live, .is_new = is_new, .dir = walk_here(&x->walk)->place,
                        .quota = walk_here(&x->walk)->context};
    m->name = was->st_nlink > 1 ? pool_copy(&x->matches, name, strlen(name)) : NULL;
    HASH_ADD(by_saved, x->by_saved, saved, sizeof(m->saved), m);
    if (live)
        HASH_ADD(by_live, x->by_live, live, sizeof(m->live), m);
}

static void match_drop(struct run *x, struct match *m)
{
    HASH_DELETE(by_saved, x->by_saved, m);
    if (m->live)
        HASH_DELETE(by_live, x->by_live, m); // NOLINT(clang-analyzer-core.NullDereference): it does not follow uthash
}

void files_forget_plan(struct run *x)
{
    HASH_CLEAR(by_live, x->by_live);
    HASH_CLEAR(by_saved, x->by_saved);
    wire_arena_fini(&x->matches);
    for (struct tracked *t = x->tracked; t; t = t->hh.next)
        t->restored = t->moved = false;
}

void files_free(struct run *x)
{
    files_forget_plan(x);
    HASH_CLEAR(hh, x->tracked);
}

/* ---- comparing ---- */

static bool same_data(int from, int to, off_t size)
{
    char path[FD_PATH_MAX];
    int a = open(fd_path(from, path), O_RDONLY | O_NONBLOCK | O_CLOEXEC), b = open(fd_path(to, path), O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    size_t piece = (size_t)MIN(size, (off_t)COMPARED_MAX);
    char *both = tc_malloc(2 * piece);
    bool same = a >= 0 && b >= 0;

    for (off_t at = 0; same && at < size; at += (off_t)piece) {
        ssize_t n = (ssize_t)MIN(size - at, (off_t)piece);

        same = pread(a, both, piece, at) == n && pread(b, both + piece, piece, at) == n && memcmp(both, both + piece, (size_t)n) == 0;
    }
    free(both);
    close_fd(&a);
    close_fd(&b);
    return same;
}

static bool same_content(const struct run *x, int from, const struct stat *was, int to, const struct stat *is)
{
    char a[PATH_MAX], b[PATH_MAX];
    ssize_t n;

    if (was->st_size == 0)
        return true;
    if (S_ISREG(was->st_mode))
        return (!may_recreate(x, was) || (was->st_size <= COMPARED_MAX && was->st_blocks == is->st_blocks)) &&
               same_data(from, to, was->st_size);
    n = readlinkat(from, "", a, sizeof(a));
    return n > 0 && readlinkat(to, "", b, sizeof(b)) == n && memcmp(a, b, (size_t)n) == 0;
}

/*
 * Compares @name in the snapshot with @live_name in @live_dir.
 *
 * Every change of a file raises its ctime, which no program can set, so the same inode with the same ctime is unchanged. Any other file
 * has to be compared. Its number of links counts too: it must not stand for two files of the snapshot.
 */
static bool is_unchanged(struct run *x, const char *name, const struct stat *was, int live_dir, const char *live_name,
                         const struct stat *is)
{
    const struct match *taken;
    uint64_t live = is->st_ino;
    struct restore_limits limits;
    struct stat opened;
    int from, to;
    bool same;

    HASH_FIND(by_live, x->by_live, &live, sizeof(live), taken);
    if (taken || was->st_dev != is->st_dev || ((was->st_mode ^ is->st_mode) & S_IFMT) || was->st_size != is->st_size ||
        was->st_rdev != is->st_rdev || !same_time(&was->st_mtim, &is->st_mtim) || is->st_nlink > was->st_nlink)
        return false;
    if (ino_count(was->st_ino) == live && was->st_mode == is->st_mode && same_time(&was->st_ctim, &is->st_ctim))
        return true;
    from = openat(here(x, SAVED), name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    to = openat(live_dir, live_name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    same = from >= 0 && to >= 0 && fstat(to, &opened) == 0 && opened.st_ino == live && opened.st_dev == is->st_dev &&
           restore_limits_find(live_dir, live_name, was->st_mode, &limits) == 0 && version_attrs_equal(from, was, to, is, &limits) &&
           same_content(x, from, was, to, is);
    if (same)
        run_note_limits(x, name, was, &limits);
    close_fd(&from);
    close_fd(&to);
    return same;
}

/* ---- putting a file in place ---- */

/* One name of the snapshot that has to be restored. */
struct slot {
    const char *name;
    const struct stat *was, *is;
    struct tracked *stray; /* @is, if that has to survive */
    struct stat moved;     /* what @is points to after a stray has been moved here */
    struct restore_limits limits;
    char step[VERSION_STEP_MAX];
};

/* The stray gets a spare name first, if it is a version of a bucket, or if an exchange would take it out of a private directory. */
static int slot_fill_in_two_steps(struct run *x, struct slot *s, int from_dir, const char *from_name)
{
    if (!stray_make_way(x, s->stray, s->name))
        return -EINVAL;
    keep_stray(x, TAKE(s->stray));
    s->is = NULL;
    return renameat(from_dir, from_name, here(x, LIVE), s->name) < 0 ? -errno : 0;
}

/* Renames @from_name in @from_dir, which is the place @from, to the slot. A stray that is in the slot gets the other name. */
static int slot_fill(struct run *x, struct slot *s, int from_dir, const struct place *from, const char *from_name, const char *from_path)
{
    if (is_real(x) && s->stray && from != walk_here(&x->walk)->place && privacy_is_lost(walk_here(&x->walk)->place, NULL))
        return slot_fill_in_two_steps(x, s, from_dir, from_name);
    if (is_real(x) && renameat2(from_dir, from_name, here(x, LIVE), s->name, s->stray ? RENAME_EXCHANGE : 0) < 0)
        return errno == EINVAL && s->stray ? slot_fill_in_two_steps(x, s, from_dir, from_name) : -errno;
    if (s->stray && is_real(x))
        locate(x, s->stray, from, from_name, from_path);
    if (s->stray)
        keep_stray(x, s->stray);
    s->stray = NULL;
    return 0;
}

/* The caller frees it. */
static char *saved_path(const struct run *x, const struct slot *s)
{
    char dir[FD_PATH_MAX];

    return tc_asprintf("%s/%s", fd_path(here(x, SAVED), dir), s->name);
}

/* The limits for a file that is put into the slot. */
static int slot_limits(struct run *x, const struct slot *s, struct restore_limits *out)
{
    int r = restore_limits_find(s->is && x->kind != PASS_PLAN ? here(x, LIVE) : -1, s->name, s->was->st_mode, out);
    char *saved;

    if (r < 0 || x->kind == PASS_PLAN || !S_ISREG(s->was->st_mode))
        return r;
    saved = saved_path(x, s);
    r = restore_limits_withhold(out, run_nearest_live(x), saved, x->r->saved_at);
    free(saved);
    return r;
}

/* If the file in the slot is private, so becomes the existing file @name in @dir that is about to take its place. */
static int pass_on_privacy(struct run *x, const struct slot *s, int dir, const char *name)
{
    struct restore_limits limits;
    int r = slot_limits(x, s, &limits);
    const bool is_private = limits.object.is_private || limits.object.withheld;

    if (r < 0 || (!is_private && !limits.withholds))
        return r;
    if (!is_private) /* It keeps its own ACL. */
        limits = (struct restore_limits){.object.withheld_until = limits.object.withheld_until, .replaces = true, .withholds = true};
    run_note_limits(x, s->name, s->was, &limits);
    return is_real(x) ? restore_limits_apply(&limits, dir, name) : 0;
}

/* Moves the stray @t to the slot, if that is possible. Returns true if the slot then needs nothing else. */
static bool move_back(struct run *x, struct slot *s, struct tracked *t)
{
    struct stat dir, st;
    int from = walk_open_place(&x->walk, t->dir, &dir);
    bool found = from >= 0 && fstatat(from, t->name, &st, AT_SYMLINK_NOFOLLOW) == 0 && st.st_ino == t->ino;
    bool same = found && is_unchanged(x, s->name, s->was, from, t->name, &st);
    bool exposes = found && !same && /* It has content that the snapshot lacks. */
                   (restore_limits_is_granted(run_nearest_live(x)) || privacy_is_lost(t->dir, privacy_nearest_place(x)));

    t->may_go = t->may_go || (exposes && x->quotas && may_recreate(x, &st) && may_recreate(x, s->was));
    t->moved = found && !exposes && caller_may_move(x, from, t->name, &st) && pass_on_privacy(x, s, from, t->name) == 0 &&
               slot_fill(x, s, from, t->dir, t->name, t->path) == 0;
    if (t->moved)
        settings_moved(x, from);
    close_fd(&from);
    if (!t->moved)
        return false;
    t->restored = true;
    s->moved = st;
    s->is = &s->moved;
    scope_grows(x, t->dir->notes->quota, st.st_size > 0, true);
    run_changed(x, s->name, &x->r->moved);
    if (same) {
        matched(x, s->name, s->was, t->ino, true);
        protection_file_restored(x, s->name, s->was);
    }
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
    close_fd(&fd);
    (void)close(dir);
    return r;
}

/* Makes a link or a copy under a temporary name, and renames it to the slot. */
static int replace_by_rename(struct run *x, struct slot *s, uint64_t *ret_ino)
{
    const struct match *m = match_find(x, s->was->st_ino);
    int dir = here(x, LIVE), from = openat(here(x, SAVED), s->name, O_PATH | O_NOFOLLOW | O_CLOEXEC), r;
    struct tracked *stray = s->stray;
    struct stat made;
    char *temp;

    if (from < 0)
        return -errno;
    temp = version_temp(dir);
    (void)snprintf(s->step, sizeof(s->step), "hard link");
    r = m && m->name ? link_match(x, m, temp) : version_copy_fd(from, s->was, dir, temp, &s->limits, s->step);
    if (r == 0) {
        r = fstatat(dir, temp, &made, AT_SYMLINK_NOFOLLOW) < 0 ? -errno : m ? pass_on_privacy(x, s, dir, temp) : 0;
        r = r < 0 ? r : slot_fill(x, s, dir, walk_here(&x->walk)->place, temp, NULL);
        if (r == 0)
            *ret_ino = made.st_ino;
        else
            (void)unlinkat(dir, temp, 0);
    }
    if (r == 0 && stray && is_at(x, stray, temp)) /* The temporary name would keep it out of the trash. */
        (void)stray_make_way(x, stray, s->name);
    free(temp);
    (void)close(from);
    return r;
}

/* Lets the metadata cluster exchange one regular file for a clone of the other (PROTOCOL 16.9), which needs no room for both. */
static bool replace_in_place(struct run *x, const struct slot *s, uint64_t *ret_ino)
{
    const struct walk_level *l = walk_here(&x->walk);
    struct trash_req req = {.has_ctx = true, .op = TRASH_RESTORE, .replace = true, .dir = l->place->ino, .name = wire_str_of(s->name),
                            .version = s->was->st_ino, .version_dir = l->saved_ino};
    int dir = openat(l->fd[LIVE], ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int source = openat(l->fd[SAVED], ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct trash_res res;
    bool done = dir >= 0 && source >= 0 && mount_request_from(dir, source, MSG_TRASH, &req, &res) == 0;

    if (done)
        *ret_ino = res.ino;
    close_fd(&dir);
    close_fd(&source);
    return done;
}

/* In place, the version would have its own ACL and mode for a moment. */
static bool may_replace_in_place(const struct run *x, struct slot *s)
{
    char *saved = saved_path(x, s);
    const bool allowed = restore_limits_allow_in_place(&s->limits, here(x, LIVE), saved);

    free(saved);
    if (!allowed)
        (void)snprintf(s->step, sizeof(s->step), "keeping it private in S3 needs space for both versions");
    return allowed;
}

static int replace(struct run *x, struct slot *s, uint64_t *ret_ino)
{
    int r = replace_by_rename(x, s, ret_ino);

    if ((r != -EDQUOT && r != -ENOSPC) || !s->is || s->stray || match_find(x, s->was->st_ino))
        return r;
    if (S_ISREG(s->was->st_mode) && S_ISREG(s->is->st_mode))
        return may_replace_in_place(x, s) && replace_in_place(x, s, ret_ino) ? 0 : r;
    /* The name has changed its type, or holds no data. The plan has shown that the quota has room once the name is free. */
    if (r != -EDQUOT || unlinkat(here(x, LIVE), s->name, 0) < 0)
        return r;
    x->steps++;
    return replace_by_rename(x, s, ret_ino);
}

/* Notes what the quotas have to admit for a new file in the slot. */
static void plan_growth(struct run *x, const struct slot *s)
{
    bool frees = s->is && !s->stray && s->is->st_nlink == 1;
    off_t freed = frees && S_ISREG(s->is->st_mode) ? s->is->st_size : 0;
    bool regular = S_ISREG(s->was->st_mode);

    scope_grows(x, NULL, regular && s->was->st_size > freed, !frees || !regular || !S_ISREG(s->is->st_mode));
}

static void slot_restore(struct run *x, struct slot *s, const struct match *m)
{
    char what[VERSION_STEP_MAX + 32];
    uint64_t ino = 0;
    int r = x->kind == PASS_PLAN ? 0 : slot_limits(x, s, &s->limits);

    if (!m)
        plan_growth(x, s);
    if (r == 0 && s->is && !s->stray)
        protection_keep_present(x, s->name, s->is);
    r = r < 0 ? r : is_real(x) ? replace(x, s, &ino) : slot_fill(x, s, -1, NULL, NULL, NULL);
    if (r < 0) {
        (void)snprintf(what, sizeof(what), "cannot restore%s%s", *s->step ? ": " : "", s->step);
        run_problem(x, s->name, what, r);
        return;
    }
    if (!m || s->limits.object.is_private || s->limits.object.withheld) /* Otherwise a further link has the ACL of the first. */
        run_note_limits(x, s->name, s->was, &s->limits);
    matched(x, s->name, s->was, ino, true);
    protection_file_restored(x, s->name, s->was);
    run_changed(x, s->name, &x->r->restored);
}

/* ---- one name ---- */

/* The live file @is stays although it differs. */
static void count_leftover(struct run *x, const struct stat *is)
{
    if (is && is->st_nlink == 1)
        scope_count(x, S_ISREG(is->st_mode) ? (uint64_t)is->st_size : 0);
}

static bool left_locked(struct run *x, const char *name, const struct stat *is)
{
    if (!is_locked(x, name, is))
        return false;
    run_problem(x, name, "is locked and was left as it is; see `tercet lock show`", 0);
    count_leftover(x, is);
    return true;
}

/* This name is to become a hard link to one that comes later in the walk. */
static void wait_for_home(struct run *x, const char *name, const struct stat *is, const struct tracked *t)
{
    if (is && is->st_ino == t->home_live) {
        x->r->unchanged++;
    } else if (is_real(x)) {
        x->unfinished = true;
        run_problem(x, name, "cannot be restored without its other hard link, which is below a quota", 0);
    } else {
        run_changed(x, name, &x->r->restored);
    }
}

void file_restore(struct run *x, const char *name, const struct stat *was, const struct stat *is)
{
    const struct quota_scope *quota = walk_here(&x->walk)->context;
    struct tracked *t = tracked_find(x, ino_count(was->st_ino));
    struct slot s = {.name = name, .was = was, .is = is};
    struct match *m = match_find(x, was->st_ino);

    if (m && x->kind == PASS_PLAN && m->quota != quota && scope_within(quota, m->quota)) {
        t = track(x, ino_count(was->st_ino));
        t->home_depth = scope_depth(quota);
        match_drop(x, TAKE(m));
    }
    if (!m && t && scope_depth(quota) < t->home_depth) {
        wait_for_home(x, name, is, t);
        return;
    }
    if (is && (m ? m->live == is->st_ino : is_unchanged(x, name, was, here(x, LIVE), name, is))) {
        x->r->unchanged += !m || !m->is_new;
        matched(x, name, was, is->st_ino, false);
        return;
    }
    if (is && left_locked(x, name, is))
        return;
    t = track(x, ino_count(was->st_ino));
    if (is && is->st_ino == t->ino)
        t->restored = true; /* It has this name, so its others may go. */
    else if (is)
        s.stray = in_the_way(x, name, is);
    t->missing = true;

    if (!caller_may_change(x)) {
        run_problem(x, name, "cannot restore", -EACCES);
    } else if (is && !s.stray && !may_recreate(x, is)) {
        needs_root(x, name, "was not replaced", is);
    } else if (!m && t->name && !t->restored && move_back(x, &s, t)) {
        return;
    } else if (!may_recreate(x, was)) {
        needs_root(x, name, "was not restored", was);
    } else if (s.is == &s.moved && !may_recreate(x, &s.moved)) {
        needs_root(x, name, "was moved back but not replaced", &s.moved);
    } else if (m && !scope_within(m->quota, quota)) {
        run_problem(x, name, "cannot restore a hard link between two quotas; remove one of them and try again", 0);
    } else {
        slot_restore(x, &s, m);
        return;
    }
    count_leftover(x, s.is);
}

/* Returns like unlinkat(). */
static int file_unlink(struct run *x, const char *name, const struct stat *is)
{
    protection_keep_present(x, name, is);
    return unlinkat(here(x, LIVE), name, 0);
}

bool file_delete(struct run *x, const char *name, const struct stat *is, bool name_needed)
{
    struct tracked *stray;

    if (left_locked(x, name, is))
        return false;
    stray = in_the_way(x, name, is);
    if (!caller_may_change(x)) {
        run_problem(x, name, "cannot delete", -EACCES);
    } else if (stray) {
        keep_stray(x, stray);
        return name_needed && (!is_real(x) || stray_make_way(x, stray, name));
    } else if (!may_recreate(x, is)) {
        needs_root(x, name, "was not deleted", is);
    } else if (is_real(x) && file_unlink(x, name, is) < 0 && errno != ENOENT) {
        run_problem(x, name, "cannot delete", -errno);
    } else {
        run_changed(x, name, &x->r->deleted);
        return true;
    }
    count_leftover(x, is);
    return false;
}
