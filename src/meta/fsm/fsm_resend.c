/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements fsm_resend.h. tests/model/resend.c checks the rules.
 *
 * The mark is in the inode's row, so it needs no sweep: it has no effect on the operations of later incarnations or other sessions. The
 * mark of a directory also has a set of the names and inodes that others have changed in it. The set holds hashes, in buckets that are rows
 * of their own. A collision or a full bucket can only cause a loss, which is reported.
 */
#include "meta/fsm/fsm_resend.h"

#include "common/base/test_rules.h"
#include "meta/fsm/fsm_int.h"
#include "meta/fsm/standing.h"
#include "meta/versions/protected_tree.h"
#include "namespace/ops.h"

#define BUCKETS 32u /* Each has a bit in inode.revoked_changes. */
#define BUCKET_HASHES 256u
#define CHANGED_ITSELF (UINT64_C(1) << BUCKETS)

/* ---- the mark ---- */

static struct key bucket_key(const struct inode *dir, unsigned bucket)
{
    return key_u64x2(TAB_CHANGED, dir->ino, bucket);
}

static void changes_set(struct fsm *f, struct inode *in, uint64_t changes)
{
    for (unsigned bucket = 0; bucket < BUCKETS; bucket++) {
        if (in->revoked_changes >> bucket & 1)
            row_del(f, bucket_key(in, bucket));
    }
    in->revoked_changes = changes;
    inode_dirty(f, in);
}

void revoked_forget(struct fsm *f, struct inode *in)
{
    if (!in->revoked_session)
        return;
    changes_set(f, in, 0);
    in->revoked_session = in->revoked_incarnation = in->revoked_grant = 0;
}

void revoked_mark(struct fsm *f, struct inode *in, const struct session *s, uint64_t gcount)
{
    if (fsm_level(f) < LEVEL_POSIX)
        return;
    /* A file's lease can be reacquired and revoked again while older operations are still pending. */
    changes_set(f, in, in->revoked_session == s->id && S_ISREG(in->mode) ? in->revoked_changes : 0);
    in->revoked_session = s->id;
    in->revoked_incarnation = s->incarnation;
    in->revoked_grant = f->change_base + gcount;
}

uint64_t fsm_revoked_session(struct fsm *f, uint64_t ino)
{
    const struct inode *in;

    inode_cache_trim(f);
    in = fsm_inode_get(f, ino);
    f->io_error = 0;
    return in ? in->revoked_session : 0;
}

/* ---- the changes of other clients ---- */

static uint32_t hash_of_ino(uint64_t ino)
{
    return (uint32_t)(ino * UINT64_C(0x9e3779b97f4a7c15) >> 32);
}

static uint32_t hash_of_name(const struct fsm *f, struct wire_str name)
{
    return (uint32_t)name_cookie(f, name);
}

/* Whether @hash is in the set of @dir. The caller frees *@ret_bucket. */
static bool bucket_find(struct fsm *f, const struct inode *dir, uint32_t hash, struct kv_value *ret_bucket)
{
    if (!(dir->revoked_changes >> hash % BUCKETS & 1))
        return false;
    if (row_get(f, bucket_key(dir, hash % BUCKETS), ret_bucket) < 0) /* A restore does not load these rows. */
        return true;
    for (struct rowget g = rowget_of(value_slice(ret_bucket)); g.p < g.end && !g.bad;) {
        if (get_u32(&g) == hash)
            return true;
    }
    return false;
}

static bool set_has(struct fsm *f, const struct inode *dir, uint32_t hash)
{
    struct kv_value bucket = {0};
    const bool found = bucket_find(f, dir, hash, &bucket);

    kv_value_free(&bucket);
    return found;
}

static void set_add(struct fsm *f, struct inode *dir, uint32_t hash)
{
    uint8_t row[BUCKET_HASHES * sizeof(hash)];
    struct rowbuf b = {row, row + sizeof(row), false};
    struct kv_value bucket = {0};
    const bool found = bucket_find(f, dir, hash, &bucket);

    if (!found && bucket.len + sizeof(hash) > sizeof(row)) {
        changes_set(f, dir, CHANGED_ITSELF);
    } else if (!found) {
        if (bucket.len)
            put_bytes(&b, bucket.data, bucket.len);
        put_u32(&b, hash);
        row_put(f, bucket_key(dir, hash % BUCKETS), row, (size_t)(b.p - row));
        dir->revoked_changes |= UINT64_C(1) << hash % BUCKETS;
        inode_dirty(f, dir);
    }
    kv_value_free(&bucket);
}

/* Whether a change of @in by the session @by must be recorded. */
static bool is_watched(struct fsm *f, struct inode *in, uint64_t by)
{
    if (in && in->revoked_session && !fsm_session_live(f, in->revoked_session))
        revoked_forget(f, in);
    return in && in->revoked_session && in->revoked_session != by && !(in->revoked_changes & CHANGED_ITSELF) && TC_RULE(CONTRADICTED);
}

/* The directory that has the only name of @in, or NULL. */
static struct inode *sole_directory(struct fsm *f, const struct inode *in)
{
    return dir_above(f, in, ANCESTRY_TREES);
}

void revoked_note_inode(struct fsm *f, struct inode *in, uint64_t by)
{
    struct inode *dir = fsm_level(f) >= LEVEL_POSIX ? sole_directory(f, in) : NULL;

    if (is_watched(f, in, by))
        changes_set(f, in, CHANGED_ITSELF);
    if (is_watched(f, dir, by))
        set_add(f, dir, hash_of_ino(in->ino));
}

void revoked_note_name(struct fsm *f, struct inode *dir, struct wire_str name, struct inode *in)
{
    if (is_watched(f, dir, f->res->session))
        set_add(f, dir, hash_of_name(f, name));
    if (in->nlink == 0) /* A new inode is in nobody's write-back log. */
        return;
    revoked_note_inode(f, in, f->res->session);
    if (is_watched(f, dir, f->res->session)) /* An operation on the inode is judged by the directory in which it is by then. */
        set_add(f, dir, hash_of_ino(in->ino));
}

/* ---- the verdict ---- */

struct verdict {
    struct fsm *f;
    const struct session *s;
    uint32_t incarnation; /* under which the operation was acknowledged */
    bool revoked, contradicted;
    struct inode *dirs[2], *subject; /* of its names, and the inode that it links or changes */
    uint64_t inos[RESEND_INOS];
    unsigned n_inos;
};

static bool is_marked(const struct inode *in, const struct session *s, uint32_t incarnation)
{
    return incarnation && in->revoked_session == s->id && incarnation < in->revoked_incarnation;
}

bool revoked_from(const struct fsm *f, const struct inode *in, const struct session *s)
{
    return is_marked(in, s, f->resent);
}

bool revoked_and_reacquired(const struct fsm *f, const struct inode *in, const struct session *s)
{
    return revoked_from(f, in, s) && lease_own(f, in, s->id) && f->change_base + in->lease.gcount > in->revoked_grant;
}

static void weigh(struct verdict *v, const struct inode *in)
{
    unsigned k = 0;

    while (k < v->n_inos && v->inos[k] != in->ino)
        k++;
    ASSERT(k < RESEND_INOS);
    v->inos[k] = in->ino;
    v->n_inos = MAX(v->n_inos, k + 1);
    v->revoked = v->revoked || is_marked(in, v->s, v->incarnation);
}

static bool has_changed_itself(const struct verdict *v, const struct inode *in)
{
    return is_marked(in, v->s, v->incarnation) && (in->revoked_changes & CHANGED_ITSELF);
}

/* Whether another client has changed the name or inode with @hash in @dir, or @dir itself. */
static bool has_changed_in(const struct verdict *v, const struct inode *dir, uint32_t hash)
{
    return has_changed_itself(v, dir) || (is_marked(dir, v->s, v->incarnation) && set_has(v->f, dir, hash));
}

/* An inode has only one mark. If another client's is newer than the delegation of @dir, it may have replaced one that was contradicted. */
static bool mark_may_be_replaced(const struct verdict *v, const struct inode *in, const struct inode *dir)
{
    const uint64_t granted = lease_own(v->f, dir, v->s->id) ? v->f->change_base + dir->lease.gcount : dir->revoked_grant;

    return in->revoked_session && in->revoked_session != v->s->id && in->revoked_grant > granted;
}

/* Considers the inode @in, which has a name in @dir unless that is NULL. */
static void weigh_inode(struct verdict *v, const struct inode *in, const struct inode *dir)
{
    weigh(v, in);
    v->contradicted = v->contradicted || has_changed_itself(v, in);
    if (!dir)
        return;
    weigh(v, dir);
    v->contradicted = v->contradicted || has_changed_in(v, dir, hash_of_ino(in->ino)) ||
                      (!lease_own(v->f, in, v->s->id) && mark_may_be_replaced(v, in, dir));
}

static void weigh_name(struct verdict *v, const struct inode *dir, struct wire_str name)
{
    const struct inode *in;
    struct dslot slot;

    weigh(v, dir);
    v->contradicted = v->contradicted || has_changed_in(v, dir, hash_of_name(v->f, name));
    if (name_check(name) < 0 || dslot_find(v->f, dir->ino, name, &slot) < 0 || !slot.found)
        return;
    in = fsm_inode_get(v->f, slot.ino);
    if (in)
        weigh_inode(v, in, dir);
}

/* An operation whose operands are missing is left to fail by itself. */
static struct verdict judge(struct fsm *f, const struct session *s, uint32_t type, const void *req)
{
    const struct ns_operands o = ns_op_find(type)->operands(req);
    struct verdict v = {.f = f, .s = s, .incarnation = ((const struct req_ctx *)req)->incarnation};

    if (fsm_level(f) < LEVEL_POSIX || !v.incarnation || v.incarnation >= s->incarnation)
        return v;
    for (unsigned k = 0; k < o.n_names; k++) {
        v.dirs[k] = fsm_inode_get(f, o.names[k].dir);
        if (v.dirs[k] && S_ISDIR(v.dirs[k]->mode))
            weigh_name(&v, v.dirs[k], o.names[k].name);
        else
            v.dirs[k] = NULL;
    }
    v.subject = o.has_ino ? fsm_inode_get(f, o.ino) : NULL;
    if (v.subject)
        weigh_inode(&v, v.subject, sole_directory(f, v.subject));
    return v;
}

/* A delegation guarantees these conditions, so a batch does not check them. They can have changed above the directories. */
static bool surroundings_allow(const struct verdict *v, uint32_t type)
{
    struct fsm *f = v->f;

    for (unsigned k = 0; k < ARRAY_SIZE(v->dirs) && v->dirs[k]; k++) {
        if (protected_root(f, v->dirs[k]) || trash_contains(f, v->dirs[k]))
            return false;
    }
    if (!v->dirs[0])
        return true;
    if (type == MSG_MAKE)
        return quota_make(f, v->dirs[0]) == 0;
    if (v->subject)
        return quota_link(f, v->subject, v->dirs[0]) == 0 && protected_link_check(f, v->subject, v->dirs[0]) == 0;
    return !v->dirs[1] || quota_nearest(f, v->dirs[0]) == quota_nearest(f, v->dirs[1]);
}

static bool is_lost(const struct verdict *v, const struct stream_req *batch)
{
    return v->contradicted || (v->revoked && (!batch->resends || v->s->evicted || !TC_RULE(RESEND)));
}

int resend_check(struct fsm *f, const struct stream_req *batch, uint32_t type, const void *req, bool is_first)
{
    const struct verdict v = judge(f, session_find(f, batch->ctx.session), type, req);

    if (is_lost(&v, batch) || (v.revoked && !surroundings_allow(&v, type)) || (is_first && (f->expected & BATCH_DEADLOCK)))
        return -TC_E_LEASE_LOST;
    if (!v.revoked)
        return 0;
    if (!is_first || !(f->expected & BATCH_RECALLED))
        return -TC_E_AGAIN;
    f->resent = v.incarnation;
    for (unsigned k = 0; k < v.n_inos; k++) { /* A grant may have been in the log ahead of this entry. */
        if (lease_check(f, fsm_inode_get(f, v.inos[k]), v.s->id) < 0)
            return -TC_E_AGAIN;
    }
    return 0;
}

/* The file keeps the size reservation that its creator has assumed, even if a quota would no longer grant that. */
static void made(struct fsm *f, const struct session *s, const struct stream_op *op, const struct make_req *req)
{
    struct inode *in = fsm_inode_get(f, op->ino);

    if (op->time)
        in->atime = in->mtime = MIN(op->time, f->now);
    if (in->has_lease)
        in->lease.reach = req->reach ? MIN(req->reach, FSM_REACH_MIN) : FSM_REACH_MIN;
    if (S_ISDIR(in->mode))
        revoked_mark(f, in, s, f->index);
}

/* Other clients may refer to the inode, although its new directory can still be delegated to the sender. */
static void moved(struct fsm *f, const struct session *s, const struct rename_req *req)
{
    struct dslot slot;
    struct inode *in = dslot_find(f, req->new_parent, req->new_name, &slot) == 0 && slot.found ? fsm_inode_get(f, slot.ino) : NULL;

    if (in && req->parent != req->new_parent && !revoked_from(f, in, s)) {
        revoked_forget(f, in);
        revoked_mark(f, in, s, f->index);
    }
}

void resend_done(struct fsm *f, const struct session *s, const struct stream_op *op, const void *req)
{
    if (op->type == MSG_MAKE)
        made(f, s, op, req);
    else if (op->type == MSG_RENAME)
        moved(f, s, req);
}

unsigned fsm_resend_recalls(struct fsm *f, const struct stream_req *req, uint64_t ret[RESEND_INOS])
{
    const struct session *s = session_find(f, req->ctx.session);
    const struct stream_op *first = req->ops.items;
    struct wire_arena arena = {0};
    struct verdict v = {0};
    union ns_writeback_req m;

    if (!s || s->incarnation == 1 || req->resends < s->incarnation || req->ops.n == 0)
        return 0;
    inode_cache_trim(f);
    if (ns_writeback_decode(first->type, slice_of(first->body.p, first->body.n), &arena, &m) == 0)
        v = judge(f, s, first->type, &m);
    wire_arena_fini(&arena);
    f->io_error = 0;
    memcpy(ret, v.inos, sizeof(v.inos));
    return v.revoked && !is_lost(&v, req) ? v.n_inos : 0;
}
