/* SPDX-License-Identifier: Apache-2.0 */
/* MOVE: one rename, also of a whole directory. transfer.c deals with whatever is at the destination. */
#include "gateway/files/transfer.h"

static void on_renamed(struct transfer *t, int status)
{
    if (operation_resume(&t->op, 0))
        transfer_answer(t, status);
}

static void rename_source(struct transfer *t)
{
    transfer_rename(t, t->from.dir.facts.ino, place_name(&t->from), expected_if_any(&t->expect));
}

/* CHANGED: they were not two links, but another client renamed the file between the two lookups. */
static void on_unlinked(void *arg, int status)
{
    if (status == -TC_E_CHANGED)
        rename_source(arg);
    else
        on_renamed(arg, status);
}

static void on_found(struct transfer *t, bool found)
{
    const struct place *from = &t->from;
    const struct expected same = facts_expected(&from->it);

    t->op.busy = found; /* From here on, the move is completed even if the HTTP client leaves. */
    if (found && t->to.it.ino == from->it.ino) { /* two names of one file: a rename would leave both */
        t->replaced = true;
        (void)tc_unlink_if(t->op.f->client, from->dir.facts.ino, place_name(from), false, &same, DELETED_BY(t->user), on_unlinked, t);
    } else if (found) {
        rename_source(t);
    } else {
        (void)operation_resume(&t->op, 0);
    }
}

void move_start(struct files *f, struct exchange *x, struct path *p)
{
    static const struct operation_ops ops = {.exchange = {.over = operation_over}, .fini = transfer_fini, .cancel = transfer_cancel};
    struct transfer *t = operation_new(sizeof *t, &ops, f, x, p);

    t->done = on_found;
    t->renamed = on_renamed;
    transfer_start(t);
}
