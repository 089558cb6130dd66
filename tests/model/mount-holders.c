/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a node's mount survives the replacement of the pods that hold it (docs/internals/FUSE.md 7.8).
 *
 * The mount pod and the standby are replaced at the same time, and either successor may be unable to serve or may never start. The old pods
 * may be those of 0.3.0, which has no standby and unmounts on SIGTERM. Otherwise they may be deleted at any time, and one holder may be
 * killed while the mount has two. Its daemon then lives on for a while. The time for which a holder lingers does not expire.
 *
 * Checked: at most one daemon runs, and some process that can serve the mount always holds it.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { OLD_MOUNT, OLD_STANDBY, NEW_MOUNT, NEW_STANDBY, PODS };
enum phase { ABSENT, WATCHING, SWEEPING, STARTING, GONE };

enum { OFF_LOCK = 1 << 0, OFF_SWEEP = 1 << 1, OFF_TRIAL = 1 << 2, OFF_LINGER = 1 << 3, OFF_SURGE = 1 << 4 };

static const struct model_rule rules[] = {
    {"lock", "holders join and take over one at a time"},
    {"sweep", "a holder kills every other daemon before it starts its own"},
    {"trial", "a holder joins only after a dry run"},
    {"linger", "a holder that is told to exit stays until another one serves"},
    {"surge", "a rollout deletes the old mount pod only after the new one has served"},
};

struct state {
    uint8_t begun, released, ready, killed;
    uint8_t daemons, leaving, unfit; /* a bit for each pod */
    uint8_t phase[PODS];
};

static unsigned pods_between(const struct state *s, enum phase first, enum phase last)
{
    unsigned pods = 0;

    for (unsigned i = 0; i < PODS; i++)
        pods |= s->phase[i] >= first && s->phase[i] <= last ? 1U << i : 0;
    return pods;
}

static void holder_steps(const struct state *s, unsigned i, unsigned off, struct explorer *x)
{
    bool unlocked = !pods_between(s, SWEEPING, STARTING) || off & OFF_LOCK;
    unsigned me = 1U << i, serving = s->daemons & pods_between(s, WATCHING, STARTING);
    struct state n = *s;

    if (s->phase[i] == ABSENT && unlocked && (!(s->unfit & me) || off & OFF_TRIAL)) {
        n.phase[i] = i == NEW_MOUNT ? SWEEPING : WATCHING;
        if (i == NEW_MOUNT || (s->phase[OLD_STANDBY] == GONE && !s->released))
            model_emit(x, &n, "pod %u copies the descriptors", i);
    } else if (s->phase[i] == WATCHING && s->leaving & me && (serving & ~me || off & OFF_LINGER)) {
        n.phase[i] = GONE;
        model_emit(x, &n, "pod %u exits", i);
    } else if (s->phase[i] == WATCHING && unlocked && (!serving || (serving & s->leaving && !(s->leaving & me)))) {
        n.phase[i] = SWEEPING;
        model_emit(x, &n, "pod %u decides to take over", i);
    } else if (s->phase[i] == SWEEPING) {
        n.phase[i] = STARTING;
        n.daemons = off & OFF_SWEEP ? s->daemons : 0;
        n.phase[OLD_MOUNT] = s->released ? GONE : n.phase[OLD_MOUNT];
        n.released = 0;
        model_emit(x, &n, "pod %u kills the other daemons and their supervisors", i);
    } else if (s->phase[i] == STARTING) {
        n.phase[i] = s->unfit & me ? GONE : WATCHING;
        n.daemons |= me & ~s->unfit;
        n.ready |= i == NEW_MOUNT && !(s->unfit & me);
        model_emit(x, &n, "pod %u starts its daemon", i);
    }
}

static void kubernetes_steps(const struct state *s, unsigned i, unsigned off, struct explorer *x)
{
    unsigned me = 1U << i, holders = pods_between(s, WATCHING, STARTING);
    struct state n = *s;

    n.leaving |= me;
    if (i == OLD_MOUNT && s->released && (s->ready || off & OFF_SURGE))
        model_violation(x, "the mount pod of 0.3.0 is deleted, and unmounts");
    if (holders & me && !s->released)
        model_emit(x, &n, "pod %u is deleted", i);
    n = *s;
    n.phase[i] = GONE;
    n.killed = 1;
    if (holders & me && holders & ~me & ~s->leaving && !s->killed)
        model_emit(x, &n, "the holder of pod %u is killed", i);
    n = *s;
    n.daemons &= ~me;
    if (s->phase[i] == GONE)
        model_emit(x, &n, "the other processes of pod %u are killed", i);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    for (unsigned k = 0; !s->begun && k < 8; k++) {
        struct state n = {.begun = 1, .released = k & 1, .unfit = k >> 1 << NEW_MOUNT, .daemons = 1 << OLD_MOUNT,
                          .phase = {WATCHING, k & 1 ? GONE : WATCHING}};

        model_emit(x, &n, "an upgrade begins (from 0.3.0: %u, unfit pods: %#x)", n.released, n.unfit);
    }
    if (model_bits(s->daemons) > 1)
        model_violation(x, "two daemons serve the mount");
    if (s->begun && !(pods_between(s, WATCHING, STARTING) & ~s->unfit))
        model_violation(x, "no process that can serve the mount holds it");
    for (unsigned i = 0; s->begun && i < PODS; i++) {
        holder_steps(s, i, off, x);
        kubernetes_steps(s, i, off, x);
    }
}

static void init(void *state TC_UNUSED)
{
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "mount-holders", .state_size = sizeof(struct state), .rules = rules,
                                   .n_rules = ARRAY_SIZE(rules), .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
