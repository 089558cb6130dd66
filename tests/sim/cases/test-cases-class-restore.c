/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases about layouts in restores and after the loss of nodes (PROTOCOL 23.6). restore_redundancy() checks after every restore
 * that the nodes' layouts have survived.
 */
#include "meta/class/class_restore.h"
#include "sim/classes.h"
#include "sim/restore.h"
#include "sim/scene.h"

#define AWAIT(c, done) ck_assert_msg(cluster_run(c, sim_now((c)->s) + 120 * NS_PER_S, done), "%s never holds; %s", #done, (c)->why)

static unsigned vacancies_wanted; /* in each group */

static struct fsm *state_of(struct cluster *c)
{
    ck_assert(cluster_leader(c));
    return meta_server_fsm(cluster_leader(c)->server);
}

static void command(struct cluster *c, enum class_op op, const char *name, uint32_t k, uint32_t m)
{
    const struct class_req req = class_command(op, name, (struct layout_shape){.k = k, .m = m});

    ck_assert_int_eq(cluster_class(c, &req), 0);
}

static bool holders_settled(struct cluster *c)
{
    if (!cluster_leader(c))
        return false;
    FOR_EACH_HOLDER_GROUP(it, fsm_classes(state_of(c))) {
        unsigned vacancies = 0;

        for (unsigned v = 0; v < it.group->n; v++)
            vacancies += is_vacancy(it.group->voters[v]);
        if (it.group->n_next || vacancies != vacancies_wanted)
            return false;
    }
    return true;
}

static bool one_layout(struct cluster *c)
{
    return cluster_leader(c) && layout_count(fsm_classes(state_of(c))) == 1;
}

/* The restored state knows neither the class nor one of its nodes. */
static void check_adopted(bool recover, enum placement placement)
{
    struct scene s = {0};
    struct cluster *c = scene_start(&s, 1, NULL);
    struct restorer *r = restorer_new(c);
    struct restore_point point;

    AWAIT(c, cluster_placed);
    ck_assert(recover ? restore_point_stop(r, &point) : restore_point_dump(r, &point));
    store_boot(store_new(c));
    scene_run(&s, 3000);
    command(c, CLASS_ADD, "archive", 3, 1);
    scene_run(&s, 2000);
    restore_disaster(r, &point);
    ck_assert_int_eq(restore_run(r, &point, placement), RESTORE_ALLOWED);
    restore_redundancy(r);
    AWAIT(c, cluster_placed);
    ck_assert(one_layout(c));

    scene_run(&s, 3000);
    command(c, CLASS_EDIT, "archive", 2, 2);
    scene_run(&s, 10000);
    ck_assert(!one_layout(c));
    command(c, CLASS_RESUME, "", 0, 0);
    AWAIT(c, one_layout);
}

START_TEST(tables_adopted)
{
    check_adopted(false, PLACEMENT_AUTO);
    check_adopted(true, PLACEMENT_OWN);
}
END_TEST

/* Abandons the nodes from the index @first on. */
static void abandon(struct scene *s, unsigned first)
{
    struct cluster *c = s->c;
    uint64_t lost[STORES_MAX] = {0};
    uint32_t n = 0;

    for (unsigned i = first; i < c->opt.n_store; i++) {
        lost[n++] = cluster_store_of(c, c->stores[i].id);
        store_kill(&c->stores[i]);
    }
    for (unsigned i = 0; i < 300 && fsm_store(state_of(c), lost[0]); i++) {
        cluster_say_abandon(c, (struct wire_u64s){lost, n});
        scene_run(s, 100);
    }
    ck_assert(!fsm_store(state_of(c), lost[0]) && fsm_classes(state_of(c))->paused);
}

/* One class keeps k members and the other does not. Both grow with each node that joins. */
START_TEST(vacancies_filled)
{
    struct scene s = {0};
    struct cluster *c = scene_start(&s, 1, NULL);

    AWAIT(c, cluster_placed);
    command(c, CLASS_ADD, "copied", 1, 2);
    command(c, CLASS_ADD, "coded", 2, 1);
    abandon(&s, 1);
    for (vacancies_wanted = 2; vacancies_wanted > 0;) {
        scene_run(&s, 2000);
        ck_assert(holders_settled(c));
        store_boot(store_new(c));
        vacancies_wanted--;
        AWAIT(c, holders_settled);
    }
}
END_TEST

/* A cluster that stays smaller can get rid of a layout that it can no longer fill. */
START_TEST(vacant_layout_removed)
{
    struct scene s = {.stores = 4};
    struct cluster *c = scene_start(&s, 1, NULL);

    AWAIT(c, cluster_placed);
    command(c, CLASS_ADD, "archive", 3, 1);
    abandon(&s, 3);
    command(c, CLASS_EDIT, "archive", 2, 1);
    command(c, CLASS_RESUME, "", 0, 0);
    AWAIT(c, one_layout);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {tables_adopted, vacancies_filled, vacant_layout_removed};

    return cases_run("class-restore", tests, ARRAY_SIZE(tests));
}
