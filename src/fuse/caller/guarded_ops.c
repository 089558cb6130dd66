/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends unlink, rename, setattr and ACL changes with a permission guard, so that another client's concurrent change cannot defeat the
 * kernel's permission check. After a refusal, it repeats that check on the current inodes and tries again (guarded_ops.h).
 */
#include "fuse/caller/guarded_ops.h"

#include <linux/capability.h>
#include <unistd.h>
#include <xxhash.h>

#include "client/mapped_stores.h"
#include "fuse/caller/access.h"
#include "namespace/guard.h"

#define NOT_TOLD UINT64_MAX

struct guarded {
    struct guard guard;
    bool unguarded;
    void (*send)(struct fop *op, const struct guard *guard);
    tc_entry_fn *entry_done; /* Exactly one of these two is set. */
    tc_status_fn *status_done;
    uint32_t flags;
    uint64_t told[2]; /* when the request arrived: the inode of each name, or the owner and group */

    /* unlink and rename */
    bool is_dir;
    unsigned n_names, at;
    uint64_t dirs[2];
    const char *names[2];
    struct ns_inode dir; /* of the name that is being checked */

    /* setattr and ACLs */
    struct setattr_req set;
    struct buf *request; /* contains the ACL and its name */
    const void *value;
    size_t size;
    int refusal;
};

/* ---- what the kernel was told ---- */

static uint64_t name_key(uint64_t dir, const char *name)
{
    return XXH3_64bits_withSeed(name, strlen(name), dir);
}

static uint64_t told_get(const struct told *table, uint64_t key)
{
    const struct told *set = &table[key % TOLD_MAX / 2 * 2];

    return set[0].key == key ? set[0].value : set[1].key == key ? set[1].value : NOT_TOLD;
}

/* A set has two entries, so that the names of one rename cannot displace each other. */
static void told_put(struct told *table, uint64_t key, uint64_t value)
{
    struct told *set = &table[key % TOLD_MAX / 2 * 2];

    if (set[0].key != key)
        set[1] = set[0];
    set[0] = (struct told){key, value};
}

void guarded_told_name(struct tc_mount *m, uint64_t dir, const char *name, uint64_t ino)
{
    told_put(m->told_names, name_key(dir, name), ino);
}

void guarded_told_owner(struct tc_mount *m, const struct attr *a)
{
    told_put(m->told_owners, a->ino, (uint64_t)a->uid << 32 | a->gid);
}

/* Returns 0, @denied, or CHANGED, which makes the kernel repeat its own check. @actual is the name's current inode. */
static int verdict_status(const struct guarded *g, enum search verdict, uint64_t actual, int denied)
{
    if (verdict == SEARCH_UNKNOWN)
        return g->told[g->at] == actual ? 0 : -TC_E_CHANGED;
    return verdict == SEARCH_ALLOWED ? 0 : denied;
}

/* ---- attempts ---- */

static void guarded_free(void *state)
{
    buf_unref(((struct guarded *)state)->request);
    free(state);
}

static void attempt(struct fop *op)
{
    struct guarded *g = op->state;

    g->send(op, g->unguarded ? NULL : &g->guard);
}

static void prepare(struct fop *op, const struct guarded *arguments)
{
    struct guarded *g = op->state = tc_malloc(sizeof(*g));
    struct caller caller = caller_of(op->req);

    op->free_state = guarded_free;
    *g = *arguments;
    g->guard = (struct guard){.uid = caller.uid, .gid = caller.gid};
    g->unguarded = caller_is_root(caller);
    g->told[0] = told_get(op->m->told_owners, op->ino);
    for (unsigned i = 0; i < g->n_names; i++)
        g->told[i] = told_get(op->m->told_names, name_key(g->dirs[i], g->names[i]));
}

static void finish(struct fop *op, int status, const struct tc_entry *e)
{
    const struct guarded *g = op->state;

    if (g->entry_done)
        g->entry_done(op, status, e);
    else
        g->status_done(op, status);
}

static void begin(void *arg, int status)
{
    if (status < 0)
        finish(arg, status, NULL);
    else
        attempt(arg);
}

/* ---- unlink and rename ---- */

static void check_name(struct fop *op, unsigned at);

static uint64_t *checked_inode(struct guarded *g)
{
    return g->at == 0 ? &g->guard.checked : &g->guard.checked_new;
}

static void name_checked(struct fop *op, int status, enum search writable)
{
    struct guarded *g = op->state;

    if (status == 0)
        status = verdict_status(g, writable, *checked_inode(g), -TC_E_ACCES);
    if (status == -TC_E_NOENT) { /* The next attempt finds out what the name is by then. */
        *checked_inode(g) = 0;
        attempt(op);
    } else if (status < 0) {
        finish(op, status, NULL);
    } else if (g->at + 1 < g->n_names && !(g->flags & RENAME_FLAG_NOREPLACE)) {
        check_name(op, g->at + 1);
    } else {
        attempt(op);
    }
}

static void name_found(void *arg, int status, const struct tc_entry *e)
{
    struct fop *op = arg;
    struct guarded *g = op->state;
    struct ns_inode inode;

    if (status < 0) {
        name_checked(op, status, SEARCH_DENIED);
        return;
    }
    inode = guard_operand(&e->attr);
    *checked_inode(g) = e->ino;
    tc_forget(op->m->client, e->ino, 1);
    if (sticky_protects(&g->dir, &inode, g->guard.uid) && !caller_is_user(op->req, g->dir.uid) && !caller_is_user(op->req, inode.uid))
        status = verdict_status(g, caller_capable(op->req, &e->attr, CAP_FOWNER), e->ino, -TC_E_PERM);
    if (status == 0 && S_ISDIR(inode.mode) && rename_reparents(g->dirs[0], g->dirs[g->n_names - 1], g->flags, g->at))
        access_check(op, &e->attr, W_OK, name_checked);
    else
        name_checked(op, status, SEARCH_ALLOWED);
}

static void directory_loaded(void *arg, int status, const struct tc_entry *e)
{
    struct fop *op = arg;
    struct guarded *g = op->state;

    if (status < 0) {
        finish(op, status, NULL);
        return;
    }
    g->dir = guard_operand(&e->attr);
    op->call = tc_lookup(op->m->client, g->dirs[g->at], g->names[g->at], name_found, op);
}

static void check_name(struct fop *op, unsigned at)
{
    struct guarded *g = op->state;

    g->at = at;
    op->call = tc_getattr(op->m->client, g->dirs[at], directory_loaded, op);
}

static void names_attempted(void *arg, int status)
{
    struct fop *op = arg;
    const struct guarded *g = op->state;

    if (status == 0 && g->n_names == 2) /* The kernel moves its dentry. */
        guarded_told_name(op->m, g->dirs[1], g->names[1], g->told[0]);
    if (status == -TC_E_CHANGED && fop_may_retry(op))
        check_name(op, 0);
    else
        finish(op, status, NULL);
}

static void send_unlink(struct fop *op, const struct guard *guard)
{
    const struct guarded *g = op->state;

    op->call = tc_unlink_as(op->m->client, op->ino, g->names[0], g->is_dir, g->guard.uid, guard, names_attempted, op);
}

void guarded_unlink(struct fop *op, const char *name, bool is_dir)
{
    prepare(op, &(struct guarded){.send = send_unlink, .status_done = reply_status, .is_dir = is_dir,
                                  .n_names = 1, .dirs = {op->ino}, .names = {name}});
    attempt(op);
}

static void send_rename(struct fop *op, const struct guard *guard)
{
    const struct guarded *g = op->state;

    op->call = tc_rename_as(op->m->client, op->ino, g->names[0], g->dirs[1], g->names[1], g->flags, g->guard.uid, guard,
                            names_attempted, op);
}

void guarded_rename(struct fop *op, const char *name, uint64_t new_dir, const char *new_name, uint32_t flags)
{
    prepare(op, &(struct guarded){.send = send_rename, .status_done = reply_status, .flags = flags,
                                  .n_names = 2, .dirs = {op->ino, new_dir}, .names = {name, new_name}});
    op->call = tc_collect_replacement(op->m->client, op->ino, name, new_dir, new_name, flags, begin, op);
    if (!op->call)
        attempt(op);
}

/* ---- setattr and ACLs ---- */

static int check_owner(const struct fop *op, const struct attr *a)
{
    const struct guarded *g = op->state;
    enum search verdict = SEARCH_ALLOWED;

    if (!caller_is_user(op->req, a->uid))
        verdict = caller_capable(op->req, a, g->set.mask & (SET_UID | SET_GID) ? CAP_CHOWN : CAP_FOWNER);
    if (verdict == SEARCH_UNKNOWN && g->told[0] == NOT_TOLD)
        return -TC_E_CHANGED;
    return verdict == SEARCH_ALLOWED || (verdict == SEARCH_UNKNOWN && g->told[0] >> 32 == a->uid) ? 0 : -TC_E_PERM;
}

/* As in the kernel, a caller outside the file's group does not get the setgid bit, and that is not an error. */
static int check_setgid(const struct fop *op, const struct attr *a)
{
    struct guarded *g = op->state;
    enum search verdict = a->gid == caller_of(op->req).gid ? SEARCH_ALLOWED : caller_capable(op->req, a, CAP_FSETID);

    if (verdict == SEARCH_UNKNOWN && g->told[0] == NOT_TOLD)
        return -TC_E_CHANGED;
    if (verdict == SEARCH_UNKNOWN ? (uint32_t)g->told[0] != a->gid : verdict == SEARCH_DENIED && caller_outside_group(op->req, a->gid))
        g->set.mode &= ~(uint32_t)S_ISGID;
    return 0;
}

/* Only the owner may set one time to the present, but whoever may write to the inode may set both. */
static bool is_touch(const struct setattr_req *set)
{
    return (set->mask & (SET_ATIME_NOW | SET_MTIME_NOW)) && !(set->mask & SET_SIZE);
}

static void touch_checked(struct fop *op, int status, enum search writable)
{
    struct guarded *g = op->state;

    g->unguarded = true;
    begin(op, status == 0 && writable == SEARCH_DENIED ? -TC_E_ACCES : status);
}

static void owner_loaded(void *arg, int status, const struct tc_entry *e)
{
    struct fop *op = arg;
    struct guarded *g = op->state;

    if (status == 0 && g->refusal == -TC_E_NOSPC && e->attr.uid == g->guard.uid)
        status = -TC_E_NOSPC;
    if (status == 0)
        status = check_owner(op, &e->attr);
    if (e && status < 0 && g->set.mask == (SET_ATIME_NOW | SET_MTIME_NOW)) {
        access_check(op, &e->attr, W_OK, touch_checked);
        return;
    }
    if (status == 0 && (g->set.mode & S_ISGID))
        status = check_setgid(op, &e->attr);
    if (status != 0) {
        finish(op, status, NULL);
        return;
    }
    g->guard = (struct guard){.uid = e->attr.uid, .gid = e->attr.gid};
    attempt(op);
}

static void inode_attempted(void *arg, int status, const struct tc_entry *e)
{
    struct fop *op = arg;
    struct guarded *g = op->state;

    if (status == -TC_E_BAD_MESSAGE && op->retries == 0) /* A leader older than 0.3.0 has repeated its predecessor's refusal. */
        status = -TC_E_CHANGED;
    g->refusal = status; /* The log does not record why a SETXATTR was refused, so any refusal of one arrives as NOSPC. */
    if ((status == -TC_E_CHANGED || (status == -TC_E_NOSPC && g->value)) && fop_may_retry(op))
        op->call = tc_getattr(op->m->client, op->ino, owner_loaded, op);
    else
        finish(op, status, e);
}

static void send_setattr(struct fop *op, const struct guard *guard)
{
    struct guarded *g = op->state;

    g->set.has_guard = guard && (setattr_needs_owner(&g->set) || is_touch(&g->set));
    g->set.guard = g->guard;
    op->call = tc_file_setattr(op->m->client, op->file, &g->set, inode_attempted, op);
}

/* Without CAP_CHOWN, a caller may name a group to which it does not belong only if the inode has that group already. */
static void group_loaded(void *arg, int status, const struct tc_entry *e)
{
    struct fop *op = arg;
    struct guarded *g = op->state;

    if (status == 0 && caller_capable(op->req, &e->attr, CAP_CHOWN) == SEARCH_DENIED) {
        status = e->attr.gid == g->set.gid ? 0 : -TC_E_PERM;
        g->set.uid = g->set.mask & SET_UID ? g->set.uid : e->attr.uid; /* It stays a chown, but cannot undo a concurrent one. */
        g->set.mask = (g->set.mask & ~(uint32_t)SET_GID) | SET_UID;
    }
    begin(op, status);
}

static void setattr_begin(void *arg, int status)
{
    struct fop *op = arg;
    const struct guarded *g = op->state;

    if (status == 0 && !g->unguarded && (g->set.mask & SET_GID) && g->set.gid != g->guard.gid && caller_outside_group(op->req, g->set.gid))
        op->call = tc_getattr(op->m->client, op->ino, group_loaded, op);
    else
        begin(op, status);
}

void guarded_setattr(struct fop *op, const struct setattr_req *set, tc_entry_fn *done)
{
    prepare(op, &(struct guarded){.send = send_setattr, .entry_done = done, .set = *set});
    /* The later writeback of an earlier store would replace the time. */
    op->call = (set->mask & (SET_MTIME | SET_SIZE)) == SET_MTIME ? tc_collect_stores(op->m->client, op->ino, setattr_begin, op) : NULL;
    if (!op->call)
        setattr_begin(op, 0);
}

static void acl_attempted(void *arg, int status)
{
    inode_attempted(arg, status, NULL);
}

static void send_acl(struct fop *op, const struct guard *guard)
{
    const struct guarded *g = op->state;

    op->call = tc_change_xattr(op->m->client, op->ino, g->names[0], g->value, g->size, g->flags, guard, acl_attempted, op);
}

void guarded_acl(struct fop *op, const char *name, const void *value, size_t size, uint32_t flags, tc_status_fn *done)
{
    prepare(op, &(struct guarded){.send = send_acl, .status_done = done, .request = buf_ref(op->m->request), .value = value, .size = size,
                                  .names = {name}, .flags = flags});
    attempt(op);
}
