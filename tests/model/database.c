/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a corrupt database costs a metadata server only its database (PROTOCOL 1.5).
 *
 * Three servers hold prefixes of one log; leader-lease.c covers conflicting terms. Any database can become corrupt at any time. The leader
 * takes a snapshot, which arrives arbitrarily late, while the followers continue to append, apply and compact.
 *
 * Checked: every database meets its server's log, and any two servers of which one is intact can elect a leader.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { SERVERS = 3, ENTRIES = 2 };
enum { OFF_VOTE = 1 << 0, OFF_STAND = 1 << 1, OFF_KEEP = 1 << 2, OFF_BASE = 1 << 3 };

static const struct model_rule rules[] = {
    {"vote", "a server with a corrupt database still votes"},
    {"stand", "a server with a corrupt database still stands for election"},
    {"keep", "a repair keeps the entries that follow the snapshot"},
    {"base", "a follower rejects a snapshot from which its log no longer continues"},
};

struct server {
    uint8_t base, applied, last, corrupt;
};

struct state {
    struct server servers[SERVERS];
    uint8_t leader, commit, snapshot;
};

static bool elects(const struct server *voter, const struct server *candidate, unsigned off)
{
    return candidate->last >= voter->last && !(voter->corrupt && off & OFF_VOTE) && !(candidate->corrupt && off & OFF_STAND);
}

static void elections(const struct state *s, unsigned i, unsigned off, struct explorer *x)
{
    for (unsigned k = 0; k < SERVERS; k++) {
        const struct server *self = &s->servers[i], *other = &s->servers[k];
        struct state n = *s;

        if (k == i)
            continue;
        n.leader = i;
        if (elects(other, self, off) && self->last < s->commit)
            model_violation(x, "server %u is elected without a committed entry", i);
        else if (elects(other, self, off))
            model_emit(x, &n, "server %u elects server %u", k, i);
        else if (!self->corrupt && !elects(self, other, off))
            model_violation(x, "servers %u and %u cannot elect a leader", i, k);
    }
}

static void replication(const struct state *s, unsigned i, struct explorer *x)
{
    const struct server *self = &s->servers[i], *leader = &s->servers[s->leader];
    struct state n = *s;

    n.servers[i].last++;
    if (self != leader)
        n.commit = MAX(n.commit, n.servers[i].last);
    if (self->last < (self == leader ? ENTRIES : leader->last) && self->last >= leader->base)
        model_emit(x, &n, "server %u appends an entry", i);
    n = *s;
    n.servers[i].applied = MIN(self->last, s->commit);
    model_emit(x, &n, "server %u applies its log", i);
    n = *s;
    n.servers[i].base = self->applied;
    model_emit(x, &n, "server %u compacts its log", i);
}

static void repair(const struct state *s, unsigned i, unsigned off, struct explorer *x)
{
    const struct server *self = &s->servers[i];
    struct state n = *s;

    n.servers[i].corrupt = 1;
    model_emit(x, &n, "the database of server %u becomes corrupt", i);
    n = *s;
    n.snapshot = self->applied;
    if (i == s->leader && !self->corrupt)
        model_emit(x, &n, "server %u takes a snapshot", i);
    if (i == s->leader || !self->corrupt || (s->snapshot < self->base && !(off & OFF_BASE)))
        return;
    n = *s;
    n.servers[i].corrupt = 0;
    n.servers[i].applied = s->snapshot;
    if (s->snapshot > self->last || off & OFF_KEEP)
        n.servers[i].base = n.servers[i].last = s->snapshot;
    model_emit(x, &n, "server %u installs the snapshot", i);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    for (unsigned i = 0; i < SERVERS; i++) {
        if (s->servers[i].applied < s->servers[i].base || s->servers[i].applied > s->servers[i].last)
            model_violation(x, "the database of server %u does not meet its log", i);
        elections(s, i, off, x);
        replication(s, i, x);
        repair(s, i, off, x);
    }
}

static void init(void *state TC_UNUSED)
{
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "database", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules),
                                   .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
