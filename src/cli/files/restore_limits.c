/* SPDX-License-Identifier: Apache-2.0 */
/* Implements restore_limits.h through the mount. */
#include "cli/files/restore_limits.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "cli/files/version_copy.h"
#include "common/host/tree_walk.h"
#include "namespace/acl.h"

static char buffer[2][XATTR_SIZE_MAX];

/* A record that the caller may not read grants nothing. */
static bool has_public_read(const char *path)
{
    ssize_t n = getxattr(path, XATTR_S3_RECORD, buffer[0], XATTR_SIZE_MAX);

    return n > 0 && s3_record_withdraw(buffer[0], (size_t)n) != (size_t)n;
}

static uint64_t withheld_until(const char *path)
{
    ssize_t n = getxattr(path, XATTR_S3_RECORD, buffer[0], XATTR_SIZE_MAX);

    return n > 0 ? s3_record_withheld_until(buffer[0], (size_t)n) : 0;
}

/* Returns 1, 0 or an error. Unlike reading an attribute, listing it needs no permission. */
static int has_xattr(const char *path, const char *name)
{
    ssize_t n = listxattr(path, buffer[0], XATTR_SIZE_MAX);

    for (ssize_t at = 0; at < n; at += (ssize_t)strlen(buffer[0] + at) + 1) {
        if (strcmp(buffer[0] + at, name) == 0)
            return 1;
    }
    return n >= 0 || errno == EOPNOTSUPP ? 0 : -errno;
}

/* Returns 1, 0 or an error. Root does not need the alias, which mounts of release 0.3.0 lack. */
static int has_bucket_acl(const char *path, void *arg TC_UNUSED)
{
    if (getxattr(path, geteuid() == 0 ? XATTR_S3_BUCKET_ACL : XATTR_S3_BUCKET_ACL_ALIAS, NULL, 0) >= 0)
        return 1;
    return errno == ENODATA || errno == EOPNOTSUPP ? 0 : -errno;
}

/* The time in a seal (DISK_FORMAT.md), or 0. @alias is its name. */
static int read_seal_time(const char *path, const char *alias, uint64_t *out)
{
    ssize_t n = getxattr(path, geteuid() == 0 ? s3_xattr_unalias(alias) : alias, buffer[0], XATTR_SIZE_MAX - 1);

    buffer[0][MAX(n, 0)] = '\0';
    *out = strtoull(buffer[0], NULL, 10);
    return n >= 0 || errno == ENODATA || errno == EOPNOTSUPP ? 0 : -errno;
}

static int read_grant_times(const char *path, struct s3_grant_times *out)
{
    int r = read_seal_time(path, S3_ALIAS_PREFIX "seal.acl", &out->acl);

    r = r < 0 ? r : read_seal_time(path, S3_ALIAS_PREFIX "seal.policy", &out->policy);
    return r < 0 || !(out->acl || out->policy) ? r : read_seal_time(path, S3_ALIAS_PREFIX "seal.public-access-block", &out->unblocked);
}

static int has_grant_of_unknown_age(const char *path, void *arg TC_UNUSED)
{
    struct s3_grant_times times = {0};

    (void)read_grant_times(path, &times);
    return (!times.acl && has_bucket_acl(path, NULL) > 0) || (!times.policy && getxattr(path, S3_SETTING_PREFIX "policy", NULL, 0) >= 0);
}

/* Calls @visit for the directory @start in @dir and for those above it on the device @dev, until it returns something other than 0. */
static int visit_ancestors(int dir, const char *start, dev_t dev, int (*visit)(const char *path, void *arg), void *arg)
{
    int fd = openat(dir, start, O_PATH | O_CLOEXEC), r = 0;
    char path[FD_PATH_MAX];
    struct stat st;

    for (ino_t below = 0; r == 0; below = st.st_ino) {
        int child = fd;

        if (fd < 0 && errno == EACCES) /* The caller may not search the directories further up. */
            break;
        r = fd < 0 || fstat(fd, &st) < 0 ? -EIO : 0;
        if (r < 0 || st.st_dev != dev || st.st_ino == below)
            break;
        r = visit(fd_path(fd, path), arg);
        fd = openat(child, "..", O_PATH | O_CLOEXEC);
        (void)close(child);
    }
    close_fd(&fd);
    return r;
}

static const char *entry_path(int dir, const char *name, char out[FD_PATH_MAX + NAME_MAX + 1])
{
    char path[FD_PATH_MAX];

    (void)snprintf(out, FD_PATH_MAX + NAME_MAX + 1, "%s%s%s", fd_path(dir, path), *name ? "/" : "", name);
    return out;
}

int restore_limits_find(int dir, const char *name, mode_t saved_mode, struct restore_limits *out)
{
    char path[FD_PATH_MAX + NAME_MAX + 1];
    int is_private, in_bucket = 0;
    struct stat is;

    *out = (struct restore_limits){.object.not_public = true, .is_left_alone = S_ISDIR(saved_mode) ? xattr_is_s3_grant : NULL};
    if (dir < 0 || (!S_ISREG(saved_mode) && !S_ISDIR(saved_mode)))
        return 0;
    if (fstatat(dir, name, &is, AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH) < 0)
        return errno == ENOENT ? 0 : -errno;
    if ((is.st_mode ^ saved_mode) & S_IFMT)
        return 0;
    is_private = has_xattr(entry_path(dir, name, path), XATTR_S3_PRIVATE);
    if (saved_mode & s3_limits_of(is.st_mode, false, false, true).withheld)
        in_bucket = visit_ancestors(dir, *name ? "." : "..", is.st_dev, has_bucket_acl, NULL);
    *out = (struct restore_limits){.object = s3_limits_of(is.st_mode, has_public_read(path), is_private > 0, in_bucket > 0),
                                   .replaces = true, .is_left_alone = S_ISDIR(saved_mode) ? xattr_is_s3_setting : NULL};
    out->object.withheld_until = S_ISREG(saved_mode) ? withheld_until(path) : 0;
    return is_private < 0 ? is_private : MIN(in_bucket, 0);
}

/* ---- grants and absences ---- */

/* What a directory and those above it have. It is kept for the next call, because a rollback asks for each file of a directory. */
struct ancestry {
    dev_t dev;
    ino_t ino;
    bool is_granted, has_object_acls;
    struct s3_grant_times *grants;
    struct absence *absences;
    size_t n_grants, n_absences;
};

int absence_read(const char *path, struct absence *out)
{
    char text[XATTR_S3_ABSENCE_SIZE] = "", *end;

    if (getxattr(path, XATTR_S3_ABSENCE, text, sizeof text - 1) < 0 && errno != ENODATA && errno != EOPNOTSUPP)
        return -errno;
    out->from = strtoull(text, &end, 10);
    out->to = strtoull(end, &end, 10);
    out->btime = strtoull(end, &end, 10);
    out->named = strtoull(end, &end, 10);
    out->entered = strtoull(end, &end, 10);
    out->lost_from = strtoull(end, NULL, 10);
    return 0;
}

static int note_absence(const char *path, void *arg)
{
    struct ancestry *a = arg;
    struct absence one = {0};
    const int r = absence_read(path, &one);

    if (one.to) {
        a->absences = array_grow(a->absences, a->n_absences, sizeof(*a->absences));
        a->absences[a->n_absences++] = one;
    }
    return r;
}

static int note_grants(const char *path, void *arg)
{
    const char *object_acls = geteuid() == 0 ? S3_SETTING_PREFIX "object-acls" : S3_ALIAS_PREFIX "object-acls";
    struct ancestry *a = arg;
    struct s3_grant_times times = {0};
    const int r = read_grant_times(path, &times);

    if (times.acl || times.policy) {
        a->grants = array_grow(a->grants, a->n_grants, sizeof(*a->grants));
        a->grants[a->n_grants++] = times;
    }
    a->is_granted = a->is_granted || a->n_grants || has_grant_of_unknown_age(path, NULL);
    a->has_object_acls = a->has_object_acls || getxattr(path, object_acls, NULL, 0) >= 0;
    return r;
}

static int ancestry_load(struct ancestry *a, const char *dir, int (*visit)(const char *path, void *arg))
{
    struct stat st;
    int r;

    if (stat(dir, &st) < 0)
        return -errno;
    if (st.st_dev == a->dev && st.st_ino == a->ino)
        return 0;
    free(a->grants);
    free(a->absences);
    *a = (struct ancestry){.dev = st.st_dev};
    r = visit_ancestors(AT_FDCWD, dir, st.st_dev, visit, a);
    a->ino = r == 0 ? st.st_ino : 0;
    return r;
}

static struct ancestry destination; /* only its grants */

static int destination_load(int dir)
{
    char path[FD_PATH_MAX];

    return ancestry_load(&destination, fd_path(dir, path), note_grants);
}

static uint64_t grant_within(uint64_t from, uint64_t to)
{
    uint64_t newest = 0;

    for (size_t i = 0; i < destination.n_grants; i++)
        newest = MAX(newest, s3_grant_within(destination.grants[i], from, to));
    return newest;
}

/* Finds the newest grant of the destination at whose time the file @path was absent, alone or with a directory. @path has a slash. */
static int find_missed_grant(const char *path, uint64_t *out)
{
    static struct ancestry source;
    char *dir = tc_asprintf("%.*s", (int)(strrchr(path, '/') + 1 - path), path);
    struct absence own = {0};
    int r = ancestry_load(&source, dir, note_absence);

    free(dir);
    r = r < 0 ? r : absence_read(path, &own);
    *out = grant_within(own.from, own.to);
    for (size_t i = 0; i < source.n_absences; i++) {
        if (own.btime <= source.absences[i].to)
            *out = MAX(*out, grant_within(source.absences[i].from, source.absences[i].to));
    }
    return r;
}

int restore_limits_withhold(struct restore_limits *l, int dir, const char *saved, uint64_t saved_at)
{
    int r = destination_load(dir);
    uint64_t granted = grant_within(saved_at, UINT64_MAX);

    if (r == 0 && !granted && destination.n_grants)
        r = find_missed_grant(saved, &granted);
    for (size_t i = 0; !l->replaces && i < destination.n_grants; i++) { /* It may have been made private before it was deleted. */
        if (destination.grants[i].acl)
            granted = MAX(granted, s3_grant_within(destination.grants[i], 0, UINT64_MAX));
    }
    l->withholds = granted != 0;
    l->object.withheld_until = MAX(l->object.withheld_until, granted);
    return r;
}

bool restore_limits_is_granted(int dir)
{
    return destination_load(dir) < 0 || destination.is_granted;
}

static bool is_withheld(const char *path)
{
    uint64_t missed = 0;

    return !has_public_read(path) && (grant_within(0, withheld_until(path)) || (find_missed_grant(path, &missed) == 0 && missed));
}

static bool holds_withheld(const char *top)
{
    struct tree_walk w = {.enters_binds = true};
    bool more = walk_begin(&w, open(top, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC), top) == 0, found = false;

    while (more && !found) {
        struct walk_entry e;
        const enum walk_step step = walk_step(&w, &e);
        char *path = step == WALK_FILE && e.is_regular ? tc_asprintf("/proc/self/fd/%d/%s", walk_here(&w)->fd[LIVE], e.name) : NULL;

        more = step != WALK_END;
        found = path && is_withheld(path);
        free(path);
    }
    walk_fini(&w);
    return found;
}

bool restore_limits_find_withheld(int dir, const char *name)
{
    char *path = tc_asprintf("/proc/self/fd/%d/%s", dir, name);
    struct stat st;
    bool found = lstat(path, &st) == 0;
    char *in = tc_asprintf("%.*s", (int)(found && S_ISDIR(st.st_mode) ? strlen(path) : (size_t)(strrchr(path, '/') - path)), path);

    found = found && ancestry_load(&destination, in, note_grants) == 0 && destination.n_grants &&
            (S_ISDIR(st.st_mode) ? holds_withheld(path) : S_ISREG(st.st_mode) && is_withheld(path));
    free(in);
    free(path);
    return found;
}

/* ---- imposing the limits ---- */

bool restore_limits_allow_in_place(const struct restore_limits *l, int dir, const char *saved)
{
    const struct s3_limits *o = &l->object;
    struct stat st;

    if (!saved)
        return !o->is_private && !o->withheld && !o->withheld_until &&
               (!o->not_public || (destination_load(dir) == 0 && !destination.has_object_acls));
    if (lstat(saved, &st) < 0 || (st.st_mode & o->withheld))
        return false;
    if (!S_ISREG(st.st_mode))
        return true;
    if (has_public_read(saved))
        return !o->not_public;
    return o->withheld_until <= withheld_until(saved) && (!o->is_private || has_xattr(saved, XATTR_S3_PRIVATE) == 1);
}

int restore_limits_prepare(const struct restore_limits *l, int fd)
{
    size_t n = s3_record_limit(buffer[0], 0, XATTR_SIZE_MAX, &l->object);

    return n > 0 && fsetxattr(fd, XATTR_S3_RECORD, buffer[0], n, 0) < 0 ? -errno : 0;
}

ssize_t restore_limits_xattr(const struct restore_limits *l, const char *path, const char *name, char *value)
{
    ssize_t n;

    if (l->object.is_private && strcmp(name, XATTR_S3_PRIVATE) == 0) {
        *value = '1';
        return 1;
    }
    n = getxattr(path, name, value, XATTR_SIZE_MAX);
    if (n > 0 && l->object.withheld && strcmp(name, ACL_ACCESS) == 0) { /* Setting it also sets the mode. */
        const struct wire_bin acl = {(const uint8_t *)value, (uint32_t)n};

        if (acl_check(acl) == 0)
            acl_chmod((uint8_t *)value, (size_t)n, acl_to_mode(acl, &(bool){false}) & ~l->object.withheld);
    }
    if (strcmp(name, XATTR_S3_RECORD) == 0 && (n > 0 || (l->object.withheld_until && (n == 0 || errno == ENODATA))))
        return (ssize_t)s3_record_limit(value, (size_t)MAX(n, 0), XATTR_SIZE_MAX, &l->object);
    return n;
}

static int limit_file(const struct restore_limits *l, const char *path, mode_t mode)
{
    int has_record = l->object.not_public || l->object.withheld_until ? has_xattr(path, XATTR_S3_RECORD) : 0;
    ssize_t n = has_record > 0 ? getxattr(path, XATTR_S3_RECORD, buffer[0], XATTR_SIZE_MAX) : has_record;
    size_t len;

    if (n < 0)
        return -errno;
    len = s3_record_limit(memcpy(buffer[1], buffer[0], (size_t)n), (size_t)n, XATTR_SIZE_MAX, &l->object);
    if ((len != (size_t)n || memcmp(buffer[0], buffer[1], len) != 0) && setxattr(path, XATTR_S3_RECORD, buffer[1], len, 0) < 0)
        return -errno;
    if ((mode & l->object.withheld) && chmod(path, mode & 07777 & ~l->object.withheld) < 0)
        return -errno;
    if (l->object.is_private && has_xattr(path, XATTR_S3_PRIVATE) != 1 && setxattr(path, XATTR_S3_PRIVATE, "1", 1, 0) < 0)
        return -errno;
    return 0;
}

int restore_limits_apply(const struct restore_limits *l, int dir, const char *name)
{
    int fd = openat(dir, name, O_PATH | O_NOFOLLOW | O_CLOEXEC), r = 0;
    char path[FD_PATH_MAX];
    struct stat st;

    if (fd < 0 || fstat(fd, &st) < 0)
        r = -errno;
    else if (S_ISREG(st.st_mode))
        r = limit_file(l, fd_path(fd, path), st.st_mode);
    close_fd(&fd);
    return r;
}

/* Whether @saved has a setting that is left alone, and that @live lacks or has with another value. */
static bool leaves_setting(const struct restore_limits *l, const char *saved, int live)
{
    static char names[XATTR_LIST_MAX];
    ssize_t n = l->is_left_alone ? listxattr(saved, names, sizeof names) : 0;
    char path[FD_PATH_MAX];

    for (ssize_t at = 0; at < n; at += (ssize_t)strlen(names + at) + 1) {
        const char *name = names + at;
        ssize_t len = l->is_left_alone(name) && !strstr(name, ".origin") ? getxattr(saved, name, buffer[0], XATTR_SIZE_MAX) : -1;

        if (len >= 0 && (live < 0 || getxattr(fd_path(live, path), name, buffer[1], XATTR_SIZE_MAX) != len ||
                         memcmp(buffer[0], buffer[1], (size_t)len) != 0))
            return true;
    }
    return false;
}

const char *restore_limits_exposure(int live, bool is_top)
{
    char path[FD_PATH_MAX];
    struct stat st;

    if (has_grant_of_unknown_age(fd_path(live, path), NULL))
        return "keeps its present S3 bucket settings, whose ACL or policy can publish the deleted files that return";
    if (is_top && fstat(live, &st) == 0 && visit_ancestors(live, "..", st.st_dev, has_grant_of_unknown_age, NULL) > 0)
        return "is in an S3 bucket whose ACL or policy can publish the deleted files that return";
    return NULL;
}

const char *restore_limits_note(const struct restore_limits *l, int saved, const struct stat *was, int live)
{
    char path[FD_PATH_MAX];
    bool was_public = has_public_read(fd_path(saved, path));

    if (leaves_setting(l, path, live))
        return l->replaces ? "keeps its present S3 bucket settings, which differ from the snapshot's"
                           : "returns without its S3 policy, ACL and lifecycle rules; set them again if they still apply";
    if (was->st_mode & l->object.withheld)
        return "keeps its restricted mode, because the earlier one could make it public through S3";
    if (was_public && !l->replaces)
        return "was deleted, and returns without the S3 ACL public-read; set that again if it still applies";
    if (was_public ? l->object.not_public : l->object.is_private && has_xattr(path, XATTR_S3_PRIVATE) == 0)
        return "keeps its present S3 ACL, because the earlier one could make it public";
    return l->withholds && (l->object.not_public || !was_public) ? "is " WITHHELD_NOTE : NULL;
}
