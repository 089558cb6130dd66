/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Names: make, link, unlink, rename, and the end of inodes without any.
 *
 * Each operation looks up its operands, gets an error or a plan from the rules (namespace/rules.h), makes the checks that only the
 * state machine can make, and applies the plan. An inode that lost its last name becomes an orphan and stays complete until REAP,
 * because only the leader knows who still has it open.
 */
#include "common/base/test_rules.h"
#include "meta/class/class.h"
#include "meta/fsm/fsm_int.h"
#include "meta/fsm/fsm_resend.h"
#include "meta/fsm/standing.h"
#include "meta/owners/owners.h"
#include "meta/restore/fsm_salvage.h"
#include "meta/retention/retention.h"
#include "meta/versions/protected_tree.h"
#include "meta/versions/versions.h"
#include "namespace/expect.h"

int expect_check(const struct fsm *f, const struct expected *e, const struct inode *in, uint64_t session)
{
    if (fsm_level(f) < LEVEL_EXPECT || !TC_RULE(EXPECT))
        return 0; /* older servers apply the same entry without seeing the condition */
    if (!in)
        return expected_holds(e, NULL) ? 0 : -TC_E_CHANGED;
    /* A file's lease holder may have uncommitted writes. The sender's own changes to a directory precede this entry (11.4). */
    if ((S_ISDIR(in->mode) ? lease_check(f, in, session) < 0 : lease_held(f, in)) && TC_RULE(EXPECT_HELD))
        return -TC_E_LEASE_CONFLICT;
    return expected_holds(e, &(struct attr){.ino = in->ino, .size = in->size, .mtime = in->mtime, .ctime = in->ctime}) ? 0 : -TC_E_CHANGED;
}

/* ---- applying a plan ------------------------------------------------------------------------- */

struct names_op {
    struct inode *inodes[NS_ROLES];
    struct dentry entries[2]; /* in NS_DIR and NS_DIR2 */
    struct dslot slots[2];
    struct deletion how;
    struct ns_plan plan;
};

static void plan_apply(struct fsm *f, const struct ns_plan *plan, const struct names_op *op)
{
    struct ns_inode *attrs[NS_ROLES];

    for (unsigned i = 0; i < NS_ROLES; i++)
        attrs[i] = op->inodes[i] ? &op->inodes[i]->ns : NULL;
    for (const struct ns_change *c = plan->changes; c < plan->changes + plan->n; c++) {
        struct inode *in = op->inodes[c->inode];

        switch (c->kind) {
        case NS_ENTRY_ADD:
        case NS_ENTRY_MOVE:
            dentry_add(f, &op->entries[c->dir], in, c->kind == NS_ENTRY_MOVE ? &op->entries[ns_other_dir(c->dir)] : NULL);
            break;
        case NS_ENTRY_REMOVE:
            dentry_remove(f, &op->entries[c->dir], in, &op->how);
            break;
        case NS_SET_ATTRS:
        case NS_SET_CTIME:
        case NS_SET_MTIME:
            ns_apply(plan, c, attrs);
            inode_touch(f, in);
            break;
        }
    }
}

void plan_apply_attrs(struct fsm *f, const struct ns_plan *plan, struct inode *in)
{
    plan_apply(f, plan, &(struct names_op){.inodes[NS_INODE] = in});
}

/* Finds the directory @parent, which has the role @dir, and the slot of @name in it. */
static int entry_find(struct fsm *f, struct names_op *op, enum ns_role dir, uint64_t parent, struct wire_str name, uint64_t session)
{
    int r = dir_get(f, parent, session, &op->inodes[dir]);

    if (r == 0)
        r = dslot_find(f, parent, name, &op->slots[dir]);
    op->entries[dir] = (struct dentry){.dir = op->inodes[dir], .cookie = op->slots[dir].cookie, .name = name};
    return r;
}

/* Loads the inode that the name in @dir refers to, if there is one, for @role. */
static int entry_load(struct fsm *f, struct names_op *op, enum ns_role dir, enum ns_role role)
{
    op->inodes[role] = op->slots[dir].found ? fsm_inode_get(f, op->slots[dir].ino) : NULL;
    return op->slots[dir].found && !op->inodes[role] ? -TC_E_DAMAGED : 0;
}

static struct ns_entry entry_of(const struct fsm *f, const struct inode *dir, const struct inode *in, uint64_t session)
{
    struct ns_entry e = {.dir = &dir->ns, .inode = in ? &in->ns : NULL};

    if (in && S_ISDIR(in->mode) && lease_check(f, in, session) < 0)
        e.pinned = -TC_E_LEASE_CONFLICT;
    else if (in && S_ISDIR(in->mode) && (fsm_has_snapshots(f, in->ino) || in->version_rows))
        e.pinned = -TC_E_NOTEMPTY;
    return e;
}

static void reply_names(struct fsm *f, uint64_t session, const struct names_op *op, struct entry_res *res)
{
    struct attr *const attrs[NS_ROLES] = {&res->dir, &res->dir2, &res->attr, &res->replaced};

    for (unsigned i = 0; i < NS_ROLES; i++) {
        if (op->inodes[i])
            attr_fill(f, session, op->inodes[i], &f->arena, attrs[i]);
    }
    res->has_dir = true;
    res->has_dir2 = op->inodes[NS_DIR2] && op->inodes[NS_DIR2] != op->inodes[NS_DIR];
    res->has_attr = op->inodes[NS_INODE];
    res->has_replaced = op->inodes[NS_REPLACED];
    res->change = res->dir.change;
    res->replica_time = f->now;
    fsm_reply(f, &entry_res_schema, res);
}

/* ---- make ------------------------------------------------------------------------------------ */

static uint64_t ino_next(struct fsm *f, const struct make_req *req, const struct inode *dir)
{
    uint64_t ino = INO_ROOT + 1;

    while (!TC_RULE(IDS_ONCE) && ino < f->next_ino && fsm_inode_get(f, ino))
        ino++;
    return share_ino(f, req, dir, TC_RULE(IDS_ONCE) || ino == f->next_ino ? f->next_ino++ : ino);
}

/* The default ACL of its directory limits the mode of the new inode @in, and becomes its access ACL if the mode cannot express it. */
static void acl_pass_on(struct fsm *f, struct inode *in, struct wire_bin acl)
{
    uint8_t *access = tc_malloc(acl.n);

    memcpy(access, acl.p, acl.n);
    if (S_ISDIR(in->mode))
        xattr_set(f, in, wire_str_of(ACL_DEFAULT), acl, false, 0);
    if (acl_inherit(access, acl.n, &in->mode))
        xattr_set(f, in, wire_str_of(ACL_ACCESS), (struct wire_bin){access, acl.n}, false, 0);
    free(access);
}

static void make_apply(struct fsm *f, const struct make_req *req, struct names_op *op, uint64_t ino, struct wire_bin acl)
{
    struct inode *in = op->inodes[NS_INODE] = inode_new(f, ino);

    in->epoch = f->epoch_floor; /* 0, but after a dump was loaded */
    in->clean = true;
    in->tells = S_ISDIR(req->mode) && fsm_level(f) >= LEVEL_STREAM;
    f->n_inodes++;
    plan_apply(f, &op->plan, op);
    if (S_ISLNK(in->mode))
        row_put(f, key_u64(TAB_TARGET, in->ino), req->target.p, req->target.n);
    if (acl.n)
        acl_pass_on(f, in, acl);
}

/* Grants the write lease or delegation that the creator asked for, if it can have one. */
static bool make_grant(struct fsm *f, const struct make_req *req, const struct names_op *op, bool batched)
{
    if (!(req->want & LEASE_X))
        return false;
    if (S_ISREG(req->mode))
        lease_grant(f, op->inodes[NS_INODE], req->ctx.session);
    else if (S_ISDIR(req->mode) && fsm_level(f) >= LEVEL_STREAM &&
             (batched ||
              (!protected_root(f, op->inodes[NS_DIR]) && credit_take(f, op->inodes[NS_INODE], req->ctx.session, req->takes_credit))))
        dir_lease_grant(f, op->inodes[NS_INODE], req->ctx.session);
    else
        return false;
    return true;
}

int op_make(struct fsm *f, const struct make_req *req, const struct stream_op *batched)
{
    struct names_op op = {.plan.now = f->now};
    struct entry_res res = {0};
    struct kv_value acl = {0};
    struct inode *dir;
    int r = new_inode_check(req);

    if (r == 0)
        r = entry_find(f, &op, NS_DIR, req->parent, req->name, req->ctx.session);
    if (r != 0)
        return r;
    dir = op.inodes[NS_DIR];
    res.existed = op.slots[NS_DIR].found;
    if (!res.existed && dir->xattrs > 0 && !S_ISLNK(req->mode))
        (void)row_get(f, key_xattr(dir->ino, wire_str_of(ACL_DEFAULT)), &acl);
    op.plan.level = fsm_level(f);
    r = ns_create(req, &dir->ns, res.existed, acl.len > 0, &op.plan);
    if (r == 0)
        r = res.existed ? entry_load(f, &op, NS_DIR, NS_INODE) : share_check(f, req);
    if (r == 0 && !res.existed && !batched)
        r = quota_make(f, dir);
    if (r == 0 && !res.existed) {
        make_apply(f, req, &op, batched ? batched->ino : ino_next(f, req, dir), (struct wire_bin){acl.data, (uint32_t)acl.len});
        res.has_grant = make_grant(f, req, &op, batched);
        if (batched)
            credit_spend(f, dir, op.inodes[NS_INODE], req->reach);
    }
    kv_value_free(&acl);
    if (r < 0 || batched)
        return r;
    if (res.has_grant)
        lease_to_grant(f, op.inodes[NS_INODE], &res.grant);
    reply_names(f, req->ctx.session, &op, &res);
    return 0;
}

/* ---- link, unlink, rename -------------------------------------------------------------------- */

static int names_finish(struct fsm *f, uint64_t session, const struct names_op *op, bool batched)
{
    plan_apply(f, &op->plan, op);
    if (!batched)
        reply_names(f, session, op, &(struct entry_res){0});
    return 0;
}

int op_link(struct fsm *f, const struct link_req *req, const struct stream_op *batched)
{
    struct names_op op = {.plan.now = f->now};
    struct inode *in;
    int r = name_check(req->name);

    if (r == 0)
        r = share_border(req->ino, req->parent);
    if (r == 0)
        r = entry_find(f, &op, NS_DIR, req->parent, req->name, req->ctx.session);
    if (r != 0)
        return r;
    in = op.inodes[NS_INODE] = fsm_inode_get(f, req->ino);
    r = in ? ns_link(&in->ns, op.slots[NS_DIR].found, &op.plan) : -TC_E_STALE;
    if (r == 0 && !batched)
        r = protected_link_check(f, in, op.inodes[NS_DIR]);
    if (r == 0 && !batched)
        r = quota_link(f, in, op.inodes[NS_DIR]);
    if (r == 0 && !batched)
        r = quota_link_count(f, in, in->home, op.inodes[NS_DIR], in->nlink + 1);
    return r < 0 ? r : names_finish(f, req->ctx.session, &op, batched);
}

void name_delete(struct fsm *f, struct inode *dir, uint64_t cookie, struct wire_str name, struct inode *in, const struct deletion *how)
{
    struct names_op op = {.inodes = {[NS_DIR] = dir, [NS_REPLACED] = in}, .entries = {{dir, cookie, name, false}}, .how = *how,
                          .plan.now = f->now};
    int r = ns_unlink(&(struct unlink_req){0}, &(struct ns_entry){.dir = &dir->ns, .inode = &in->ns}, &op.plan);

    ASSERT(r == 0);
    plan_apply(f, &op.plan, &op);
}

static int unlink_check(struct fsm *f, const struct unlink_req *req, struct names_op *op)
{
    uint64_t session = req->ctx.session;
    struct ns_entry entry;
    int r = name_check(req->name);

    if (r == 0)
        r = entry_find(f, op, NS_DIR, req->parent, req->name, session);
    if (r == 0)
        r = entry_load(f, op, NS_DIR, NS_REPLACED);
    if (r == 0 && op->inodes[NS_REPLACED] && req->has_expect)
        r = expect_check(f, &req->expect, op->inodes[NS_REPLACED], session);
    if (r != 0)
        return r;
    entry = entry_of(f, op->inodes[NS_DIR], op->inodes[NS_REPLACED], session);
    r = ns_unlink(req, &entry, &op->plan);
    return r < 0 || entry_is_batch(f) ? r : locked_check_unlink(f, op->inodes[NS_REPLACED]);
}

int op_unlink(struct fsm *f, const struct unlink_req *req, const struct stream_op *batched)
{
    struct names_op op = {.how = {.written = req->written, .size = req->size, .hot_journal = req->hot_journal, .by = DELETER_OF(req)},
                          .plan.now = f->now};
    int r = unlink_check(f, req, &op);

    return r < 0 ? r : names_finish(f, req->ctx.session, &op, batched);
}

bool fsm_would_unlink(struct fsm *f, const struct unlink_req *req)
{
    inode_cache_trim(f);
    return io_error_take(f, unlink_check(f, req, &(struct names_op){0})) == 0;
}

/* Returns INVAL if @in is the directory @dir or one of its ancestors. */
static int check_loop(struct fsm *f, const struct inode *in, const struct inode *dir)
{
    while (dir->ino != INO_ROOT) {
        if (dir == in)
            return -TC_E_INVAL;
        dir = dir_above(f, dir, ANCESTRY_FORMER);
        if (!dir)
            return -TC_E_DAMAGED;
    }
    return 0;
}

static int rename_find(struct fsm *f, const struct rename_req *req, struct names_op *op)
{
    uint64_t session = req->ctx.session;
    int r = req->flags > RENAME_FLAG_EXCHANGE ? -TC_E_INVAL : name_check(req->name);

    if (r == 0)
        r = name_check(req->new_name);
    if (r == 0)
        r = share_border(req->parent, req->new_parent);
    if (r == 0)
        r = entry_find(f, op, NS_DIR, req->parent, req->name, session);
    if (r == 0)
        r = entry_find(f, op, NS_DIR2, req->new_parent, req->new_name, session);
    if (r == 0)
        r = entry_load(f, op, NS_DIR, NS_INODE);
    if (r != 0 || !op->inodes[NS_INODE])
        return r;
    r = entry_load(f, op, NS_DIR2, NS_REPLACED);
    if (r == 0 && req->has_expect)
        r = expect_check(f, &req->expect, op->inodes[NS_INODE], session);
    if (r == 0 && req->has_expect_new)
        r = expect_check(f, &req->expect_new, op->inodes[NS_REPLACED], session);
    return r;
}

static int rename_plan(struct fsm *f, const struct rename_req *req, struct names_op *op)
{
    const struct inode *dir = op->inodes[NS_DIR], *dir2 = op->inodes[NS_DIR2], *in = op->inodes[NS_INODE], *old = op->inodes[NS_REPLACED];
    struct ns_entry from = entry_of(f, dir, in, req->ctx.session), to = entry_of(f, dir2, old, req->ctx.session);
    bool guard_trash = fsm_level(f) >= LEVEL_RETENTION && f->snapshots;

    if (dir != dir2 && in && S_ISDIR(in->mode)) {
        from.loop = check_loop(f, in, dir2);
        to.in_trash = guard_trash && trash_contains(f, dir2);
    }
    if (dir != dir2 && old && S_ISDIR(old->mode) && (req->flags & RENAME_FLAG_EXCHANGE)) {
        to.loop = check_loop(f, old, dir);
        from.in_trash = guard_trash && trash_contains(f, dir);
    }
    op->plan.level = fsm_level(f);
    return ns_rename(req, &from, &to, &op->plan);
}

/* May the inode with the role @moved leave the directory @from for the other one? */
static int move_check(struct fsm *f, const struct names_op *op, enum ns_role moved, enum ns_role from, bool exchange, bool batched)
{
    const struct inode *in = op->inodes[moved];

    if (S_ISDIR(in->mode)) /* Clients move no directory to another parent in a batch. */
        return batched && op->inodes[NS_DIR] == op->inodes[NS_DIR2]
                   ? 0
                   : protected_move_check(f, in, op->inodes[from], op->inodes[ns_other_dir(from)]);
    if (exchange) /* The limits on clones can be checked for only one file in advance. */
        return is_version(f, in, &op->entries[from]) ? -TC_E_INVAL : 0;
    return version_detach_check(f, in, &op->entries[from]);
}

static int rename_locks_check(struct fsm *f, const struct rename_req *req, const struct names_op *op, bool exchange)
{
    const struct inode *dir = op->inodes[NS_DIR], *dir2 = op->inodes[NS_DIR2], *in = op->inodes[NS_INODE], *old = op->inodes[NS_REPLACED];
    int r = locked_check(f, in);

    if (r == 0)
        r = exchange ? locked_check(f, old) : locked_check_unlink(f, old);
    if (r == 0 && exchange)
        r = write_once_move_check(f, old, dir2, dir, DELETER_OF(req));
    return r < 0 ? r : write_once_move_check(f, in, dir, dir2, DELETER_OF(req));
}

static int publish_check(struct fsm *f, const struct rename_req *req, const struct names_op *op)
{
    const struct inode *in = op->inodes[NS_INODE];

    return req->publishes && S_ISREG(in->mode) ? versions_upload_check(f, in, op->inodes[NS_DIR2], req->new_name) : 0;
}

/* For a file that is to replace a directory. In a bucket, deleting that frees no space and cannot be undone. */
static int publish_over_directory_check(struct fsm *f, const struct rename_req *req, const struct names_op *op)
{
    const int r = publish_check(f, req, op);

    return r == -TC_E_NOLCK ? quota_move(f, op->inodes[NS_INODE], op->inodes[NS_DIR], NULL, op->inodes[NS_DIR2], false) : r;
}

static int rename_check(struct fsm *f, const struct rename_req *req, struct names_op *op, bool batched)
{
    bool exchange = req->flags & RENAME_FLAG_EXCHANGE;
    int r = rename_find(f, req, op);

    if (r != 0)
        return r;
    r = rename_plan(f, req, op);
    /* After these errors, callers delete the target and try again, so they must learn first if that would be in vain. */
    if (op->plan.n || r == -TC_E_NOTEMPTY || r == -TC_E_ISDIR || r == -TC_E_NOTDIR) {
        int refusal = batched ? 0 : rename_locks_check(f, req, op, exchange);

        if (refusal == 0)
            refusal = move_check(f, op, NS_INODE, NS_DIR, exchange, batched);
        if (refusal == 0 && exchange)
            refusal = move_check(f, op, NS_REPLACED, NS_DIR2, exchange, batched);
        if (refusal == 0 && r == -TC_E_ISDIR && !batched)
            refusal = publish_over_directory_check(f, req, op);
        r = refusal < 0 ? refusal : r;
    }
    if (r == 0 && op->plan.n && !batched)
        r = quota_move(f, op->inodes[NS_INODE], op->inodes[NS_DIR], op->inodes[NS_REPLACED], op->inodes[NS_DIR2], exchange);
    if (r == 0 && op->plan.n && !batched)
        r = quota_link_count(f, op->inodes[NS_INODE], op->inodes[NS_DIR]->ino, op->inodes[NS_DIR2], op->inodes[NS_INODE]->nlink);
    if (r == 0 && op->plan.n && !batched && exchange)
        r = quota_link_count(f, op->inodes[NS_REPLACED], op->inodes[NS_DIR2]->ino, op->inodes[NS_DIR], op->inodes[NS_REPLACED]->nlink);
    if (r == 0 && op->plan.n && !batched)
        r = publish_check(f, req, op);
    return r;
}

int op_rename(struct fsm *f, const struct rename_req *req, const struct stream_op *batched)
{
    struct names_op op = {.how = {.written = req->written, .size = req->size, .by = DELETER_OF(req)}, .plan.now = f->now};
    int r = rename_check(f, req, &op, batched);

    if (r < 0)
        return r;
    if (op.plan.n == 0) /* both names refer to one inode, so nothing is replaced */
        op.inodes[NS_REPLACED] = NULL;
    op.entries[NS_DIR].reused = req->flags & RENAME_FLAG_EXCHANGE;
    op.entries[NS_DIR2].reused = op.slots[NS_DIR2].found;
    return names_finish(f, req->ctx.session, &op, batched);
}

bool fsm_would_rename(struct fsm *f, const struct rename_req *req)
{
    struct names_op op = {0};

    inode_cache_trim(f);
    return io_error_take(f, rename_check(f, req, &op, false)) == 0 && op.plan.n > 0;
}

/* ---- reap ------------------------------------------------------------------------------------ */

/* Deletes all rows of @table whose key begins with @ino. */
static void rows_delete(struct fsm *f, uint8_t table, uint64_t ino)
{
    struct row_bounds bounds;
    struct kv_iter *it = table == TAB_DENTRY ? range_from(f, &bounds, key_u64x2(table, ino, 0))
                                             : row_iter(f, &bounds, key_u64(table, ino), key_u64(table, ino + 1));

    for (; kv_iter_valid(it); kv_iter_next(it)) {
        struct key k = {.n = kv_iter_key(it).len};

        memcpy(k.b, kv_iter_key(it).data, k.n);
        row_del(f, k);
    }
    row_iter_end(f, it);
}

/* Searching an emptied directory for marks would pass over the tombstones of all its entries, and almost none has any. */
static bool may_have_marks(struct fsm *f, uint64_t dir)
{
    struct kv_value v = {0};
    bool has = fsm_level(f) < LEVEL_BOUNDED || row_get(f, key_u64x2(TAB_DENTRY, dir, COOKIE_HAS_MARKS), &v) == 0;

    kv_value_free(&v);
    return has;
}

static void reap_rows(struct fsm *f, struct inode *in)
{
    if (in->xattrs)
        rows_delete(f, TAB_XATTR, in->ino);
    if (S_ISDIR(in->mode)) {
        if (may_have_marks(f, in->ino))
            rows_delete(f, TAB_DENTRY, in->ino); /* marks of removed slots */
        schedule_drop(f, in->ino);
    }
    if (S_ISLNK(in->mode))
        row_del(f, key_u64(TAB_TARGET, in->ino));
    if (in->unclean_from)
        row_del(f, key_u64(TAB_UNCLEAN, in->ino));
    revoked_forget(f, in);
    row_del_once(f, key_u64(TAB_ORPHAN, in->ino));
}

int op_reap(struct fsm *f, const struct cmd_reap *cmd)
{
    uint32_t names = trash_step_names(f);

    for (uint32_t i = 0; i < cmd->inos.n; i++) {
        struct inode *in = fsm_inode_get(f, cmd->inos.items[i]);
        uint64_t reach;

        if (inode_is(in, STANDING_FROZEN)) {
            state_reap(f, in);
            continue;
        }
        if (!inode_is(in, STANDING_ORPHAN) || (lease_held(f, in) && !lease_dead(f, in)) || !trash_emptied(f, in, &names) ||
            !xattrs_reap(f, in))
            continue;
        salvage_note(f, in);
        reach = inode_reach(in);
        if (in->has_lease && !S_ISDIR(in->mode))
            lease_end(f, in);
        if (S_ISREG(in->mode) && reach > 0)
            gc_add(f, in->ino, 0, UINT64_MAX, reach);
        base_drop(f, in);
        reap_rows(f, in);
        locks_reap(f, in->ino);
        owner_reap(f, in);
        class_dir_ends(f, in);
        inode_blocks_set(f, in, 0);
        f->n_inodes--;
        inode_remove(f, in);
        effect_add(f, FSM_REAPED, in->ino, 0);
    }
    for (uint32_t i = 0; i < cmd->held.n && fsm_level(f) >= LEVEL_RETENTION; i++) {
        struct inode *dir = fsm_inode_get(f, cmd->held.items[i]);

        if (inode_is(dir, STANDING_ORPHAN) && dir->size == 0 && dir->trash.held)
            (void)trash_emptied(f, dir, &names);
    }
    return 0;
}
