/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Directory delegations in the state machine (PROTOCOL 11.1). A delegation is a write lease on a directory, which lets its holder change
 * the entries locally and send the operations later. This file grants and ends delegations. It refuses one on a directory that has
 * snapshots, or below a quota in which no space can be reserved. The first delegation of a directory records it as the parent of older
 * inodes in it. Queries tell the leader whether an inode is a directory, whether another session holds it or its directory, and whether a
 * session's delegation covers it. The policy for granting and recalling them is in server_delegation.c.
 *
 * A delegation uses the same inode fields as the write lease of a file. However, there is no data to recover afterwards, so it ends with
 * its session, has no row in TAB_XHELD, and is never marked dead.
 */
#include "meta/fsm/fsm_int.h"
#include "meta/versions/protected_tree.h"

#define FILL_MAX 1000 /* the largest directory whose inodes get their parent set in one entry */

void dir_lease_grant(struct fsm *f, struct inode *dir, uint64_t session)
{
    const struct session *s = session_find(f, session);
    struct fsm_effect *e;

    ASSERT(s && s->state == FSM_SESSION_LIVE && S_ISDIR(dir->mode) && lease_check(f, dir, session) == 0);
    dir->lease = (struct inode_lease){
        .session = session, .incarnation = s->incarnation, .gterm = f->term, .gcount = f->index, .epoch = dir->epoch};
    dir->has_lease = true;
    inode_touch(f, dir);
    e = effect_add(f, FSM_X_GRANTED, dir->ino, session);
    e->gterm = f->term;
    e->gcount = f->index;
    e->epoch = dir->epoch;
}

void dir_lease_end(struct fsm *f, struct inode *dir, uint32_t keep, uint64_t recall)
{
    struct fsm_effect *e = effect_add(f, FSM_X_ENDED, dir->ino, dir->lease.session);

    ASSERT(S_ISDIR(dir->mode) && dir->has_lease);
    e->gterm = dir->lease.gterm;
    e->gcount = dir->lease.gcount;
    e->gcount2 = f->index;
    e->recall = recall;
    e->keep = keep;
    credit_return(f, dir->ino);
    dir->has_lease = false;
    dir->lease = (struct inode_lease){0};
    inode_dirty(f, dir);
}

/*
 * Inodes that were created below LEVEL_STREAM do not record their directory. The first delegation of @dir sets it for those that have their
 * only name there. In a larger directory, they remain without it.
 */
static void dir_fill(struct fsm *f, struct inode *dir)
{
    struct row_bounds bounds;
    struct kv_iter *it;

    if (dir->tells || dir->size > FILL_MAX)
        return;
    it = row_iter(f, &bounds, key_u64(TAB_DENTRY, dir->ino), key_u64(TAB_DENTRY, dir->ino + 1));
    for (; kv_iter_valid(it); kv_iter_next(it)) {
        struct wire_str name;
        struct inode *in;
        uint32_t mode;
        uint64_t ino;

        if (!dslot_decode(kv_iter_value(it), &ino, &mode, &name))
            continue;
        in = fsm_inode_get(f, ino);
        if (!in || in->parent || in->nlink != 1)
            continue;
        in->parent = dir->ino;
        inode_dirty(f, in);
    }
    row_iter_end(f, it);
    dir->tells = true;
}

int dir_get_x(struct fsm *f, struct inode *dir, uint64_t session, bool takes_credit)
{
    struct entry_res res = {.has_attr = true, .has_grant = true, .replica_time = f->now};

    if (dir->nlink == 0)
        return -TC_E_NOENT;
    /* Its holder might otherwise assume that it can be deleted. */
    if (lease_check(f, dir, session) < 0 || fsm_has_snapshots(f, dir->ino) || protected_root(f, dir) ||
        !credit_take(f, dir, session, takes_credit))
        return -TC_E_BUSY;
    dir_fill(f, dir);
    dir_lease_grant(f, dir, session);
    attr_fill(f, session, dir, &f->arena, &res.attr);
    lease_to_grant(f, dir, &res.grant);
    fsm_reply(f, &entry_res_schema, &res);
    return 0;
}

/* ---- queries for the leader ---- */

uint64_t fsm_dir_held(struct fsm *f, uint64_t session, uint64_t ino, bool known)
{
    const struct inode *in;

    if (ino_is_view(ino))
        return 0;
    inode_cache_trim(f);
    in = fsm_inode_get(f, ino);
    if (in && S_ISDIR(in->mode) && lease_check(f, in, session) < 0)
        return ino;
    if (in && !known && in->parent && in->nlink && (S_ISDIR(in->mode) || in->nlink == 1)) {
        in = fsm_inode_get(f, in->parent);
        if (in && S_ISDIR(in->mode) && lease_check(f, in, session) < 0)
            return in->ino;
    }
    f->io_error = 0;
    return 0;
}

bool fsm_is_dir(struct fsm *f, uint64_t ino)
{
    const struct inode *in;

    inode_cache_trim(f);
    in = fsm_inode_get(f, ino);
    f->io_error = 0;
    return in && S_ISDIR(in->mode);
}

bool dir_alone(const struct fsm *f, uint64_t session, const struct inode *dir, const struct inode *in)
{
    if (!lease_own(f, dir, session) || !in->parent || lease_check(f, in, session) < 0)
        return false;
    return in->parent == dir->ino || (!S_ISDIR(in->mode) && in->nlink > 1);
}

bool fsm_sole(struct fsm *f, uint64_t session, uint64_t dir, uint64_t ino)
{
    const struct inode *in, *d;

    inode_cache_trim(f);
    d = fsm_inode_get(f, dir);
    in = d && lease_own(f, d, session) ? fsm_inode_get(f, ino) : NULL;
    f->io_error = 0;
    return in && dir_alone(f, session, d, in);
}
