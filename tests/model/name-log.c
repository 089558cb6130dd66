/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: the name log of a directory whose delegation rotates (PROTOCOL 11.15).
 *
 * One client takes turns, and others add and delete names whenever it has no lease. It states how much of the log it has, and each grant
 * brings the rest. The leader may start a new log at any time, as a new leader does, and retains only the end of it.
 *
 * Abstracted: a turn is an ordinary delegation (model writeback), and the Bloom filter is an exact set, since its false positives only
 * cost a lookup. The request that a grant answers may be any that the client has ever sent. A grant may be lost, and one that is repeated
 * has no part of the log. A client that dies forgets its filter.
 *
 * Checked: a name that the client takes to be absent does not exist.
 */
#include <string.h>

#include "common/base/base.h"
#include "model/explore.h"

enum { NAMES = 2, LOG = 4, RETAINED = 2, LOGS = 2 };

enum { OFF_LISTED = 1 << 0, OFF_ID = 1 << 1, OFF_GAP = 1 << 2, OFF_RETAINED = 1 << 3, OFF_LEASE = 1 << 4, OFF_FORGOTTEN = 1 << 5 };

static const struct model_rule rules[] = {
    {"listed", "a log begins with all names of the directory"},
    {"id", "a position counts only in the log that it belongs to"},
    {"gap", "the client accepts only a part that begins within what it has"},
    {"retained", "the leader sends nothing unless it retains all that the client has missed"},
    {"lease", "the client relies on its filter only until it loses its lease"},
    {"forgotten", "the client stops relying on its filter when it forgets a name that it has created"},
};

struct position {
    uint8_t id, at;
};

struct state {
    uint8_t names; /* bits */
    uint8_t log[LOG];
    struct position leader, client, asked;
    uint8_t filter, created; /* bits */
    uint8_t holds, relies;
};

static void log_add(struct state *n, unsigned name)
{
    if (n->leader.id)
        n->log[n->leader.at++] = 1u << name;
}

static void grant(const struct state *s, unsigned off, struct explorer *x)
{
    uint8_t from = s->asked.id == s->leader.id || off & OFF_ID ? s->asked.at : 0;
    uint8_t has = s->client.id == s->leader.id || off & OFF_ID ? s->client.at : 0;
    struct state n = *s;

    n.holds = 1;
    n.relies = 0;
    model_emit(x, &n, "a grant arrives without a part of the log");
    if (!s->leader.id || from > s->leader.at || (s->leader.at - from > RETAINED && !(off & OFF_RETAINED)))
        return;
    if (from > has && !(off & OFF_GAP))
        return;
    if (s->client.id != s->leader.id)
        n.filter = 0;
    for (unsigned k = from; k < s->leader.at; k++)
        n.filter |= k + RETAINED >= s->leader.at ? s->log[k] : 0;
    n.client = s->leader;
    n.relies = 1;
    model_emit(x, &n, "a grant brings log %u from %u to %u", s->leader.id, from, s->leader.at);
}

static void change_names(const struct state *s, struct explorer *x)
{
    for (unsigned name = 0; name < NAMES; name++) {
        struct state n = *s;

        n.names ^= 1u << name;
        if (n.names & 1u << name) {
            if (s->leader.at == LOG)
                continue;
            log_add(&n, name);
            n.created |= s->holds << name;
        }
        model_emit(x, &n, "%s adds or deletes name %u", s->holds ? "the client" : "another client", name);
    }
}

static void start_log(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    memset(n.log, 0, sizeof(n.log));
    n.leader = (struct position){s->leader.id + 1, 0};
    for (unsigned name = 0; name < NAMES; name++) {
        if (s->names & 1u << name && !(off & OFF_LISTED))
            log_add(&n, name);
    }
    model_emit(x, &n, "the leader starts log %u", n.leader.id);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n = *s;

    if (s->relies && s->names & ~(s->filter | s->created))
        model_violation(x, "the client takes an existing name to be absent");
    change_names(s, x);
    if (s->leader.id < LOGS)
        start_log(s, off, x);
    n.asked = s->client;
    model_emit(x, &n, "the client asks for a turn");
    if (!s->holds)
        grant(s, off, x);
    n = *s;
    n.created = 0;
    n.relies = s->relies && off & OFF_FORGOTTEN;
    model_emit(x, &n, "the client evicts its directory entries");
    n = *s;
    n.holds = 0;
    n.relies = s->relies && off & OFF_LEASE;
    model_emit(x, &n, "the client loses its lease");
    n.relies = n.filter = n.created = 0;
    n.client = (struct position){0};
    model_emit(x, &n, "the client dies, or drops the filter while its request is in flight");
}

static void init(void *state TC_UNUSED)
{
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "name-log",
                                   .state_size = sizeof(struct state),
                                   .rules = rules,
                                   .n_rules = ARRAY_SIZE(rules),
                                   .init = init,
                                   .expand = expand};

    return model_main(argc, argv, &m);
}
