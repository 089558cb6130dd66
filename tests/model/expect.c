/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: conditional renames (PROTOCOL 9.6).
 *
 * Two gateways each read the version of one file and then replace the file on the condition that it still has that version. Meanwhile
 * a mount modifies the file in place under a write lease: its writes return at once and reach the state machine with a later commit.
 * The feature level may be raised at any time. Until then metadata servers may run a release that ignores the condition.
 *
 * Abstracted: the log is a queue of entries that are applied in order, and a change of leaders cuts off any part of its end. A
 * request whose entry was cut off is sent again. At the feature level the leader proposes in any order, so that nothing there depends
 * on its queues.
 *
 * Checked: a rename that succeeds replaces exactly the content that its gateway read, unless an older leader proposed it. All
 * servers decide alike in any case.
 */
#include <string.h>

#include "common/base/base.h"
#include "model/explore.h"

enum { GATEWAYS = 2, WRITES = 2, LOG = 3, LEADERS = 2 };
enum kind { NONE, GRANT, RELEASE, RAISE, RENAME, REFUSAL };
enum stage { IDLE, SENT, ANSWERED };

enum { OFF_APPLIED = 1 << 0, OFF_STATE = 1 << 1, OFF_HELD = 1 << 2, OFF_LEVEL = 1 << 3, OFF_LEADER = 1 << 4, OFF_QUEUED = 1 << 5,
       OFF_RECALLED = 1 << 6 };

static const struct model_rule rules[] = {
    {"applied", "the state machine checks the condition when it applies the entry"},
    {"state", "the condition names the change time as well as the inode"},
    {"held", "the state machine refuses the entry while anybody has a write lease on the file"},
    {"level", "below the feature level the state machine ignores the condition"},
    {"leader", "below the feature level the leader checks the condition before it proposes"},
    {"queued", "the leader checks only when no other change of the name and no grant is in the log"},
    {"recalled", "the leader checks only when the write lease has been returned"},
};

struct version {
    uint8_t ino, ctime;
};

struct state {
    struct {
        uint8_t kind, who;
    } log[LOG];
    uint8_t n;
    struct version file;  /* as the state machine has it */
    uint8_t written;      /* the change time with all writes that have returned */
    uint8_t held, writes; /* the write lease on that inode: in the state machine, and in use by the mount */
    uint8_t raised, leaders;
    uint8_t older; /* the leader runs the older release */
    struct {
        struct version read;
        uint8_t stage;
        uint8_t unchecked; /* an older leader proposed its entry */
    } gateway[GATEWAYS];
};

static bool in_log(const struct state *s, uint8_t kind, int who)
{
    for (unsigned i = 0; i < s->n; i++) {
        if (s->log[i].kind == kind && (who < 0 || s->log[i].who == who))
            return true;
    }
    return false;
}

static void propose(const struct state *s, uint8_t kind, uint8_t who, struct explorer *x, const char *what)
{
    struct state n = *s;

    if (s->n == LOG)
        return;
    n.log[n.n].kind = kind;
    n.log[n.n++].who = who;
    if (kind == RELEASE)
        n.writes = 0;
    model_emit(x, &n, "%s (%u)", what, who);
}

static bool matches(const struct state *s, uint8_t who, unsigned off)
{
    const struct version *read = &s->gateway[who].read;

    return read->ino == s->file.ino && (read->ctime == s->file.ctime || off & OFF_STATE);
}

static void apply_rename(struct state *n, uint8_t who, unsigned off, struct explorer *x)
{
    const struct version *read = &n->gateway[who].read;
    bool checks = (n->raised || off & OFF_LEVEL) && !(off & OFF_APPLIED);
    bool conflict = checks && n->held && !(off & OFF_HELD), refused = conflict || (checks && !matches(n, who, off));

    if (refused && !n->raised)
        model_violation(x, "an older server applies the rename of gateway %u, and a newer one refuses it", who);
    if (!conflict) /* otherwise the gateway sends it again */
        n->gateway[who].stage = ANSWERED;
    if (refused)
        return;
    if (!n->gateway[who].unchecked && (read->ino != n->file.ino || read->ctime != n->written))
        model_violation(x, "gateway %u replaces content that it has not read", who);
    n->file = (struct version){.ino = 2 + who};
    n->written = n->held = n->writes = 0;
}

static void apply(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;
    uint8_t who = s->log[0].who;

    memmove(&n.log[0], &n.log[1], (LOG - 1) * sizeof n.log[0]);
    memset(&n.log[LOG - 1], 0, sizeof n.log[0]);
    n.n--;
    if (s->log[0].kind == GRANT && who == s->file.ino) {
        n.held = n.writes = 1;
    } else if (s->log[0].kind == RELEASE && who == s->file.ino) {
        n.held = 0;
        n.file.ctime = s->written;
    } else if (s->log[0].kind == RAISE) {
        n.raised = 1;
    } else if (s->log[0].kind == RENAME) {
        apply_rename(&n, who, off, x);
    } else if (s->log[0].kind == REFUSAL) {
        n.gateway[who].stage = ANSWERED;
    }
    model_emit(x, &n, "an entry is applied");
}

static void gateway_steps(const struct state *s, uint8_t who, unsigned off, struct explorer *x)
{
    bool queued = in_log(s, RENAME, -1) || in_log(s, GRANT, -1);
    struct state n = *s;

    if (s->gateway[who].stage == IDLE) { /* the lease holder is asked to commit, and keeps its lease */
        n.file.ctime = s->written;
        n.gateway[who].read = n.file;
        n.gateway[who].stage = SENT;
        model_emit(x, &n, "gateway %u reads the version and sends its rename", who);
    }
    if (s->gateway[who].stage != SENT || in_log(s, RENAME, who) || in_log(s, REFUSAL, who))
        return;
    n.gateway[who].unchecked = s->older;
    if (s->raised || s->older || off & OFF_LEADER)
        propose(&n, RENAME, who, x, "the leader proposes the rename");
    else if ((!queued || off & OFF_QUEUED) && (!s->held || off & OFF_RECALLED))
        propose(&n, matches(s, who, off) ? RENAME : REFUSAL, who, x, "the leader checks the condition and proposes the result");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n;

    for (unsigned who = 0; who < GATEWAYS; who++)
        gateway_steps(s, who, off, x);
    if (s->writes && s->written < WRITES) {
        n = *s;
        n.written++;
        model_emit(x, &n, "the mount writes in place");
    }
    if (!s->held && !in_log(s, GRANT, -1))
        propose(s, GRANT, s->file.ino, x, "the leader grants the write lease");
    if (s->held && !in_log(s, RELEASE, -1))
        propose(s, RELEASE, s->file.ino, x, "the mount commits and returns the write lease");
    if (!s->raised && !s->older && !in_log(s, RAISE, -1))
        propose(s, RAISE, 0, x, "the leader raises the feature level");
    if (s->n)
        apply(s, off, x);
    for (uint8_t keep = 0; keep < s->n && s->leaders < LEADERS; keep++) {
        n = *s;
        memset(&n.log[keep], 0, (LOG - keep) * sizeof n.log[0]);
        n.n = keep;
        n.leaders++;
        n.older = 0;
        model_emit(x, &n, "a new leader has %u of the entries", keep);
        n.older = 1;
        if (!n.raised && !in_log(&n, RAISE, -1)) /* the level is proposed only when no older server is left */
            model_emit(x, &n, "an older leader has %u of the entries", keep);
    }
}

static void init(void *state)
{
    ((struct state *)state)->file.ino = 1;
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "expect",
                                   .state_size = sizeof(struct state),
                                   .rules = rules,
                                   .n_rules = ARRAY_SIZE(rules),
                                   .init = init,
                                   .expand = expand};

    return model_main(argc, argv, &m);
}
