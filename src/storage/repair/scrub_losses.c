/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks whether an administrator has acknowledged all the lost chunks and unreadable spans that this node knows of (PROTOCOL 4.18). That
 * affects only the status: the node goes on trying to repair them.
 */
#include "storage/repair/scrub_int.h"
#include "storage/stripes/stripes.h"

#define FETCH_NS (5 * NS_PER_S)
#define STAMP_UNHEARD UINT64_MAX   /* in `outdated`: whichever list the leader names in its next reply */
#define RECHECK_NS (600 * NS_PER_S) /* A span may have become unreadable just as another was deleted, so that their number is equal. */

static int fetch(struct fiber *f, struct scrub *c)
{
    struct loss_list got;
    int r = leader_request(f, c->s, MSG_LOSSES, &(struct empty_msg){0}, env_now(f->env) + FETCH_NS, &got);

    if (r < 0 || !loss_list_is_valid(&got))
        return -TC_E_AGAIN;
    free(c->losses.list.ranges.items);
    c->losses.list = (struct loss_list){.ranges = {tc_calloc(got.ranges.n + 1, sizeof(struct loss_range)), got.ranges.n},
                                        .stamp = got.stamp};
    for (uint32_t i = 0; i < got.ranges.n; i++)
        c->losses.list.ranges.items[i] = got.ranges.items[i];
    return 0;
}

/* Whether the result of the last review still holds. A loss that has been repaired or deleted since does not affect it. */
static bool is_covered(const struct scrub *c)
{
    const struct loss_review *l = &c->losses;

    return l->covered && !l->unlisted && l->list.stamp == l->newest && l->outdated != l->newest &&
           finder_unreadable_spans(c->s) <= l->spans;
}

static int review(struct fiber *f, void *scrub)
{
    struct scrub *c = scrub;
    struct loss_review *l = &c->losses;

    l->running = true;
    l->covered = is_covered(c);
    l->changed = true; /* The fetch may fail, and the next stamp may be that of the list that is already here. */
    if (l->list.stamp == l->newest || fetch(f, c) == 0) {
        l->changed = l->unlisted = false;
        l->spans = finder_unreadable_spans(c->s);
        l->covered = patients_are_acknowledged(f, c) && (!l->spans || finder_spans_are_acknowledged(f, c->s, &l->list));
        l->recheck_at = env_now(f->env) + RECHECK_NS;
    }
    l->running = false;
    return 0;
}

void losses_tick(struct scrub *c)
{
    const struct loss_review *l = &c->losses;
    const uint64_t spans = finder_unreadable_spans(c->s);

    if (!l->running && (l->list.stamp != l->newest ||
                        (l->newest && (l->changed || spans != l->spans || (spans && env_now(c->s->env) >= l->recheck_at)))))
        (void)fiber_start(&c->s->fibers, review, c); /* The next tick makes up for a failure. */
}

bool losses_are_acknowledged(const struct scrub *c)
{
    return (!c->n_lost && !finder_unreadable_spans(c->s)) || is_covered(c);
}

void losses_note_change(struct scrub *c, const struct chunk_key *key, bool lost)
{
    struct loss_review *l = &c->losses;

    l->changed = true;
    l->unlisted = l->unlisted || (lost && !loss_list_overlaps(&l->list, key->ino, key->index, key->index));
}

/* The corruption is saved with the next checkpoint, and is not new after a restart, so the note is saved first. */
void losses_note_damage(struct storage_server *s, uint64_t ino, uint32_t first, uint32_t last)
{
    struct loss_review *l = s->scrub ? &s->scrub->losses : NULL;
    uint64_t stamp;

    if (!l || (l->heard && l->list.stamp == l->newest && !loss_list_overlaps(&l->list, ino, first, last)))
        return;
    stamp = l->heard ? l->newest : STAMP_UNHEARD;
    if (l->outdated == stamp)
        return;
    l->outdated = stamp;
    scrub_save_soon(s->scrub);
}

void scrub_on_beat(struct storage_server *s, const struct store_beat_res *res)
{
    struct loss_review *l = &s->scrub->losses;

    l->heard = true;
    l->newest = res->losses;
    if (l->outdated == STAMP_UNHEARD) {
        l->outdated = l->newest;
        scrub_save_soon(s->scrub);
    }
}
