/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Changes of names: make, link, unlink, rename.
 *
 * Each is one request. Its answer, which bears the directory's change, updates what is cached of names here.
 */
#include "client/inodes/kernel_dentry.h"
#include "client/inodes/dentry_revocation.h"
#include "client/ops/ops.h"
#include "client/writeback/writeback.h"
#include "namespace/journal_rule.h"

#include <stdio.h> /* RENAME_EXCHANGE */
#include <sys/stat.h>

/* Grows with every recall of @d and every end of its lease. */
static uint64_t name_stamp(const struct inode *d)
{
    return d->recall.count + d->breaks;
}

/* A name of @d has changed by our own hand, in a request sent at @stamp. If a recall has come since, or the lease is
 * another, somebody else may have changed it later: then nothing is known of it. */
static void name_changed(struct tc_client *c, struct inode *d, const char *name, uint64_t ino, uint64_t change,
                         uint64_t stamp)
{
    if (name_stamp(d) != stamp || (change && change < d->min_change)) { /* The reply to a later change may have overtaken this one. */
        dir_drop_pages(d);
        dir_drop_name(c, d, name);
        return;
    }
    if (ino)
        dir_drop_pages(d);
    else
        dir_remove_from_pages(d, name);
    if (d->dir)
        d->dir->mutations++;
    if (change)
        dir_put(c, d, name, strlen(name), ino, change);
    else
        dir_drop_name(c, d, name);
}

/* Between shares there are no names to be moved or given, as between filesystems (PROTOCOL 12.5). */
static bool crosses_border(struct tc_call *call, uint64_t from, uint64_t to)
{
    if (ino_share(from) == ino_share(to) || ino_is_view(from) || ino_is_view(to))
        return false;
    call_finish(call, -TC_E_XDEV);
    return true;
}

/* Given back unexecuted because a recall crossed it: again, with a new seq. */
static bool crossed(struct tc_call *call, int status)
{
    if (status != -TC_E_CROSSED || call->answered)
        return false;
    call_wake(call);
    return true;
}

struct make_call {
    struct entry_call e; /* e.call.ino: the directory */
    uint32_t mode;
    uint64_t rdev;
    char *target; /* of a symlink; else NULL */
    struct tc_cred cred;
    bool excl;
    uint64_t stamp; /* of the directory, when it was sent */
    struct inode *made; /* pinned, so that it is there when the caller is told */
};

static void make_done(struct rpc *r, int status, const void *res)
{
    struct make_call *m = r->arg;
    struct tc_call *call = &m->e.call;
    struct tc_client *c = call->c;
    struct inode *d = call->ino, *i;
    const struct entry_res *e = res;

    call->busy = false;
    if (crossed(call, status))
        return;
    if (status == 0 && (!e->has_attr || !e->attr.ino))
        status = -TC_E_BAD_MESSAGE;
    if (status != 0) {
        if (status == -TC_E_EXIST && !r->local)
            dir_drop_name(c, d, m->e.name);
        call_finish(call, status);
        return;
    }
    (void)take_dir(c, r, d, e, true);
    i = take_entry(c, r, e, !e->existed);
    inode_pin(i);
    m->made = i;
    name_changed(c, d, m->e.name, i->ino, e->has_dir ? e->dir.change : 0, m->stamp);
    if (S_ISDIR(i->attr.mode) && !e->existed) {
        i->made_change = e->attr.change;
        if (i->own && i->attr.change == e->attr.change) /* Another call may have filled it before this reply arrived. */
            dir_of(i)->complete = true; /* nobody else can have made anything in it */
    }
    entry_finish(&m->e, i);
}

/* X of a directory is D: its names are this client's own (PROTOCOL 11.1). */
static uint32_t make_wants(struct tc_client *c, uint32_t mode)
{
    return S_ISREG(mode) || (S_ISDIR(mode) && writeback_wanted(c)) ? LEASE_X : LEASE_S;
}

static void make_tick(struct tc_call *call)
{
    struct make_call *m = container_of(call, struct make_call, e.call);
    struct make_req req = {.parent = call->ino->ino, .name = wire_str_of(m->e.name), .mode = m->mode,
                           .umask = m->cred.umask, .uid = m->cred.uid, .gid = m->cred.gid, .rdev = m->rdev,
                           .excl = m->excl, .want = make_wants(call->c, m->mode), .takes_credit = S_ISDIR(m->mode)};

    if (evict_wait(call) || change_waits(call, call->ino, NULL))
        return;
    if (m->target)
        req.target = wire_str_of(m->target);
    m->stamp = name_stamp(call->ino);
    call->busy = true;
    CHANGE(call->c, MSG_MAKE, make_req, &req, make_done, m);
}

static void make_fini(struct tc_call *call)
{
    struct make_call *m = container_of(call, struct make_call, e.call);

    outside_dir_unlocked(call->ino);
    free(m->target);
    entry_fini(call);
    if (m->made)
        inode_unpin(call->c, m->made);
}

static const struct call_kind make_kind = {
    .size = sizeof(struct make_call), .op = MOUNT_OP_MAKE, .tick = make_tick, .answer = entry_answer, .fini = make_fini};

struct tc_call *tc_make(struct tc_client *c, uint64_t parent, const char *name, uint32_t mode, uint64_t rdev,
                        const char *target, const struct tc_cred *cred, bool excl, tc_entry_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &make_kind, arg);
    struct make_call *m = container_of(call, struct make_call, e.call);

    entry_init(&m->e, fn, inode_get(c, parent), name);
    m->mode = mode;
    m->rdev = rdev;
    m->target = target ? tc_strdup(target) : NULL;
    m->cred = *cred;
    m->excl = excl;
    outside_dir_locked(call->ino);
    return call_start(call);
}

struct link_call {
    struct entry_call e; /* e.call.ino: the directory */
    struct inode *of;    /* gets the name; pinned */
    uint64_t stamp;      /* of the directory, when it was sent */
};

static void link_done(struct rpc *r, int status, const void *res)
{
    struct link_call *l = r->arg;
    struct tc_call *call = &l->e.call;
    struct tc_client *c = call->c;
    const struct entry_res *e = res;
    struct inode *i;

    call->busy = false;
    if (crossed(call, status))
        return;
    if (status != 0) {
        call_finish(call, status);
        return;
    }
    (void)take_dir(c, r, call->ino, e, true);
    i = take_entry(c, r, e, true);
    name_changed(c, call->ino, l->e.name, l->of->ino, e->has_dir ? e->dir.change : 0, l->stamp);
    entry_finish(&l->e, i ? i : l->of);
}

static void link_tick(struct tc_call *call)
{
    struct link_call *l = container_of(call, struct link_call, e.call);
    struct link_req req = {.ino = l->of->ino, .parent = call->ino->ino, .name = wire_str_of(l->e.name)};

    if (crosses_border(call, l->of->ino, call->ino->ino) || change_waits(call, call->ino, NULL) || truncate_commit_link(call, l->of))
        return;
    l->stamp = name_stamp(call->ino);
    call->busy = true;
    CHANGE(call->c, MSG_LINK, link_req, &req, link_done, l);
}

static void link_fini(struct tc_call *call)
{
    outside_dir_unlocked(call->ino);
    entry_fini(call);
    inode_unpin(call->c, container_of(call, struct link_call, e.call)->of);
}

static const struct call_kind link_kind = {
    .size = sizeof(struct link_call), .op = MOUNT_OP_LINK, .tick = link_tick, .answer = entry_answer, .fini = link_fini};

struct tc_call *tc_link(struct tc_client *c, uint64_t ino, uint64_t parent, const char *name, tc_entry_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &link_kind, arg);
    struct link_call *l = container_of(call, struct link_call, e.call);

    entry_init(&l->e, fn, inode_get(c, parent), name);
    l->of = inode_get(c, ino);
    inode_pin(l->of);
    outside_dir_locked(call->ino);
    return call_start(call);
}

/* What lost a name by our own mutation. */
static void take_replaced(struct tc_client *c, const struct entry_res *e, const struct inode *d, const char *name)
{
    struct inode *i;

    if (!e->has_replaced || !e->replaced.ino)
        return;
    i = inode_find(c, e->replaced.ino);
    if (!i)
        return;
    i->alone = e->alone;
    inode_take_attr(c, i, &e->replaced, false, true);
    kernel_dentry_deleted(i, d->ino, name);
}

/* The condition on a name, kept for the life of a call (PROTOCOL 9.6). */
struct condition {
    bool given;
    struct expected expect;
};

static struct condition condition_of(const struct expected *expect)
{
    return expect ? (struct condition){true, *expect} : (struct condition){0};
}

/* A call's own copy of who deletes. A mount gives no name, so it allocates nothing. */
struct author {
    bool given;
    uint32_t uid;
    char *user;
    bool guarded;
    struct guard guard;
};

static struct author author_of(const struct deleter *by)
{
    if (!by)
        return (struct author){0};
    return (struct author){.given = true, .uid = by->uid, .user = by->user.n ? tc_asprintf("%.*s", (int)by->user.n, by->user.p) : NULL};
}

/* The user UINT32_MAX is unknown, and is not recorded. */
static struct author author_guarded(uint32_t uid, const struct guard *guard)
{
    return (struct author){.given = uid != UINT32_MAX, .uid = uid, .guarded = guard, .guard = guard ? *guard : (struct guard){0}};
}

static struct deleter author_wire(const struct author *a)
{
    return (struct deleter){.uid = a->uid, .user = a->user ? wire_str_of(a->user) : (struct wire_str){0}};
}

struct unlink_call {
    struct tc_call call; /* call.ino: the directory */
    char *name;
    bool dir;       /* rmdir */
    struct condition only;
    struct author by;
    uint64_t stamp; /* of the directory, when it was sent */
    bool database_known;
    uint64_t database; /* of an SQLite journal; 0: there is none */
};

static void unlink_done(struct rpc *r, int status, const void *res)
{
    struct unlink_call *u = r->arg;
    struct tc_call *call = &u->call;
    struct tc_client *c = call->c;
    const struct entry_res *e = res;

    call->busy = false;
    if (crossed(call, status))
        return;
    if (status == 0) {
        (void)take_dir(c, r, call->ino, e, true);
        name_changed(c, call->ino, u->name, 0, e->has_dir ? e->dir.change : 0, u->stamp);
        take_replaced(c, e, call->ino, u->name);
    } else if (status == -TC_E_NOENT && !r->local) {
        dir_drop_name(c, call->ino, u->name);
    }
    call_finish(call, status);
}

/* What an UNLINK or RENAME says of the file behind a name that is about to go. */
struct going {
    uint64_t unsaved; /* the file, if there is data of it that was not written out */
    uint64_t closed;  /* the file, if it is not open here (PROTOCOL 15.9) */
    bool written;     /* it may have data that the metadata cluster does not know of, and is kept however young it is (PROTOCOL 14.3) */
    uint64_t size;    /* with @written, if it is known */
};

static struct going going_of(struct tc_client *c, struct inode *d, const char *name)
{
    uint64_t ino = 0;
    bool known = dir_find(c, d, name, &ino);
    const struct inode *i = ino ? inode_find(c, ino) : NULL;
    struct going g = {.unsaved = i && i->x && i->dirty_blocks ? ino : 0, .closed = i && i->opens ? 0 : ino};

    /* A new cluster raises its level and enables the trash at once, which can be just after the last keepalive. */
    if (c->link.level < LEVEL_TRASH || (c->link.trash && c->link.level >= LEVEL_RETENTION)) {
        g.size = i && i->x ? i->x->rec->size : 0;
        g.written = !known || g.size > 0;
    }
    return g;
}

static void database_found(struct rpc *r, int status, const void *res)
{
    struct unlink_call *u = r->arg;
    const struct entry_res *e = res;

    u->call.busy = false;
    u->database_known = true;
    u->database = status == 0 && e->has_attr ? e->attr.ino : 0;
    if (u->call.answered)
        call_finish(&u->call, status);
    else
        call_wake(&u->call);
}

/* Finds the database if @u deletes a rollback journal. Returns true if the call has to wait for that. */
static bool database_waits(struct unlink_call *u)
{
    struct tc_client *c = u->call.c;
    const struct journal_name journal = journal_name_parse(wire_str_of(u->name), u->dir ? S_IFDIR : S_IFREG);
    struct lookup_req req = {.parent = u->call.ino->ino, .name = journal.database};
    char *name;

    if (u->database_known || journal.kind != JOURNAL_ROLLBACK || !c->link.trash || c->link.level < LEVEL_POSIX)
        return false;
    name = tc_asprintf("%.*s", (int)journal.database.n, journal.database.p);
    u->database_known = dir_find(c, u->call.ino, name, &u->database);
    free(name);
    if (u->database_known)
        return false;
    u->call.busy = true;
    RPC(c, MSG_LOOKUP, RPC_READ | RPC_TO_LEADER, lookup_req, &req, entry_res, database_found, u);
    return true;
}

/* SQLite has the database open for writing when it commits by deleting the journal, however it locks (PROTOCOL 14.4). */
static bool is_hot_journal(const struct unlink_call *u)
{
    const struct inode *database = u->database ? inode_find(u->call.c, u->database) : NULL;

    for (const struct tc_file *f = database ? database->files : NULL; f; f = f->next) {
        if (f->flags & TC_OPEN_WRITE)
            return false;
    }
    return u->database != 0;
}

static void unlink_tick(struct tc_call *call)
{
    struct unlink_call *u = container_of(call, struct unlink_call, call);
    struct unlink_req req = {.parent = call->ino->ino, .name = wire_str_of(u->name), .dir = u->dir,
                             .has_expect = u->only.given, .expect = u->only.expect,
                             .has_deleter = u->by.given, .deleter = author_wire(&u->by), .has_guard = u->by.guarded, .guard = u->by.guard};
    struct going g;

    if (database_waits(u))
        return;
    bulk_unlink(call->c, call->ino, u->name);
    if (change_waits(call, call->ino, NULL) || batch_lookup_wait_exclusive(call, call->ino, u->name) ||
        truncate_commit_name(call, call->ino, u->name))
        return;
    g = going_of(call->c, call->ino, u->name);
    req.unsaved = g.unsaved;
    req.closed = g.closed;
    req.written = g.written;
    req.size = g.size;
    req.hot_journal = is_hot_journal(u);
    u->stamp = name_stamp(call->ino);
    call->busy = true;
    CHANGE(call->c, MSG_UNLINK, unlink_req, &req, unlink_done, u);
}

static void unlink_fini(struct tc_call *call)
{
    struct unlink_call *u = container_of(call, struct unlink_call, call);

    outside_dir_unlocked(call->ino);
    free(u->name);
    free(u->by.user);
    call_unpin(call);
}

static const struct call_kind unlink_kind = {
    .size = sizeof(struct unlink_call), .op = MOUNT_OP_UNLINK, .tick = unlink_tick, .answer = status_answer, .fini = unlink_fini};

struct tc_call *tc_unlink(struct tc_client *c, uint64_t parent, const char *name, bool dir, tc_status_fn *fn, void *arg)
{
    return tc_unlink_if(c, parent, name, dir, NULL, NULL, fn, arg);
}

static struct tc_call *unlink_start(struct tc_client *c, uint64_t parent, const char *name, bool dir, const struct expected *expect,
                                    struct author by, tc_status_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &unlink_kind, arg);
    struct unlink_call *u = container_of(call, struct unlink_call, call);

    call->fn.status = fn;
    u->name = tc_strdup(name);
    u->dir = dir;
    u->only = condition_of(expect);
    u->by = by;
    call_pin(call, inode_get(c, parent));
    outside_dir_locked(call->ino);
    return call_start(call);
}

struct tc_call *tc_unlink_if(struct tc_client *c, uint64_t parent, const char *name, bool dir, const struct expected *expect,
                             const struct deleter *by, tc_status_fn *fn, void *arg)
{
    return unlink_start(c, parent, name, dir, expect, author_of(by), fn, arg);
}

struct tc_call *tc_unlink_as(struct tc_client *c, uint64_t parent, const char *name, bool dir, uint32_t uid, const struct guard *guard,
                             tc_status_fn *fn, void *arg)
{
    return unlink_start(c, parent, name, dir, NULL, author_guarded(uid, guard), fn, arg);
}

/* ---- rename -------------------------------------------------------------------------------------------------------- */

/*
 *   write out the file (safe_replace.c) ──► guard the dentry ──► send ──► wait for the dentry's timeout, if all else fails ──► done
 *        ▲                                                        │
 *        └────────────────────────────────────────────────────────┘ given back, as a recall crossed it
 *
 * The kernel moves its dentry, with the timeout, when it gets the reply, and others may have changed the new name by then. The dentry is
 * *guarded* if it was recorded under a lease on the target directory before the rename was sent, or if that directory's gate was closed
 * (dentry_revocation.c).
 */
struct rename_call {
    struct tc_call call; /* call.ino: the directory it leaves */
    char *name;
    struct inode *to; /* pinned */
    char *new_name;
    uint32_t flags; /* of renameat2(2) */
    bool publishes;
    struct condition only, only_new;
    struct author by;
    struct outside_dentry guarded;
    unsigned timeouts; /* that the reply waits for */
    uint64_t saved; /* inode that was written out for it; 0: none */
    uint64_t from_stamp, to_stamp; /* name_stamp() of both, when it was sent */
    uint64_t from_cover, to_cover; /* cover_stamp() */
};

/* The same, but for S that goes on under another leader. */
static uint64_t cover_stamp(const struct inode *d)
{
    return name_stamp(d) - d->kept;
}

static bool covers(const struct inode *d)
{
    return (d->held & LEASE_S) || d->own == OWN_HELD;
}

/* The answer lets the kernel keep what it has under the new name, for the time it was given under the old one. Others
 * may have changed the new name already if our S there was not whole from the asking on. */
static bool rename_covered(const struct rename_call *mv)
{
    const struct inode *from = mv->call.ino, *to = mv->to;

    if (!covers(to) || to->phase != RECALL_IDLE || cover_stamp(to) != mv->to_cover)
        return false;
    if (outside_revoking(from) || ((mv->flags & RENAME_EXCHANGE) && outside_revoking(to))) /* The dentry may be outdated already. */
        return false;
    return !(mv->flags & RENAME_EXCHANGE) ||
           (covers(from) && from->phase == RECALL_IDLE && cover_stamp(from) == mv->from_cover);
}

/* Returns the dentry of the source. */
static struct outside_dentry rename_note_dentries(const struct rename_call *mv)
{
    struct outside_dentry e = outside_renamed(mv->call.ino, mv->name, mv->to, mv->new_name);

    if (mv->flags & RENAME_EXCHANGE)
        (void)outside_renamed(mv->to, mv->new_name, mv->call.ino, mv->name);
    return e;
}

static void rename_timed_out(void *arg)
{
    struct rename_call *mv = arg;

    if (--mv->timeouts > 0)
        return;
    mv->call.busy = false;
    call_finish(&mv->call, 0);
}

static void rename_moved(struct rename_call *mv, uint64_t ino)
{
    struct outside_dentry e = rename_note_dentries(mv);
    bool guarded = e.serial && e.serial == mv->guarded.serial && (e.ino ? e.ino == ino : !outside_revoking(mv->call.ino));
    bool exchange = mv->flags & RENAME_EXCHANGE;

    mv->timeouts = 1;
    if ((exchange || (e.until && !guarded)) && !rename_covered(mv)) {
        mv->call.busy = true;
        mv->timeouts += outside_wait_moved(mv->to, mv->new_name, mv->call.ino, rename_timed_out, mv);
        mv->timeouts += exchange && outside_wait_moved(mv->call.ino, mv->name, mv->to, rename_timed_out, mv);
    }
    rename_timed_out(mv);
}

static void rename_done(struct rpc *r, int status, const void *res)
{
    struct rename_call *mv = r->arg;
    struct tc_client *c = mv->call.c;
    struct inode *from = mv->call.ino, *to = mv->to;
    const struct entry_res *e = res;
    uint64_t change;
    bool unmoved;

    mv->call.busy = false;
    if (crossed(&mv->call, status))
        return;
    if (status != 0) {
        call_finish(&mv->call, status);
        return;
    }
    (void)take_dir(c, r, from, e, true);
    if (e->has_dir2 && e->dir2.ino == to->ino)
        inode_take_attr(c, to, &e->dir2, false, true);
    kernel_dentry_moved(take_entry(c, r, e, true), from->ino, mv->name, to->ino, mv->new_name);
    if (e->has_replaced && (mv->flags & RENAME_EXCHANGE))
        kernel_dentry_moved(inode_find(c, e->replaced.ino), to->ino, mv->new_name, from->ino, mv->name);
    take_replaced(c, e, to, mv->new_name);
    change = e->has_dir ? e->dir.change : 0;
    /* Were both names of one inode, nothing happened: the old name may still be there. */
    unmoved = !r->local && (!e->has_attr || (!S_ISDIR(e->attr.mode) && e->attr.nlink > 1));
    /* What the new name is now, if the answer tells; the other name of an exchange is asked for again. */
    if ((mv->flags & RENAME_EXCHANGE) || unmoved)
        dir_drop_name(c, from, mv->name);
    else
        name_changed(c, from, mv->name, 0, change, mv->from_stamp);
    if (e->has_attr && change)
        name_changed(c, to, mv->new_name, e->attr.ino, change, mv->to_stamp);
    else
        dir_drop_name(c, to, mv->new_name);
    if ((mv->flags & RENAME_EXCHANGE) || unmoved)
        dir_drop_pages(from);
    dir_drop_pages(to);
    rename_moved(mv, e->has_attr ? e->attr.ino : 0);
}

static void rename_send(struct rename_call *mv)
{
    struct inode *from = mv->call.ino;
    struct going g = going_of(mv->call.c, mv->to, mv->new_name);
    struct rename_req req = {.parent = from->ino, .name = wire_str_of(mv->name), .new_parent = mv->to->ino,
                             .new_name = wire_str_of(mv->new_name), .flags = mv->flags, .publishes = mv->publishes, .saved = mv->saved,
                             .has_expect = mv->only.given, .expect = mv->only.expect,
                             .has_expect_new = mv->only_new.given, .expect_new = mv->only_new.expect,
                             .has_deleter = mv->by.given, .deleter = author_wire(&mv->by),
                             .has_guard = mv->by.guarded, .guard = mv->by.guard,
                             .unsaved = g.unsaved, .closed = g.closed, .written = g.written, .size = g.size};

    mv->from_stamp = name_stamp(from);
    mv->to_stamp = name_stamp(mv->to);
    mv->from_cover = cover_stamp(from);
    mv->to_cover = cover_stamp(mv->to);
    mv->call.busy = true;
    CHANGE(mv->call.c, MSG_RENAME, rename_req, &req, rename_done, mv);
}

/* This runs outside any call. A daemon that takes over finds the outcome of the rename only by its kernel request. */
static void rename_gate_closed(void *arg)
{
    struct rename_call *mv = arg;
    struct calls *calls = mv->call.calls;
    uint64_t was = calls->behalf;

    calls->behalf = mv->call.behalf;
    mv->call.busy = false;
    if (mv->call.answered)
        call_finish(&mv->call, 0);
    else if (mv->call.ino->lost.unreported || mv->to->lost.unreported)
        call_wake(&mv->call);
    else
        rename_send(mv);
    calls->behalf = was;
}

static void rename_guard(struct rename_call *mv)
{
    mv->guarded = rename_note_dentries(mv); /* from now on, and should the leader change */
    if (mv->guarded.serial && !(covers(mv->to) && mv->to->phase == RECALL_IDLE)) {
        mv->call.busy = outside_expire_moved(mv->to, mv->new_name, mv->call.ino, rename_gate_closed, mv);
        if (mv->call.busy)
            return;
        mv->guarded = (struct outside_dentry){0};
    }
    rename_send(mv);
}

static void rename_saved(void *arg, int status)
{
    struct rename_call *mv = arg;

    mv->call.busy = false;
    if (!mv->call.answered) /* else nobody would hear what this tells once */
        status = replace_flushed(mv->call.c, mv->saved, status);
    if (status != 0 || mv->call.answered)
        call_finish(&mv->call, status);
    else if (mv->call.ino->lost.unreported || mv->to->lost.unreported) /* meanwhile: it says so */
        call_wake(&mv->call);
    else
        rename_guard(mv);
}

static void rename_tick(struct tc_call *call)
{
    struct rename_call *mv = container_of(call, struct rename_call, call);
    struct inode *i;

    if (crosses_border(call, call->ino->ino, mv->to->ino) || change_waits(call, call->ino, mv->to) ||
        batch_lookup_wait_exclusive(call, call->ino, mv->name) || truncate_commit_name(call, call->ino, mv->name) ||
        truncate_commit_name(call, mv->to, mv->new_name))
        return;
    i = mv->flags ? NULL : replace_needs_flush(call->c, call->ino, mv->name, mv->to, mv->new_name);
    mv->saved = i ? i->ino : 0;
    if (!i) {
        rename_guard(mv);
        return;
    }
    call->busy = true;
    inode_sync(call->c, i, rename_saved, mv);
}

static void rename_fini(struct tc_call *call)
{
    struct rename_call *mv = container_of(call, struct rename_call, call);

    outside_dir_unlocked(call->ino);
    outside_dir_unlocked(mv->to);
    free(mv->name);
    free(mv->new_name);
    free(mv->by.user);
    call_unpin(call);
    inode_unpin(call->c, mv->to);
}

static const struct call_kind rename_kind = {
    .size = sizeof(struct rename_call), .op = MOUNT_OP_RENAME, .tick = rename_tick, .answer = status_answer, .fini = rename_fini};

struct tc_call *tc_rename(struct tc_client *c, uint64_t parent, const char *name, uint64_t new_parent, const char *new_name,
                          uint32_t flags, tc_status_fn *fn, void *arg)
{
    return tc_rename_if(c, parent, name, new_parent, new_name, flags, NULL, NULL, NULL, fn, arg);
}

static struct tc_call *rename_start(struct tc_client *c, uint64_t parent, const char *name, uint64_t new_parent, const char *new_name,
                                    uint32_t flags, const struct expected *expect, const struct expected *expect_new, struct author by,
                                    tc_status_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &rename_kind, arg);
    struct rename_call *mv = container_of(call, struct rename_call, call);

    call->fn.status = fn;
    mv->name = tc_strdup(name);
    mv->new_name = tc_strdup(new_name);
    mv->flags = flags & ~TC_RENAME_PUBLISH;
    mv->publishes = flags & TC_RENAME_PUBLISH;
    mv->by = by;
    mv->only = condition_of(expect);
    mv->only_new = condition_of(expect_new);
    call_pin(call, inode_get(c, parent));
    mv->to = inode_get(c, new_parent);
    inode_pin(mv->to);
    outside_dir_locked(call->ino);
    outside_dir_locked(mv->to);
    return call_start(call);
}

struct tc_call *tc_rename_if(struct tc_client *c, uint64_t parent, const char *name, uint64_t new_parent, const char *new_name,
                             uint32_t flags, const struct expected *expect, const struct expected *expect_new, const struct deleter *by,
                             tc_status_fn *fn, void *arg)
{
    return rename_start(c, parent, name, new_parent, new_name, flags, expect, expect_new, author_of(by), fn, arg);
}

struct tc_call *tc_rename_as(struct tc_client *c, uint64_t parent, const char *name, uint64_t new_parent, const char *new_name,
                             uint32_t flags, uint32_t uid, const struct guard *guard, tc_status_fn *fn, void *arg)
{
    return rename_start(c, parent, name, new_parent, new_name, flags, NULL, NULL, author_guarded(uid, guard), fn, arg);
}
