/* SPDX-License-Identifier: Apache-2.0 */
/* Implements unowned.h. A mark is ROOT/unowned/INODE.HASH, with a hash of the node's name, and its target is "NODE ID". */
#include "csi/unowned.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <xxhash.h>

#include "csi/root.h"
#include "csi/target.h"

#define MARKS "unowned"

static int marks_failed(struct call *call)
{
    return call_fail(call, GRPC_UNAVAILABLE, "cannot use %s/" MARKS ", which lists the volumes that are in use without an owner: %s",
                     driver.root, strerror(errno));
}

/* @out receives NULL if the directory does not exist. */
static int marks_open(struct call *call, bool create, DIR **out)
{
    const int root = root_open(call);
    int fd;

    *out = NULL;
    if (root < 0)
        return -1;
    if (create && (mkdirat(root, MARKS, 0700) < 0 ? errno != EEXIST : fsync(root) < 0))
        return marks_failed(call);
    fd = openat(root, MARKS, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd >= 0)
        *out = fdopendir(fd);
    if (!*out && (create || errno != ENOENT))
        return marks_failed(call);
    (void)close(root);
    return 0;
}

/* Returns the name of the next mark that matches @pattern. At the end it returns NULL, with errno set to 0 unless it has failed. */
static const char *marks_next(DIR *marks, const char *pattern)
{
    const struct dirent *e;

    do {
        errno = 0;
        e = readdir(marks);
    } while (e && fnmatch(pattern, e->d_name, 0) != 0);
    return e ? e->d_name : NULL;
}

static char *this_node(void)
{
    return tc_asprintf("%016" PRIx64, (uint64_t)XXH3_64bits(driver.node, strlen(driver.node)));
}

/* The inode identifies the volume, because a static one can be renamed. This asks no server, and so cannot fail on an open directory. */
static char *mark_name(const struct volume *v, const char *node)
{
    struct statx st = {};

    (void)statx(v->data, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_INO, &st);
    return tc_asprintf("%" PRIu64 ".%s", (uint64_t)st.stx_ino, node);
}

static char *mark_target(DIR *marks, const char *name)
{
    char target[PATH_MAX] = "";

    return tc_strdup(readlinkat(dirfd(marks), name, target, sizeof target - 1) < 0 ? "" : target);
}

static int mark_remove(struct call *call, DIR *marks, const char *name)
{
    return unlinkat(dirfd(marks), name, 0) < 0 && errno != ENOENT ? marks_failed(call) : 0;
}

int unowned_mark(struct call *call, const struct volume *v)
{
    DIR *marks;
    int r;

    if (marks_open(call, true, &marks) < 0 || !marks)
        return -1;
    r = symlinkat(tc_asprintf("%s %s", driver.node, v->id), dirfd(marks), mark_name(v, this_node()));
    r = (r < 0 && errno != EEXIST) || fsync(dirfd(marks)) < 0 ? marks_failed(call) : 0;
    (void)closedir(marks);
    return r;
}

int unowned_unmark(struct call *call, const struct volume *v, bool all)
{
    const char *pattern = mark_name(v, all ? "*" : this_node());
    DIR *marks;

    if (marks_open(call, false, &marks) < 0)
        return -1;
    if (!marks)
        return 0;
    if (!all)
        return mark_remove(call, marks, pattern);
    for (const char *name; (name = marks_next(marks, pattern));) {
        if (mark_remove(call, marks, name) < 0)
            return -1;
    }
    return errno ? marks_failed(call) : 0;
}

int unowned_check(struct call *call, const struct volume *v)
{
    const char *own = mark_name(v, this_node()), *pattern = mark_name(v, "*");
    DIR *marks;

    if (marks_open(call, false, &marks) < 0)
        return -1;
    if (!marks)
        return 0;
    for (const char *name; (name = marks_next(marks, pattern));) {
        const char *target = mark_target(marks, name);

        if (strcmp(name, own) != 0)
            return call_fail(call, GRPC_FAILED_PRECONDITION, "volume %s is in use on node %.*s, which cannot be fenced because it does "
                             "not own the volume yet; if that node is powered off, delete %s/" MARKS "/%s", v->id,
                             (int)strcspn(target, " "), target, driver.root, name);
    }
    return errno ? marks_failed(call) : 0;
}

/* As with an owner, the mark of a directory that is no longer the volume's is removed too. */
static int sweep_mark(struct call *call, DIR *marks, const char *name)
{
    const char *id = strchr(mark_target(marks, name), ' ');
    struct volume v;
    int r;

    if (!id) /* It has just been removed. */
        return 0;
    if (volume_open(call, id + 1, &v) < 0)
        r = call_code(call) == GRPC_NOT_FOUND ? mark_remove(call, marks, name) : -1;
    else if (volume_lock(call, &v) < 0)
        r = -1;
    else
        r = strcmp(name, mark_name(&v, this_node())) == 0 && volume_is_published(v.id, v.data, false) ? 0 : mark_remove(call, marks, name);
    volume_close(&v);
    return r;
}

int unowned_sweep(struct call *call)
{
    const char *pattern = tc_asprintf("*.%s", this_node());
    DIR *marks;

    if (marks_open(call, false, &marks) < 0)
        return -1;
    if (!marks)
        return 0;
    for (const char *name; (name = marks_next(marks, pattern));) {
        if (sweep_mark(call, marks, name) < 0)
            return -1;
    }
    return errno ? marks_failed(call) : 0;
}
