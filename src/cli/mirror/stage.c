/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Receives the data of a run without touching the tree: new files and directories go to state/new, and changed ranges to state/patch.
 * After an interruption, anything beyond the last checkpoint may be missing or garbage, and is written again.
 */
#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "cli/mirror/destination.h"

#define CHECKPOINT_BYTES (UINT64_C(48) << 20) /* With what is in transit, at most 64 MiB are repeated. */
#define CHECKPOINT_NS (5 * NS_PER_S)
#define SPARE_BYTES (UINT64_C(1) << 20) /* for the directories and the status file while the plan is applied */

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

/* A directory gets its attributes later, because its content would inherit a default ACL and change its time. */
static int complete_item(struct stage *s)
{
    const struct attributes *a = &s->d->plan.items[s->item].attrs;
    const char *name;
    int dir;

    if (S_ISREG(a->mode) && close_file(s, a->size) < 0)
        return -1;
    dir = plan_tree_find(&s->tree, s->item, &name);
    if (dir < 0)
        return -1;
    if (S_ISDIR(a->mode))
        return mkdirat(dir, name, 0700) < 0 && errno != EEXIST ? -1 : 0;
    if (!S_ISREG(a->mode) && make_special(dir, name, a) < 0)
        return -1;
    return attributes_apply(dir, name, s->d->without, a);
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
    s->unsynced = 0;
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

static int advance_to(struct stage *s, uint32_t item)
{
    while (s->item < item) {
        if (item_is_created(&s->d->plan.items[s->item]) && complete_item(s) < 0)
            return plan_fail(&s->d->plan, s->item, "store");
        s->item++;
        s->offset = 0;
        if (checkpoint_if_due(s) < 0)
            return -1;
    }
    return 0;
}

int stage_begin(struct stage *s, struct destination *d)
{
    *s = (struct stage){.d = d, .tree = {.plan = &d->plan, .side = NEW, .top = -1, .holder = staged_in, .arg = d}, .item = d->item,
                        .offset = d->offset, .fd = -1, .synced_ns = monotonic_ns()};
    if (d->item > d->plan.n || (d->item == d->plan.n && d->offset > 0))
        return mirror_fail("state/status.json does not match state/plan");
    if (destination_channel(d, "state/patch", O_WRONLY | O_CREAT | O_APPEND, &s->patches) < 0)
        return -1;
    s->patches.sent = d->patch_bytes;
    return ftruncate(fileno(s->patches.out), (off_t)d->patch_bytes) < 0 ? mirror_fail_errno("cannot truncate state/patch") : 0;
}

int stage_data(struct stage *s, const struct frame_data *data)
{
    const struct item *it = data->item < s->d->plan.n ? &s->d->plan.items[data->item] : NULL;
    uint64_t length = data->bytes.n ? data->bytes.n : data->zeros;

    if (!it || data->item < s->item || (data->item == s->item && data->offset < s->offset) || length == 0 ||
        (data->bytes.n && data->zeros) || data->offset > it->attrs.size || length > it->attrs.size - data->offset ||
        !((it->flags & ITEM_PATCH) || (item_is_created(it) && S_ISREG(it->attrs.mode) && data->bytes.n)))
        return mirror_fail("the data for item %u does not match the plan", data->item);
    if (advance_to(s, data->item) < 0)
        return -1;
    if (it->flags & ITEM_PATCH) {
        if (channel_send(&s->patches, FRAME_DATA, data) < 0)
            return -1;
    } else if (open_file(s) < 0 || write_at(s->fd, data->bytes.p, data->bytes.n, data->offset) < 0) {
        return plan_fail(&s->d->plan, s->item, "store");
    }
    s->offset = data->offset + length;
    s->unsynced += data->bytes.n;
    return checkpoint_if_due(s);
}

/* The tree may have been altered, or staged files deleted, while the run was interrupted. Such a run starts over. */
static int check_still_applies(struct stage *s)
{
    struct destination *d = s->d;
    char *path = NULL;
    int r = plan_fits(&d->plan, d->tree, &path);

    for (uint32_t i = 0; r == 0 && i < d->plan.n; i++) {
        const char *name;
        int dir = item_is_staged_top(&d->plan, i) ? plan_tree_find(&s->tree, i, &name) : -1;

        r = dir >= 0 && faccessat(dir, name, F_OK, AT_SYMLINK_NOFOLLOW) < 0;
    }
    free(path);
    if (r <= 0)
        return r;
    d->pending = (struct frame_snapshot){0};
    return destination_save(d, PHASE_IDLE) < 0 ? -1 : mirror_fail("the destination was modified during the run; run the mirror again");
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
    d->copied = (struct frame_snapshot){0};
    return destination_save(d, PHASE_DETACHING);
}

void stage_end(struct stage *s)
{
    if (!s->d)
        return;
    close_fd(&s->fd);
    channel_close(&s->patches);
    plan_tree_flush(&s->tree);
    s->d = NULL;
}
