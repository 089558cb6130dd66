/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: the kernel's size of an open file, which a poll raises without a lease (PROTOCOL 8.1). The client's bounds and its decisions about
 * them are the real ones (src/client/inodes/size_bounds.c).
 *
 * Another client may first truncate the file to zero. It then appends within one page, and commits when it likes. The reply to a poll
 * carries the size that was committed when it was made, and arrives at any later time, several times or never. An update is a probe that is
 * given the client's size, sets the kernel's, and later zeroes the page beyond it. It reports success before that last step, or times out
 * before the first. Under a read lease, a READ fills the page, or a GETATTR is answered.
 *
 * Checked: the kernel's size is within the bounds unless an update is pending, no data that a READ brought is zeroed or lies beyond that
 * size, no READ is padded with zeros, and the size falls only because of the truncation. Late truncations are not modelled (FUSE.md 3.6).
 */
#include "client/inodes/size_bounds.h"
#include "common/base/base.h"
#include "model/explore.h"

enum { SIZES = 4 };
enum { OFF_WAIT = 1 << 0, OFF_END = 1 << 1, OFF_NEWER = 1 << 2, OFF_SHORT = 1 << 3, OFF_TIMEOUT = 1 << 4 };
enum { GOAL_GROWN, GOAL_SHRUNK, GOALS };

static const struct model_rule rules[] = {
    {"wait", "a READ that reaches beyond the lower bound of the kernel's size waits for an update"},
    {"end", "an update starts only when the previous one has ended, even if that has succeeded"},
    {"newer", "the client ignores a polled size that is older than the one it knows"},
    {"short", "a short READ waits for an update if the upper bound is beyond the end of the file"},
    {"timeout", "an update that times out leaves no bounds"},
};

enum step { NONE, STARTED, ANSWERED, SET };

struct probe {
    uint8_t step, size;
};

struct state {
    struct size_bounds bounds;
    uint8_t begun, truncated, written, committed;
    uint8_t replies;        /* the set of sizes in replies to polls */
    uint8_t lease, known;   /* the client: whether it has the read lease, and its size */
    uint8_t kernel, page;   /* the kernel: its size, and the end of the data in the page */
    uint8_t outdated;       /* Its size is from before the truncation. */
    struct probe probes[3]; /* Only the first is used with the rule "end". */
};

static void update_start(struct state n, struct explorer *x, const char *why)
{
    for (unsigned k = 0; k < ARRAY_SIZE(n.probes); k++) {
        if (n.probes[k].step != NONE)
            continue;
        n.probes[k].step = STARTED;
        size_bounds_update_began(&n.bounds, n.known, n.lease);
        model_emit(x, &n, "an update to %u starts %s", n.known, why);
        return;
    }
}

static void probe_started(struct state n, unsigned k, unsigned off, struct explorer *x)
{
    struct state late = n;

    n.probes[k] = (struct probe){ANSWERED, n.known};
    size_bounds_given(&n.bounds, n.known, true);
    model_emit(x, &n, "the probe is given %u", n.known);
    late.probes[k] = (struct probe){0};
    (void)size_bounds_update_ended(&late.bounds, !(off & OFF_TIMEOUT));
    model_emit(x, &late, "the update times out");
}

static void probe_step(struct state n, unsigned k, unsigned off, struct explorer *x)
{
    struct probe *p = &n.probes[k];

    if (p->step == STARTED) {
        probe_started(n, k, off, x);
    } else if (p->step == ANSWERED) {
        if (p->size < n.kernel && !n.outdated)
            model_violation(x, "the kernel's size falls from %u to %u", n.kernel, p->size);
        n.kernel = p->size;
        n.outdated = false;
        p->step = SET;
        (void)size_bounds_update_progressed(&n.bounds, false);
        if (off & OFF_END)
            (void)size_bounds_update_ended(&n.bounds, false);
        model_emit(x, &n, "the kernel sets its size");
    } else if (p->step == SET) {
        if (n.page > p->size)
            model_violation(x, "the kernel zeroes the data from %u to %u", p->size, n.page);
        *p = (struct probe){0};
        if (!(off & OFF_END))
            (void)size_bounds_update_ended(&n.bounds, false);
        model_emit(x, &n, "the kernel zeroes the rest of the page");
    }
}

static void read_page(struct state n, unsigned off, struct explorer *x)
{
    if (size_bounds_read_waits(&n.bounds, n.known, off & OFF_WAIT ? 0 : n.known, 0, SIZES, !(off & OFF_SHORT)))
        return;
    if (n.kernel < n.known)
        model_violation(x, "a READ brings data up to %u, beyond the kernel's size of %u", n.known, n.kernel);
    if (n.kernel > n.known)
        model_violation(x, "a READ that ends at %u is padded with zeros up to %u", n.known, n.kernel);
    if (n.known > 0)
        model_goal(x, n.truncated ? GOAL_SHRUNK : GOAL_GROWN);
    n.page = n.known;
    model_emit(x, &n, "a READ fills the page up to %u", n.page);
}

static void with_lease(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    read_page(n, off, x);
    if (!size_bounds_doubtful(&s->bounds, s->known)) {
        if (s->kernel != s->known)
            model_violation(x, "the reply to a GETATTR changes the kernel's size from %u to %u", s->kernel, s->known);
        size_bounds_given(&n.bounds, n.known, true);
        model_emit(x, &n, "a GETATTR is answered");
    } else if (size_bounds_update(&s->bounds) == SIZE_UPDATE_NONE) {
        update_start(n, x, "for a request");
    }
    n = *s;
    n.lease = n.page = 0;
    size_bounds_lease_ended(&n.bounds);
    model_emit(x, &n, "the read lease is recalled");
}

static void without_lease(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    n.written++;
    if (n.written < SIZES)
        model_emit(x, &n, "the writer appends");
    n = *s;
    n.committed = s->written;
    model_emit(x, &n, "the writer commits");
    n.lease = 1;
    n.known = n.committed;
    model_emit(x, &n, "the read lease is granted");
    n = *s;
    n.replies |= 1 << s->committed;
    model_emit(x, &n, "the leader answers a poll");
    for (unsigned size = off & OFF_NEWER ? 0 : s->known; size < SIZES; size++) {
        n = *s;
        n.known = size;
        if (!(s->replies & 1 << size))
            continue;
        model_emit(x, &n, "a reply with %u arrives", size);
        if (size_bounds_may_raise(&n.bounds, size))
            update_start(n, x, "after a poll");
    }
}

static void open_file(struct explorer *x)
{
    for (unsigned size = 0; size < SIZES; size++) {
        struct state n = {.begun = true, .truncated = size > 0, .outdated = size > 0, .kernel = size};

        size_bounds_given(&n.bounds, size, false);
        model_emit(x, &n, "the file is opened with %u bytes, and another client leaves it empty", size);
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct size_range bounds = size_bounds_now(&s->bounds);

    if (!s->begun) {
        open_file(x);
        return;
    }
    if (size_bounds_update(&s->bounds) != SIZE_UPDATE_PENDING && (s->kernel < bounds.min || s->kernel > bounds.max))
        model_violation(x, "the kernel's size of %u is outside the client's bounds", s->kernel);
    if (s->kernel < size_bounds_history(&s->bounds).current.min || s->kernel > size_bounds_history(&s->bounds).current.max)
        model_violation(x, "the kernel's size of %u is outside the client's history", s->kernel);
    for (unsigned k = 0; k < ARRAY_SIZE(s->probes); k++)
        probe_step(*s, k, off, x);
    if (s->lease)
        with_lease(s, off, x);
    else
        without_lease(s, off, x);
}

static void init(void *state TC_UNUSED)
{
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "size", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules),
                                   .init = init, .expand = expand, .n_goals = GOALS};

    return model_main(argc, argv, &m);
}
