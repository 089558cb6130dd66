/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Here or at the leader: the one place where that is decided for changes of names and attributes (PROTOCOL section 11).
 *
 * An operation builds the same request either way. If all that it concerns is this client's own, what the state machine would
 * decide is decided here, by the same rules, on the same inputs. The result is the answer that the leader would have given, and
 * the operation goes on with it as with any other. The request itself goes into the stream (stream.h). Whatever cannot be judged
 * here is the leader's.
 *
 * While the leader is asked to change an inode, or names in a directory, nothing of it is changed here (inode.asked).
 */
#include "client/inodes/stream.h"
#include "client/link/resume.h"
#include "client/ops/ops.h"
#include "common/newinode.h"
#include "common/test_rules.h"

#include <sys/stat.h>

struct here {
    struct tc_client *c;
    struct entry_res res;
    int status;
    uint64_t time, ino;
    uint64_t change; /* that everything has which is changed by it */
    uint64_t touched[STREAM_TOUCHED];
    unsigned n_touched;
};

/* ---- what is ours ------------------------------------------------------------------------------------------------- */

/* Names in @d may be changed here. */
static bool dir_ours(struct here *h, struct inode *d)
{
    if (!d || !own_held(h->c, d) || !d->attr_cached || (d->asked && TC_RULE(D_ASKED)) || d->attr.nlink == 0)
        return false;
    own_used(h->c, d);
    return true;
}

static bool has_x(struct tc_client *c, const struct inode *i)
{
    return lease_x_held(c, i) && i->phase == RECALL_IDLE && !i->x->truncating;
}

/* Mode, owner and times of @i may be changed here. */
static bool attr_ours(struct here *h, struct inode *i)
{
    struct tc_client *c = h->c;

    if (!i || !i->attr_cached || i->asked || i->attr.nlink == 0 || i->saved || i->recalls)
        return false;
    return i->x ? has_x(c, i) : own_held(c, i) || (own_is_sole(c, i) && i->attr.nlink == 1);
}

/* Its number of names may. Others may link a file with several names elsewhere, unless we have X of it. */
static bool links_ours(struct here *h, struct inode *i)
{
    return attr_ours(h, i) && !S_ISDIR(i->attr.mode) && own_is_sole(h->c, i) && (i->attr.nlink == 1 || i->x);
}

/* ---- what is changed ------------------------------------------------------------------------------------------------ */

/* The attributes of @i as they will be: to be changed by the caller. */
static void touch(struct here *h, const struct inode *i, struct attr *ret)
{
    *ret = i->attr;
    ret->change = h->change;
    h->touched[h->n_touched++] = i->ino;
}

static void touch_dir(struct here *h, const struct inode *d, struct attr *ret)
{
    touch(h, d, ret);
    ret->mtime = ret->ctime = h->time;
}

static void touch_links(struct here *h, const struct inode *i, struct attr *ret, int more)
{
    touch(h, i, ret);
    ret->ctime = MAX(ret->ctime, h->time);
    ret->nlink = S_ISDIR(ret->mode) && more < 0 ? 0 : (uint32_t)((int64_t)ret->nlink + more);
}

/* True: judged here, and an error. */
static bool fails(struct here *h, int status)
{
    h->status = status;
    return status != 0;
}

static bool here_make(struct here *h, struct make_req *req)
{
    struct tc_client *c = h->c;
    struct inode *d = inode_find(c, req->parent);
    struct attr *a = &h->res.attr;
    struct new_inode n;
    uint64_t there;

    if (!dir_ours(h, d))
        return false;
    if (fails(h, new_inode_check(req)))
        return true;
    if (!dir_find(c, d, req->name.p, &there))
        return false;
    if (there)
        return (req->excl || !S_ISREG(req->mode)) && fails(h, -TC_E_EXIST);
    if ((d->attr.xattrs && !S_ISLNK(req->mode)) || d->attr.nlink >= NLINK_MAX) /* there may be a default ACL */
        return false;
    h->ino = stream_ino(c);
    if (!h->ino)
        return false;
    h->ino = ino_made_in(h->ino, d->ino);
    new_inode_init(&n, req, d->attr.mode, d->attr.gid, (struct wire_bin){0});
    *a = (struct attr){.ino = h->ino, .mode = n.mode, .uid = n.uid, .gid = n.gid, .nlink = n.nlink, .size = n.size, .rdev = n.rdev,
                       .atime = h->time, .mtime = h->time, .ctime = h->time, .btime = h->time, .change = h->change,
                       .data_state = DATA_CLEAN, .parent = S_ISDIR(n.mode) ? d->ino : 0};
    h->res.has_attr = h->res.has_dir = true;
    touch_dir(h, d, &h->res.dir);
    h->touched[h->n_touched++] = h->ino;
    h->res.dir.size++;
    h->res.dir.nlink += S_ISDIR(n.mode);
    if (S_ISREG(n.mode) || S_ISDIR(n.mode)) { /* under an id above all others, until the entry is known */
        req->want = LEASE_X;
        h->res.has_grant = true;
        h->res.grant = (struct grant){.ino = h->ino, .kind = LEASE_X, .gterm = UINT64_MAX, .gcount = h->change & ~CHANGE_HERE,
                                      .barrier = c->link.map->epoch, .recall = 1, .was_clean = true,
                                      .reach = TC_RULE(MADE_FIRST) ? 0 : CHUNK_SIZE};
    }
    return true;
}

static bool here_link(struct here *h, const struct link_req *req)
{
    struct tc_client *c = h->c;
    struct inode *d = inode_find(c, req->parent), *i = inode_find(c, req->ino);
    uint64_t there;

    if (!dir_ours(h, d) || !links_ours(h, i) || i->attr.nlink >= NLINK_MAX)
        return false;
    if (i->attr.nlink > 1 && !i->x)
        return false;
    if (fails(h, name_check(req->name)))
        return true;
    if (!dir_find(c, d, req->name.p, &there))
        return false;
    if (there)
        return fails(h, -TC_E_EXIST);
    h->res.has_attr = h->res.has_dir = true;
    touch_links(h, i, &h->res.attr, 1);
    touch_dir(h, d, &h->res.dir);
    h->res.dir.size++;
    own_linked(i, d);
    return true;
}

/* May @i lose a name, and be gone with its last? @dir: it is asked for as a directory. */
static bool may_go(struct here *h, struct inode *i, bool dir)
{
    if (!i || !i->attr_cached)
        return false;
    if (dir != S_ISDIR(i->attr.mode))
        return fails(h, dir ? -TC_E_NOTDIR : -TC_E_ISDIR);
    if (!dir)
        return links_ours(h, i);
    if (!dir_ours(h, i))
        return false;
    (void)fails(h, i->attr.size > 0 ? -TC_E_NOTEMPTY : 0);
    return true;
}

/* It has lost its last name. Will it stay in the trash (PROTOCOL 14.3)? Then what was not written out yet is written out. */
static bool is_kept(const struct here *h, const struct inode *i)
{
    return h->c->link.trash && (h->time >= i->attr.btime + TRASH_SCRATCH_NS || (i->x ? i->x->committed_size : i->attr.size));
}

static void goes(struct here *h, struct inode *i, const struct inode *d)
{
    own_unlinked(i, d);
    h->res.has_replaced = true;
    touch_links(h, i, &h->res.replaced, -1);
    h->res.alone = h->res.replaced.nlink == 0 && S_ISREG(i->attr.mode) && !is_kept(h, i);
}

static bool here_unlink(struct here *h, const struct unlink_req *req)
{
    struct tc_client *c = h->c;
    struct inode *d = inode_find(c, req->parent), *i;
    uint64_t ino;

    if (req->has_expect || !dir_ours(h, d)) /* conditions are evaluated by the metadata cluster alone (PROTOCOL 9.6) */
        return false;
    if (fails(h, name_check(req->name)))
        return true;
    if (!dir_find(c, d, req->name.p, &ino))
        return false;
    if (!ino)
        return fails(h, -TC_E_NOENT);
    i = inode_find(c, ino);
    if (!may_go(h, i, req->dir))
        return false;
    if (h->status)
        return true;
    h->res.has_dir = true;
    touch_dir(h, d, &h->res.dir);
    h->res.dir.size--;
    h->res.dir.nlink -= req->dir;
    goes(h, i, d);
    return true;
}

enum { NOREPLACE = 1 };

static bool here_rename(struct here *h, const struct rename_req *req)
{
    struct tc_client *c = h->c;
    struct inode *d = inode_find(c, req->parent), *d2 = inode_find(c, req->new_parent), *i, *old;
    uint64_t ino, there;
    bool dir;

    if ((req->flags & ~(uint32_t)NOREPLACE) || req->has_expect || req->has_expect_new || !dir_ours(h, d) || !dir_ours(h, d2))
        return false;
    if (fails(h, name_check(req->name)) || fails(h, name_check(req->new_name)))
        return true;
    if (!dir_find(c, d, req->name.p, &ino) || !dir_find(c, d2, req->new_name.p, &there))
        return false;
    if (!ino)
        return fails(h, -TC_E_NOENT);
    i = inode_find(c, ino);
    dir = i && S_ISDIR(i->attr.mode);
    if (ino == there || !(dir ? attr_ours(h, i) && d == d2 : links_ours(h, i))) /* a directory's new ancestors may be moving */
        return false;
    old = there ? inode_find(c, there) : NULL;
    if (there && (req->flags & NOREPLACE))
        return fails(h, -TC_E_EXIST);
    if (there && !may_go(h, old, dir))
        return false;
    if (h->status)
        return true;
    h->res.has_attr = h->res.has_dir = true;
    touch_dir(h, d, &h->res.dir);
    h->res.dir.size--;
    if (d2 != d) {
        h->res.has_dir2 = true;
        touch_dir(h, d2, &h->res.dir2);
    }
    if (!old)
        (d2 == d ? &h->res.dir : &h->res.dir2)->size++;
    touch_links(h, i, &h->res.attr, 0);
    if (old) {
        (d2 == d ? &h->res.dir : &h->res.dir2)->nlink -= dir;
        goes(h, old, d2);
    }
    if (d2 != d) {
        own_unlinked(i, d);
        own_linked(i, d2);
    }
    return true;
}

static void set_times(struct here *h, const struct setattr_req *req, struct attr *a)
{
    if (req->mask & SET_ATIME)
        a->atime = req->atime;
    if (req->mask & SET_ATIME_NOW)
        a->atime = h->time;
    if (req->mask & SET_MTIME)
        a->mtime = req->mtime;
    if (req->mask & SET_MTIME_NOW)
        a->mtime = h->time;
    a->ctime = MAX(a->ctime, h->time);
}

static bool here_setattr(struct here *h, const struct setattr_req *req)
{
    struct inode *i = inode_find(h->c, req->ino);
    bool kill = req->mask & (SET_UID | SET_GID | SET_KILL_PRIV);
    struct attr *a = &h->res.attr;

    if ((req->mask & SET_SIZE) || !attr_ours(h, i) || (S_ISLNK(i->attr.mode) && (req->mask & SET_MODE)))
        return false;
    if (kill && i->attr.xattrs) /* capabilities may go */
        return false;
    h->res.has_attr = true;
    touch(h, i, a);
    set_times(h, req, a);
    if (req->mask & SET_UID)
        a->uid = req->uid;
    if (req->mask & SET_GID)
        a->gid = req->gid;
    if (kill && !S_ISDIR(a->mode))
        a->mode = mode_without_priv(a->mode);
    if (req->mask & SET_MODE)
        a->mode = (a->mode & S_IFMT) | (req->mode & 07777);
    if (i->own)
        own_used(h->c, i);
    return true;
}

/* ---- the leader is asked ------------------------------------------------------------------------------------------ */

struct asked {
    rpc_done_fn *done;
    void *arg;
    struct inode *inos[3]; /* pinned */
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

/* The leader changes the names of @ino: it may be in a directory that is not ours from now on. */
static void names_asked(struct tc_client *c, uint64_t ino)
{
    struct inode *i = ino ? inode_find(c, ino) : NULL;

    if (i)
        own_not_sole(i);
}

static void name_asked(struct tc_client *c, uint64_t dir, const char *name)
{
    uint64_t ino;

    if (dir_find(c, inode_get(c, dir), name, &ino))
        names_asked(c, ino);
}

static void asked_done(struct rpc *r, int status, const void *res)
{
    struct asked *a = r->arg;
    const struct entry_res *e = res;

    r->arg = a->arg;
    for (unsigned n = 0; n < ARRAY_SIZE(a->inos) && a->inos[n]; n++)
        a->inos[n]->asked--;
    if (status == 0 && r->type >= MSG_LINK && r->type <= MSG_RENAME) {
        names_asked(r->c, e->has_attr ? e->attr.ino : 0);
        names_asked(r->c, e->has_replaced ? e->replaced.ino : 0);
    }
    a->done(r, status, res);
    for (unsigned n = 0; n < ARRAY_SIZE(a->inos) && a->inos[n]; n++) {
        if (status == 0 && r->type <= MSG_RENAME && S_ISDIR(a->inos[n]->attr.mode))
            claim_look(r->c, a->inos[n]);
        inode_unpin(r->c, a->inos[n]);
    }
    free(a);
}

void change_ask(struct tc_client *c, uint16_t type, const struct wire_schema *schema, const void *req, size_t size, rpc_done_fn *done,
                void *arg)
{
    struct asked *a;

    if (c->stream) {
        a = tc_calloc(1, sizeof(*a));
        a->done = done;
        a->arg = arg;
        if (type == MSG_MAKE) {
            asked_of(c, a, ((const struct make_req *)req)->parent);
        } else if (type == MSG_LINK) {
            asked_of(c, a, ((const struct link_req *)req)->parent);
            asked_of(c, a, ((const struct link_req *)req)->ino);
            names_asked(c, ((const struct link_req *)req)->ino);
        } else if (type == MSG_UNLINK) {
            asked_of(c, a, ((const struct unlink_req *)req)->parent);
            name_asked(c, ((const struct unlink_req *)req)->parent, ((const struct unlink_req *)req)->name.p);
        } else if (type == MSG_RENAME) {
            asked_of(c, a, ((const struct rename_req *)req)->parent);
            asked_of(c, a, ((const struct rename_req *)req)->new_parent);
            name_asked(c, ((const struct rename_req *)req)->parent, ((const struct rename_req *)req)->name.p);
            name_asked(c, ((const struct rename_req *)req)->new_parent, ((const struct rename_req *)req)->new_name.p);
        } else if (type == MSG_SETATTR) {
            asked_of(c, a, ((const struct setattr_req *)req)->ino);
        } else if (type == MSG_CLONE) {
            asked_of(c, a, ((const struct clone_req *)req)->ino);
        } else { /* one table: XATTR_REQ */
            asked_of(c, a, ((const struct setxattr_req *)req)->ino);
        }
        done = asked_done;
        arg = a;
    }
    rpc_send(&c->link, type, RPC_MUTATION, schema, req, size, &entry_res_schema, done, arg);
}

/* ---- the decision ------------------------------------------------------------------------------------------------- */

static bool judge(struct here *h, uint16_t type, void *req)
{
    switch (type) {
    case MSG_MAKE:
        return here_make(h, req);
    case MSG_LINK:
        return here_link(h, req);
    case MSG_UNLINK:
        return here_unlink(h, req);
    case MSG_RENAME:
        return here_rename(h, req);
    case MSG_SETATTR:
        return here_setattr(h, req);
    default:
        return false;
    }
}

void change(struct tc_client *c, uint16_t type, const struct wire_schema *schema, void *req, size_t size, rpc_done_fn *done, void *arg)
{
    struct rpc r = {.c = c, .link = &c->link, .type = type, .mutation = true, .here = true, .arg = arg, .session = c->link.session,
                    .incarnation = c->link.incarnation};
    struct here h = {.c = c};

    if (stream_was_changed(c, type, &h.res)) {
        r.here = false;
        done(&r, 0, &h.res);
        return;
    }
    if (!stream_ready(c) || decided_before(&c->link, type)) { /* what is known here now may come of that very request */
        change_ask(c, type, schema, req, size, done, arg);
        return;
    }
    h.time = session_time(&c->link);
    h.change = CHANGE_HERE | (type == MSG_SETATTR ? stream_next_set(c, req) : stream_next(c));
    if (!judge(&h, type, req)) {
        change_ask(c, type, schema, req, size, done, arg);
        return;
    }
    if (h.status == 0) {
        req_has_ctx(req);
        stream_note_change(c, type, type == MSG_MAKE || type == MSG_LINK ? &h.res.attr : NULL);
        stream_append(c, type, h.time, h.ino, h.touched, schema, req);
        if (h.ino)
            inode_get(c, h.ino)->making = h.res.has_grant;
    }
    done(&r, h.status, &h.res);
    if (type == MSG_MAKE && h.status == 0)
        own_sole(inode_get(c, h.ino), inode_get(c, h.res.dir.ino), 1);
}

/* Changes in @d that were answered are lost: the next one says so. */
static bool was_lost(struct tc_call *call, struct inode *d)
{
    if (!d || !d->lost)
        return false;
    d->lost = false;
    call_finish(call, -TC_E_IO);
    return true;
}

/* Nothing in a view changes (PROTOCOL 13.9). Slot 0 has the snapshots themselves, of which the leader judges. */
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
    return was_lost(call, d) || was_lost(call, d2) || stream_full(call) || claim_wait(call, d) || claim_wait(call, d2);
}
