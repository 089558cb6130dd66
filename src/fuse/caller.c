/* SPDX-License-Identifier: Apache-2.0 */
#include "fuse/caller.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/env/mountinfo.h"

#define STATUS_MAX (64u << 10) /* With more than about 5000 groups the rest is cut off, and the groups count as unknown. */
#define RESOLVE_TRIES 8        /* A lookup in the dentry cache fails if any mount on the machine changes meanwhile. */

static int tid_of(fuse_req_t req)
{
    return (int)fuse_req_ctx(req)->pid;
}

/* Whether the symbolic link @name in /proc has the same target for thread @tid as for this process. */
static bool shares(int tid, const char *name)
{
    char path[64], theirs[64] = "", ours[64] = "";

    (void)snprintf(path, sizeof(path), "/proc/%d/%s", tid, name);
    if (readlink(path, theirs, sizeof(theirs) - 1) <= 0)
        return false;
    (void)snprintf(path, sizeof(path), "/proc/self/%s", name);
    return readlink(path, ours, sizeof(ours) - 1) > 0 && strcmp(theirs, ours) == 0;
}

/* ---- identity ---- */

/* The last of the four numbers in the line @label of @status, which is the ID for filesystem access. */
static bool fs_id_is(const char *status, const char *label, uint32_t id)
{
    const char *at = strstr(status, label);
    unsigned long value = 0;
    char *end;

    if (!at)
        return false;
    at += strlen(label);
    for (int i = 0; i < 4; i++, at = end)
        value = strtoul(at, &end, 10);
    return value == id;
}

static void read_groups(const char *list, struct identity *who)
{
    size_t len = strcspn(list, "\n");
    const char *stop = list + len;
    char *end;

    who->groups = tc_calloc(len / 2 + 1, sizeof(*who->groups));
    for (list += strspn(list, " \t"); list < stop && *list >= '0' && *list <= '9'; list = end + strspn(end, " \t"))
        who->groups[who->n_groups++] = (uint32_t)strtoul(list, &end, 10);
    who->groups_known = true;
}

void caller_identity(fuse_req_t req, struct identity *ret)
{
    const struct fuse_ctx *ctx = fuse_req_ctx(req);
    const uint64_t override = 1u << CAP_DAC_OVERRIDE | 1u << CAP_DAC_READ_SEARCH;
    const char *groups, *caps;
    char *status;

    *ret = (struct identity){.uid = ctx->uid, .gid = ctx->gid, .privileged = ctx->uid == 0};
    if (ret->privileged)
        return;
    status = tc_malloc(STATUS_MAX);
    (void)caller_read(tid_of(req), "status", status, STATUS_MAX);
    groups = strstr(status, "\nGroups:");
    caps = strstr(status, "\nCapEff:");
    /* The NFS server and overlayfs act with borrowed credentials, which /proc does not show. */
    if (groups && caps && fs_id_is(status, "\nUid:", ctx->uid) && fs_id_is(status, "\nGid:", ctx->gid)) {
        read_groups(groups + strlen("\nGroups:"), ret);
        ret->privileged = (strtoull(caps + strlen("\nCapEff:"), NULL, 16) & override) && shares(tid_of(req), "ns/user");
    }
    free(status);
}

void caller_program(fuse_req_t req, char ret[32])
{
    (void)caller_read(tid_of(req), "comm", ret, 32);
    ret[strcspn(ret, "\n")] = '\0';
}

/* ---- roots ---- */

/* Adds what @fd refers to if it is a directory of this filesystem. The attributes come from the kernel's cache. */
static void add_root(const struct tc_mount *m, int fd, bool read_only, struct caller_roots *roots)
{
    char dev[sizeof(m->dev)];
    struct statx st;

    if (roots->n == CALLER_ROOTS_MAX || statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_INO | STATX_TYPE, &st) < 0)
        return;
    (void)snprintf(dev, sizeof(dev), "%u:%u", st.stx_dev_major, st.stx_dev_minor);
    if (strcmp(dev, m->dev) != 0 || !S_ISDIR(st.stx_mode))
        return;
    roots->read_only[roots->n] = read_only;
    roots->ino[roots->n++] = st.stx_ino <= FUSE_ROOT_ID ? m->root : st.stx_ino;
}

static int open_cached(int root, const char *path)
{
    struct open_how how = {.flags = O_PATH | O_CLOEXEC, .resolve = RESOLVE_CACHED | RESOLVE_IN_ROOT | RESOLVE_NO_SYMLINKS};
    int fd = -1;

    for (int i = 0; i < RESOLVE_TRIES && fd < 0 && (i == 0 || errno == EAGAIN); i++)
        fd = (int)syscall(SYS_openat2, root, path, &how, sizeof(how));
    return fd;
}

/* Mount points are opened as the caller would see them. The paths of the mounted directories in the table may be out of date. */
void caller_roots(fuse_req_t req, struct caller_roots *ret)
{
    struct tc_mount *m = mount_of(req);
    struct mountinfo info;
    char path[64];
    FILE *table;
    int root;

    *ret = (struct caller_roots){0};
    if (caller_read(tid_of(req), "comm", path, sizeof(path)) <= 0)
        return;
    if (shares(tid_of(req), "ns/mnt") && shares(tid_of(req), "root")) {
        *ret = (struct caller_roots){.n = 1, .ino = {m->root}};
        return;
    }
    if (!*m->dev && mountinfo_find(m->mountpoint, &info) && strcmp(info.type, "fuse.tercet") == 0)
        memcpy(m->dev, info.dev, sizeof(m->dev));
    (void)snprintf(path, sizeof(path), "/proc/%d/root", tid_of(req));
    root = *m->dev ? open(path, O_PATH | O_CLOEXEC) : -1;
    if (root < 0)
        return;
    (void)snprintf(path, sizeof(path), "/proc/%d/mountinfo", tid_of(req));
    table = fopen(path, "re");
    while (table && mountinfo_next(table, &info)) {
        int fd;

        if (strcmp(info.dev, m->dev) != 0)
            continue;
        fd = open_cached(root, info.dir);
        if (fd >= 0) {
            add_root(m, fd, info.read_only, ret);
            (void)close(fd);
        }
    }
    if (ret->n == 0)
        add_root(m, root, false, ret); /* The table omits the mount that contains a chroot. */
    if (table)
        (void)fclose(table);
    (void)close(root);
}
