/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps files as private as their directories made them while a rollback (rollback.h) changes those directories and moves entries between
 * them. Until a directory is finished, it holds both present files and files that return, so it must be as private as it is now and as it
 * was in the snapshot.
 */
#include "cli/files/dir_access.h"
#include "cli/files/rollback_int.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#define OTHERS ((mode_t)(S_IRWXG | S_IRWXO))

void privacy_survey(struct place *p, int fd)
{
    char path[FD_PATH_MAX];

    p->notes->access = dir_access_of(fd_path(fd, path));
}

static bool is_private(const struct place *p)
{
    return p->notes->access.mode && !dir_access_is_open(&p->notes->access);
}

const struct place *privacy_nearest_place(const struct run *x)
{
    const struct walk_level *l = walk_here(&x->walk);

    while (l > x->walk.levels && !l->place)
        l--;
    return l->place;
}

/* Each private directory on the one path needs a counterpart on the other, which may be itself. */
bool privacy_is_lost(const struct place *from, const struct place *to)
{
    for (; from; from = from->parent) {
        const struct place *guard = is_private(from) ? to : NULL;

        while (guard && guard != from && (!is_private(guard) || dir_access_exceeds(&from->notes->access, &guard->notes->access)))
            guard = guard->parent;
        if (is_private(from) && (!guard || guard == from))
            return !guard;
    }
    return false;
}

/* A chmod by a user who is not in the directory's group would drop its setgid bit for good. */
static bool may_restrict(const struct stat *st)
{
    return caller_owns(st) && (!(st->st_mode & S_ISGID) || caller_in_group(st->st_gid));
}

static bool access_change(const char *path, const struct stat *st, mode_t mode, uid_t uid)
{
    return chmod(path, mode & 07777) == 0 && (st->st_uid == uid || chown(path, uid, (gid_t)-1) == 0);
}

static bool is_closed_top(const struct run *x)
{
    return x->r->opened_above && walk_here(&x->walk) == x->walk.levels;
}

/* Returns 0 or -errno. A pass that changes nothing foresees a refusal. */
static int restrict_current(struct run *x, const char *saved, const char *live)
{
    const struct walk_level *l = walk_here(&x->walk);
    struct restore_limits limits;
    struct dir_access narrow;
    struct stat was, is;

    if (fstat(l->fd[SAVED], &was) < 0 || fstat(l->fd[LIVE], &is) < 0)
        return -errno;
    if (!dir_narrow(saved, live, &narrow))
        narrow = (struct dir_access){.mode = is.st_mode, .uid = is.st_uid};
    if (is_closed_top(x)) {
        narrow.mode &= ~OTHERS;
        narrow.uid = was.st_uid == is.st_uid ? narrow.uid : geteuid();
    }
    if (narrow.mode == is.st_mode && narrow.uid == is.st_uid)
        return 0;
    if (restore_limits_find(l->fd[LIVE], "", was.st_mode, &limits) < 0)
        limits.object.withheld = ~is.st_mode & OTHERS;
    else if (!is_closed_top(x) && version_attrs_equal(l->fd[SAVED], &was, l->fd[LIVE], &is, &limits))
        return 0;
    if (!may_restrict(&is))
        return -EPERM;
    if (!is_real(x))
        return 0;
    if (!access_change(live, &is, narrow.mode, narrow.uid))
        return -errno;
    l->place->notes->withheld = limits.object.withheld;
    l->place->notes->restricted = true;
    return 0;
}

bool privacy_enter(struct run *x)
{
    const struct walk_level *l = walk_here(&x->walk);
    char saved[FD_PATH_MAX], live[FD_PATH_MAX];
    int r;

    if (!l->has[SAVED] || l->fd[LIVE] < 0 || (l->marks & CREATED) || l->place->notes->restricted)
        return true;
    r = restrict_current(x, fd_path(l->fd[SAVED], saved), fd_path(l->fd[LIVE], live));
    if (r == 0 || (!is_closed_top(x) && !dir_is_more_open(saved, live)))
        return true; /* The error recurs when the directory gets its attributes, and is reported then. */
    if (r == -EPERM)
        run_problem(x, NULL, "is more open than the directory in the snapshot, and only root can change that; rename it", 0);
    else
        run_problem(x, NULL, "was left as it is, because it cannot be made as private as in the snapshot", r);
    return false;
}

static bool access_set(const struct place *p, int parent, mode_t mode, uid_t uid)
{
    char path[FD_PATH_MAX];
    struct stat st;
    int fd = walk_open(parent, p->name, &st);
    const bool done = fd >= 0 && st.st_ino == p->ino && access_change(fd_path(fd, path), &st, mode, uid);

    close_fd(&fd);
    return done;
}

bool privacy_close(const struct run *x, struct place *p, int parent, const struct stat *st)
{
    if (!may_restrict(st))
        return false;
    p->notes->counted = true; /* The move counts as its change. */
    if (!is_real(x))
        return true;
    p->notes->restricted = true;
    p->notes->access = (struct dir_access){.mode = S_IFDIR | S_IRWXU, .uid = geteuid()};
    return access_set(p, parent, st->st_mode & ~OTHERS, geteuid());
}

void privacy_reopen(struct place *p, int parent, const struct stat *st)
{
    char at[FD_PATH_MAX], *path;

    if (!p->notes->restricted || !access_set(p, parent, st->st_mode, st->st_uid))
        return;
    path = tc_asprintf("%s/%s", fd_path(parent, at), p->name);
    p->notes->restricted = p->notes->counted = false;
    p->notes->access = dir_access_of(path);
    free(path);
}

bool privacy_holds_present(const struct run *x, uint64_t marks)
{
    return (marks & HOLDS_PRESENT) || (is_real(x) && (marks & HOLDS_WANTED));
}

bool privacy_holds_back(const struct run *x)
{
    const struct walk_level *l = walk_here(&x->walk);
    char saved[FD_PATH_MAX], live[FD_PATH_MAX];

    return privacy_holds_present(x, l->marks) && l->place && is_private(l->place) && l->fd[LIVE] >= 0 &&
           dir_is_more_open(fd_path(l->fd[LIVE], live), fd_path(l->fd[SAVED], saved));
}

void privacy_limit_top(struct run *x, struct stat *was, struct restore_limits *limits)
{
    const struct walk_level *l = walk_here(&x->walk);
    char saved[FD_PATH_MAX], *what;
    bool keeps_owner_out;

    if (!is_closed_top(x) ||
        (x->r->restored + x->r->moved <= l->place->notes->counted &&
         !dir_admits_more(&l->place->notes->access, fd_path(l->fd[SAVED], saved))))
        return;
    keeps_owner_out = was->st_uid != l->place->notes->access.uid && was->st_uid != geteuid() && geteuid() == 0;
    if (!keeps_owner_out && !(was->st_mode & OTHERS))
        return;
    what = tc_asprintf("admits only %s, because a directory above it was more private in the snapshot; it had the owner %u and the mode "
                       "%04o, which you can set again", keeps_owner_out ? "root" : "its owner", (unsigned)was->st_uid,
                       was->st_mode & 07777);
    run_problem(x, NULL, what, 0);
    free(what);
    limits->object.withheld |= OTHERS;
    was->st_uid = keeps_owner_out ? 0 : was->st_uid;
}
