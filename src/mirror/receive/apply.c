/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies a plan (the list of changes in plan.h) to the copy at a mirror's destination, once all of its data has been received (PROTOCOL
 * 18.7, tests/model/mirror.c). Everything that leaves its place is first detached into state/held, and then everything that arrives is
 * attached, so swaps, cycles and changes of type need no special case. Hard links, the changed ranges in state/patch and attributes follow.
 * A repair preserves what it removes in DEST/displaced. The last phase installs settings.json, deletes the leftovers, and lets
 * destination_setup.c take a snapshot.
 *
 * Whether an item is in state/held or state/new tells whether its rename has happened. Each phase is therefore correct from any subset of
 * its own renames, which is what a power failure may leave. What the filesystem refuses here is marked only in memory, because a repeated
 * phase tries it again. An item whose name is refused stays in state/held or state/new, where its other links can still reach it.
 */
#include <fcntl.h>
#include <time.h>
#include <unistd.h>

#include "mirror/plan/skipped.h"
#include "mirror/receive/destination.h"

#define UNFINISHED ".tercet-unfinished-run" /* in a directory of DEST/displaced */

/* The name of an item in state/held or state/new. It is valid until the next call. */
static const char *number_of(uint32_t index)
{
    static char number[16];

    (void)snprintf(number, sizeof(number), "%u", index);
    return number;
}

static bool leaves(const struct plan *p, uint32_t index)
{
    const struct item *it = &p->items[index];

    return item_in(it, NEW) ? item_moves(it) : !it->stays && item_in(&p->items[it->at[OLD].dir], NEW);
}

/* After a failed call. All data is there, so lack of space skips nothing: the phase is repeated when there is some. */
static int skip_or_fail(struct destination *d, uint32_t index, uint32_t skip)
{
    if (!destination_refuses(d) || errno == ENOSPC || errno == EDQUOT)
        return -1;
    item_skip(&d->plan.items[index], skip, errno);
    return 0;
}

static int holder_of(void *arg, uint32_t index)
{
    const struct destination *d = arg;
    int dir = leaves(&d->plan, index) ? d->held : item_is_staged_top(&d->plan, index) ? d->fresh : -1;
    struct stat st;

    if (dir < 0 || (fstatat(dir, number_of(index), &st, AT_SYMLINK_NOFOLLOW) < 0 && errno == ENOENT))
        return -1;
    return dir; /* Another error recurs in the caller. */
}

static int detach(struct destination *d, struct plan_tree *t)
{
    for (uint32_t i = 0; i < d->plan.n; i++) {
        const struct item_place *from = &d->plan.items[i].at[OLD];
        int dir;

        if (!leaves(&d->plan, i) || holder_of(d, i) >= 0)
            continue;
        dir = plan_tree_dir(t, from->dir);
        if (dir < 0 || renameat(dir, from->name, d->held, number_of(i)) < 0)
            return plan_fail(&d->plan, i, "move");
    }
    return 0;
}

static int attach(struct destination *d, struct plan_tree *t, uint32_t index)
{
    const struct item_place *to = &d->plan.items[index].at[NEW];
    int holder = to->name ? holder_of(d, index) : -1, dir;

    skipped_inherit(&d->plan, index);
    if (holder < 0 || (d->plan.items[index].skip & SKIP_MISSING))
        return 0;
    dir = plan_tree_dir(t, to->dir);
    if (dir < 0)
        return -1;
    return renameat(holder, number_of(index), dir, to->name) < 0 ? skip_or_fail(d, index, SKIP_MISSING) : 0;
}

static int add_link(struct destination *d, struct plan_tree *t, uint32_t index)
{
    const struct item *it = &d->plan.items[index];
    char name[NAME_MAX + 1];
    const char *found;
    int from, to, r;

    if (!(it->flags & ITEM_LINK) || (it->skip & SKIP_MISSING))
        return 0;
    from = plan_tree_find(t, it->link, &found);
    (void)snprintf(name, sizeof(name), "%s", found);
    from = from < 0 ? -1 : fcntl(from, F_DUPFD_CLOEXEC, 0);
    to = from < 0 ? -1 : plan_tree_dir(t, it->at[NEW].dir);
    r = to < 0 ? -1 : linkat(from, name, to, it->at[NEW].name, 0) < 0 && errno != EEXIST ? skip_or_fail(d, index, SKIP_MISSING) : 0;
    close_fd(&from);
    return r;
}

static int resize(struct destination *d, struct plan_tree *t, uint32_t index)
{
    const struct item *it = &d->plan.items[index];
    int fd, r;

    if (!(it->flags & ITEM_PATCH) || (it->skip & SKIP_DATA) || ((it->flags & ITEM_EXPECTED) && it->old_size == it->attrs.size))
        return 0;
    fd = plan_tree_open(t, index, O_WRONLY);
    r = fd < 0 ? -1 : ftruncate(fd, (off_t)it->attrs.size);
    close_fd(&fd);
    return r < 0 ? skip_or_fail(d, index, SKIP_DATA) : 0;
}

static int write_zeros(int fd, uint64_t offset, uint64_t length)
{
    static char zeros[1 << 16];

    if (fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)offset, (off_t)length) == 0)
        return 0;
    if (errno != EOPNOTSUPP)
        return -1;
    for (uint64_t done = 0; done < length; done += sizeof(zeros)) {
        if (write_at(fd, zeros, MIN(length - done, sizeof(zeros)), offset + done) < 0)
            return -1;
    }
    return 0;
}

static int patch(struct destination *d, struct plan_tree *t)
{
    uint32_t open_item = PLAN_TOP;
    struct channel log;
    union frame frame;
    const struct frame_data *data = &frame.data;
    int r = destination_channel(d, "state/patch", O_RDONLY, &log), fd = -1;

    while (r == 0 && (uint64_t)ftello(log.in) < d->patch_bytes) {
        int type = channel_receive(&log, &frame);

        if (type == FRAME_SKIP)
            continue;
        if (type != FRAME_DATA || data->item >= d->plan.n || !(d->plan.items[data->item].flags & ITEM_PATCH)) {
            r = type == FRAME_DATA ? mirror_fail_as(FAIL_CORRUPT, "state/patch does not match state/plan") : channel_unexpected(&log, type);
            break;
        }
        if (d->plan.items[data->item].skip & SKIP_DATA)
            continue;
        if (data->item != open_item) {
            close_fd(&fd);
            open_item = data->item;
            fd = plan_tree_open(t, open_item, O_WRONLY);
        }
        if (fd < 0 || (data->zeros ? write_zeros(fd, data->offset, data->zeros) : write_at(fd, data->bytes.p, data->bytes.n, data->offset)))
            r = skip_or_fail(d, open_item, SKIP_DATA) < 0 ? plan_fail(&d->plan, open_item, "update") : 0;
    }
    close_fd(&fd);
    channel_close(&log);
    return r;
}

/* New files got their attributes when they were staged. A file that keeps its old content keeps its old time too. */
static int set_attributes(struct destination *d, struct plan_tree *t, uint32_t index)
{
    struct item *it = &d->plan.items[index];
    const char *name;
    int dir, r;

    if (!item_in(it, NEW) || !(item_in(it, OLD) || S_ISDIR(it->attrs.mode)) || (it->skip & SKIP_DATA))
        return 0;
    dir = plan_tree_find(t, index, &name);
    r = dir < 0 ? -1 : destination_set_attributes(d, dir, name, it);
    if (r > 0 && (it->skip & SKIP_MISSING))
        it->skip |= SKIP_ATTRIBUTES;
    else if (r > 0)
        item_skip(it, SKIP_ATTRIBUTES, errno);
    return r < 0 ? -1 : 0;
}

/* ---- preserving what a plan removes ---- */

const char *displaced_path(const struct destination *d, struct frame_snapshot target, char out[64])
{
    time_t made = (time_t)(target.made / NS_PER_S);
    struct tm tm;
    size_t n = gmtime_r(&made, &tm) ? strftime(out, 48, "displaced/%Y-%m-%dT%H%M%SZ", &tm) : 0;

    (void)snprintf(out + n, 64 - n, ".%u%s%.0u", target.number, d->repeat ? "-" : "", d->repeat);
    return out;
}

/* Creates the directory for the run to @target durably. Returns its descriptor, or -1. */
static int displaced_open(const struct destination *d, struct frame_snapshot target)
{
    char path[64];
    int dir = -1;

    (void)displaced_path(d, target, path);
    if ((mkdirat(d->root, "displaced", 0700) == 0 || errno == EEXIST) && (mkdirat(d->root, path, 0700) == 0 || errno == EEXIST))
        dir = openat(d->root, path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (dir >= 0 && sync_at(d->root, "displaced") == 0 && fsync(d->root) == 0)
        return dir;
    close_fd(&dir);
    return mirror_fail_errno("cannot create %s", path);
}

/* The plan that knew their paths may be the reason why the run could not be completed, so they keep their numbers. */
static int displace_held(const struct destination *d, struct frame_snapshot target, const struct listing *held)
{
    int top = displaced_open(d, target), r = 0;
    int dir = top < 0 || mkdirat(top, UNFINISHED, 0700) < 0 ? -1 : openat(top, UNFINISHED, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

    for (size_t i = 0; dir >= 0 && r == 0 && i < held->n; i++)
        r = renameat(d->held, held->entries[i].name, dir, held->entries[i].name);
    if (dir < 0 || r < 0 || fsync(dir) < 0 || fsync(top) < 0)
        r = mirror_fail_errno("cannot preserve the files in %s/state/held", cli_quote(d->options.path));
    close_fd(&dir);
    close_fd(&top);
    return r;
}

int displaced_begin(struct destination *d, struct frame_snapshot target)
{
    struct listing held = {0};
    char path[64];
    int r = 0;

    for (d->repeat = 0; faccessat(d->root, displaced_path(d, target, path), F_OK, AT_SYMLINK_NOFOLLOW) == 0;)
        d->repeat++;
    if (d->phase != PHASE_FINISHING && listing_read(d->held, &held) < 0)
        r = mirror_fail_errno("cannot list %s/state/held", cli_quote(d->options.path));
    else if (held.n)
        r = displace_held(d, target, &held);
    listing_free(&held);
    return r;
}

static bool is_displaced(struct destination *d, uint32_t index)
{
    return !item_in(&d->plan.items[index], NEW) && holder_of(d, index) >= 0;
}

/* Returns which directories lead to a displaced item, or NULL if there is none. */
static bool *displaced_parents(struct destination *d)
{
    bool *needed = tc_calloc(d->plan.n, sizeof(*needed));

    for (uint32_t i = 0; i < d->plan.n; i++) {
        if (!is_displaced(d, i))
            continue;
        for (uint32_t at = d->plan.items[i].at[OLD].dir; !needed[at]; at = d->plan.items[at].at[OLD].dir)
            needed[at] = true;
    }
    if (!needed[PLAN_TOP])
        free(TAKE(needed));
    return needed;
}

static int displace_item(struct destination *d, struct plan_tree *aside, uint32_t index, bool is_parent)
{
    const struct item_place *from = &d->plan.items[index].at[OLD];
    int dir = plan_tree_dir(aside, from->dir);

    if (dir < 0 || (is_parent ? mkdirat(dir, from->name, 0700) < 0 && errno != EEXIST
                              : renameat(d->held, number_of(index), dir, from->name) < 0))
        return -1;
    return d->sync == SYNC_EACH_FILE ? sync_at(dir, ".") : 0;
}

/* Each item keeps its old path. Only a repair needs this, and its plan moves nothing, so every directory comes before its content. */
static int displace(struct destination *d)
{
    struct plan_tree aside = {.plan = &d->plan, .side = OLD, .top = -1};
    bool *parents = d->preserve ? displaced_parents(d) : NULL;
    int r;

    if (!parents)
        return 0;
    aside.top = displaced_open(d, d->pending);
    r = aside.top < 0 ? -1 : 0;
    for (uint32_t i = 1; r == 0 && i < d->plan.n; i++) {
        bool moves = is_displaced(d, i);

        if ((moves || parents[i]) && displace_item(d, &aside, i, !moves) < 0)
            r = plan_fail(&d->plan, i, "preserve");
    }
    plan_tree_flush(&aside);
    close_fd(&aside.top);
    free(parents);
    return r;
}

/* The plan of a run may move directories, so an item does not keep its path, but gets its number before its name. */
static int displace_preserved(struct destination *d)
{
    char name[NAME_MAX + 1];
    int dir = -1, r = 0;

    for (uint32_t i = 1; r == 0 && i < d->plan.n; i++) {
        if (!d->plan.items[i].is_preserved || !is_displaced(d, i))
            continue;
        (void)snprintf(name, sizeof(name), "%u.%.240s", i, d->plan.items[i].at[OLD].name);
        dir = dir < 0 ? displaced_open(d, d->pending) : dir;
        if (dir < 0 || renameat(d->held, number_of(i), dir, name) < 0)
            r = plan_fail(&d->plan, i, "preserve");
    }
    if (r == 0 && dir >= 0 && fsync(dir) < 0)
        r = mirror_fail_errno("cannot preserve the files in %s/state/held", cli_quote(d->options.path));
    close_fd(&dir);
    return r;
}

/* ---- the phases ---- */

static int for_each_item(struct destination *d, struct plan_tree *t, int (*fn)(struct destination *, struct plan_tree *, uint32_t),
                         const char *verb)
{
    for (uint32_t i = 0; i < d->plan.n; i++) {
        if (fn(d, t, i) < 0)
            return plan_fail(&d->plan, i, verb);
    }
    return 0;
}

static int build(struct destination *d, struct plan_tree *t)
{
    if (for_each_item(d, t, attach, "move") < 0 || for_each_item(d, t, add_link, "link") < 0 || for_each_item(d, t, resize, "resize") < 0 ||
        patch(d, t) < 0)
        return -1;
    if (for_each_item(d, t, set_attributes, "set the attributes of") < 0 || displace(d) < 0)
        return -1;
    return displace_preserved(d);
}

static int run_phase(struct destination *d, int side, int (*phase)(struct destination *d, struct plan_tree *t))
{
    struct plan_tree tree = {.plan = &d->plan, .side = side, .top = d->tree, .holder = holder_of, .arg = d};
    int r;

    if (destination_load_plan(d) < 0)
        return -1;
    skipped_settle(&d->plan);
    r = phase(d, &tree) < 0 ? -1 : destination_sync(d, &tree, 0, d->plan.n, false);
    plan_tree_flush(&tree);
    return r;
}

static int finish(struct destination *d)
{
    plan_fini(&d->plan);
    if ((renameat(d->state, "settings.json", d->root, "settings.json") < 0 && errno != ENOENT) || fsync(d->root) < 0)
        return mirror_fail_errno("cannot replace settings.json");
    return destination_clear(d) < 0 || destination_snapshot(d) < 0 ? -1 : destination_save(d, PHASE_IDLE);
}

int destination_complete(struct destination *d)
{
    if (d->phase == PHASE_DETACHING && (run_phase(d, OLD, detach) < 0 || destination_save(d, PHASE_ATTACHING) < 0))
        return -1;
    if (d->phase == PHASE_ATTACHING && (run_phase(d, NEW, build) < 0 || destination_record_copy(d) < 0))
        return -1;
    return d->phase == PHASE_FINISHING ? finish(d) : 0;
}
