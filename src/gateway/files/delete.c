/* SPDX-License-Identifier: Apache-2.0 */
/*
 * DELETE. A directory with ?recursive leaves its place at once, whole; what was in it is removed later.
 *
 *   place ──► conditions ──► unlink, rmdir ──► 204
 *                  └──?recursive──► kept for a time (PROTOCOL 14) ──┤
 *                                       └── it is not ──► to the gateway's own trash, which is emptied ──┘
 */
#include <string.h>
#include <sys/stat.h>

#include "gateway/files.h"
#include "gateway/trash.h"

struct deletion {
    struct files *f;
    struct exchange *x; /* NULL: over */
    struct place place;
    struct bin bin;
    bool acting; /* it is waited for: it may have been done */
};

static void deletion_free(struct deletion *d)
{
    bin_drop(&d->bin);
    place_drop(&d->place);
    d->f->n_ops--;
    free(d);
}

/* A call has ended. False: nobody waits for it any more, and the operation is gone. */
static bool goes_on(struct deletion *d)
{
    d->acting = false;
    if (d->x)
        return true;
    deletion_free(d);
    return false;
}

static void on_over(void *op)
{
    struct deletion *d = op;
    struct tc_call *call = place_call(&d->place);

    d->x = NULL;
    if (call)
        tc_client_cancel(d->f->client, call);
    else if (!d->acting)
        deletion_free(d);
}

static void answer(struct deletion *d, int status)
{
    if (!goes_on(d))
        return;
    if (status < 0)
        exchange_failed(d->x, status);
    else
        exchange_empty(d->x, 204);
}

static void on_removed(void *arg, int status)
{
    answer(arg, status);
}

static void on_binned(struct bin *b, int status)
{
    struct deletion *d = container_of(b, struct deletion, bin);

    if (status == 0)
        trash_empty(d->f);
    answer(d, status);
}

static void on_taken(void *arg, int status, const void *data TC_UNUSED, size_t len TC_UNUSED)
{
    struct deletion *d = arg;

    if (status == 0 || status == -TC_E_NOENT || status == -TC_E_NOTDIR || status == -TC_E_CHANGED)
        answer(d, status);
    else if (goes_on(d)) { /* nothing is kept there, or a server does not know how */
        d->acting = true;
        bin_put(&d->bin, d->place.dir.facts.ino, place_name(&d->place));
    }
}

static void on_place(struct place *p, int status)
{
    struct deletion *d = container_of(p, struct deletion, place);
    bool dir = S_ISDIR(p->it.mode);
    const struct expected *expect;

    if (!goes_on(d))
        return;
    if (status == 0 && p->it.ino == 0)
        status = -TC_E_NOENT;
    else if (status == 0 && p->path.dir && !dir)
        status = -TC_E_NOTDIR;
    if (status < 0) {
        exchange_failed(d->x, status);
        return;
    }
    if (!change_allowed(d->x, &p->it))
        return;
    d->acting = true;
    d->bin.expect = change_expects(d->x, &p->it);
    expect = expected_if_any(&d->bin.expect);
    if (dir && exchange_has_argument(d->x, "recursive"))
        (void)tc_trash(d->f->client,
                       &(struct trash_req){.op = TRASH_DROP, .dir = p->dir.facts.ino, .name = wire_str_of(place_name(p)),
                                           .has_expect = expect != NULL, .expect = d->bin.expect},
                       on_taken, d);
    else
        (void)tc_unlink_if(d->f->client, p->dir.facts.ino, place_name(p), dir, expect, on_removed, d);
}

void delete_start(struct files *f, struct exchange *x, struct path *p)
{
    static const struct exchange_ops ops = {.over = on_over};
    struct deletion *d = tc_calloc(1, sizeof *d);

    *d = (struct deletion){.f = f, .x = x, .place = {.f = f, .path = *p, .done = on_place}, .bin = {.f = f, .done = on_binned}};
    f->n_ops++;
    exchange_own(x, &ops, d);
    place_find(&d->place, x);
}
