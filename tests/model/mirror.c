/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: the receiver of a mirror applies a plan, and may be killed or lose power between any two calls (PROTOCOL 18.7).
 *
 * The plan inverts two nested directories, moves a file to a name that a deleted file has, puts a new file in its old place, and patches
 * it. A rename names its source and target by place, as the system call does, so a repeated or premature one hits the wrong object. A
 * power failure keeps any subset of the changes since the last sync. The status file is replaced durably. The patch may be skipped
 * when it arrives or when it is applied, and a repeated phase may decide differently (PROTOCOL 18.8).
 *
 * Checked: while the status says RECEIVING, the tree is the old one. When it says FINISHING, the tree is the new one and durable, and
 * the file is either patched or listed as skipped. No step fails on the way, and the sender still has a snapshot that the receiver can
 * continue from.
 */
#include <string.h>

#include "common/base/base.h"
#include "model/explore.h"

enum { OUTER, INNER, MOVED, DELETED, CREATED, OBJECTS };
/* A place is a name in a directory. HELD and STAGED stand for a private name of each object. */
enum place { NOWHERE, TOP_A, TOP_B, TOP_C, IN_OUTER, IN_INNER, HELD, STAGED };
static const uint8_t old_place[OBJECTS] = {TOP_A, IN_OUTER, TOP_B, TOP_C, NOWHERE};
static const uint8_t new_place[OBJECTS] = {IN_INNER, TOP_A, TOP_C, NOWHERE, TOP_B};

enum phase { RECEIVING, DETACHING, ATTACHING, FINISHING };
enum { HAS_PATCH_LOG = OBJECTS, IS_PATCHED, IS_LISTED, FACTS };
enum { LOG_EMPTY, LOG_DATA, LOG_MARK }; /* the values of HAS_PATCH_LOG */

enum { OFF_STAGED = 1 << 0, OFF_DETACHED = 1 << 1, OFF_ATTACHED = 1 << 2, OFF_MARK = 1 << 3, OFF_HELD = 1 << 4, OFF_BASE = 1 << 5,
       OFF_LISTED = 1 << 6 };

static const struct model_rule rules[] = {
    {"staged", "new files and patches are durable before DETACHING is recorded"},
    {"detached", "all detaching is durable before ATTACHING is recorded"},
    {"attached", "all attaching and patching is durable before FINISHING is recorded"},
    {"mark", "ATTACHING is recorded before anything is attached"},
    {"held", "an item that is in the holding directory is not detached again"},
    {"base", "the sender deletes the old snapshot only when the receiver has confirmed the new one"},
    {"listed", "the list of skipped files is durable before FINISHING is recorded"},
};

struct state {
    uint8_t now[FACTS], durable[FACTS]; /* the place of each object, and three more facts */
    uint8_t recorded, phase;            /* in the status file, and in the process */
    uint8_t step;                       /* within the phase */
    uint8_t skipped;                    /* the mark in the process's plan */
    uint8_t base_deleted;
};

static unsigned object_at(const struct state *s, uint8_t place)
{
    unsigned o = 0;

    while (o < OBJECTS && s->now[o] != place)
        o++;
    return o;
}

/* These return false after a violation. */

static bool detach(struct state *n, unsigned item, unsigned off, struct explorer *x)
{
    unsigned found = object_at(n, old_place[item]);

    if (old_place[item] == NOWHERE || (n->now[item] == HELD && !(off & OFF_HELD)))
        return true;
    if (found != item) {
        model_violation(x, "detaching item %u finds %s", item, found == OBJECTS ? "nothing" : "another object");
        return false;
    }
    n->now[item] = HELD;
    return true;
}

static bool attach(struct state *n, unsigned item, struct explorer *x)
{
    if (new_place[item] == NOWHERE || (n->now[item] != HELD && n->now[item] != STAGED))
        return true;
    if (object_at(n, new_place[item]) < OBJECTS) {
        model_violation(x, "attaching item %u replaces another object", item);
        return false;
    }
    n->now[item] = new_place[item];
    return true;
}

/* Each phase has one step per object, one for the patch, a sync, and the change of the status file. */
static void advance(const struct state *s, bool refuse, unsigned off, struct explorer *x)
{
    static const unsigned sync_rule[] = {OFF_STAGED, OFF_DETACHED, OFF_ATTACHED};
    struct state n = *s;

    n.step++;
    if (s->step < OBJECTS) {
        if (s->phase == RECEIVING && old_place[s->step] == NOWHERE)
            n.now[s->step] = STAGED;
        if ((s->phase == DETACHING && !detach(&n, s->step, off, x)) || (s->phase == ATTACHING && !attach(&n, s->step, x)))
            return;
    } else if (s->step == OBJECTS) {
        if (s->phase == RECEIVING)
            n.now[HAS_PATCH_LOG] = refuse ? LOG_MARK : LOG_DATA;
        n.skipped = s->phase == ATTACHING && (refuse || s->now[HAS_PATCH_LOG] == LOG_MARK);
        n.now[IS_PATCHED] |= s->phase == ATTACHING && !n.skipped && s->now[HAS_PATCH_LOG] == LOG_DATA;
    } else if (s->step == OBJECTS + 1) {
        if (!(off & sync_rule[s->phase]))
            memcpy(n.durable, n.now, FACTS);
        n.now[IS_LISTED] = s->skipped;
        if (!(off & OFF_LISTED))
            n.durable[IS_LISTED] = s->skipped;
    } else {
        n.phase++;
        n.step = 0;
        n.recorded = n.phase == ATTACHING && (off & OFF_MARK) ? s->recorded : n.phase;
    }
    model_emit(x, &n, "step %u of phase %u%s", s->step, s->phase, refuse ? ", which skips the patch" : "");
}

static void check(const struct state *s, struct explorer *x)
{
    for (unsigned o = 0; o < OBJECTS; o++) {
        uint8_t place = s->now[o] == HELD || s->now[o] == STAGED ? NOWHERE : s->now[o];

        if (s->recorded == RECEIVING && (place != old_place[o] || s->now[IS_PATCHED]))
            model_violation(x, "the tree is not the old one while data is being received");
        if (s->recorded == FINISHING && (place != new_place[o] || !(s->now[IS_PATCHED] || s->now[IS_LISTED])))
            model_violation(x, "the run is complete, but the tree is not the new one");
    }
    if (s->recorded == RECEIVING && s->base_deleted)
        model_violation(x, "the run needs the old snapshot, which has been deleted");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n = *s;

    check(s, x);
    if (s->phase < FINISHING)
        advance(s, false, off, x);
    if (s->step == OBJECTS && (s->phase == RECEIVING || s->phase == ATTACHING))
        advance(s, true, off, x);
    if (s->phase == FINISHING || ((off & OFF_BASE) && s->step > OBJECTS)) {
        n.base_deleted = 1;
        model_emit(x, &n, "the sender deletes the old snapshot");
    }
    n = *s;
    n.phase = s->recorded;
    n.step = n.skipped = 0;
    model_emit(x, &n, "the receiver is killed and restarts");
    for (unsigned lost = 0; lost < 1u << FACTS; lost++) {
        for (unsigned f = 0; f < FACTS; f++)
            n.now[f] = n.durable[f] = lost & 1u << f ? s->durable[f] : s->now[f];
        model_emit(x, &n, "the power fails and takes the changes %#x", lost);
    }
}

static void init(void *state)
{
    struct state *s = state;

    memcpy(s->now, old_place, OBJECTS);
    memcpy(s->durable, old_place, OBJECTS);
}

int main(int argc, char **argv)
{
    static const struct model m = {
        .name = "mirror", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules), .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
