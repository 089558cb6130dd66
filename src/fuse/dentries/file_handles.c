/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resolves file handles, which open_by_handle_at(2) and the kernel's NFS server use. A handle is a node ID and thus an inode number, so it
 * is valid on every mount for as long as the file exists. The kernel asks for an inode that it has forgotten by looking up "." in that
 * node, and for a directory's parent by looking up "..". No other LOOKUP has these names, and handle_lookup() answers both. The handle of a
 * deleted file is stale, even if the file is still open.
 *
 * The kernel treats a reply with a different node ID as an error. If a subdirectory is mounted, its root is therefore found only by a
 * handle from such a mount (FUSE_ROOT_ID), and not by its inode number. The handle of a directory outside the mounted one is stale, because
 * its chain of parents never reaches the root. That check is impossible for other files, whose directory is not known.
 */
#include "fuse/dentries/snapshot_nodes.h"

#define TOP_INO UINT64_C(1) /* The root of the whole filesystem. It has node ID 1 only if it is the mounted directory. */

static void reply_node(void *arg, int status, const struct tc_entry *e)
{
    struct fop *op = arg;
    struct tc_mount *m = op->m;
    struct fuse_entry_param ep;

    if (status == 0 && e->attr.nlink == 0) { /* It has been deleted, though it may still be open. */
        tc_forget(m->client, e->ino, 1);
        status = -TC_E_NOENT;
    }
    if (status < 0) {
        fuse_reply_err(op->req, tc_error_to_errno(status)); /* The kernel turns ENOENT into ESTALE. */
    } else {
        mount_entry(m, e, &ep);
        view_node(op->node, e, &ep);
        if (fuse_reply_entry(op->req, &ep) != 0)
            tc_forget(m->client, e->ino, 1);
    }
    fop_end(op);
}

static void parent_found(struct fop *op, int status, fuse_ino_t node)
{
    op->node = node;
    if (status < 0)
        reply_node(op, status, NULL);
    else
        op->call = tc_refer(op->m->client, ino_of(op->m, node), reply_node, op);
}

static void parent_known(void *arg, int status, const struct tc_entry *e)
{
    struct fop *op = arg;
    uint64_t parent = status == 0 ? e->attr.parent : 0;

    if (status == 0 && (parent == 0 || (parent == TOP_INO && op->m->root != TOP_INO)))
        status = -TC_E_NOENT;
    if (status < 0)
        reply_node(op, status, NULL);
    else
        view_parent(op, parent, parent_found);
}

bool handle_lookup(fuse_req_t req, fuse_ino_t node, const char *name)
{
    bool up = strcmp(name, "..") == 0;
    struct fop *op;

    if (!up && strcmp(name, ".") != 0)
        return false;
    if (node == FUSE_ROOT_ID ? up : node == mount_of(req)->root) {
        fuse_reply_err(req, ENOENT);
        return true;
    }
    op = fop_new(req, node);
    if (up)
        op->call = tc_getattr(op->m->client, op->ino, parent_known, op);
    else
        op->call = tc_refer(op->m->client, op->ino, reply_node, op);
    return true;
}
