/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Manages quota *credits* in the state machine (PROTOCOL 15.5, tests/model/credit.c). A client that holds the delegation of a directory
 * creates files there without asking, so below a quota it must reserve space in advance. That reservation is a credit.
 *
 * A client acknowledges at most CREDIT_FILES creates that have not been applied yet. A credit reserves that many files, and the same number
 * of bytes (`reach`) for each, in one quota and those above it. All the session's delegations below that quota share it, and it ends with
 * the last of them. A create that is applied is paid from what is free beside the credit, so the credit stays whole and no row changes.
 *
 *   granted ──► OPEN ──the quota runs low, changes, or is no longer the nearest──► CLOSED ──the last delegation ends──► gone
 *
 * A closed credit still covers the creates that its client has acknowledged, and the reply to the next of them tells the client to stop.
 *
 * The order of the hash tables differs between servers, so nothing that is decided here may depend on it.
 */
#include "meta/quota/quota_int.h"

#include <utlist.h>

#include "common/base/work.h"

#define ROOM_FILES (4 * CREDIT_FILES) /* must be free for a new credit */
#define REACH_PART 16384u             /* of the free bytes: a new file keeps its reach for a second, in which thousands are created */
#define REACH_MAX (UINT64_C(256) << 10)

struct credit_key {
    uint64_t session, dir; /* the directory of the quota */
};

struct credit {
    struct credit_key key;
    uint64_t reach;
    bool closed;
    struct credit_dir *dirs;
    struct credit_holder *holder;
    struct credit *prev, *next; /* of the same session */
    UT_hash_handle hh;
};

/* A session that has at least one credit. */
struct credit_holder {
    uint64_t session;
    uint64_t rows; /* of its credits and their delegations */
    struct credit *credits;
    UT_hash_handle hh;
};

/* A delegation that has a credit. */
struct credit_dir {
    uint64_t ino;
    struct credit *credit;
    struct credit_dir *prev, *next;
    UT_hash_handle hh;
};

/* ---- in memory and in rows ---- */

static struct credit *credit_find(const struct fsm *f, struct credit_key key)
{
    struct credit *c;

    HASH_FIND(hh, f->quota->credits, &key, sizeof(key), c); // NOLINT(clang-analyzer-core.UndefinedBinaryOperatorResult): uthash
    return c;
}

static struct credit_dir *dir_find(const struct fsm *f, uint64_t ino)
{
    struct credit_dir *d;

    HASH_FIND(hh, f->quota->credit_dirs, &ino, sizeof(ino), d);
    return d;
}

static struct credit_holder *holder_find(const struct fsm *f, uint64_t session)
{
    struct credit_holder *h;

    HASH_FIND(hh, f->quota->credit_holders, &session, sizeof(session), h);
    return h;
}

static struct credit *credit_add(struct fsm *f, struct credit_key key, uint64_t reach, bool closed)
{
    struct credit_holder *h = holder_find(f, key.session);
    struct credit *c = tc_calloc(1, sizeof(*c));

    ASSERT(!credit_find(f, key));
    if (!h) {
        h = tc_calloc(1, sizeof(*h));
        h->session = key.session;
        HASH_ADD(hh, f->quota->credit_holders, session, sizeof(h->session), h);
    }
    *c = (struct credit){.key = key, .reach = reach, .closed = closed, .holder = h};
    DL_APPEND(h->credits, c);
    h->rows++;
    HASH_ADD(hh, f->quota->credits, key, sizeof(key), c);
    f->quota->n_closed += closed;
    return c;
}

static void credit_free(struct fsm *f, struct credit *c)
{
    struct credit_holder *h = c->holder;

    ASSERT(!c->dirs && h->rows > 0 && f->quota->n_closed >= c->closed);
    DL_DELETE(h->credits, c);
    if (--h->rows == 0) {
        HASH_DEL(f->quota->credit_holders, h); // NOLINT(clang-analyzer-unix.Malloc,clang-analyzer-core.NullDereference): uthash
        free(h);
    }
    f->quota->n_closed -= c->closed;
    HASH_DEL(f->quota->credits, c); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
    free(c);
}

static void dir_add(struct fsm *f, struct credit *c, uint64_t ino)
{
    struct credit_dir *d = tc_calloc(1, sizeof(*d));

    d->ino = ino;
    d->credit = c;
    DL_APPEND(c->dirs, d);
    c->holder->rows++;
    HASH_ADD(hh, f->quota->credit_dirs, ino, sizeof(d->ino), d);
}

static void dir_free(struct fsm *f, struct credit *c, struct credit_dir *d)
{
    ASSERT(d->credit == c && c->holder->rows > 1); /* The credit has a row too. */
    DL_DELETE(c->dirs, d);
    c->holder->rows--;
    HASH_DEL(f->quota->credit_dirs, d); // NOLINT(clang-analyzer-unix.Malloc,clang-analyzer-core.NullDereference): it does not follow uthash
    free(d);
}

/* No session has the number 0, so the rows of delegations precede those of credits. */
static struct key dir_key(uint64_t ino)
{
    return key_u64x2(TAB_CREDIT, 0, ino);
}

static void row_save(struct fsm *f, struct key key, uint64_t a, uint64_t b)
{
    uint8_t row[1 + 2 * sizeof(uint64_t)];
    struct rowbuf buf = {row, row + sizeof(row), false};

    put_u8(&buf, FSM_FORMAT_VERSION);
    put_u64(&buf, a);
    put_u64(&buf, b);
    row_put(f, key, row, sizeof(row));
}

static void credit_save(struct fsm *f, const struct credit *c)
{
    row_save(f, key_u64x2(TAB_CREDIT, c->key.session, c->key.dir), c->reach, c->closed);
}

static int row_load(struct fsm *f, struct slice key, struct slice row)
{
    struct rowget g = rowget_of(row);
    uint8_t version = get_u8(&g);
    uint64_t a = get_u64(&g), b = get_u64(&g);
    struct credit_key id;
    struct credit *c;

    if (g.bad || version != FSM_FORMAT_VERSION || key.len != dir_key(0).n)
        return -TC_E_DAMAGED;
    id = (struct credit_key){key_get_u64(key, 1), key_get_u64(key, 9)};
    if (id.session) {
        (void)credit_add(f, id, a, b != 0);
        return 0;
    }
    c = credit_find(f, (struct credit_key){a, b});
    if (!c)
        return -TC_E_DAMAGED;
    dir_add(f, c, id.dir);
    return 0;
}

static int rows_load(struct fsm *f, struct key from, struct key to)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, from, to);
    int r = 0;

    for (; kv_iter_valid(it) && r == 0; kv_iter_next(it))
        r = row_load(f, kv_iter_key(it), kv_iter_value(it));
    row_iter_end(f, it);
    return r;
}

/* The sums are rebuilt rather than adjusted, because the quotas above a credit may have changed since it was granted. */
void credits_sum(struct fsm *f)
{
    f->quota->credits_ended = false;
    work_count(WORK_ITEMS, HASH_COUNT(f->quota->credits));
    for (uint32_t i = 0; i < f->quota->n; i++)
        f->quota->list[i].credits = f->quota->list[i].credit_bytes = 0;
    for (const struct credit *c = f->quota->credits; c; c = c->hh.next) {
        const struct inode *dir = fsm_inode_get(f, c->key.dir);
        struct quota *q;

        while ((q = quota_next(f, &dir))) {
            q->credits++;
            q->credit_bytes += CREDIT_FILES * c->reach;
        }
    }
}

void credits_unload(struct fsm *f)
{
    struct credit *c, *tmp;

    HASH_ITER (hh, f->quota->credits, c, tmp) {
        while (c->dirs)
            dir_free(f, c, c->dirs);
        credit_free(f, c);
    }
}

int credits_load(struct fsm *f)
{
    int r;

    credits_unload(f);
    r = rows_load(f, key_u64(TAB_CREDIT, 1), key_table(TAB_CREDIT + 1));
    if (r == 0)
        r = rows_load(f, key_table(TAB_CREDIT), key_u64(TAB_CREDIT, 1));
    credits_sum(f);
    return r;
}

/* ---- granting and spending ---- */

static void dir_join(struct fsm *f, struct credit *c, uint64_t ino)
{
    dir_add(f, c, ino);
    row_save(f, dir_key(ino), c->key.session, c->key.dir);
}

static struct credit *credit_grant(struct fsm *f, struct credit_key key)
{
    struct quota_room room = quota_room_in(f, fsm_inode_get(f, key.dir));
    uint64_t reach = room.bytes == QUOTA_NONE ? FSM_REACH_MIN : MIN(room.bytes / REACH_PART, REACH_MAX) & ~(uint64_t)(BLOCK_SIZE - 1);
    struct credit *c;

    if (!reach || room.files < ROOM_FILES)
        return NULL;
    c = credit_add(f, key, reach, false);
    credit_save(f, c);
    credits_sum(f);
    return c;
}

bool credit_take(struct fsm *f, const struct inode *dir, uint64_t session, bool supported)
{
    const struct credit_dir *d = dir_find(f, dir->ino);
    uint64_t nearest = quota_nearest(f, dir);
    struct credit *c;

    if (d)
        return supported && !d->credit->closed;
    if (!nearest)
        return true;
    if (!supported || fsm_level(f) < LEVEL_SCALE || fsm_counting(f) || lease_own(f, dir, session))
        return false;
    c = credit_find(f, (struct credit_key){session, nearest});
    c = c ? c : credit_grant(f, (struct credit_key){session, nearest});
    if (!c || c->closed)
        return false;
    dir_join(f, c, dir->ino);
    return true;
}

static void credit_close(struct fsm *f, struct credit *c)
{
    if (c->closed)
        return;
    c->closed = true;
    f->quota->n_closed++;
    credit_save(f, c);
}

void credit_spend(struct fsm *f, const struct inode *dir, struct inode *made, uint64_t reach)
{
    const struct credit_dir *d = dir_find(f, dir->ino);
    struct quota_room room;

    if (!d)
        return;
    if (made->has_lease && S_ISDIR(made->mode)) {
        dir_join(f, d->credit, made->ino);
    } else if (made->has_lease && reach) {
        made->lease.reach = MIN(reach, made->lease.reach);
        usage_sized(f, made);
    }
    room = quota_room_in(f, fsm_inode_get(f, d->credit->key.dir));
    if (room.files < CREDIT_FILES || room.bytes < CREDIT_FILES * d->credit->reach)
        credit_close(f, d->credit);
    f->quota->spent = f->quota->spent || d->credit->closed;
}

bool credit_take_spent(struct fsm *f)
{
    bool spent = f->quota->spent;

    f->quota->spent = false;
    return spent;
}

/* ---- closing and ending ---- */

void credits_close_below(struct fsm *f, uint64_t dir)
{
    for (struct credit *c = f->quota->credits; c; c = c->hh.next) {
        if (quota_is_below(f, dir, fsm_inode_get(f, c->key.dir)))
            credit_close(f, c);
    }
}

void credits_moved(struct fsm *f)
{
    for (struct credit *c = f->quota->credits; c; c = c->hh.next) {
        for (const struct credit_dir *d = c->dirs; d && !c->closed; d = d->next) {
            const struct inode *dir = fsm_inode_get(f, d->ino);

            if (dir && dir->nlink && quota_nearest(f, dir) != c->key.dir)
                credit_close(f, c);
        }
    }
    credits_sum(f);
}

static void credit_end(struct fsm *f, struct credit *c)
{
    while (c->dirs) {
        row_del(f, dir_key(c->dirs->ino));
        dir_free(f, c, c->dirs);
    }
    row_del(f, key_u64x2(TAB_CREDIT, c->key.session, c->key.dir));
    credit_free(f, c);
}

void credit_return(struct fsm *f, uint64_t ino)
{
    struct credit_dir *d = dir_find(f, ino);
    struct credit *c = d ? d->credit : NULL;

    if (!d)
        return;
    row_del(f, dir_key(ino));
    dir_free(f, c, d);
    if (c->dirs)
        return;
    credit_end(f, c);
    credits_sum(f);
}

void credits_session_ended(struct fsm *f, uint64_t session)
{
    for (struct credit_holder *h; (h = holder_find(f, session));) {
        credit_end(f, h->credits);
        f->quota->credits_ended = true;
    }
}

/* ---- for the leader ---- */

uint64_t fsm_session_end_rows(const struct fsm *f, uint64_t session)
{
    const struct credit_holder *h = holder_find(f, session);

    return 3 + (h ? h->rows : 0); /* its own, its entry among the dead sessions, and the last use of its key */
}

bool fsm_has_credit(const struct fsm *f, uint64_t ino)
{
    return dir_find(f, ino) != NULL;
}

void fsm_credit_describe(const struct fsm *f, struct grant *g)
{
    const struct credit_dir *d = dir_find(f, g->ino);

    if (!d)
        return;
    g->credit = d->credit->key.dir;
    g->reach = d->credit->reach;
}

struct wire_u64s fsm_credit_dirs(struct fsm *f, uint64_t below, bool only_closed)
{
    struct wire_u64s dirs = {0};

    if (only_closed && !f->quota->n_closed)
        return dirs;
    dirs.items = tc_calloc(HASH_COUNT(f->quota->credit_dirs) + 1, sizeof(uint64_t));
    inode_cache_trim(f);
    for (const struct credit *c = f->quota->credits; c; c = c->hh.next) {
        bool all = !below || quota_is_below(f, below, fsm_inode_get(f, c->key.dir));

        for (const struct credit_dir *d = c->dirs; d && (c->closed || !only_closed); d = d->next) {
            if (all || (c->closed && quota_is_below(f, below, fsm_inode_get(f, d->ino))))
                dirs.items[dirs.n++] = d->ino;
        }
    }
    f->io_error = 0;
    return dirs;
}
