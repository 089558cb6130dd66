/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the groups, capabilities and mounts of the thread that made a FUSE request from /proc, and checks permissions with them (caller.h).
 */
#include "fuse/caller/caller.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <linux/openat2.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/host/mountinfo.h"
#include "fuse/caller/credentials.h"
#include "fuse/caller/proc.h"

#define RESOLVE_TRIES 8 /* A lookup in the dentry cache fails if any mount on the machine changes meanwhile. */

static int tid_of(fuse_req_t req)
{
    return (int)fuse_req_ctx(req)->pid;
}

/* ---- identity ---- */

#define RECENT_CALLERS 256u
#define RECENT_NS (100 * NS_PER_MS)

/* Finding a thread's mapping costs more than a local unlink, so the result is reused briefly while the thread's own IDs stay the same. */
struct recent_caller {
    int tid;
    uint32_t local_uid, local_gid;
    uint64_t until;
    struct caller caller;
};

static struct recent_caller identify(struct tc_mount *m, const struct fuse_ctx *ctx)
{
    struct caller caller = {.uid = ctx->uid, .gid = ctx->gid};
    struct credentials c;

    credentials_init(&c, m, ctx);
    if (c.n) {
        struct identity who = credentials_identity(&c, 0);

        caller = (struct caller){.uid = who.uid, .gid = who.gid, .unmapped = !c.mappings[0] && !c.assumed};
        free(who.groups);
    }
    credentials_fini(&c);
    return (struct recent_caller){ctx->pid, c.local.uid, c.local.gid, env_now(m->env) + RECENT_NS, caller};
}

struct caller caller_of_context(struct tc_mount *m, const struct fuse_ctx *ctx)
{
    struct recent_caller *recent;

    if (!m->idmap)
        return (struct caller){.uid = ctx->uid, .gid = ctx->gid, .unmapped = true};
    if (ctx->uid != ID_UNKNOWN)
        return identify(m, ctx).caller;
    if (!m->recent_callers)
        m->recent_callers = tc_calloc(RECENT_CALLERS, sizeof(*m->recent_callers));
    recent = &m->recent_callers[(unsigned)ctx->pid % RECENT_CALLERS];
    if (recent->tid == ctx->pid && env_now(m->env) < recent->until) {
        struct identity now = thread_ids(ctx->pid);

        if (now.uid == recent->local_uid && now.gid == recent->local_gid)
            return recent->caller;
    }
    *recent = identify(m, ctx);
    return recent->caller;
}

void caller_identity(fuse_req_t req, struct identity *ret)
{
    const uint64_t override = 1u << CAP_DAC_OVERRIDE | 1u << CAP_DAC_READ_SEARCH;
    struct credentials c;

    credentials_init(&c, mount_of(req), fuse_req_ctx(req));
    if (c.n == 0 || c.assumed) {
        *ret = (struct identity){.uid = ID_UNKNOWN, .gid = ID_UNKNOWN};
    } else if (!c.mappings[0] && c.local.uid == 0) {
        *ret = (struct identity){.gid = c.local.gid, .privileged = true};
    } else {
        *ret = credentials_identity(&c, 0);
        ret->privileged = !c.mappings[0] && (c.capabilities & override) && proc_shares(tid_of(req), "ns/user");
    }
    credentials_fini(&c);
}

uint32_t caller_uid_for_servers(fuse_req_t req)
{
    struct identity who;

    if (!mount_of(req)->idmap)
        return fuse_req_ctx(req)->uid;
    caller_identity(req, &who);
    free(TAKE(who.groups));
    return identity_suits_servers(&who) ? who.uid : ID_UNKNOWN;
}

/* Whether the capabilities of thread @tid apply to an inode with these local IDs. */
static bool capabilities_apply(int tid, uint32_t uid, uint32_t gid)
{
    struct id_mapping inside;

    if (proc_shares(tid, "ns/user"))
        return true;
    idmap_of_user_namespace(tid, &inside);
    return id_to_stored(&inside.uids, uid) != ID_UNKNOWN && id_to_stored(&inside.gids, gid) != ID_UNKNOWN;
}

static enum search decide_as(int tid, const struct credentials *c, uint32_t i, const struct ancestor *inode, uint32_t want,
                             uint64_t overrides)
{
    const struct id_mapping *mapping = c->mappings[i];
    uint32_t uid = mapping ? id_to_local(&mapping->uids, inode->uid) : inode->uid;
    uint32_t gid = mapping ? id_to_local(&mapping->gids, inode->gid) : inode->gid;
    struct identity who = credentials_identity(c, i);
    enum search verdict = ancestor_permits(inode, &who, want);

    free(who.groups);
    if (mapping && (uid == ID_UNKNOWN || gid == ID_UNKNOWN)) /* The kernel lets nobody write to such an inode. */
        return want & W_OK ? SEARCH_DENIED : verdict;
    if (verdict != SEARCH_ALLOWED && !who.groups_known)
        return who.uid == 0 && !mapping ? SEARCH_ALLOWED : SEARCH_UNKNOWN;
    return (c->capabilities & overrides) && capabilities_apply(tid, uid, gid) ? SEARCH_ALLOWED : verdict;
}

/* The permission bits of @inode grant @want to one of the caller's identities, or one of the capabilities @overrides applies to it. */
static enum search decide(fuse_req_t req, const struct ancestor *inode, uint32_t want, uint64_t overrides)
{
    struct credentials c;
    enum search best;

    credentials_init(&c, mount_of(req), fuse_req_ctx(req));
    best = c.incomplete ? SEARCH_UNKNOWN : SEARCH_DENIED;
    for (uint32_t i = 0; i < c.n && best != SEARCH_ALLOWED; i++) {
        enum search verdict = decide_as(tid_of(req), &c, i, inode, want, overrides);

        if (c.assumed && fuse_req_ctx(req)->uid != ID_UNKNOWN) /* The kernel has checked nothing on a file that a CREATE finds. */
            verdict = SEARCH_UNKNOWN;
        best = verdict == SEARCH_DENIED ? best : verdict;
    }
    credentials_fini(&c);
    return best;
}

enum search caller_may(fuse_req_t req, const struct ancestor *inode, uint32_t want)
{
    return decide(req, inode, want, 1u << CAP_DAC_OVERRIDE | (want & W_OK ? 0 : 1u << CAP_DAC_READ_SEARCH));
}

enum search caller_capable(fuse_req_t req, const struct attr *inode, unsigned capability)
{
    return decide(req, &(struct ancestor){.uid = inode->uid, .gid = inode->gid}, W_OK, 1u << capability); /* Mode 0 grants nothing. */
}

bool caller_is_user(fuse_req_t req, uint32_t uid)
{
    struct credentials c;
    bool found = false;

    if (!mount_of(req)->idmap)
        return fuse_req_ctx(req)->uid == uid;
    credentials_init(&c, mount_of(req), fuse_req_ctx(req));
    for (uint32_t i = 0; i < c.n && !found; i++)
        found = c.local.uid == (c.mappings[i] ? id_to_local(&c.mappings[i]->uids, uid) : uid);
    credentials_fini(&c);
    return found;
}

bool caller_outside_group(fuse_req_t req, uint32_t gid)
{
    struct credentials c;
    bool outside = true;

    credentials_init(&c, mount_of(req), fuse_req_ctx(req));
    for (uint32_t i = 0; i < c.n && outside; i++)
        outside = !identity_is_member(&c.local, c.mappings[i] ? id_to_local(&c.mappings[i]->gids, gid) : gid);
    credentials_fini(&c);
    return outside;
}

void caller_program(fuse_req_t req, char ret[32])
{
    (void)proc_program(tid_of(req), ret, 32);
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

/*
 * Closes the view. Mount points are opened as the caller would see them, because the paths of the mounted directories may be outdated.
 * Returns false if a read-only mount cannot be examined, because Linux before 5.12 lacks RESOLVE_CACHED.
 */
static bool add_mounts(const struct tc_mount *m, struct view v, struct caller_roots *roots)
{
    FILE *table = v.table < 0 ? NULL : fdopen(v.table, "r");
    struct mountinfo info;
    bool complete = true;

    while (table && mountinfo_next(table, &info)) {
        int fd;

        if (strcmp(info.dev, m->dev) != 0)
            continue;
        fd = open_cached(v.root, info.dir);
        if (fd >= 0) {
            add_root(m, fd, info.read_only, roots);
            (void)close(fd);
        } else if (info.read_only && (errno == EINVAL || errno == ENOSYS)) {
            complete = false;
        }
    }
    if (roots->n == 0)
        add_root(m, v.root, false, roots); /* The table omits the mount that contains a chroot. */
    if (table)
        (void)fclose(table);
    if (v.root >= 0)
        (void)close(v.root);
    return complete;
}

struct visit {
    int namespace_fd;
    struct view view;
};

/* Runs in a thread of its own, because joining a mount namespace moves the thread to the root of that namespace. */
static void *visit_namespace(void *arg)
{
    struct visit *v = arg;
    int self = open("/proc/thread-self", O_PATH | O_CLOEXEC);

    if (unshare(CLONE_FS) == 0 && setns(v->namespace_fd, CLONE_NEWNS) == 0)
        v->view = (struct view){openat(self, "root", O_PATH | O_CLOEXEC), openat(self, "mountinfo", O_RDONLY | O_CLOEXEC)};
    if (self >= 0)
        (void)close(self);
    return NULL;
}

static bool add_namespace(const struct tc_mount *m, int tid, struct caller_roots *roots)
{
    struct visit visit = {proc_open(tid, "ns/mnt", O_RDONLY), {-1, -1}};
    pthread_t thread;
    bool visited;

    if (visit.namespace_fd < 0)
        return true;
    visited = pthread_create(&thread, NULL, visit_namespace, &visit) == 0 && pthread_join(thread, NULL) == 0;
    (void)close(visit.namespace_fd);
    return visited && add_mounts(m, visit.view, roots);
}

bool caller_roots(fuse_req_t req, struct caller_roots *out, struct caller_roots *out_namespace)
{
    struct tc_mount *m = mount_of(req);
    uint64_t blocked = proc_blocked_count();
    int tid = tid_of(req);
    bool complete = true;

    *out = (struct caller_roots){0};
    if (out_namespace)
        *out_namespace = *out;
    if (proc_shares(tid, "ns/mnt") && proc_shares(tid, "root"))
        *out = (struct caller_roots){.n = 1, .ino = {m->root}};
    else
        complete = add_mounts(m, (struct view){proc_open(tid, "root", O_PATH), proc_open(tid, "mountinfo", O_RDONLY)}, out) &&
                   (!out_namespace || add_namespace(m, tid, out_namespace));
    return complete && blocked == proc_blocked_count();
}
