/* SPDX-License-Identifier: Apache-2.0 */
/* Implements stripe_faults.h. It goes by the leader's map, and allows no loss while there is no leader. */
#include "sim/faults/stripe_faults.h"

#include "meta/fsm/fsm.h"
#include "sim/checks/stripe_oracle.h"
#include "storage/chunks/fragment_rows.h"

/* A position counts as lost from a fault until all its members have the fragment again. A copy on a former holder does not help readers. */
static bool survives(const struct known_stripe *st, struct store *s, const struct store *doomed)
{
    struct cluster *c = s->c;
    const struct member *leader = cluster_leader(c);
    const struct map_pg *g = leader ? groups_find(fsm_groups(meta_server_fsm(leader->server)), st->key.group) : NULL;
    uint32_t lost = doomed && doomed != s ? 2 : 1;

    if (!g || !st->header.k)
        return leader != NULL;
    for (uint32_t i = 0; i < st->header.k + st->header.m; i++) {
        const uint32_t p = st->header.positions[i];
        const bool counted = !g->n_next && g->voters[p] == c->stripes->nodes[s - c->stores].store;

        lost += !counted && (st->struck_at[p] || (st->protected && !g->n_next)) && !stripe_is_held(c, st, g, p);
    }
    return lost <= st->header.m;
}

/* The oracle could not attribute the corruption of a file that has no row yet. */
static bool has_row(const struct known_stripe *st, const struct store *s, const char *path)
{
    for (const struct known_fragment *f = st ? st->fragments : NULL; f; f = f->next) {
        if (&s->c->stores[f->seen.node - 1] == s && strcmp(f->seen.path, path) == 0)
            return true;
    }
    return false;
}

bool stripes_can_lose(struct store *s, const char *path, const struct store *doomed)
{
    const struct known_stripe *st;
    struct fragment_key key;
    uint64_t file;

    if (path && !fragment_file_name_parse(strrchr(path, '/') + 1, &key, &file))
        return true;
    stripe_oracle_update(s->c);
    if (path) {
        st = stripe_find(s->c->stripes, key);
        return has_row(st, s, path) && survives(st, s, doomed);
    }
    for (st = s->c->stripes->stripes; st; st = st->hh.next) {
        if (st->fragments && !survives(st, s, doomed))
            return false;
    }
    return true;
}

void stripes_strike(struct cluster *c, struct sim_rng *rng, const struct store *doomed)
{
    struct seen_fragment victim = {0};
    struct sim_disk *disk;
    uint64_t seen = 0;

    for (const struct known_stripe *st = c->stripes->stripes; st; st = st->hh.next) {
        for (const struct known_fragment *f = st->fragments; f; f = f->next) {
            if (f->seen.intact && sim_below(rng, ++seen) == 0)
                victim = f->seen;
        }
    }
    if (!seen || !stripes_can_lose(&c->stores[victim.node - 1], victim.path, doomed))
        return;
    disk = sim_node_disk(c->stores[victim.node - 1].node);
    if (sim_below(rng, 2))
        (void)sim_disk_flip(disk, victim.path, sim_below(rng, BLOCK_SIZE), 1);
    else if (sim_below(rng, 2))
        (void)sim_disk_chop(disk, victim.path, sim_below(rng, BLOCK_SIZE));
    else if (stripe_oracle_corrupt_row(c, &victim, false))
        cluster_log(c, "s%u: the row of a fragment is garbled: %s", victim.node, victim.path);
}
