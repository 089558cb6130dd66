/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Changing attributes, truncating (PROTOCOL 5.1, 9.1), and extended attributes.
 *
 * Every explicit change is an entry at once. Under X, times set here are local from the moment of sending, so
 * that blocks sent meanwhile carry them. A truncate under X first awaits what is in flight and holds back
 * what is not; the answer's epoch is that of all later blocks. Without X it takes X in the same entry.
 */
#include "client/inodes/kernel_size.h"
#include "client/ops/ops.h"
#include "client/writeback/writeback.h"

#include "common/base/test_rules.h"
#include "namespace/acl.h"
#include "namespace/extras.h"
#include "namespace/lineage.h"
#include "namespace/rules.h"

#include <sys/stat.h>

static void truncate_take(struct setattr_call *s, struct rpc *r, const struct entry_res *e)
{
    struct tc_client *c = s->e.call.c;
    struct inode *i = s->e.call.ino;
    struct xlease *x = i->x;
    uint64_t epoch = e->has_grant && e->grant.epoch ? e->grant.epoch : e->attr.epoch;
    bool ours = x && x->rec->epoch == s->epoch;

    if (ours && e->has_grant && (e->grant.gterm != i->gterm || e->grant.gcount != i->gcount)) {
        lease_lost(c, i, 0); /* X was taken meanwhile, and this took it anew */
        ours = false;
    }

    if (!ours) {
        if (lost_lease_truncate_done(c, i, s->epoch, r, e))
            return;
        if (!e->has_grant || e->grant.kind != LEASE_X)
            return;
        clean_drop(c, i);
        readahead_drop(c, i);
        i->data_gen++;
        (void)lease_take_grant(c, i, &e->grant, r, &e->attr);
        return;
    }
    x->truncating = false;
    x->passed_epoch = 0;
    dirty_truncate(c, i, s->set.size);
    readahead_drop(c, i);
    x->rec->size_max = s->set.size < x->rec->size_max ? s->set.size : MAX(x->rec->size_max, s->set.size);
    x->rec->size = x->rec->committed_size = e->attr.size;
    x->rec->size_acked = 0;
    if (x->rec->size == 0)
        x->scratch_until = env_now(c->env) + TRASH_SCRATCH_NS;
    x->rec->new_blocks = MIN(x->rec->new_blocks, (int64_t)((x->rec->size + BLOCK_SIZE - 1) / BLOCK_SIZE) - (int64_t)e->attr.blocks);
    x->rec->mtime = x->rec->committed_mtime = e->attr.mtime;
    x->rec->meta_dirty = false;
    x->rec->reach = MAX(x->rec->reach, e->has_grant ? e->grant.reach : e->attr.reach); /* that of the file may be of an X before */
    if (epoch > x->rec->epoch && TC_RULE(EPOCH_AFTER))
        x_enter_epoch(x, epoch);
    if (i->ask > ASK_WANTED)
        lease_set_ask(i, ASK_WANTED);
    lease_x_used(c, i);
}

static void setattr_done(struct rpc *r, int status, const void *res)
{
    struct setattr_call *s = r->arg;
    struct tc_call *call = &s->e.call;
    struct tc_client *c = call->c;
    struct inode *i = call->ino;
    const struct entry_res *e = res;
    bool truncate = s->set.mask & SET_SIZE, cacheable = false;

    call->busy = false;
    i->recall.abandoned -= s->abandoned;
    if (truncate && i->getting == LEASE_X && !s->epoch)
        lease_set_getting(i, 0);
    if (truncate && (status != 0 || !e->has_attr)) { /* it had no effect, so blocks may be sent again */
        if (i->x && i->x->rec->epoch == s->epoch) {
            i->x->truncating = false;
            i->x->passed_epoch = 0;
        }
        (void)lost_lease_truncate_done(c, i, s->epoch, r, NULL);
    }
    if (status == -TC_E_DQUOT && truncate && c->link.level >= LEVEL_QUOTA) {
        s->grows = true;
        s->reach.raised = false;
        status = -TC_E_CROSSED;
    }
    if (status == -TC_E_CROSSED && !call->answered) {
        s->sent = false;
        recall_progress(c, i);
        waitq_wake(&i->wq);
        call_wake(call);
        return;
    }
    if (status == -TC_E_LIMIT && truncate && !call->answered && (!i->x || i->attr.horizons.n >= HORIZON_MAX - 1)) {
        s->crowded = true; /* the horizon is full: X, and room, first */
        s->sent = false;
        if (i->x)
            (void)flush_pending(c, i);
        recall_progress(c, i);
        waitq_wake(&i->wq);
        waitq_wake(&i->io_wq);
        call_wake(call);
        return;
    }
    if (status == 0 && e->has_attr) {
        if (truncate)
            truncate_take(s, r, e);
        else if (e->has_grant)
            cacheable = take_grant(c, i, r, e);
        if (i->x && (s->set.mask & (SET_MTIME | SET_MTIME_NOW))) {
            i->x->rec->committed_mtime = e->attr.mtime;
            if (!i->x->rec->meta_dirty || i->x->rec->mtime == s->own_mtime)
                i->x->rec->mtime = e->attr.mtime;
            i->x->rec->meta_dirty = x_differs(i->x->rec);
        }
        inode_take_attr(c, i, &e->attr, cacheable, true);
        if (truncate && call->answered) { /* The kernel got an error, so it has kept its size and its pages. */
            kernel_size_expired(c, i);
            outside_discard(c, i, s->set.size, UINT64_MAX);
        }
    }
    waitq_wake(&i->wq);
    waitq_wake(&i->io_wq);
    if (i->x)
        (void)flush_pending(c, i);
    recall_progress(c, i);
    if (status == 0)
        entry_finish(&s->e, i);
    else
        call_finish(call, status);
}

/* A truncation that may block the recall of a read lease must be able to fail, so it is not sent before it can go first (PROTOCOL 8.3). */
static bool needs_write_lease(const struct setattr_call *s)
{
    const struct inode *i = s->e.call.ino;

    if (s->crowded || (s->grows && !s->reach.raised))
        return true;
    return !s->to_open && i->c->cfg.invalidate_inode && (i->held & LEASE_S) && outside_mappable(i);
}

/* Wait until a truncate may be sent. True: the call waits. */
static bool truncate_ready(struct setattr_call *s)
{
    struct tc_call *call = &s->e.call;
    struct tc_client *c = call->c;
    struct inode *i = call->ino;

    if (s->set.size > FILE_SIZE_MAX) {
        call_finish(call, -TC_E_FBIG);
        return true;
    }
    if (i->making)
        writeback_hurry(c);
    if (i->getting || i->phase != RECALL_IDLE || i->making || (i->x && (i->commit_inflight || i->commit_queued))) {
        call_wait(call, i->x && i->phase == RECALL_IDLE ? &i->io_wq : &i->wq);
        return true;
    }
    if ((!i->x && needs_write_lease(s)) || i->saved || (i->x && i->x->doubt))
        return lease_need_x(call, i);
    if (i->x && reservation_waits(call, &s->reach, s->set.size))
        return true;
    if (i->x && (s->crowded || i->x->rw.entry) && horizon_make_room(call, i))
        return true;
    if (!i->x) {
        lease_set_getting(i, LEASE_X); /* nobody else asks meanwhile */
        i->get_stamp = i->recall.count;
        s->epoch = 0;
        return false;
    }
    if (i->x->truncating || (i->n_flights && TC_RULE(TRUNCATE_AWAITS))) { /* another one, or blocks that must have landed */
        call_wait(call, &i->io_wq);
        return true;
    }
    i->x->truncating = true;
    i->x->truncating_since = env_now(c->env);
    s->epoch = i->x->rec->epoch;
    s->set.size_max = MAX(i->x->rec->size_max, i->x->rec->size);
    return false;
}

/* ---- capabilities ------------------------------------------------------------------------------------------------- */

#define CAPABILITY "security.capability"

static void caps_end(struct caps_check *caps, int status)
{
    struct tc_call *call = caps->call;

    call->busy = false;
    caps->seen = status != -TC_E_CROSSED;
    if (call->answered)
        call_finish(call, 0);
    else
        call->kind->tick(call);
}

static void caps_removed(struct rpc *r, int status, const void *res)
{
    struct caps_check *caps = r->arg;
    struct inode *i = caps->call->ino;
    const struct entry_res *e = res;

    if (status == 0 && e->has_attr) {
        inode_take_attr(r->c, i, &e->attr, false, true);
        i->caps_change = i->attr.change;
    }
    caps_end(caps, status);
}

static void caps_found(struct rpc *r, int status, const void *res TC_UNUSED)
{
    struct caps_check *caps = r->arg;
    struct inode *i = caps->call->ino;
    struct removexattr_req req = {.ino = i->ino, .name = wire_str_of(CAPABILITY)};

    if (status == 0 && !caps->call->answered) {
        CHANGE_ASK(r->c, MSG_REMOVEXATTR, removexattr_req, &req, caps_removed, caps);
        return;
    }
    if (status == -TC_E_NODATA)
        i->caps_change = caps->change;
    caps_end(caps, status);
}

bool may_have_capabilities(const struct inode *i)
{
    return i->attr.xattrs && !(i->attr_cached && extras_find(&i->attr, CAPABILITY, NULL) == EXTRA_ABSENT);
}

/*
 * Whoever changes a file's bytes, its capabilities go. The kernel leaves that to us without a word (suid and sgid are
 * asked for), so they are looked for unless the cached attributes rule them out.
 */
bool caps_drop(struct tc_call *call, struct caps_check *caps)
{
    struct inode *i = call->ino;
    struct getxattr_req req = {.ino = i->ino, .name = wire_str_of(CAPABILITY)};

    if (caps->seen || !may_have_capabilities(i) || i->caps_change == i->attr.change)
        return false;
    call->busy = true;
    caps->call = call;
    caps->change = i->attr.change;
    RPC(call->c, MSG_GETXATTR, RPC_READ, getxattr_req, &req, bytes_res, caps_found, caps);
    return true;
}

/* ---- setattr ------------------------------------------------------------------------------------------------------ */

/* Limits the truncation to what a failed write has added (PROTOCOL 5.8). Returns true if the call waits, or has nothing to remove. */
static bool undo_waits(struct setattr_call *s)
{
    struct tc_call *call = &s->e.call;
    struct inode *i = call->ino;

    if (lease_need_x(call, i))
        return true;
    if (s->unseen && s->undo_to != i->x->rec->size) {
        bool harmless = s->undo_to > i->x->rec->size && !series_refuses_extension(call->file);

        if (!harmless && series_position_waits(call, &s->position))
            return true;
        s->undoes = !harmless && s->position.origin != POSITION_CALLER;
        if (!s->undoes)
            return false;
    }
    s->unseen = false;
    s->set.size = series_undo_size(call->file, s->undo_to);
    s->set.if_epoch = i->x->rec->epoch;
    if (s->set.size < i->x->rec->size)
        return false;
    /* If this was ftruncate(), the caller's next attempt must not look like an undo again. */
    if (!s->undo_refused && s->set.size > s->undo_to) {
        s->undo_refused = true;
        kernel_size_catch_up(call->c, i, true);
    }
    if (!s->undo_refused || !kernel_size_wait_write(call, true))
        entry_finish(&s->e, i);
    return true;
}

static void setattr_tick(struct tc_call *call)
{
    struct setattr_call *s = container_of(call, struct setattr_call, e.call);
    struct inode *i = call->ino;
    struct setattr_req req;

    if (s->sent || file_refuses(call) || reservation_reply_waits(call, &s->reach, s->set.size))
        return;
    if ((s->set.mask & SET_SIZE) && !s->to_open && recall_refuses_truncation(call->c, i)) {
        call_finish(call, -TC_E_INTR);
        return;
    }
    if (abandoned_truncation_waits(call, i))
        return;
    if (s->undoes ? change_waits(call, NULL, NULL) : attr_change_waits(call)) /* No application would see the error of an undo. */
        return;
    if (!(s->set.mask & SET_SIZE) && (lost_lock_refuses(call) || bulk_setattr_waits(call, i)))
        return;
    if (s->undoes && undo_waits(s))
        return;
    if ((s->set.mask & (SET_SIZE | SET_KILL_PRIV)) == SET_SIZE && caps_drop(call, &s->caps))
        return;
    if ((s->set.mask & SET_SIZE) && (truncate_flush_version(s) || truncate_defer(s) || truncate_ready(s)))
        return;
    /* The holder of the write lease knows the owner, and must not set the times below for a request that will be refused. */
    if (i->x && i->attr_cached && s->set.has_guard && s->set.guard.uid != i->attr.uid && !(s->set.mask & SET_SIZE)) {
        call_finish(call, -TC_E_CHANGED);
        return;
    }
    if (i->x) {
        s->set.vseq = i->x->rec->seq;
        if (!(s->set.mask & SET_SIZE) && (i->commit_inflight || i->commit_queued)) {
            call_wait(call, &i->io_wq); /* it may bear older times */
            return;
        }
        if (s->set.mask & (SET_MTIME | SET_MTIME_NOW)) {
            if (s->set.mask & SET_MTIME_NOW)
                s->set.mtime = session_time(&call->c->link);
            i->x->rec->mtime = s->own_mtime = s->set.mtime;
        }
    }
    s->sent = true;
    call->busy = true;
    req = s->set;
    if ((req.mask & SET_SIZE) && req.size == 0 && truncate_skips_version(s))
        req.mask |= SET_UNKEPT;
    CHANGE(call->c, MSG_SETATTR, setattr_req, &req, setattr_done, s);
}

static void setattr_answer(struct tc_call *call, int status)
{
    struct setattr_call *s = container_of(call, struct setattr_call, e.call);
    bool incomplete = s->undoes && (status == -TC_E_CHANGED || (status == 0 && s->set.size != s->undo_to));

    s->abandoned = (s->set.mask & SET_SIZE) && s->sent && call->busy;
    if (s->abandoned)
        call->ino->recall.abandoned++;
    if (s->undoes && call->ino)
        size_bounds_write_ended(&call->ino->kernel.size);
    entry_answer(call, incomplete ? -TC_E_IO : status);
    if (call->file) { /* This follows the reply, because a daemon that takes over must decide an unanswered request the same way. */
        series_set_error(call->file, 0);
        takeover_save_size(call->ino);
    }
    if (s->set.mask & SET_SIZE)
        recall_truncation_ended(call->c, call->ino);
}

static void setattr_fini(struct tc_call *call)
{
    reservation_wait_end(call->c, &container_of(call, struct setattr_call, e.call)->reach);
    entry_fini(call);
}

static const struct call_kind setattr_kind = {
    .size = sizeof(struct setattr_call), .op = MOUNT_OP_SETATTR, .tick = setattr_tick, .answer = setattr_answer,
    .leave = writer_leave, .fini = setattr_fini};

static struct tc_call *setattr_start(struct tc_call *call, const struct setattr_req *set, bool to_open, tc_entry_fn *fn)
{
    struct setattr_call *s = container_of(call, struct setattr_call, e.call);

    call->fn.entry = fn;
    s->set = *set;
    s->to_open = to_open;
    call_pin(call, inode_get(call->c, set->ino));
    if (set->mask & SET_SIZE)
        recall_truncation_began(call->c, call->ino);
    return call_start(call);
}

void truncate_to_open(struct tc_client *c, uint64_t ino, const uint32_t *uid, tc_entry_fn *fn, void *arg)
{
    struct setattr_req set = {.ino = ino, .mask = SET_SIZE, .has_deleter = uid != NULL, .deleter.uid = uid ? *uid : 0};

    (void)setattr_start(call_new(&c->calls, &setattr_kind, arg), &set, true, fn);
}

struct tc_call *tc_file_setattr(struct tc_client *c, struct tc_file *f, const struct setattr_req *set, tc_entry_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &setattr_kind, arg);

    call->file = f ? file_ref(f) : NULL;
    return setattr_start(call, set, false, fn);
}

/* @position is NULL if the caller is known to be writing. */
static struct tc_call *undo_start(struct tc_client *c, struct tc_file *f, const struct setattr_req *set,
                                  const struct series_position *position, tc_entry_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &setattr_kind, arg);
    struct setattr_call *s = container_of(call, struct setattr_call, e.call);

    call->file = file_ref(f);
    if (position)
        s->position = *position;
    s->unseen = position != NULL;
    s->undoes = !position || position->origin != POSITION_CALLER;
    s->undo_to = set->size;
    return setattr_start(call, set, false, fn);
}

struct tc_call *tc_undo_write(struct tc_client *c, struct tc_file *f, const struct setattr_req *set, tc_entry_fn *fn, void *arg)
{
    return undo_start(c, f, set, NULL, fn, arg);
}

struct tc_call *tc_truncate_unseen(struct tc_client *c, struct tc_file *f, const struct setattr_req *set, bool writer, tc_entry_fn *fn,
                                   void *arg)
{
    struct series_position position = series_position(f->ino, set->size, writer || (f->flags & FILE_WRITE_FAILED));

    return undo_start(c, f, set, &position, fn, arg);
}

struct tc_call *tc_setattr(struct tc_client *c, const struct setattr_req *set, tc_entry_fn *fn, void *arg)
{
    return tc_file_setattr(c, NULL, set, fn, arg);
}

/* ---- extended attributes ------------------------------------------------------------------------------------------ */

static void bytes_done(struct rpc *r, int status, const void *res)
{
    struct bytes_call *b = r->arg;
    const struct bytes_res *bytes = res;

    b->call.busy = false;
    if (status == 0)
        b->bytes = buf_copy(bytes->value.p, bytes->value.n);
    call_finish(&b->call, status);
}

void bytes_call_send(struct tc_call *call, uint16_t type, const struct wire_schema *req_schema, const void *req, size_t size)
{
    call->busy = true;
    rpc_send(&call->c->link, type, RPC_READ, req_schema, req, size, &bytes_res_schema, bytes_done,
             container_of(call, struct bytes_call, call));
}

void bytes_call_answer(struct tc_call *call, int status)
{
    const struct buf *bytes = container_of(call, struct bytes_call, call)->bytes;

    call->fn.bytes(call->arg, status, bytes ? bytes->data : NULL, bytes ? bytes->len : 0);
}

void bytes_call_fini(struct tc_call *call)
{
    struct bytes_call *b = container_of(call, struct bytes_call, call);

    buf_unref(b->bytes);
    free(b->name);
    call_unpin(call);
}

static enum extra_state cached_extra(struct tc_call *call, const char *name, struct wire_bin *ret_value)
{
    struct inode *i = call->ino;

    if (!i->attr_cached || !lease_s_ok(call->c, i) || (i->attr.xattrs && strcmp(name, LINEAGE_XATTR) == 0))
        return EXTRA_UNKNOWN;
    return extras_find(&i->attr, name, ret_value);
}

bool bytes_call_cached(struct tc_call *call, const char *name)
{
    struct wire_bin value;
    const enum extra_state state = cached_extra(call, name, &value);

    if (state == EXTRA_PRESENT)
        container_of(call, struct bytes_call, call)->bytes = buf_copy(value.p, value.n);
    if (state != EXTRA_UNKNOWN)
        call_finish(call, state == EXTRA_PRESENT ? 0 : -TC_E_NODATA);
    return state != EXTRA_UNKNOWN;
}

static void getxattr_tick(struct tc_call *call)
{
    struct inode *i = call->ino;
    const char *name = container_of(call, struct bytes_call, call)->name;
    struct getxattr_req req = {.ino = i->ino, .name = wire_str_of(name)};

    /* The kernel caches the answer for an open inode until the lease ends. */
    if (call->c->cfg.invalidate_inode && i->opens > 0 && (strcmp(name, ACL_ACCESS) == 0 || strcmp(name, ACL_DEFAULT) == 0) &&
        lease_need_s(call, i))
        return;
    if (container_of(call, struct bytes_call, call)->for_kernel && strcmp(name, ACL_ACCESS) == 0)
        outside_acl_told(i, cached_extra(call, name, NULL) != EXTRA_UNKNOWN);
    if (!*name || !bytes_call_cached(call, name))
        bytes_call_ask(call, MSG_GETXATTR, getxattr_req, &req);
}

static const struct call_kind getxattr_kind = {
    .size = sizeof(struct bytes_call), .op = MOUNT_OP_GETXATTR, .tick = getxattr_tick, .answer = bytes_call_answer,
    .fini = bytes_call_fini};

static struct tc_call *getxattr_start(struct tc_client *c, uint64_t ino, const char *name, bool for_kernel, tc_bytes_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &getxattr_kind, arg);

    call->fn.bytes = fn;
    container_of(call, struct bytes_call, call)->name = tc_strdup(name);
    call_pin(call, inode_get(c, ino));
    container_of(call, struct bytes_call, call)->for_kernel = for_kernel;
    if (c->cfg.invalidate_inode && strncmp(name, "system.", strlen("system.")) == 0)
        call->ino->acls_told = true;
    return call_start(call);
}

struct tc_call *tc_getxattr(struct tc_client *c, uint64_t ino, const char *name, tc_bytes_fn *fn, void *arg)
{
    return getxattr_start(c, ino, name, false, fn, arg);
}

struct tc_call *tc_getxattr_for_kernel(struct tc_client *c, uint64_t ino, const char *name, tc_bytes_fn *fn, void *arg)
{
    return getxattr_start(c, ino, name, true, fn, arg);
}

static void listxattr_tick(struct tc_call *call)
{
    struct inode *i = call->ino;
    struct listxattr_req req = {.ino = i->ino};
    char names[EXTRAS_MAX];
    const int len = i->attr_cached && lease_s_ok(call->c, i) ? extras_list(&i->attr, names) : -TC_E_NODATA;

    if (len < 0) {
        bytes_call_ask(call, MSG_LISTXATTR, listxattr_req, &req);
        return;
    }
    container_of(call, struct bytes_call, call)->bytes = len ? buf_copy(names, (uint32_t)len) : NULL;
    call_finish(call, 0);
}

static const struct call_kind listxattr_kind = {
    .size = sizeof(struct bytes_call), .op = MOUNT_OP_LISTXATTR, .tick = listxattr_tick, .answer = bytes_call_answer,
    .fini = bytes_call_fini};

struct tc_call *tc_listxattr(struct tc_client *c, uint64_t ino, tc_bytes_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &listxattr_kind, arg);

    call->fn.bytes = fn;
    call_pin(call, inode_get(c, ino));
    return call_start(call);
}

/* Setting one, or removing it. */
struct xattr_call {
    struct tc_call call;
    char *name;
    struct buf *value; /* NULL: it is removed */
    uint32_t flags;    /* as tc_setxattr() */
    bool guarded;
    struct guard guard;
};

static void xattr_done(struct rpc *r, int status, const void *res)
{
    struct tc_call *call = r->arg;
    const struct entry_res *e = res;

    call->busy = false;
    if (status == -TC_E_CROSSED && !call->answered) {
        call_wake(call);
        return;
    }
    if (status == 0 && e->has_attr)
        inode_take_attr(call->c, call->ino, &e->attr, false, true);
    call_finish(call, status);
}

static void xattr_fini(struct tc_call *call)
{
    struct xattr_call *x = container_of(call, struct xattr_call, call);

    buf_unref(x->value);
    free(x->name);
    call_unpin(call);
}

/* An access ACL that says no more than a mode is a chmod, where there was none: `cp -a` sets one on every file it makes. */
static bool is_chmod(struct tc_client *c, const struct inode *i, const struct setxattr_req *req, struct setattr_req *ret)
{
    struct wire_str acl = wire_str_of(ACL_ACCESS);
    bool equal = false;

    if (!writeback_ready(c) || req->flags || req->name.n != acl.n || memcmp(req->name.p, acl.p, acl.n) != 0 || acl_check(req->value) < 0 ||
        !i->attr_cached || extras_find(&i->attr, ACL_ACCESS, NULL) != EXTRA_ABSENT || S_ISLNK(i->attr.mode))
        return false;
    *ret = (struct setattr_req){.ino = i->ino, .mask = SET_MODE, .mode = ns_mode_with_acl(req, i->attr.mode, &equal) & 07777,
                                .has_guard = req->has_guard, .guard = req->guard};
    return equal;
}

static void setxattr_tick(struct tc_call *call)
{
    struct xattr_call *x = container_of(call, struct xattr_call, call);
    struct setxattr_req req = {.ino = call->ino->ino, .name = wire_str_of(x->name), .value = {x->value->data, x->value->len},
                               .flags = x->flags & ~TC_XATTR_KILL_SGID, .kill_sgid = x->flags & TC_XATTR_KILL_SGID,
                               .has_guard = x->guarded, .guard = x->guard};
    struct setattr_req mode;

    if (lost_lock_refuses(call) || attr_change_waits(call))
        return;
    call->busy = true;
    if (lease_s_ok(call->c, call->ino) && is_chmod(call->c, call->ino, &req, &mode)) {
        CHANGE(call->c, MSG_SETATTR, setattr_req, &mode, xattr_done, call);
        return;
    }
    CHANGE_ASK(call->c, MSG_SETXATTR, setxattr_req, &req, xattr_done, call);
}

static const struct call_kind setxattr_kind = {
    .size = sizeof(struct xattr_call), .op = MOUNT_OP_SETXATTR, .tick = setxattr_tick, .answer = status_answer, .fini = xattr_fini};

static void removexattr_tick(struct tc_call *call)
{
    const struct inode *i = call->ino;
    const struct xattr_call *x = container_of(call, struct xattr_call, call);
    struct removexattr_req req = {.ino = i->ino, .name = wire_str_of(x->name), .has_guard = x->guarded, .guard = x->guard};

    if (lost_lock_refuses(call))
        return;
    if (!ino_is_view(i->ino) && cached_extra(call, x->name, NULL) == EXTRA_ABSENT) { /* `cp -a` asks it of each directory */
        call_finish(call, -TC_E_NODATA);
        return;
    }
    if (attr_change_waits(call))
        return;
    call->busy = true;
    CHANGE_ASK(call->c, MSG_REMOVEXATTR, removexattr_req, &req, xattr_done, call);
}

static const struct call_kind removexattr_kind = {
    .size = sizeof(struct xattr_call), .op = MOUNT_OP_REMOVEXATTR, .tick = removexattr_tick, .answer = status_answer,
    .fini = xattr_fini};

struct tc_call *tc_change_xattr(struct tc_client *c, uint64_t ino, const char *name, const void *value, size_t len, uint32_t flags,
                                const struct guard *guard, tc_status_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, value ? &setxattr_kind : &removexattr_kind, arg);
    struct xattr_call *x = container_of(call, struct xattr_call, call);

    call->fn.status = fn;
    x->name = tc_strdup(name);
    x->value = value ? buf_copy(value, (uint32_t)len) : NULL;
    x->flags = flags;
    x->guarded = guard;
    if (guard)
        x->guard = *guard;
    call_pin(call, inode_get(c, ino));
    return call_start(call);
}

struct tc_call *tc_setxattr(struct tc_client *c, uint64_t ino, const char *name, const void *value, size_t len, uint32_t flags,
                            tc_status_fn *fn, void *arg)
{
    return tc_change_xattr(c, ino, name, value ? value : "", len, flags, NULL, fn, arg);
}

struct tc_call *tc_removexattr(struct tc_client *c, uint64_t ino, const char *name, tc_status_fn *fn, void *arg)
{
    return tc_change_xattr(c, ino, name, NULL, 0, 0, NULL, fn, arg);
}
