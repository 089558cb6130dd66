/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a snapshot captures a single point in time, even across a change of leaders (PROTOCOL 13.10).
 *
 * Two clients each have a subdirectory of the directory that is snapshotted. The holder of a delegation (D) acknowledges changes at once,
 * and they are applied when it returns the delegation. The same is true of a file's write lease (X), with its size and data. The leader
 * recalls these leases, closes the snapshot barrier (the "gate") and proposes the snapshot. It may also give up, open the barrier and start
 * over. A new leader knows nothing of this, and receives the command again.
 *
 * Abstracted: the log is a queue of entries that are applied in order, and a change of leaders cuts off any part of its end. An entry that
 * was cut off is proposed again if it is still wanted.
 *
 * Checked: the snapshot includes every change that was acknowledged to anybody before the snapshot's entry.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { MOUNTS = 2, CHANGES = 3, LOG = 4, LEADERS = 3 };
enum kind { NONE, GRANT, END, SNAPSHOT };

enum { OFF_GATE = 1 << 0, OFF_FENCE = 1 << 1, OFF_ENDED = 1 << 2, OFF_BEHIND = 1 << 3 };

static const struct model_rule rules[] = {
    {"gate", "nothing is granted below the directory from the closing to the entry"},
    {"fence", "what was proposed before the closing is applied before the leader looks"},
    {"ended", "the entry is proposed when nothing is held there any more"},
    {"behind", "D ends behind all that its holder has answered"},
};

struct state {
    struct {
        uint8_t kind, mount, upto;
    } log[LOG];
    uint8_t n;               /* entries that are not applied */
    uint8_t told;            /* changes answered by anybody */
    uint8_t last[MOUNTS];    /* the newest of each mount */
    uint8_t applied[MOUNTS]; /* that the state machine has */
    uint8_t held[MOUNTS];    /* as the state machine says */
    uint8_t uses[MOUNTS];    /* the mount answers changes */
    uint8_t closed, fence;   /* the leader's; entries that are to be applied before it looks */
    uint8_t leaders;
};

static bool in_log(const struct state *s, uint8_t kind, uint8_t mount)
{
    for (unsigned i = 0; i < s->n; i++) {
        if (s->log[i].kind == kind && s->log[i].mount == mount)
            return true;
    }
    return false;
}

static void propose(const struct state *s, uint8_t kind, uint8_t mount, uint8_t upto, struct explorer *x, const char *what)
{
    struct state n = *s;

    if (s->n == LOG)
        return;
    n.log[n.n].kind = kind;
    n.log[n.n].mount = mount;
    n.log[n.n++].upto = upto;
    if (kind == END)
        n.uses[mount] = 0;
    model_emit(x, &n, "%s (%u)", what, mount);
}

static void apply(const struct state *s, struct explorer *x)
{
    struct state n = *s;
    uint8_t m = s->log[0].mount;

    for (unsigned i = 0; i + 1 < LOG; i++)
        n.log[i] = s->log[i + 1];
    n.log[LOG - 1].kind = n.log[LOG - 1].mount = n.log[LOG - 1].upto = 0;
    n.n--;
    n.fence -= s->fence > 0;
    if (s->log[0].kind == GRANT) {
        n.held[m] = n.uses[m] = 1;
    } else if (s->log[0].kind == END) {
        n.held[m] = 0;
        n.applied[m] = s->log[0].upto;
    } else {
        for (unsigned i = 0; i < MOUNTS; i++) {
            if (s->last[i] > s->applied[i])
                model_violation(x, "mount %u was told of change %u, which is not in the snapshot", i, s->last[i]);
        }
        n.closed = 0;
    }
    model_emit(x, &n, "an entry is applied");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    bool none = true;
    struct state n;

    for (uint8_t i = 0; i < (uint8_t)MOUNTS; i++) {
        none = none && !s->held[i];
        if (s->uses[i] && s->told < CHANGES) {
            n = *s;
            n.last[i] = ++n.told;
            model_emit(x, &n, "mount %u answers a change", i);
        }
        if (!s->held[i] && !in_log(s, GRANT, i) && (!s->closed || off & OFF_GATE))
            propose(s, GRANT, i, 0, x, "the leader grants D");
        if (s->held[i] && !in_log(s, END, i))
            propose(s, END, i, off & OFF_BEHIND ? s->applied[i] : s->last[i], x, "D ends");
    }
    if (!s->closed) {
        n = *s;
        n.closed = 1;
        n.fence = off & OFF_FENCE ? 0 : s->n;
        model_emit(x, &n, "the gate closes");
    } else {
        n = *s;
        n.closed = n.fence = 0;
        model_emit(x, &n, "the gate opens, for somebody does not answer");
        if (!s->fence && (none || off & OFF_ENDED) && !in_log(s, SNAPSHOT, 0))
            propose(s, SNAPSHOT, 0, 0, x, "the leader proposes the snapshot");
    }
    if (s->n)
        apply(s, x);
    for (uint8_t keep = 0; keep <= s->n && s->leaders < LEADERS; keep++) {
        n = *s;
        for (unsigned i = keep; i < LOG; i++)
            n.log[i].kind = n.log[i].mount = n.log[i].upto = 0;
        n.n = keep;
        n.closed = n.fence = 0;
        n.leaders++;
        model_emit(x, &n, "another leads, and has %u of the entries", keep);
    }
}

static void init(void *state)
{
    struct state *s = state;

    s->held[0] = s->uses[0] = 1;
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "snapshot-barrier",
                                   .state_size = sizeof(struct state),
                                   .rules = rules,
                                   .n_rules = ARRAY_SIZE(rules),
                                   .init = init,
                                   .expand = expand};

    return model_main(argc, argv, &m);
}
