/* SPDX-License-Identifier: Apache-2.0 */
/*
 * COPY. All of it is made in a directory of the trash that is like the one it goes to, so that it inherits the same; then it takes
 * its name with one rename. What had the name goes to the trash under its own path (transfer.c).
 *
 *   source, destination ──► directory in the trash ──► tree.c ──► rights of a file that is replaced ──► rename ──► 201, 204
 *                                                                         ▲                              │
 *                                                                         └── the name was taken, or freed, meanwhile
 */
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "common/base/log.h"
#include "gateway/files/transfer.h"
#include "gateway/files/trash.h"
#include "gateway/files/tree.h"
#include "namespace/expect.h"

#define COPIES_MAX 8 /* each has up to 8 files in hand, and 8 MiB for each of those that are large */
#define INNER "copy" /* its name until it has its own */

struct copy {
    struct transfer t;
    struct bin bin;
    struct tree tree;
    struct facts made; /* the copy; referred to */
    bool placed;       /* there is a directory in the trash */
    bool answered;
    int status;
};

static void copy_fini(void *state)
{
    struct copy *c = state;
    struct files *f = c->t.op.f;

    if (c->tree.place.ino)
        tc_forget(f->client, c->tree.place.ino, 1);
    if (c->made.ino)
        tc_forget(f->client, c->made.ino, 1);
    bin_drop(&c->bin);
    transfer_fini(&c->t);
    f->copies--;
}

static bool copy_cancel(void *state)
{
    struct copy *c = state;

    if (transfer_cancel(&c->t))
        return true;
    if (!c->t.op.busy)
        return false;
    tree_stop(&c->tree, -TC_E_CANCELLED);
    return true;
}

/* ---- the end ---- */

static void answer(struct copy *c)
{
    struct exchange *x = c->t.op.x;
    int status = c->status;

    if (!operation_resume(&c->t.op, 0) || c->answered)
        return;
    if (status == -TC_E_PERM)
        exchange_error(x, 409, "device", "copy it through a mount, as root", "cannot copy the device file %s", c->tree.culprit);
    else if (status == -TC_E_LIMIT)
        exchange_error(x, 409, "too_deep", "copy it through a mount", "the directories are nested too deeply to be copied");
    else
        transfer_answer(&c->t, status);
}

static void on_discarded(struct bin *b, int status)
{
    struct copy *c = container_of(b, struct copy, bin);

    if (status < 0)
        LOG_WARN("gateway", "cannot delete the temporary files of a copy; they will be deleted after a day", "error=%s",
                 tc_error_name(status));
    else
        trash_empty(c->t.op.f);
    answer(c);
}

static void finish(struct copy *c, int status)
{
    c->status = status;
    if (c->placed)
        bin_discard(&c->bin);
    else
        answer(c);
}

/* ---- its name ---- */

static void on_renamed(struct transfer *t, int status)
{
    finish(container_of(t, struct copy, t), status);
}

static void give_name(struct copy *c)
{
    transfer_rename(&c->t, c->tree.place.ino, INNER, NULL);
}

/* ---- a file that is replaced keeps owner, mode and ACL, as with PUT ---- */

static void on_mode(void *arg, int status, const struct tc_entry *entry TC_UNUSED)
{
    if (status < 0)
        finish(arg, status);
    else
        give_name(arg);
}

static void on_acl_set(void *arg, int status)
{
    struct copy *c = arg;
    const struct facts *old = &c->t.to.it;
    struct setattr_req set = {.ino = c->made.ino, .mask = SET_MODE | SET_UID | SET_GID, .mode = old->mode & 0777,
                              .uid = old->uid, .gid = old->gid};

    if (status < 0)
        finish(c, status);
    else
        (void)tc_setattr(c->t.op.f->client, &set, on_mode, c);
}

static void on_acl(void *arg, int status, const void *data, size_t len)
{
    struct copy *c = arg;

    if (status < 0 && status != -TC_E_NODATA)
        finish(c, status);
    else
        (void)tc_setxattr(c->t.op.f->client, c->made.ino, ACL_ACCESS, status < 0 ? "" : data, status < 0 ? 0 : len, 0, on_acl_set, c);
}

static void dress(struct copy *c)
{
    if (S_ISREG(c->made.mode) && S_ISREG(c->t.to.it.mode))
        (void)tc_getxattr(c->t.op.f->client, c->t.to.it.ino, ACL_ACCESS, on_acl, c);
    else
        give_name(c);
}

/* ---- what gets the name ---- */

static void on_made(void *arg, int status, const struct tc_entry *entry)
{
    struct copy *c = arg;

    if (status == 0 && entry->ino)
        c->made = facts_of(&entry->attr);
    if (status < 0)
        finish(c, status);
    else
        dress(c);
}

static void find_copy(struct copy *c, int status)
{
    if (status < 0)
        finish(c, status);
    else
        (void)tc_lookup(c->t.op.f->client, c->tree.place.ino, INNER, on_made, c);
}

/* The request's condition held before the copy began. If it still holds, the copy is of the version that the request named. */
static void on_source_again(void *arg, int status, const struct tc_entry *entry)
{
    struct copy *c = arg;

    if (status == -TC_E_STALE || status == -TC_E_NOENT || (status == 0 && !expected_holds(&c->t.expect, &entry->attr)))
        status = -TC_E_CHANGED;
    find_copy(c, status);
}

static void on_copied(struct tree *t, int status)
{
    struct copy *c = container_of(t, struct copy, tree);

    if (status == 0 && expected_if_any(&c->t.expect))
        (void)tc_getattr(t->f->client, c->t.from.it.ino, on_source_again, c);
    else
        find_copy(c, status);
}

/* ---- the place where it is made ---- */

static void begin(struct copy *c)
{
    c->tree.above = c->t.from.dir.facts.ino;
    c->tree.top = c->t.from.dir.facts.top;
    c->tree.source = place_name(&c->t.from);
    c->tree.trash = c->bin.trash.facts.ino;
    tree_copy(&c->tree, c->t.from.it.ino, INNER);
}

static void on_default_set(void *arg, int status)
{
    if (status < 0)
        finish(arg, status);
    else
        begin(arg);
}

static void on_default(void *arg, int status, const void *data, size_t len)
{
    struct copy *c = arg;

    if (status == -TC_E_NODATA)
        begin(c);
    else if (status < 0)
        finish(c, status);
    else
        (void)tc_setxattr(c->t.op.f->client, c->tree.place.ino, ACL_DEFAULT, data, len, 0, on_default_set, c);
}

static void on_place(void *arg, int status, const struct tc_entry *entry)
{
    struct copy *c = arg;
    const struct facts *dir = &c->t.to.dir.facts;

    if (status < 0) {
        finish(c, status);
        return;
    }
    c->placed = true;
    c->tree.place = facts_of(&entry->attr);
    if (dir->xattrs)
        (void)tc_getxattr(c->t.op.f->client, dir->ino, ACL_DEFAULT, on_default, c);
    else
        begin(c);
}

static void on_reserved(struct bin *b, int status)
{
    struct copy *c = container_of(b, struct copy, bin);
    const struct facts *dir = &c->t.to.dir.facts;
    struct tc_cred cred = new_owner(c->t.user, dir);

    b->done = on_discarded;
    if (status < 0)
        finish(c, status);
    else
        (void)tc_make(b->f->client, b->trash.facts.ino, b->name, S_IFDIR | (dir->mode & (0777 | S_ISGID)), 0, NULL, &cred, true,
                      on_place, c);
}

static void on_found(struct transfer *t, bool found)
{
    struct copy *c = container_of(t, struct copy, t);

    if (c->t.op.busy && found) { /* the destination has changed */
        dress(c);
    } else if (c->t.op.busy) {
        c->answered = t->op.x != NULL;
        finish(c, -TC_E_CANCELLED);
    } else if (found) {
        c->t.op.busy = true;
        bin_reserve(&c->bin);
    } else {
        (void)operation_resume(&t->op, 0);
    }
}

void copy_start(struct files *f, struct exchange *x, struct path *p)
{
    static const struct operation_ops ops = {.exchange = {.over = operation_over}, .fini = copy_fini, .cancel = copy_cancel};
    const char *depth = exchange_header(x, "Depth");
    struct copy *c;

    if (f->copies == COPIES_MAX) {
        exchange_error(x, 503, "busy", "try again when one of them has finished", "%u copy operations are already in progress", COPIES_MAX);
        path_fini(p);
        return;
    }
    c = operation_new(sizeof *c, &ops, f, x, p);
    c->t = (struct transfer){.op = c->t.op, .copies = true, .done = on_found, .renamed = on_renamed};
    c->bin = (struct bin){.f = f, .done = on_reserved};
    c->tree = (struct tree){.f = f, .done = on_copied, .shallow = depth && strcmp(depth, "0") == 0};
    f->copies++;
    transfer_start(&c->t);
}
