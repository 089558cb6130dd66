/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulator's workload for recursive changes (PROTOCOL 11.16). An actor creates a tree, waits until its delegations have expired, and
 * then does what chmod -R and rm -r do. From a random step on, the other clients look up its entries.
 *
 * Each entry only moves forward through the states below. A lookup must show at least the state that was acknowledged before it began,
 * or the state that is known to be durable while the changing client has an outage. Nobody contradicts a walk, so the change must be there
 * afterwards, unless PROTOCOL 11.9 allows its loss anyway. A tree is abandoned at the first error, and looked at again at the end.
 */
#include <stdio.h>
#include <sys/stat.h>

#include "sim/nemesis.h"
#include "sim/workload.h"

enum { FANOUT = 3, DIRS = 13, ENTRIES = DIRS * FANOUT + 1, WALKS_MAX = 64, MODE_CREATED = 0755, MODE_CHANGED = 0700 };
enum state { CREATED, CHANGED, DELETED };

/* Entry 0 is the top, and the entries of directory n begin at n * FANOUT + 1. */
struct entry {
    uint64_t parent, ino;
    char name[16];
    enum state begun, acknowledged, durable;
    struct attempt change; /* the last one that was acknowledged */
};

struct walk {
    struct entry entries[ENTRIES];
    struct client *owner;
    uint64_t kills;
    uint32_t life;
    uint64_t steps, unwatched_steps;
    bool preorder;
};

struct walks {
    struct walk all[WALKS_MAX];
    unsigned n;
};

/* Returns whether the call has succeeded, and fails the run if no fault explains its error. */
static bool succeeded(struct actor *a, int r, const char *what)
{
    if (r != 0 && !outcome_unknown(a, r, what))
        cluster_fail(a->c, "%s in a walk: %s", what, tc_error_name(r));
    return r == 0;
}

static bool continues(const struct actor *a, const struct walk *w)
{
    return a->cl->kills == w->kills && a->cl->life == w->life && a->cl->ready && !a->c->failed;
}

/* A change is only late while its client has an outage. */
static bool may_be_missing(const struct walk *w, const struct attempt *change, uint64_t since)
{
    const struct exposure x = attempt_exposure(change);

    return (w->owner->c->opt.behind && (x.causes & ~(unsigned)OUTAGE_FULL) && x.ended >= since) || attempt_may_be_lost(change);
}

/* The caller is another client than the owner, or the owner has synced, so whatever it sees is durable. */
static void entry_check(struct actor *a, const struct walk *w, struct entry *e)
{
    enum state acknowledged = e->acknowledged, durable = e->durable, seen = DELETED;
    const struct attempt change = e->change;
    int r = a_lookup(a, e->parent, e->name);

    if (r != -TC_E_NOENT && r != -TC_E_STALE) {
        if (!succeeded(a, r, "lookup"))
            return;
        seen = (a->mode & 0777) == MODE_CHANGED ? CHANGED : CREATED;
    }
    if (seen > e->begun || seen < durable || (seen < acknowledged && !may_be_missing(w, &change, a->since)))
        cluster_fail(a->c, "client %u sees %s in state %u (begun %u, acknowledged %u, durable %u)", a->cl->index, e->name, seen, e->begun,
                     acknowledged, durable);
    e->durable = MAX(e->durable, seen);
}

static bool entry_advance(struct actor *a, struct walk *w, unsigned n, enum state to)
{
    struct entry *e = &w->entries[n];
    struct attempt change;

    actor_sleep(a, sim_below(&a->rng, 2 * NS_PER_MS));
    ask_for_cut(a, UINT64_C(2) * ENTRIES);
    if (!continues(a, w))
        return false;
    w->steps++;
    e->begun = to;
    change = attempt_begin(a);
    if (!succeeded(a, to == CHANGED ? a_chmod(a, e->ino, MODE_CHANGED) : a_unlink(a, e->parent, e->name, n < DIRS), "change"))
        return false;
    attempt_acknowledged(a, &change);
    e->change = change;
    e->acknowledged = to;
    return true;
}

static bool tree_advance(struct actor *a, struct walk *w, unsigned n, enum state to)
{
    bool first = w->preorder && to == CHANGED, ok = !first || entry_advance(a, w, n, to);

    if (ok && n < DIRS && continues(a, w)) {
        tc_dir_open(a->cl->tc, w->entries[n].ino);
        ok = succeeded(a, a_list(a, w->entries[n].ino), "listing");
        for (unsigned k = 1; ok && k <= FANOUT; k++)
            ok = tree_advance(a, w, n * FANOUT + k, to);
        if (a->cl->tc && a->cl->kills == w->kills)
            tc_dir_close(a->cl->tc, w->entries[n].ino);
    }
    return ok && (first || entry_advance(a, w, n, to));
}

/* The fsync of each directory reports whether one of its creates was lost. */
static bool tree_create(struct actor *a, struct walk *w, unsigned number)
{
    for (unsigned n = 0; n < ENTRIES; n++) {
        struct entry *e = &w->entries[n];

        e->parent = n ? w->entries[(n - 1) / FANOUT].ino : tc_client_root(a->cl->tc);
        snprintf(e->name, sizeof e->name, "walk%u.%u", number % WALKS_MAX, n);
        if (!succeeded(a, a_make(a, e->parent, e->name, (n < DIRS ? S_IFDIR : S_IFREG) | MODE_CREATED, true), "create"))
            return false;
        e->ino = a->ino;
        if ((n % FANOUT == 0 && !succeeded(a, a_fsync_dir(a, e->parent), "fsync")) || !continues(a, w))
            return false;
    }
    return true;
}

/* Returns false if the run ends meanwhile. The tree is durable, so a client that has restarted can continue with it. */
static bool pause_for(struct actor *a, struct walk *w, uint64_t ms)
{
    actor_sleep(a, ms * NS_PER_MS);
    if (a->c->stopping || !actor_ready(a))
        return false;
    for (unsigned n = 0; n < ENTRIES; n++)
        w->entries[n].acknowledged = w->entries[n].durable;
    w->kills = a->cl->kills;
    w->life = a->cl->life;
    return true;
}

/* Whatever has happened to a surviving client, all its changes are durable unless one of its fsyncs has failed. */
static bool tree_change(struct actor *a, struct walk *w, enum state to)
{
    const uint64_t sync_errors = a->cl->sync_errors;
    const bool complete = tree_advance(a, w, 0, to);

    if (a->cl->kills != w->kills || !succeeded(a, a_sync(a), "sync"))
        return false;
    for (unsigned n = 0; n < ENTRIES && a->cl->sync_errors == sync_errors; n++)
        w->entries[n].durable = MAX(w->entries[n].durable, w->entries[n].acknowledged);
    for (unsigned n = 0; n < ENTRIES && complete && continues(a, w); n++)
        entry_check(a, w, &w->entries[n]);
    return complete && continues(a, w);
}

static void walker_main(struct actor *a)
{
    struct walks *ws = a->arg;

    while (!a->c->failed && !a->c->stopping && actor_ready(a) && ws->n < WALKS_MAX) {
        struct walk *w = &ws->all[ws->n++];

        *w = (struct walk){.owner = a->cl, .kills = a->cl->kills, .life = a->cl->life, .preorder = sim_below(&a->rng, 2)};
        w->unwatched_steps = sim_below(&a->rng, UINT64_C(2) * ENTRIES);
        if (tree_create(a, w, ws->n) && pause_for(a, w, 5000 + sim_below(&a->rng, 3000)) && tree_change(a, w, CHANGED) &&
            pause_for(a, w, sim_below(&a->rng, 2500)))
            (void)tree_change(a, w, DELETED);
        actor_sleep(a, 100 * NS_PER_MS);
    }
}

/* It looks into a tree whenever that has changed. */
static void watcher_main(struct actor *a)
{
    uint64_t seen_steps[WALKS_MAX] = {0};
    struct walks *ws = a->arg;

    while (!a->c->failed && !a->c->stopping && actor_ready(a)) {
        for (unsigned k = 0; k < ws->n && a->cl->ready; k++) {
            struct walk *w = &ws->all[k];

            if (w->owner == a->cl || w->steps <= MAX(w->unwatched_steps, seen_steps[k]))
                continue;
            seen_steps[k] = w->steps;
            entry_check(a, w, &w->entries[sim_below(&a->rng, ENTRIES)]);
        }
        actor_sleep(a, sim_below(&a->rng, 10 * NS_PER_MS));
    }
}

void walks_verify(struct actor *a, struct walks *ws)
{
    for (struct walk *w = ws->all; w < ws->all + ws->n; w++) {
        for (struct entry *e = w->entries; e < w->entries + ENTRIES && !a->c->failed; e++) {
            if (e->acknowledged != CREATED && attempt_exposure(&e->change).ended)
                entry_check(a, w, e);
        }
    }
}

struct walks *walks_start(struct cluster *c)
{
    struct walks *ws = tc_calloc(1, sizeof *ws);

    for (unsigned i = 0; i < c->opt.n_client; i++) {
        actor_new(&c->clients[i], watcher_main, ws);
        for (unsigned k = 0; k < c->opt.n_actor; k++)
            actor_new(&c->clients[i], walker_main, ws);
    }
    return ws;
}
