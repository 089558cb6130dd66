/* SPDX-License-Identifier: Apache-2.0 */
/* Implements standing_check.h. It first counts the references to each inode from all tables, and then judges the inodes one by one. */
#include "meta/fsm/standing_check.h"

#include "meta/fsm/standing.h"
#include "meta/snapshot/preimage_inode.h"
#include "meta/versions/version_rows.h"

/* The rows that refer to one inode. */
struct references {
    uint64_t ino;
    uint64_t links, trash_names, version_rows, clones, preimages;
    uint64_t entries, trash_entries; /* of a directory: its own */
    bool queued;                     /* as an orphan */
    bool endless;                    /* One of the entries in its trash has no expiry row. */
    bool exists;
    struct references *holder; /* of a directory: the one with which it ends; NULL if it does not depend on another */
    const struct references *visitor;
    UT_hash_handle hh;
};

struct census {
    struct fsm *f;
    struct references *all;
    uint64_t inodes, trash_names, trash_blocks;
    struct standing_fault fault;
    struct inode room;
};

static struct references *references_of(struct census *c, uint64_t ino)
{
    struct references *r;

    HASH_FIND(hh, c->all, &ino, sizeof(ino), r);
    if (!r) {
        r = tc_calloc(1, sizeof(*r));
        r->ino = ino;
        HASH_ADD(hh, c->all, ino, sizeof(r->ino), r);
    }
    return r;
}

static void report(struct census *c, uint64_t ino, const char *what)
{
    if (!c->fault.what)
        c->fault = (struct standing_fault){.what = what, .ino = what ? ino : 0};
}

static bool row_exists(struct fsm *f, struct key k)
{
    struct kv_value v = {0};
    const bool found = row_get(f, k, &v) == 0;

    kv_value_free(&v);
    return found;
}

/* Visits the rows whose keys begin with @table and, unless that is 0, with @kind. */
static void scan(struct census *c, uint8_t table, uint8_t kind, void (*visit)(struct census *c, struct slice key, struct slice value))
{
    const struct key from = {.b = {table, kind}, .n = kind ? 2 : 1};
    struct key to = from;
    struct row_bounds bounds;
    struct kv_iter *it;

    to.b[to.n - 1]++;
    for (it = row_iter(c->f, &bounds, from, to); kv_iter_valid(it); kv_iter_next(it))
        visit(c, kv_iter_key(it), kv_iter_value(it));
    row_iter_end(c->f, it);
}

/* ---- counting ---- */

static void count_link(struct census *c, struct slice key, struct slice value)
{
    struct references *dir, *r;
    struct wire_str name;
    uint32_t mode;
    uint64_t ino;

    if (!dslot_decode(value, &ino, &mode, &name))
        return;
    dir = references_of(c, key_get_u64(key, 1));
    dir->entries++;
    r = references_of(c, ino);
    r->links++;
    r->holder = S_ISDIR(mode) ? dir : NULL;
}

/* An entry loses its expiry row if it becomes due in a deleted directory, and then ends with that directory. */
static void count_trash_entry(struct census *c, struct slice key, struct slice)
{
    struct references *dir = references_of(c, key_get_u64(key, 2)), *r;
    struct kv_value row = {0};
    struct fsm_trash t;

    if (trash_get(c->f, dir->ino, key_get_u64(key, 10), &row, &t) < 0)
        return;
    kv_value_free(&row);
    dir->trash_entries++;
    r = references_of(c, t.ino);
    r->trash_names++;
    if (row_exists(c->f, key_trash(TRASH_TIMES, t.until, t.id)))
        return;
    dir->endless = true;
    r->holder = S_ISDIR(t.mode) ? dir : NULL;
}

static void count_part(struct census *c, struct slice key, struct slice)
{
    struct references *r = references_of(c, key_get_u64(key, 10));

    r->trash_names++;
    r->holder = references_of(c, key_get_u64(key, 2));
}

static void count_version(struct census *c, struct slice key, struct slice value)
{
    struct wire_str text;
    const uint64_t ino = version_row_decode(c->f, key, value, &text).ino;

    if (ino)
        references_of(c, ino)->version_rows++;
}

static void count_clone(struct census *c, struct slice key, struct slice value)
{
    if (inode_decode(value, key_get_u64(key, 1), &c->room) && c->room.base.state)
        references_of(c, c->room.base.state)->clones++;
}

static void count_preimage(struct census *c, struct slice key, struct slice value)
{
    if (preimage_inode_decode(value, key_get_u64(key, 2), &c->room) && c->room.base.state)
        references_of(c, c->room.base.state)->preimages++;
}

static void count_orphan(struct census *c, struct slice key, struct slice)
{
    references_of(c, key_get_u64(key, 1))->queued = true;
}

/* ---- judging ---- */

static const char *counts_fault(const struct inode *in, const struct references *r)
{
    const bool dir = S_ISDIR(in->mode);

    if (r->links != (dir ? inode_is(in, STANDING_LINKED) && in->ino != INO_ROOT : in->nlink))
        return "has a link count that its directory entries do not match";
    if (r->trash_names != in->trash.names)
        return "has miscounted its names in the trash";
    if (r->version_rows != (in->version != 0))
        return "and the rows of versions disagree";
    if (r->entries != (dir ? in->size : 0) || r->trash_entries != in->trash.held)
        return "has miscounted its entries, or those in its trash";
    if (r->clones + (r->queued && in->state.file) != in->state.holders || r->preimages != in->state.kept_rows)
        return "has miscounted the clones that are based on it";
    return r->endless && in->nlink ? "has a trash entry that never expires" : NULL;
}

static const char *standing_fault(struct fsm *f, const struct inode *in, const struct references *r)
{
    switch (inode_standing(in)) {
    case STANDING_LINKED:
    case STANDING_TRASHED_TREE:
    case STANDING_TRASHED:
    case STANDING_VERSION:
        if (in->trash.names && (in->version || (S_ISDIR(in->mode) && in->trash.names > 1)))
            return "has holders that exclude each other";
        return r->queued ? "is queued as an orphan, but still has a holder" : NULL;
    case STANDING_ORPHAN:
        return r->queued ? NULL : "has no holder, and is not queued as an orphan";
    case STANDING_FROZEN: /* The queue counts as a holder of a state that a restore of the metadata has left over. */
        if (!in->state.holders && !in->state.kept_rows)
            return "is a frozen state that nothing is based on";
        return row_exists(f, key_u64x2(TAB_STATES, in->state.file, in->state.below)) ? NULL : "is a frozen state that is not listed";
    }
    return NULL;
}

static void judge_inode(struct census *c, struct slice key, struct slice value)
{
    struct references *r = references_of(c, key_get_u64(key, 1));
    const struct inode *in = &c->room;

    r->exists = true;
    if (!inode_decode(value, r->ino, &c->room)) {
        report(c, r->ino, "has a corrupt row");
        return;
    }
    report(c, r->ino, counts_fault(in, r));
    report(c, r->ino, standing_fault(c->f, in, r));
    c->inodes += !inode_is(in, STANDING_FROZEN);
    c->trash_names += in->trash.names;
    c->trash_blocks += trash_blocks(in);
}

/* Directories that only hold each other would never be reclaimed. A walk ends where an earlier one has been. */
static bool is_on_cycle(struct references *start)
{
    struct references *r = start;

    for (; r && !r->visitor; r = r->holder)
        r->visitor = start;
    return r && r->visitor == start;
}

struct standing_fault fsm_standing_mismatch(struct fsm *f)
{
    struct census c = {.f = f};
    struct references *first;

    if (!f->formatted || f->loading)
        return c.fault;
    scan(&c, TAB_DENTRY, 0, count_link);
    scan(&c, TAB_TRASH, TRASH_NAMES, count_trash_entry);
    scan(&c, TAB_TRASH, TRASH_PARTS, count_part);
    scan(&c, TAB_VERSIONS, VERSIONS_ROWS, count_version);
    scan(&c, TAB_INODE, 0, count_clone);
    scan(&c, TAB_KEPT, TAB_INODE, count_preimage);
    scan(&c, TAB_ORPHAN, 0, count_orphan);
    scan(&c, TAB_INODE, 0, judge_inode);
    for (struct references *r = c.all; r; r = r->hh.next) {
        if (!r->exists)
            report(&c, r->ino, "does not exist, but a row refers to it");
        else if (is_on_cycle(r))
            report(&c, r->ino, "is held only by a cycle of directories");
    }
    if (c.inodes != f->n_inodes || c.trash_names != f->trash_names || c.trash_blocks != f->trash_blocks)
        report(&c, INO_ROOT, "is the root of a filesystem whose totals of inodes or of the trash are wrong");
    first = c.all;
    HASH_CLEAR(hh, c.all);
    for (struct references *r = first, *next; r; r = next) {
        next = r->hh.next;
        free(r);
    }
    return io_error_take(f, 0) < 0 ? (struct standing_fault){.what = "cannot be checked, because a row is unreadable", .ino = INO_ROOT}
                                   : c.fault;
}
