/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stages the data of a mirror's run at the destination (destination.h) without changing the copy in DEST/tree: new files and directories go
 * to state/new, and changed ranges to state/patch. After an interruption, anything beyond the last checkpoint may be missing or garbage,
 * and is written again. A file that cannot be stored, or that the sender cannot read, is skipped, which state/patch records too. Enough
 * free space is kept to apply the changes. The commit checks that the plan still fits the copy, makes everything durable, and hands over to
 * apply.c.
 */
#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "mirror/plan/skipped.h"
#include "mirror/receive/destination.h"

#define CHECKPOINT_BYTES (UINT64_C(48) << 20) /* With what is in transit, at most 64 MiB are repeated. */
#define CHECKPOINT_NS (5 * NS_PER_S)
#define SPARE_BYTES (UINT64_C(1) << 20) /* for the directories and the status file while the plan is applied */
#define SPARE_INODES 16u
#define COMPARE_BYTES 4096u
#define ENTRY_BYTES 4096u                 /* what a new file may need besides its data */
#define DISCARD_BYTES (UINT64_C(1) << 20) /* The sender is told after this much, so the notices cannot fill the connection. */

static int staged_in(void *arg, uint32_t index)
{
    const struct destination *d = arg;

    return item_is_staged_top(&d->plan, index) ? d->fresh : -1;
}

static int open_file(struct stage *s)
{
    const char *name;
    int dir;

    if (s->fd >= 0)
        return 0;
    if (s->offset > 0) {
        s->fd = plan_tree_open(&s->tree, s->item, O_WRONLY);
        return s->fd < 0 ? -1 : ftruncate(s->fd, (off_t)s->offset);
    }
    dir = plan_tree_find(&s->tree, s->item, &name);
    s->fd = dir < 0 ? -1 : openat(dir, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (s->fd < 0 && errno == EEXIST && unlinkat(dir, name, 0) == 0)
        s->fd = openat(dir, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    return s->fd < 0 ? -1 : 0;
}

static int close_file(struct stage *s, uint64_t size)
{
    int r = open_file(s) < 0 || (s->offset < size && ftruncate(s->fd, (off_t)size) < 0) ? -1 : 0, fd = s->fd;

    s->fd = -1;
    return fd >= 0 && close(fd) < 0 ? -1 : r;
}

static int make_special(int dir, const char *name, const struct attributes *a)
{
    if (unlinkat(dir, name, 0) < 0 && errno != ENOENT)
        return -1;
    return S_ISLNK(a->mode) ? symlinkat(a->target, dir, name) : mknodat(dir, name, (a->mode & S_IFMT) | 0600, a->rdev);
}

static int sync_staged(struct stage *s)
{
    struct destination *d = s->d;
    int patches = fileno(s->patches.out);

    if (channel_flush(&s->patches) < 0)
        return -1;
    if (d->sync == SYNC_EACH_FILE && fsync(patches) < 0)
        return mirror_fail_errno("cannot sync state/patch");
    if (destination_sync(d, &s->tree, d->item, s->item + (s->offset > 0), true) < 0)
        return -1;
    d->item = s->item;
    d->offset = s->offset;
    d->patch_bytes = s->patches.sent;
    s->unsynced = s->room = 0;
    s->synced_ns = monotonic_ns();
    return 0;
}

int stage_checkpoint(struct stage *s)
{
    return sync_staged(s) < 0 ? -1 : destination_save(s->d, PHASE_RECEIVING);
}

static int checkpoint_if_due(struct stage *s)
{
    return s->unsynced >= CHECKPOINT_BYTES || monotonic_ns() - s->synced_ns >= CHECKPOINT_NS ? stage_checkpoint(s) : 0;
}

/* ---- skipping ---- */

static int mark(struct stage *s, uint32_t skip, int error)
{
    item_skip(&s->d->plan.items[s->item], skip, error);
    return channel_send(&s->patches, FRAME_SKIP, &(struct frame_skip){.item = s->item, .skip = skip, .error = (uint32_t)error});
}

/* Frees what has arrived of the current item. A checkpoint within the item is withdrawn first. @origin is 0 or SKIP_SOURCE. */
static int drop_item(struct stage *s, uint32_t origin, int error)
{
    struct destination *d = s->d;
    bool created = item_is_created(&d->plan.items[s->item]);

    close_fd(&s->fd);
    if (channel_flush(&s->patches) < 0)
        return -1;
    if (d->item == s->item && (d->offset > 0 || d->patch_bytes > s->item_start)) {
        d->offset = 0;
        d->patch_bytes = s->item_start;
        if (destination_save(d, PHASE_RECEIVING) < 0)
            return -1;
    }
    if (created) {
        const char *name;
        int dir = plan_tree_find(&s->tree, s->item, &name);

        if (dir < 0 || (unlinkat(dir, name, 0) < 0 && errno != ENOENT && !error_is_refusal(errno)))
            return plan_fail(&d->plan, s->item, "discard");
    }
    if (s->patches.sent > s->item_start && ftruncate(fileno(s->patches.out), (off_t)s->item_start) < 0)
        return mirror_fail_errno("cannot truncate state/patch");
    s->patches.sent = s->item_start;
    s->unsynced += s->item_bytes > 0; /* Some filesystems report the freed space only after a sync. */
    s->offset = s->item_bytes = 0;
    return mark(s, SKIP_DATA | (created ? SKIP_MISSING : 0) | origin, error);
}

/* A directory is not skipped for lack of space, because the files that move into it would be deleted from the copy. */
static int store_failed(struct stage *s)
{
    bool essential = S_ISDIR(s->d->plan.items[s->item].attrs.mode) && (errno == ENOSPC || errno == EDQUOT);

    if (*mirror_error())
        return -1;
    return destination_refuses(s->d) && !essential ? drop_item(s, 0, errno) : plan_fail(&s->d->plan, s->item, "store");
}

static void measure_room(struct stage *s)
{
    struct statvfs fs;

    if (fstatvfs(s->d->root, &fs) < 0)
        fs = (struct statvfs){0};
    s->room = fs.f_blocks ? (uint64_t)fs.f_bavail * fs.f_frsize : UINT64_MAX;
    s->room -= MIN(s->room, s->patches.sent + 2 * SPARE_BYTES);
    s->inodes = fs.f_files ? fs.f_favail - MIN((uint64_t)fs.f_favail, (uint64_t)SPARE_INODES) : UINT64_MAX;
}

/*
 * Fails with ENOSPC while enough is left to complete the run. A large file must also leave a margin for the files after it, because the
 * space that dropping it frees may come back only later.
 */
static int reserve(struct stage *s, uint64_t bytes, uint64_t inodes)
{
    uint64_t used = s->d->plan.items[s->item].flags & ITEM_PATCH ? s->patches.sent - s->item_start : s->item_bytes;
    uint64_t needed = bytes + MIN(used / 32, UINT64_C(1) << 30);

    if (!s->d->may_skip)
        return 0;
    if (needed > s->room || inodes > s->inodes) {
        if (s->unsynced && stage_checkpoint(s) < 0)
            return -1;
        for (measure_room(s); needed > s->room && monotonic_ns() < s->d->freeing_until_ns; measure_room(s))
            (void)usleep(200000);
    }
    if (needed > s->room || inodes > s->inodes) {
        errno = ENOSPC;
        return -1;
    }
    s->room -= bytes;
    s->inodes -= inodes;
    return 0;
}

/* ---- items ---- */

/* A directory gets its attributes later, because its content would inherit a default ACL and change its time. */
static int complete_item(struct stage *s)
{
    const struct item *it = &s->d->plan.items[s->item];
    const struct attributes *a = &it->attrs;
    const char *name;
    int dir, r;

    if ((!S_ISDIR(a->mode) && s->offset == 0 && reserve(s, ENTRY_BYTES, 1) < 0) || (S_ISREG(a->mode) && close_file(s, a->size) < 0))
        return -1;
    dir = plan_tree_find(&s->tree, s->item, &name);
    if (dir < 0)
        return -1;
    if (S_ISDIR(a->mode))
        return mkdirat(dir, name, 0700) < 0 && errno != EEXIST ? -1 : 0;
    if (!S_ISREG(a->mode) && make_special(dir, name, a) < 0)
        return -1;
    r = destination_set_attributes(s->d, dir, name, it);
    return r > 0 ? mark(s, SKIP_ATTRIBUTES, errno) : r;
}

static int advance_to(struct stage *s, uint32_t item)
{
    struct plan *p = &s->d->plan;

    while (s->item < item) {
        if (item_is_created(&p->items[s->item]) && !item_is_absent(&p->items[s->item]) && complete_item(s) < 0 && store_failed(s) < 0)
            return -1;
        close_fd(&s->fd);
        s->item++;
        s->offset = s->item_bytes = 0;
        s->item_start = s->patches.sent;
        if (s->item < p->n)
            skipped_inherit(p, s->item);
        if (checkpoint_if_due(s) < 0)
            return -1;
    }
    return 0;
}

int stage_begin(struct stage *s, struct destination *d)
{
    *s = (struct stage){.d = d, .tree = {.plan = &d->plan, .side = NEW, .top = -1, .holder = staged_in, .arg = d}, .item = d->item,
                        .offset = d->offset, .fd = -1, .item_start = d->patch_bytes, .synced_ns = monotonic_ns(),
                        .old_tree = {.plan = &d->plan, .side = OLD, .top = d->tree}};
    if (d->item > d->plan.n || (d->item == d->plan.n && d->offset > 0))
        return mirror_fail_as(FAIL_CORRUPT, "state/status.json does not match state/plan");
    if (destination_channel(d, "state/patch", O_WRONLY | O_CREAT | O_APPEND, &s->patches) < 0)
        return -1;
    s->patches.sent = d->patch_bytes;
    return ftruncate(fileno(s->patches.out), (off_t)d->patch_bytes) < 0 ? mirror_fail_errno("cannot truncate state/patch") : 0;
}

/* A patch needs its space twice: in state/patch, and in the file. */
static int store_patch(struct stage *s, const struct frame_data *data)
{
    return reserve(s, 2 * ((uint64_t)data->bytes.n + 2 * (uint64_t)WIRE_HEADER_SIZE), 0) < 0 ? -1
                                                                                              : channel_send(&s->patches, FRAME_DATA, data);
}

/* Stores only the blocks that differ, so that retrying a large file needs no more space than the patches that were skipped. */
static int store_differences(struct stage *s, const struct frame_data *data)
{
    uint8_t *old = tc_malloc(data->bytes.n);
    size_t n = data->bytes.n, start = 0;
    ssize_t got;
    int r = 0;

    if (s->fd < 0)
        s->fd = plan_tree_open(&s->old_tree, s->item, O_RDONLY);
    got = pread(s->fd, old, n, (off_t)data->offset); /* What cannot be read is replaced. */
    for (size_t at = 0, length = 1; r == 0 && length > 0; at += length) {
        length = MIN(n - at, (size_t)COMPARE_BYTES);
        if (length > 0 && ((ssize_t)(at + length) > got || memcmp(old + at, data->bytes.p + at, length) != 0))
            continue;
        if (start < at)
            r = store_patch(s, &(struct frame_data){.item = s->item, .offset = data->offset + start,
                                                    .bytes = {data->bytes.p + start, (uint32_t)(at - start)}});
        start = at + length;
    }
    free(old);
    return r;
}

static int store_data(struct stage *s, const struct frame_data *data)
{
    uint32_t flags = s->d->plan.items[s->item].flags;

    if (flags & ITEM_PATCH)
        return (flags & ITEM_WHOLE) && data->bytes.n ? store_differences(s, data) : store_patch(s, data);
    if (reserve(s, (uint64_t)data->bytes.n + ENTRY_BYTES, s->offset == 0) < 0 || open_file(s) < 0)
        return -1;
    return write_at(s->fd, data->bytes.p, data->bytes.n, data->offset);
}

int stage_data(struct stage *s, const struct frame_data *data)
{
    const struct item *it = data->item < s->d->plan.n ? &s->d->plan.items[data->item] : NULL;
    uint64_t length = data->bytes.n ? data->bytes.n : data->zeros;

    if (!it || data->item < s->item || (data->item == s->item && data->offset < s->offset) || length == 0 ||
        (data->bytes.n && data->zeros) || data->offset > it->attrs.size || length > it->attrs.size - data->offset ||
        !((it->flags & ITEM_PATCH) || (item_is_created(it) && S_ISREG(it->attrs.mode) && data->bytes.n)))
        return mirror_fail_as(FAIL_PROTOCOL, "the data for item %u does not match the plan", data->item);
    if (advance_to(s, data->item) < 0)
        return -1;
    if (it->skip & SKIP_DATA) {
        s->item_bytes += data->bytes.n;
        return s->item_bytes >= DISCARD_BYTES && s->item_bytes - data->bytes.n < DISCARD_BYTES;
    }
    if (store_data(s, data) < 0)
        return store_failed(s);
    s->offset = data->offset + length;
    s->unsynced += data->bytes.n;
    s->item_bytes += data->bytes.n;
    return checkpoint_if_due(s);
}

int stage_unreadable(struct stage *s, const struct frame_skip *skip)
{
    const struct item *it = skip->item < s->d->plan.n ? &s->d->plan.items[skip->item] : NULL;

    if (!it || skip->item < s->item || !S_ISREG(it->attrs.mode) || !((it->flags & ITEM_PATCH) || item_is_created(it)))
        return mirror_fail_as(FAIL_PROTOCOL, "the skipped item %u does not match the plan", skip->item);
    if (!s->d->may_skip) { /* An earlier release began the run. */
        errno = (int)skip->error;
        return plan_fail(&s->d->plan, skip->item, "read");
    }
    if (advance_to(s, skip->item) < 0)
        return -1;
    return it->skip & SKIP_DATA ? 0 : drop_item(s, SKIP_SOURCE, (int)skip->error);
}

/* The tree may have been altered, or staged files deleted, while the run was interrupted. Such a run starts over. */
static int check_still_applies(struct stage *s)
{
    struct destination *d = s->d;
    char *path = NULL;
    int r = plan_fits(&d->plan, d->tree, d->may_skip, &path);

    for (uint32_t i = 0; r == 0 && i < d->plan.n; i++) {
        const char *name;
        int dir = item_is_staged_top(&d->plan, i) && !item_is_absent(&d->plan.items[i]) ? plan_tree_find(&s->tree, i, &name) : -1;

        r = dir >= 0 && faccessat(dir, name, F_OK, AT_SYMLINK_NOFOLLOW) < 0;
    }
    free(path);
    if (r <= 0)
        return r;
    d->pending = (struct frame_snapshot){0};
    return destination_save(d, PHASE_IDLE) < 0 ? -1 : mirror_fail_as(FAIL_AGAIN, "the destination was modified during the run; run the "
                                                                     "mirror again");
}

int stage_commit(struct stage *s, struct wire_str settings)
{
    struct destination *d = s->d;
    struct statvfs fs;

    if (advance_to(s, d->plan.n) < 0 || file_replace(d->state, "settings.json", settings.p, settings.n) < 0 || sync_staged(s) < 0 ||
        check_still_applies(s) < 0)
        return -1;
    if (fstatvfs(d->root, &fs) == 0 && fs.f_blocks && (uint64_t)fs.f_bavail * fs.f_frsize < d->patch_bytes + SPARE_BYTES) {
        errno = ENOSPC;
        return destination_save(d, PHASE_RECEIVING) < 0 ? -1 : mirror_fail_errno("cannot apply the changes");
    }
    destination_forget_copy(d);
    return destination_save(d, PHASE_DETACHING);
}

void stage_end(struct stage *s)
{
    if (!s->d)
        return;
    close_fd(&s->fd);
    channel_close(&s->patches);
    plan_tree_flush(&s->tree);
    plan_tree_flush(&s->old_tree);
    s->d = NULL;
}
