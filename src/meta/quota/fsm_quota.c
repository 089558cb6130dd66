/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Quotas of directories (PROTOCOL 15.2 to 15.5): what is below one, and what holders of X may still write there, never exceeds it.
 *
 * What is used fsm_usage.c knows. What is reserved is the sum of (reach - size) of all files below that somebody holds in X, alive or
 * dead. It is in no row: f->charges has the files that reserve something, and is made from the X rows when the state is opened.
 *
 * Without quotas nothing here costs anything: f->n_quotas is 0, and every hook looks at that first.
 */
#include "meta/fsm/fsm_int.h"

#define SLICE_MIN (UINT64_C(64) << 10)
#define SLICE_MAX (UINT64_C(64) << 20)
#define SLICE_PART 1024 /* of what is left: thousands may write at once */
#define NONE UINT64_MAX

struct quota {
    uint64_t dir;
    struct quota_limits limits;
    uint64_t reserved; /* in memory alone */
};

struct quota_charge {
    uint64_t ino, home, reserved;
    UT_hash_handle hh;
};

/* ---- which there are ---- */

static struct quota *quota_at(const struct fsm *f, uint64_t dir)
{
    uint32_t low = 0, high = f->n_quotas;

    while (low < high) {
        uint32_t mid = (low + high) / 2;

        if (f->quotas[mid].dir < dir)
            low = mid + 1;
        else
            high = mid;
    }
    return low < f->n_quotas && f->quotas[low].dir == dir ? &f->quotas[low] : NULL;
}

/* A directory without a name is nowhere: what was above it may go before it. What a file has for a parent may lead anywhere. */
static const struct inode *above(struct fsm *f, const struct inode *dir)
{
    return dir->ino == INO_ROOT || dir->nlink == 0 || !S_ISDIR(dir->mode) ? NULL : fsm_inode_get(f, dir->parent);
}

/* The next quota at or above *@dir, which becomes the directory above that; NULL: none. */
static struct quota *quota_next(struct fsm *f, const struct inode **dir)
{
    struct quota *q = NULL;

    for (; *dir && !q; *dir = above(f, *dir))
        q = quota_at(f, (*dir)->ino);
    return q;
}

bool quota_above(struct fsm *f, const struct inode *dir)
{
    return f->n_quotas && quota_next(f, &dir);
}

static bool is_below(struct fsm *f, uint64_t ino, const struct inode *dir)
{
    for (; dir; dir = above(f, dir)) {
        if (dir->ino == ino)
            return true;
    }
    return false;
}

/* ---- what is left ---- */

static uint64_t limit_now(const struct fsm *f, uint64_t hard, uint64_t soft, uint64_t since)
{
    bool binds = soft && since && f->clock >= since + QUOTA_GRACE_NS;

    return binds && (!hard || soft < hard) ? soft : hard;
}

static uint64_t left(uint64_t limit, uint64_t used)
{
    return !limit ? NONE : used < limit ? limit - used : 0;
}

struct quota_room {
    uint64_t bytes, files; /* NONE: no limit */
    uint64_t unused;       /* bytes, if nobody had reserved any */
    uint64_t dir;          /* whose quota leaves fewest bytes */
};

/* Below @dir, by all quotas above it but those that are above @except, too. While the cluster is counted none binds. */
static struct quota_room room_in(struct fsm *f, const struct inode *dir, const struct inode *except)
{
    struct quota_room r = {NONE, NONE, NONE, 0};
    const struct quota *q;

    while (!fsm_counting(f) && (q = quota_next(f, &dir))) {
        const struct quota_limits *l = &q->limits;
        uint64_t limit = limit_now(f, l->bytes, l->soft_bytes, l->bytes_since), bytes;
        struct fsm_below n;

        if (except && is_below(f, q->dir, except))
            break; /* and all further up */
        n = usage_below(f, q->dir);
        bytes = left(limit, n.bytes + q->reserved);
        if (bytes < r.bytes || !r.dir)
            r.dir = q->dir;
        r.bytes = MIN(r.bytes, bytes);
        r.unused = MIN(r.unused, left(limit, n.bytes));
        r.files = MIN(r.files, left(limit_now(f, l->files, l->soft_files, l->files_since), n.files + n.dirs));
    }
    return r;
}

/* What a file of @size gets beyond what its writer has asked for. Near the end that is nothing: whoever needs some asks. */
static uint64_t slice(uint64_t size, uint64_t room)
{
    return MIN(MIN(MAX(size, SLICE_MIN), SLICE_MAX), room / SLICE_PART) & ~(uint64_t)(BLOCK_SIZE - 1);
}

static struct quota_room room_of(struct fsm *f, const struct inode *in)
{
    return room_in(f, f->n_quotas && in->home ? fsm_inode_get(f, in->home) : NULL, NULL);
}

/* ---- files ---- */

uint64_t quota_reach(struct fsm *f, const struct inode *in, uint64_t from, uint64_t want)
{
    struct quota_room r = {.bytes = NONE};

    if (!f->in_stream) /* what was made behind the sender may have written already */
        r = room_of(f, in);
    return r.bytes == NONE ? MAX(from, want) : from + slice(from, r.bytes);
}

bool quota_want(struct fsm *f, struct inode *in, uint64_t want)
{
    uint64_t from = MAX(in->size, in->lease.reach);
    struct quota_room r;

    if (want <= from || want > FSM_SIZE_MAX)
        return true;
    if (f->n_quotas)
        usage_sized(f, in);
    r = room_of(f, in);
    if (r.bytes == NONE) {
        in->lease.reach = MIN(MAX(FSM_REACH_MIN, 2 * want), FSM_SIZE_MAX);
    } else if (want - from <= r.bytes) {
        in->lease.reach = MIN(want + slice(want, r.bytes - (want - from)), FSM_SIZE_MAX);
    } else {
        effect_add(f, FSM_QUOTA_FULL, in->ino, 0)->epoch = r.dir;
        return want - in->size <= r.unused;
    }
    return true;
}

int quota_size(struct fsm *f, const struct inode *in, uint64_t session, uint64_t size)
{
    uint64_t from = lease_own(f, in, session) ? MAX(in->size, in->lease.reach) : in->size;

    return f->n_quotas && size > from && size - from > room_of(f, in).bytes ? -TC_E_DQUOT : 0;
}

/* ---- names ---- */

int quota_make(struct fsm *f, const struct inode *dir)
{
    return f->n_quotas && !f->in_stream && room_in(f, dir, NULL).files == 0 ? -TC_E_DQUOT : 0;
}

/* A file counts in one directory (15.1). None of its other names is in a quota that this one is not in: so it never comes to count in
 * one when a name goes (quota_depth). */
int quota_link(struct fsm *f, const struct inode *in, const struct inode *dir)
{
    const struct inode *home = f->n_quotas && !f->in_stream && in->home ? fsm_inode_get(f, in->home) : NULL;
    const struct quota *q = home ? quota_next(f, &dir) : NULL;

    return q && !is_below(f, q->dir, home) ? -TC_E_XDEV : 0;
}

unsigned quota_depth(struct fsm *f, uint64_t dir)
{
    const struct inode *in = fsm_inode_get(f, dir);
    unsigned n = 0;

    while (quota_next(f, &in))
        n++;
    return n;
}

/* All that comes along with a name of @in in @from. */
static struct fsm_below weight(struct fsm *f, const struct inode *in, const struct inode *from)
{
    struct fsm_below n = {0};

    if (S_ISDIR(in->mode)) {
        n = usage_below(f, in->ino);
        n.dirs++;
        for (const struct quota_charge *c = f->charges; c; c = c->hh.next)
            n.bytes += is_below(f, in->ino, fsm_inode_get(f, c->home)) ? c->reserved : 0;
    } else if (!in->listed && in->home == from->ino) {
        n.files = 1;
        n.bytes = S_ISREG(in->mode) ? MAX(in->size, in->has_lease ? in->lease.reach : 0) : 0;
    }
    return n;
}

static bool fits(struct fsm *f, const struct fsm_below *in, const struct fsm_below *out, const struct inode *to, const struct inode *from)
{
    struct quota_room r = room_in(f, to, from);
    uint64_t files = in->files + in->dirs, gone = out->files + out->dirs;

    return (in->bytes <= out->bytes || in->bytes - out->bytes <= r.bytes) && (files <= gone || files - gone <= r.files);
}

int quota_move(struct fsm *f, const struct inode *in, const struct inode *from, const struct inode *old, const struct inode *to,
               bool exchange)
{
    struct fsm_below comes, goes = {0};

    if (!f->n_quotas || f->in_stream || from == to || (!quota_above(f, to) && !(exchange && quota_above(f, from))))
        return 0;
    if ((in->listed && quota_link(f, in, to) < 0) || (exchange && old->listed && quota_link(f, old, from) < 0))
        return -TC_E_XDEV;
    comes = weight(f, in, from);
    if (old)
        goes = weight(f, old, to);
    return fits(f, &comes, &goes, to, from) && (!exchange || fits(f, &goes, &comes, from, to)) ? 0 : -TC_E_DQUOT;
}

int quota_back(struct fsm *f, const struct inode *in, const struct inode *to)
{
    struct fsm_below comes = {0}, goes = {0};

    if (!f->n_quotas)
        return 0;
    if (in->home)
        return quota_link(f, in, to);
    if (S_ISDIR(in->mode))
        comes = usage_below(f, in->ino);
    else if (S_ISREG(in->mode))
        comes.bytes = in->size;
    comes.files++;
    return fits(f, &comes, &goes, to, NULL) ? 0 : -TC_E_DQUOT;
}

/* ---- what is reserved ---- */

static void reserve(struct fsm *f, uint64_t home, uint64_t n)
{
    const struct inode *dir = home && n ? fsm_inode_get(f, home) : NULL;
    struct quota *q;

    while ((q = quota_next(f, &dir)))
        q->reserved += n;
}

void quota_charge(struct fsm *f, const struct inode *in)
{
    bool held = S_ISREG(in->mode) && !in->gone && in->home && in->has_lease;
    uint64_t n = held && in->lease.reach > in->size ? in->lease.reach - in->size : 0;
    struct quota_charge *c;

    HASH_FIND(hh, f->charges, &in->ino, sizeof(in->ino), c);
    if (!c && !n)
        return;
    if (!c) {
        c = tc_calloc(1, sizeof(*c));
        c->ino = in->ino;
        HASH_ADD(hh, f->charges, ino, sizeof(c->ino), c);
    }
    reserve(f, c->home, -c->reserved);
    c->home = in->home;
    c->reserved = n;
    reserve(f, c->home, n);
    if (!n) {
        HASH_DEL(f->charges, c); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
        free(c);
    }
}

/* A directory has moved with what is below it. */
void quota_moved(struct fsm *f)
{
    for (uint32_t i = 0; i < f->n_quotas; i++)
        f->quotas[i].reserved = 0;
    for (const struct quota_charge *c = f->charges; c; c = c->hh.next)
        reserve(f, c->home, c->reserved);
    f->quota_moves = false;
}

void quota_enters(struct fsm *f, const struct inode *in, const struct inode *to)
{
    if (f->n_quotas && S_ISDIR(in->mode) && quota_above(f, to))
        effect_add(f, FSM_QUOTA_ENTERED, in->ino, 0);
}

/* ---- rows ---- */

#define LIMIT_WORDS(l) {&(l)->bytes, &(l)->soft_bytes, &(l)->files, &(l)->soft_files, &(l)->bytes_since, &(l)->files_since}

static struct quota *quota_insert(struct fsm *f, uint64_t dir)
{
    uint32_t at = 0;

    while (at < f->n_quotas && f->quotas[at].dir < dir)
        at++;
    f->quotas = tc_realloc(f->quotas, (f->n_quotas + 1) * sizeof(*f->quotas));
    memmove(&f->quotas[at + 1], &f->quotas[at], (f->n_quotas - at) * sizeof(*f->quotas));
    f->n_quotas++;
    f->quotas[at] = (struct quota){.dir = dir};
    return &f->quotas[at];
}

void quota_drop(struct fsm *f, uint64_t dir)
{
    struct quota *q = quota_at(f, dir);

    if (!q)
        return;
    row_del(f, key_u64(TAB_QUOTA, dir));
    f->n_quotas--;
    memmove(q, q + 1, (size_t)(f->quotas + f->n_quotas - q) * sizeof(*q));
    if (!f->n_quotas)
        quota_unload(f);
}

void quota_lost(struct fsm *f, const struct inode *dir)
{
    quota_drop(f, dir->ino);
    f->quota_moves = f->n_quotas > 0;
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
    struct kv_iter *it = row_iter(f, &bounds, (struct key){.b = {TAB_QUOTA}, .n = 1}, (struct key){.b = {TAB_QUOTA + 1}, .n = 1});
    int r = 0;

    quota_unload(f);
    for (; kv_iter_valid(it) && r == 0; kv_iter_next(it)) {
        struct quota *q = quota_insert(f, key_get_u64(kv_iter_key(it), 1));
        uint64_t *const words[] = LIMIT_WORDS(&q->limits);
        struct rowget g = rowget_of(kv_iter_value(it));

        (void)get_u8(&g);
        for (size_t i = 0; i < ARRAY_SIZE(words); i++)
            *words[i] = get_u64(&g);
        r = g.bad ? -TC_E_DAMAGED : 0;
    }
    row_iter_end(f, it);
    if (r == 0 && f->n_quotas)
        busy_each(f, quota_charge);
    return r;
}

void quota_unload(struct fsm *f)
{
    struct quota_charge *c, *tmp;

    HASH_ITER (hh, f->charges, c, tmp) {
        HASH_DEL(f->charges, c); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
        free(c);
    }
    free(f->quotas);
    f->quotas = NULL;
    f->n_quotas = 0;
}

/* ---- setting them ---- */

static uint64_t since(uint64_t was, uint64_t soft, uint64_t used, uint64_t now)
{
    return !soft || used <= soft ? 0 : was ? was : now;
}

static void quota_look(struct fsm *f, struct quota *q)
{
    struct fsm_below n = usage_below(f, q->dir);

    q->limits.bytes_since = since(q->limits.bytes_since, q->limits.soft_bytes, n.bytes, f->clock);
    q->limits.files_since = since(q->limits.files_since, q->limits.soft_files, n.files + n.dirs, f->clock);
    quota_save(f, q);
}

int op_quota(struct fsm *f, const struct quota_req *req)
{
    const struct inode *dir = fsm_inode_get(f, req->dir);
    struct quota *q = quota_at(f, req->dir);
    struct quota_limits *l;
    bool first = f->n_quotas == 0;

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
    if (!q && f->n_quotas >= QUOTAS_MAX)
        return -TC_E_LIMIT;
    q = q ? q : quota_insert(f, req->dir);
    l = &q->limits;
    l->bytes = req->mask & QUOTA_BYTES ? req->bytes : l->bytes;
    l->soft_bytes = req->mask & QUOTA_SOFT_BYTES ? req->soft_bytes : l->soft_bytes;
    l->files = req->mask & QUOTA_FILES ? req->files : l->files;
    l->soft_files = req->mask & QUOTA_SOFT_FILES ? req->soft_files : l->soft_files;
    quota_look(f, q);
    if (first)
        busy_each(f, quota_charge);
    quota_moved(f);
    return 0;
}

/* ---- what others ask ---- */

static void tell(struct fsm *f, const struct quota *q, struct fsm_quota *ret)
{
    const struct quota_limits *l = &q->limits;

    *ret = (struct fsm_quota){.dir = q->dir, .limits = *l, .used = usage_below(f, q->dir), .reserved = q->reserved,
                              .bytes_now = limit_now(f, l->bytes, l->soft_bytes, l->bytes_since),
                              .files_now = limit_now(f, l->files, l->soft_files, l->files_since)};
}

bool fsm_has_quotas(const struct fsm *f)
{
    return f->n_quotas > 0;
}

bool fsm_quota_next(struct fsm *f, uint64_t after, struct fsm_quota *ret)
{
    uint32_t i = 0;

    inode_cache_trim(f);
    while (i < f->n_quotas && f->quotas[i].dir <= after)
        i++;
    if (i < f->n_quotas)
        tell(f, &f->quotas[i], ret);
    return i < f->n_quotas;
}

bool fsm_quota_of(struct fsm *f, uint64_t ino, struct fsm_quota *ret)
{
    const struct inode *dir;
    const struct quota *q;

    inode_cache_trim(f);
    dir = f->n_quotas ? fsm_inode_get(f, ino) : NULL;
    if (dir && !S_ISDIR(dir->mode))
        dir = dir->home ? fsm_inode_get(f, dir->home) : NULL;
    q = quota_next(f, &dir);
    if (q)
        tell(f, q, ret);
    return q;
}

/* Files held in X below @dir, and below @too or this itself. */
static uint32_t held(struct fsm *f, uint64_t dir, uint64_t too, uint64_t *ret_inos, uint32_t max)
{
    uint32_t n = 0;

    for (const struct quota_charge *c = f->charges; c && n < max; c = c->hh.next) {
        const struct inode *home = fsm_inode_get(f, c->home);

        if (is_below(f, dir, home) || (too && (c->ino == too || is_below(f, too, home))))
            ret_inos[n++] = c->ino;
    }
    f->io_error = 0;
    return n;
}

uint32_t fsm_quota_held(struct fsm *f, uint64_t dir, uint64_t *ret_inos, uint32_t max)
{
    inode_cache_trim(f);
    return held(f, dir, 0, ret_inos, max);
}

enum quota_entry fsm_quota_enters(struct fsm *f, const struct rename_req *req, uint64_t *ret_inos, uint32_t *n)
{
    const struct inode *from, *to, *in, *old, *top;
    struct dslot a = {0}, b = {0};
    const struct quota *q;
    uint32_t max = *n;

    *n = 0;
    if (!f->n_quotas || req->parent == req->new_parent)
        return QUOTA_SAME;
    inode_cache_trim(f);
    from = fsm_inode_get(f, req->parent);
    top = to = fsm_inode_get(f, req->new_parent);
    q = quota_next(f, &top);
    if (!from || !q || is_below(f, q->dir, from) || dslot_find(f, from->ino, req->name, &a) < 0 || !a.found ||
        dslot_find(f, to->ino, req->new_name, &b) < 0) {
        f->io_error = 0;
        return QUOTA_SAME;
    }
    in = fsm_inode_get(f, a.ino);
    old = b.found ? fsm_inode_get(f, b.ino) : NULL;
    if (in && (!b.found || old) && quota_move(f, in, from, old, to, false) == -TC_E_DQUOT)
        *n = held(f, room_in(f, to, from).dir, in->ino, ret_inos, max);
    f->io_error = 0;
    return in && S_ISDIR(in->mode) ? QUOTA_DIR_ENTERS : QUOTA_ENTERS;
}

int fsm_path_of(struct fsm *f, uint64_t ino, char *ret, size_t room)
{
    const struct inode *in = fsm_inode_get(f, ino);
    size_t at = room - 1;

    ret[at] = '\0';
    for (; in && in->ino != INO_ROOT; in = fsm_inode_get(f, in->parent)) {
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
