/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Determines which inodes a metadata operation touches, and recalls the conflicting leases before the leader proposes it. This file
 * implements the leader's columns of the operation table in namespace/ops.h. server_mutations.c calls op_resolve() to find the inodes,
 * op_admissible() to see whether the operation may leave their queues, and then op_recall() until it waits for nothing more.
 *
 * There are two kinds of recall. An invalidation, which leaves the lease in place, is sent once, because nothing new is granted while the
 * operation is in progress (the tell_*() functions). A recall that revokes a lease, or asks for something that only its holder knows, is
 * repeated until no conflict remains (the functions with `wait` in their names). In names, S is a read lease and X a write lease.
 *
 * If the holder of a write lease is dead, the operation waits for the recovery of the file's size instead. A rename that replaces a file
 * first has the new file flushed. A lock request recalls the file's lock delegation, and expires an unresponsive session whose lock is in
 * its way. op_bypasses() lets the holder of a write lease skip the queues, and other files use x_recall() to recall a single write lease.
 */
#include "meta/server/server_internal.h"

#include <sys/stat.h>

#include "common/base/test_rules.h"
#include "meta/retention/retention.h"
#include "meta/sharing/server_dir_usage.h"
#include "meta/sharing/server_preconditions.h"
#include "meta/versions/versions.h"
#include "namespace/rules.h"

static struct ns_operands op_operands(const struct meta_op *op)
{
    const struct ns_op *row = op->kind == OP_MUTATION ? ns_op_find(op->type) : NULL;

    return row ? row->operands(op->msg) : (struct ns_operands){0};
}

/* ---- the inodes that an operation touches ---- */

static void resolve_add(struct meta_op *op, uint64_t ino)
{
    for (unsigned i = 0; i < op->n_inos; i++) {
        if (op->inos[i] == ino)
            return;
    }
    op->inos[op->n_inos++] = ino;
}

/* Returns the inode that a name refers to, or 0 if there is none. */
static uint64_t name_ino(struct meta_server *s, uint64_t parent, struct wire_str name)
{
    uint64_t ino;
    uint32_t mode;

    return fsm_dentry(s->fsm, parent, name, &ino, &mode) == 0 ? ino : 0;
}

static void resolve_name(struct meta_op *op, unsigned i, uint64_t parent, struct wire_str name)
{
    op->named[i] = name_ino(op->s, parent, name);
    resolve_add(op, parent);
    if (op->named[i])
        resolve_add(op, op->named[i]);
}

/* Adds the operation's inode, its directories, and the inodes that lose a name. */
static enum lease_mode operands_concern(struct meta_op *op)
{
    const struct ns_operands o = op_operands(op);

    if (o.has_ino)
        resolve_add(op, o.ino);
    for (unsigned i = 0; i < o.n_names; i++) {
        if (ns_op_has(op->type, NS_TAKES_NAME))
            resolve_name(op, i, o.names[i].dir, o.names[i].name);
        else
            resolve_add(op, o.names[i].dir);
    }
    return o.has_ino && o.takes_x ? LEASE_MODE_EXCLUSIVE : LEASE_MODE_CHANGE;
}

static enum lease_mode lock_concerns(struct meta_op *op)
{
    resolve_add(op, LEASE_LOCKS_OF(((const struct lock_req *)op->msg)->ino));
    return LEASE_MODE_EXCLUSIVE;
}

static enum lease_mode clone_concerns(struct meta_op *op)
{
    const struct clone_req *m = op->msg;

    resolve_add(op, m->ino);
    if (!ino_is_view(m->from)) /* A file in a snapshot has no writer. */
        resolve_add(op, m->from);
    return LEASE_MODE_EXCLUSIVE;
}

static enum lease_mode trash_concerns(struct meta_op *op)
{
    const struct trash_req *m = op->msg;

    if (trash_req_takes(m))
        resolve_name(op, 0, m->dir, m->name);
    if (m->op != TRASH_RESTORE)
        return LEASE_MODE_CHANGE;
    if (m->entry.n)
        resolve_name(op, 0, m->dir, m->entry);
    if (!m->entry.n || !op->named[0])
        op->named[0] = fsm_trash_ino(op->s->fsm, m->dir, m->entry.n ? fsm_trash_id_of(op->s->fsm, m->dir, m->entry) : m->id);
    resolve_add(op, m->to);
    if (op->named[0])
        resolve_add(op, op->named[0]);
    if (m->replace && !m->entry.n)
        resolve_name(op, 1, m->to, m->name);
    return LEASE_MODE_CHANGE;
}

/* ---- invalidations, which are sent once ---- */

/* Tells the holders of a read or write lease on @ino that its nlink or ctime changes. */
static void tell_attr(struct meta_op *op, uint64_t ino)
{
    struct meta_server *s = op->s;
    uint64_t now = env_now(s->env);
    struct meta_session *x;
    struct fsm_lease f;

    if (!ino)
        return;
    lease_recall_s(s->lead->leases, &op->lease, ino, op->session, RECALL_ATTR, wire_str_of(""), now);
    if (!fsm_lease(s->fsm, ino, &f) || f.dead || f.session == op->session)
        return;
    x = lead_session(s, f.session);
    if (x)
        lease_recall_x(s->lead->leases, &op->lease, ino, &x->lease, RECALL_ATTR, f.gterm, f.gcount, now);
}

/*
 * Whether @op may leave an existing file under its name. Clients look a name up before they create it, so a create meets only a file that
 * is too new to be a mount point.
 */
static bool may_keep_file(struct meta_op *op)
{
    if (op->type != MSG_UNLINK && op->type != MSG_RENAME)
        return op->type == MSG_TRASH;
    if (preconditions_fail(op))
        return true;
    return op->type == MSG_UNLINK ? !fsm_would_unlink(op->s->fsm, op->msg) : !fsm_would_rename(op->s->fsm, op->msg);
}

/*
 * Invalidating a name detaches every mount at or below it, although the operation may still fail. So the name of a directory, or of a file
 * that may stay, is left to expire, which is what a client does when it loses the parent's whole lease (PROTOCOL 3.2).
 */
static bool must_expire(struct meta_op *op, const struct ns_name *name)
{
    const struct lease_ref *r = lease_refs_of(op->s->lead->leases, name->dir);
    uint64_t ino;
    uint32_t mode;

    while (r && r->session->id == op->session)
        r = r->next;
    return r && fsm_dentry(op->s->fsm, name->dir, name->name, &ino, &mode) == 0 && (S_ISDIR(mode) || may_keep_file(op));
}

/* Invalidates the names that it changes, and the attributes of the inodes that gain or lose one. */
static void tell_names(struct meta_op *op)
{
    const struct ns_operands o = op_operands(op);

    if (o.n_names == 0)
        return;
    for (unsigned i = 0; i < o.n_names; i++) {
        uint32_t kind = must_expire(op, &o.names[i]) ? RECALL_ALL : RECALL_ENTRY;

        lease_recall_s(op->s->lead->leases, &op->lease, o.names[i].dir, op->session, kind, o.names[i].name, env_now(op->s->env));
        if (dir_usage_event(op->s, o.names[i].dir, DIR_CHANGED, op->session) == DIR_UNCACHED && kind == RECALL_ENTRY)
            lease_reclaim_inode(op->s->lead->leases, o.names[i].dir, op->session, env_now(op->s->env));
    }
    tell_attr(op, o.ino);
    tell_attr(op, op->named[0]);
    tell_attr(op, op->named[1]);
}

/* A client whose caching window has closed is left out, because it checks all its open files when it returns. */
static void tell_owner(struct meta_op *op, const struct setattr_req *set)
{
    struct leases *l = op->s->lead->leases;
    uint64_t now = env_now(op->s->env);
    struct meta_session *writer = NULL;
    struct fsm_lease f;

    if (!(set->mask & (SET_UID | SET_GID)))
        return;
    if (fsm_lease(op->s->fsm, set->ino, &f) && !f.dead && f.session != op->session)
        writer = lead_session(op->s, f.session);
    if (writer)
        lease_tell_owner(l, set->ino, &writer->lease, true, f.gterm, f.gcount, now);
    for (struct lease_ref *r = lease_refs_of(l, set->ino); r; r = r->next) {
        if (r->session->id != op->session && !(writer && r->session == &writer->lease) && now <= r->session->caching_until)
            lease_tell_owner(l, set->ino, r->session, false, r->gterm, r->gcount, now);
    }
    server_turn(op->s);
}

void op_tell_owners(struct meta_op *op)
{
    const struct stream_req *batch = op->type == MSG_STREAM ? op->msg : NULL;
    struct wire_arena arena = {0};

    if (op->type == MSG_SETATTR)
        tell_owner(op, op->msg);
    for (uint32_t k = 0; batch && k < batch->ops.n; k++) {
        const struct stream_op *o = &batch->ops.items[k];
        struct setattr_req set;

        if (o->type == MSG_SETATTR && wire_decode(slice_of(o->body.p, o->body.n), &setattr_req_schema, &arena, &set) == 0)
            tell_owner(op, &set);
    }
    wire_arena_fini(&arena);
}

/* ---- recalls that are repeated until no conflict remains ---- */

bool op_wait_x(struct meta_op *op, uint64_t ino, uint32_t kind)
{
    struct meta_server *s = op->s;
    struct meta_session *x;
    struct fsm_lease f;

    if (!fsm_lease(s->fsm, ino, &f))
        return false;
    if (f.dead) {
        if (!TC_RULE(SIZE_RECOVERY))
            return false;
        lease_wait_recovery(s->lead->leases, &op->lease, ino);
        recovery_size(s, ino);
        return true;
    }
    if (f.session == op->session || (op->follows_x && f.gcount == op->follows_x))
        return false;
    x = lead_session(s, f.session);
    if (!x)
        return false;
    if (f.dir && kind == RECALL_ASK)
        kind = RECALL_DOWNGRADE; /* The holder's changes to a directory are in its write-back log, which it has to flush. */
    if (kind == RECALL_ASK) {
        if ((op->asked == ino && op->asked_x == f.gcount) || !TC_RULE(ASK_HOLDER))
            return false;
        op->asked = ino;
        op->asked_x = f.gcount;
    } else if (!TC_RULE(RECALL)) {
        return false;
    }
    lease_recall_x(s->lead->leases, &op->lease, ino, &x->lease, kind, f.gterm, f.gcount, op->started);
    return true;
}

void op_recall_all(struct meta_op *op, uint64_t ino)
{
    lease_recall_s(op->s->lead->leases, &op->lease, ino, 0, RECALL_ALL, wire_str_of(""), env_now(op->s->env));
    (void)op_wait_x(op, ino, RECALL_ALL);
}

void op_recall_delegations_once(struct meta_op *op, uint64_t dir)
{
    if (op->asked != dir)
        (void)delegations_recall(op->s, op, dir);
    op->asked = dir;
}

/* Waits until no other session holds a read or write lease on the inode. */
static void wait_alone(struct meta_op *op)
{
    struct meta_server *s = op->s;
    uint64_t ino = op->inos[0];

    if (TC_RULE(RECALL))
        lease_recall_s(s->lead->leases, &op->lease, ino, op->session, RECALL_ALL, wire_str_of(""), env_now(s->env));
    op_wait_x(op, ino, RECALL_ALL);
}

/* Waits until nobody writes the source or holds a lease on the target. That includes the sender (PROTOCOL 16.3). */
static void clone_waits(struct meta_op *op)
{
    const struct clone_req *m = op->msg;
    struct meta_server *s = op->s;
    struct fsm_lease f;

    lease_recall_s(s->lead->leases, &op->lease, m->ino, 0, RECALL_ALL, wire_str_of(""), env_now(s->env));
    if (fsm_lease(s->fsm, m->ino, &f) && !f.dir)
        x_recall(s, op, m->ino, &f, RECALL_ALL);
    if (fsm_lease(s->fsm, m->from, &f) && !f.dir)
        x_downgrade(s, op, m->from, &f);
}

/* The reply contains the inode's attributes, so they must be current. */
static void link_waits(struct meta_op *op)
{
    op_wait_x(op, ((const struct link_req *)op->msg)->ino, RECALL_ASK);
}

/* If the name exists, the reply contains the attributes of its inode, so they must be current. */
static void make_waits(struct meta_op *op)
{
    const struct make_req *m = op->msg;
    uint64_t there = m->excl ? 0 : name_ino(op->s, m->parent, m->name);

    if (there)
        op_wait_x(op, there, RECALL_ASK);
}

void lock_refused(struct meta_server *s, uint64_t session)
{
    struct meta_session *x = lead_session(s, session);

    if (x && session_silent(s, x))
        session_expire(s, x, "unresponsive, and another client wants one of its locks");
}

/* The holder of the inode's lock delegation has to report its locks. */
static void wait_locks(struct meta_op *op)
{
    const struct lock_req *req = op->msg;
    struct meta_server *s = op->s;
    uint64_t ino = LEASE_LOCKS_OF(req->ino), session;
    struct meta_session *x;
    struct lock_res res;

    if (fsm_lock_look(s->fsm, req, &res, &session) < 0)
        return; /* The operation will fail with that error. */
    x = lead_session(s, session);
    if (!res.held)
        lock_refused(s, session);
    else if (x && TC_RULE(LOCKS_RECALL))
        lease_recall_x(s->lead->leases, &op->lease, ino, &x->lease, RECALL_LOCKS, 0, 0, env_now(s->env));
}

/*
 * A file that replaces another must first be on a write quorum (PROTOCOL 5.5), so the holder of its write lease flushes it, even if that is
 * the sender. A dead holder has nothing left to flush.
 */
static void wait_saved(struct meta_op *op)
{
    const struct rename_req *req = op->msg;
    struct meta_server *s = op->s;
    struct meta_session *x;
    struct fsm_lease f;

    if (!op->named[1] || (req->flags & RENAME_FLAG_NOREPLACE) || !TC_RULE(ASK_HOLDER) || !TC_RULE(REPLACE_SAVED))
        return;
    for (unsigned i = 0; i < ((req->flags & RENAME_FLAG_EXCHANGE) ? 2 : 1); i++) {
        if (!fsm_lease(s->fsm, op->named[i], &f) || f.dead || op->saving[i] == f.gcount)
            continue;
        x = lead_session(s, f.session);
        if (!x || (f.session == op->session && req->saved == op->named[i]))
            continue;
        op->saving[i] = f.gcount;
        lease_recall_x(s->lead->leases, &op->lease, op->named[i], &x->lease, RECALL_ASK, f.gterm, f.gcount, env_now(s->env));
    }
}

static void rename_waits(struct meta_op *op)
{
    wait_saved(op);
    preconditions_recall(op);
}

/* ---- dispatch through the operation table ---- */

struct mutation_kind {
    enum lease_mode (*concerns)(struct meta_op *op); /* fills op->inos and returns the mode; NULL: no inode that others hold */
    void (*waits)(struct meta_op *op);
};

static const struct mutation_kind *kind_of(uint16_t type)
{
#define KIND_ROW(message, request, name, operands, follows, barrier, concerns, waits, traits) [MSG_##message] = {concerns, waits},
    static const struct mutation_kind kinds[] = {[MSG_SESSION_OPEN] = {0}, [MSG_STORE_REGISTER] = {0}, NS_OPS(KIND_ROW)};

    ASSERT(type_is_mutation(type) || type == MSG_STORE_REGISTER);
    return &kinds[type];
}

bool type_is_mutation(uint16_t type)
{
    return type == MSG_SESSION_OPEN || ns_op_find(type);
}

void op_resolve(struct meta_op *op)
{
    const struct mutation_kind *kind = kind_of(op->type);

    if (op->resolved_at == fsm_applied(op->s->fsm))
        return; /* nothing has changed since */
    op->resolved_at = fsm_applied(op->s->fsm);
    op->n_inos = 0;
    op->mode = kind->concerns ? kind->concerns(op) : LEASE_MODE_CHANGE;
}

static bool names_clash(const struct lease_op *ahead, const struct lease_op *op)
{
    const struct ns_operands x = op_operands(container_of(ahead, struct meta_op, lease));
    const struct ns_operands y = op_operands(container_of(op, struct meta_op, lease));

    return ns_names_overlap(&x, &y);
}

bool op_admissible(const struct meta_op *op)
{
    if (!lease_op_admissible(&op->lease) || preconditions_wait(op))
        return false;
    return !ns_op_has(op->type, NS_TAKES_NAME) || !lease_op_clashes(&op->lease, names_clash);
}

bool op_bypasses(const struct meta_op *op)
{
    struct fsm_lease f;

    if (!ns_op_has(op->type, NS_HOLDER_PASSES))
        return op->n_inos == 0;
    if (lease_passed_on(op->s->lead->leases, op->inos[0], op->session))
        return false;
    return fsm_lease(op->s->fsm, op->inos[0], &f) && !f.dead && f.session == op->session && TC_RULE(HOLDER_PASSES);
}

void op_recall(struct meta_op *op)
{
    const struct mutation_kind *kind = kind_of(op->type);

    if (!op->told && TC_RULE(RECALL)) {
        op->told = true;
        tell_names(op);
        op_tell_owners(op);
    }
    if (kind->waits)
        kind->waits(op);
    versions_recall(op);
}

void x_recall(struct meta_server *s, struct meta_op *op, uint64_t ino, const struct fsm_lease *f, uint32_t kind)
{
    struct leases *ls = s->lead->leases;
    struct meta_session *x = f->dead ? NULL : lead_session(s, f->session);

    if (f->dead) {
        if (op)
            (void)lease_wait_recovery(ls, &op->lease, ino);
        recovery_size(s, ino);
    } else if (x) {
        lease_recall_x(ls, op ? &op->lease : NULL, ino, &x->lease, kind, f->gterm, f->gcount, env_now(s->env));
    }
}

void x_downgrade(struct meta_server *s, struct meta_op *op, uint64_t ino, const struct fsm_lease *f)
{
    x_recall(s, op, ino, f, RECALL_DOWNGRADE);
}
