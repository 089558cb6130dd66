/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies a plan whose data is all there (PROTOCOL 18.7, tests/model/mirror.c). Everything that leaves its place is first detached into
 * state/held, and then everything that arrives is attached, so swaps, cycles and changes of type need no special case.
 *
 * Whether an item is in state/held or state/new tells whether its rename has happened. Each phase is therefore correct from any subset of
 * its own renames, which is what a power failure may leave.
 */
#include <fcntl.h>
#include <unistd.h>

#include "cli/mirror/destination.h"

static bool leaves(const struct plan *p, uint32_t index)
{
    const struct item *it = &p->items[index];

    return item_in(it, NEW) ? item_moves(it) : item_in(&p->items[it->at[OLD].dir], NEW);
}

static int holder_of(void *arg, uint32_t index)
{
    const struct destination *d = arg;
    int dir = leaves(&d->plan, index) ? d->held : item_is_staged_top(&d->plan, index) ? d->fresh : -1;
    char number[16];
    struct stat st;

    if (dir < 0)
        return -1;
    (void)snprintf(number, sizeof(number), "%u", index);
    return fstatat(dir, number, &st, AT_SYMLINK_NOFOLLOW) == 0 || errno != ENOENT ? dir : -1; /* Another error recurs in the caller. */
}

static int detach(struct destination *d, struct plan_tree *t)
{
    for (uint32_t i = 0; i < d->plan.n; i++) {
        const struct item_place *from = &d->plan.items[i].at[OLD];
        char number[16];
        int dir;

        if (!leaves(&d->plan, i) || holder_of(d, i) >= 0)
            continue;
        (void)snprintf(number, sizeof(number), "%u", i);
        dir = plan_tree_dir(t, from->dir);
        if (dir < 0 || renameat(dir, from->name, d->held, number) < 0)
            return plan_fail(&d->plan, i, "move");
    }
    return 0;
}

static int attach(struct destination *d, struct plan_tree *t, uint32_t index)
{
    const struct item_place *to = &d->plan.items[index].at[NEW];
    int holder = to->name ? holder_of(d, index) : -1, dir;
    char number[16];

    if (holder < 0)
        return 0;
    (void)snprintf(number, sizeof(number), "%u", index);
    dir = plan_tree_dir(t, to->dir);
    return dir < 0 ? -1 : renameat(holder, number, dir, to->name);
}

static int add_link(struct destination *d, struct plan_tree *t, uint32_t index)
{
    const struct item *it = &d->plan.items[index];
    const char *name;
    int from, to, r;

    if (!(it->flags & ITEM_LINK))
        return 0;
    from = plan_tree_find(t, it->link, &name);
    from = from < 0 ? -1 : fcntl(from, F_DUPFD_CLOEXEC, 0);
    to = from < 0 ? -1 : plan_tree_dir(t, it->at[NEW].dir);
    r = to < 0 || (linkat(from, d->plan.items[it->link].at[NEW].name, to, it->at[NEW].name, 0) < 0 && errno != EEXIST) ? -1 : 0;
    close_fd(&from);
    return r;
}

static int resize(struct destination *d, struct plan_tree *t, uint32_t index)
{
    const struct item *it = &d->plan.items[index];
    int fd, r;

    if (!(it->flags & ITEM_PATCH) || ((it->flags & ITEM_EXPECTED) && it->old_size == it->attrs.size))
        return 0;
    fd = plan_tree_open(t, index, O_WRONLY);
    r = fd < 0 ? -1 : ftruncate(fd, (off_t)it->attrs.size);
    close_fd(&fd);
    return r;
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

    while (r == 0 && (uint64_t)ftello(log.in) < d->patch_bytes && (r = channel_expect(&log, FRAME_DATA, &frame)) == 0) {
        if (data->item >= d->plan.n || !(d->plan.items[data->item].flags & ITEM_PATCH)) {
            r = mirror_fail("state/patch does not match state/plan");
            break;
        }
        if (data->item != open_item) {
            close_fd(&fd);
            open_item = data->item;
            fd = plan_tree_open(t, open_item, O_WRONLY);
        }
        if (fd < 0 || (data->zeros ? write_zeros(fd, data->offset, data->zeros) : write_at(fd, data->bytes.p, data->bytes.n, data->offset)))
            r = plan_fail(&d->plan, open_item, "update");
    }
    close_fd(&fd);
    channel_close(&log);
    return r;
}

/* New files got their attributes when they were staged. */
static int set_attributes(struct destination *d, struct plan_tree *t, uint32_t index)
{
    const struct item *it = &d->plan.items[index];
    const char *name;
    int dir;

    if (!item_in(it, NEW) || !(item_in(it, OLD) || S_ISDIR(it->attrs.mode)))
        return 0;
    dir = plan_tree_find(t, index, &name);
    return dir < 0 ? -1 : attributes_apply(dir, name, d->without, &it->attrs);
}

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
    return for_each_item(d, t, set_attributes, "set the attributes of");
}

static int run_phase(struct destination *d, int side, int (*phase)(struct destination *d, struct plan_tree *t))
{
    struct plan_tree tree = {.plan = &d->plan, .side = side, .top = d->tree, .holder = holder_of, .arg = d};
    int r = destination_load_plan(d) < 0 || phase(d, &tree) < 0 ? -1 : destination_sync(d, &tree, 0, d->plan.n, false);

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
    if (d->phase == PHASE_ATTACHING) {
        if (run_phase(d, NEW, build) < 0)
            return -1;
        d->copied = d->pending;
        d->pending = (struct frame_snapshot){0};
        if (destination_save(d, PHASE_FINISHING) < 0)
            return -1;
    }
    return d->phase == PHASE_FINISHING ? finish(d) : 0;
}
