/* SPDX-License-Identifier: Apache-2.0 */
/*
 * DELETE. With ?recursive, a directory goes to the trash with everything in it.
 *
 *   place ──► conditions ──► unlink, rmdir, or discard.c ──► 204
 */
#include <string.h>
#include <sys/stat.h>

#include "gateway/files/discard.h"
#include "gateway/files/operation.h"
#include "gateway/http/flags.h"

struct deletion {
    struct operation op;
    struct user *user;  /* a reference */
    struct place place;
    struct discard discard;
};

static void deletion_fini(void *state)
{
    struct deletion *d = state;

    place_drop(&d->place);
    user_unref(d->user);
}

static bool deletion_cancel(void *state)
{
    struct deletion *d = state;
    struct tc_call *call = place_call(&d->place);

    if (call)
        tc_client_cancel(d->op.f->client, call);
    return call != NULL;
}

static void on_removed(void *arg, int status)
{
    struct deletion *d = arg;

    if (operation_resume(&d->op, status))
        exchange_empty(d->op.x, 204);
}

static void on_discarded(struct discard *discard, int status)
{
    on_removed(container_of(discard, struct deletion, discard), status);
}

static void on_place(struct place *p, int status)
{
    struct deletion *d = container_of(p, struct deletion, place);
    bool dir = S_ISDIR(p->it.mode);
    struct expected expect;

    if (status == 0 && p->it.ino == 0)
        status = -TC_E_NOENT;
    else if (status == 0 && p->path.dir && !dir)
        status = -TC_E_NOTDIR;
    if (!operation_resume(&d->op, status) || !change_allowed(d->op.x, &p->it))
        return;
    d->op.busy = true;
    expect = change_expects(d->op.x, &p->it);
    if (dir && flag_is_set(d->op.x, "recursive")) {
        d->discard = (struct discard){.f = d->op.f, .dir = p->dir.facts.ino, .name = place_name(p), .expect = expect, .user = d->user,
                                      .done = on_discarded};
        discard_start(&d->discard);
    } else {
        (void)tc_unlink_if(d->op.f->client, p->dir.facts.ino, place_name(p), dir, expected_if_any(&expect), DELETED_BY(d->user),
                           on_removed, d);
    }
}

void delete_start(struct files *f, struct exchange *x, struct path *p)
{
    static const struct operation_ops ops = {.exchange = {.over = operation_over}, .fini = deletion_fini, .cancel = deletion_cancel};
    struct deletion *d = operation_new(sizeof *d, &ops, f, x, NULL);

    d->user = user_ref(exchange_user(x));
    d->place = (struct place){.f = f, .path = *p, .done = on_place};
    place_find(&d->place, x);
}
