/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a file quota stays exact although a client creates files below it without asking (docs/internals/PROTOCOL.md 15.5).
 *
 * One client may hold delegations of two directories below a quota of LIMIT files. It has one batch in flight and gathers the next, so
 * at most CREDIT of its creates are acknowledged and not yet applied. Another client creates files through the leader. Bytes follow the
 * same rules, with each file standing for its size reservation.
 *
 * The replies to a batch and to a request for a delegation arrive in any order, or never. The client's daemon may be replaced by one that
 * knows only which directories it holds, and its session may end. The credit is replicated state, so a leader change alters nothing.
 *
 * Checked: the files that exist never exceed the limit, and EDQUOT is returned only if the quota is full.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { DIRS = 2, BATCH = 1, CREDIT = 2 * BATCH, LIMIT = 5 };

enum { OFF_RESERVE = 1 << 0, OFF_SPENT = 1 << 1, OFF_LATE = 1 << 2, OFF_CLOSED = 1 << 3, OFF_TAKEOVER = 1 << 4, OFF_RETRY = 1 << 5 };

static const struct model_rule rules[] = {
    {"reserve", "a credit counts against the quota until its last delegation has ended"},
    {"spent", "a client that learns that a credit is spent ends its delegations"},
    {"late", "a delegation that was granted before that batch is ended too, even if its reply arrives later"},
    {"closed", "no delegation is added to a closed credit"},
    {"takeover", "a daemon that takes over ends the delegations that have a credit"},
    {"retry", "a create that does not fit beside a credit is retried, not refused"},
};

enum { FREE, GRANTED, GRANTED_BEFORE_SPENT, HELD, ENDING }; /* In both GRANTED states, the reply has not arrived yet. */
enum { NO_BATCH, SENT, APPLIED, APPLIED_SPENT };

struct state {
    uint8_t used, closed;
    uint8_t dirs[DIRS];
    uint8_t batch, in_batch, gathered;
};

static bool has_credit(const struct state *s)
{
    return s->dirs[0] != FREE || s->dirs[1] != FREE;
}

static int room(const struct state *s, unsigned off)
{
    return LIMIT - s->used - (has_credit(s) && !(off & OFF_RESERVE) ? CREDIT : 0);
}

static void replace(struct state *s, unsigned from, unsigned to)
{
    for (unsigned d = 0; d < DIRS; d++)
        s->dirs[d] = s->dirs[d] == from ? to : s->dirs[d];
}

static void delegation(const struct state *s, unsigned d, unsigned off, struct explorer *x)
{
    struct state n = *s;

    switch (s->dirs[d]) {
    case FREE:
        if (has_credit(s) ? s->closed && !(off & OFF_CLOSED) : room(s, off) < CREDIT)
            return;
        n.closed = has_credit(s) && s->closed;
        n.dirs[d] = GRANTED;
        model_emit(x, &n, "directory %u is delegated", d);
        return;
    case GRANTED:
    case GRANTED_BEFORE_SPENT:
        n.dirs[d] = s->dirs[d] == GRANTED || (off & OFF_LATE) ? HELD : ENDING;
        model_emit(x, &n, "the client learns of the delegation of directory %u", d);
        return;
    case HELD:
        n.dirs[d] = ENDING;
        model_emit(x, &n, "directory %u is recalled, or is idle", d);
        n = *s;
        n.gathered++;
        if (s->gathered < BATCH)
            model_emit(x, &n, "the client acknowledges a create in directory %u", d);
        return;
    default:
        n.dirs[d] = FREE;
        if (!s->gathered && s->batch == NO_BATCH)
            model_emit(x, &n, "the delegation of directory %u ends, after all creates", d);
    }
}

static void batch(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->batch == NO_BATCH && s->gathered) {
        n.batch = SENT;
        n.in_batch = s->gathered;
        n.gathered = 0;
        model_emit(x, &n, "a batch is sent");
    } else if (s->batch == SENT) {
        n.closed = s->closed || room(s, off) < s->in_batch;
        n.used += s->in_batch;
        n.in_batch = 0;
        n.batch = n.closed ? APPLIED_SPENT : APPLIED;
        model_emit(x, &n, "the batch is applied%s", n.closed ? ", and the credit is spent" : "");
    } else if (s->batch != NO_BATCH) {
        if (s->batch == APPLIED_SPENT && !(off & OFF_SPENT)) {
            replace(&n, HELD, ENDING);
            replace(&n, GRANTED, GRANTED_BEFORE_SPENT);
        }
        n.batch = NO_BATCH;
        model_emit(x, &n, "the client receives the reply to its batch");
    }
    if (s->batch == APPLIED_SPENT) {
        n = *s;
        n.batch = NO_BATCH;
        replace(&n, GRANTED, ENDING);
        replace(&n, GRANTED_BEFORE_SPENT, ENDING);
        if (!(off & OFF_TAKEOVER))
            replace(&n, HELD, ENDING);
        model_emit(x, &n, "the daemon dies while it handles that reply, and another takes over");
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    unsigned existing = s->used + s->in_batch + s->gathered;
    struct state n = *s;

    if (existing > LIMIT) {
        model_violation(x, "%u files exist, and the limit is %u", existing, LIMIT);
        return;
    }
    if (room(s, off) > 0) {
        n.used++;
        model_emit(x, &n, "the other client creates a file");
    } else if ((!has_credit(s) || (off & OFF_RETRY)) && existing < LIMIT) {
        model_violation(x, "the other client gets EDQUOT with %u of %u files", existing, LIMIT);
    }
    if (s->used) {
        n = *s;
        n.used--;
        model_emit(x, &n, "a file is deleted");
    }
    for (unsigned d = 0; d < DIRS; d++)
        delegation(s, d, off, x);
    batch(s, off, x);
    n = (struct state){.used = s->used};
    model_emit(x, &n, "the session ends, and its pending creates are lost");
}

static void init(void *state)
{
    (void)state; /* an empty directory */
}

int main(int argc, char **argv)
{
    static const struct model m = {
        .name = "credit", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules), .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
