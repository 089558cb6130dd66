/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies the CLONE request in the state machine, which copies a file by sharing its blocks (PROTOCOL 16). The source may be live or in a
 * snapshot. An empty destination is pointed at a *frozen state* of the source, a nameless inode that stands for its blocks at that moment
 * (fsm_frozen_state.c). Further requests for the following ranges extend the clone, and each is checked against the quotas.
 *
 * Neither file may be under a write lease or await recovery, and both must be in the same share (keys/keys.h). Whatever cannot be cloned is
 * refused with OPNOTSUPP, and the client then copies the bytes instead.
 */
#include "meta/class/class.h"
#include "meta/clone/clone_int.h"
#include "meta/retention/retention.h"
#include "meta/versions/versions.h"
#include "meta/fsm/fsm_resend.h"

static bool is_settled(const struct inode *in)
{
    return S_ISREG(in->mode) && !in->has_lease && !in->unclean_from;
}

/* Returns whether @in can become the clone. A file whose privileges a write would clear is left to an ordinary write. */
static bool may_take(struct fsm *f, const struct inode *in, const struct inode *from, const struct clone_req *req)
{
    if (!is_settled(in) || mode_without_priv(in->mode) != in->mode || has_capabilities(f, in) || is_version(f, in, NULL))
        return false;
    if (in->size > req->off || (in->size < req->off && (req->hole != from->epoch + 1 || req->hole_from > in->size)))
        return false;
    return in->size == 0 ? !in->base.state : clone_unmodified(f, in);
}

static int clone_from(struct fsm *f, struct inode *in, uint64_t file, const struct inode *from, const struct clone_req *req)
{
    uint64_t size = req->off + MIN(req->len, from->size - req->off);
    int r = quota_size(f, in, req->ctx.session, size);
    struct inode *state;

    if (r < 0)
        return r;
    if (in->size == 0) {
        state = class_forbids_clone(f, in, file, from->size) ? NULL : state_keep(f, file, from, STATE_COPY, NULL, NULL);
        if (!state)
            return -TC_E_OPNOTSUPP;
        epoch_next(f, in);
        base_set(f, in, state, size);
    } else if (state_is(f, in->base.state, file, from)) { /* This range continues the previous one. */
        in->size = in->since = in->base.size = size;
        in->bound = MAX(in->bound, size);
    } else {
        return -TC_E_OPNOTSUPP;
    }
    in->base.blocks = MIN(in->base.blocks + (size - req->off + BLOCK_SIZE - 1) / BLOCK_SIZE, from->blocks + from->base.blocks);
    in->mtime = f->now;
    in->ctime = MAX(in->ctime, f->now);
    in->written = 0;
    write_once_note(f, in);
    revoked_note_inode(f, in, req->ctx.session);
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
    if (file_is_locked(f, in))
        return -TC_E_PERM;
    if (!fsm_clones_on(f) || file == in->ino || share_border(file, in->ino) < 0 || !is_settled(from) || req->off >= from->size ||
        req->len == 0 || !may_take(f, in, from, req))
        return -TC_E_OPNOTSUPP;
    r = clone_from(f, in, file, from, req);
    if (r < 0)
        return r;
    attr_fill(f, req->ctx.session, in, &f->arena, &res.attr);
    fsm_reply(f, &entry_res_schema, &res);
    return 0;
}
