/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases about recovering from one surviving server (PROTOCOL 1.11 and 6.8). Metadata server 1 and storage node 1 survive. The
 * steps of `tercet recover` are taken here with the same functions and messages that the command uses.
 */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/wire/map.h"
#include "meta/replica/replica.h"
#include "meta/restore/fsm_recovery.h"
#include "sim/scene.h"

enum { PGS = 16, PATIENCE_MS = 60000 };

/* ---- files ---- */

struct job {
    char name[16];
    char fill; /* what to write, or what was read; '?' if the content is mixed */
    bool done;
    int status;
};

static void putter(struct actor *a)
{
    struct job *j = a->arg;
    uint8_t data[LEN];
    struct tc_file *f = NULL;
    int r = actor_ready(a) ? a_make(a, tc_client_root(a->cl->tc), j->name, S_IFREG | 0644, false) : ACTOR_KILLED;

    memset(data, j->fill, sizeof data);
    r = r ? r : a_open(a, a->ino, TC_OPEN_READ | TC_OPEN_WRITE, &f);
    r = r ? r : a_write(a, f, data, LEN, 0, false);
    j->status = r ? r : a_fsync(a, f);
    j->done = true;
}

static void getter(struct actor *a)
{
    struct job *j = a->arg;
    struct tc_file *f = NULL;
    int r = actor_ready(a) ? a_lookup(a, tc_client_root(a->cl->tc), j->name) : ACTOR_KILLED;

    r = r ? r : a_open(a, a->ino, TC_OPEN_READ, &f);
    j->status = r ? r : a_read(a, f, 0, LEN);
    j->fill = (char)(j->status == 0 && a->len == LEN ? a->data[0] : '?');
    for (size_t i = 0; j->status == 0 && i < a->len; i++)
        j->fill = (char)(a->data[i] == (uint8_t)j->fill ? j->fill : '?');
    j->done = true;
}

static void job_start(struct scene *s, unsigned client, actor_fn *fn, struct job *j, const char *name, char fill)
{
    *j = (struct job){.fill = fill};
    snprintf(j->name, sizeof j->name, "%s", name);
    actor_new(&s->c->clients[client], fn, j);
}

static char job_end(struct scene *s, struct job *j)
{
    if (!scene_wait(s, &j->done, PATIENCE_MS))
        cluster_dump_log();
    ck_assert_msg(j->done && j->status == 0, "%s: done %d, status %d; %s", j->name, j->done, j->status, s->c->why);
    return j->fill;
}

static void put(struct scene *s, unsigned client, const char *name, char fill)
{
    struct job j;

    job_start(s, client, putter, &j, name, fill);
    (void)job_end(s, &j);
}

static char get(struct scene *s, unsigned client, const char *name)
{
    struct job j;

    job_start(s, client, getter, &j, name, 0);
    return job_end(s, &j);
}

/* ---- servers ---- */

static struct fsm *state_of(struct cluster *c)
{
    return meta_server_fsm(c->members[0].server);
}

static bool survivor_serves(struct cluster *c)
{
    struct replica_status status;

    if (!cluster_leader(c))
        return false;
    meta_server_group(cluster_leader(c)->server, &status);
    return status.term > fsm_term_floor(meta_server_fsm(cluster_leader(c)->server));
}

static bool fully_replicated(struct cluster *c)
{
    const struct map_pg *pg;

    for (uint32_t i = 0; (pg = fsm_pg(state_of(c), i)); i++) {
        if (pg->n != 3 || pg->n_next)
            return false;
    }
    return true;
}

static void await(struct scene *s, bool (*done)(struct cluster *c))
{
    for (unsigned ms = 0; ms < PATIENCE_MS && !s->c->failed && !done(s->c); ms += 20)
        scene_run(s, 20);
    if (!done(s->c))
        cluster_dump_log();
    ck_assert_msg(done(s->c), "the condition never held; %s", s->c->why);
}

static struct store *store_add(struct cluster *c)
{
    struct store *st = &c->stores[c->opt.n_store++];
    char host[16];

    snprintf(host, sizeof host, "s%u", c->opt.n_store);
    *st = (struct store){.c = c, .id = c->opt.n_store, .node = sim_node_new(c->s, host)};
    snprintf(st->endpoint, sizeof st->endpoint, "tcp://%s:7201", host);
    store_boot(st);
    return st;
}

static void member_power_cycle(struct member *m)
{
    if (m->server)
        member_kill(m);
    sim_disk_power_loss(sim_node_disk(m->node), SIM_LOSS_ALL);
    member_boot(m);
}

static void store_power_cycle(struct store *st)
{
    store_kill(st);
    sim_disk_power_loss(sim_node_disk(st->node), SIM_LOSS_ALL);
    store_boot(st);
}

/* ---- the operator ---- */

static void on_written(void *arg, int err)
{
    ck_assert_int_eq(err, 0);
    *(bool *)arg = true;
}

/* The metadata server is stopped afterwards. */
static void recover_metadata(struct scene *s)
{
    static const struct replica_ops none;
    struct member *m = &s->c->members[0];
    struct replica_peer self = {m->id, m->endpoint};
    struct replica_config config = {.id = m->id, .peers = &self, .n_peers = 1, .dir = "meta", .kv_mem = true, .ops = &none};
    struct replica *r = NULL;
    bool written = false;
    char why[256];

    member_kill(m);
    ck_assert_int_eq(replica_open(sim_node_boot(m->node), &config, why, sizeof why, &r), 0);
    replica_recover(r, LEVEL_REBUILD, &(struct cmd_recover){0}, on_written, &written);
    ck_assert(scene_wait(s, &written, 5000));
    sim_node_kill(m->node);
    replica_close(r);
}

/* What the scan says about the file @name in the root directory. */
static enum file_risk risk_of(struct scene *s, struct wire_u64s lost, const char *name)
{
    struct wire_arena arena = {0};
    enum file_risk risk = RISK_NONE;
    struct map *m = map_new();
    struct risk_scan_res res;
    struct cluster_map msg;
    uint8_t pgs[PGS];

    fsm_map(state_of(s->c), 0, &arena, &msg);
    ck_assert_int_eq(map_apply(m, &msg), 0);
    for (uint32_t i = 0; i < PGS; i++)
        pgs[i] = (uint8_t)pg_risk_of(m, &m->pgs[i], lost);
    ck_assert_int_eq(fsm_risk_scan(state_of(s->c), &(struct risk_scan_req){.pgs = {pgs, PGS}}, &arena, &res), 0);
    ck_assert(res.eof);
    for (uint32_t i = 0; i < res.items.n; i++) {
        if (res.items.items[i].name.n == strlen(name) && memcmp(res.items.items[i].name.p, name, strlen(name)) == 0)
            risk = res.items.items[i].risk;
    }
    map_free(m);
    wire_arena_fini(&arena);
    return risk;
}

/* Repeats the request as the command does, for at most @ms. Returns whether the nodes are gone. */
static bool abandon(struct scene *s, struct wire_u64s lost, unsigned ms)
{
    for (unsigned t = 0; t < ms; t += 100) {
        if (state_of(s->c) && fsm_has_table(state_of(s->c)) && !fsm_store(state_of(s->c), lost.items[0]))
            return true;
        cluster_say_abandon(s->c, lost);
        scene_run(s, 100);
    }
    return false;
}

/* ---- the disaster ---- */

struct disaster {
    struct scene s;
    uint64_t ids[3];
    struct wire_u64s lost;
};

static void disaster_start(struct disaster *d, unsigned stores, unsigned n_lost)
{
    d->s.stores = stores;
    ck_assert(scene_start(&d->s, 2, NULL));
    for (unsigned i = 0; i < n_lost; i++)
        d->ids[i] = cluster_store_of(d->s.c, 2 + i);
    d->lost = (struct wire_u64s){d->ids, n_lost};
}

/* "closed" has 'a' everywhere. "missed" has 'a' on the survivor and 'b' on the others. "open" has 'a', and its writer has died. */
static void lose_two_servers(struct disaster *d)
{
    struct scene *s = &d->s;
    struct cluster *c;

    disaster_start(d, 3, 2);
    c = s->c;
    put(s, 0, "closed", 'a');
    put(s, 0, "missed", 'a');
    scene_run(s, 3000);
    store_kill(&c->stores[0]);
    put(s, 0, "missed", 'b');
    scene_run(s, 4000);
    sim_net_cut(c->s, c->stores[0].node, c->stores[1].node, true);
    sim_net_cut(c->s, c->stores[0].node, c->stores[2].node, true);
    store_boot(&c->stores[0]);
    scene_run(s, 2000);
    put(s, 0, "open", 'a');
    scene_run(s, 300);
    client_kill(&c->clients[0]);
    for (unsigned i = 1; i < 3; i++) {
        member_kill(&c->members[i]);
        store_kill(&c->stores[i]);
        c->members[i].leaving = true;
    }
    sim_net_heal(c->s);
    scene_run(s, 3000);
}

static void check_list(struct disaster *d)
{
    ck_assert_int_eq(risk_of(&d->s, d->lost, "closed"), RISK_NONE);
    ck_assert_int_eq(risk_of(&d->s, d->lost, "missed"), RISK_UNCONFIRMED);
    ck_assert_int_eq(risk_of(&d->s, d->lost, "open"), RISK_OPEN);
}

static void recover_all(struct disaster *d)
{
    lose_two_servers(d);
    recover_metadata(&d->s);
    member_boot(&d->s.c->members[0]);
    await(&d->s, survivor_serves);
    check_list(d);
    ck_assert(abandon(&d->s, d->lost, PATIENCE_MS));
}

static void check_files(struct scene *s, unsigned client, char missed)
{
    ck_assert_int_eq(get(s, client, "open"), 'a');
    ck_assert_int_eq(get(s, client, "closed"), 'a');
    ck_assert_int_eq(get(s, client, "missed"), missed);
}

static void rebuild(struct scene *s)
{
    (void)store_add(s->c);
    (void)store_add(s->c);
    await(s, fully_replicated);
}

/* The new nodes have everything without the survivor, for a client that has cached nothing. */
static void check_rebuilt(struct scene *s, char missed)
{
    store_kill(&s->c->stores[0]);
    client_boot(&s->c->clients[0]);
    check_files(s, 0, missed);
}

/* ---- cases ---- */

START_TEST(reads_at_once_and_writes_on_two_nodes)
{
    struct disaster d = {0};
    struct scene *s = &d.s;
    struct job j;

    recover_all(&d);
    check_files(s, 1, 'a');
    job_start(s, 1, putter, &j, "new", 'n');
    ck_assert_msg(!scene_wait(s, &j.done, 10000), "a write to one replica ended with status %d", j.status);
    (void)store_add(s->c);
    (void)job_end(s, &j);
    put(s, 1, "missed", 'c');
    (void)store_add(s->c);
    await(s, fully_replicated);
    check_rebuilt(s, 'c');
    ck_assert_int_eq(get(s, 0, "new"), 'n');
}
END_TEST

START_TEST(a_node_that_is_up_is_not_abandoned)
{
    struct disaster d = {0};

    disaster_start(&d, 3, 2);
    store_kill(&d.s.c->stores[1]);
    ck_assert(!abandon(&d.s, d.lost, 10000));
    put(&d.s, 0, "f", 'a');
}
END_TEST

/* Clients are not kept waiting by a command that died. */
START_TEST(the_operator_gives_up)
{
    struct disaster d = {0};
    struct cluster *c;

    disaster_start(&d, 3, 2);
    c = d.s.c;
    store_kill(&c->stores[1]);
    store_kill(&c->stores[2]);
    scene_run(&d.s, 3000);
    ck_assert(!abandon(&d.s, d.lost, 1000));
    store_boot(&c->stores[1]);
    put(&d.s, 0, "f", 'a');
    ck_assert(fsm_store(state_of(c), d.ids[0]) && fsm_store(state_of(c), d.ids[1]));
}
END_TEST

static bool abandoned_have_stopped(struct cluster *c)
{
    return !c->members[1].server && !c->members[2].server && !c->stores[1].server && !c->stores[2].server;
}

static void lost_servers_start(struct cluster *c)
{
    for (unsigned i = 1; i < 3; i++) {
        member_boot(&c->members[i]);
        store_boot(&c->stores[i]);
    }
}

static void check_no_old_leader(struct scene *s, unsigned ms)
{
    for (unsigned t = 0; t < ms; t++) {
        for (unsigned i = 1; i < 3; i++)
            ck_assert(!s->c->members[i].server || !meta_server_leads(s->c->members[i].server));
        scene_run(s, 1);
    }
}

/* The old client reaches only the old servers at first, and they hear from the survivor later than from each other. */
START_TEST(both_lost_servers_return_with_a_client)
{
    struct disaster d = {0};
    struct scene *s = &d.s;
    struct cluster *c;
    struct job j;

    recover_all(&d);
    c = s->c;
    rebuild(s);
    put(s, 1, "missed", 'c');
    sim_net_cut(c->s, c->clients[0].node, c->members[0].node, true);
    for (unsigned i = 1; i < 3; i++)
        sim_net_lag(c->s, c->members[0].node, c->members[i].node, 100 * NS_PER_MS);
    lost_servers_start(c);
    client_boot(&c->clients[0]);
    job_start(s, 0, getter, &j, "missed", 0);
    check_no_old_leader(s, 3000);
    await(s, abandoned_have_stopped);
    ck_assert(!j.done);
    sim_net_heal(c->s);
    ck_assert_int_eq(job_end(s, &j), 'c');
    put(s, 0, "closed", 'd');
    ck_assert_int_eq(get(s, 1, "closed"), 'd');

    /* They remember it, even when nobody is there to tell them again. */
    member_kill(&c->members[0]);
    lost_servers_start(c);
    ck_assert(!c->members[1].server && !c->members[2].server);
}
END_TEST

/* Cut off from the survivor, they form a cluster of their own. It ends at the first contact, in either direction. */
START_TEST(lost_servers_return_behind_a_partition)
{
    for (unsigned heard = 0; heard < 2; heard++) {
        struct disaster d = {0};
        struct scene *s = &d.s;
        struct cluster *c;

        recover_all(&d);
        c = s->c;
        rebuild(s);
        for (unsigned i = 1; i < 3; i++) {
            sim_net_cut(c->s, c->members[0].node, c->members[i].node, true);
            sim_net_cut(c->s, c->members[i].node, c->members[0].node, true);
        }
        lost_servers_start(c);
        scene_run(s, 3000);
        ck_assert(meta_server_leads(c->members[1].server) || meta_server_leads(c->members[2].server));
        put(s, 1, "missed", 'c');
        for (unsigned i = 1; i < 3; i++) {
            sim_net_cut(c->s, c->members[0].node, c->members[i].node, false);
            sim_net_cut(c->s, c->members[i].node, c->members[0].node, !heard);
        }
        await(s, abandoned_have_stopped);
        check_rebuilt(s, 'c');
    }
}
END_TEST

/* The record of the recovery is in the database, and the entry that made it has been compacted away. */
START_TEST(lost_servers_return_to_a_lost_database)
{
    struct disaster d = {.s.keep_entries = 1};
    struct replica_status status;
    struct member *m;

    recover_all(&d);
    m = &d.s.c->members[0];
    meta_server_checkpoint(m->server);
    scene_run(&d.s, 1000);
    ck_assert_int_eq(replica_mark_damaged(sim_disk_vfs(sim_node_disk(m->node)), "meta", REPLICA_DAMAGE_KV, "a test"), 0);
    member_power_cycle(m);
    meta_server_group(m->server, &status);
    ck_assert(status.database_lost);
    lost_servers_start(d.s.c);
    scene_run(&d.s, 5000);
    ck_assert(!d.s.c->members[1].server && !d.s.c->members[2].server);
}
END_TEST

/* A writer keeps the old map and its lease, and the abandoned nodes return to acknowledge its write. */
START_TEST(abandoned_nodes_acknowledge_a_write)
{
    struct disaster d = {0};
    struct scene *s = &d.s;
    struct cluster *c;
    struct job j;

    disaster_start(&d, 3, 2);
    c = s->c;
    put(s, 0, "f", 'a');
    store_kill(&c->stores[1]);
    store_kill(&c->stores[2]);
    sim_net_cut(c->s, c->clients[0].node, c->stores[0].node, true);
    s->holds[0] = (struct hold){MSG_MAP_GET, WIRE_REPLY, c->clients[0].node, UINT64_MAX, 100000};
    job_start(s, 0, putter, &j, "f", 'b');
    scene_run(s, 3000);
    ck_assert(abandon(s, d.lost, PATIENCE_MS));
    for (unsigned i = 1; i < 3; i++) {
        for (unsigned k = 0; k < 3; k++)
            sim_net_cut(c->s, c->stores[i].node, c->members[k].node, true);
        store_boot(&c->stores[i]);
    }
    scene_run(s, 10000);
    ck_assert(!j.done || j.status < 0);
    s->holds[0].times = 0;
    sim_net_heal(c->s);
    rebuild(s);
    ck_assert(scene_wait(s, &j.done, PATIENCE_MS));
    if (j.status == 0)
        ck_assert_int_eq(get(s, 1, "f"), 'b');
}
END_TEST

/* The survivor loses power after each step, and the operator starts over. */
START_TEST(the_survivor_dies_at_each_step)
{
    enum { LOG_WRITTEN, STARTED, QUIESCING, PROPOSED, ABANDONED, COPYING, GROWN, STEPS };

    for (unsigned step = 0; step < STEPS; step++) {
        struct disaster d = {.s.seed = 10 + step};
        struct scene *s = &d.s;
        struct cluster *c;

        lose_two_servers(&d);
        c = s->c;
        recover_metadata(s);
        if (step > LOG_WRITTEN) {
            member_boot(&c->members[0]);
            await(s, survivor_serves);
        }
        if (step > STARTED)
            ck_assert(abandon(s, d.lost, step == QUIESCING ? 3000 : step == PROPOSED ? 3900 : PATIENCE_MS) || step < ABANDONED);
        if (step == PROPOSED) {
            scene_run(s, 500);
            sim_disk_crash_after(sim_node_disk(c->members[0].node), 1);
            cluster_say_abandon(c, d.lost);
            scene_run(s, 100);
        }
        if (step > ABANDONED) {
            s->holds[0] = (struct hold){MSG_READ, WIRE_REPLY, store_add(c)->node, UINT64_MAX, step == COPYING ? 1000 : 0};
            scene_run(s, 3000);
            s->holds[0].times = 0;
            store_power_cycle(&c->stores[3]);
        }
        member_power_cycle(&c->members[0]);
        store_power_cycle(&c->stores[0]);
        if (step == LOG_WRITTEN) { /* the command does not see a leader in time */
            recover_metadata(s);
            member_boot(&c->members[0]);
        }
        await(s, survivor_serves);
        if (fsm_store(state_of(c), d.ids[0]))
            check_list(&d);
        ck_assert(abandon(s, d.lost, PATIENCE_MS));
        rebuild(s);
        check_rebuilt(s, 'a');
    }
}
END_TEST

/* The first new node is lost before it has copied anything. */
START_TEST(a_new_node_dies_while_it_copies)
{
    struct disaster d = {0};
    struct scene *s = &d.s;

    recover_all(&d);
    s->holds[0] = (struct hold){MSG_MANIFEST, WIRE_REPLY, store_add(s->c)->node, UINT64_MAX, 100000};
    scene_run(s, 3000);
    ck_assert_uint_eq(fsm_pg(state_of(s->c), 0)->n_next, 2);
    store_kill(&s->c->stores[3]);
    scene_run(s, 5000);
    check_files(s, 1, 'a');
    rebuild(s);
    check_rebuilt(s, 'a');
}
END_TEST

/* Three of six nodes are lost, so some groups have no replica left. The others suffice to rebuild without new nodes. */
START_TEST(groups_without_a_replica)
{
    enum { FILES = 20 };
    struct disaster d = {0};
    struct scene *s = &d.s;
    enum file_risk risks[FILES];
    unsigned gone = 0;
    char name[16];

    disaster_start(&d, 6, 0);
    memcpy(d.ids, fsm_pg(state_of(s->c), 0)->voters, sizeof d.ids);
    d.lost.n = 3;
    for (unsigned i = 0; i < FILES; i++) {
        snprintf(name, sizeof name, "f%u", i);
        put(s, 0, name, 'a');
    }
    scene_run(s, 3000);
    for (unsigned i = 0; i < d.lost.n; i++)
        store_kill(&s->c->stores[fsm_store(state_of(s->c), d.ids[i])->node - 1]);
    for (unsigned i = 0; i < FILES; i++) {
        snprintf(name, sizeof name, "f%u", i);
        risks[i] = risk_of(s, d.lost, name);
        gone += risks[i] == RISK_NO_REPLICA;
    }
    ck_assert(gone > 0 && gone < FILES);
    ck_assert(abandon(s, d.lost, PATIENCE_MS));
    await(s, fully_replicated);
    for (unsigned i = 0; i < FILES; i++) {
        snprintf(name, sizeof name, "f%u", i);
        ck_assert_int_eq(get(s, 1, name), risks[i] == RISK_NONE ? 'a' : 0);
    }
    put(s, 1, "new", 'n');
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {reads_at_once_and_writes_on_two_nodes, a_node_that_is_up_is_not_abandoned, the_operator_gives_up,
                                  both_lost_servers_return_with_a_client, lost_servers_return_behind_a_partition,
                                  abandoned_nodes_acknowledge_a_write, the_survivor_dies_at_each_step, a_new_node_dies_while_it_copies,
                                  groups_without_a_replica, lost_servers_return_to_a_lost_database};

    return cases_run("survivor", tests, ARRAY_SIZE(tests));
}
