/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Assigns FUSE node IDs to the directories in snapshots, and checks a caller's right to enter a snapshot against the directory's ancestors
 * at that time (snapshot_nodes.h). It also refuses a mkdir by which a copying program would create a snapshot by accident.
 */
#include "fuse/dentries/snapshot_nodes.h"

#include <sys/stat.h>

#include "common/base/log.h"
#include "common/base/text.h"
#include "fuse/caller/caller.h"

#define CACHED_LINEAGES 64u
#define CACHED_NS NS_PER_S /* A lineage that is not recorded in full ends with the current ancestors, which can change. */

struct cached_lineage {
    uint32_t snapshot; /* Its number. The slot in the inode number is reused. */
    uint64_t until;
    struct lineage lineage;
};

/* A request that waits for the lineage of a view. */
struct view_op {
    struct tc_entry entry;
    struct lineage then;
    struct identity who;
    void (*resume)(struct fop *op, int status);
    void (*found)(struct fop *op, int status, fuse_ino_t node);
};

static void view_op_free(void *state)
{
    struct view_op *v = state;

    lineage_fini(&v->then);
    free(v->who.groups);
    free(v);
}

static struct view_op *view_op_new(struct fop *op, const struct tc_entry *e)
{
    struct view_op *v = tc_calloc(1, sizeof(*v));

    if (e)
        v->entry = *e; /* The lists in its attributes are not used. */
    op->state = v;
    op->free_state = view_op_free;
    return v;
}

/* ---- the lineage in the snapshot ---- */

static struct cached_lineage *cache_slot(struct tc_mount *m, uint64_t ino)
{
    if (!m->lineages)
        m->lineages = tc_calloc(CACHED_LINEAGES, sizeof(*m->lineages));
    return &m->lineages[(ino ^ ino >> INO_VIEW_SLOT) % CACHED_LINEAGES];
}

void views_free(struct tc_mount *m)
{
    for (unsigned i = 0; m->lineages && i < CACHED_LINEAGES; i++)
        lineage_fini(&m->lineages[i].lineage);
    free(TAKE(m->lineages));
}

static void then_loaded(void *arg, int status, const struct lineage *then)
{
    struct fop *op = arg;
    struct view_op *v = op->state;

    if (status == 0) {
        struct cached_lineage *slot = cache_slot(op->m, v->entry.ino);

        lineage_fini(&slot->lineage);
        lineage_copy(then, &slot->lineage);
        slot->snapshot = v->entry.attr.below;
        slot->until = env_now(op->m->env) + CACHED_NS;
        lineage_copy(then, &v->then);
    }
    v->resume(op, status);
}

static void load_then(struct fop *op, void (*resume)(struct fop *op, int status))
{
    struct view_op *v = op->state;
    const struct cached_lineage *slot = cache_slot(op->m, v->entry.ino);

    v->resume = resume;
    if (env_now(op->m->env) < slot->until && slot->lineage.items[0].ino == v->entry.ino && slot->snapshot == v->entry.attr.below) {
        lineage_copy(&slot->lineage, &v->then);
        resume(op, 0);
    } else {
        op->call = tc_lineage(op->m->client, v->entry.ino, 0, TC_LINEAGE_ACLS | TC_LINEAGE_CACHED, then_loaded, op);
    }
}

/* ---- node IDs ---- */

/* The depth of the first directory of @then below the root of its snapshot, as it stands in a node ID. */
static uint64_t depth_bits(const struct lineage *then)
{
    uint64_t depth = 0;

    while (depth + 1 < then->n && ino_is_view(then->items[depth + 1].ino))
        depth++;
    return MIN(depth << NODE_DEPTH_SHIFT, NODE_DEPTH);
}

static bool is_entry(fuse_ino_t node, const struct tc_entry *e)
{
    return ino_is_view(e->ino) && S_ISDIR(e->attr.mode) && ((node & NODE_ENTRY) || tc_is_snapshots(e->attr.parent));
}

void view_node(fuse_ino_t beside, const struct tc_entry *e, struct fuse_entry_param *ep)
{
    if (!ino_is_view(e->ino) || !S_ISDIR(e->attr.mode) || tc_is_snapshots(e->ino))
        return; /* Any other file may have several names, and keeps one page cache. */
    ep->ino = (beside & ~NODE_PATH) == e->ino ? beside : e->ino | (beside & NODE_DEPTH);
    if (is_entry(ep->ino, e))
        ep->attr_timeout = 0.0; /* The kernel's permission check then reaches view_getattr(). */
}

static void entered(struct fop *op, int status)
{
    const struct view_op *v = op->state;
    uint64_t depth = depth_bits(&v->then);
    struct fuse_entry_param ep;

    mount_entry(op->m, &v->entry, &ep);
    view_node(v->entry.ino | (depth ? depth | NODE_ENTRY : 0), &v->entry, &ep);
    if (status < 0)
        fuse_reply_err(op->req, tc_error_to_errno(status));
    if (status < 0 || fuse_reply_entry(op->req, &ep) != 0)
        tc_forget(op->m->client, v->entry.ino, 1);
    fop_end(op);
}

void view_enter(struct fop *op, const struct tc_entry *e)
{
    (void)view_op_new(op, e);
    load_then(op, entered);
}

static void parent_loaded(void *arg, int status, const struct lineage *then)
{
    struct fop *op = arg;
    const struct view_op *v = op->state;
    uint64_t depth = op->node & NODE_DEPTH;

    v->found(op, status, status < 0 ? 0 : then->items[0].ino | depth | (depth_bits(then) == depth ? NODE_ENTRY : 0));
}

void view_parent(struct fop *op, uint64_t parent, void (*found)(struct fop *op, int status, fuse_ino_t node))
{
    if (op->node & NODE_ENTRY) {
        found(op, 0, INO_VIEW | ino_count(op->ino));
    } else if (op->node & NODE_DEPTH) {
        view_op_new(op, NULL)->found = found;
        op->call = tc_lineage(op->m->client, parent, 0, TC_LINEAGE_CACHED, parent_loaded, op);
    } else {
        found(op, 0, parent);
    }
}

/*
 * ---- who may enter ----
 *
 * The check is made in GETATTR, which the kernel sends before each permission check on a node without cached attributes. Refusing the
 * LOOKUP instead would make the kernel drop a directory entry that other users are working in.
 */

static void answer(struct fop *op, int status, bool cacheable)
{
    const struct view_op *v = op->state;
    struct stat st;

    mount_attr(op->m, &v->entry.attr, &st);
    if (status < 0)
        fuse_reply_err(op->req, tc_error_to_errno(status));
    else
        fuse_reply_attr(op->req, &st, cacheable ? mount_timeout(op->m, v->entry.attr_until) : 0.0);
    fop_end(op);
}

static void now_loaded(void *arg, int status, const struct lineage *now)
{
    struct fop *op = arg;
    const struct view_op *v = op->state;
    struct caller_roots roots;

    if (status < 0) {
        answer(op, status, false);
    } else if (!lineage_moved(&v->then, now) && lineage_open_to(&v->then, &v->who)) {
        answer(op, 0, lineage_open_to(&v->then, NULL));
    } else if (!caller_roots(op->req, &roots, NULL)) {
        answer(op, -TC_E_ACCES, false);
    } else {
        if (roots.n == 0)
            roots.ino[roots.n++] = op->m->root;
        answer(op, lineage_admits(&v->then, now, &v->who, roots.ino, roots.n) ? 0 : -TC_E_ACCES, false);
    }
}

static void check(struct fop *op, int status)
{
    const struct fuse_ctx *ctx = fuse_req_ctx(op->req);
    struct view_op *v = op->state;

    if (status < 0) {
        answer(op, status, false);
        return;
    }
    v->who = (struct identity){.uid = ctx->uid, .gid = ctx->gid, .privileged = ctx->uid == 0};
    if (op->m->idmap || !lineage_open_to(&v->then, &v->who)) /* Otherwise /proc need not be read. */
        caller_identity(op->req, &v->who);
    if (v->who.uid == ID_UNKNOWN && !lineage_open_to(&v->then, NULL)) { /* An ACL may exclude this very user. */
        answer(op, -TC_E_ACCES, false);
        return;
    }
    op->call = tc_lineage(op->m->client, ino_count(op->ino), 0,
                          TC_LINEAGE_CACHED | (lineage_open_to(&v->then, &v->who) ? 0 : TC_LINEAGE_ACLS), now_loaded, op);
}

bool view_getattr(struct fop *op, const struct tc_entry *e)
{
    if (!is_entry(op->node, e))
        return false;
    (void)view_op_new(op, e);
    load_then(op, check);
    return true;
}

/* ---- mkdir ---- */

/*
 * The kernel answers a mkdir() of the snapshot directory itself, and the modes that these programs ask for are also used by scripts. So
 * only the name of the program tells a copy from a deliberate snapshot.
 */
bool view_mkdir_is_copy(fuse_req_t req, const char *name)
{
    static const char *const copiers[] = {"cp",     "mv",   "rsync", "tar", "gtar",   "bsdtar", "cpio",        "bsdcpio", "pax", "unzip",
                                          "7z",     "7za",  "7zz",   "git", "rclone", "scp",    "sftp-server", "restic",  "borg",
                                          "unsquashfs"};
    char program[32], *quoted;
    size_t i = 0;

    caller_program(req, program);
    while (i < ARRAY_SIZE(copiers) && strcmp(copiers[i], program) != 0)
        i++;
    if (i == ARRAY_SIZE(copiers))
        return false;
    quoted = text_quote(name, strlen(name));
    LOG_WARN("fuse", "refused mkdir in the snapshot directory by a copy tool; to copy such a tree, mount with -o snapdir=NAME",
             "program=%s uid=%u pid=%d name=%s", program, fuse_req_ctx(req)->uid, (int)fuse_req_ctx(req)->pid, quoted);
    free(quoted);
    return true;
}
