/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Maintains the recursive usage of every directory, in bytes, files and subdirectories, so that quotas and `tercet usage` need no tree walk
 * (PROTOCOL 15.1).
 *
 * Each inode is counted in one directory, its *home*. A directory's inode stores the sum of everything that is counted in it and below it.
 * A change is first noted for the home alone (f->sums, in the meta row), and is propagated to the ancestors when more than USAGE_SUMS_MAX
 * directories have such notes, so creating a file writes no additional rows. A directory that moves takes its stored sum from the old
 * parent to the new one, and the notes for it and its descendants later follow the new path.
 *
 * A query adds the pending changes below its directory. For directories with a quota, which are asked for all the time, each change is
 * walked to the root once and *spread* over the quotas on the way. That stays valid until a directory moves or a change is propagated.
 *
 * A hard-linked file has a row in TAB_NAMES for each directory that contains a link to it. These rows form a list that starts at the home,
 * which is initially the directory of the oldest link. When the last link there is deleted, another directory in the list takes over.
 *
 * A cluster that predates LEVEL_USAGE is scanned once, in the order of the directory entries' rows (op_usage()). Changes to entries that
 * the cursor has not reached yet are left to that scan.
 */
#include <limits.h>

#include "common/base/work.h"
#include "meta/fsm/standing.h"
#include "meta/quota/quota_int.h"

#define ROWS_PER_LEVEL 8U /* the cost of rewriting a directory that a snapshot sees */
#define LEVELS_MIN 2U     /* Every change is propagated this far even without a budget, so that those of neighboring directories merge. */

/* A change of usage that has yet to be added to a directory and its ancestors. */
struct usage_sum {
    uint64_t dir;
    struct fsm_below n; /* modulo 2^64 */
};

struct usage_sums {
    uint32_t n, cap;
    uint64_t spread_at; /* 1 + f->tree_version while they are spread over the quotas; otherwise 0 */
    struct usage_sum list[];
};

static void below_add(struct fsm_below *to, const struct fsm_below *n)
{
    to->bytes += n->bytes;
    to->files += n->files;
    to->dirs += n->dirs;
}

/* ---- changes that have not been propagated yet ---- */

static uint32_t n_sums(const struct fsm *f)
{
    return f->sums ? f->sums->n : 0;
}

static bool is_spread(const struct fsm *f)
{
    return f->sums && f->sums->spread_at == f->tree_version + 1;
}

static void spread_end(struct fsm *f)
{
    if (f->sums)
        f->sums->spread_at = 0;
}

static void spread(struct fsm *f, uint64_t ino, const struct fsm_below *n)
{
    FOR_EACH_ANCESTOR(dir, f, fsm_inode_get(f, ino), ANCESTRY_COUNTED, 0) {
        struct quota *q = quota_at(f, dir->ino);

        if (!q)
            continue;
        if (q->spread != f->quota->spread)
            q->pending = (struct fsm_below){0};
        q->spread = f->quota->spread;
        below_add(&q->pending, n);
    }
}

static struct fsm_below quota_pending(struct fsm *f, const struct quota *q)
{
    if (!n_sums(f))
        return (struct fsm_below){0};
    if (!is_spread(f)) {
        f->quota->spread++;
        for (uint32_t i = 0; i < n_sums(f); i++)
            spread(f, f->sums->list[i].dir, &f->sums->list[i].n);
        f->sums->spread_at = f->io_error ? 0 : f->tree_version + 1;
    }
    return q->spread == f->quota->spread ? q->pending : (struct fsm_below){0};
}

void usage_preload(struct fsm *f)
{
    if (f->quota->n)
        (void)quota_pending(f, &f->quota->list[0]);
    f->io_error = 0; /* The operation that needs that row reports it. */
}

/* Returns n_sums() if @dir has no pending change. */
static uint32_t sum_index(const struct fsm *f, uint64_t dir)
{
    uint32_t i = 0;

    while (i < n_sums(f) && f->sums->list[i].dir != dir)
        i++;
    return i;
}

static void sum_add(struct fsm *f, uint64_t dir, const struct fsm_below *n)
{
    const uint32_t i = sum_index(f, dir), count = n_sums(f);

    if (is_spread(f))
        spread(f, dir, n);
    if (i == count) {
        if (!f->sums || i == f->sums->cap) {
            uint32_t cap = 2 * MAX(i, USAGE_SUMS_MAX);

            f->sums = tc_realloc(f->sums, sizeof(*f->sums) + cap * sizeof(struct usage_sum));
            f->sums->cap = cap;
            spread_end(f);
        }
        f->sums->list[i] = (struct usage_sum){.dir = dir};
        f->sums->n = i + 1;
    }
    below_add(&f->sums->list[i].n, n);
}

void usage_adjust(struct fsm *f, const struct inode *dir, const struct fsm_below *n)
{
    sum_add(f, dir->ino, n);
}

static struct fsm_below what_is(const struct inode *in)
{
    struct fsm_below n = in->below;

    if (S_ISDIR(in->mode))
        n.dirs++;
    else
        n = (struct fsm_below){.bytes = S_ISREG(in->mode) ? in->counted : 0, .files = 1};
    return n;
}

static void home_leave(struct fsm *f, struct inode *in)
{
    struct fsm_below n = what_is(in);

    ASSERT(in->home);
    n = (struct fsm_below){-n.bytes, -n.files, -n.dirs};
    if (S_ISDIR(in->mode)) {
        spread_end(f);
        dir_skips_end(f, in);
    }
    sum_add(f, in->home, &n);
    in->home = 0;
    if (f->quota->n && S_ISREG(in->mode))
        quota_charge(f, in); /* This must happen before its former home can move. */
    inode_dirty(f, in);
}

static void home_enter(struct fsm *f, struct inode *in, uint64_t dir)
{
    struct fsm_below n;

    ASSERT(!in->home); /* An inode is counted in one directory only. */
    if (S_ISDIR(in->mode))
        spread_end(f);
    in->counted = in->size;
    in->home = dir;
    n = what_is(in);
    sum_add(f, dir, &n);
    quota_named(f, in);
    inode_dirty(f, in);
}

/*
 * Propagates the pending changes. From LEVEL_BOUNDED, one that cannot reach the root within the budget stays pending on the way, and those
 * that follow it merge with it there. Passing a directory whose row is written anyway is free. The first change gets the budget in each
 * entry until it has reached the root. The newest then takes its place, because that one can collect those that are already on their way.
 */
static void sums_tell(struct fsm *f)
{
    const bool bounded = fsm_level(f) >= LEVEL_BOUNDED;
    const uint32_t count = n_sums(f);
    struct work_budget budget = work_budget_exact();

    spread_end(f);
    f->sums->n = 0; /* The list is refilled in place. */
    for (uint32_t i = 0; i < count; i++) {
        const uint32_t at = bounded && i > 0 && n_sums(f) == 0 ? count - 1 : i;
        const struct usage_sum sum = f->sums->list[at];
        struct inode *dir = fsm_inode_get(f, sum.dir); /* If this is NULL, it was deleted, and nothing is left to add above it. */

        f->sums->list[at] = f->sums->list[i];
        for (uint32_t written = 0; dir; dir = dir_above(f, dir, ANCESTRY_COUNTED)) {
            if (bounded && !dir->dirty) {
                if (sum_index(f, dir->ino) < n_sums(f) || (written >= LEVELS_MIN && !work_left(&budget) && n_sums(f) < USAGE_SUMS_STORED))
                    break;
                work_spend(&budget, WORK_ROWS, ROWS_PER_LEVEL);
                written++;
            }
            below_add(&dir->below, &sum.n);
            inode_dirty(f, dir);
        }
        if (dir)
            sum_add(f, dir->ino, &sum.n);
    }
}

/* The row of @dir is being written anyway, so this adds its pending change, and passes that on to its parent. */
static void sum_up(struct fsm *f, struct inode *dir)
{
    for (uint32_t i = 0; i < n_sums(f); i++) {
        struct fsm_below n = f->sums->list[i].n;

        if (f->sums->list[i].dir != dir->ino)
            continue;
        spread_end(f);
        f->sums->list[i] = f->sums->list[--f->sums->n];
        below_add(&dir->below, &n);
        if (dir->home)
            sum_add(f, dir->home, &n);
        return;
    }
}

void usage_sized(struct fsm *f, struct inode *in)
{
    if (!S_ISREG(in->mode))
        return;
    if (!in->gone && in->home && in->size != in->counted) {
        sum_add(f, in->home, &(struct fsm_below){.bytes = in->size - in->counted});
        in->counted = in->size;
    }
    if (f->quota->n)
        quota_charge(f, in);
}

void usage_finish(struct fsm *f)
{
    for (struct inode *in = f->dirty; in; in = in->next_dirty)
        usage_sized(f, in);
    for (struct inode *in = f->dirty; in && n_sums(f); in = in->next_dirty) {
        if (S_ISDIR(in->mode) && !in->gone)
            sum_up(f, in);
    }
    if (f->quota->moves)
        quota_moved(f);
    if (f->quota->credits_ended)
        credits_sum(f);
    if (n_sums(f) > USAGE_SUMS_MAX)
        sums_tell(f);
    ASSERT(!f->quota->moves && !f->quota->credits_ended); /* The next entry relies on the sums of the quotas. */
    if (f->has_pending)
        pending_end(f);
}

/* ---- hard-linked files ---- */

struct place {
    uint32_t names;
    uint64_t before, next; /* directories; 0: none */
};

static struct place place_get(struct fsm *f, const struct inode *in, uint64_t dir)
{
    struct kv_value v = {0};
    struct place p = {0};
    struct rowget g;

    if (row_get(f, key_u64x2(TAB_NAMES, in->ino, dir), &v) < 0)
        return p;
    g = rowget_of(value_slice(&v));
    (void)get_u8(&g);
    p.names = get_u32(&g);
    p.before = get_u64(&g);
    p.next = get_u64(&g);
    kv_value_free(&v);
    if (g.bad)
        io_fail(f, -TC_E_DAMAGED);
    return p;
}

static void place_put(struct fsm *f, const struct inode *in, uint64_t dir, const struct place *p)
{
    uint8_t row[1 + 4 + 16];
    struct rowbuf b = {row, row + sizeof(row), false};

    put_u8(&b, FSM_FORMAT_VERSION);
    put_u32(&b, p->names);
    put_u64(&b, p->before);
    put_u64(&b, p->next);
    row_put(f, key_u64x2(TAB_NAMES, in->ino, dir), row, sizeof(row));
}

/* Updates the neighbours of a list element that is inserted or removed: @before then points to @a, and @next back to @b. */
static void place_join(struct fsm *f, const struct inode *in, uint64_t before, uint64_t next, uint64_t a, uint64_t b)
{
    struct place p;

    if (before) {
        p = place_get(f, in, before);
        p.next = a;
        place_put(f, in, before, &p);
    }
    if (next) {
        p = place_get(f, in, next);
        p.before = b;
        place_put(f, in, next, &p);
    }
}

/* Moves the place @dir to the front of the list that begins with @first. */
static void place_lead(struct fsm *f, const struct inode *in, uint64_t dir, uint64_t first)
{
    struct place p = place_get(f, in, dir);

    place_join(f, in, p.before, p.next, p.next, p.before);
    place_put(f, in, dir, &(struct place){.names = p.names, .next = first});
    place_join(f, in, 0, first, 0, dir);
}

void usage_home_move(struct fsm *f, struct inode *in, uint64_t dir)
{
    place_lead(f, in, dir, in->home);
    home_leave(f, in);
    home_enter(f, in, dir);
}

/*
 * Chooses the home that follows @old, and moves it to the front of the list. It must not be below a quota that did not count the file
 * (quota_link()). For the same reason no link is below more quotas than @old, which ends the search early. It has to reach
 * such a link, or the file would leave a quota in which it still has one, so quota_link_count() limits the others.
 */
static uint64_t place_next(struct fsm *f, const struct inode *in, uint64_t first, uint64_t old)
{
    const unsigned most = fsm_level(f) >= LEVEL_BOUNDED && f->quota->n ? quota_depth(f, old) : UINT_MAX;
    uint32_t left = fsm_level(f) >= LEVEL_POSIX ? QUOTA_LINKS_MAX : UINT32_MAX;
    uint64_t best = first;
    unsigned depth = 0;

    for (uint64_t dir = f->quota->n ? first : 0; dir && depth < most && left-- > 0; dir = place_get(f, in, dir).next) {
        unsigned d = quota_depth(f, dir);

        best = d > depth ? dir : best;
        depth = MAX(depth, d);
    }
    if (best != first)
        place_lead(f, in, best, first);
    return best;
}

static void name_more(struct fsm *f, struct inode *in, uint64_t dir)
{
    struct place p;

    ASSERT(in->home);
    if (!f->has_pending)
        pending_begin(f); /* a row may change twice */
    if (!in->listed)
        place_put(f, in, in->home, &(struct place){.names = 1});
    in->listed = true;
    p = place_get(f, in, dir);
    if (!p.names) {
        p.before = in->home;
        p.next = place_get(f, in, in->home).next;
        place_join(f, in, p.before, p.next, dir, dir);
    }
    p.names++;
    place_put(f, in, dir, &p);
    inode_dirty(f, in);
}

static void name_less(struct fsm *f, struct inode *in, uint64_t dir)
{
    struct place p;

    if (!f->has_pending)
        pending_begin(f);
    p = place_get(f, in, dir);
    if (!p.names)
        return; /* This is no reason to stop the metadata cluster. */
    if (--p.names) {
        place_put(f, in, dir, &p);
    } else {
        place_join(f, in, p.before, p.next, p.next, p.before);
        row_del(f, key_u64x2(TAB_NAMES, in->ino, dir));
        if (dir == in->home) {
            home_leave(f, in);
            home_enter(f, in, place_next(f, in, p.next, dir));
        }
    }
    p = place_get(f, in, in->home);
    if (p.names == 1 && !p.next) {
        row_del(f, key_u64x2(TAB_NAMES, in->ino, in->home));
        in->listed = false;
    }
    inode_dirty(f, in);
}

/* ---- directory entries ---- */

static bool is_counted(const struct fsm *f, uint64_t dir, uint64_t cookie)
{
    return dir < f->count_dir || (dir == f->count_dir && cookie <= f->count_cookie);
}

/* The charges below a directory move with it, whether or not the usage scan has reached it. */
static void dir_moves(struct fsm *f, const struct inode *in)
{
    f->quota->moves = f->quota->moves || (f->quota->n && S_ISDIR(in->mode) && (in->size || quota_has_charges(f, in->ino)));
}

void usage_name_put(struct fsm *f, const struct inode *dir, uint64_t cookie, struct inode *in)
{
    dir_moves(f, in);
    if (!is_counted(f, dir->ino, cookie))
        return;
    if (S_ISDIR(in->mode))
        in->cookie = cookie;
    if (in->home)
        name_more(f, in, dir->ino);
    else
        home_enter(f, in, dir->ino);
}

static void name_gone(struct fsm *f, const struct inode *dir, uint64_t cookie, struct inode *in)
{
    dir_moves(f, in);
    if (!is_counted(f, dir->ino, cookie) || !in->home)
        return;
    if (in->listed)
        name_less(f, in, dir->ino);
    else
        home_leave(f, in);
}

void usage_name_gone(struct fsm *f, const struct inode *dir, uint64_t cookie, struct inode *in)
{
    uint64_t home = in->home;

    name_gone(f, dir, cookie, in);
    if (in->home != home)
        quota_unlinked(f, in, dir);
}

void usage_name_moved(struct fsm *f, struct inode *in, const struct inode *from, uint64_t from_cookie, const struct inode *to,
                      uint64_t to_cookie)
{
    bool listed = in->listed;

    if (from == to && is_counted(f, from->ino, from_cookie) && is_counted(f, to->ino, to_cookie)) {
        in->cookie = S_ISDIR(in->mode) ? to_cookie : 0;
        inode_dirty(f, in);
        return;
    }
    if (listed) /* Add the new link first, so that it can take over from the old one. */
        usage_name_put(f, to, to_cookie, in);
    name_gone(f, from, from_cookie, in);
    if (!listed)
        usage_name_put(f, to, to_cookie, in);
}

/* ---- the initial scan ---- */

void usage_level(struct fsm *f, uint32_t level)
{
    if (fsm_level(f) < LEVEL_USAGE && level >= LEVEL_USAGE)
        f->count_dir = f->n_inodes == 1 ? UINT64_MAX : 0;
    f->quota->moves = f->quota->n > 0; /* from LEVEL_RETENTION, reservations in the trash count for no quota above */
}

int op_usage(struct fsm *f, const struct cmd_usage *cmd)
{
    struct row_bounds bounds;
    struct kv_iter *it;
    uint32_t n = 0;

    if (fsm_level(f) < LEVEL_USAGE || f->count_dir == UINT64_MAX)
        return 0;
    for (uint32_t i = 0; i < MIN(cmd->names, USAGE_NAMES_MAX); i += 32)
        inode_cache_trim(f);
    it = row_iter(f, &bounds, key_u64x2(TAB_DENTRY, f->count_dir, f->count_cookie + 1), key_table(TAB_DENTRY + 1));
    for (; kv_iter_valid(it) && n < MIN(cmd->names, USAGE_NAMES_MAX); kv_iter_next(it), n++) {
        struct inode *dir = fsm_inode_get(f, key_get_u64(kv_iter_key(it), 1)), *in;
        struct wire_str name;
        uint32_t mode;
        uint64_t ino;

        f->count_dir = key_get_u64(kv_iter_key(it), 1);
        f->count_cookie = key_get_u64(kv_iter_key(it), 9);
        if (!dir || !dslot_decode(kv_iter_value(it), &ino, &mode, &name))
            continue;
        in = fsm_inode_get(f, ino);
        if (!in)
            continue;
        if (!in->parent && in->nlink == 1)
            in->parent = dir->ino; /* It was created below LEVEL_STREAM. */
        usage_name_put(f, dir, f->count_cookie, in);
    }
    if (!kv_iter_valid(it))
        f->count_dir = UINT64_MAX;
    row_iter_end(f, it);
    return 0;
}

/* ---- the meta row ---- */

void usage_encode(const struct fsm *f, struct rowbuf *b)
{
    ASSERT(n_sums(f) <= USAGE_SUMS_STORED);
    for (uint32_t i = 0; i < n_sums(f); i++) {
        put_u64(b, f->sums->list[i].dir);
        put_u64(b, f->sums->list[i].n.bytes);
        put_u64(b, f->sums->list[i].n.files);
        put_u64(b, f->sums->list[i].n.dirs);
    }
    put_u8(b, (uint8_t)n_sums(f));
}

/* The number of sums is the last byte, so that what comes before them may grow. */
bool usage_decode(struct fsm *f, struct rowget *row)
{
    struct rowget g = *row;
    uint32_t n;

    if (g.bad || g.p == g.end)
        return false;
    n = *--g.end;
    if ((size_t)(g.end - g.p) < (size_t)n * USAGE_SUM_BYTES)
        return false;
    g.p = row->end = g.end - (size_t)n * USAGE_SUM_BYTES;
    while (n--) {
        uint64_t dir = get_u64(&g);
        struct fsm_below b = {0};

        b.bytes = get_u64(&g);
        b.files = get_u64(&g);
        b.dirs = get_u64(&g);
        sum_add(f, dir, &b);
    }
    return true;
}

void usage_take(struct fsm *f, struct fsm *old)
{
    free(f->sums);
    f->sums = old->sums;
    old->sums = NULL;
    f->count_dir = old->count_dir;
    f->count_cookie = old->count_cookie;
}

/* ---- queries ---- */

bool fsm_counting(const struct fsm *f)
{
    return f->count_dir != UINT64_MAX;
}

struct fsm_below usage_below(struct fsm *f, uint64_t ino)
{
    const struct inode *in = fsm_inode_get(f, ino);
    const struct quota *q = quota_at(f, ino);
    struct fsm_below sum = {0};

    if (!in)
        return sum;
    if (q) {
        sum = quota_pending(f, q);
        below_add(&sum, &in->below);
        return sum;
    }
    sum = in->below;
    for (uint32_t i = 0; i < n_sums(f); i++) {
        if (ancestors_include(f, fsm_inode_get(f, f->sums->list[i].dir), ANCESTRY_COUNTED, ino))
            below_add(&sum, &f->sums->list[i].n);
    }
    return sum;
}

int fsm_below(struct fsm *f, uint64_t ino, struct fsm_below *ret)
{
    const struct inode *in;

    inode_cache_trim(f);
    in = fsm_inode_get(f, ino);
    if (!in || in->nlink == 0)
        return -TC_E_NOENT;
    if (!S_ISDIR(in->mode))
        return -TC_E_NOTDIR;
    *ret = usage_below(f, ino);
    return 0;
}
