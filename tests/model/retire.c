/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a node that has left a placement group deletes its copy of a block only if the members do not need it (PROTOCOL 6.12).
 *
 * The group has one member or three. The leaver has version OWN, which was either acknowledged, or abandoned without reaching any member.
 * At the start, every copy may be corrupt, with or without its node knowing, and a member may have lost the version too. A writer stores a
 * newer version on any member at any time, and a member may ignore the block that it is given. The decision is the node's own code,
 * retire_judge(). Corruption that arises after a copy has been read is not modelled, because no rule can exclude it.
 *
 * Checked: the deletion leaves an intact copy of an acknowledged version or a newer one; it leaves one on every member if the leaver's copy
 * was the newest, even if it was unreadable, which may pass; and an abandoned version reaches no member.
 */
#include "storage/repair/retire.h"
#include "model/explore.h"

enum { MEMBERS = 3 };
enum version { OLDER = 1, OWN, NEWER };
enum condition { INTACT, SILENTLY_CORRUPT, CORRUPT, VERSION_LOST, CONDITIONS };
enum phase { START, ASK, ASK_AGAIN, END };

enum { OFF_READ = 1 << 0, OFF_ALL = 1 << 1, OFF_IN_USE = 1 << 2, OFF_AGAIN = 1 << 3, OFF_LAST_RESORT = 1 << 4 };

static const struct model_rule rules[] = {
    {"read", "a member reads its copy before it answers"},
    {"all", "every member must answer, not only a read quorum"},
    {"in-use", "only a version that a member names is handed over"},
    {"again", "the members are asked again after a block was handed over"},
    {"last-resort", "a corrupt copy is kept while a member lacks an intact one"},
};

struct copy {
    uint8_t version, condition;
};

struct state {
    uint8_t phase, n, acknowledged;
    uint8_t own; /* enum condition */
    struct copy members[MEMBERS];
    struct copy answers[MEMBERS]; /* version 0: none yet */
};

static unsigned quorum(const struct state *s)
{
    return s->n / 2 + 1;
}

static void start(struct explorer *x)
{
    enum { COPIES = NEWER * CONDITIONS };

    for (unsigned n = 1; n <= MEMBERS; n += 2) {
        for (unsigned code = 0; code < (n == 1 ? COPIES : COPIES * COPIES * COPIES); code++) {
            struct state s = {.phase = ASK, .n = n};
            unsigned reached = 0, same = 0;

            for (unsigned i = 0, rest = code; i < n; i++, rest /= COPIES) {
                s.members[i] = (struct copy){OLDER + rest % COPIES / CONDITIONS, rest % CONDITIONS};
                reached += s.members[i].version >= OWN;
                same += s.members[i].version == OWN;
            }
            for (unsigned variant = 0; variant < 4; variant++) {
                s.acknowledged = variant & 1;
                s.own = variant & 2 ? SILENTLY_CORRUPT : INTACT;
                if (s.acknowledged ? reached >= quorum(&s) : same == 0)
                    model_emit(x, &s, "%u members (copies %u), acknowledged %u, own condition %u", n, code, s.acknowledged, s.own);
            }
        }
    }
}

static struct chunk_block block_of(struct copy c)
{
    return (struct chunk_block){.vepoch = c.condition == VERSION_LOST ? 0 : c.version,
                                .kind = c.condition >= CORRUPT ? RUN_UNKNOWN : RUN_DATA};
}

static void delete_own(const struct state *s, struct explorer *x)
{
    unsigned intact = 0, newer = 0;
    struct state n = {.phase = END};

    for (unsigned i = 0; i < s->n; i++) {
        intact += s->members[i].version >= OWN && s->members[i].condition == INTACT;
        newer += s->members[i].version == NEWER;
    }
    if (s->acknowledged && !intact)
        model_violation(x, "the leaver deletes its copy, and no member has an intact one");
    if (s->acknowledged && !newer && intact < s->n)
        model_violation(x, "the leaver deletes its copy, and only %u members have an intact one", intact);
    model_emit(x, &n, "the leaver deletes its copy");
}

/* Each member of @give stores the block or ignores it. */
static void hand_over(const struct state *s, unsigned give, unsigned off, struct explorer *x)
{
    for (unsigned stored = 0; stored < 1U << s->n; stored++) {
        struct state n = *s;

        if (stored & ~give)
            continue;
        for (unsigned i = 0; i < s->n; i++) {
            if (!(stored >> i & 1) || s->members[i].version > OWN || s->members[i].condition == VERSION_LOST)
                continue;
            if (!s->acknowledged)
                model_violation(x, "member %u stores an abandoned version", i);
            n.members[i] = (struct copy){OWN, INTACT};
        }
        if (off & OFF_AGAIN)
            delete_own(&n, x);
        n.phase = ASK_AGAIN;
        memset(n.answers, 0, sizeof n.answers);
        model_emit(x, &n, "the leaver hands its block to members %#x, of which %#x take it", give, stored);
    }
}

static void decide(const struct state *s, unsigned off, struct explorer *x)
{
    struct chunk_block own = block_of((struct copy){OWN, s->own}), theirs[MEMBERS];
    unsigned members[MEMBERS], answered = 0, give = 0;
    struct block_verdict v;
    struct state n = *s;

    for (unsigned i = 0; i < s->n; i++) {
        members[answered] = i;
        theirs[answered] = block_of(s->answers[i]);
        answered += s->answers[i].version != 0;
    }
    if (answered < (off & OFF_ALL ? quorum(s) : s->n))
        return;
    v = retire_judge(&own, theirs, answered, quorum(s));
    for (unsigned k = 0; k < answered; k++)
        give |= (v.give >> k & 1 || (off & OFF_IN_USE && theirs[k].vepoch < OWN)) << members[k];
    if (s->own == SILENTLY_CORRUPT && (give || v.need != RETIRE_NOT_NEEDED)) {
        n.own = CORRUPT;
        model_emit(x, &n, "the leaver reads its copy, which is corrupt");
    } else if (give && s->own == INTACT && s->phase == ASK) {
        hand_over(s, give, off, x);
    } else if (v.need == RETIRE_NOT_NEEDED || (v.need == RETIRE_LAST_RESORT && off & OFF_LAST_RESORT)) {
        delete_own(s, x);
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    if (s->phase == START)
        start(x);
    if (s->phase == START || s->phase == END)
        return;
    for (unsigned i = 0; i < s->n; i++) {
        struct state n = *s;

        n.members[i] = (struct copy){NEWER, INTACT};
        model_emit(x, &n, "member %u stores a newer version", i);
        n = *s;
        if (n.members[i].condition == SILENTLY_CORRUPT && !(off & OFF_READ))
            n.members[i].condition = CORRUPT;
        n.answers[i] = n.members[i];
        if (!s->answers[i].version)
            model_emit(x, &n, "member %u answers", i);
    }
    decide(s, off, x);
}

static void init(void *state TC_UNUSED)
{
}

int main(int argc, char **argv)
{
    static const struct model m = {
        .name = "retire", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules), .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
