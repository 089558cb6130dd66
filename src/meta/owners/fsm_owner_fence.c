/* SPDX-License-Identifier: Apache-2.0 */
/* Decides what a former owner may not change (PROTOCOL 22.2). For a client that has never claimed a directory, this costs nothing. */
#include "common/base/test_rules.h"
#include "meta/fsm/fsm_evict.h"
#include "meta/fsm/fsm_int.h"
#include "meta/fsm/standing.h"
#include "meta/owners/owners.h"
#include "namespace/locks.h"
#include "namespace/ops.h"

/* The nearest directory at or above @in that has had an owner, or NULL. */
static const struct inode *owned_top(struct fsm *f, const struct inode *in)
{
    while (in && !in->owner_serial)
        in = ancestor_next(f, in, ANCESTRY_OWNED, 0);
    return in;
}

void owner_name_deleted(struct fsm *f, struct inode *in, const struct inode *dir)
{
    const struct inode *top = fsm_level(f) >= LEVEL_BOUNDED ? owned_top(f, dir) : NULL;

    in->deleted_in = top ? top->ino : 0;
}

bool owner_fences(struct fsm *f, const struct session *s, uint64_t ino)
{
    const struct inode *top = s && s->claimant && ino && !ino_is_view(ino) ? owned_top(f, fsm_inode_get(f, ino)) : NULL;

    for (const struct inode *outer; top; top = outer) {
        const bool mine = top->owner == origin_of(s);

        if (!mine && owner_is_former(f, top, origin_of(s)))
            return true;
        outer = owned_top(f, dir_above(f, top, ANCESTRY_OWNED));
        if (mine && outer && !owner_has_released(f, top))
            break;
    }
    return false;
}

int fsm_owner_fences(struct fsm *f, uint64_t session, uint64_t ino)
{
    inode_cache_trim(f);
    return io_error_take(f, owner_fences(f, session_find(f, session), ino));
}

int fsm_owner_claim_frees(struct fsm *f, uint64_t session, uint64_t dir, uint64_t ino)
{
    const struct session *s = session_find(f, session);
    const struct inode *in;

    inode_cache_trim(f);
    in = owner_fences(f, s, ino) ? fsm_inode_get(f, ino) : NULL;
    while (in && in->ino != dir && !owner_is_former(f, in, origin_of(s)))
        in = ancestor_next(f, in, ANCESTRY_OWNED, dir);
    return io_error_take(f, in && in->ino == dir);
}

/* The inode that @req changes apart from the directories of its names, or 0. Giving up a lock is no change. */
static uint64_t subject_of(uint32_t type, const void *req, const struct ns_operands *o)
{
    switch (type) {
    case MSG_LOCK:
        return ((const struct lock_req *)req)->lock.type == LOCK_UNLOCK ? 0 : o->ino;
    case MSG_LOCK_END:
        return 0;
    case MSG_TRASH:
        return o->n_names ? 0 : ((const struct trash_req *)req)->dir;
    case MSG_CLONE_TREE:
        return ((const struct clone_tree_req *)req)->to;
    case MSG_SNAPSHOT:
        return ((const struct snapshot_req *)req)->ino;
    case MSG_VERSIONING:
        return ((const struct versioning_req *)req)->bucket;
    default:
        return o->ino;
    }
}

/* In a batch, an inode is missing if its create has been refused. */
static bool is_refused(struct fsm *f, const struct session *s, uint64_t ino)
{
    return ino && (owner_fences(f, s, ino) || (entry_is_batch(f) && !fsm_inode_get(f, ino)));
}

int owner_check(struct fsm *f, const struct session *s, uint32_t type, const void *req)
{
    struct ns_operands o;

    if (!s->claimant || !TC_RULE(OWNER_REFUSES))
        return 0;
    o = ns_op_find(type)->operands(req);
    for (unsigned i = 0; i < o.n_names; i++) {
        if (is_refused(f, s, o.names[i].dir))
            return -TC_E_ROFS;
    }
    return is_refused(f, s, subject_of(type, req, &o)) ? -TC_E_ROFS : 0;
}
