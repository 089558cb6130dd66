/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of sim-life that simulates outages of the metadata cluster. The operator works on a client, which knows only the addresses of
 * some servers, and repairs only what the suggested actions name. Status must name the real cause, and must not suggest anything that is
 * impossible or harmful.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "meta/replica/replica.h"
#include "sim/damage.h"
#include "sim/programs/life.h"

#define DETECTION_MS 4000

static struct sim_node *client_host(const struct life_story *l)
{
    return sim_node_of(l->observer);
}

static void cut_both_ways(struct life_story *l, struct sim_node *a, struct sim_node *b)
{
    life_cut(l, a, b);
    life_cut(l, b, a);
}

/* ---- the diagnosis ---- */

/* The client's mount lists the first @n servers, by address alone. */
static void forget_servers(struct life_story *l, unsigned n)
{
    tool_members_fini(&l->members);
    l->members = (struct tool_members){0};
    for (unsigned i = 0; i < n; i++)
        tool_members_add(&l->members, 0, l->c->members[i].endpoint);
}

static bool has_running_majority(const struct cluster *c)
{
    unsigned running = 0;

    for (unsigned i = 0; i < c->n_members; i++)
        running += c->members[i].server != NULL;
    return 2 * running > c->n_members;
}

static void check_problem(struct life_story *l, const char *what, const char *advice)
{
    bool majority = has_running_majority(l->c), wrong = strstr(advice, "tercet meta add") || strstr(advice, "delete its section");
    unsigned long id = strncmp(what, "metadata server ", 16) == 0 ? strtoul(what + 16, NULL, 10) : 0;

    wrong = wrong || (majority && (strstr(what, "no quorum") || strstr(advice, "tercet recover")));
    wrong = wrong || (!majority && strstr(advice, "an election normally takes"));
    wrong = wrong || (cluster_leader(l->c) && strstr(what, "no leader"));
    wrong = wrong || (id && strstr(what, ") is down") && l->c->members[id - 1].server);
    if (wrong)
        cluster_fail(l->c, "status is wrong: %s: %s", what, advice);
}

/* Some problem must contain @cause, and its suggested action @remedy. The suggestions must then restore the cluster. */
static void diagnose_and_repair(struct life_story *l, const char *cause, const char *remedy)
{
    json_t *status = life_status(l), *p;
    bool named = false;
    size_t i;

    json_array_foreach(json_object_get(status, "problems"), i, p) {
        const char *what = json_text(p, "what", ""), *advice = json_text(p, "cure", "");

        cluster_log(l->c, "status: %s: %s", what, advice);
        check_problem(l, what, advice);
        named = named || (life_is_serious(p) && strstr(what, cause) && strstr(advice, remedy));
    }
    json_decref(status);
    if (!named)
        cluster_fail(l->c, "status does not say \"%s\" and suggest \"%s\"", cause, remedy);
    life_follow_advice(l);
}

/* ---- the outages ---- */

/* The @k-th server after the leader. */
static struct member *follower(struct life_story *l, unsigned k)
{
    struct member *leader = cluster_leader(l->c);

    ASSERT(leader);
    return &l->c->members[(leader->id - 1 + k) % l->c->n_members];
}

/* Before its first checkpoint, a server knows the others only from its log. */
static void young_survivor_restarts(struct life_story *l)
{
    char *cause = tc_asprintf("no quorum: 1 of %u", l->c->n_members);

    for (unsigned i = 0; i < l->c->n_members; i++)
        life_stop_server(&l->c->members[i]);
    life_start_server(l, &l->c->members[0]);
    life_wait(l, DETECTION_MS);
    forget_servers(l, 1);
    diagnose_and_repair(l, cause, "tercet recover");
    free(cause);
}

static void client_loses_leader(struct life_story *l)
{
    cut_both_ways(l, client_host(l), follower(l, 0)->node);
    diagnose_and_repair(l, "this host cannot reach the leader", follower(l, 0)->endpoint);
}

static void client_loses_followers(struct life_story *l)
{
    for (unsigned k = 1; k < l->c->n_members; k++)
        cut_both_ways(l, client_host(l), follower(l, k)->node);
    diagnose_and_repair(l, "does not respond to this host", follower(l, 1)->endpoint);
}

static void follower_dies(struct life_story *l)
{
    life_stop_server(follower(l, 1));
    life_wait(l, DETECTION_MS);
    diagnose_and_repair(l, ") is down", "systemctl status");
}

static void followers_lose_each_other(struct life_story *l)
{
    cut_both_ways(l, follower(l, 1)->node, follower(l, 2)->node);
    life_wait(l, DETECTION_MS);
    diagnose_and_repair(l, "cannot reach each other", follower(l, 2)->endpoint);
}

static void follower_link_fails_one_way(struct life_story *l)
{
    char *cause = tc_asprintf("server %u cannot reach metadata server %u", follower(l, 2)->id, follower(l, 1)->id);

    life_cut(l, follower(l, 2)->node, follower(l, 1)->node);
    life_wait(l, DETECTION_MS);
    diagnose_and_repair(l, cause, follower(l, 1)->endpoint);
    free(cause);
}

/* A bare majority is left without the leader, and one of its servers is cut off from the others. */
static void election_fails(struct life_story *l)
{
    struct member *leader = follower(l, 0);

    cut_both_ways(l, follower(l, 1)->node, follower(l, 2)->node);
    for (unsigned k = 3; k < l->c->n_members; k++)
        cut_both_ways(l, follower(l, 1)->node, follower(l, k)->node);
    if (l->c->n_members > 3)
        life_stop_server(follower(l, 3));
    life_stop_server(leader);
    life_wait(l, DETECTION_MS);
    diagnose_and_repair(l, "cannot reach each other", "firewall between");
}

static struct replica_status raft_status_of(const struct member *m)
{
    struct replica_status s;

    meta_server_group(m->server, &s);
    return s;
}

/* No action is needed, and the leader stays the same. */
static void follower_is_rolled_back(struct life_story *l)
{
    struct member *leader = follower(l, 0), *m = follower(l, 1);
    struct sim_disk *image = sim_disk_new(1), *disk = sim_node_disk(m->node);
    struct replica_status before = raft_status_of(m), after;
    unsigned actions = l->actions;

    life_stop_server(m);
    sim_disk_reopen(disk);
    ASSERT(damage_copy(image, disk, "meta"));
    life_start_server(l, m);
    for (unsigned i = 0; i < 10; i++) {
        cluster_say(l->c, 1, i % 2 ? STORE_IN : STORE_MAINTENANCE);
        life_wait(l, 200);
    }
    if (raft_status_of(m).last <= before.last)
        cluster_fail(l->c, "the log has not grown since the image was taken");
    life_stop_server(m);
    sim_disk_erase(disk);
    sim_disk_reopen(disk);
    ASSERT(damage_copy(disk, image, "meta"));
    sim_disk_free(image);
    life_start_server(l, m);
    life_follow_advice(l);
    after = raft_status_of(m);
    if (l->actions != actions || after.term != before.term || after.last != raft_status_of(leader).last || !after.voter ||
        after.incarnation == before.incarnation)
        cluster_fail(l->c, "server %u has not caught up as a new incarnation under the same leader", m->id);
}

/* Once status says HEALTHY after a restart of any length, it keeps saying so. */
static void follower_restarts(struct life_story *l)
{
    struct member *m = follower(l, 1);
    bool was_healthy = false;

    life_stop_server(m);
    life_wait(l, sim_below(&l->rng, DETECTION_MS));
    life_start_server(l, m);
    for (unsigned ms = 0; ms < DETECTION_MS && !l->c->failed; ms += 50) {
        json_t *status = life_status(l);
        bool healthy = strcmp(json_text(status, "verdict", ""), "healthy") == 0;

        if (was_healthy && !healthy)
            cluster_fail(l->c, "HEALTHY was withdrawn: %s", json_text(json_array_get(json_object_get(status, "problems"), 0), "what", ""));
        was_healthy = healthy;
        json_decref(status);
        life_wait(l, 50);
    }
    if (!was_healthy)
        cluster_fail(l->c, "the cluster is not HEALTHY after a restart");
}

bool life_outages(uint64_t seed, bool verbose)
{
    static void (*const outages[])(struct life_story *l) = {
        client_loses_leader,         client_loses_followers, follower_dies,           followers_lose_each_other,
        follower_link_fails_one_way, election_fails,         follower_is_rolled_back, follower_restarts};
    struct cluster_options opt = {.seed = seed, .n_meta = seed % 2 ? 3 : 5, .n_store = 3, .zones = 3, .n = 3, .w = 2, .r = 2,
                                  .pg_count = 16, .ttl_ms = 60000, .verbose = verbose};
    struct life_story l = {.c = cluster_new(&opt), .rng = sim_stream(seed, 1, 0), .servers = 3,
                           .disks = {{.server = 1}, {.server = 2}, {.server = 3}}};

    if (life_start(&l))
        young_survivor_restarts(&l);
    for (size_t i = 0; i < ARRAY_SIZE(outages) && !l.c->failed; i++) {
        forget_servers(&l, l.c->n_members);
        outages[(i + seed) % ARRAY_SIZE(outages)](&l);
    }
    printf("seed=%" PRIu64 " outages %s servers=%u actions=%u trace=%016" PRIx64 " %s\n", seed, l.c->failed ? "FAILED" : "ok", opt.n_meta,
           l.actions, sim_trace(l.c->s), l.c->why);
    fflush(stdout);
    return !l.c->failed;
}
