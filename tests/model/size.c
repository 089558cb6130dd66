/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: the kernel's size of an open file, which a poll raises without a lease (PROTOCOL 8.1, src/client/inodes/kernel_size.c).
 *
 * Another client appends within one page, and commits when it likes. The reply to a poll carries the size that was committed when it was
 * made, and arrives at any later time, several times or never. An update is a probe that is given the client's size, sets the kernel's,
 * and later zeroes the page beyond it. It may report success before that last step. A READ fills the page under a read lease.
 *
 * Checked: no data that a READ brought is zeroed or lies beyond the kernel's size, and the kernel's size of this growing file never falls.
 * Updates that time out are not modelled; they are the same with and without a lease (FUSE.md 3.6).
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { SIZES = 4 };
enum { OFF_WAIT = 1 << 0, OFF_END = 1 << 1, OFF_NEWER = 1 << 2 };

static const struct model_rule rules[] = {
    {"wait", "a READ that reaches beyond the lower bound of the kernel's size waits for an update"},
    {"end", "an update starts only when the previous one has ended, even if that has succeeded"},
    {"newer", "the client ignores a polled size that is older than the one it knows"},
};

enum step { NONE, STARTED, ANSWERED, SET };

struct probe {
    uint8_t step, size;
};

struct state {
    uint8_t written, committed;
    uint8_t replies;             /* the set of sizes in replies to polls */
    uint8_t lease, known, bound; /* the client: whether it has the read lease, its size, and the lower bound of the kernel's */
    uint8_t kernel, page;        /* the kernel: its size, and the end of the data in the page */
    struct probe probes[2];      /* the second is used only without the rule "end" */
};

static bool updating(const struct state *s)
{
    return s->probes[0].step != NONE || s->probes[1].step != NONE;
}

static bool has_succeeded(const struct state *s)
{
    return (s->probes[0].step == NONE || s->probes[0].step == SET) && (s->probes[1].step == NONE || s->probes[1].step == SET);
}

static void update_start(struct state n, unsigned off, struct explorer *x, const char *why)
{
    struct probe *p = &n.probes[n.probes[0].step != NONE];

    if (p->step != NONE || (off & OFF_END ? !has_succeeded(&n) : updating(&n)))
        return;
    p->step = STARTED;
    n.bound = n.known;
    model_emit(x, &n, "an update to %u starts %s", n.known, why);
}

static void probe_step(const struct state *s, unsigned k, struct explorer *x)
{
    struct state n = *s;
    struct probe *p = &n.probes[k];

    if (p->step == STARTED) {
        *p = (struct probe){ANSWERED, n.known};
        n.bound = MIN(n.bound, n.known);
        model_emit(x, &n, "the probe is given %u", n.known);
    } else if (p->step == ANSWERED) {
        if (p->size < n.kernel)
            model_violation(x, "the kernel's size falls from %u to %u", n.kernel, p->size);
        n.kernel = p->size;
        p->step = SET;
        model_emit(x, &n, "the kernel sets its size");
    } else if (p->step == SET) {
        if (n.page > p->size)
            model_violation(x, "the kernel zeroes the data from %u to %u", p->size, n.page);
        *p = (struct probe){0};
        model_emit(x, &n, "the kernel zeroes the rest of the page");
    }
}

static void with_lease(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->bound < s->known)
        update_start(n, off, x, "for a READ");
    if ((s->bound >= s->known || off & OFF_WAIT) && has_succeeded(s)) {
        if (s->kernel < s->known)
            model_violation(x, "a READ brings data up to %u, beyond the kernel's size of %u", s->known, s->kernel);
        n.page = s->known;
        model_emit(x, &n, "a READ fills the page up to %u", n.page);
    }
    n.lease = n.page = 0;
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
        if (n.bound < size)
            update_start(n, off, x, "after a poll");
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    probe_step(s, 0, x);
    probe_step(s, 1, x);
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
    static const struct model m = {
        .name = "size", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules), .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
