/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases in which metadata servers change their addresses (PROTOCOL 1.6), or an address leads to the wrong daemon (2.10). */
#include <stdio.h>
#include <string.h>

#include "meta/fsm/fsm.h"
#include "meta/replica/replica.h"
#include "sim/damage.h"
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

/* A node with a corrupt index has no map, and is not admitted while another is down. The leader is the last server to move. */
START_TEST(waiting_node_follows_the_servers)
{
    static const char *const hosts[] = {"a1", "a2", "a3"};
    struct sim_rng rng = sim_stream(1, 1, 0);
    struct store *waiting;
    struct scene s;
    unsigned lead;

    begin(&s);
    waiting = &s.c->stores[0];
    s.replaced = false;
    actor_new(&s.c->clients[0], replacer, &s);
    ck_assert(scene_wait(&s, &s.replaced, 5000));
    store_kill(&s.c->stores[1]);
    store_kill(waiting);
    sim_disk_reopen(sim_node_disk(waiting->node));
    while (!damage_store(sim_node_disk(waiting->node), &rng, false).emptied)
        ;
    store_boot(waiting);
    scene_run(&s, 10000);
    lead = (unsigned)(cluster_leader(s.c) - s.c->members);
    for (unsigned i = 1; i <= 3; i++) {
        ck_assert(!storage_server_map(waiting->server));
        move(&s.c->members[(lead + i) % 3], hosts[i - 1]);
        await_listed(&s, &s.c->members[(lead + i) % 3], META_MOVE);
        scene_run(&s, 2000);
    }
    store_boot(&s.c->stores[1]);
    scene_run(&s, 30000);
    ck_assert_msg(!waiting->server || waiting->fatal || storage_server_map(waiting->server), "the node is still waiting");
}
END_TEST

/* ---- messages that reach the wrong daemon ---- */

static const struct sim_net_options rough_network = {.latency_ns = 200000, .loss_ppm = 10000, .dup_ppm = 50000, .reorder_ppm = 50000,
                                                     .reorder_ns = 50 * NS_PER_MS};
static const struct meta_member others[] = {{1, "tcp://x1:7101"}, {2, "tcp://x2:7101"}, {3, "tcp://x3:7101"}};
static unsigned others_failed, others_refused, others_accepted;

static void other_failed(void *arg TC_UNUSED, int err TC_UNUSED, const char *what TC_UNUSED)
{
    others_failed++;
}

/* Starts server @id of the other cluster, with a configuration that does not name server @unknown. */
static struct meta_server *boot_other(struct scene *s, uint32_t id, uint32_t unknown)
{
    struct meta_member members[ARRAY_SIZE(others)];
    struct meta_server_config cfg = {.id = id, .members = members, .dir = "meta", .kv_mem = true, .failed = other_failed};
    struct meta_server *server = NULL;

    for (size_t i = 0; i < ARRAY_SIZE(others); i++) {
        if (others[i].id != unknown)
            members[cfg.n_members++] = others[i];
    }
    ck_assert_int_eq(meta_server_open(sim_node_boot(s->c->foreign[id - 1]), &cfg, NULL, 0, &server), 0);
    return server;
}

/* Starts the other cluster, and returns the endpoint of its leader. */
static const char *boot_others(struct scene *s)
{
    struct meta_server *servers[ARRAY_SIZE(others)];
    size_t i;

    for (i = 0; i < ARRAY_SIZE(others); i++)
        servers[i] = boot_other(s, others[i].id, 0);
    scene_run(s, 3000);
    for (i = 0; i < ARRAY_SIZE(others) - 1 && !meta_server_leads(servers[i]);)
        i++;
    ck_assert(meta_server_leads(servers[i]));
    return others[i].endpoint;
}

static bool is_reply(const struct buf *head, uint16_t type, struct wire_header *h)
{
    return wire_peek_header(slice_of(head->data, head->len), h) && h->kind == WIRE_REPLY && h->type == type;
}

static bool is_other(const struct sim_node *n)
{
    return sim_node_host(n)[0] == 'x';
}

static void count_admissions(void *arg TC_UNUSED, struct sim_node *from, struct sim_node *to TC_UNUSED, struct buf *head)
{
    struct wire_header h;

    if (is_other(from) && (is_reply(head, MSG_SESSION_OPEN, &h) || is_reply(head, MSG_STORE_REGISTER, &h))) {
        others_accepted += h.status == 0;
        others_refused += tc_error_from_wire(h.status) == -TC_E_WRONG_CLUSTER;
    }
}

static void begin_beside_others(struct scene *s, unsigned clients)
{
    *s = (struct scene){.faults = FAULT_DAMAGE};
    others_failed = others_refused = others_accepted = 0;
    ck_assert(scene_start(s, clients, NULL));
    sim_net_set_arrived(s->c->s, count_admissions, NULL);
}

static struct member *a_follower(struct scene *s)
{
    return &s->c->members[cluster_leader(s->c) == s->c->members];
}

static void run_actor(struct scene *s, unsigned client, actor_fn *fn)
{
    s->replaced = false;
    actor_new(&s->c->clients[client], fn, s);
    ck_assert_msg(scene_wait(s, &s->replaced, 30000) && !s->c->failed, "%s", s->c->why);
}

static void locker(struct actor *a)
{
    struct scene *s = a->arg;
    struct file_lock l = {.owner = 1, .end = LOCK_END, .type = LOCK_EXCLUSIVE};
    int r = s->ino ? a_open(a, s->ino, TC_OPEN_WRITE, &s->f) : make_file(a, 0);

    s->replaced = r == 0 && a_lock(a, s->f, &l, 20 * NS_PER_S) == 0;
}

static void finder(struct actor *a)
{
    struct scene *s = a->arg;

    s->replaced = a_lookup(a, tc_client_root(a->cl->tc), "f") == 0;
}

/* While a mount tries to replace its expired session, only the leader of another cluster answers. */
START_TEST(expired_mount_stays_with_its_cluster)
{
    struct scene s;

    begin_beside_others(&s, 2);
    run_actor(&s, 0, locker);
    scene_cut(&s, 0, true, true, true);
    run_actor(&s, 1, locker); /* Taking the lock ends the silent session. */
    sim_net_misdirect(s.c->s, a_follower(&s)->endpoint, boot_others(&s));
    s.holds[0] = (struct hold){MSG_SESSION_OPEN, WIRE_REQUEST, cluster_leader(s.c)->node, UINT64_MAX, 1000};
    sim_net_set(s.c->s, &rough_network);
    scene_cut(&s, 0, true, true, false);
    scene_run(&s, 10000);
    ck_assert_uint_gt(others_refused, 0);
    ck_assert_uint_eq(others_accepted, 0);
    s.holds[0].times = 0;
    run_actor(&s, 0, finder);
}
END_TEST

static uint64_t only_others_register(void *arg TC_UNUSED, struct sim_node *from, struct sim_node *to TC_UNUSED, struct buf *head)
{
    struct wire_header h;

    return !is_reply(head, MSG_STORE_REGISTER, &h) ? 0 : is_other(from) ? 500 * NS_PER_MS : UINT64_MAX;
}

/* One server of another cluster refuses a node, which learns of new leaders of its own while the refusals are in transit. */
START_TEST(node_outlasts_one_server_of_another_cluster)
{
    struct scene s;
    const char *other;

    begin_beside_others(&s, 1);
    other = boot_others(&s);
    store_kill(&s.c->stores[0]);
    store_boot(&s.c->stores[0]);
    sim_net_misdirect(s.c->s, s.c->members[0].endpoint, other);
    sim_net_set_late(s.c->s, only_others_register, NULL);
    sim_net_set(s.c->s, &rough_network);
    for (uint32_t n = 0; n < 12; n++) {
        scene_run(&s, 900 + 100 * n);
        cluster_say_member(s.c, 2 + n % 2, META_TRANSFER, NULL);
    }
    ck_assert_uint_gt(others_refused, 1);
    ck_assert_ptr_nonnull(s.c->stores[0].server);
    /* If most of the addresses lead there, the node's directory is the one that is out of place. */
    sim_net_misdirect(s.c->s, s.c->members[1].endpoint, other);
    scene_run(&s, 10000);
    ck_assert_ptr_null(s.c->stores[0].server);
}
END_TEST

/* A server has restarted at the previous address of another cluster's follower, whose leader still hears from that follower. */
START_TEST(stray_leader_takes_no_files)
{
    for (int knows_id = 0; knows_id < 2; knows_id++) {
        struct scene s;
        struct member *m;

        begin_beside_others(&s, 1);
        m = a_follower(&s);
        (void)boot_other(&s, m->id, knows_id ? 0 : cluster_leader(s.c)->id);
        sim_net_misdirect(s.c->s, m->endpoint, others[m->id - 1].endpoint);
        scene_run(&s, 10000);
        member_kill(m); /* From now on, the leader announces its endpoint. */
        scene_run(&s, 10000);
        ck_assert_uint_eq(others_failed, 0);
    }
}
END_TEST

static void maker(struct actor *a)
{
    struct scene *s = a->arg;

    s->replaced = make_file(a, LEN) == 0 && a_fsync(a, s->f) == 0;
}

static void swap(struct scene *s, const char *a, const char *b, bool on)
{
    sim_net_misdirect(s->c->s, a, on ? b : NULL);
    sim_net_misdirect(s->c->s, b, on ? a : NULL);
}

/* The connections to the wrong daemons keep working, so everyone has to notice from the replies, or from the lack of probes. */
START_TEST(swapped_addresses_are_left)
{
    struct scene s = {.ttl_ms = 600000};
    struct member *lead, *follower;

    ck_assert(scene_start(&s, 1, NULL));
    run_actor(&s, 0, maker);
    lead = cluster_leader(s.c);
    follower = a_follower(&s);
    sim_net_set(s.c->s, &rough_network);
    swap(&s, s.c->stores[0].endpoint, s.c->stores[1].endpoint, true);
    swap(&s, lead->endpoint, follower->endpoint, true);
    s.replaced = false;
    actor_new(&s.c->clients[0], replacer, &s);
    ck_assert(!scene_wait(&s, &s.replaced, 5000)); /* Only one replica can be reached. */
    store_kill(&s.c->stores[2]);
    member_kill(&s.c->members[5 - lead->id - follower->id]);
    swap(&s, s.c->stores[0].endpoint, s.c->stores[1].endpoint, false);
    swap(&s, lead->endpoint, follower->endpoint, false);
    ck_assert_msg(scene_wait(&s, &s.replaced, 30000) && !s.c->failed, "%s", s.c->why);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {leader_moves_and_returns, server_moves_while_another_is_down, all_servers_move_at_once,
                                  newcomer_follows_a_leader_that_has_moved, expired_mount_stays_with_its_cluster,
                                  waiting_node_follows_the_servers,
                                  node_outlasts_one_server_of_another_cluster, stray_leader_takes_no_files, swapped_addresses_are_left};

    return cases_run("cases-addresses", tests, ARRAY_SIZE(tests));
}
