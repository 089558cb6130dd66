/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deletes the fragments of dead inodes (PROTOCOL 23.9). This asks no other node and needs no space. A file costs one index search for
 * each holder group that one of its spans selects, so a huge sparse file costs no more than the number of groups.
 */
#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "storage/stripes/holders.h"

#define SPAN_BYTES ((uint64_t)SPAN_CHUNKS * CHUNK_SIZE)
enum { AT_ONCE = 32 }; /* groups, whose deletions share the syncs of the journal */

struct trim {
    struct storage_server *s;
    uint64_t sent; /* the leader's map epoch */
    struct fragment_key from;
};

bool trim_is_fenced(const struct storage_server *s, uint64_t sent)
{
    return s->map->classes && sent < s->map->classes->paused_at && TC_RULE(PAUSE_FENCE);
}

static int may_trim(void *arg, const struct fragment_row *row TC_UNUSED)
{
    const struct trim *t = arg;

    return trim_is_fenced(t->s, t->sent) ? -TC_E_FENCED : 0;
}

static int trim_group(struct fiber *f, void *arg)
{
    struct trim *t = arg;
    struct fragment_page page = {.more = true};
    const size_t mark = fiber_mark(f);
    int r = 0;

    while (r == 0 && page.more) {
        r = fragment_list(f, t->s->cs, &t->from, FRAGMENTS_OF_INODE, &page);
        for (uint32_t i = 0; r == 0 && i < page.n; i++) {
            t->from = fragment_key_after(page.rows[i].key);
            r = fragment_drop(f, t->s->cs, &page.rows[i].key, (struct fragment_guard){may_trim, t});
        }
        fiber_release(f, mark);
    }
    return r;
}

/* @l is a copy, because the map may change during a wait. */
static int trim_layout(struct fiber_group *workers, struct trim t, struct layout l, uint64_t spans)
{
    bool seen[LAYOUT_GROUPS_MAX] = {0};
    int r = 0;

    for (uint32_t i = 0; r == 0 && i < MIN(spans, (uint64_t)l.n_groups); i++) {
        t.from.group = spans < l.n_groups ? span_group(&l, t.from.ino, i) : group_id(l.id, i);
        work_count(WORK_GROUPS, 1);
        if (!seen[group_number(t.from.group)])
            r = fiber_group_start(workers, trim_group, &t, sizeof(t));
        seen[group_number(t.from.group)] = true;
        if (r == 0)
            r = fiber_yield(workers->parent);
    }
    return r;
}

static const struct layout *layout_after(const struct classes *c, uint64_t id)
{
    const uint32_t at = LOWER_BOUND(i, layout_count(c), c->layouts[i].id <= id);

    return at < layout_count(c) ? &c->layouts[at] : NULL;
}

int fragments_trim(struct fiber *f, struct storage_server *s, const struct gc_item *items, uint32_t n, uint64_t sent)
{
    struct fiber_group workers = {.parent = f, .max = AT_ONCE};
    int r = 0;

    for (const struct gc_item *it = items; r == 0 && it < items + n; it++) {
        const struct layout *l;

        if ((!trim_is_final(it) && TC_RULE(DEAD_INODE)) || it->reach <= (s->cfg.tiny_stripes ? 0 : UNSTRIPED_BLOCKS_MAX * BLOCK_SIZE))
            continue;
        for (uint64_t id = 0; r == 0 && (l = layout_after(s->map->classes, id));) {
            id = l->id;
            r = trim_layout(&workers, (struct trim){s, sent, {.ino = it->ino}}, *l, (it->reach - 1) / SPAN_BYTES + 1);
        }
    }
    return fiber_group_wait(&workers, r);
}
