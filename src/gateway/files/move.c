/* SPDX-License-Identifier: Apache-2.0 */
/*
 * MOVE. One rename, also of whole directories. What a rename cannot replace, as a directory with something in it, goes to the
 * trash first, and comes back if the rename fails.
 *
 *   source, destination ──► rename ──► 201, 204
 *            ▲               ├─ the name was taken meanwhile: looked at again
 *            └───────────────┤
 *                            └─ cannot replace it ──► to the trash ──► rename ──► 204
 */
#include <sys/stat.h>

#include "common/log.h"
#include "gateway/transfer.h"
#include "gateway/trash.h"

#define RACES_MAX 8 /* a name that others make and remove all the time */

struct move {
    struct transfer t;
    struct bin bin;
    bool acting;   /* from now on it goes on whether somebody waits or not */
    bool replaced; /* something had the name */
    bool binned;   /* and is in the trash */
    unsigned raced;
    int status;
};

static void move_free(struct move *m)
{
    struct files *f = m->t.f;

    if (m->binned)
        trash_empty(f);
    bin_drop(&m->bin);
    transfer_drop(&m->t);
    f->n_ops--;
    free(m);
}

static void on_over(void *op)
{
    struct move *m = op;

    if (!transfer_over(&m->t) && !m->acting)
        move_free(m);
}

static void answer(struct move *m, int status)
{
    m->acting = false;
    if (!m->t.x)
        move_free(m);
    else if (status < 0)
        transfer_failed(&m->t, status);
    else
        exchange_empty(m->t.x, m->replaced ? 204 : 201);
}

static void on_unlinked(void *arg, int status)
{
    answer(arg, status);
}

static void on_back(void *arg, int status)
{
    struct move *m = arg;

    if (status < 0)
        LOG_WARN("gateway", "what a failed move was to replace is gone", "name=%s error=%s", m->bin.name, tc_error_name(status));
    m->binned = status < 0;
    answer(m, m->status);
}

static void on_moved(void *arg, int status)
{
    struct move *m = arg;
    struct place *to = &m->t.to;

    if (status == -TC_E_EXIST && m->raced++ < RACES_MAX) {
        transfer_look(&m->t);
    } else if (to->it.ino && (status == -TC_E_NOTEMPTY || status == -TC_E_ISDIR || status == -TC_E_NOTDIR)) {
        bin_drop(&m->bin);
        bin_put(&m->bin, to->dir.facts.ino, place_name(to));
    } else if (status < 0 && m->binned) {
        m->status = status;
        (void)tc_rename(m->t.f->client, m->bin.trash.facts.ino, m->bin.name, to->dir.facts.ino, place_name(to), RENAME_NOREPLACE,
                        on_back, m);
    } else {
        answer(m, status);
    }
}

static void act(struct move *m)
{
    struct tc_client *c = m->t.f->client;
    const struct place *from = &m->t.from, *to = &m->t.to;
    const struct expected *expect = expected_if_any(&m->t.expect);

    m->acting = true;
    if (to->it.ino)
        m->replaced = true;
    if (to->it.ino == from->it.ino) /* two names of one file: a rename would leave both */
        (void)tc_unlink_if(c, from->dir.facts.ino, place_name(from), false, expect, on_unlinked, m);
    else
        (void)tc_rename_if(c, from->dir.facts.ino, place_name(from), to->dir.facts.ino, place_name(to), to->it.ino ? 0 : RENAME_NOREPLACE,
                           expect, NULL, on_moved, m);
}

static void on_binned(struct bin *b, int status)
{
    struct move *m = container_of(b, struct move, bin);

    if (status < 0 && status != -TC_E_NOENT) {
        answer(m, status);
        return;
    }
    m->binned = status == 0;
    place_forget(&m->t.to);
    act(m);
}

static void on_found(struct transfer *t, bool found)
{
    struct move *m = container_of(t, struct move, t);

    m->acting = false;
    if (found)
        act(m);
    else if (!t->x)
        move_free(m);
}

void move_start(struct files *f, struct exchange *x, struct path *p)
{
    static const struct exchange_ops ops = {.over = on_over};
    struct move *m = tc_calloc(1, sizeof *m);

    *m = (struct move){.t = {.f = f, .x = x, .done = on_found}, .bin = {.f = f, .done = on_binned}};
    if (!transfer_start(&m->t, p)) {
        free(m);
        return;
    }
    f->n_ops++;
    exchange_own(x, &ops, m);
}
