/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulator's snapshot workload. It creates, reads and deletes snapshots of the workloads' root directory while other actors work. Each
 * snapshot gets its own copy of the other workloads' models, which says what it must contain:
 *
 * - For shared files, the snapshot counts as a read of all cells at one moment during its creation, and is checked like any other read.
 * - For files with one writer at a time, directory entries and trees, some are paused during the creation, and the snapshot must have what
 *   their models had then.
 *
 * A snapshot must show the same content whenever it is read again, after any faults. Its inodes have their own numbers (ino_in_view()).
 * Some snapshots are locked, and deleting those must fail until the lock has expired or was removed.
 */
#include <stdio.h>

#include "client/inodes/inodes.h"
#include "common/wire/schema.h"
#include "sim/workload.h"

enum { SHOTS_MAX = 4 };

struct shot {
    struct view view;
    struct models m; /* A model is NULL if that part of the snapshot is unknown. */
    bool may_be_locked;
    uint64_t locked_until; /* in simulated time: it is certainly locked until then */
};

struct shots {
    struct cluster *c;
    struct models *m; /* the models of the live tree */
    uint64_t root;
    struct shot shots[SHOTS_MAX];
    unsigned n, names;
    bool busy;
};

struct shots *shots_new(struct cluster *c, struct models *m)
{
    struct shots *s = tc_calloc(1, sizeof *s);

    s->c = c;
    s->m = m;
    return s;
}

static void shot_forget(struct shots *s, unsigned i)
{
    models_free(&s->shots[i].m);
    s->shots[i] = s->shots[--s->n];
}

void shots_free(struct shots *s)
{
    while (s && s->n)
        shot_forget(s, s->n - 1);
    free(s);
}

void shots_setup(struct shots *s, uint64_t root)
{
    s->root = root;
}

uint64_t ino_in_view(const struct view *v, uint64_t ino)
{
    uint64_t low = (UINT64_C(1) << INO_VIEW_SLOT) - 1;

    return (v->root & ~low) | (ino & low);
}

/* ---- made ------------------------------------------------------------------------------------------ */

/* The models that are paused until let_go(). Each is paused for half of the snapshots, provided that it becomes idle in time. */
struct held {
    bool turns[TURN_FILES], names[NAME_TREES];
};

static void hold(struct actor *a, const struct models *m, struct held *h)
{
    for (unsigned i = 0; i < TURN_FILES; i++)
        for (unsigned ms = m->turns[i] && sim_below(&a->rng, 2) ? 200 : 0; ms && !(h->turns[i] = turns_hold(m->turns[i])); ms--)
            actor_sleep(a, NS_PER_MS);
    trees_hold(m->trees);
    for (unsigned i = 0; i < NAME_TREES; i++)
        for (unsigned ms = m->names[i] && sim_below(&a->rng, 2) ? 200 : 0; ms && !(h->names[i] = names_hold(m->names[i])); ms--)
            actor_sleep(a, NS_PER_MS);
}

static void let_go(const struct models *m, const struct held *h)
{
    trees_let_go(m->trees);
    for (unsigned i = 0; i < TURN_FILES && m->turns[i]; i++) {
        turns_record(m->turns[i], false);
        if (h->turns[i])
            turns_let_go(m->turns[i]);
    }
    for (unsigned i = 0; i < NAME_TREES; i++)
        if (h->names[i])
            names_let_go(m->names[i]);
}

static void shot_add(struct shots *s, const struct view *v, const struct held *h)
{
    struct shot *shot = &s->shots[s->n++];

    *shot = (struct shot){.view = *v};
    for (unsigned i = 0; i < SHARED_FILES; i++)
        shot->m.shared[i] = s->m->shared[i] ? shared_view(s->m->shared[i], v) : NULL;
    for (unsigned i = 0; i < TURN_FILES; i++)
        shot->m.turns[i] = s->m->turns[i] ? turns_view(s->m->turns[i], v, h->turns[i]) : NULL;
    for (unsigned i = 0; i < NAME_TREES; i++)
        shot->m.names[i] = h->names[i] ? names_view(s->m->names[i], v) : NULL;
    shot->m.trees = trees_view(s->m->trees, v);
}

/* A snapshot may be refused because a client did not return its write lease, or because the disks are full. */
static bool refused(struct cluster *c, int r)
{
    return r == -TC_E_BUSY || (r == -TC_E_NOSPC && c->disks_were_full);
}

/* Only half of the period is certain, because the lock horizon and the servers' clocks may run fast. */
static void lock(struct actor *a, const struct shots *s, struct shot *shot)
{
    const uint64_t keep_s = sim_below(&a->rng, 2) ? 2 : 3600, begun = sim_now(a->c->s);
    int r = a_snapshot_lock(a, s->root, shot->view.name, keep_s);

    shot->may_be_locked = true;
    if (r == 0)
        shot->locked_until = begun + keep_s * NS_PER_S / 2;
    else if (!outcome_unknown(a, r, "locking of a snapshot"))
        cluster_fail(a->c, "locking of snapshot %s: %s", shot->view.name, tc_error_name(r));
}

static void make(struct actor *a, struct shots *s)
{
    struct view v = {.begun = 0};
    struct held h = {0};
    int r;

    snprintf(v.name, sizeof v.name, "s%u", s->names++);
    hold(a, s->m, &h);
    for (unsigned i = 0; i < TURN_FILES && s->m->turns[i]; i++)
        turns_record(s->m->turns[i], !h.turns[i]);
    v.begun = sim_now(a->c->s);
    r = a_snapshot(a, s->root, v.name);
    v.root = a->ino;
    v.made = sim_now(a->c->s);
    if (r == 0) {
        v.life = life_of_nobody(a->c);
        shot_add(s, &v, &h);
    } else if (!refused(a->c, r) && !outcome_unknown(a, r, "snapshot")) {
        cluster_fail(a->c, "snapshot %s: %s", v.name, tc_error_name(r));
    }
    let_go(s->m, &h);
    /* A new cluster stays at a low feature level if one of its servers fails at once (PROTOCOL 1.9). */
    if (r == 0 && !a->c->opt.level && a->cl->tc && a->cl->tc->link.level >= LEVEL_BOUNDED && sim_below(&a->rng, 2))
        lock(a, s, &s->shots[s->n - 1]);
    if (r == 0)
        models_verify(a, &s->shots[s->n - 1].m);
}

static void end(struct actor *a, struct shots *s, unsigned i)
{
    struct shot *shot = &s->shots[i];
    const char *name = shot->view.name;
    int r = a_snapshot_remove(a, s->root, name);

    if (r == 0 && sim_now(a->c->s) < shot->locked_until)
        cluster_fail(a->c, "snapshot %s was deleted although it is locked", name);
    if (r == -TC_E_PERM && shot->may_be_locked) { /* It stays in the list, so its content is still verified. */
        r = a_snapshot_lock(a, s->root, name, 0);
        shot->may_be_locked = r != 0 || !shot->locked_until; /* An unanswered lock may still arrive. */
        shot->locked_until = 0;
        if (r && !outcome_unknown(a, r, "unlocking of a snapshot"))
            cluster_fail(a->c, "unlocking of snapshot %s: %s", name, tc_error_name(r));
        return;
    }
    if (r && !outcome_unknown(a, r, "removal of a snapshot"))
        cluster_fail(a->c, "removal of snapshot %s: %s", name, tc_error_name(r));
    shot_forget(s, i);
}

void shots_turn(struct actor *a, struct shots *s)
{
    uint64_t what = sim_below(&a->rng, 5);

    if (s->busy)
        return;
    s->busy = true;
    if (s->n == 0 || (what < 2 && s->n < SHOTS_MAX))
        make(a, s);
    else if (what < 3)
        end(a, s, (unsigned)sim_below(&a->rng, s->n));
    else
        models_verify(a, &s->shots[sim_below(&a->rng, s->n)].m);
    s->busy = false;
}

void shots_verify(struct actor *a, struct shots *s)
{
    for (unsigned i = 0; i < s->n; i++)
        models_verify(a, &s->shots[i].m);
}
