/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the operations of src/admin against a simulated cluster and cancels them at every step, and tests the gateway's status cache. */
#include <sys/stat.h>

#include "admin/inspect/damaged.h"
#include "admin/meta_admin.h"
#include "admin/node_admin.h"
#include "admin/query/leader.h"
#include "admin/query/status_cache.h"
#include "meta/nodes/fsm_replication.h"
#include "sim/cases/lost_data.h"
#include "sim/scene.h"
#include "sim/sim_internal.h"
#include "storage/chunks/chunk_gaps.h"

static struct scene scene;
static struct sim_node *observer;
static struct fibers set;
static struct tool_members servers;

static void writer(struct actor *a)
{
    scene.written = actor_ready(a) && make_file(a, LEN) == 0 && a_fsync(a, scene.f) == 0;
}

static void start(void)
{
    ck_assert(scene_start(&scene, 1, (uint64_t[RULE_LAYERS]){0}));
    actor_new(&scene.c->clients[0], writer, &scene);
    ck_assert(scene_wait(&scene, &scene.written, 20000));
    scene_run(&scene, 1000);
    observer = sim_node_new(scene.c->s, "observer");
    set.env = sim_node_boot(observer);
    tool_members_add(&servers, 0, scene.c->members[0].endpoint); /* The others have to be discovered. */
}

static bool all_ended(struct cluster *c TC_UNUSED)
{
    return set.n == 0;
}

static void run_to_end(void)
{
    ck_assert(cluster_run(scene.c, sim_now(scene.c->s) + 60 * NS_PER_S, all_ended));
}

/* ---- Operations. Each returns whether it has succeeded. ---- */

static bool maintain(struct fiber *f)
{
    const struct node_admin_result said = node_admin_ask(f, &servers, 1, NODE_MAINTENANCE);

    free(said.text);
    return !said.refused;
}

static bool transfer(struct fiber *f)
{
    const struct meta_change_result c = meta_change_ask(f, &servers, &(struct meta_change_req){.op = META_TRANSFER, .member = 2});

    free(c.text);
    return c.end == META_CHANGE_DONE || c.status == -TC_E_INVAL; /* An earlier attempt may have made it the leader. */
}

static bool checkpoint(struct fiber *f)
{
    struct meta_checkpoint_result c = meta_checkpoint_ask(f, &servers);

    status_pool_fini(&c.pool);
    return c.good == 3;
}

static bool collect_facts(struct fiber *f)
{
    struct facts *facts = facts_ask(f, &servers, FACTS_ALL);
    bool complete = facts->nodes.n == 3;

    facts_free(facts);
    return complete;
}

static bool verify(struct fiber *f)
{
    const struct data_file file = data_file_of(scene.ino, LEN);
    struct verify v;
    uint64_t ports;

    verify_init(&v, &file);
    if (storage_query_open(f, &servers, &v.c.d)) {
        storage_query_probe(&v.c.d, true);
        ports = scene.c->s->next_port;
        while (replica_walk_next(&v.c))
            ck_assert_uint_eq(scene.c->s->next_port, ports); /* It uses the connections of the probe. */
    }
    replica_walk_fini(&v.c);
    return verify_ok(&v) && v.read == 3 * LEN / BLOCK_SIZE;
}

static bool find_damage(struct fiber *f)
{
    struct damaged d = {0};
    int r = damaged_find(f, &servers, &d);

    ck_assert_int_eq(r, fiber_cancelled(f) ? -TC_E_CANCELLED : 0);
    damaged_fini(&d);
    return r == 0 && d.report.complete;
}

struct attempt {
    bool (*operation)(struct fiber *f);
    struct fiber *f;
    bool succeeded;
};

static int attempt(struct fiber *f, void *arg)
{
    struct attempt *a = arg;

    a->f = f;
    a->succeeded = a->operation(f);
    return 0;
}

/* A cancelled operation ends without waiting again, and the one that is left alone succeeds. */
START_TEST(operations_can_be_cancelled_at_every_step)
{
    static bool (*const operations[])(struct fiber *f) = {maintain, checkpoint, collect_facts, verify, find_damage, transfer};

    start();
    for (size_t i = 0; i < ARRAY_SIZE(operations); i++) {
        struct attempt a = {.operation = operations[i]};

        for (uint64_t steps = 0;; steps++) {
            const uint64_t until = sim_node_events(observer) + steps;

            ck_assert_int_eq(fiber_start(&set, attempt, &a), 0);
            while (set.n > 0 && sim_node_events(observer) < until)
                ck_assert(sim_step(scene.c->s));
            if (set.n == 0)
                break;
            fiber_cancel(a.f);
            ck_assert_uint_eq(set.n, 0);
        }
        ck_assert_msg(a.succeeded, "operation %zu has failed", i);
    }
}
END_TEST

/* ---- The status cache ---- */

static struct status_cache *cache;

struct asker {
    struct fiber *f;
    uint64_t answered_at; /* when the leader's reply came, which identifies the query; 0: there was no result */
};

static int ask_cache(struct fiber *f, void *arg)
{
    struct asker *a = arg;
    const struct report *r;

    a->f = f;
    r = status_cache_get(f, cache, QUERY_ALL);
    ck_assert(r ? r->leader->present : fiber_cancelled(f));
    a->answered_at = r ? r->s.answers[r->s.leader].came_at : 0;
    return 0;
}

static void start_askers(struct asker *askers, unsigned n)
{
    for (unsigned i = 0; i < n; i++)
        ck_assert_int_eq(fiber_start(&set, ask_cache, &askers[i]), 0);
}

START_TEST(callers_share_a_query_until_it_is_invalidated)
{
    struct asker a[5];

    start();
    cache = status_cache_new(&servers);
    start_askers(a, 2);
    status_cache_invalidate(cache); /* Those that wait still get the result, but nobody else does. */
    run_to_end();
    start_askers(a + 2, 1);
    run_to_end();
    start_askers(a + 3, 1);
    ck_assert_uint_eq(set.n, 0);
    scene_run(&scene, STATUS_CACHE_FRESH_MS + 100);
    start_askers(a + 4, 1);
    run_to_end();
    ck_assert(a[0].answered_at == a[1].answered_at && a[1].answered_at < a[2].answered_at);
    ck_assert(a[2].answered_at == a[3].answered_at && a[3].answered_at < a[4].answered_at);
}
END_TEST

START_TEST(a_cancelled_caller_does_not_affect_the_others)
{
    struct asker a[4];

    start();
    cache = status_cache_new(&servers);
    start_askers(a, 4);
    fiber_cancel(a[1].f);
    fiber_cancel(a[0].f); /* It was running the query. */
    ck_assert_uint_eq(set.n, 2);
    run_to_end();
    ck_assert(!a[0].answered_at && !a[1].answered_at && a[2].answered_at && a[2].answered_at == a[3].answered_at);
}
END_TEST

/* ---- A sparse file in a gap, each of whose holes counts as lost (PROTOCOL 4.15). ---- */

enum { IMAGE_CHUNKS = 2 * DAMAGED_CHUNKS_MAX };

static void image_maker(struct actor *a)
{
    ck_assert(a_make(a, INO_ROOT, "image", S_IFREG | 0644, true) == 0 && a_truncate(a, a->ino, (uint64_t)IMAGE_CHUNKS * CHUNK_SIZE) == 0);
    ck_assert(a_make(a, INO_ROOT, "later", S_IFREG | 0644, true) == 0 && a_truncate(a, a->ino, LEN) == 0);
    scene.ended = true;
}

static bool gaps_closed(struct cluster *c)
{
    for (unsigned i = 0; i < c->opt.n_store; i++) {
        if (chunk_store_gaps(storage_server_chunks(c->stores[i].server)))
            return false;
    }
    return true;
}

static bool find_three_files(struct fiber *f)
{
    struct damaged d = {0};
    bool found = damaged_find(f, &servers, &d) == 0 && d.report.files.n == 3 && d.report.complete;

    damaged_fini(&d);
    return found;
}

START_TEST(a_sparse_image_hides_no_other_loss)
{
    struct attempt a = {.operation = find_three_files};

    scene = (struct scene){.metas = 1, .pgs = 64, .snapshots = true};
    start();
    actor_new(&scene.c->clients[0], image_maker, &scene);
    ck_assert(scene_wait(&scene, &scene.ended, 20000));
    scene_run(&scene, 15000);
    for (struct store *node = scene.c->stores; node < scene.c->stores + 3; node++)
        storage_server_checkpoint(node->server);
    scene_run(&scene, 1000);
    for (struct store *node = scene.c->stores; node < scene.c->stores + 3; node++) {
        store_kill(node);
        spoil_tables(sim_node_disk(node->node), "store", "c", "e");
        store_boot(node);
    }
    ck_assert(cluster_run(scene.c, sim_now(scene.c->s) + 60 * NS_PER_S, gaps_closed));
    scene_run(&scene, 1000);
    ck_assert_int_eq(fiber_start(&set, attempt, &a), 0);
    run_to_end();
    ck_assert(a.succeeded);
    ck_assert_uint_lt(sim_node_events(observer), IMAGE_CHUNKS / 10);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {operations_can_be_cancelled_at_every_step, callers_share_a_query_until_it_is_invalidated,
                                  a_cancelled_caller_does_not_affect_the_others, a_sparse_image_hides_no_other_loss};

    return cases_run("admin", tests, ARRAY_SIZE(tests));
}
