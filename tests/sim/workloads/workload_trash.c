/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulator's trash workload (PROTOCOL 14). It creates directories with a few files, deletes them entry by entry, and restores them
 * from the trash. Whatever was synced must either have its name or be in the trash. A tree goes through these states:
 *
 *   NONE ──created, synced──► THERE ──deleted──► REMOVED ──restored──► THERE
 *                                                   └──purged, or not retained──► NONE
 *
 * An operation with an unknown outcome may be half done, or may take effect later. The tree then becomes UNSURE and is left alone until the
 * end of the run, when each of its missing entries must be restorable. A failed fsync leaves the outcome unknown only
 * if the protocol has allowed a loss in that tree.
 */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "sim/workload.h"

enum { TREES_MAX = 40, FILES_MAX = 5, FILE_BYTES = 5000 };
enum state { NONE, THERE, REMOVED, UNSURE };

struct tree {
    char name[12];
    unsigned files;
    enum state state;
    uint64_t dir;         /* its inode */
    uint64_t ghost_until; /* In state UNSURE, an earlier operation may still take effect until this time. */
    bool busy, held;
    bool restored; /* Some of its files may have been purged from the trash for lack of space. */
};

struct trees {
    struct cluster *c;
    bool view; /* These are the trees of a snapshot. */
    uint64_t parent;
    struct tree trees[TREES_MAX];
    unsigned n;
};

/* ---- one tree -------------------------------------------------------------------------------------- */

static const char *file_name(unsigned i, char out[16])
{
    (void)snprintf(out, 16, "f%u", i);
    return out;
}

static int file_make(struct actor *a, uint64_t dir, unsigned i)
{
    struct attempt write = attempt_begin(a);
    uint8_t data[FILE_BYTES];
    struct handle h;
    char name[16];
    int r;

    memset(data, (int)('a' + i % 26), sizeof data);
    r = a_make(a, dir, file_name(i, name), S_IFREG | 0644, true);
    if (r == 0)
        r = handle_open(a, &h, a->ino, TC_OPEN_WRITE);
    if (r != 0)
        return r;
    r = a_write(a, h.f, data, sizeof data, 0, false);
    attempt_acknowledged(a, &write);
    r = r ? r : settle_write(a, &write, a_fsync(a, h.f));
    handle_close(a, &h);
    return r;
}

/* Syncs all operations on the directory @dir, and in it, since @changes began. */
static int tree_sync(struct actor *a, struct attempt changes, uint64_t parent, uint64_t dir)
{
    attempt_acknowledged(a, &changes);
    changes.ino = dir;
    changes.name = 0;
    return settle_names(a, &changes, parent, a_sync(a));
}

int tree_make(struct actor *a, uint64_t parent, const char *name, unsigned files)
{
    const struct attempt changes = attempt_begin(a);
    int r = a_make(a, parent, name, S_IFDIR | 0755, true);
    uint64_t dir = a->ino;

    for (unsigned i = 0; i < files && r == 0; i++)
        r = file_make(a, dir, i);
    if (r == 0)
        r = tree_sync(a, changes, parent, dir);
    a->ino = dir;
    return r;
}

int tree_remove(struct actor *a, uint64_t parent, const char *name, uint64_t dir, unsigned files)
{
    const struct attempt changes = attempt_begin(a);
    char file[16];
    int r = 0;

    for (unsigned i = 0; i < files && r == 0; i++)
        r = a_unlink(a, dir, file_name(i, file), false);
    if (r == 0)
        r = a_unlink(a, parent, name, true);
    return r ? r : tree_sync(a, changes, parent, dir);
}

static int file_check(struct actor *a, uint64_t dir, unsigned i)
{
    struct tc_file *f;
    char name[16];
    int r = a_lookup(a, dir, file_name(i, name));

    if (r == 0 && a->size != FILE_BYTES)
        return -TC_E_DAMAGED;
    if (r == 0)
        r = a_open(a, a->ino, TC_OPEN_READ, &f);
    if (r != 0)
        return r;
    r = a_read(a, f, 0, FILE_BYTES);
    for (unsigned k = 0; r == 0 && k < FILE_BYTES; k++)
        if (a->len != FILE_BYTES || a->data[k] != 'a' + i % 26)
            r = -TC_E_DAMAGED;
    if (r != ACTOR_KILLED)
        a_release(a, f, a->cl->kills);
    return r;
}

int tree_check(struct actor *a, uint64_t parent, const char *name, unsigned files)
{
    int r = a_lookup(a, parent, name);
    uint64_t dir = a->ino;

    for (unsigned i = 0; i < files && r == 0; i++)
        r = file_check(a, dir, i);
    if (r == 0)
        r = a_list(a, dir);
    a->ino = dir;
    return r == 0 && a->n_entries != files ? -TC_E_DAMAGED : r;
}

/* ---- many of them ---------------------------------------------------------------------------------- */

struct trees *trees_new(struct cluster *c)
{
    struct trees *t = tc_calloc(1, sizeof *t);

    t->c = c;
    return t;
}

void trees_free(struct trees *t)
{
    free(t);
}

void trees_hold(struct trees *t)
{
    for (unsigned i = 0; i < t->n; i++) {
        t->trees[i].held = !t->trees[i].busy;
        t->trees[i].busy = true;
    }
}

void trees_let_go(struct trees *t)
{
    for (unsigned i = 0; i < t->n; i++) {
        t->trees[i].busy = t->trees[i].busy && !t->trees[i].held;
        t->trees[i].held = false;
    }
}

struct trees *trees_view(const struct trees *t, const struct view *v)
{
    struct trees *r = trees_new(t->c);

    r->view = true;
    r->parent = ino_in_view(v, t->parent);
    for (unsigned i = 0; i < t->n; i++)
        if (t->trees[i].held && t->trees[i].state == THERE)
            r->trees[r->n++] = t->trees[i];
    return r;
}

void trees_setup(struct actor *a, struct trees *t, uint64_t dir)
{
    int r = a_make(a, dir, "trees", S_IFDIR | 0755, true);

    t->parent = a->ino;
    if (r)
        cluster_fail(a->c, "set-up of trees: %s", tc_error_name(r));
}

/* While servers' disks are full, the trash is purged early (PROTOCOL 14.5) and nothing can be created. */
static bool no_room(const struct actor *a, int r)
{
    return a->c->disks_were_full && (r == -TC_E_NOSPC || r == -TC_E_NOENT);
}

/* Records the result @r of the operation @what, which should have taken @x to the state @then. */
static void judge(struct actor *a, struct tree *x, int r, enum state then, const char *what)
{
    if (r == 0) {
        x->state = then;
        return;
    }
    x->state = x->state == NONE || no_room(a, r) ? NONE : UNSURE; /* An unsynced tree need not survive. */
    x->ghost_until = sim_now(a->c->s) + 60 * NS_PER_S;
    if (!no_room(a, r) && !outcome_unknown(a, r, what))
        cluster_fail(a->c, "%s: %s: %s", x->name, what, tc_error_name(r));
}

/*
 * The trash need not retain what existed for less than a second. That is measured on the cluster's clock, which may stand still, so the
 * parent's modification time serves as the current time.
 */
static bool is_old(struct actor *a, struct trees *t, struct tree *x)
{
    int r = a_lookup(a, t->parent, x->name);
    uint64_t changed = a->mtime;

    if (r == 0)
        r = a_getattr(a, t->parent);
    if (r && !outcome_unknown(a, r, "looking at a tree"))
        cluster_fail(a->c, "%s: %s", x->name, tc_error_name(r));
    return r == 0 && a->mtime > changed + 1100 * NS_PER_MS;
}

/*
 * Deletes the tree while its parent is open and listed, as under `rm -r` of the parent. The client may then request the delegations of the
 * other trees in advance (client/writeback/bulk_change.c).
 */
static int tree_remove_listed(struct actor *a, struct trees *t, struct tree *x)
{
    struct tc_client *tc = a->cl->tc;
    uint64_t kills = a->cl->kills;
    int r;

    tc_dir_open(tc, t->parent);
    r = a_list(a, t->parent);
    if (r == 0)
        r = tree_remove(a, t->parent, x->name, x->dir, x->files);
    if (a->cl->tc == tc && a->cl->kills == kills)
        tc_dir_close(tc, t->parent);
    return r;
}

static void tree_turn(struct actor *a, struct trees *t, struct tree *x)
{
    int r;

    if (x->state == REMOVED && !a->c->opt.trash) {
        x->state = NONE;
    } else if (x->state == REMOVED && sim_below(&a->rng, 3) == 0) {
        x->state = NONE; /* An unanswered purge may have taken effect. */
        judge(a, x, a_drop(a, t->parent, x->name), NONE, "drop");
    } else if (x->state == REMOVED) {
        r = a_restore(a, t->parent, x->name, t->parent, x->name);
        if (r == 0)
            x->dir = a->ino;
        x->restored = true;
        judge(a, x, r, THERE, "restore");
    } else if (sim_below(&a->rng, 3) && is_old(a, t, x) && (!a->c->opt.trash || cluster_keeps_trash(a->c))) {
        judge(a, x, tree_remove_listed(a, t, x), REMOVED, "remove");
    } else {
        r = tree_check(a, t->parent, x->name, x->files);
        if (x->restored && no_room(a, r))
            x->state = NONE;
        else if (r && !outcome_unknown(a, r, "reading a tree"))
            cluster_fail(a->c, "%s: %s", x->name, tc_error_name(r));
    }
}

void trees_turn(struct actor *a, struct trees *t)
{
    struct tree *x = t->n ? &t->trees[sim_below(&a->rng, t->n)] : NULL;

    if (t->n < TREES_MAX && (!x || x->busy || x->state == NONE || x->state == UNSURE)) {
        x = &t->trees[t->n++];
        (void)snprintf(x->name, sizeof x->name, "t%u", t->n);
        x->files = (unsigned)sim_below(&a->rng, FILES_MAX + 1);
        x->busy = true;
        judge(a, x, tree_make(a, t->parent, x->name, x->files), THERE, "make");
        x->dir = a->ino;
        x->busy = false;
    } else if (x && !x->busy && (x->state == THERE || x->state == REMOVED)) {
        x->busy = true;
        tree_turn(a, t, x);
        x->busy = false;
    }
}

/* Restores every missing part of the tree, which must be in the trash. */
static int tree_mend(struct actor *a, struct trees *t, struct tree *x)
{
    uint64_t now = sim_now(a->c->s), dir;
    char name[16];
    int r;

    if (now < x->ghost_until)
        actor_sleep(a, x->ghost_until - now);
    r = a_lookup(a, t->parent, x->name);
    if (r == -TC_E_NOENT)
        r = a_restore(a, t->parent, x->name, t->parent, x->name);
    dir = x->dir = a->ino;
    for (unsigned i = 0; i < x->files && r == 0; i++) {
        r = a_lookup(a, dir, file_name(i, name));
        if (r == -TC_E_NOENT)
            r = a_restore(a, dir, name, dir, name);
    }
    x->state = THERE;
    return r;
}

void trees_verify(struct actor *a, struct trees *t)
{
    uint64_t kills = a->cl->kills;

    for (unsigned i = 0; i < t->n && !a->c->failed; i++) {
        struct tree *x = &t->trees[i];
        int r = 0;

        if (t->view && (!a->cl->ready || a->cl->kills != kills))
            return;
        if (x->state == NONE || (x->state != THERE && !a->c->opt.trash))
            continue;
        if (x->state != THERE)
            r = tree_mend(a, t, x);
        if (r == 0)
            r = tree_check(a, t->parent, x->name, x->files);
        if (no_room(a, r) && (!t->view || x->restored))
            x->state = NONE;
        else if (r && !(t->view && outcome_unknown(a, r, "reading a tree")))
            cluster_fail(a->c, "%s%s: %s when all is read", x->name, t->view ? " in a snapshot" : "", tc_error_name(r));
    }
}
