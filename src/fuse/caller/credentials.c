/* SPDX-License-Identifier: Apache-2.0 */
/* Implements credentials.h with /proc/TID/status. Only a thread itself can change its credentials, so they are stable while it waits. */
#include "fuse/caller/credentials.h"

#include <fcntl.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "fuse/caller/proc.h"

/* This is struct pidfd_info of Linux 6.13, which always has the credentials. */
struct thread_info {
    uint64_t mask, cgroup;
    uint32_t unused[9], fsuid, fsgid, spare;
};
#define GET_THREAD_INFO _IOWR(0xff, 11, struct thread_info)
#define OPEN_THREAD O_EXCL /* PIDFD_THREAD */

/* The last of the four numbers in the line @label of @status, which is the ID for filesystem access. */
static uint32_t fs_id(const char *status, const char *label)
{
    const char *at = strstr(status, label);
    unsigned long value = 0;
    char *end;

    if (!at)
        return ID_UNKNOWN;
    at += strlen(label);
    for (int i = 0; i < 4; i++, at = end)
        value = strtoul(at, &end, 10);
    return (uint32_t)value;
}

struct identity thread_ids(int tid)
{
    int fd = (int)syscall(SYS_pidfd_open, tid, OPEN_THREAD);
    struct thread_info info = {0};
    bool answered = fd >= 0 && ioctl(fd, GET_THREAD_INFO, &info) == 0;
    struct identity ids;
    char *status;

    if (fd >= 0)
        (void)close(fd);
    if (answered)
        return (struct identity){.uid = info.fsuid, .gid = info.fsgid};
    (void)proc_read(tid, "status", &status);
    ids = (struct identity){.uid = fs_id(status, "\nUid:"), .gid = fs_id(status, "\nGid:")};
    free(status);
    return ids;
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

static void read_privileges(struct credentials *c, const char *status)
{
    const char *groups = strstr(status, "\nGroups:"), *caps = strstr(status, "\nCapEff:");

    if (groups && caps) {
        read_groups(groups + strlen("\nGroups:"), &c->local);
        c->capabilities = strtoull(caps + strlen("\nCapEff:"), NULL, 16);
    }
}

static struct identity mapped_ids(const struct identity *local, const struct id_mapping *mapping)
{
    return (struct identity){.uid = mapping ? id_to_stored(&mapping->uids, local->uid) : local->uid,
                             .gid = mapping ? id_to_stored(&mapping->gids, local->gid) : local->gid};
}

/* A request that creates an inode has the mapped IDs, which rule out other identities. */
static void add_identity(struct credentials *c, const struct fuse_ctx *ctx, const struct id_mapping *mapping)
{
    struct identity who = mapped_ids(&c->local, mapping);

    if (ctx->uid != ID_UNKNOWN && (who.uid != ctx->uid || who.gid != ctx->gid))
        return;
    ASSERT(c->n < ARRAY_SIZE(c->mappings));
    c->mappings[c->n++] = mapping;
    if (mapped_ids(&c->local, c->mappings[0]).uid == ID_UNKNOWN) { /* That mapping is useful only with a capability. */
        c->mappings[c->n - 1] = c->mappings[0];
        c->mappings[0] = mapping;
    }
}

static void find_identities(struct credentials *c, struct tc_mount *m, const struct fuse_ctx *ctx)
{
    const struct namespace_mappings *mounts = idmap_of_mounts(m, ctx->pid);

    c->incomplete = mounts->incomplete;
    c->assumed = !mounts->has_unmapped && mounts->n == 0;
    /* A thread that has hidden its mounts keeps its own IDs, because the checks of an unknown caller are less exact. */
    if (mounts->has_unmapped || (c->assumed && !c->incomplete))
        add_identity(c, ctx, NULL);
    for (uint32_t i = 0; i < mounts->n; i++)
        add_identity(c, ctx, &mounts->items[i]);
    if (c->assumed && c->incomplete && !proc_shares(ctx->pid, "ns/user") && idmap_assigned_by_root(ctx->pid)) {
        c->of_user_namespace = tc_malloc(sizeof(*c->of_user_namespace)); /* Container runtimes give volumes this mapping. */
        idmap_of_user_namespace(ctx->pid, c->of_user_namespace);
        add_identity(c, ctx, c->of_user_namespace);
    }
}

/* The NFS server and the workers of io_uring may appear as root while they act for someone else. */
static bool is_worker(const char *status)
{
    return strstr(status, "\nKthread:\t1") || strncmp(status, "Name:\tiou-", strlen("Name:\tiou-")) == 0;
}

void credentials_init(struct credentials *c, struct tc_mount *m, const struct fuse_ctx *ctx)
{
    char *status;

    (void)proc_read(ctx->pid, "status", &status);
    *c = (struct credentials){.local = {.uid = fs_id(status, "\nUid:"), .gid = fs_id(status, "\nGid:")}};
    if (!m->idmap) {
        /* The NFS server and overlayfs act with borrowed credentials, which /proc does not show. */
        if (c->local.uid == ctx->uid && c->local.gid == ctx->gid)
            read_privileges(c, status);
        c->local.uid = ctx->uid;
        c->local.gid = ctx->gid;
        c->n = 1;
    } else if (c->local.uid != ID_UNKNOWN && !(c->local.uid == 0 && is_worker(status))) {
        read_privileges(c, status);
        find_identities(c, m, ctx);
    }
    c->incomplete = c->incomplete || c->n == 0;
    free(status);
}

void credentials_fini(struct credentials *c)
{
    free(c->local.groups);
    free(c->of_user_namespace);
}

struct identity credentials_identity(const struct credentials *c, uint32_t i)
{
    const struct id_mapping *mapping = c->mappings[i];
    struct identity who = mapped_ids(&c->local, mapping);

    ASSERT(i < c->n);
    who.groups_known = c->local.groups_known;
    who.groups = tc_calloc(c->local.n_groups + 1, sizeof(*who.groups));
    for (uint32_t k = 0; k < c->local.n_groups; k++) {
        uint32_t gid = mapping ? id_to_stored(&mapping->gids, c->local.groups[k]) : c->local.groups[k];

        if (gid != ID_UNKNOWN)
            who.groups[who.n_groups++] = gid;
    }
    return who;
}
