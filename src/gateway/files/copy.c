/* SPDX-License-Identifier: Apache-2.0 */
/*
 * COPY. All of it is made in a directory of the trash that is like the one it goes to, so that it inherits the same; then it takes
 * its name with one rename. What had the name changes places with it and is removed with that directory.
 *
 *   source, destination ──► directory in the trash ──► tree.c ──► rights of a file that is replaced ──► rename ──► 201, 204
 *                                                                         ▲                              │
 *                                                                         └── the name was taken, or freed, meanwhile
 */
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "common/expect.h"
#include "common/log.h"
#include "gateway/transfer.h"
#include "gateway/trash.h"
#include "gateway/tree.h"

#define RACES_MAX 8  /* a name that others make and remove all the time */
#define COPIES_MAX 8 /* each has up to 8 files in hand, and 8 MiB for each of those that are large */
#define INNER "copy" /* its name until it has its own */

struct copy {
    struct transfer t;
    struct bin bin;
    struct tree tree;
    struct facts made; /* the copy; referred to */
    bool acting;       /* from now on its own steps end it */
    bool placed;       /* there is a directory in the trash */
    bool answered;
    unsigned raced;
    int status;
};

static void copy_free(struct copy *c)
{
    struct files *f = c->t.f;

    if (c->tree.place.ino)
        tc_forget(f->client, c->tree.place.ino, 1);
    if (c->made.ino)
        tc_forget(f->client, c->made.ino, 1);
    bin_drop(&c->bin);
    transfer_drop(&c->t);
    f->copies--;
    f->n_ops--;
    free(c);
}

static void on_over(void *op)
{
    struct copy *c = op;

    if (transfer_over(&c->t))
        return;
    if (c->acting)
        tree_stop(&c->tree, -TC_E_CANCELLED);
    else
        copy_free(c);
}

/* ---- the end ---- */

static void answer(struct copy *c)
{
    struct exchange *x = c->t.x;
    int status = c->status;

    c->acting = false;
    if (!x)
        copy_free(c);
    else if (c->answered)
        return;
    else if (status == -TC_E_PERM)
        exchange_error(x, 409, "device", "copy it on a mount, as root", "a device cannot be copied here: %s", c->tree.culprit);
    else if (status == -TC_E_LIMIT)
        exchange_error(x, 409, "too_deep", "copy it on a mount", "there are too many directories in each other");
    else if (status < 0)
        exchange_failed(x, status);
    else
        exchange_empty(x, c->t.to.it.ino ? 204 : 201);
}

static void on_discarded(struct bin *b, int status)
{
    struct copy *c = container_of(b, struct copy, bin);

    if (status < 0)
        LOG_WARN("gateway", "the rest of a copy stays for a day", "error=%s", tc_error_name(status));
    else
        trash_empty(c->t.f);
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

static void dress(struct copy *c);

static void on_named(void *arg, int status)
{
    struct copy *c = arg;

    if ((status == -TC_E_EXIST || (status == -TC_E_NOENT && c->t.to.it.ino)) && c->raced++ < RACES_MAX)
        transfer_look(&c->t);
    else
        finish(c, status);
}

static void give_name(struct copy *c)
{
    const struct place *to = &c->t.to;

    (void)tc_rename(c->t.f->client, c->tree.place.ino, INNER, to->dir.facts.ino, place_name(to),
                    to->it.ino ? RENAME_EXCHANGE : RENAME_NOREPLACE, on_named, c);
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
        (void)tc_setattr(c->t.f->client, &set, on_mode, c);
}

static void on_acl(void *arg, int status, const void *data, size_t len)
{
    struct copy *c = arg;

    if (status < 0 && status != -TC_E_NODATA)
        finish(c, status);
    else
        (void)tc_setxattr(c->t.f->client, c->made.ino, ACL_ACCESS, status < 0 ? "" : data, status < 0 ? 0 : len, 0, on_acl_set, c);
}

static void dress(struct copy *c)
{
    if (S_ISREG(c->made.mode) && S_ISREG(c->t.to.it.mode))
        (void)tc_getxattr(c->t.f->client, c->t.to.it.ino, ACL_ACCESS, on_acl, c);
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
        (void)tc_lookup(c->t.f->client, c->tree.place.ino, INNER, on_made, c);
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
        (void)tc_setxattr(c->t.f->client, c->tree.place.ino, ACL_DEFAULT, data, len, 0, on_default_set, c);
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
        (void)tc_getxattr(c->t.f->client, dir->ino, ACL_DEFAULT, on_default, c);
    else
        begin(c);
}

static void on_reserved(struct bin *b, int status)
{
    struct copy *c = container_of(b, struct copy, bin);
    const struct facts *dir = &c->t.to.dir.facts;
    struct tc_cred cred = {.uid = dir->uid, .gid = dir->gid};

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

    if (c->acting && found) { /* the destination has changed */
        dress(c);
    } else if (c->acting) {
        c->answered = t->x != NULL;
        finish(c, -TC_E_CANCELLED);
    } else if (found) {
        c->acting = true;
        bin_reserve(&c->bin);
    } else if (!t->x) {
        copy_free(c);
    }
}

void copy_start(struct files *f, struct exchange *x, struct path *p)
{
    static const struct exchange_ops ops = {.over = on_over};
    const char *depth = exchange_header(x, "Depth");
    struct copy *c;

    if (f->copies == COPIES_MAX) {
        exchange_error(x, 503, "busy", "try again when one has ended", "%u copies are being made already", COPIES_MAX);
        path_fini(p);
        return;
    }
    c = tc_calloc(1, sizeof *c);
    *c = (struct copy){.t = {.f = f, .x = x, .copies = true, .done = on_found}, .bin = {.f = f, .done = on_reserved},
                       .tree = {.f = f, .done = on_copied, .shallow = depth && strcmp(depth, "0") == 0}};
    if (!transfer_start(&c->t, p)) {
        free(c);
        return;
    }
    f->copies++;
    f->n_ops++;
    exchange_own(x, &ops, c);
}
