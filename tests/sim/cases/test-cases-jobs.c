/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for the leader's jobs (meta/jobs/job.h). A writer dies, so that the leader has to recover the file's size and to reconcile
 * it, while it also takes backups. The leader's term is ended at each wait of those jobs in turn, and its successor must finish the work.
 */
#include <string.h>
#include <sys/stat.h>

#include "meta/fsm/fsm.h"
#include "sim/scene.h"

enum { WRITER, READER };
enum ending { CRASH, PARTITION };

/* The file could have more chunks than there are groups, so its reconciliation begins with a seek. */
#define SIZE ((uint64_t)20 * CHUNK_SIZE + LEN)

struct play {
    struct scene s;
    unsigned steps_left;
    struct sim_node *victim; /* the leader at the chosen step */
};

static void write_sparse(struct actor *a)
{
    struct scene *s = a->arg;
    uint8_t data[LEN];
    struct tc_file *f;

    memset(data, 'a', sizeof data);
    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "f", S_IFREG | 0644, false), 0);
    s->ino = a->ino;
    ck_assert_int_eq(a_open(a, s->ino, TC_OPEN_READ | TC_OPEN_WRITE, &f), 0);
    ck_assert_int_eq(a_write(a, f, data, sizeof data, SIZE - LEN, false), 0);
    ck_assert_int_eq(a_fsync(a, f), 0);
    s->written = true;
    actor_sleep(a, 60 * NS_PER_S);
}

static void read_end(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *f;

    while (!s->ended && actor_ready(a)) { /* A call fails if the session is replaced. */
        s->ended = a_open(a, s->ino, TC_OPEN_READ, &f) == 0 && a_read(a, f, SIZE - LEN, (size_t)2 * LEN) == 0;
        ck_assert(!s->ended || (a->len == LEN && a->data[0] == 'a'));
    }
}

/* A step is a reply to the recovery. The term ends while the chosen one is on its way. */
static uint64_t count_step(void *arg, struct sim_node *from TC_UNUSED, struct sim_node *to, struct buf *head)
{
    struct play *p = arg;
    struct wire_header h;

    if (p->victim || !wire_peek_header(slice_of(head->data, head->len), &h))
        return 0;
    if ((h.type == MSG_SIZE_QUERY || h.type == MSG_CHUNK_SEEK || h.type == MSG_RECONCILE) && h.kind == WIRE_REPLY && p->steps_left-- == 0)
        p->victim = to;
    return 0;
}

static bool is_recovered(struct scene *s)
{
    struct member *leader = cluster_leader(s->c);
    struct wire_arena arena = {0};
    struct attr attr;
    bool clean = leader && fsm_getattr(meta_server_fsm(leader->server), 0, s->ino, &arena, &attr) == 0 && attr.data_state < DATA_UNCLEAN;

    ck_assert(!clean || attr.size == SIZE);
    wire_arena_fini(&arena);
    return clean && s->ended;
}

static void end_term(struct play *p, enum ending how)
{
    struct cluster *c = p->s.c;

    for (struct member *m = c->members; m < c->members + c->opt.n_meta; m++) {
        if (how == CRASH && m->node == p->victim)
            member_kill(m);
        if (how == PARTITION && m->node != p->victim) {
            sim_net_cut(c->s, p->victim, m->node, true);
            sim_net_cut(c->s, m->node, p->victim, true);
        }
    }
}

/* Returns false if the recovery had fewer than @step steps. */
static bool recover(unsigned step, enum ending how)
{
    struct play p = {.s.backup_ms = 1000, .steps_left = step};
    struct cluster *c = scene_start(&p.s, 2, NULL);
    uint64_t until;

    ck_assert_ptr_nonnull(c);
    actor_new(&c->clients[WRITER], write_sparse, &p.s);
    ck_assert(scene_wait(&p.s, &p.s.written, 10000));
    client_kill(&c->clients[WRITER]);
    sim_net_set_late(c->s, count_step, &p);
    actor_new(&c->clients[READER], read_end, &p.s);
    until = sim_now(c->s) + 30 * NS_PER_S;
    while (!p.victim && !(p.s.ended && is_recovered(&p.s)) && !c->failed && sim_now(c->s) < until)
        (void)sim_step(c->s);
    if (p.victim)
        end_term(&p, how);
    while (!is_recovered(&p.s) && !c->failed && sim_now(c->s) < until)
        scene_run(&p.s, 200);
    ck_assert_msg(is_recovered(&p.s) && !c->failed, "step %u: %s", step, c->why);
    cluster_free(c);
    return p.victim != NULL;
}

static void end_at_every_step(enum ending how)
{
    unsigned step = 0;

    while (recover(step, how))
        step++;
    ck_assert_uint_ge(step, 7); /* three sizes, three seeks and a reconciliation */
}

START_TEST(crash_at_every_step)
{
    end_at_every_step(CRASH);
}
END_TEST

START_TEST(deposed_at_every_step)
{
    end_at_every_step(PARTITION);
}
END_TEST

static void write_to_all_groups(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(make_file(a, LEN), 0);
    for (uint64_t chunk = 1; chunk < 300; chunk++)
        ck_assert_int_eq(a_write(a, s->f, "b", 1, chunk * CHUNK_SIZE, false), 0);
    ck_assert_int_eq(a_fsync(a, s->f), 0);
    s->written = true;
}

/* A node that copies many groups must not queue so many questions at the leader that its requests for the map wait behind them. */
START_TEST(a_new_node_asks_few_questions_at_once)
{
    enum { COUNTED = 1000 };
    struct scene s = {.pgs = 64};
    struct store *added;

    ck_assert(scene_start(&s, 1, NULL));
    actor_new(&s.c->clients[0], write_to_all_groups, &s);
    ck_assert(scene_wait(&s, &s.written, 10000));
    added = store_new(s.c);
    s.holds[0] = (struct hold){MSG_INO_CHECK, WIRE_REPLY, added->node, 500 * NS_PER_MS, COUNTED};
    store_boot(added);
    for (unsigned n = 0; n < 3000 && s.holds[0].times == COUNTED; n++)
        scene_run(&s, 10);
    scene_run(&s, 400);
    ck_assert_uint_eq(COUNTED - s.holds[0].times, 4);
    scene_run(&s, 15000);
    ck_assert_uint_gt(COUNTED - s.holds[0].times, 40);
    ck_assert(cluster_placed(s.c));
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {crash_at_every_step, deposed_at_every_step, a_new_node_asks_few_questions_at_once};

    return cases_run("jobs", tests, ARRAY_SIZE(tests));
}
