/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stores and enforces directory quotas in the state machine (PROTOCOL 15.2 to 15.5, and quota.h for the terms). Every operation that adds
 * files or bytes to a tree is checked here first. The usage below a quota, plus what the holders of write leases may still write there, is
 * never allowed to grow beyond its limits.
 *
 * fsm_usage.c supplies the sizes of the files that have a name. fsm_quota_charge.c adds what writers have reserved, and deleted files that
 * are still open. Without quotas the checks return at once.
 *
 * A quota has hard and soft limits on bytes and files, and a soft limit is enforced once it has been exceeded for a grace period. This file
 * also decides the *reach* of each write lease, with or without a quota, which is the size up to which its holder may extend the file. It
 * refuses hard links that would bypass a quota, and answers the leader's queries about quotas and about the path of a directory.
 */
#include "meta/fsm/standing.h"
#include "meta/quota/quota_int.h"
#include "meta/versions/versions.h"

#include "namespace/quota_rule.h"

#define SLICE_MIN (UINT64_C(64) << 10)
#define SLICE_MAX (UINT64_C(64) << 20)
#define SLICE_PART 1024 /* A new lease reserves at most this fraction of the rest, because thousands may write at once. */
#define RAISE_PART 8    /* for a writer that has used up its reach */

/* ---- finding quotas ---- */

struct quota *quota_at(const struct fsm *f, uint64_t dir)
{
    uint32_t at = LOWER_BOUND(i, f->quota->n, f->quota->list[i].dir < dir);

    return at < f->quota->n && f->quota->list[at].dir == dir ? &f->quota->list[at] : NULL;
}

/* From LEVEL_RETENTION, a trashed tree has left the quotas above it. So has a deleted directory, whose parent may be reclaimed first. */
static enum ancestry quota_ancestry(const struct fsm *f)
{
    return fsm_level(f) >= LEVEL_RETENTION ? ANCESTRY_LINKED : ANCESTRY_TREES;
}

/* A request may name a file in place of a directory. No quota is above that. */
static const struct inode *above(struct fsm *f, const struct inode *dir)
{
    return S_ISDIR(dir->mode) ? dir_above(f, dir, quota_ancestry(f)) : NULL;
}

const struct inode *quota_trash_top(struct fsm *f, uint64_t ino)
{
    const struct inode *top = f->trash_names && fsm_level(f) >= LEVEL_RETENTION ? dir_top(f, fsm_inode_get(f, ino)) : NULL;

    return inode_is(top, STANDING_TRASHED_TREE) ? top : NULL;
}

struct quota *quota_next(struct fsm *f, const struct inode **dir)
{
    struct quota *q = NULL;

    for (; !q && (*dir = dir_skip(f, *dir, 0)); *dir = above(f, *dir))
        q = quota_at(f, (*dir)->ino);
    return q;
}

/* A closed credit may be charged to a directory whose quota has been removed. */
bool quota_has_charges(const struct fsm *f, uint64_t dir)
{
    return f->quota->n_closed || ((f->quota->n_deleted || f->quota->credits) && quota_at(f, dir));
}

uint64_t quota_nearest(struct fsm *f, const struct inode *dir)
{
    const struct quota *q = f->quota->n ? quota_next(f, &dir) : NULL;

    return q ? q->dir : 0;
}

bool quota_above(struct fsm *f, const struct inode *dir)
{
    return quota_nearest(f, dir) != 0;
}

bool quota_is_below(struct fsm *f, uint64_t ino, const struct inode *dir)
{
    return dir && (S_ISDIR(dir->mode) ? ancestors_include(f, dir, quota_ancestry(f), ino) : dir->ino == ino);
}

/* ---- remaining space ---- */

static uint64_t left(uint64_t limit, uint64_t used)
{
    return !limit ? QUOTA_NONE : used < limit ? limit - used : 0;
}

/* The grace period of a soft limit ends by the expiry horizon. */
static uint64_t limit_in_force(const struct fsm *f, uint64_t hard, uint64_t soft, uint64_t over_since)
{
    return quota_limit_at(expiry_of_stamp(&f->expiry, over_since, f->clock), hard, soft, over_since);
}

static uint64_t files_left(const struct fsm *f, const struct quota *q, uint64_t used)
{
    return left(limit_in_force(f, q->limits.files, q->limits.soft_files, q->limits.files_since), used + q->credits * CREDIT_FILES);
}

/* Returns the space that is left below @dir, ignoring the quotas that are also above @except. No quota applies during the usage scan. */
static struct quota_room room_in(struct fsm *f, const struct inode *dir, const struct inode *except, uint64_t need)
{
    struct quota_room r = {QUOTA_NONE, QUOTA_NONE, QUOTA_NONE, 0};
    const struct quota *q;

    while (!fsm_counting(f) && (q = quota_next(f, &dir))) {
        const struct quota_limits *l = &q->limits;
        uint64_t limit = limit_in_force(f, l->bytes, l->soft_bytes, l->bytes_since), bytes;
        struct fsm_below n;

        if (except && quota_is_below(f, q->dir, except))
            break; /* The same is true of all quotas further up. */
        n = usage_below(f, q->dir);
        bytes = left(limit, n.bytes + q->deleted + q->reserved + q->credit_bytes);
        if (bytes < need)
            r.short_dir = q->dir;
        r.bytes = MIN(r.bytes, bytes);
        r.unused = MIN(r.unused, left(limit, n.bytes + q->deleted));
        r.files = MIN(r.files, files_left(f, q, n.files + n.dirs));
    }
    return r;
}

struct quota_room quota_room_in(struct fsm *f, const struct inode *dir)
{
    return room_in(f, dir, NULL, 0);
}

/*
 * The error for @need files that do not fit below @dir; @except as in room_in(). A credit hides the files that it reserves, and as many
 * deletions that have not been applied yet. If that could make the difference, the leader recalls the credits and the client retries.
 */
static int files_refusal(struct fsm *f, const struct inode *dir, const struct inode *except, uint64_t need)
{
    uint64_t outermost = 0;
    const struct quota *q;

    while ((q = quota_next(f, &dir)) && !(except && quota_is_below(f, q->dir, except))) {
        struct fsm_below n = usage_below(f, q->dir);
        uint64_t room = files_left(f, q, n.files + n.dirs);

        if (need <= room)
            continue;
        if (need - room > 2 * CREDIT_FILES * q->credits)
            return -TC_E_DQUOT;
        outermost = q->dir;
    }
    if (f->res) /* Otherwise the leader is only looking ahead. */
        effect_add(f, FSM_CREDITS_WANTED, outermost, 0);
    return -TC_E_LEASE_CONFLICT;
}

/* Returns the extra reach for a file of @size. Near the limit that is 0, and a writer has to ask for what it needs. */
static uint64_t slice(uint64_t size, uint64_t room)
{
    return MIN(MIN(MAX(size, SLICE_MIN), SLICE_MAX), room / SLICE_PART) & ~(uint64_t)(BLOCK_SIZE - 1);
}

/* A writer that has used up its reach is likely to continue. It gets a larger share, so that few of its writes wait for a commit. */
static uint64_t raise_slice(const struct fsm *f, uint64_t size, uint64_t room)
{
    if (fsm_level(f) < LEVEL_RETENTION)
        return slice(size, room);
    return MAX(MIN(MIN(size, SLICE_MAX), room / RAISE_PART), MIN(SLICE_MIN, room / 2));
}

/* The room for the file @in to grow from @from to @to bytes. */
static struct quota_room room_of(struct fsm *f, const struct inode *in, uint64_t from, uint64_t to)
{
    uint64_t need = to > from ? to - from : 0;
    const struct inode *home = f->quota->n && in->home ? fsm_inode_get(f, in->home) : NULL, *dir = charge_dir(f, in);
    struct quota_room r = room_in(f, dir, NULL, need), inner;

    if (!home || home == dir)
        return r;
    inner = room_in(f, home, NULL, need); /* a tree in the trash keeps its own quotas */
    return inner.unused < r.unused ? inner : r;
}

/* ---- files ---- */

uint64_t quota_reach(struct fsm *f, const struct inode *in, uint64_t from, uint64_t want)
{
    struct quota_room r = {.bytes = QUOTA_NONE};

    charge_reopened(f, in);
    if (!entry_is_batch(f)) /* The client may already have written to a file that it created asynchronously. */
        r = room_of(f, in, 0, 0);
    return r.bytes == QUOTA_NONE ? MAX(from, want) : from + slice(from, r.bytes);
}

void quota_offer(struct fsm *f, struct inode *in, uint64_t want)
{
    if (!f->quota->n || fsm_level(f) < LEVEL_RETENTION)
        return;
    usage_sized(f, in);
    if (!room_of(f, in, MAX(in->size, in->lease.reach), want).short_dir)
        (void)quota_want(f, in, want);
}

bool quota_want(struct fsm *f, struct inode *in, uint64_t want)
{
    uint64_t from = MAX(in->size, in->lease.reach);
    struct fsm_effect *e;
    struct quota_room r;

    if (want <= from || want > FSM_SIZE_MAX)
        return true;
    charge_reopened(f, in);
    if (f->quota->n)
        usage_sized(f, in);
    r = room_of(f, in, from, want);
    if (r.bytes == QUOTA_NONE) {
        in->lease.reach = MIN(MAX(FSM_REACH_MIN, 2 * want), FSM_SIZE_MAX);
        return true;
    }
    if (!r.short_dir) {
        in->lease.reach = MIN(want + raise_slice(f, want, r.bytes - (want - from)), FSM_SIZE_MAX);
        return true;
    }
    e = effect_add(f, FSM_QUOTA_FULL, in->ino, 0);
    e->epoch = r.short_dir;
    e->keep = want - in->size <= r.unused;
    return e->keep || fsm_level(f) >= LEVEL_RETENTION; /* only the leader knows whether a refusal is final (15.3) */
}

int quota_size(struct fsm *f, const struct inode *in, uint64_t session, uint64_t size)
{
    uint64_t from = lease_own(f, in, session) ? MAX(in->size, in->lease.reach) : in->size;

    return room_of(f, in, from, size).short_dir ? -TC_E_DQUOT : 0;
}

/* ---- names ---- */

int quota_make(struct fsm *f, const struct inode *dir)
{
    return f->quota->n && room_in(f, dir, NULL, 0).files == 0 ? files_refusal(f, dir, NULL, 1) : 0;
}

/*
 * A file is counted in one directory (PROTOCOL 15.1). None of its other links may be below a quota that does not count it. Deleting a link
 * then never moves the file into a new quota (quota_depth()).
 */
int quota_link(struct fsm *f, const struct inode *in, const struct inode *dir)
{
    const struct inode *home = f->quota->n && in->home ? fsm_inode_get(f, in->home) : NULL;
    const struct quota *q = home ? quota_next(f, &dir) : NULL;

    return q && !quota_is_below(f, q->dir, home) ? -TC_E_XDEV : 0;
}

unsigned quota_depth(struct fsm *f, uint64_t dir)
{
    const struct inode *in = fsm_inode_get(f, dir);
    unsigned n = 0;

    while (quota_next(f, &in))
        n++;
    return n;
}

int quota_link_count(struct fsm *f, const struct inode *in, uint64_t from, const struct inode *to, uint32_t links)
{
    if (links <= QUOTA_LINKS_MAX || S_ISDIR(in->mode) || !f->quota->n || fsm_level(f) < LEVEL_POSIX)
        return 0;
    return quota_depth(f, to->ino) < quota_depth(f, from) ? -TC_E_MLINK : 0;
}

/* Returns the usage that moves with a name of @in. A file under a write lease may already be as large as its reach. */
static struct fsm_below weight(struct fsm *f, const struct inode *in)
{
    struct fsm_below n = {.files = 1};

    if (S_ISDIR(in->mode)) {
        n = usage_below(f, in->ino);
        n.dirs++;
        n.bytes += charges_below(f, in->ino);
    } else if (S_ISREG(in->mode)) {
        n.bytes = MAX(in->size, in->has_lease ? in->lease.reach : 0);
    }
    return n;
}

static struct fsm_below weight_in(struct fsm *f, const struct inode *in, const struct inode *dir)
{
    return S_ISDIR(in->mode) || (!in->listed && in->home == dir->ino) ? weight(f, in) : (struct fsm_below){0};
}

struct verdict {
    int status;
    uint64_t short_dir; /* as in struct quota_room */
};

/* May @in enter the quotas of @to that are not above @from, while @out leaves them? */
static struct verdict admit(struct fsm *f, struct fsm_below in, struct fsm_below out, const struct inode *to, const struct inode *from)
{
    struct quota_room r = room_in(f, to, from, in.bytes > out.bytes ? in.bytes - out.bytes : 0);
    uint64_t files = in.files + in.dirs, gone = out.files + out.dirs;

    if (files > gone && files - gone > r.files)
        return (struct verdict){.status = files_refusal(f, to, from, files - gone), .short_dir = f->quota->credits ? r.short_dir : 0};
    return (struct verdict){.status = r.short_dir ? -TC_E_DQUOT : 0, .short_dir = r.short_dir};
}

int quota_admit(struct fsm *f, const struct inode *dir, struct fsm_below comes, struct fsm_below goes, const struct inode *from)
{
    return f->quota->n ? admit(f, comes, goes, dir, from).status : 0;
}

static struct verdict admit_move(struct fsm *f, const struct inode *in, const struct inode *from, const struct inode *old,
                                 const struct inode *to, bool exchange)
{
    struct fsm_below comes, goes = {0};
    struct verdict v = {0};

    if (!f->quota->n || from == to || (!quota_above(f, to) && !(exchange && quota_above(f, from))))
        return v;
    if ((in->listed && quota_link(f, in, to) < 0) || (exchange && old->listed && quota_link(f, old, from) < 0))
        return (struct verdict){.status = -TC_E_XDEV};
    comes = weight_in(f, in, from);
    if (old && !is_version(f, old, NULL))
        goes = weight_in(f, old, to);
    if (old && !exchange && (S_ISDIR(old->mode) || charge_outlives_name(f, old)))
        goes.bytes = 0; /* deleted files that are open continue to count */
    v = admit(f, comes, goes, to, from);
    return v.status == 0 && exchange ? admit(f, goes, comes, from, to) : v;
}

int quota_move(struct fsm *f, const struct inode *in, const struct inode *from, const struct inode *old, const struct inode *to,
               bool exchange)
{
    return admit_move(f, in, from, old, to, exchange).status;
}

/* @in has no name, and would bring @bytes. Quotas that count it already, as a deleted file, need no room for them. */
static struct verdict admit_back(struct fsm *f, const struct inode *in, uint64_t bytes, const struct inode *to)
{
    struct fsm_below names = weight(f, in), none = {0};
    struct verdict v;

    names.bytes = 0;
    v = admit(f, names, none, to, NULL);
    if (v.status < 0)
        return v;
    if (S_ISDIR(in->mode))
        return admit(f, (struct fsm_below){.bytes = bytes}, (struct fsm_below){.bytes = charges_counted(f, in->ino, to)}, to, NULL);
    return admit(f, (struct fsm_below){.bytes = bytes}, none, to, fsm_quota_is_deleted(f, in->ino) ? charge_dir(f, in) : NULL);
}

int quota_replace(struct fsm *f, const struct inode *in, const struct inode *old, const struct inode *to, uint64_t *ret_short_dir)
{
    struct fsm_below goes = is_version(f, old, NULL) ? (struct fsm_below){0} : weight_in(f, old, to);
    struct verdict v = {0};

    if (charge_outlives_name(f, old))
        goes.bytes = 0;
    if (f->quota->n)
        v = admit(f, weight(f, in), goes, to, NULL);
    if (ret_short_dir)
        *ret_short_dir = v.short_dir;
    return v.status;
}

/* Would a name in @dir be below all the quotas of the file's home, and more? @dir and @to are as for quota_restored(). */
static bool becomes_home(struct fsm *f, const struct inode *in, const struct inode *dir, const struct inode *to)
{
    const struct inode *home;
    uint64_t old, new;

    if (!f->quota->n || !in->home || in->home == dir->ino || fsm_level(f) < LEVEL_SAFEGUARDS || fsm_counting(f))
        return false;
    home = fsm_inode_get(f, in->home);
    old = quota_nearest(f, home);
    if (!old && dir != to && quota_trash_top(f, in->home) == quota_trash_top(f, dir->ino))
        old = quota_nearest(f, to);
    new = quota_nearest(f, dir);
    new = new ? new : quota_nearest(f, to);
    return new != old && (!old || quota_is_below(f, old, dir) || quota_is_below(f, old, to));
}

void quota_restored(struct fsm *f, struct inode *in, const struct inode *dir, const struct inode *to)
{
    if (becomes_home(f, in, dir, to))
        usage_home_move(f, in, dir->ino);
}

/* The file @in, which has a name, gets another one back in @to. */
static struct verdict admit_link_back(struct fsm *f, const struct inode *in, const struct inode *to)
{
    if (becomes_home(f, in, to, to))
        return admit(f, weight(f, in), (struct fsm_below){0}, to, fsm_inode_get(f, in->home));
    return (struct verdict){.status = quota_link(f, in, to)};
}

int quota_back(struct fsm *f, const struct inode *in, const struct inode *to)
{
    uint64_t bytes = S_ISREG(in->mode) ? in->size : 0;

    if (!f->quota->n)
        return 0;
    if (in->home)
        return admit_link_back(f, in, to).status;
    if (fsm_level(f) >= LEVEL_RETENTION)
        bytes = weight(f, in).bytes;
    else if (S_ISDIR(in->mode))
        bytes = usage_below(f, in->ino).bytes;
    return admit_back(f, in, bytes, to).status;
}

void quota_enters(struct fsm *f, const struct inode *in, const struct inode *to)
{
    if (f->quota->n && S_ISDIR(in->mode) && quota_above(f, to))
        effect_add(f, FSM_QUOTA_ENTERED, in->ino, 0);
    if (fsm_has_credit(f, in->ino) && !entry_is_batch(f)) /* A batch renames directories only within their parent. */
        f->quota->moves = true;
}

void quota_batch_closed(struct fsm *f, uint64_t ino)
{
    f->quota->closed_file = fsm_level(f) >= LEVEL_SCALE ? ino : 0;
}

/* ---- rows ---- */

#define LIMIT_WORDS(l) {&(l)->bytes, &(l)->soft_bytes, &(l)->files, &(l)->soft_files, &(l)->bytes_since, &(l)->files_since}

static struct quota *quota_insert(struct fsm *f, uint64_t dir)
{
    uint32_t at = LOWER_BOUND(i, f->quota->n, f->quota->list[i].dir < dir);

    ASSERT(!quota_at(f, dir));
    f->quota->list = tc_realloc(f->quota->list, (f->quota->n + 1) * sizeof(*f->quota->list));
    memmove(&f->quota->list[at + 1], &f->quota->list[at], (f->quota->n - at) * sizeof(*f->quota->list));
    f->quota->n++;
    f->quota->list[at] = (struct quota){.dir = dir};
    dir_skips_end(f, NULL);
    return &f->quota->list[at];
}

const struct quota_limits *quota_limits_of(const struct fsm *f, uint64_t dir)
{
    const struct quota *q = quota_at(f, dir);

    return q ? &q->limits : NULL;
}

static void quota_unload(struct fsm *f)
{
    charges_unload(f);
    free(f->quota->list);
    f->quota->list = NULL;
    f->quota->n = 0;
}

void quota_open(struct fsm *f)
{
    f->quota = tc_calloc(1, sizeof(*f->quota));
}

void quota_close(struct fsm *f)
{
    quota_unload(f);
    credits_unload(f);
    free(f->quota);
    free(f->sums);
}

void quota_drop(struct fsm *f, uint64_t dir)
{
    struct quota *q = quota_at(f, dir);

    if (!q)
        return;
    preimage_save_settings(f, dir);
    charges_pass_up(f, dir);
    credits_close_below(f, dir);
    f->quota->moves = f->quota->moves || f->quota->credits;
    row_del(f, key_u64(TAB_QUOTA, dir));
    ASSERT(q == quota_at(f, dir)); /* Nothing above has moved the list. */
    f->quota->n--;
    memmove(q, q + 1, (size_t)(f->quota->list + f->quota->n - q) * sizeof(*q));
    if (!f->quota->n)
        quota_unload(f);
}

void quota_lost(struct fsm *f, const struct inode *dir)
{
    quota_drop(f, dir->ino);
    f->quota->moves = f->quota->n > 0;
}

static void quota_save(struct fsm *f, struct quota *q)
{
    uint64_t *const words[] = LIMIT_WORDS(&q->limits);
    uint8_t row[1 + sizeof(words)];
    struct rowbuf b = {row, row + sizeof(row), false};

    put_u8(&b, FSM_FORMAT_VERSION);
    for (size_t i = 0; i < ARRAY_SIZE(words); i++)
        put_u64(&b, *words[i]);
    row_put(f, key_u64(TAB_QUOTA, q->dir), row, sizeof(row));
}

int quota_load(struct fsm *f)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_u64(TAB_QUOTA, 1), key_table(TAB_QUOTA + 1));
    int r = 0;

    quota_unload(f);
    for (; kv_iter_valid(it) && r == 0; kv_iter_next(it)) {
        struct quota_limits limits = {0};
        uint64_t *const words[] = LIMIT_WORDS(&limits);
        struct rowget g = rowget_of(kv_iter_value(it));

        (void)get_u8(&g);
        for (size_t i = 0; i < ARRAY_SIZE(words); i++)
            *words[i] = get_u64(&g);
        if (g.bad || kv_iter_key(it).len != bounds.from.n)
            r = -TC_E_DAMAGED;
        else
            quota_insert(f, key_get_u64(kv_iter_key(it), 1))->limits = limits;
    }
    row_iter_end(f, it);
    if (r == 0)
        r = charges_load(f);
    if (r == 0)
        r = credits_load(f);
    if (r == 0 && f->quota->n)
        busy_each(f, quota_charge);
    return r;
}

/* ---- setting limits ---- */

static uint64_t since(uint64_t was, uint64_t soft, uint64_t used, uint64_t now)
{
    return !soft || used <= soft ? 0 : was ? was : now;
}

static void quota_look(struct fsm *f, struct quota *q)
{
    struct fsm_below n = usage_below(f, q->dir);

    q->limits.bytes_since = since(q->limits.bytes_since, q->limits.soft_bytes, n.bytes + q->deleted, f->clock);
    q->limits.files_since = since(q->limits.files_since, q->limits.soft_files, n.files + n.dirs, f->clock);
    quota_save(f, q);
}

void quota_limits_set(struct quota_limits *l, const struct quota_req *req)
{
    l->bytes = req->mask & QUOTA_BYTES ? req->bytes : l->bytes;
    l->soft_bytes = req->mask & QUOTA_SOFT_BYTES ? req->soft_bytes : l->soft_bytes;
    l->files = req->mask & QUOTA_FILES ? req->files : l->files;
    l->soft_files = req->mask & QUOTA_SOFT_FILES ? req->soft_files : l->soft_files;
}

int op_quota(struct fsm *f, const struct quota_req *req)
{
    const struct inode *dir = fsm_inode_get(f, req->dir);
    struct quota *q = quota_at(f, req->dir);
    bool first = f->quota->n == 0;

    if (!dir || dir->nlink == 0)
        return -TC_E_NOENT;
    if (!S_ISDIR(dir->mode))
        return -TC_E_NOTDIR;
    if (!q && (req->remove || !req->mask))
        return req->remove ? -TC_E_NODATA : 0;
    if (req->remove) {
        quota_drop(f, req->dir);
        return 0;
    }
    if (!q && f->quota->n >= QUOTAS_MAX)
        return -TC_E_LIMIT;
    if (req->mask)
        preimage_save_settings(f, req->dir);
    q = q ? q : quota_insert(f, req->dir);
    quota_limits_set(&q->limits, req);
    quota_look(f, q);
    if (req->mask)
        credits_close_below(f, req->dir);
    if (first)
        busy_each(f, quota_charge);
    quota_moved(f);
    return 0;
}

/* ---- queries for the leader ---- */

static void tell(struct fsm *f, const struct quota *q, struct fsm_quota *ret)
{
    const struct quota_limits *l = &q->limits;

    *ret = (struct fsm_quota){.dir = q->dir, .limits = *l, .used = usage_below(f, q->dir), .reserved = q->reserved + q->credit_bytes,
                              .deleted = q->deleted,
                              .bytes_now = limit_in_force(f, l->bytes, l->soft_bytes, l->bytes_since),
                              .files_now = limit_in_force(f, l->files, l->soft_files, l->files_since)};
}

bool fsm_has_quotas(const struct fsm *f)
{
    return f->quota->n > 0;
}

bool fsm_quota_next(struct fsm *f, uint64_t after, struct fsm_quota *ret)
{
    uint32_t at = LOWER_BOUND(i, f->quota->n, f->quota->list[i].dir <= after);

    inode_cache_trim(f);
    if (at < f->quota->n)
        tell(f, &f->quota->list[at], ret);
    return at < f->quota->n;
}

void fsm_quotas_above(struct fsm *f, uint64_t ino, bool (*fn)(void *arg, const struct fsm_quota *q, uint32_t up), void *arg)
{
    uint32_t up = 0;

    inode_cache_trim(f);
    for (const struct inode *dir = f->quota->n ? fsm_inode_get(f, ino) : NULL; dir; dir = above(f, dir), up++) {
        const struct quota *q = quota_at(f, dir->ino);
        struct fsm_quota told;

        if (!q)
            continue;
        tell(f, q, &told);
        if (!fn(arg, &told, up))
            return;
    }
}

bool fsm_quota_of(struct fsm *f, uint64_t ino, struct fsm_quota *ret)
{
    const struct inode *dir;
    const struct quota *q;

    inode_cache_trim(f);
    dir = f->quota->n ? fsm_inode_get(f, ino) : NULL;
    if (dir && !S_ISDIR(dir->mode))
        dir = charge_dir(f, dir);
    q = quota_next(f, &dir);
    if (q)
        tell(f, q, ret);
    return q;
}

uint64_t fsm_quota_fits(struct fsm *f, uint64_t ino)
{
    const struct inode *in;
    uint64_t fits = 0;

    inode_cache_trim(f);
    in = fsm_inode_get(f, ino);
    if (in)
        fits = MAX(in->size + MIN(room_of(f, in, 0, 0).unused, FSM_SIZE_MAX), in->lease.reach);
    f->io_error = 0;
    return fits;
}

uint64_t fsm_quota_short_rename(struct fsm *f, const struct rename_req *req, uint64_t moved, uint64_t replaced, bool *ret_dir_enters)
{
    const struct inode *from, *to, *in, *old;
    uint64_t dir = 0;

    inode_cache_trim(f);
    from = fsm_inode_get(f, req->parent);
    to = fsm_inode_get(f, req->new_parent);
    in = fsm_inode_get(f, moved);
    old = replaced ? fsm_inode_get(f, replaced) : NULL;
    *ret_dir_enters = from && in && S_ISDIR(in->mode) && quota_nearest(f, from) != quota_nearest(f, to);
    if (from && to && in)
        dir = admit_move(f, in, from, old, to, old && (req->flags & RENAME_FLAG_EXCHANGE)).short_dir;
    f->io_error = 0;
    return dir;
}

uint64_t fsm_quota_short_restore(struct fsm *f, const struct trash_req *req, uint64_t ino)
{
    const struct inode *in, *from, *to;
    uint64_t dir = 0;

    inode_cache_trim(f);
    in = fsm_inode_get(f, ino);
    from = fsm_inode_get(f, req->dir);
    to = fsm_inode_get(f, req->to);
    if (in && from && quota_above(f, to)) {
        if (req->entry.n && from->nlink)
            dir = admit_move(f, in, from, NULL, to, false).short_dir;
        else
            dir = (in->home ? admit_link_back(f, in, to) : admit_back(f, in, weight(f, in).bytes, to)).short_dir;
    }
    f->io_error = 0;
    return dir;
}

uint64_t fsm_quota_short_clone(struct fsm *f, const struct clone_req *req)
{
    const struct inode *in, *from;
    struct inode room;
    uint64_t dir = 0;

    inode_cache_trim(f);
    in = fsm_inode_get(f, req->ino);
    from = inode_peek(f, req->from, &room);
    if (in && from && req->off < from->size)
        dir = room_of(f, in, in->size, req->off + MIN(req->len, from->size - req->off)).short_dir;
    f->io_error = 0;
    return dir;
}

int fsm_path_of(struct fsm *f, uint64_t ino, char *ret, size_t room)
{
    const struct inode *in = fsm_inode_get(f, ino);
    size_t at = room - 1;

    ret[at] = '\0';
    for (; in && in->ino != INO_ROOT; in = dir_above(f, in, ANCESTRY_FORMER)) {
        struct kv_value v = {0};
        struct wire_str name;
        uint64_t there;
        uint32_t mode;
        bool ok;

        if (!in->cookie || row_get(f, key_u64x2(TAB_DENTRY, in->parent, in->cookie), &v) < 0)
            return -TC_E_NOENT;
        ok = dslot_decode(value_slice(&v), &there, &mode, &name) && there == in->ino && name.n + 1 < at;
        if (ok) {
            at -= name.n + 1;
            memcpy(ret + at + 1, name.p, name.n);
            ret[at] = '/';
        }
        kv_value_free(&v);
        if (!ok)
            return -TC_E_RANGE;
    }
    if (!in)
        return -TC_E_NOENT;
    if (!ret[at])
        ret[--at] = '/';
    memmove(ret, ret + at, room - at);
    return 0;
}
