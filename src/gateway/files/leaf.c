/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A file, or a link, of a tree that is copied.
 *
 *   look it up ──file──► open ──► make ──► read ──► write ... ──► size ──► attributes ──► fsync
 *        ├──link──► what it says ──► make             ▲      └─ zeros ─ where data goes on ─┐
 *        └──fifo, socket──► make                      └─────────────────────────────────────┘
 *
 * A file's data is shared, if it can be (PROTOCOL 16): then there is nothing to read and write.
 */
#include "gateway/tree.h"

#include <string.h>
#include <sys/stat.h>

#define PIECE (1u << 20)
#define DIRTY_MAX (UINT64_C(8) << 20) /* then what was written is synced: the client's memory is for all */

struct leaf {
    struct tree *t;
    uint64_t to; /* the directory */
    char name[PATH_NAME_MAX + 1];
    struct facts it; /* referred to */
    uint64_t made;   /* referred to */
    struct tc_file *in, *out;
    uint64_t off, synced;
    uint64_t end; /* what was written; behind it there may be a hole */
    bool ended;
    struct attributes attributes;
};

static void leaf_end(struct leaf *l, int status)
{
    struct tc_client *c = l->t->f->client;

    if (l->in)
        tc_release(c, l->in);
    if (l->out)
        tc_release(c, l->out);
    if (l->made)
        tc_forget(c, l->made, 1);
    if (l->it.ino)
        tc_forget(c, l->it.ino, 1);
    tree_leaf_end(l->t, l->name, status);
    free(l);
}

/* A call has ended. False: it failed, or all of the copy has, and the leaf is gone. */
static bool goes_on(struct leaf *l, int status)
{
    if (status == 0)
        status = l->t->status;
    if (status == 0)
        return true;
    leaf_end(l, status);
    return false;
}

/* ---- the end of a file ---- */

static void on_synced(void *arg, int status)
{
    leaf_end(arg, status);
}

static void on_attributes(struct attributes *a, int status)
{
    struct leaf *l = container_of(a, struct leaf, attributes);

    if (goes_on(l, status))
        (void)tc_fsync(l->t->f->client, l->out, on_synced, l);
}

static void finish(struct leaf *l)
{
    l->attributes = (struct attributes){.f = l->t->f, .from = l->it.ino, .to = l->made, .done = on_attributes};
    if (l->it.xattrs)
        attributes_copy(&l->attributes);
    else
        on_attributes(&l->attributes, 0);
}

static void on_size(void *arg, int status, const struct tc_entry *entry TC_UNUSED)
{
    if (goes_on(arg, status))
        finish(arg);
}

static void end_data(struct leaf *l)
{
    struct setattr_req set = {.ino = l->made, .mask = SET_SIZE, .size = l->off};

    if (l->off > l->end)
        (void)tc_setattr(l->t->f->client, &set, on_size, l);
    else
        finish(l);
}

/* ---- its data ---- */

static void copy_more(struct leaf *l);

static void on_part_synced(void *arg, int status)
{
    if (goes_on(arg, status))
        copy_more(arg);
}

static void on_written(void *arg, int status, size_t len, uint64_t off TC_UNUSED)
{
    struct leaf *l = arg;

    if (!goes_on(l, status))
        return;
    l->off += len;
    l->end = l->off;
    copy_more(l);
}

/* Holes stay holes. */
static void on_data(void *arg, int status, uint64_t off)
{
    struct leaf *l = arg;

    if (status == -TC_E_NXIO) {
        status = 0;
        off = l->it.size;
    }
    if (!goes_on(l, status))
        return;
    l->off = MIN(MAX(off, l->off), l->it.size);
    copy_more(l);
}

static bool is_zero(const struct buf *b)
{
    return b->data[0] == 0 && memcmp(b->data, b->data + 1, b->len - 1) == 0;
}

static void on_read(void *arg, int status, const struct iovec *iov, int n_iov, size_t len)
{
    struct leaf *l = arg;
    struct tc_client *c = l->t->f->client;
    struct buf *b;

    if (!goes_on(l, status))
        return;
    if (len == 0) { /* cut short meanwhile */
        end_data(l);
        return;
    }
    b = buf_new((uint32_t)len);
    for (int i = 0; i < n_iov; i++) {
        memcpy(b->data + b->len, iov[i].iov_base, iov[i].iov_len);
        b->len += (uint32_t)iov[i].iov_len;
    }
    if (is_zero(b)) {
        l->off += len;
        (void)tc_seek(c, l->in, l->off, false, on_data, l);
    } else {
        (void)tc_write(c, l->out, b, 0, b->len, l->off, false, false, on_written, l);
    }
    buf_unref(b);
}

static void copy_more(struct leaf *l)
{
    struct tc_client *c = l->t->f->client;

    if (l->end - l->synced >= DIRTY_MAX) {
        l->synced = l->end;
        (void)tc_fsync(c, l->out, on_part_synced, l);
    } else if (l->off < l->it.size) {
        (void)tc_read(c, l->in, l->off, (size_t)MIN(PIECE, l->it.size - l->off), on_read, l);
    } else {
        end_data(l);
    }
}

/* ---- the beginning ---- */

/* What could not be shared is copied. */
static void on_cloned(void *arg, int status, size_t len, uint64_t off TC_UNUSED)
{
    struct leaf *l = arg;

    l->synced = len;
    on_written(l, status == -TC_E_OPNOTSUPP ? 0 : status, len, 0);
}

static void on_made(void *arg, int status, const struct tc_entry *entry)
{
    struct leaf *l = arg;

    if (status == 0)
        l->made = entry->ino;
    if (status == 0 && S_ISREG(l->it.mode))
        l->out = tc_file_new(l->t->f->client, l->made, TC_OPEN_WRITE);
    if (!goes_on(l, status == -TC_E_NOENT ? -TC_E_IO : status)) /* the copy itself is gone: no reason to go on */
        return;
    if (S_ISREG(l->it.mode))
        (void)tc_clone(l->t->f->client, l->out, l->in, 0, l->it.size, on_cloned, l);
    else
        leaf_end(l, 0);
}

static void make(struct leaf *l, const char *target)
{
    struct tc_cred cred = {.uid = l->t->place.uid, .gid = l->t->place.gid};

    (void)tc_make(l->t->f->client, l->to, l->name, l->it.mode & (S_IFMT | 0777), 0, target, &cred, true, on_made, l);
}

static void on_link(void *arg, int status, const void *text, size_t len)
{
    struct leaf *l = arg;
    char *target;

    if (!goes_on(l, status))
        return;
    target = tc_malloc(len + 1);
    memcpy(target, text, len);
    target[len] = '\0';
    make(l, target);
    free(target);
}

static void on_open(void *arg, int status, const struct tc_entry *entry)
{
    struct leaf *l = arg;

    if (!goes_on(l, status))
        return;
    l->it.size = entry->attr.size; /* what comes later, as to a log, is not waited for */
    make(l, NULL);
}

static void on_found(void *arg, int status, const struct tc_entry *entry)
{
    struct leaf *l = arg;
    struct tc_client *c = l->t->f->client;

    if (status == 0 && entry->ino)
        l->it = facts_of(&entry->attr);
    else if (status == 0)
        status = -TC_E_NOENT;
    if (!goes_on(l, status))
        return;
    if (S_ISREG(l->it.mode))
        (void)tc_open(c, l->it.ino, TC_OPEN_READ, &l->in, on_open, l);
    else if (S_ISLNK(l->it.mode))
        (void)tc_readlink(c, l->it.ino, on_link, l);
    else if (S_ISFIFO(l->it.mode) || S_ISSOCK(l->it.mode))
        make(l, NULL);
    else
        leaf_end(l, S_ISDIR(l->it.mode) ? -TC_E_AGAIN /* replaced meanwhile */ : -TC_E_PERM);
}

void leaf_copy(struct tree *t, uint64_t dir, uint64_t ino, const char *name, uint64_t to)
{
    struct leaf *l = tc_calloc(1, sizeof *l);

    l->t = t;
    l->to = to;
    memcpy(l->name, name, strlen(name) + 1);
    if (ino)
        (void)tc_refer(t->f->client, ino, on_found, l);
    else
        (void)tc_lookup(t->f->client, dir, l->name, on_found, l);
}
