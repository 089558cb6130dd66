/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the groups, capabilities and mounts of the thread that made a FUSE request from /proc, and checks permissions with them (caller.h).
 */
#include "fuse/caller.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <linux/openat2.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/env/mountinfo.h"

#define STATUS_MAX (64u << 10) /* With more than about 5000 groups the rest is cut off, and the groups count as unknown. */
#define ID_MAP_MAX (12u << 10) /* The kernel allows 340 lines of 33 bytes. */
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

/* Adds the caller's groups to @who and returns its effective capabilities. If /proc does not tell, who->groups_known stays false. */
static uint64_t read_credentials(fuse_req_t req, struct identity *who)
{
    char *status = tc_malloc(STATUS_MAX);
    const char *groups, *caps;
    uint64_t effective = 0;

    (void)caller_read(tid_of(req), "status", status, STATUS_MAX);
    groups = strstr(status, "\nGroups:");
    caps = strstr(status, "\nCapEff:");
    /* The NFS server and overlayfs act with borrowed credentials, which /proc does not show. */
    if (groups && caps && fs_id_is(status, "\nUid:", who->uid) && fs_id_is(status, "\nGid:", who->gid)) {
        read_groups(groups + strlen("\nGroups:"), who);
        effective = strtoull(caps + strlen("\nCapEff:"), NULL, 16);
    }
    free(status);
    return effective;
}

void caller_identity(fuse_req_t req, struct identity *ret)
{
    const struct fuse_ctx *ctx = fuse_req_ctx(req);
    const uint64_t override = 1u << CAP_DAC_OVERRIDE | 1u << CAP_DAC_READ_SEARCH;

    *ret = (struct identity){.uid = ctx->uid, .gid = ctx->gid, .privileged = ctx->uid == 0};
    if (!ret->privileged)
        ret->privileged = (read_credentials(req, ret) & override) && shares(tid_of(req), "ns/user");
}

/* Whether the user namespace of thread @tid has @id, according to its @map file. */
static bool is_mapped(int tid, const char *map, uint32_t id)
{
    char text[ID_MAP_MAX], *at = text;
    unsigned long first, count;

    (void)caller_read(tid, map, text, sizeof(text));
    do {
        (void)strtoul(at, &at, 10);
        first = strtoul(at, &at, 10);
        count = strtoul(at, &at, 10);
    } while (count && (id < first || id - first >= count));
    return count > 0;
}

/* The permission bits of @inode grant @want, or one of the capabilities @overrides applies to it. */
static enum search decide(fuse_req_t req, const struct ancestor *inode, uint32_t want, uint64_t overrides)
{
    struct identity who = {.uid = fuse_req_ctx(req)->uid, .gid = fuse_req_ctx(req)->gid};
    uint64_t caps = read_credentials(req, &who);
    enum search verdict = ancestor_permits(inode, &who, want);
    int tid = tid_of(req);

    free(who.groups);
    if (verdict != SEARCH_ALLOWED && !who.groups_known)
        return who.uid == 0 ? SEARCH_ALLOWED : SEARCH_UNKNOWN;
    if ((caps & overrides) && (shares(tid, "ns/user") || (is_mapped(tid, "uid_map", inode->uid) && is_mapped(tid, "gid_map", inode->gid))))
        return SEARCH_ALLOWED;
    return verdict;
}

enum search caller_may(fuse_req_t req, const struct ancestor *inode, uint32_t want)
{
    return decide(req, inode, want, 1u << CAP_DAC_OVERRIDE | (want & W_OK ? 0 : 1u << CAP_DAC_READ_SEARCH));
}

enum search caller_capable(fuse_req_t req, const struct attr *inode, unsigned capability)
{
    return decide(req, &(struct ancestor){.uid = inode->uid, .gid = inode->gid}, W_OK, 1u << capability); /* Mode 0 grants nothing. */
}

bool caller_outside_group(fuse_req_t req, uint32_t gid)
{
    int room = fuse_req_ctx(req)->gid == gid ? -1 : fuse_req_getgroups(req, 0, NULL), n;
    bool outside;
    gid_t *groups;

    if (room <= 0)
        return room == 0;
    groups = tc_calloc((size_t)room, sizeof(*groups));
    n = fuse_req_getgroups(req, room, groups);
    outside = n >= 0 && n <= room;
    for (int i = 0; outside && i < n; i++)
        outside = groups[i] != gid;
    free(groups);
    return outside;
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

/* A root directory, and the mount table as it appears from there. */
struct view {
    int root, table;
};

/* Closes the view. Mount points are opened as the caller would see them, because the paths of the mounted directories may be outdated. */
static void add_mounts(const struct tc_mount *m, struct view v, struct caller_roots *roots)
{
    FILE *table = v.table < 0 ? NULL : fdopen(v.table, "r");
    struct mountinfo info;

    while (table && mountinfo_next(table, &info)) {
        int fd = strcmp(info.dev, m->dev) == 0 ? open_cached(v.root, info.dir) : -1;

        if (fd >= 0) {
            add_root(m, fd, info.read_only, roots);
            (void)close(fd);
        }
    }
    if (roots->n == 0)
        add_root(m, v.root, false, roots); /* The table omits the mount that contains a chroot. */
    if (table)
        (void)fclose(table);
    if (v.root >= 0)
        (void)close(v.root);
}

static int proc_open(int tid, const char *name, int flags)
{
    char path[64];

    (void)snprintf(path, sizeof(path), "/proc/%d/%s", tid, name);
    return open(path, flags | O_CLOEXEC);
}

struct visit {
    int tid;
    struct view view;
};

/* Runs in a thread of its own, because joining a mount namespace moves the thread to the root of that namespace. */
static void *visit_namespace(void *arg)
{
    struct visit *v = arg;
    int ns = proc_open(v->tid, "ns/mnt", O_RDONLY), self = open("/proc/thread-self", O_PATH | O_CLOEXEC);

    if (unshare(CLONE_FS) == 0 && setns(ns, CLONE_NEWNS) == 0)
        v->view = (struct view){openat(self, "root", O_PATH | O_CLOEXEC), openat(self, "mountinfo", O_RDONLY | O_CLOEXEC)};
    if (ns >= 0)
        (void)close(ns);
    if (self >= 0)
        (void)close(self);
    return NULL;
}

void caller_roots(fuse_req_t req, struct caller_roots *ret, struct caller_roots *ret_namespace)
{
    struct tc_mount *m = mount_of(req);
    struct visit visit = {tid_of(req), {-1, -1}};
    pthread_t thread;
    char comm[32];

    *ret = (struct caller_roots){0};
    if (ret_namespace)
        *ret_namespace = *ret;
    if (caller_read(visit.tid, "comm", comm, sizeof(comm)) <= 0)
        return;
    if (shares(visit.tid, "ns/mnt") && shares(visit.tid, "root")) {
        *ret = (struct caller_roots){.n = 1, .ino = {m->root}};
        return;
    }
    add_mounts(m, (struct view){proc_open(visit.tid, "root", O_PATH), proc_open(visit.tid, "mountinfo", O_RDONLY)}, ret);
    if (ret_namespace && pthread_create(&thread, NULL, visit_namespace, &visit) == 0) {
        (void)pthread_join(thread, NULL);
        add_mounts(m, visit.view, ret_namespace);
    }
}
