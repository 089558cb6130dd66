/* SPDX-License-Identifier: Apache-2.0 */
/* Which actor does what. */
#include "sim/workload.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "sim/nemesis.h"

struct workload {
    struct cluster *c;
    struct models m;
    struct shots *shots; /* or NULL */
    struct fight *fight;
    struct lockers *lockers;
    struct scans *scans; /* or NULL */
    struct walks *walks; /* or NULL */
    bool set_up;
    unsigned verifying;
};

int handle_open(struct actor *a, struct handle *h, uint64_t ino, uint32_t flags)
{
    int r;

    h->kills = a->cl->kills;
    r = a_open(a, ino, flags, &h->f);
    h->opened = sim_now(a->c->s);
    return r;
}

void handle_close(struct actor *a, struct handle *h)
{
    a_release(a, h->f, h->kills);
}

int settle_write(struct actor *a, const struct attempt *t, int status)
{
    if (status == -TC_E_NOSPC || !outcome_unknown(a, status, "fsync"))
        return status;
    while (actor_ready(a) && life_same_process(a->c, t->life, a->cl->life) && !inode_may_have_lost(a->cl, t->ino, t->begun)) {
        struct handle h;

        if (a->cl->outage.causes) {
            actor_sleep(a, 10 * NS_PER_MS);
            continue;
        }
        status = handle_open(a, &h, t->ino, TC_OPEN_READ);
        if (status == 0) {
            status = h.kills == a->cl->kills ? a_fsync(a, h.f) : ACTOR_KILLED;
            handle_close(a, &h);
        }
        if (inode_may_have_lost(a->cl, t->ino, t->begun))
            break;
        if (status == 0)
            return 0;
        if (!outcome_unknown(a, status, "a repeated fsync"))
            cluster_fail(a->c, "%s of inode %" PRIu64 " on client %u: %s", a->doing, t->ino, a->cl->index, tc_error_name(status));
    }
    return ACTOR_KILLED;
}

int settle_names(struct actor *a, const struct attempt *t, uint64_t dir, int status)
{
    if (status == -TC_E_NOSPC || !outcome_unknown(a, status, "fsync"))
        return status;
    return attempt_await_outcome(a, t, dir) && !attempt_may_be_lost(t) ? 0 : ACTOR_KILLED;
}

struct workload *workload_new(struct cluster *c)
{
    struct workload *w = tc_calloc(1, sizeof *w);
    char name[16];

    w->c = c;
    for (unsigned i = 0; (c->opt.work & WORK_SHARED) && i < SHARED_FILES; i++) {
        snprintf(name, sizeof name, "shared%u", i);
        w->m.shared[i] = shared_new(c, name, i == 1 ? CHUNK_SIZE - 16 * CELL : 0, 48);
    }
    for (unsigned i = 0; (c->opt.work & WORK_TURNS) && i < TURN_FILES; i++) {
        snprintf(name, sizeof name, "turns%u", i);
        w->m.turns[i] = turns_new(c, name, i == 1 ? CHUNK_SIZE - 64 * 1024 : 0);
    }
    for (unsigned i = 0; (c->opt.work & WORK_NAMES) && i < NAME_TREES; i++) {
        snprintf(name, sizeof name, "names%u", i);
        w->m.names[i] = names_new(c, name);
    }
    w->shots = c->opt.snapshots ? shots_new(c, &w->m) : NULL;
    w->m.trees = c->opt.trash || c->opt.snapshots ? trees_new(c) : NULL;
    w->fight = fight_new(c);
    w->lockers = lockers_new(c);
    return w;
}

void ask_for_cut(struct actor *a, uint64_t odds)
{
    if (!(a->c->opt.faults & FAULT_CUT) || sim_below(&a->rng, odds))
        return;
    a->cl->wants_cut = true;
    actor_sleep(a, 55 * NS_PER_MS); /* until after the next tick */
    a->cl->wants_cut = false;
}

void models_free(struct models *m)
{
    for (unsigned i = 0; i < SHARED_FILES; i++)
        shared_free(m->shared[i]);
    for (unsigned i = 0; i < TURN_FILES; i++)
        turns_free(m->turns[i]);
    for (unsigned i = 0; i < NAME_TREES; i++)
        names_free(m->names[i]);
    trees_free(m->trees);
}

void models_verify(struct actor *a, struct models *m)
{
    struct cluster *c = a->c;
    uint64_t kills = a->cl->kills;

    for (unsigned i = 0; i < SHARED_FILES && !c->failed && a->cl->ready && a->cl->kills == kills; i++)
        if (m->shared[i])
            shared_verify(a, m->shared[i]);
    for (unsigned i = 0; i < TURN_FILES && !c->failed && a->cl->ready && a->cl->kills == kills; i++)
        if (m->turns[i])
            turns_verify(a, m->turns[i]);
    for (unsigned i = 0; i < NAME_TREES && !c->failed && a->cl->ready && a->cl->kills == kills; i++)
        if (m->names[i])
            names_verify(a, m->names[i]);
    if (m->trees && !c->failed && a->cl->ready && a->cl->kills == kills)
        trees_verify(a, m->trees);
}

void workload_free(struct workload *w)
{
    if (!w)
        return;
    shots_free(w->shots);
    models_free(&w->m);
    fight_free(w->fight);
    lockers_free(w->lockers);
    free(w->scans);
    free(w->walks);
    free(w);
}

static void setup_main(struct actor *a)
{
    struct workload *w = a->arg;
    uint64_t root;

    if (!actor_ready(a))
        return;
    root = tc_client_root(a->cl->tc);
    if (w->c->opt.work & WORK_SHARED)
        for (unsigned i = 0; i < SHARED_FILES && !w->c->failed; i++)
            shared_setup(a, w->m.shared[i], root);
    if (w->c->opt.work & WORK_TURNS)
        for (unsigned i = 0; i < TURN_FILES && !w->c->failed; i++)
            turns_setup(a, w->m.turns[i], root);
    if (w->c->opt.work & WORK_NAMES)
        for (unsigned i = 0; i < NAME_TREES && !w->c->failed; i++)
            names_setup(a, w->m.names[i], root);
    if ((w->c->opt.work & WORK_FIGHT) && !w->c->failed)
        fight_setup(a, w->fight, root);
    if ((w->c->opt.work & WORK_LOCKS) && !w->c->failed)
        lockers_setup(a, w->lockers, root);
    if ((w->c->opt.work & WORK_SCANS) && !w->c->failed)
        w->scans = scans_setup(a, root);
    if (w->m.trees && !w->c->failed)
        trees_setup(a, w->m.trees, root);
    if (a_sync(a) && !w->c->failed)
        cluster_fail(w->c, "set-up: what was made cannot be synced");
    if (w->shots)
        shots_setup(w->shots, root);
    w->set_up = true;
}

bool workload_ended(struct cluster *c)
{
    for (unsigned i = 0; i < c->n_actors; i++)
        if (!c->actors[i]->done)
            return false;
    return true;
}

void workload_say_who_waits(struct cluster *c, const char *phase)
{
    for (unsigned i = 0; i < c->n_actors; i++)
        if (!c->actors[i]->done)
            cluster_fail(c, "%s: actor %u of client %u does not end: %s since %.3f s", phase, i, c->actors[i]->cl->index,
                         c->actors[i]->doing, (double)c->actors[i]->since / 1e9);
}

bool workload_setup(struct workload *w)
{
    actor_new(&w->c->clients[0], setup_main, w);
    if (!cluster_run(w->c, sim_now(w->c->s) + 60 * NS_PER_S, workload_ended))
        workload_say_who_waits(w->c, "set-up");
    return !w->c->failed;
}

unsigned workload_files(struct workload *w, uint64_t ret_inos[SHARED_FILES + TURN_FILES])
{
    unsigned n = 0;

    for (unsigned i = 0; (w->c->opt.work & WORK_SHARED) && i < SHARED_FILES; i++)
        ret_inos[n++] = shared_ino(w->m.shared[i]);
    for (unsigned i = 0; (w->c->opt.work & WORK_TURNS) && i < TURN_FILES; i++)
        ret_inos[n++] = turns_ino(w->m.turns[i]);
    return n;
}

static void work_main(struct actor *a)
{
    struct workload *w = a->arg;
    uint32_t work = w->c->opt.work;

    while (!w->c->failed && !w->c->stopping && actor_ready(a)) {
        uint32_t kind = MIN(1u << sim_below(&a->rng, work & WORK_LOCKS ? 6 : 4), WORK_LOCKS);

        if (!(kind & work))
            continue;
        a->doing = "thinking";
        actor_sleep(a, sim_latency(&a->rng, (w->c->opt.relaxed ? 50 : 5) * NS_PER_MS));
        if (w->c->stopping)
            break;
        if (kind == WORK_SHARED)
            shared_turn(a, w->m.shared[sim_below(&a->rng, SHARED_FILES)]);
        else if (kind == WORK_TURNS)
            turns_turn(a, w->m.turns[sim_below(&a->rng, TURN_FILES)]);
        else if (kind == WORK_NAMES)
            names_turn(a, w->m.names[sim_below(&a->rng, NAME_TREES)]);
        else if (kind == WORK_FIGHT)
            fight_turn(a, w->fight);
        else
            lockers_turn(a, w->lockers);
    }
}

/* More seldom than the rest. */
static void past_main(struct actor *a)
{
    struct workload *w = a->arg;

    while (!w->c->failed && !w->c->stopping && actor_ready(a)) {
        a->doing = "thinking";
        actor_sleep(a, sim_below(&a->rng, 800) * NS_PER_MS);
        if (w->shots && !w->c->stopping && a->cl->ready)
            shots_turn(a, w->shots);
        if (w->m.trees && !w->c->stopping && a->cl->ready)
            trees_turn(a, w->m.trees);
    }
}

static void scans_main(struct actor *a)
{
    struct workload *w = a->arg;

    while (!w->c->failed && !w->c->stopping && actor_ready(a))
        scans_turn(a, w->scans, a->index % 2);
}

void workload_lead_in(struct workload *w)
{
    if (!(w->c->opt.work & WORK_WALKS))
        return;
    w->walks = walks_start(w->c);
    cluster_run_until(w->c, sim_now(w->c->s) + 5 * NS_PER_S);
}

void workload_start(struct workload *w)
{
    for (unsigned i = 0; w->scans && i < 2 * w->c->opt.n_client; i++)
        actor_new(&w->c->clients[i / 2], scans_main, w);
    for (unsigned i = 0; (w->c->opt.work & WORK_ALL) && i < w->c->opt.n_client; i++)
        for (unsigned k = 0; k < w->c->opt.n_actor; k++)
            actor_new(&w->c->clients[i], work_main, w);
    for (unsigned i = 0; w->m.trees && i < w->c->opt.n_client; i++) /* last: the others draw what they do without */
        actor_new(&w->c->clients[i], past_main, w);
}

static void verify_main(struct actor *a)
{
    struct workload *w = a->arg;
    uint32_t work = w->c->opt.work;

    if (!actor_ready(a))
        return;
    models_verify(a, &w->m);
    if ((work & WORK_FIGHT) && !w->c->failed)
        fight_verify(a, w->fight);
    if ((work & WORK_LOCKS) && !w->c->failed)
        lockers_verify(a, w->lockers);
    if (w->scans && !w->c->failed)
        scans_verify(a, w->scans);
    if (w->walks && !w->c->failed)
        walks_verify(a, w->walks);
    if (w->shots && !w->c->failed)
        shots_verify(a, w->shots);
}

static bool all_clients_run(struct cluster *c)
{
    for (unsigned i = 0; i < c->opt.n_client; i++) {
        if (!c->clients[i].tc)
            return false;
    }
    return true;
}

bool workload_verify(struct workload *w)
{
    if (!all_clients_run(w->c)) /* one that ended last comes back by itself: else it would verify nothing */
        (void)cluster_run(w->c, sim_now(w->c->s) + w->c->opt.settle_ns, all_clients_run);
    for (unsigned i = 0; i < w->c->opt.n_client && !w->c->failed; i++) {
        actor_new(&w->c->clients[i], verify_main, w);
        if (!cluster_run(w->c, sim_now(w->c->s) + w->c->opt.settle_ns, workload_ended))
            workload_say_who_waits(w->c, "verification");
    }
    if (w->c->opt.work & WORK_SHARED)
        for (unsigned i = 0; i < SHARED_FILES && !w->c->failed; i++)
            shared_judge(w->m.shared[i]);
    if ((w->c->opt.work & WORK_LOCKS) && !w->c->failed)
        lockers_judge(w->lockers);
    return !w->c->failed;
}
