/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Adds up the extended attributes of a file before one is set (xattr_limit.h). The kernel holds the inode's lock meanwhile, so only
 * simultaneous requests on different mounts can exceed the limit, and then by one attribute each.
 */
#include "fuse/xattr_limit.h"

#define TOTAL_MAX 4096u
#define OVERHEAD 64u /* for each attribute, which also limits how many have to be read */

struct tally {
    struct buf *request; /* contains the name and the value */
    const char *name;
    const void *value;
    size_t size;
    uint32_t flags;
    xattr_set_fn *set;
    char *names; /* of the present attributes */
    size_t names_len, at, total;
};

static void tally_free(void *state)
{
    struct tally *t = state;

    buf_unref(t->request);
    free(t->names);
    free(t);
}

static void value_loaded(void *arg, int status, const void *data TC_UNUSED, size_t len)
{
    struct fop *op = arg;
    struct tally *t = op->state;
    struct tc_mount *m = op->m;
    struct buf *before = m->request;

    t->total += len;
    if ((status < 0 && status != -TC_E_NODATA) || t->total > TOTAL_MAX) {
        reply_status(op, t->total > TOTAL_MAX ? -TC_E_NOSPC : status);
        return;
    }
    while (t->at < t->names_len) {
        const char *name = t->names + t->at;

        t->at += strlen(name) + 1;
        if (strcmp(name, t->name) != 0) {
            t->total += OVERHEAD + strlen(name);
            op->call = tc_getxattr(m->client, op->ino, name, value_loaded, op);
            return;
        }
    }
    op->state = NULL;
    m->request = t->request; /* The handler continues the same request, and may keep a reference to it. */
    t->set(op, t->name, t->value, t->size, t->flags);
    m->request = before;
    tally_free(t);
}

static void names_loaded(void *arg, int status, const void *data, size_t len)
{
    struct tally *t = ((struct fop *)arg)->state;

    t->names = tc_calloc(len + 1, 1);
    t->names_len = len;
    if (len)
        memcpy(t->names, data, len);
    value_loaded(arg, status, NULL, 0);
}

void xattr_limit_check(struct fop *op, const char *name, const void *value, size_t size, uint32_t flags, xattr_set_fn *set)
{
    struct tally *t = op->state = tc_malloc(sizeof(*t));

    op->free_state = tally_free;
    *t = (struct tally){.request = buf_ref(op->m->request), .name = name, .value = value, .size = size, .flags = flags, .set = set,
                        .total = OVERHEAD + strlen(name) + size};
    op->call = tc_listxattr(op->m->client, op->ino, names_loaded, op);
}
