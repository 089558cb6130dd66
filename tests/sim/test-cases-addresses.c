/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases in which metadata servers change their addresses while a client keeps working (PROTOCOL 1.6). */
#include <stdio.h>
#include <string.h>

#include "meta/fsm/fsm.h"
#include "meta/replica/replica.h"
#include "sim/nemesis.h"
#include "sim/scene.h"

static void begin(struct scene *s)
{
    *s = (struct scene){.faults = FAULT_MEMBERS, .ttl_ms = 600000};
    ck_assert(scene_start(s, 1, NULL));
    actor_new(&s->c->clients[0], toucher, s);
    scene_run(s, 500);
}

/* The servers that are booted from now on have the new address in their configuration. The running ones do not. */
static void move(struct member *m, const char *host)
{
    char port[16];

    snprintf(port, sizeof port, "%s", strrchr(m->endpoint, ':'));
    member_kill(m);
    sim_node_set_host(m->node, host);
    snprintf(m->endpoint, sizeof m->endpoint, "tcp://%s%s", host, port);
    operator_follow(m);
    member_boot(m);
}

static bool is_listed(const struct member *by, const struct member *m)
{
    uint32_t n = 0;
    const struct member_info *list = meta_server_fsm(by->server) ? fsm_members(meta_server_fsm(by->server), &n) : NULL;

    for (uint32_t i = 0; i < n; i++)
        if (list[i].id == m->id)
            return list[i].endpoint.n == strlen(m->endpoint) && !memcmp(list[i].endpoint.p, m->endpoint, list[i].endpoint.n);
    return false;
}

/* Every server has applied the entry with the address of @m. With @op, an operator keeps asking for that change. */
static void await_listed(struct scene *s, const struct member *m, uint32_t op)
{
    bool all = false;

    for (int n = 0; n < 300 && !all; n++) {
        if (op && cluster_leader(s->c) && !is_listed(cluster_leader(s->c), m))
            cluster_say_member(s->c, m->id, op, m->endpoint);
        scene_run(s, 100);
        all = true;
        for (unsigned i = 0; i < s->c->n_members; i++)
            all = all && (!s->c->members[i].in || is_listed(&s->c->members[i], m));
    }
    ck_assert_msg(all, "server %u is not listed at %s", m->id, m->endpoint);
}

static uint64_t applied(const struct member *m)
{
    return fsm_applied(meta_server_fsm(m->server));
}

/* Without any one of the three, the other two commit the client's changes. */
static void check_quorum(struct scene *s)
{
    for (unsigned i = 0; i < 3; i++) {
        struct member *down = &s->c->members[i], *other = &s->c->members[(i + 1) % 3];
        uint64_t goal = applied(other) + 20;

        member_kill(down);
        for (int n = 0; n < 300 && applied(other) < goal; n++)
            scene_run(s, 100);
        ck_assert_msg(applied(other) >= goal, "no progress without server %u", down->id);
        member_boot(down);
        scene_run(s, 1000);
    }
    ck_assert_msg(!s->c->failed, "%s", s->c->why);
}

/* Nobody asks for the change, and the other servers' configurations have the old address. */
START_TEST(leader_moves_and_returns)
{
    struct scene s;
    struct member *m;
    char home[64];

    begin(&s);
    m = cluster_leader(s.c);
    ck_assert_int_eq(sscanf(m->endpoint, "tcp://%63[^:]", home), 1);
    move(m, "elsewhere");
    await_listed(&s, m, 0);
    check_quorum(&s);
    move(m, home); /* as formatted, but now the others have been started with the second address */
    await_listed(&s, m, 0);
    check_quorum(&s);
}
END_TEST

/* The change cannot be committed without the server that has moved. */
START_TEST(server_moves_while_another_is_down)
{
    struct scene s;

    begin(&s);
    member_kill(&s.c->members[0]);
    move(&s.c->members[1], "elsewhere");
    for (int n = 0; n < 300 && !cluster_leader(s.c); n++)
        scene_run(&s, 100);
    scene_run(&s, 10000);
    ck_assert(cluster_leader(s.c));
    member_boot(&s.c->members[0]);
    await_listed(&s, &s.c->members[1], META_MOVE);
    check_quorum(&s);
}
END_TEST

/* Each has moved before, so the log overrides the configuration files. */
START_TEST(all_servers_move_at_once)
{
    static const char *const hosts[2][3] = {{"a1", "a2", "a3"}, {"b1", "b2", "b3"}};
    struct scene s;

    begin(&s);
    for (unsigned i = 0; i < 3; i++) {
        move(&s.c->members[i], hosts[0][i]);
        await_listed(&s, &s.c->members[i], META_MOVE);
    }
    scene_run(&s, 6000); /* a checkpoint */
    for (unsigned i = 0; i < 3; i++)
        move(&s.c->members[i], hosts[1][i]);
    for (unsigned i = 0; i < 3; i++)
        await_listed(&s, &s.c->members[i], META_MOVE);
    ck_assert(cluster_group_whole(s.c));
}
END_TEST

/* The newcomer's log first has the leader at an address that it has left. Then the newcomer moves while it is a learner. */
START_TEST(newcomer_follows_a_leader_that_has_moved)
{
    struct scene s;
    struct member *lead, *fresh;

    begin(&s);
    lead = cluster_leader(s.c);
    fresh = &s.c->members[3];
    move(lead, "first");
    await_listed(&s, lead, META_MOVE);
    scene_run(&s, 3000);
    move(lead, "second");
    await_listed(&s, lead, META_MOVE);
    for (int n = 0; n < 100 && cluster_leader(s.c) != lead; n++) {
        cluster_say_member(s.c, lead->id, META_TRANSFER, NULL);
        scene_run(&s, 300);
    }
    ck_assert(cluster_leader(s.c) == lead);
    fresh->in = true;
    fresh->down = false;
    member_boot(fresh);
    await_listed(&s, fresh, META_ADD);
    move(fresh, "third");
    await_listed(&s, fresh, META_MOVE);
    ck_assert_msg(!s.c->failed, "%s", s.c->why);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {leader_moves_and_returns, server_moves_while_another_is_down, all_servers_move_at_once,
                                  newcomer_follows_a_leader_that_has_moved};

    return cases_run("cases-addresses", tests, ARRAY_SIZE(tests));
}
