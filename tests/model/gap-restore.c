/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a gap in the index meets a restore of the metadata (PROTOCOL 4.15 and 1.13).
 *
 * The only replica of a chunk has lost it without a trace. The chunk was written after the backup, so the restored metadata knows it only
 * once the comparison has saved its file in lost+found. The node asks the leader for the sizes of files, and either may crash at any time.
 *
 * Abstracted: a new leader repeats the unfinished comparison. A reply counts only for the request that it answers, but may be late.
 *
 * Checked: the lost chunk is never a hole in the saved file, and the comparison and the gap both come to an end.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { OFF_REFUSE = 1 << 0, OFF_SURVEY = 1 << 1 };
enum { BEFORE, COMPARING, COMPARED };
enum { NO_REPLY, WITH_CHUNK, WITHOUT_CHUNK, REFUSED };

static const struct model_rule rules[] = {
    {"refuse", "the leader gives no sizes until the comparison is complete"},
    {"survey", "a node whose gap waits only for the leader takes part in the comparison"},
};

struct state {
    uint8_t phase, surveyed;
    uint8_t set_aside, asking, reply;
    uint8_t placeholder, closed;
};

static void node_steps(const struct state *s, struct explorer *x)
{
    struct state n = *s;

    if (!s->closed && !s->asking) {
        n.set_aside = n.asking = 1;
        model_emit(x, &n, "the node finds that no replica can tell, and asks the leader");
    }
    n = *s;
    n.asking = n.reply = 0;
    model_emit(x, &n, "the request times out, or is refused");
    if (s->reply == WITH_CHUNK || s->reply == WITHOUT_CHUNK) {
        n.placeholder = s->reply == WITH_CHUNK;
        n.closed = 1;
        model_emit(x, &n, "the node closes the gap");
    }
    n = *s;
    n.set_aside = n.asking = n.reply = 0;
    model_emit(x, &n, "the node crashes");
}

static void leader_steps(const struct state *s, unsigned off, struct explorer *x)
{
    const bool answers_survey = s->closed || (s->set_aside && !(off & OFF_SURVEY));
    struct state n = *s;

    n.reply = s->phase != COMPARING ? WITH_CHUNK : off & OFF_REFUSE ? WITHOUT_CHUNK : REFUSED;
    if (s->asking)
        model_emit(x, &n, "the leader answers");
    if (s->phase == COMPARING && !s->surveyed && s->asking && n.reply == REFUSED && !answers_survey)
        model_violation(x, "the node and the leader wait for each other");
    n = *s;
    n.phase = COMPARING;
    n.surveyed = 0;
    model_emit(x, &n, "the metadata is restored, or another leader takes over the comparison");
    n = *s;
    if (s->phase == COMPARING && s->surveyed) {
        n.phase = COMPARED;
        model_emit(x, &n, "the file is saved in lost+found");
    } else if (s->phase == COMPARING && answers_survey) {
        n.surveyed = 1;
        model_emit(x, &n, "the node lists its chunks");
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    if (s->phase == COMPARED && s->closed && !s->placeholder)
        model_violation(x, "the lost chunk reads as zeros");
    else if (s->phase == COMPARED && s->closed)
        model_goal(x, 0);
    node_steps(s, x);
    leader_steps(s, off, x);
}

static void init(void *state TC_UNUSED)
{
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "gap-restore", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules),
                                   .init = init, .expand = expand, .n_goals = 1};

    return model_main(argc, argv, &m);
}
