/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tracks the *charges* in the state machine: the bytes that count against a directory quota although the usage sums (fsm_usage.c) do not
 * contain them. It adds them up for each quota, and lists the charged files for the leader. There are two kinds:
 *
 * - A file under a write lease, whose holder may be alive or dead, reserves the bytes between its size and its *reach*, the size up to
 *   which the holder may extend it (PROTOCOL 15.2). Reservations have no rows of their own; they are rebuilt from the leases when the state
 *   is opened.
 * - A deleted file counts with its size while it may be open (PROTOCOL 15.9). Its inode remembers the nearest quota above its last name,
 *   and a row marks it as charged until the leader, which alone knows who has it open, releases it. A file in a tree that is in the trash
 *   as a whole is charged in the same way as soon as somebody writes to it, or the leader reports that it may be open.
 */
#include "meta/fsm/standing.h"
#include "meta/quota/quota_int.h"

struct quota_charge {
    uint64_t ino, dir, home;
    uint64_t reserved, size; /* the size counts here only if the file is deleted */
    bool deleted;
    UT_hash_handle hh;
};

/* No directory has the number 0, so these rows precede those of the quotas. */
static struct key deleted_key(uint64_t ino)
{
    return key_u64x2(TAB_QUOTA, 0, ino);
}

static struct quota_charge *charge_find(const struct fsm *f, uint64_t ino)
{
    struct quota_charge *c;

    HASH_FIND(hh, f->quota->charges, &ino, sizeof(ino), c);
    return c;
}

static struct quota_charge *charge_get(struct fsm *f, uint64_t ino)
{
    struct quota_charge *c = charge_find(f, ino);

    if (!c) {
        c = tc_calloc(1, sizeof(*c));
        c->ino = ino;
        HASH_ADD(hh, f->quota->charges, ino, sizeof(c->ino), c);
    }
    return c;
}

static void charge_free(struct fsm *f, struct quota_charge *c)
{
    HASH_DEL(f->quota->charges, c); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
    free(c);
}

/* ---- the sums of the quotas ---- */

/* The amounts are modulo 2^64, so a negated one is subtracted. */
static void add_up(struct fsm *f, uint64_t from, uint64_t reserved, uint64_t deleted)
{
    const struct inode *dir = from && (reserved || deleted) ? fsm_inode_get(f, from) : NULL;
    struct quota *q;

    while ((q = quota_next(f, &dir))) {
        q->reserved += reserved;
        q->deleted += deleted;
    }
}

static void deleted_end(struct fsm *f, struct quota_charge *c)
{
    ASSERT(c->deleted && f->quota->n_deleted > 0);
    row_del(f, deleted_key(c->ino));
    c->deleted = false;
    f->quota->n_deleted--;
}

void quota_charge(struct fsm *f, const struct inode *in)
{
    struct quota_charge *c = charge_find(f, in->ino);
    bool held = S_ISREG(in->mode) && !in->gone && in->home && in->has_lease;

    if (!c && !held)
        return;
    c = c ? c : charge_get(f, in->ino);
    add_up(f, c->dir, -c->reserved, -c->size);
    if (c->deleted && (in->gone || !in->deleted_below))
        deleted_end(f, c);
    if (!held && !c->deleted) {
        charge_free(f, c);
        return;
    }
    c->home = in->home;
    c->dir = c->deleted ? in->deleted_below : in->home;
    c->reserved = in->has_lease && in->lease.reach > in->size ? in->lease.reach - in->size : 0;
    c->size = c->deleted ? in->size : 0;
    add_up(f, c->dir, c->reserved, c->size);
}

/* This must also run when a directory has moved, because its charges move with it. */
void quota_moved(struct fsm *f)
{
    struct quota_charge *next;

    for (struct quota_charge *c = f->quota->n_deleted ? f->quota->charges : NULL; c; c = next) {
        const struct inode *in = c->deleted && c->home && !quota_trash_top(f, c->home) ? fsm_inode_get(f, c->ino) : NULL;

        next = c->hh.next;
        if (in) { /* its tree has been restored */
            deleted_end(f, c);
            quota_charge(f, in);
        }
    }
    for (uint32_t i = 0; i < f->quota->n; i++)
        f->quota->list[i].reserved = f->quota->list[i].deleted = 0;
    for (const struct quota_charge *c = f->quota->charges; c; c = c->hh.next)
        add_up(f, c->dir, c->reserved, c->size);
    credits_moved(f);
    f->quota->moves = false;
}

uint64_t charges_below(struct fsm *f, uint64_t dir)
{
    uint64_t bytes = 0;

    for (const struct quota_charge *c = f->quota->charges; c; c = c->hh.next) {
        if (quota_is_below(f, dir, fsm_inode_get(f, c->home ? c->home : c->dir)))
            bytes += c->reserved + (c->home ? 0 : c->size);
    }
    return bytes;
}

uint64_t charges_counted(struct fsm *f, uint64_t top, const struct inode *to)
{
    const struct quota *q = f->quota->n_deleted ? quota_next(f, &to) : NULL;
    uint64_t bytes = 0;

    for (const struct quota_charge *c = q ? f->quota->charges : NULL; c; c = c->hh.next) {
        if (c->deleted && c->home && c->dir == q->dir && quota_is_below(f, top, fsm_inode_get(f, c->home)))
            bytes += c->reserved + c->size;
    }
    return bytes;
}

const struct inode *charge_dir(struct fsm *f, const struct inode *in)
{
    bool deleted = S_ISREG(in->mode) && in->deleted_below && (!in->home || fsm_quota_is_deleted(f, in->ino));
    uint64_t dir = deleted ? in->deleted_below : in->home;

    return f->quota->n && dir ? fsm_inode_get(f, dir) : NULL;
}

void charges_unload(struct fsm *f)
{
    struct quota_charge *c, *tmp;

    HASH_ITER (hh, f->quota->charges, c, tmp)
        charge_free(f, c);
    f->quota->n_deleted = 0;
}

/* ---- deleted files ---- */

bool fsm_quota_is_deleted(const struct fsm *f, uint64_t ino)
{
    const struct quota_charge *c = charge_find(f, ino);

    return c && c->deleted;
}

static void deleted_count(struct fsm *f, const struct inode *in)
{
    charge_get(f, in->ino)->deleted = true;
    f->quota->n_deleted++;
    quota_charge(f, in);
}

int charges_load(struct fsm *f)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, deleted_key(0), key_u64(TAB_QUOTA, 1));
    struct inode room;
    int r = 0;

    for (; kv_iter_valid(it) && r == 0; kv_iter_next(it)) {
        const struct inode *in = inode_peek(f, key_get_u64(kv_iter_key(it), 9), &room);

        if (in && S_ISREG(in->mode) && in->deleted_below)
            deleted_count(f, in);
        else
            r = -TC_E_DAMAGED;
    }
    row_iter_end(f, it);
    return r;
}

/* In an unlink or a rename, the leader names the file if it knows that nobody has it open. In a batch, its only user does. */
bool charge_outlives_name(const struct fsm *f, const struct inode *in)
{
    bool closed = f->res && (entry_is_batch(f) ? f->quota->closed_file : f->expected) == in->ino;

    return fsm_level(f) >= LEVEL_RETENTION && S_ISREG(in->mode) && !closed;
}

/* The nearest directory that still has a name, above the tree in the trash that has the directory @ino. NULL: there is no such tree. */
static const struct inode *trashed_from(struct fsm *f, uint64_t ino)
{
    const struct inode *dir = quota_trash_top(f, ino);

    while (dir && !inode_is(dir, STANDING_LINKED))
        dir = dir_above(f, dir, ANCESTRY_FORMER);
    return dir;
}

static void deleted_begin(struct fsm *f, struct inode *in, const struct quota *q)
{
    ASSERT(!fsm_quota_is_deleted(f, in->ino)); /* It would be counted twice. */
    in->deleted_below = q->dir;
    inode_dirty(f, in);
    row_put(f, deleted_key(in->ino), "", 0);
    deleted_count(f, in);
}

void charge_reopened(struct fsm *f, const struct inode *in)
{
    const struct inode *dir = f->quota->n && in->home ? trashed_from(f, in->home) : charge_dir(f, in);
    const struct quota *q = quota_next(f, &dir);
    struct inode *file = q && !fsm_quota_is_deleted(f, in->ino) ? fsm_inode_get(f, in->ino) : NULL;

    if (file)
        deleted_begin(f, file, q);
}

void quota_unlinked(struct fsm *f, struct inode *in, const struct inode *dir)
{
    const struct inode *outside;
    const struct quota *q;

    if (fsm_level(f) < LEVEL_RETENTION || !S_ISREG(in->mode) || fsm_quota_is_deleted(f, in->ino))
        return;
    if (in->home && !(f->quota->n && quota_trash_top(f, in->home)))
        return; /* it has another name, and that one is not in the trash */
    /* A file in a deleted tree stays with the quota that the tree has left, and is charged there when somebody writes to it. */
    outside = f->quota->n && fsm_level(f) >= LEVEL_SAFEGUARDS ? trashed_from(f, dir->ino) : NULL;
    dir = outside ? outside : dir;
    q = f->quota->n ? quota_next(f, &dir) : NULL;
    in->deleted_below = q ? q->dir : 0;
    if (q && !outside && !in->version && charge_outlives_name(f, in))
        deleted_begin(f, in, q);
}

void quota_named(struct fsm *f, struct inode *in)
{
    if (!S_ISREG(in->mode))
        return;
    if (in->deleted_below && !(fsm_quota_is_deleted(f, in->ino) && quota_trash_top(f, in->home)))
        in->deleted_below = 0;
    if (f->quota->n)
        quota_charge(f, in);
}

void charges_pass_up(struct fsm *f, uint64_t dir)
{
    const struct inode *from = f->quota->n_deleted ? fsm_inode_get(f, dir) : NULL;
    const struct inode *up = from ? dir_above(f, from, ANCESTRY_FORMER) : NULL;
    const struct quota *q = quota_next(f, &up);
    struct quota_charge *c, *tmp;

    if (!f->quota->n_deleted)
        return;
    HASH_ITER (hh, f->quota->charges, c, tmp) {
        struct inode *in = c->deleted && c->dir == dir ? fsm_inode_get(f, c->ino) : NULL;

        if (!in)
            continue;
        in->deleted_below = q ? q->dir : 0;
        inode_dirty(f, in);
        quota_charge(f, in);
    }
    f->quota->moves = true; /* a directory that has lost its name no longer leads to the quotas that had these bytes */
}

/* Files in cmd->held are charged instead: they are in a tree that was deleted whole, and a client may have them open. */
int op_quota_release(struct fsm *f, const struct cmd_reap *cmd)
{
    for (uint32_t i = 0; i < cmd->held.n && fsm_level(f) >= LEVEL_SAFEGUARDS; i++) {
        const struct inode *in = fsm_inode_get(f, cmd->held.items[i]);

        if (in && S_ISREG(in->mode))
            charge_reopened(f, in);
    }
    for (uint32_t i = 0; i < cmd->inos.n; i++) {
        struct quota_charge *c = charge_find(f, cmd->inos.items[i]);
        const struct inode *in = c && c->deleted ? fsm_inode_get(f, c->ino) : NULL;

        if (!in || in->has_lease) /* somebody has begun to write since the leader looked */
            continue;
        deleted_end(f, c);
        quota_charge(f, in);
    }
    return 0;
}

/* ---- for the leader ---- */

bool fsm_quota_has_deleted(const struct fsm *f)
{
    return f->quota->n_deleted > 0;
}

bool fsm_quota_is_uncharged(struct fsm *f, uint64_t ino)
{
    const struct inode *in;
    struct inode room;

    inode_cache_trim(f);
    in = ino_is_view(ino) || fsm_quota_is_deleted(f, ino) ? NULL : inode_peek(f, ino, &room);
    return io_error_take(f, in && S_ISREG(in->mode) && in->home && quota_above(f, trashed_from(f, in->home))) > 0;
}

static struct wire_u64s charged(struct fsm *f, uint64_t dir, bool only_deleted)
{
    struct wire_u64s files = {.items = tc_calloc(HASH_COUNT(f->quota->charges) + 1, sizeof(uint64_t))};

    inode_cache_trim(f);
    for (const struct quota_charge *c = f->quota->charges; c; c = c->hh.next) {
        if ((c->deleted || !only_deleted) && (!dir || quota_is_below(f, dir, fsm_inode_get(f, c->dir))))
            files.items[files.n++] = c->ino;
    }
    f->io_error = 0;
    return files;
}

struct wire_u64s fsm_quota_charged(struct fsm *f, uint64_t dir)
{
    return charged(f, dir, false);
}

bool fsm_quota_is_charged_below(struct fsm *f, uint64_t ino, uint64_t dir)
{
    const struct quota_charge *c = charge_find(f, ino);

    inode_cache_trim(f);
    return io_error_take(f, c && quota_is_below(f, dir, fsm_inode_get(f, c->dir))) > 0;
}

struct wire_u64s fsm_quota_deleted(struct fsm *f, uint64_t dir)
{
    return charged(f, dir, true);
}
