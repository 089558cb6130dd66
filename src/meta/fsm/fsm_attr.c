/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Attributes and extended attributes.
 *
 * All of them may be changed locally by an X holder, so while another session holds X they are
 * refused here (LEASE_CONFLICT: the leader recalls first). Sizes change by the horizon
 * (PROTOCOL 5.1): no data moves.
 */
#include "common/base/test_rules.h"
#include "meta/fsm/fsm_int.h"
#include "meta/fsm/fsm_barrier.h"
#include "meta/fsm/fsm_resend.h"
#include "meta/retention/retention.h"
#include "meta/versions/versions.h"

static void answer_attr(struct fsm *f, uint64_t session, const struct inode *in, bool granted, uint64_t written)
{
    struct entry_res res = {.has_attr = true, .replica_time = f->now, .written = written};

    attr_fill(f, session, in, &f->arena, &res.attr);
    if (granted) {
        res.has_grant = true;
        lease_to_grant(f, in, &res.grant);
    }
    effect_add(f, FSM_ATTR_CHANGED, in->ino, session);
    fsm_reply(f, &entry_res_schema, &res);
}

/* What every change of attributes needs. */
static int attr_begin(struct fsm *f, uint64_t ino, uint64_t session, struct inode **ret)
{
    struct inode *in = fsm_inode_get(f, ino);

    if (!in)
        return -TC_E_STALE;
    *ret = in;
    return lease_check(f, in, session);
}

static void xattr_drop(struct fsm *f, struct inode *in, struct wire_str name, size_t old_len)
{
    row_del(f, key_xattr(in->ino, name));
    in->xattrs--;
    in->xattr_bytes -= (uint32_t)(name.n + old_len);
    inode_dirty(f, in);
}

/* ---- setattr --------------------------------------------------------------------------------- */

static int check_size(const struct fsm *f, const struct inode *in, const struct setattr_req *req)
{
    if (req->size > FSM_SIZE_MAX || req->size_max > FSM_SIZE_MAX)
        return -TC_E_FBIG;
    if (req->size < MAX(in->since, req->size_max) &&
        horizon_after(in, req->size) >= HORIZON_MAX - (TC_RULE(HORIZON_MAX16) ? 1 : 0))
        return -TC_E_LIMIT; /* the holder rewrites behind an older entry first */
    if (req->size > in->size && in->n_horizon >= HORIZON_MAX && fsm_level(f) >= LEVEL_POSIX)
        return -TC_E_LIMIT; /* A size recovery at the larger size would add one more. */
    return 0;
}

static void set_size(struct fsm *f, struct inode *in, const struct setattr_req *req)
{
    uint64_t session = req->ctx.session;
    uint64_t blocks = (req->size + BLOCK_SIZE - 1) / BLOCK_SIZE;
    bool own = lease_own(f, in, session), kept = version_detach(f, in, NULL);

    versions_note_change(f, in, f->now);
    lock_forget(f, in);
    epoch_lift(f, in);
    if (req->size == 0 && !kept)
        version_before_truncate(f, in, req->mask & SET_UNKEPT, DELETER_OF(req));
    in->since = MAX(MAX(in->since, in->size), req->size_max);
    in->bound = MAX(MAX(in->bound, in->since), req->size);
    in->size = req->size;
    if (fsm_has_quotas(f))
        usage_sized(f, in);
    if (own) {
        struct fsm_effect *e = effect_add(f, FSM_X_EPOCH, in->ino, session);

        written_keep(f, in);
        in->lease.epoch = epoch_held_next(f, in);
        e->gterm = in->lease.gterm;
        e->gcount = in->lease.gcount;
        e->epoch = in->epoch;
    } else {
        lease_grant(f, in, session);
    }
    in->lease.reach = MAX(in->lease.reach, in->size);
    if (in->size < in->since && TC_RULE(HORIZON_ENTRY))
        horizon_add(f, in, in->size, in->epoch);
    in->since = MAX(in->since, in->size);
    if (blocks < in->blocks)
        inode_blocks_set(f, in, blocks);
    in->written = 0;
}

/* security.capability goes when a file is written or given away. */
static void kill_caps(struct fsm *f, struct inode *in)
{
    struct wire_str name = wire_str_of("security.capability");
    struct kv_value v = {0};

    if (in->xattrs && row_get(f, key_xattr(in->ino, name), &v) == 0)
        xattr_drop(f, in, name, v.len);
    kv_value_free(&v);
}

bool has_capabilities(struct fsm *f, const struct inode *in)
{
    struct kv_value v = {0};
    bool has = in->xattrs && row_get(f, key_xattr(in->ino, wire_str_of("security.capability")), &v) == 0;

    kv_value_free(&v);
    return has;
}

/* The access ACL follows a chmod. */
static void acl_follow_mode(struct fsm *f, const struct inode *in)
{
    struct key k = key_xattr(in->ino, wire_str_of(ACL_ACCESS));
    struct kv_value v = {0};
    uint8_t *acl;

    if (in->xattrs == 0 || row_get(f, k, &v) < 0)
        return;
    acl = tc_malloc(v.len);
    memcpy(acl, v.data, v.len);
    acl_chmod(acl, v.len, in->mode);
    row_put(f, k, acl, v.len);
    free(acl);
    kv_value_free(&v);
}

int op_setattr(struct fsm *f, const struct setattr_req *req, const struct stream_op *batched)
{
    struct ns_plan plan = {.now = f->now};
    struct inode *in;
    uint64_t written = 0;
    int r;

    r = attr_begin(f, req->ino, req->ctx.session, &in);
    if (r == 0)
        r = ns_setattr(req, &in->ns, &plan);
    if (r == 0 && !batched && (req->mask & (SET_SIZE | SET_MTIME | SET_MTIME_NOW)))
        r = locked_check(f, in);
    if (r == 0 && (req->mask & SET_SIZE))
        r = check_size(f, in, req);
    if (r == 0 && (req->mask & SET_SIZE))
        r = version_detach_check(f, in, NULL);
    if (r == 0 && (req->mask & SET_SIZE))
        r = quota_size(f, in, req->ctx.session, req->size);
    if (r < 0)
        return r;
    if ((req->mask & SET_SIZE) && fsm_level(f) >= LEVEL_SLEEP && !lease_own(f, in, req->ctx.session))
        written = written_last(in);
    if (req->mask & SET_SIZE)
        set_size(f, in, req);
    if (req->mask & (SET_MODE | SET_UID | SET_GID))
        barrier_note_attrs(f, in, req->mask & SET_MODE ? req->mode : in->mode, req->mask & SET_UID ? req->uid : in->uid,
                           req->mask & SET_GID ? req->gid : in->gid, NULL);
    plan_apply_attrs(f, &plan, in);
    revoked_note_inode(f, in, req->ctx.session);
    if (req->mask & (SET_MTIME | SET_MTIME_NOW)) {
        in->utimes_epoch = in->epoch;
        in->utimes_seq = req->vseq;
        if (S_ISREG(in->mode) && in->has_lease) /* The new time can hide a write that has not been committed. */
            protected_note_write(f, in, f->now);
    }
    if (ns_setattr_kills_priv(req) && !S_ISDIR(in->mode))
        kill_caps(f, in);
    if (req->mask & SET_MODE)
        acl_follow_mode(f, in);
    if (!batched)
        answer_attr(f, req->ctx.session, in, req->mask & SET_SIZE, written);
    return 0;
}

/* ---- extended attributes --------------------------------------------------------------------- */

void xattr_set(struct fsm *f, struct inode *in, struct wire_str name, struct wire_bin value,
               bool had, size_t old_len)
{
    row_put(f, key_xattr(in->ino, name), value.p, value.n);
    if (had)
        in->xattr_bytes -= (uint32_t)old_len;
    else {
        in->xattrs++;
        in->xattr_bytes += name.n;
    }
    in->xattr_bytes += value.n;
    inode_dirty(f, in);
}

void xattrs_copy(struct fsm *f, const struct inode *from, struct inode *to)
{
    struct row_bounds bounds;
    struct kv_iter *it;

    to->xattrs = from->xattrs;
    to->xattr_bytes = from->xattr_bytes;
    if (!from->xattrs)
        return;
    it = row_iter(f, &bounds, key_u64(TAB_XATTR, from->ino), key_u64(TAB_XATTR, from->ino + 1));
    for (; kv_iter_valid(it); kv_iter_next(it)) {
        struct slice key = kv_iter_key(it);
        struct wire_str name = {(const char *)key.data + 9, (uint32_t)(key.len - 9)};

        row_put(f, key_xattr(to->ino, name), kv_iter_value(it).data, kv_iter_value(it).len);
    }
    row_iter_end(f, it);
}

bool xattrs_reap(struct fsm *f, struct inode *in)
{
    struct row_bounds bounds;
    struct kv_iter *it;

    if (in->xattrs <= REAP_XATTRS || fsm_level(f) < LEVEL_POSIX)
        return true;
    it = row_iter(f, &bounds, key_u64(TAB_XATTR, in->ino), key_u64(TAB_XATTR, in->ino + 1));
    for (uint32_t n = 0; n < REAP_XATTRS; n++, kv_iter_next(it)) {
        struct slice key;

        if (!kv_iter_valid(it)) { /* The count was too high, which must not keep the orphan forever. */
            in->xattrs = in->xattr_bytes = 0;
            inode_dirty(f, in);
            break;
        }
        key = kv_iter_key(it);
        xattr_drop(f, in, (struct wire_str){(const char *)key.data + 9, (uint32_t)(key.len - 9)}, kv_iter_value(it).len);
    }
    row_iter_end(f, it);
    return false;
}

static bool name_is(struct wire_str name, const char *s)
{
    return name.n == strlen(s) && !memcmp(name.p, s, name.n);
}

static int xattr_name_check(struct wire_str name)
{
    if (name.n > FSM_XATTR_NAME_MAX)
        return -TC_E_RANGE;
    return name.n == 0 || memchr(name.p, 0, name.n) ? -TC_E_INVAL : 0;
}

/* *ret_had and the length of the value there is. */
static int xattr_find(struct fsm *f, uint64_t ino, struct wire_str name, bool *ret_had,
                      size_t *ret_len)
{
    struct kv_value v = {0};
    int r = row_get(f, key_xattr(ino, name), &v);

    if (r < 0 && r != -TC_E_NOENT)
        return r;
    *ret_had = r == 0;
    *ret_len = r == 0 ? v.len : 0;
    kv_value_free(&v);
    return 0;
}

/* An ACL may be only what the mode says: *ret_drop then. */
static int xattr_acl(struct inode *in, const struct setxattr_req *req, uint32_t *mode,
                     bool *ret_drop)
{
    bool access = name_is(req->name, ACL_ACCESS);

    *mode = in->mode;
    *ret_drop = false;
    if (!access && !name_is(req->name, ACL_DEFAULT))
        return 0;
    if (S_ISLNK(in->mode))
        return -TC_E_OPNOTSUPP;
    if (!access && !S_ISDIR(in->mode))
        return -TC_E_ACCES;
    if (req->value.n <= 4) { /* an empty one removes */
        *ret_drop = true;
        return 0;
    }
    if (acl_check(req->value) < 0)
        return -TC_E_INVAL;
    if (access)
        *mode = ns_mode_with_acl(req, in->mode, ret_drop);
    return 0;
}

enum { XATTR_FLAG_CREATE = 1, XATTR_FLAG_REPLACE = 2 };

int op_setxattr(struct fsm *f, const struct setxattr_req *req)
{
    struct inode *in;
    size_t old_len = 0;
    uint32_t mode = 0;
    bool had = false, drop = false;
    int r;

    r = xattr_name_check(req->name);
    if (r < 0)
        return r;
    if (req->value.n > FSM_XATTR_VALUE_MAX)
        return -TC_E_RANGE;
    r = attr_begin(f, req->ino, req->ctx.session, &in);
    if (r == 0)
        r = xattr_acl(in, req, &mode, &drop);
    if (r == 0)
        r = locked_check_xattr(f, in, req->name, req->value);
    if (r == 0)
        r = xattr_find(f, req->ino, req->name, &had, &old_len);
    if (r < 0)
        return r;
    if ((req->flags & XATTR_FLAG_CREATE) && had)
        return -TC_E_EXIST;
    if ((req->flags & XATTR_FLAG_REPLACE) && !had)
        return -TC_E_NODATA;
    if (!drop && in->xattr_bytes - (had ? old_len : 0) + (had ? 0 : req->name.n) + req->value.n >
                     FSM_XATTR_TOTAL_MAX)
        return -TC_E_NOSPC;
    if (!drop && !had && in->xattrs >= FSM_XATTRS_MAX && fsm_level(f) >= LEVEL_POSIX)
        return -TC_E_NOSPC;
    if (name_is(req->name, ACL_ACCESS))
        barrier_note_attrs(f, in, mode, in->uid, in->gid, drop ? &(struct wire_bin){0} : &req->value);
    in->mode = mode;
    if (!drop)
        xattr_set(f, in, req->name, req->value, had, old_len);
    else if (had)
        xattr_drop(f, in, req->name, old_len);
    in->ctime = MAX(in->ctime, f->now);
    inode_touch(f, in);
    revoked_note_inode(f, in, req->ctx.session);
    answer_attr(f, req->ctx.session, in, false, 0);
    return 0;
}

int op_removexattr(struct fsm *f, const struct removexattr_req *req)
{
    struct inode *in;
    size_t old_len = 0;
    bool had = false;
    int r;

    r = xattr_name_check(req->name);
    if (r == 0)
        r = attr_begin(f, req->ino, req->ctx.session, &in);
    if (r == 0)
        r = locked_check_xattr(f, in, req->name, (struct wire_bin){0});
    if (r == 0)
        r = xattr_find(f, req->ino, req->name, &had, &old_len);
    if (r < 0)
        return r;
    if (!had)
        return -TC_E_NODATA;
    if (name_is(req->name, ACL_ACCESS))
        barrier_note_attrs(f, in, in->mode, in->uid, in->gid, &(struct wire_bin){0});
    xattr_drop(f, in, req->name, old_len);
    in->ctime = MAX(in->ctime, f->now);
    inode_touch(f, in);
    revoked_note_inode(f, in, req->ctx.session);
    answer_attr(f, req->ctx.session, in, false, 0);
    return 0;
}
