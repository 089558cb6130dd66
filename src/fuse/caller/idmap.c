/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements idmap.h with listmount(2) and statmount(2), which never call a filesystem. The kernel reuses no mount ID and never changes the
 * mapping of an attached mount, so what is cached about a namespace is valid for as long as its list of mounts is the same.
 */
#include "fuse/caller/idmap.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <linux/mount.h>
#include <linux/nsfs.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <xxhash.h>

#include "common/base/log.h"
#include "fuse/caller/proc.h"
#include "fuse/takeover/mount_record.h"

#define MOUNTS_MAX 16384U        /* This bounds the work for one request. A namespace's later mounts are ignored. */
#define NAMESPACES 251U          /* cached; Kubernetes runs at most 110 pods on a node by default */
#define MAP_TEXT_MAX (12U << 10) /* ID_RANGES_MAX lines of 33 bytes */

/* These parts of the kernel's interface are newer than the headers that we build with. */
#define CALL_STATMOUNT (SYS_mount_setattr + 15)
#define CALL_LISTMOUNT (SYS_mount_setattr + 16)
#define GET_MOUNT_NAMESPACE_ID _IOR(NSIO, 5, uint64_t)
#define INITIAL_PID_NAMESPACE 0xEFFFFFFCU
#define ALL_MOUNTS UINT64_MAX
#define WANT_BASICS 0x3U
#define WANT_MAPPING 0x6000U

struct mount_query {
    uint32_t size, spare;
    uint64_t mount, param, namespace_id;
};

struct mount_status {
    uint64_t unused1, mask;
    uint32_t major, minor;
    uint64_t unused2[5], attributes, unused3[10];
    uint32_t n_uids, uids_at, n_gids, gids_at;
    uint64_t unused4[43];
    char text[2 * MAP_TEXT_MAX];
};
static_assert(offsetof(struct mount_status, text) == 512, "the layout is that of struct statmount");

struct idmap {
    uint64_t own_namespace;
    struct cached_namespace {
        uint64_t digest; /* of its ID and its list of mounts */
        struct namespace_mappings mappings;
    } cache[NAMESPACES];
    uint64_t mounts[MOUNTS_MAX];
};

/* ---- ranges ---- */

uint32_t id_to_stored(const struct id_ranges *ranges, uint32_t local)
{
    for (const struct id_range *r = ranges->items; r < ranges->items + ranges->n; r++) {
        if (local >= r->local && local - r->local < r->count)
            return r->stored + (local - r->local);
    }
    return ID_UNKNOWN;
}

uint32_t id_to_local(const struct id_ranges *ranges, uint32_t stored)
{
    for (const struct id_range *r = ranges->items; r < ranges->items + ranges->n; r++) {
        if (stored >= r->stored && stored - r->stored < r->count)
            return r->local + (stored - r->stored);
    }
    return ID_UNKNOWN;
}

/* Parses up to @n lines in the format of /proc/PID/uid_map, each of which ends with @terminator. */
static void ranges_parse(char *text, uint32_t n, char terminator, struct id_ranges *out)
{
    *out = (struct id_ranges){0};
    while (out->n < MIN(n, ID_RANGES_MAX)) {
        struct id_range r;

        r.stored = (uint32_t)strtoul(text, &text, 10);
        r.local = (uint32_t)strtoul(text, &text, 10);
        r.count = (uint32_t)strtoul(text, &text, 10);
        if (*text++ != terminator)
            return;
        out->items[out->n++] = r;
    }
}

/* ---- namespaces ---- */

static bool namespace_ioctl(int tid, const char *name, unsigned long command, void *out)
{
    int fd = proc_open(tid, name, O_RDONLY);
    bool answered;

    if (fd < 0)
        return false;
    answered = ioctl(fd, command, out) == 0;
    (void)close(fd);
    return answered;
}

static void ranges_read(int tid, const char *name, struct id_ranges *out)
{
    char *text;

    (void)proc_read(tid, name, &text);
    ranges_parse(text, ID_RANGES_MAX, '\n', out);
    free(text);
}

void idmap_of_user_namespace(int tid, struct id_mapping *out)
{
    ranges_read(tid, "uid_map", &out->uids);
    ranges_read(tid, "gid_map", &out->gids);
}

bool idmap_assigned_by_root(int tid)
{
    uid_t owner = ID_UNKNOWN;

    return namespace_ioctl(tid, "ns/user", NS_GET_OWNER_UID, &owner) && owner == 0;
}

/* Returns 0 if it is not known. */
static uint64_t mount_namespace_of(int tid)
{
    uint64_t id = 0;

    return namespace_ioctl(tid, "ns/mnt", GET_MOUNT_NAMESPACE_ID, &id) ? id : 0;
}

static long list_mounts(uint64_t namespace_id, uint64_t *out, size_t max)
{
    const struct mount_query query = {.size = sizeof(query), .mount = ALL_MOUNTS, .namespace_id = namespace_id};

    return namespace_id ? syscall(CALL_LISTMOUNT, &query, out, max, 0) : -1;
}

static bool stat_mount(uint64_t namespace_id, uint64_t mount, uint64_t want, struct mount_status *out)
{
    const struct mount_query query = {.size = sizeof(query), .mount = mount, .param = want, .namespace_id = namespace_id};

    return syscall(CALL_STATMOUNT, &query, out, sizeof(*out), 0) == 0;
}

static void add_mapping(struct namespace_mappings *all, struct mount_status *st)
{
    struct id_mapping mapping;

    ranges_parse(st->text + st->uids_at, st->n_uids, '\0', &mapping.uids);
    ranges_parse(st->text + st->gids_at, st->n_gids, '\0', &mapping.gids);
    for (uint32_t i = 0; i < all->n; i++) {
        if (memcmp(&all->items[i], &mapping, sizeof(mapping)) == 0)
            return;
    }
    if (all->n == ID_MAPPINGS_MAX) {
        all->incomplete = true;
        return;
    }
    all->items = tc_realloc(all->items, (all->n + 1) * sizeof(mapping));
    all->items[all->n++] = mapping;
}

/* Returns false if the mount could not be examined, usually because it has just been unmounted. */
static bool add_mount(const struct tc_mount *m, uint64_t namespace_id, uint64_t mount, struct namespace_mappings *all)
{
    char dev[sizeof(m->dev)];
    struct mount_status st;

    if (!stat_mount(namespace_id, mount, WANT_BASICS, &st))
        return false;
    (void)snprintf(dev, sizeof(dev), "%u:%u", st.major, st.minor);
    if (strcmp(dev, m->dev) != 0)
        return true;
    if (!(st.attributes & MOUNT_ATTR_IDMAP))
        all->has_unmapped = true;
    else if (!stat_mount(namespace_id, mount, WANT_MAPPING, &st))
        return false;
    else if ((st.mask & WANT_MAPPING) == WANT_MAPPING)
        add_mapping(all, &st);
    else
        all->incomplete = true;
    return true;
}

const struct namespace_mappings *idmap_of_mounts(struct tc_mount *m, int tid)
{
    static const struct namespace_mappings none, unknown = {.incomplete = true};
    struct idmap *idmap = m->idmap;
    uint64_t namespace_id = mount_namespace_of(tid), digest;
    struct cached_namespace *c = &idmap->cache[namespace_id % NAMESPACES];
    long n = list_mounts(namespace_id, idmap->mounts, MOUNTS_MAX);

    if (n < 0) /* ENOENT means that the namespace is empty, or that we lack the privilege to see it. */
        return namespace_id && errno == ENOENT && geteuid() == 0 ? &none : &unknown;
    digest = XXH3_64bits_withSeed(idmap->mounts, (size_t)n * sizeof(*idmap->mounts), namespace_id);
    if (c->digest == digest)
        return &c->mappings;
    free(c->mappings.items);
    /* Our own mount counts even after a lazy unmount. */
    *c = (struct cached_namespace){.digest = digest, .mappings.has_unmapped = namespace_id == idmap->own_namespace};
    for (long i = 0; i < n; i++) {
        if (!add_mount(m, namespace_id, idmap->mounts[i], &c->mappings))
            c->digest = 0;
    }
    return &c->mappings;
}

/* ---- negotiation ---- */

bool idmap_sees_callers(void)
{
    const uint64_t needed = 1U << CAP_SYS_ADMIN | 1U << CAP_SYS_PTRACE;
    uint64_t own = mount_namespace_of(getpid()), of_init, mount;
    char *status;
    const char *caps = proc_read(getpid(), "status", &status) == PROC_OK ? strstr(status, "\nCapEff:") : NULL;
    bool capable = caps && (strtoull(caps + strlen("\nCapEff:"), NULL, 16) & needed) == needed;
    struct stat pids;

    free(status);
    if (!capable || list_mounts(own, &mount, 1) < 0)
        return false;
    if (stat("/proc/self/ns/pid", &pids) == 0 && pids.st_ino == INITIAL_PID_NAMESPACE)
        return true;
    /* A node may itself be a container. Its init process is then visible, but outside the daemon's own container. */
    of_init = mount_namespace_of(1);
    return of_init && of_init != own;
}

void idmap_init(struct tc_mount *m, const struct fuse_init_in *in)
{
    bool offered = (in->flags & FUSE_INIT_EXT) && (in->flags2 & FUSE2_ALLOW_IDMAP);

    if (m->kept->generation ? mount_record_flags2(m) & FUSE2_ALLOW_IDMAP : offered && m->wants_idmap) {
        m->idmap = tc_calloc(1, sizeof(*m->idmap));
        m->idmap->own_namespace = mount_namespace_of(getpid());
        LOG_INFO("fuse", "ID-mapped mounts are allowed");
    } else if (m->wants_idmap && offered) {
        LOG_INFO("fuse", "ID-mapped mounts are not available until the filesystem is mounted again");
    } else if (m->wants_idmap) {
        LOG_WARN("fuse", "ID-mapped mounts are not available, because they need Linux 6.12 or later");
    }
}

void idmap_free(struct tc_mount *m)
{
    for (unsigned i = 0; m->idmap && i < NAMESPACES; i++)
        free(m->idmap->cache[i].mappings.items);
    free(TAKE(m->idmap));
}
