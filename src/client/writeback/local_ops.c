/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether a create, link, unlink, rename or attribute change is completed locally or sent to the leader, and carries out either
 * choice (PROTOCOL 11). The operations in client/ops enter through change_submit() and change_ask(), which ops.h declares.
 *
 * An operation builds the same request either way. If this client holds the delegations and leases involved, it gets an error or a plan
 * from the rules that the state machine uses (namespace/rules.h), and applies the plan, a list of changes, to copies of the cached
 * attributes. Those form the reply that the leader would have sent, which reaches the cache like any other, and the request goes into the
 * write-back log (writeback.h). Whatever cannot be decided locally goes to the leader, such as a truncate, a conditional operation, a move
 * between quotas or of a directory to another parent, and a create in a directory whose default ACL is not cached.
 *
 * While a request to change an inode or a directory's entries is in flight to the leader, that inode is not changed locally (inode.asked).
 *
 * change_waits() precedes each change. It fails one in a snapshot with EROFS and one during shutdown with ENOTCONN, reports lost operations
 * of the directory with EIO, and waits for space in the log or for a requested delegation. After a daemon takeover, a request that the
 * previous daemon had completed gets its saved result. Changes through the leader are counted, to decide when to request a delegation.
 */
#include "client/ops/ops.h"
#include "client/takeover/session_resume.h"
#include "client/writeback/writeback_internal.h"
#include "client/writeback/delegation_turns.h"
#include "common/base/test_rules.h"
#include "namespace/acl.h"
#include "namespace/extras.h"
#include "namespace/guard.h"
#include "namespace/ops.h"
#include "namespace/rules.h"

#include <sys/stat.h>

/* The result of local_name() if the leader has to decide. The rules pass it on when it is given as ns_entry.pinned. */
#define ASK_LEADER (-TC_E_LEASE_CONFLICT)

struct local_op {
    struct tc_client *c;
    struct ns_plan plan;
    struct inode *inodes[NS_ROLES];                     /* NULL for the inode that is created */
    struct ns_inode copies[NS_ROLES], *attrs[NS_ROLES]; /* two roles of one inode share a copy */
    bool written;                                       /* see unlink_req */
    struct entry_res res;
    uint64_t ino;    /* the number of the inode that is created */
    uint64_t change; /* the change number of all inodes that the operation modifies */
    uint64_t touched[WRITEBACK_TOUCHED];
    unsigned n_touched;
    struct extras_builder *extras; /* of NS_INODE after the operation */
    bool changes_extras;
};

/* ---- what may be changed locally ---- */

/* Whether the entries of @d may be changed locally. */
static bool dir_ours(struct local_op *h, struct inode *d)
{
    if (!d || !delegation_held(h->c, d) || !d->attr_cached || (d->asked && TC_RULE(D_ASKED)) || d->attr.nlink == 0)
        return false;
    delegation_used(h->c, d);
    return true;
}

static bool has_x(struct tc_client *c, const struct inode *i)
{
    return lease_x_held(c, i) && i->phase == RECALL_IDLE && !i->x->truncating;
}

/* Whether the mode, owner and times of @i may be changed locally. */
static bool attr_ours(struct local_op *h, struct inode *i)
{
    struct tc_client *c = h->c;

    if (!i || !i->attr_cached || i->asked || i->attr.nlink == 0 || i->saved || i->recall.list)
        return false;
    return i->x ? has_x(c, i) : delegation_held(c, i) || (inode_is_exclusive(c, i) && i->attr.nlink == 1);
}

/* Whether links to @i may be added or removed locally. A file with several links also needs the write lease, or others could link it. */
static bool links_ours(struct local_op *h, struct inode *i)
{
    return attr_ours(h, i) && !S_ISDIR(i->attr.mode) && inode_is_exclusive(h->c, i) && (i->attr.nlink == 1 || i->x);
}

/* ---- applying a plan ---------------------------------------------------------------------------------------------- */

/* Copies the fields of struct ns_inode from or to a struct attr. */
#define ATTRS_COPY(to, from) \
    ((to)->ino = (from)->ino, (to)->mode = (from)->mode, (to)->uid = (from)->uid, (to)->gid = (from)->gid, (to)->nlink = (from)->nlink, \
     (to)->size = (from)->size, (to)->rdev = (from)->rdev, (to)->atime = (from)->atime, (to)->mtime = (from)->mtime, \
     (to)->ctime = (from)->ctime, (to)->btime = (from)->btime)

/* Gives @i a role in the operation, and returns the copy of its attributes. */
static struct ns_inode *operand(struct local_op *h, enum ns_role role, struct inode *i)
{
    h->inodes[role] = i;
    if (role == NS_DIR2 && i == h->inodes[NS_DIR])
        return h->attrs[role] = h->attrs[NS_DIR];
    h->touched[h->n_touched++] = i->ino;
    ATTRS_COPY(&h->copies[role], &i->attr);
    return h->attrs[role] = &h->copies[role];
}

/* Fills in the reply's attributes for @role. Returns false if no inode has that role alone. */
static bool reply_attr(const struct local_op *h, enum ns_role role, struct attr *ret)
{
    const struct ns_inode *a = &h->copies[role];

    if (h->attrs[role] != a)
        return false;
    if (h->inodes[role])
        *ret = h->inodes[role]->attr;
    ATTRS_COPY(ret, a);
    ret->change = h->change;
    return true;
}

/* Whether @i, which has lost its last link, will stay in the trash (PROTOCOL 14.3). Its buffered data must then still be flushed. */
static bool is_kept(const struct local_op *h, const struct inode *i)
{
    return h->c->link.trash && (h->plan.now >= i->attr.btime + TRASH_SCRATCH_NS || (i->x ? i->x->rec->committed_size : i->attr.size));
}

/* Returns true if the plan gives an inode a new name. */
static bool plan_apply(struct local_op *h)
{
    struct entry_res *res = &h->res;
    const struct inode *named_in = NULL;
    bool adds = false, names = false;

    for (const struct ns_change *k = h->plan.changes; k < h->plan.changes + h->plan.n; k++) {
        struct inode *i = h->inodes[k->inode], *d = h->inodes[k->dir], *other = h->inodes[ns_other_dir(k->dir)];
        bool moves = k->kind == NS_ENTRY_MOVE && d != other;

        ns_apply(&h->plan, k, h->attrs);
        adds = adds || k->kind == NS_ENTRY_ADD;
        names = names || k->kind == NS_ENTRY_MOVE || (k->kind == NS_ENTRY_ADD && i);
        if (k->kind == NS_ENTRY_ADD || k->kind == NS_ENTRY_MOVE)
            named_in = d;
        if (moves || k->kind == NS_ENTRY_REMOVE)
            exclusive_unlinked(i, moves ? other : d);
        if (moves || (k->kind == NS_ENTRY_ADD && i))
            exclusive_linked(i, d);
    }
    res->has_dir = reply_attr(h, NS_DIR, &res->dir);
    res->has_dir2 = reply_attr(h, NS_DIR2, &res->dir2);
    res->has_attr = reply_attr(h, NS_INODE, &res->attr);
    if (h->changes_extras)
        res->attr.extras = extras_built(h->extras);
    if (named_in) /* It reports the losses of the inode, even after the delegation has ended. */
        res->attr.parent = S_ISDIR(res->attr.mode) || res->attr.nlink == 1 ? named_in->ino : 0;
    if (names && h->c->link.level >= LEVEL_BOUNDED) /* as dentry_add() will */
        res->attr.named = h->plan.now;
    res->has_replaced = reply_attr(h, NS_REPLACED, &res->replaced);
    res->alone = res->has_replaced && res->replaced.nlink == 0 && S_ISREG(res->replaced.mode) && !h->written &&
                 !is_kept(h, h->inodes[NS_REPLACED]);
    return adds;
}

/* ---- operations: local_name() finds the operands in the cache, and returns 0 with a plan, an error, or ASK_LEADER ---- */

static int local_make(struct local_op *h, struct make_req *req)
{
    struct tc_client *c = h->c;
    struct inode *d = inode_find(c, req->parent);
    struct wire_bin acl = {};
    uint64_t there;
    int r = dir_ours(h, d) ? new_inode_check(req) : ASK_LEADER;

    if (r < 0)
        return r;
    if (!dir_find(c, d, req->name.p, &there))
        return ASK_LEADER;
    if (!there && !S_ISLNK(req->mode) && (extras_find(&d->attr, ACL_DEFAULT, &acl) == EXTRA_UNKNOWN || (acl.n && acl_check(acl) < 0)))
        return ASK_LEADER;
    r = ns_create(req, operand(h, NS_DIR, d), there, acl.n > 0, &h->plan);
    if (r < 0)
        return r == -TC_E_MLINK ? ASK_LEADER : r; /* The feature level may have been raised. */
    h->ino = there ? 0 : writeback_alloc_ino(c);
    if (!h->ino)
        return ASK_LEADER;
    h->ino = h->copies[NS_INODE].ino = h->touched[h->n_touched++] = ino_made_in(h->ino, d->ino);
    h->attrs[NS_INODE] = &h->copies[NS_INODE];
    h->res.attr = (struct attr){.data_state = DATA_CLEAN, .xattrs = acl.n ? extras_inherit(h->extras, acl, &h->plan.attrs.mode) : 0};
    if (S_ISLNK(req->mode))
        extras_add(h->extras, wire_str_of(EXTRAS_TARGET), (struct wire_bin){(const uint8_t *)req->target.p, req->target.n});
    h->changes_extras = true;
    if (S_ISREG(req->mode) || S_ISDIR(req->mode)) { /* The grant ID is the highest possible until the create is applied. */
        req->want = LEASE_X;
        req->reach = d->credit_reach;
        h->res.has_grant = true;
        h->res.grant = (struct grant){.ino = h->ino, .kind = LEASE_X, .gterm = UINT64_MAX, .gcount = h->change & ~CHANGE_LOCAL,
                                      .barrier = c->link.map->epoch, .recall = 1, .was_clean = true,
                                      .reach = TC_RULE(MADE_FIRST) ? 0 : CHUNK_SIZE, .quota = d->credit != 0};
        if (S_ISDIR(req->mode)) {
            h->res.grant.credit = d->credit;
            h->res.grant.reach = d->credit_reach;
        }
    }
    return 0;
}

static int local_link(struct local_op *h, const struct link_req *req)
{
    struct inode *d = inode_find(h->c, req->parent), *i = inode_find(h->c, req->ino);
    uint64_t there;
    int r = dir_ours(h, d) && links_ours(h, i) && i->attr.nlink < NLINK_MAX ? name_check(req->name) : ASK_LEADER;

    if (r < 0)
        return r;
    if (!dir_find(h->c, d, req->name.p, &there) || (d->credit && d->credit != inode_find(h->c, i->sole[0].dir)->credit))
        return ASK_LEADER; /* The leader decides about a link into a quota (PROTOCOL 15.4). */
    r = ns_link(operand(h, NS_INODE, i), there, &h->plan);
    (void)operand(h, NS_DIR, d);
    return r;
}

/* The inode @ino is to lose the name @entry, and the caller expects a directory if @dir. Returns false if its attributes are unknown. */
static bool victim_find(struct local_op *h, uint64_t ino, bool dir, struct ns_entry *entry)
{
    struct inode *i = inode_find(h->c, ino);

    if (!i || !i->attr_cached)
        return false;
    entry->inode = operand(h, NS_REPLACED, i);
    entry->pinned = (dir ? S_ISDIR(i->attr.mode) && dir_ours(h, i) : links_ours(h, i)) ? 0 : ASK_LEADER;
    return true;
}

static int local_unlink(struct local_op *h, const struct unlink_req *req)
{
    struct inode *d = inode_find(h->c, req->parent);
    struct ns_entry entry = {0};
    uint64_t ino;
    /* Only the metadata cluster evaluates conditions (PROTOCOL 9.6). */
    int r = !req->has_expect && dir_ours(h, d) ? name_check(req->name) : ASK_LEADER;

    if (r < 0)
        return r;
    entry.dir = operand(h, NS_DIR, d);
    if (!dir_find(h->c, d, req->name.p, &ino) || (ino && !victim_find(h, ino, req->dir, &entry)))
        return ASK_LEADER;
    h->written = req->written;
    r = ns_unlink(req, &entry, &h->plan);
    return r == 0 && req->has_guard && !guard_covers_name(&req->guard, 0, &entry, false) ? -TC_E_CHANGED : r;
}

static int local_rename(struct local_op *h, const struct rename_req *req)
{
    struct tc_client *c = h->c;
    struct inode *d = inode_find(c, req->parent), *d2 = inode_find(c, req->new_parent), *i;
    struct ns_entry from = {0}, to = {0};
    struct ns_inode unknown = {0};
    uint64_t ino, there;
    bool dir;
    int r;

    if ((req->flags & ~(uint32_t)RENAME_FLAG_NOREPLACE) || req->has_expect || req->has_expect_new || !dir_ours(h, d) || !dir_ours(h, d2))
        return ASK_LEADER;
    if (d->credit != d2->credit) /* It moves between quotas. */
        return ASK_LEADER;
    r = name_check(req->name);
    if (r == 0)
        r = name_check(req->new_name);
    if (r < 0)
        return r;
    if (!dir_find(c, d, req->name.p, &ino) || !dir_find(c, d2, req->new_name.p, &there))
        return ASK_LEADER;
    from.dir = operand(h, NS_DIR, d);
    to.dir = operand(h, NS_DIR2, d2);
    if (ino) {
        i = inode_find(c, ino);
        dir = i && S_ISDIR(i->attr.mode);
        if (ino == there || !(dir ? attr_ours(h, i) && d == d2 : links_ours(h, i))) /* a directory's new ancestors may be moving */
            return ASK_LEADER;
        from.inode = operand(h, NS_INODE, i);
        if (there && (req->flags & RENAME_FLAG_NOREPLACE))
            to.inode = &unknown; /* only its existence matters */
        else if (there && !victim_find(h, there, dir, &to))
            return ASK_LEADER;
    }
    h->written = req->written;
    r = ns_rename(req, &from, &to, &h->plan);
    if (r == 0 && req->has_guard && !(guard_covers_name(&req->guard, 0, &from, d != d2) && guard_covers_name(&req->guard, 1, &to, false)))
        return -TC_E_CHANGED;
    return r;
}

static int local_setattr(struct local_op *h, const struct setattr_req *req)
{
    struct inode *i = inode_find(h->c, req->ino);

    if ((req->mask & SET_SIZE) || !attr_ours(h, i) || (ns_setattr_kills_priv(req) && may_have_capabilities(i)))
        return ASK_LEADER;
    if (ns_setattr(req, operand(h, NS_INODE, i), &h->plan) < 0) /* the leader reports the error */
        return ASK_LEADER;
    if (req->has_guard && !guard_covers_inode(&req->guard, h->attrs[NS_INODE], req))
        return -TC_E_CHANGED;
    h->changes_extras = req->mask & SET_MODE;
    if (h->changes_extras)
        extras_chmod(h->extras, &i->attr, h->plan.attrs.mode);
    if (restricts_access(&i->attr, req))
        restriction_logged(h->c, i, h->change & ~CHANGE_LOCAL);
    if (i->own)
        delegation_used(h->c, i);
    else if (!i->x)
        delegation_used(h->c, inode_find(h->c, i->sole[0].dir));
    return 0;
}

/* ---- the leader is asked ------------------------------------------------------------------------------------------ */

struct asked {
    rpc_done_fn *done;
    void *arg;
    struct inode *inos[3]; /* pinned */
    bool names;            /* The operation changes directory entries. */
    bool relinks;          /* Those entries belong to inodes that already exist. */
    uint64_t moved;        /* an exclusive inode that is renamed between delegated directories, or 0 */
    uint64_t stamp;        /* move_stamp() when that was sent */
};

static void asked_of(struct tc_client *c, struct asked *a, uint64_t ino)
{
    unsigned n = 0;

    while (a->inos[n])
        n++;
    a->inos[n] = inode_get(c, ino);
    inode_pin(a->inos[n]);
    a->inos[n]->asked++;
}

/* The leader changes the links of @ino, which may then be in a directory that is not delegated to this client. */
static void names_asked(struct tc_client *c, uint64_t ino)
{
    struct inode *i = ino ? inode_find(c, ino) : NULL;

    if (i)
        exclusive_clear(i);
}

static void name_asked(struct tc_client *c, uint64_t dir, const char *name)
{
    uint64_t ino;

    if (dir_find(c, inode_get(c, dir), name, &ino))
        names_asked(c, ino);
}

/* Grows with each request for a change and each new delegation of a rename's directories. It is 0 unless both are held. */
static uint64_t move_stamp(struct tc_client *c, const struct asked *a)
{
    ASSERT(a->inos[0] && a->inos[1]);
    if (!delegation_held(c, a->inos[0]) || !delegation_held(c, a->inos[1]))
        return 0;
    return c->writeback->asks + a->inos[0]->own_count + a->inos[1]->own_count;
}

/*
 * An inode that never leaves this client's delegations stays exclusive (PROTOCOL 11.7). Otherwise, once the leader had replaced a file, it
 * would have to replace each of its successors too.
 */
static void move_begin(struct tc_client *c, struct asked *a, const char *name)
{
    unsigned alone = a->inos[0] == a->inos[1] ? 2 : 1;
    const struct inode *i;
    uint64_t ino;

    a->stamp = move_stamp(c, a);
    if (!a->stamp || a->inos[0]->asked != alone || a->inos[1]->asked != alone || !dir_find(c, a->inos[0], name, &ino))
        return;
    i = inode_find(c, ino);
    if (i && S_ISREG(i->attr.mode) && i->attr.nlink == 1 && !i->asked && inode_is_exclusive(c, i))
        a->moved = ino;
}

static void move_end(struct tc_client *c, const struct asked *a, const struct entry_res *e)
{
    struct inode *i = a->moved ? inode_find(c, a->moved) : NULL;

    if (i && e->has_attr && e->attr.ino == i->ino && e->attr.nlink == 1 && move_stamp(c, a) == a->stamp)
        exclusive_set(i, a->inos[1], 1);
}

static void asked_done(struct rpc *r, int status, const void *res)
{
    struct asked *a = r->arg;
    const struct entry_res *e = res;

    r->arg = a->arg;
    for (unsigned n = 0; n < ARRAY_SIZE(a->inos) && a->inos[n]; n++)
        a->inos[n]->asked--;
    if (status == 0 && a->relinks) {
        names_asked(r->c, e->has_attr ? e->attr.ino : 0);
        names_asked(r->c, e->has_replaced ? e->replaced.ino : 0);
        move_end(r->c, a, e);
    }
    a->done(r, status, res);
    for (unsigned n = 0; n < ARRAY_SIZE(a->inos) && a->inos[n]; n++) {
        if (status == 0 && a->names && S_ISDIR(a->inos[n]->attr.mode)) {
            turn_changed(r->c, a->inos[n], r->type, false);
            delegation_consider(r->c, a->inos[n]);
        }
        inode_unpin(r->c, a->inos[n]);
    }
    free(a);
}

void change_ask(struct tc_client *c, uint16_t type, const struct wire_schema *schema, const void *req, size_t size, rpc_done_fn *done,
                void *arg)
{
    if (c->writeback) {
        const struct ns_operands o = ns_op_find(type)->operands(req);
        bool takes = ns_op_has(type, NS_TAKES_NAME);
        struct asked *a = tc_malloc(sizeof(*a));

        *a = (struct asked){.done = done, .arg = arg, .names = o.n_names > 0, .relinks = takes || (o.n_names && o.has_ino)};
        for (unsigned n = 0; n < o.n_names; n++)
            asked_of(c, a, o.names[n].dir);
        if (o.has_ino)
            asked_of(c, a, o.ino);
        c->writeback->asks++;
        if (type == MSG_RENAME)
            move_begin(c, a, o.names[0].name.p);
        if (a->relinks)
            names_asked(c, o.ino);
        for (unsigned n = 0; takes && n < o.n_names; n++)
            name_asked(c, o.names[n].dir, o.names[n].name.p);
        done = asked_done;
        arg = a;
    }
    rpc_send(&c->link, type, RPC_MUTATION | (done == asked_done ? RPC_HEAP_ARG : 0), schema, req, size, &entry_res_schema, done, arg);
}

/* ---- the decision ------------------------------------------------------------------------------------------------- */

/* The number of the directory that reports the loss of a change of @i, or 0 if none is known. */
static uint64_t directory_of(struct tc_client *c, const struct inode *i)
{
    if (i->ino == c->link.root)
        return 0;
    return inode_is_exclusive(c, i) ? i->sole[0].dir : i->attr.parent;
}

static int decide(struct local_op *h, uint16_t type, void *req)
{
#define DECIDE(message, request, name, ...) \
    if (type == MSG_##message) \
        return local_##name(h, req);
    NS_WRITEBACK_OPS(DECIDE)
    ASSERT(ns_op_find(type)); /* it is one of NS_LEADER_OPS */
    return ASK_LEADER;
}

void change_submit(struct tc_client *c, uint16_t type, const struct wire_schema *schema, void *req, size_t size, rpc_done_fn *done,
                   void *arg)
{
    struct rpc r = {.c = c, .link = &c->link, .type = type, .mutation = true, .local = true, .arg = arg, .session = c->link.session,
                    .incarnation = c->link.incarnation};
    struct extras_builder extras;
    struct local_op h = {.c = c, .extras = &extras};
    int status;

    extras.n = 0;
    extras.overflowed = false;
    if (writeback_replay_result(c, type, &h.res)) {
        r.local = false;
        done(&r, 0, &h.res);
        return;
    }
    if (!writeback_ready(c) || resume_has_reply(&c->link, type)) { /* The cache may already show the effect of this very request. */
        change_ask(c, type, schema, req, size, done, arg);
        return;
    }
    h.plan.now = session_time(&c->link);
    h.plan.level = c->link.level;
    h.change = CHANGE_LOCAL | (type == MSG_SETATTR ? writeback_setattr_op(c, req) : writeback_next_op(c));
    status = decide(&h, type, req);
    if (status == ASK_LEADER) {
        change_ask(c, type, schema, req, size, done, arg);
        return;
    }
    if (status == 0) {
        bool adds = plan_apply(&h);

        req_has_ctx(req);
        ((struct req_ctx *)req)->incarnation = c->link.incarnation; /* It tells which revocations the operation precedes (11.9). */
        writeback_record_result(c, type, adds ? &h.res.attr : NULL);
        writeback_append(c, type, h.plan.now, type == MSG_SETATTR ? directory_of(c, h.inodes[NS_INODE]) : h.ino, h.touched, schema, req);
        if (type != MSG_SETATTR)
            turn_changed(c, h.inodes[NS_DIR], type, true);
        if (h.ino) {
            struct inode *made = inode_get(c, h.ino);

            made->making = h.res.has_grant;
            made->credit_reach = h.inodes[NS_DIR]->credit_reach;
        }
    }
    done(&r, status, &h.res);
    if (h.ino) {
        struct inode *parent = inode_get(c, h.res.dir.ino); /* The order of these calls decides the order of eviction. */

        exclusive_set(inode_get(c, h.ino), parent, 1);
    }
}

/* Fails @call with EIO, once, if acknowledged operations in @d have been lost. */
static bool was_lost(struct tc_call *call, struct inode *d)
{
    if (!d || !writeback_take_loss(call->c, d))
        return false;
    call_finish(call, -TC_E_IO);
    return true;
}

static void directory_learned(struct rpc *r, int status, const void *res)
{
    struct tc_call *call = r->arg;

    call->busy = false;
    if (status == 0 && take_entry(r->c, r, res, false) != call->ino)
        status = -TC_E_BAD_MESSAGE;
    if (status != 0 || call->answered)
        call_finish(call, status);
    else
        call_wake(call);
}

/* After a takeover, nothing may be known about an open file. Its directory matters only while a loss has yet to be reported. */
static bool directory_is_awaited(struct tc_call *call)
{
    struct tc_client *c = call->c;
    struct getattr_req req = {.ino = call->ino->ino};

    if (call->ino->attr_known || !c->writeback || c->writeback->n_lost_dirs == 0)
        return false;
    call->busy = true;
    RPC(c, MSG_GETATTR, RPC_READ, getattr_req, &req, entry_res, directory_learned, call);
    return true;
}

bool loss_refuses(struct tc_call *call)
{
    struct inode *i = call->ino;

    return writeback_in_doubt(call) || was_lost(call, i) || directory_is_awaited(call) ||
           was_lost(call, inode_find(call->c, directory_of(call->c, i)));
}

bool attr_change_waits(struct tc_call *call)
{
    return change_waits(call, NULL, NULL) || loss_refuses(call);
}

/* Inodes in a snapshot are read-only (PROTOCOL 13.9). Slot 0 holds the snapshot directories, about which the leader decides. */
static bool in_view(const struct inode *i)
{
    return i && ino_is_view(i->ino) && (i->ino & ~INO_VIEW) >> 44;
}

bool change_waits(struct tc_call *call, struct inode *d, struct inode *d2)
{
    if (in_view(call->ino) || in_view(d) || in_view(d2)) {
        call_finish(call, -TC_E_ROFS);
        return true;
    }
    if (call->c->leave.asked) {
        call_finish(call, -TC_E_NOTCONN);
        return true;
    }
    return writeback_in_doubt(call) || was_lost(call, d) || was_lost(call, d2) || writeback_full(call) || delegation_wait(call, d) ||
           delegation_wait(call, d2);
}
