/* SPDX-License-Identifier: Apache-2.0 */
/*
 * File handles: name_to_handle_at(2), and what the kernel's NFS server gives its clients. A handle is a node id, that is an
 * inode number, so it is good for as long as the file, on every mount. What the kernel has forgotten it asks for as "." of the
 * node; the way from a directory up to the mounted one as "..". No other LOOKUP has these names.
 *
 * The kernel takes an answer with another node id for an error. So the mounted directory of a mount of a subdirectory is found by
 * the handle that was made on such a mount (FUSE_ROOT_ID), and not by its inode number. Directories outside it lead up past it, to
 * where there is no node: such a handle is stale. Of a file it is not known in which directory it is.
 */
#include "fuse/snapshot_nodes.h"

#define TOP_INO UINT64_C(1) /* the filesystem's "/": node id 1 too, but only where it is what is mounted */

static void reply_node(void *arg, int status, const struct tc_entry *e)
{
    struct fop *op = arg;
    struct tc_mount *m = op->m;
    struct fuse_entry_param ep;

    if (status == 0 && e->attr.nlink == 0) { /* removed; somebody may still have it open */
        tc_forget(m->client, e->ino, 1);
        status = -TC_E_NOENT;
    }
    if (status < 0) {
        fuse_reply_err(op->req, tc_error_to_errno(status)); /* the kernel makes ESTALE of ENOENT */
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
