/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates a mirror's destination, and tests whether its filesystem supports the names, links and attributes that a copy needs. For an older
 * sender that cannot skip files, it also tries a run's file sizes and extended attributes in advance.
 *
 * If the destination is on Tercet, this file disables the trash of the state directory, takes the snapshots that preserve earlier copies,
 * limits their number, and deletes them after --keep. On any filesystem, it runs the --after command when a run is complete.
 */
#include <fcntl.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#include "common/host/program.h"
#include "common/wire/messages/schedule.h"
#include "control/mount_request.h"
#include "mirror/receive/destination.h"
#include "namespace/acl.h"

#define SCRATCH "scratch"        /* in state/new, where all other names are numbers */
#define SMALL_XATTRS 256u        /* Any filesystem that has extended attributes stores this many bytes of them. */
#define RECEIVED "received.%Y-%m-%dT%H%M%SZ"
#define RECEIVED_MAX 1000u       /* A sender cannot use up the 4095 snapshots of the cluster. */
#define RECEIVED_FREELY 96u      /* With this many, further snapshots are spaced so that ... */
#define RECEIVED_SPACED 900u     /* at most so many fall within --keep, and the limit is never reached. */
#define FREEING_NS (20 * NS_PER_S)

/* ---- creating ---- */

static int check_unused(const struct destination *d)
{
    bool was_destination = faccessat(d->root, "state/new", F_OK, 0) == 0;
    struct listing l;
    int r = listing_read(d->root, &l) < 0 ? mirror_fail_errno("cannot list %s", cli_quote(d->options.path)) : 0;

    for (size_t i = 0; r == 0 && !was_destination && i < l.n; i++) {
        const char *name = l.entries[i].name;

        if (strcmp(name, "tree") != 0 && strcmp(name, "state") != 0 && strcmp(name, "lost+found") != 0)
            r = mirror_fail_as(FAIL_EXISTS, "%s is not empty; choose a new directory", cli_quote(d->options.path));
    }
    listing_free(&l);
    return r;
}

/* Otherwise every patch would occupy the trash. A failure only costs space. */
static void disable_trash(const struct destination *d)
{
    struct trash_res res;

    (void)mount_request(d->state, MSG_TRASH, &(struct trash_req){.has_ctx = true, .op = TRASH_KEEP}, &res);
}

/* The copy may contain setuid programs and devices of the sender's choosing, so other users are kept out. */
int destination_create(const struct destination *d)
{
    static const char *const names[] = {"tree", "state", "state/held", "state/new"};

    if (check_unused(d) < 0)
        return -1;
    if (faccessat(d->root, "state/new", F_OK, 0) < 0 && fchmod(d->root, 0700) < 0)
        return mirror_fail_errno("cannot make %s private", cli_quote(d->options.path));
    for (size_t i = 0; i < ARRAY_SIZE(names); i++) {
        if (mkdirat(d->root, names[i], 0700) < 0 && errno != EEXIST)
            return mirror_fail_errno("cannot create %s/%s", cli_quote(d->options.path), names[i]);
    }
    return 0;
}

/* ---- probing ---- */

/* Returns what the filesystem of the scratch file @fd cannot store, as in enum without. */
static uint32_t probe_attributes(int fd)
{
    /* user::rw-, user:1:r--, group::---, mask::r--, other::--- */
    static const uint8_t acl[] = {2, 0, 0,  0,   1,   0,   6,   0, 255, 255, 255, 255, 2,   0,   4,  0, 1, 0, 0,   0,   4,   0,
                                  0, 0, 255, 255, 255, 255, 16, 0, 4,   0,   255, 255, 255, 255, 32, 0, 0, 0, 255, 255, 255, 255};
    const struct timespec times[2] = {{1000000000, 123456789}, {1000000000, 123456789}};
    uint32_t lacks = 0, other = geteuid() + 1;
    struct stat st;

    if (fsetxattr(fd, "user.probe", "1", 1, 0) < 0)
        lacks |= WITHOUT_XATTRS;
    if (fsetxattr(fd, ACL_ACCESS, acl, sizeof(acl), 0) < 0)
        lacks |= WITHOUT_ACLS;
    if (futimens(fd, times) < 0 || fstat(fd, &st) < 0 || !same_time(st.st_mtim, times[1]))
        lacks |= WITHOUT_SUBSECONDS;
    if (fchown(fd, other, other) < 0 || fstat(fd, &st) < 0 || st.st_uid != other || st.st_gid != other)
        lacks |= WITHOUT_OWNERS;
    return lacks;
}

static const char *probe_names(int dir)
{
    if (faccessat(dir, "SCRATCH", F_OK, 0) == 0)
        return "does not distinguish upper and lower case";
    if (linkat(dir, SCRATCH, dir, "link", 0) < 0)
        return "does not support hard links";
    return symlinkat(SCRATCH, dir, "\xff:\n") < 0 ? "does not support symbolic links, or restricts the characters in file names" : NULL;
}

int destination_probe(const struct destination *d, uint32_t without)
{
    const char *path = cli_quote(d->options.path), *fault;
    uint32_t lacks;
    char list[48];
    int dir, fd;

    if (d->sync == SYNC_TERCET && d->options.keep_s && (!*d->snapdir || faccessat(d->root, d->snapdir, F_OK, 0) < 0))
        return mirror_fail_as(FAIL_REFUSED, "%s cannot have snapshots; choose another directory or mount, or use --keep=off", path);
    if (d->sync == SYNC_TERCET)
        disable_trash(d);
    if (mkdirat(d->fresh, SCRATCH, 0700) < 0 && errno != EEXIST)
        return mirror_fail_errno("cannot write to %s", path);
    dir = openat(d->fresh, SCRATCH, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    fd = dir < 0 || empty_directory(dir) < 0 ? -1 : openat(dir, SCRATCH, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) {
        close_fd(&dir);
        return mirror_fail_errno("cannot write to %s", path);
    }
    fault = probe_names(dir);
    lacks = probe_attributes(fd);
    close_fd(&fd);
    if (empty_directory(dir) == 0)
        (void)unlinkat(d->fresh, SCRATCH, AT_REMOVEDIR);
    close_fd(&dir);
    if (fault)
        return mirror_fail_as(FAIL_REFUSED, "the filesystem of %s %s", path, fault);
    if (lacks & ~without)
        return mirror_fail_as(FAIL_UNCONFIRMED, "%s cannot store all attributes, because of its filesystem or because the receiver is not "
                              "root; to accept that, use --without=%s", path, without_format(lacks | without, list));
    return 0;
}

static int rehearse(const struct destination *d, const struct item *it)
{
    bool is_dir = S_ISDIR(it->attrs.mode);
    int fd = is_dir ? -1 : openat(d->fresh, SCRATCH, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    int r = is_dir ? mkdirat(d->fresh, SCRATCH, 0700) : fd < 0 ? -1 : ftruncate(fd, (off_t)it->attrs.size), error;
    struct attributes attrs = it->attrs;

    close_fd(&fd);
    attrs.mode = (is_dir ? S_IFDIR : S_IFREG) | 0700;
    if (r == 0)
        r = destination_set_attributes(d, d->fresh, SCRATCH, &(struct item){.attrs = attrs});
    error = errno;
    (void)unlinkat(d->fresh, SCRATCH, is_dir ? AT_REMOVEDIR : 0);
    errno = error;
    return r;
}

int destination_rehearse(const struct destination *d)
{
    uint64_t largest = INT32_MAX;

    for (uint32_t i = 0; i < d->plan.n; i++) {
        const struct item *it = &d->plan.items[i];
        bool applied_late = item_in(it, NEW) && (item_in(it, OLD) || S_ISDIR(it->attrs.mode));
        bool grows = (it->flags & ITEM_PATCH) && it->attrs.size > MAX(largest, it->old_size);

        largest = grows ? it->attrs.size : largest;
        if (applied_late && (grows || it->attrs.xattrs.n > SMALL_XATTRS) && rehearse(d, it) < 0)
            return plan_fail(&d->plan, i, "store the size or the extended attributes of");
    }
    return 0;
}

/* ---- snapshots ---- */

static bool takes_snapshots(const struct destination *d)
{
    return d->sync == SYNC_TERCET && d->options.keep_s;
}

struct history {
    time_t newest; /* 0 if there is no snapshot */
    char newest_name[NAME_MAX + 1];
    bool pruned;
};

/* The earlier of the receiver's clock and the expiry horizon of the destination's cluster, which older releases do not tell. */
static time_t expiry_time(const struct destination *d)
{
    struct snapshot_list_res res;
    time_t now = time(NULL);

    if (mount_request(d->state, MSG_SNAPSHOT_LIST, &(struct snapshot_list_req){.has_ctx = true, .after = INT32_MAX}, &res) != 0)
        return 0; /* Nothing expires this time. */
    return res.expiry_horizon ? MIN(now, (time_t)(res.expiry_horizon / NS_PER_S)) : now;
}

/*
 * Counts the receiver's snapshots that have not expired, and with @prune deletes the others. A snapshot expires when its successor has
 * reached the age of --keep by expiry_time(). Neither many runs nor one after a long pause can therefore displace it early.
 */
static int count_retained(const struct destination *d, bool prune, struct history *ret)
{
    int dir = openat(d->root, d->snapdir, O_PATH | O_DIRECTORY | O_CLOEXEC), count = 0;
    struct listing l = {0};
    time_t now = expiry_time(d);
    bool expired = false;

    *ret = (struct history){0};
    if (dir < 0 || listing_read(dir, &l) < 0)
        count = mirror_fail_errno("cannot list the snapshots of %s", cli_quote(d->options.path));
    for (size_t i = l.n; count >= 0 && i > 0; i--) { /* newest first */
        const char *name = l.entries[i - 1].name;
        struct tm tm = {0};

        if (!strptime(name, RECEIVED, &tm))
            continue;
        if (!ret->newest)
            (void)snprintf(ret->newest_name, sizeof(ret->newest_name), "%s", name);
        ret->newest = MAX(ret->newest, timegm(&tm));
        if (!expired)
            count++;
        else if (prune && unlinkat(dir, name, AT_REMOVEDIR) == 0)
            ret->pruned = true;
        else if (prune && errno != ENOENT && errno != EPERM) /* It belongs to an ancestor, or it is locked. */
            count = mirror_fail_errno("cannot delete the expired snapshot %s", cli_quote(name));
        expired = expired || (timegm(&tm) < now && (uint64_t)(now - timegm(&tm)) > d->options.keep_s);
    }
    listing_free(&l);
    close_fd(&dir);
    return count;
}

int destination_expire(struct destination *d)
{
    struct history history = {0};

    if (takes_snapshots(d) && count_retained(d, true, &history) < 0)
        return -1;
    if (history.pruned)
        d->freeing_until_ns = monotonic_ns() + FREEING_NS;
    return 0;
}

int destination_may_snapshot(const struct destination *d)
{
    int count = takes_snapshots(d) ? count_retained(d, false, &(struct history){0}) : 0;

    if (count >= (int)RECEIVED_MAX)
        return mirror_fail_as(FAIL_LIMIT, "%s already has %u snapshots that have not expired; use a shorter --keep or a longer --every, or "
                              "delete some", cli_quote(d->options.path), RECEIVED_MAX);
    return count < 0 ? -1 : 0;
}

/* Frequent runs get fewer snapshots. Deleting older ones instead would let a sender displace them. */
static bool snapshot_is_due(const struct destination *d)
{
    time_t now = time(NULL);
    struct history history;

    return d->options.keep_s == KEEP_UNKNOWN || count_retained(d, false, &history) < (int)RECEIVED_FREELY || history.newest > now ||
           (uint64_t)(now - history.newest) > d->options.keep_s / RECEIVED_SPACED;
}

static int take_snapshot(struct destination *d)
{
    char stamp[64], *name = stamped_mkdir(d->root, d->snapdir, utc_stamp(RECEIVED, stamp));
    int r = name ? destination_lock_snapshot(d, name) : mirror_fail_errno("cannot take a snapshot of %s", cli_quote(d->options.path));

    free(name);
    return r < 0 ? -1 : destination_expire(d);
}

/* The receiver may have been interrupted between taking the newest snapshot and locking it. */
static int lock_newest(const struct destination *d)
{
    struct history history;

    if (!d->options.lock_s)
        return 0;
    return count_retained(d, false, &history) < 0 ? -1 : destination_lock_snapshot(d, history.newest_name);
}

int destination_snapshot(struct destination *d)
{
    const char *const argv[] = {"/bin/sh", "-c", "cd -- \"$1\" && exec /bin/sh -c \"$2\" </dev/null >&2", "sh", d->options.path,
                                d->options.after, NULL};

    if (takes_snapshots(d) && (destination_may_snapshot(d) < 0 || (snapshot_is_due(d) ? take_snapshot(d) : lock_newest(d)) < 0))
        return -1;
    if (d->options.after && program_run(argv, false) != 0)
        return mirror_fail_as(FAIL_INCOMPLETE, "the copy is complete, but the --after command failed; it is repeated before the next run");
    return 0;
}
