/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Clones are made (PROTOCOL 16): an empty file gets a state of another one as its base (fsm_state.c). And a file that is cut to nothing
 * leaves a clone of itself in the trash.
 *
 * Whatever cannot be cloned is refused with OPNOTSUPP, and its caller copies the bytes.
 */
#include "meta/fsm/fsm_past.h"

#include <inttypes.h>
#include <stdio.h>

#define CUTS_PER_HOUR 60u /* of one file: what is written anew all the time does not fill the trash */

/* ---- on request ---- */

static bool is_settled(const struct inode *in)
{
    return S_ISREG(in->mode) && !in->has_lease && !in->unclean_from;
}

/* A write would take privileges away: that is left to one. */
static bool may_take(struct fsm *f, const struct inode *in, const struct inode *from, const struct clone_req *req)
{
    if (!is_settled(in) || mode_without_priv(in->mode) != in->mode || has_capabilities(f, in))
        return false;
    if (in->size > req->off || (in->size < req->off && (req->hole != from->epoch + 1 || req->hole_from > in->size)))
        return false;
    return in->size == 0 ? !in->base.state : base_alone(f, in);
}

static int clone_from(struct fsm *f, struct inode *in, uint64_t file, const struct inode *from, const struct clone_req *req)
{
    uint64_t size = req->off + MIN(req->len, from->size - req->off);
    int r = quota_size(f, in, req->ctx.session, size);
    struct inode *state;

    if (r < 0)
        return r;
    if (in->size == 0) {
        state = state_keep(f, file, from, UINT32_MAX);
        if (!state)
            return -TC_E_OPNOTSUPP;
        epoch_next(f, in);
        base_set(f, in, state, size);
    } else if (state_is(f, in->base.state, file, from)) { /* it goes on where the piece before has ended */
        in->size = in->since = in->base.size = size;
        in->bound = MAX(in->bound, size);
    } else {
        return -TC_E_OPNOTSUPP;
    }
    in->base.blocks = MIN(in->base.blocks + (size - req->off + BLOCK_SIZE - 1) / BLOCK_SIZE, from->blocks + from->base.blocks);
    in->mtime = f->now;
    in->ctime = MAX(in->ctime, f->now);
    in->written = 0;
    inode_touch(f, in);
    return 0;
}

int op_clone(struct fsm *f, const struct clone_req *req)
{
    struct entry_res res = {.has_attr = true, .replica_time = f->now};
    uint64_t file = ino_is_view(req->from) ? ino_count(req->from) : req->from;
    struct inode *in = fsm_inode_get(f, req->ino), room;
    const struct inode *from = inode_peek(f, req->from, &room);
    int r;

    if (!in || !from)
        return -TC_E_STALE;
    if (!fsm_clones_on(f) || file == in->ino || share_border(file, in->ino) < 0 || !is_settled(from) || req->off >= from->size ||
        req->len == 0 || !may_take(f, in, from, req))
        return -TC_E_OPNOTSUPP;
    r = clone_from(f, in, file, from, req);
    if (r < 0)
        return r;
    attr_fill(f, req->ctx.session, in, &f->arena, &res.attr);
    answer(f, &entry_res_schema, &res);
    return 0;
}

/* ---- into the trash ---- */

/* The file as it is, without a name. It takes over the blocks that are counted for @in. */
static struct inode *file_again(struct fsm *f, const struct inode *in, struct inode *state)
{
    struct inode *old = inode_again(f, in, in->ino);

    old->btime = f->now;
    old->epoch++;
    base_set(f, old, state, in->size);
    old->base.blocks = in->base.blocks;
    inode_blocks_set(f, old, in->blocks);
    return old;
}

void cut_keep(struct fsm *f, struct inode *in)
{
    uint64_t home = in->home ? in->home : in->nlink == 1 ? in->parent : 0;
    char room[NAME_LEN_MAX];
    struct inode *dir, *state;
    struct wire_str name;

    if (!fsm_clones_on(f) || in->size == 0 || in->nlink == 0 || in->unclean_from || !home)
        return;
    dir = fsm_inode_get(f, home);
    if (!dir || !trash_keep_of(f, dir, NULL))
        return;
    state = state_keep(f, in->ino, in, CUTS_PER_HOUR);
    if (!state)
        return;
    name = dslot_name(f, dir, in, room);
    if (!name.n)
        name = (struct wire_str){room, (uint32_t)snprintf(room, sizeof(room), "inode-%" PRIu64, in->ino)};
    trash_take(f, dir, name, file_again(f, in, state));
    trash_added(dir); /* if the directory goes next, it comes back with the file, not with this */
}
