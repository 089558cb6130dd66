/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the newest trash entry of a name in a deleted directory, for a restore that names an entry of a tree that has been dismantled
 * since (PROTOCOL 14.7). The trash has no index of names, so this reads the directory's entries from the newest down.
 *
 * From LEVEL_BOUNDED on, one log entry reads only as many as the work budget allows. Clients repeat their request unchanged, so a longer
 * search keeps its position in a row, which is deleted with the directory.
 */
#include <xxhash.h>

#include "meta/trash/trash_int.h"

struct search {
    struct key key; /* of its row */
    uint64_t from;  /* the ID in that row, or UINT64_MAX */
    uint64_t id;    /* of the entry that was found, or at which the budget ended; 0: the name is not there */
    bool found;
};

static struct search search_step(struct fsm *f, uint64_t dir, struct wire_str name)
{
    const struct inode *in = fsm_level(f) >= LEVEL_SAFEGUARDS ? fsm_inode_get(f, dir) : NULL;
    const bool bounded = fsm_level(f) >= LEVEL_BOUNDED;
    struct work_budget budget = work_budget_exact();
    struct search s = {0};
    struct row_bounds bounds;
    struct kv_iter *it;

    if (!in || in->nlink)
        return s;
    s.key = key_trash(TRASH_SEARCHES, dir, (XXH3_64bits_withSeed(name.p, name.n, dir) >> 1) + 1);
    s.from = bounded ? row_get_u64(f, s.key) : 0;
    s.from = s.from ? s.from : UINT64_MAX;
    for (it = range_down_from(f, &bounds, key_trash(TRASH_NAMES, dir, s.from)); !s.id && kv_iter_valid(it); kv_iter_prev(it)) {
        struct fsm_trash t;

        work_spend(&budget, WORK_ROWS, bounded);
        s.found = trash_decode(kv_iter_value(it), &t) && t.name.n == name.n && memcmp(t.name.p, name.p, name.n) == 0;
        if (s.found || !work_left(&budget))
            s.id = key_get_u64(kv_iter_key(it), 10);
    }
    row_iter_end(f, it);
    return s;
}

uint64_t fsm_trash_id_of(struct fsm *f, uint64_t dir, struct wire_str name)
{
    const struct search s = search_step(f, dir, name);

    return s.found ? s.id : 0;
}

int trash_search(struct fsm *f, const struct trash_req *req, struct trash_res *res)
{
    const struct search s = search_step(f, req->dir, req->entry);
    const struct trash_user user = trash_user_of(f, req);
    const uint64_t le = htole64(s.id);

    /* A long search first records what it has found, so that the leader sees the inode, and recalls its leases, before the next step. */
    if (!s.id || (s.found && (s.from == UINT64_MAX || s.from == s.id))) {
        res->id = s.id;
        return 0;
    }
    if (trash_access(f, fsm_inode_get(f, req->dir), &user) == ACCESS_NONE)
        return -TC_E_PERM;
    row_put(f, s.key, &le, sizeof(le));
    res->more = true;
    return 0;
}
