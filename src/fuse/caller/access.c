/* SPDX-License-Identifier: Apache-2.0 */
/* Checks a caller's permissions on an inode as the kernel would, after fetching the inode's ACL (access.h). */
#include "fuse/caller/access.h"

#include "namespace/acl.h"

struct check {
    struct ancestor inode;
    uint32_t want;
    access_fn *done;
};

static void acl_loaded(void *arg, int status, const void *data, size_t len)
{
    struct fop *op = arg;
    struct check check = *(struct check *)op->check;

    free(TAKE(op->check));
    check.inode.acl = (struct wire_bin){data, (uint32_t)len};
    if (status == 0 && acl_check(check.inode.acl) < 0)
        status = -TC_E_IO;
    if (status == 0 || status == -TC_E_NODATA)
        check.done(op, 0, caller_may(op->req, &check.inode, check.want));
    else
        check.done(op, status, SEARCH_DENIED);
}

void access_check(struct fop *op, const struct attr *a, uint32_t want, access_fn *done)
{
    struct check *check = op->check = tc_malloc(sizeof(*check));

    *check = (struct check){.inode = {.mode = a->mode, .uid = a->uid, .gid = a->gid}, .want = want, .done = done};
    op->call = tc_getxattr(op->m->client, a->ino, ACL_ACCESS, acl_loaded, op);
}
