/* SPDX-License-Identifier: Apache-2.0 */
/* The layout, the locks and the records of the controller's directory tree (see tree.h). */
#include "csi/controller/tree.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>
#include <xxhash.h>

#include "control/control.h"
#include "csi/ids.h"
#include "csi/root.h"

/* The cleanup job and most calls hold a lock for milliseconds. Waiting much longer would outlast the sidecars' deadline of 10 seconds. */
#define LOCK_WAIT_MS 3000
#define LOCK_RETRY_MS 10
#define RECORD_MAX 1024

static int root_fd = -1, locks_fd = -1;

/* After an unexpected error the change may have been made, and UNAVAILABLE tells Kubernetes to keep asking until it knows. */
int tree_failed(struct call *call, const char *action, const char *path)
{
    enum grpc_code code = GRPC_UNAVAILABLE;

    if (errno == ENOSPC || errno == EDQUOT)
        code = GRPC_RESOURCE_EXHAUSTED;
    else if (errno == EBUSY || errno == EEXIST)
        code = GRPC_ABORTED;
    else if (errno == EROFS || errno == EACCES || errno == EPERM)
        code = GRPC_FAILED_PRECONDITION;
    return call_fail(call, code, "cannot %s %s/%s: %s", action, driver.root, path, strerror(errno));
}

/* The directories are private, because a volume's own mode is meant for its pods and not for the users of other mounts. */
static int create_layout(struct call *call)
{
    static const char *const directories[] = {"volumes", "snapshots", "creating", "deleted"};

    for (size_t i = 0; i < ARRAY_SIZE(directories); i++) {
        if (mkdir(directories[i], 0700) < 0 && errno != EEXIST)
            return tree_failed(call, "create", directories[i]);
    }
    locks_fd = open("locks", O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    return locks_fd < 0 ? tree_failed(call, "open", "locks") : 0;
}

int tree_enter(struct call *call, bool changes)
{
    struct tercet_snapdir snapdir = {0};

    root_fd = root_open(call);
    if (root_fd < 0)
        return -1;
    if (fchdir(root_fd) < 0 || ioctl(root_fd, TERCET_IOC_SNAPDIR, &snapdir) < 0)
        return tree_failed(call, "enter", "");
    if (strncmp(snapdir.name, ".snapshots", sizeof snapdir.name) != 0)
        return call_fail(call, GRPC_FAILED_PRECONDITION, "the controller needs a mount without the option snapdir at %s", driver.root);
    return changes ? create_layout(call) : 0;
}

bool tree_try_lock(const char *id, short type)
{
    struct flock range = {.l_type = type, .l_whence = SEEK_SET, .l_start = (off_t)(XXH3_64bits(id, strlen(id)) >> 2), .l_len = 1};

    return fcntl(locks_fd, F_SETLK, &range) == 0;
}

int tree_lock(struct call *call, const char *id, short type)
{
    for (unsigned waited_ms = 0; !tree_try_lock(id, type); waited_ms += LOCK_RETRY_MS) {
        if (errno != EAGAIN)
            return tree_failed(call, "lock", "locks");
        if (waited_ms >= LOCK_WAIT_MS)
            return call_fail(call, GRPC_ABORTED, "another operation on %s is in progress", id);
        (void)usleep(LOCK_RETRY_MS * 1000);
    }
    return 0;
}

char *tree_unique(const char *prefix)
{
    uint64_t random = 0;
    ssize_t n = getrandom(&random, sizeof random, 0);

    ASSERT(n == sizeof random);
    return tc_asprintf("%s~%016" PRIx64, prefix, random);
}

char *tree_data(const char *id)
{
    return tc_asprintf("volumes/%s/data", id);
}

/* fsync(2) would cover only one directory. Whatever the error is, the change may have been made, so the caller has to ask again. */
int tree_sync(struct call *call)
{
    if (ioctl(root_fd, TERCET_IOC_SYNC) < 0)
        return call_fail(call, GRPC_UNAVAILABLE, "cannot sync %s: %s", driver.root, strerror(errno));
    return 0;
}

int tree_commit(struct call *call, const char *from, const char *to)
{
    return renameat2(AT_FDCWD, from, AT_FDCWD, to, RENAME_NOREPLACE) < 0 ? tree_failed(call, "rename", from) : tree_sync(call);
}

int tree_has_volume(struct call *call, const char *id)
{
    char *data = tree_data(id);
    struct stat st;
    int r = 0;

    if (id_is_valid(id) && lstat(data, &st) == 0)
        r = S_ISDIR(st.st_mode);
    else if (id_is_valid(id) && errno != ENOENT && errno != ENOTDIR)
        r = tree_failed(call, "examine", data);
    free(data);
    return r;
}

int tree_need_volume(struct call *call, const char *id)
{
    int r = tree_has_volume(call, id);

    if (id_is_static(id))
        return call_fail(call, GRPC_INVALID_ARGUMENT, "%s is a static volume, which the controller does not manage; use tercet quota, "
                         "tercet snapshot or tercet clone on its directory", id);
    return r == 0 ? call_fail(call, GRPC_NOT_FOUND, "volume %s does not exist", id) : MIN(r, 0);
}

char *tree_record(const char *dir, const char *attribute)
{
    char value[RECORD_MAX + 1] = "";

    return getxattr(dir, attribute, value, RECORD_MAX) < 0 && errno != ENODATA ? NULL : tc_strdup(value);
}

int64_t tree_size(const char *dir)
{
    char *text = tree_record(dir, RECORD_SIZE);
    int64_t size = text ? MAX(strtoll(text, NULL, 10), 0) : -1;

    free(text);
    return size;
}
