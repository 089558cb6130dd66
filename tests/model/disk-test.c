/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: the new map that tests the other disks before a storage node is replaced (PROTOCOL 6.1).
 *
 * A daemon with an empty directory asks to replace a node whose disk still works. Without that node, a group has a read quorum only if the
 * disk of one other node, the peer, works. That disk may die at any time, and the idle peer notices only when it has to save a map. It may
 * also report an error that is not fatal. Any heartbeat that it has sent may arrive at any time, or never, so it may stop or restart
 * between any two steps. The daemon may go away and return, the log may refuse an entry, and a new leader knows nothing of the test. An
 * operator may run `tercet node replace` at any time.
 *
 * Checked: the node is not replaced if the peer's disk was dead when the daemon began to wait, or when the operator approved. With a
 * working disk it can be replaced, and on a command even if the peer reports errors.
 *
 * Abstracted: the third replica is healthy, and the daemon passes the checks of newcomers.c.
 */
#include "model/steps.h"

enum { EPOCH_MAX = 3 };
enum { NEW_MAP, DURABLE, WAIT, SILENT, DISK_ERROR, AGAIN, COMMAND, TIMEOUT, PROPOSED, REPEAT };
enum { GOAL_AUTOMATIC, GOAL_DESPITE_ERRORS, GOAL_REFUSED, GOALS };

static const struct model_rule rules[] = {
    [NEW_MAP] = {"new-map", "the test needs a map that is newer than the daemon's first request"},
    [DURABLE] = {"durable", "a node reports a map only when it has saved it"},
    [WAIT] = {"wait", "the leader waits for the nodes that have neither saved it nor reported an error"},
    [SILENT] = {"silent", "a node that has fallen silent meanwhile does not count"},
    [DISK_ERROR] = {"disk-error", "nor does one that reports a disk error, unless an operator has approved"},
    [AGAIN] = {"again", "the test is repeated when the daemon begins to wait again"},
    [COMMAND] = {"command", "even with an approval, such a node counts only if it has saved the map"},
    [TIMEOUT] = {"timeout", "a node that has not saved it when the wait ends does not count"},
    [PROPOSED] = {"proposed", "nothing is decided before the log has accepted the entry for the map"},
    [REPEAT] = {"repeat", "an approval repeats the test"},
};

struct state {
    uint8_t epoch, in_flight; /* of the applied map, and the entries that will each make a new one */
    struct {
        uint8_t dead, error, epoch;
    } peer;
    /* in the leader's memory */
    struct {
        uint8_t up, error, epoch;
    } beat;
    struct {
        uint8_t present, epoch, timed_out;
        uint8_t heard; /* A heartbeat has arrived since it began to wait. */
        uint8_t told, granted;
    } daemon;
    /* for the check */
    uint8_t was_dead;
};

/* ---- the peer ---- */

static void hear(struct state *n, unsigned epoch, bool error)
{
    n->beat.up = 1;
    n->beat.epoch = epoch;
    n->beat.error = error;
    n->daemon.heard = n->daemon.present;
}

static void peer_steps(const struct state *s, unsigned off, struct explorer *x)
{
    STEP(n.peer.dead = 1, "the peer's disk dies");
    if (!s->peer.dead)
        STEP(n.peer.error = 1, "the peer fails to read a block");
    for (unsigned epoch = s->peer.epoch + 1; epoch <= s->epoch; epoch++) {
        if (!s->peer.dead || !ON(DURABLE))
            STEP(n.peer.epoch = epoch, "the peer adopts map %u", epoch);
        if (s->peer.dead)
            STEP(n.peer.error = 1, "the peer fails to save map %u", epoch);
    }
    for (unsigned epoch = 0; epoch <= s->peer.epoch; epoch++) {
        for (unsigned error = 0; error <= s->peer.error; error++)
            STEP(hear(&n, epoch, error), "a heartbeat arrives with map %u%s", epoch, error ? " and a disk error" : "");
    }
    STEP(n.beat.up = 0, "the leader misses the peer");
}

/* ---- the leader (server_node_replacement.c) ---- */

static bool has_saved(const struct state *s, unsigned off)
{
    return s->beat.epoch + !ON(NEW_MAP) >= s->daemon.epoch;
}

/* As awaits_other_nodes(). */
static bool awaits_peer(const struct state *s, unsigned off)
{
    if (!s->daemon.epoch)
        return ON(PROPOSED);
    return ON(WAIT) && !s->daemon.timed_out && s->beat.up && !s->beat.error && !has_saved(s, off);
}

/* As copy_good(). */
static bool peer_counts(const struct state *s, bool approved, unsigned off)
{
    if (!s->daemon.heard || (!s->beat.up && ON(SILENT)))
        return false;
    if (s->beat.error)
        return approved ? has_saved(s, off) || !ON(COMMAND) : !ON(DISK_ERROR);
    return has_saved(s, off) || !s->daemon.timed_out || !ON(TIMEOUT);
}

static void judge(const struct state *s, unsigned off, struct explorer *x)
{
    if (!peer_counts(s, s->daemon.granted, off)) {
        if (s->was_dead && s->beat.error)
            model_goal(x, GOAL_REFUSED);
    } else if (s->was_dead) {
        model_violation(x, "the node is replaced %s, although the peer's disk was dead before the request",
                        s->daemon.granted ? "on the command" : "automatically");
    } else if (!s->daemon.granted) {
        model_goal(x, GOAL_AUTOMATIC);
    } else if (s->beat.error) {
        model_goal(x, GOAL_DESPITE_ERRORS);
    }
    STEP(n.daemon.told = 1, "the daemon is told to wait"); /* There are other reasons, such as rebuild_after_ms. */
}

/* The daemon is new, has been silent for a while, or was refused as a duplicate until now. An approval may outlast its silence. */
static void begin_waiting(struct state *n, unsigned off)
{
    n->daemon.present = 1;
    n->daemon.heard = n->daemon.timed_out = 0;
    n->daemon.epoch = ON(AGAIN) ? 0 : n->daemon.epoch;
    n->was_dead = n->peer.dead;
}

static void approve(struct state *n, unsigned off)
{
    n->daemon.granted = 1;
    n->was_dead = n->peer.dead;
    if (ON(REPEAT))
        n->daemon.heard = n->daemon.timed_out = n->daemon.epoch = 0;
}

static void daemon_steps(const struct state *s, unsigned off, struct explorer *x)
{
    if (!s->daemon.epoch && s->epoch + s->in_flight < EPOCH_MAX)
        STEP((n.in_flight++, n.daemon.epoch = s->epoch + 1), "the leader proposes a new map");
    STEP(n.daemon.timed_out = 1, "8 seconds have passed");
    if (!awaits_peer(s, off))
        judge(s, off, x);
    if (s->daemon.told && !s->daemon.granted && peer_counts(s, true, off))
        STEP(approve(&n, off), "an operator approves the replacement");
    if (s->daemon.granted && !awaits_peer(s, off) && !peer_counts(s, true, off))
        STEP(n.daemon.granted = 0, "the repeated command is refused");
}

/* A new leader serves only after it has applied the entries that it keeps. */
static void fail_over(struct state *n)
{
    n->in_flight = n->was_dead = 0;
    memset(&n->beat, 0, sizeof n->beat);
    memset(&n->daemon, 0, sizeof n->daemon);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    peer_steps(s, off, x);
    STEP(begin_waiting(&n, off), "the daemon begins to wait");
    if (s->daemon.present)
        daemon_steps(s, off, x);
    if (s->epoch + s->in_flight < EPOCH_MAX)
        STEP(n.in_flight++, "another change of the map is proposed");
    if (s->in_flight)
        STEP((n.in_flight--, n.epoch++), "map %u is applied", s->epoch + 1);
    STEP(fail_over(&n), "another server becomes the leader");
}

int main(int argc, char **argv)
{
    return STEPS_MAIN(argc, argv, "disk-test", GOALS);
}
