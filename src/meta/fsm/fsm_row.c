/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rows of the state machine: keys, the inode row and its cache, directory slots, the meta row.
 * The forms are written down in docs/internals/DISK_FORMAT.md.
 */
#include "meta/fsm/fsm_int.h"

#include <sodium.h>

/* ---- keys and plain rows --------------------------------------------------------------------- */

static void key_add_u64(struct key *k, uint64_t v)
{
    uint64_t be = htobe64(v);

    memcpy(k->b + k->n, &be, 8);
    k->n += 8;
}

struct key key_u64(uint8_t table, uint64_t a)
{
    struct key k;

    k.b[0] = table;
    k.n = 1;
    key_add_u64(&k, a);
    return k;
}

struct key key_u64x2(uint8_t table, uint64_t a, uint64_t b)
{
    struct key k = key_u64(table, a);

    key_add_u64(&k, b);
    return k;
}

struct key key_xattr(uint64_t ino, struct wire_str name)
{
    struct key k = key_u64(TAB_XATTR, ino);

    ASSERT(name.n <= FSM_XATTR_NAME_MAX);
    if (name.n)
        memcpy(k.b + k.n, name.p, name.n);
    k.n += name.n;
    return k;
}

uint64_t key_get_u64(struct slice key, size_t at)
{
    uint64_t be;

    ASSERT(key.len >= at + 8);
    memcpy(&be, (const uint8_t *)key.data + at, 8);
    return be64toh(be);
}

void row_put(struct fsm *f, struct key k, const void *value, size_t len)
{
    if (f->snapshots)
        preimage_save_row(f, &k);
    f->changes++;
    if (f->has_pending)
        pending_put(f, key_slice(&k), slice_of(value, len), false);
    range_widen(f, &k);
    queues_note(f, key_slice(&k), true);
    kv_batch_put(f->batch, key_slice(&k), slice_of(value, len));
}

void row_del(struct fsm *f, struct key k)
{
    if (f->snapshots)
        preimage_save_row(f, &k);
    f->changes++;
    if (f->has_pending)
        pending_put(f, key_slice(&k), slice_of(NULL, 0), true);
    queues_note(f, key_slice(&k), false);
    kv_batch_del(f->batch, key_slice(&k));
}

void row_del_once(struct fsm *f, struct key k)
{
    f->changes++;
    if (f->has_pending)
        pending_put(f, key_slice(&k), slice_of(NULL, 0), true);
    queues_note(f, key_slice(&k), false);
    kv_batch_del_once(f->batch, key_slice(&k));
}

int row_get(struct fsm *f, struct key k, struct kv_value *ret)
{
    int r;

    if (f->past && key_is_view(&k))
        return view_get(f, k, ret);
    if (f->has_pending && pending_get(f, key_slice(&k), ret, &r))
        return r;
    r = kv_get(f->kv, key_slice(&k), ret);
    if (r < 0 && r != -TC_E_NOENT)
        io_fail(f, r);
    return r;
}

uint64_t row_get_u64(struct fsm *f, struct key k)
{
    struct kv_value v = {0};
    struct rowget g;
    uint64_t first;

    if (row_get(f, k, &v) < 0)
        return 0;
    g = rowget_of(value_slice(&v));
    first = get_u64(&g);
    kv_value_free(&v);
    return first;
}

struct kv_iter *row_iter(struct fsm *f, struct row_bounds *bounds, struct key from, struct key to)
{
    bounds->from = from;
    bounds->to = to;
    if (f->past && key_is_view(&from))
        return view_iter(f, from, to);
    return kv_iter_new(f->kv, NULL, key_slice(&bounds->from), key_slice(&bounds->to));
}

void row_iter_end(struct fsm *f, struct kv_iter *it)
{
    int r = kv_iter_error(it);

    if (r < 0)
        io_fail(f, r);
    kv_iter_free(it);
}

int load_table(struct fsm *f, uint8_t table, int (*row)(struct fsm *f, uint64_t id, struct slice value))
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_table(table), key_table((uint8_t)(table + 1)));
    int r = 0;

    for (; r == 0 && kv_iter_valid(it); kv_iter_next(it)) {
        if (kv_iter_key(it).len != 9)
            r = -TC_E_DAMAGED;
        else
            r = row(f, key_get_u64(kv_iter_key(it), 1), kv_iter_value(it));
    }
    row_iter_end(f, it);
    return r < 0 ? r : f->io_error;
}

/* ---- the inode row --------------------------------------------------------------------------- */

enum { ROW_CLEAN = 1, ROW_LEASE = 2, ROW_WAS_CLEAN = 4, ROW_ENDED = 8 };
enum { ROW_WRITTEN = 16 /* LEVEL_SLEEP */, ROW_TELLS = 32 /* LEVEL_STREAM */, ROW_MOVED = 64 /* LEVEL_SNAPSHOTS */ };
enum { ROW2_AT_HOME = 1, ROW2_HOME = 2, ROW2_BELOW = 4, ROW2_LISTED = 8, ROW2_COOKIE = 16 }; /* LEVEL_USAGE: in the fourth byte */
enum { ROW2_TRASH = 128 /* LEVEL_TRASH */ }; /* the same */
enum { ROW_CLOSED = 128, ROW2_HINT = 32, ROW2_BASE = 64 }; /* LEVEL_CLONES */
#define TRASH_WORDS(in)                                                                                             \
    {                                                                                                               \
        &(in)->trash.first, &(in)->trash.began, &(in)->trash.last, &(in)->trash.mtime, &(in)->trash.files,          \
            &(in)->trash.bytes, &(in)->trash.until                                                                  \
    }
#define INODE_ROW_MAX (4 + 16 + 15 * 8 + 8 + 44 + FSM_HORIZON_ROOM * 16 + 8 + 16 + 24 + 8 + 7 * 8 + 2 + 32 + 28 + 8 + EXTENSIONS_MAX)

/* A row of this version has an extension area: the number of fields, and a tag, a length and a little-endian number for each. */
#define INODE_VERSION_EXTENDED (FSM_FORMAT_VERSION + 1)
#define EXTENSION_ROW(tag, member) {tag, offsetof(struct inode, member)},
static const struct extension {
    uint8_t tag;
    size_t offset;
} extensions[] = {INODE_EXTENSIONS(EXTENSION_ROW)};
#define EXTENSIONS_MAX (1 + ARRAY_SIZE(extensions) * (2 + sizeof(uint64_t)))

/* Returns false, and writes nothing, if @in needs no extension area. */
static bool extensions_encode(const struct inode *in, struct rowbuf *b)
{
    uint8_t *count = b->p;

    for (const struct extension *e = extensions; e < extensions + ARRAY_SIZE(extensions); e++) {
        uint64_t value;

        memcpy(&value, (const char *)in + e->offset, sizeof(value));
        if (!value)
            continue;
        if (b->p == count)
            put_u8(b, 0);
        ++*count;
        put_u8(b, e->tag);
        put_u8(b, (uint8_t)(8 - __builtin_clzll(value) / 8));
        for (; value; value >>= 8)
            put_u8(b, (uint8_t)value);
    }
    return b->p != count;
}

static void extensions_decode(struct inode *in, unsigned count, struct rowget *g)
{
    for (const struct extension *e = extensions; e < extensions + ARRAY_SIZE(extensions); e++) {
        uint64_t value = 0;

        if (count && g->p < g->end && *g->p == e->tag) {
            unsigned len;

            count--;
            g->p++;
            len = get_u8(g);
            g->bad = g->bad || len > sizeof(value);
            for (unsigned i = 0; i < len && !g->bad; i++)
                value |= (uint64_t)get_u8(g) << 8 * i;
        }
        memcpy((char *)in + e->offset, &value, sizeof(value));
    }
    g->bad = g->bad || count > 0;
}

static bool has_trash(const struct inode *in)
{
    return in->trash.names || in->trash.held;
}

static void trash_encode(const struct inode *in, struct rowbuf *b)
{
    const uint64_t *const words[] = TRASH_WORDS(in);

    put_u32(b, in->trash.names);
    put_u32(b, in->trash.held);
    for (size_t i = 0; in->trash.held && i < ARRAY_SIZE(words); i++)
        put_u64(b, *words[i]);
}

static void trash_words_decode(struct inode *in, struct rowget *g)
{
    uint64_t *const words[] = TRASH_WORDS(in);

    in->trash.names = get_u32(g);
    in->trash.held = get_u32(g);
    for (size_t i = 0; in->trash.held && i < ARRAY_SIZE(words); i++)
        *words[i] = get_u64(g);
}

static void clones_encode(const struct inode *in, struct rowbuf *b)
{
    if (in->hint) {
        put_u8(b, (uint8_t)(in->hint - 1));
        put_u8(b, (uint8_t)((in->hint - 1) >> 8));
    }
    if (in->base.state) {
        put_u64(b, in->base.state);
        put_u64(b, in->base.epoch);
        put_u64(b, in->base.size);
        put_u64(b, in->base.blocks);
    }
    if (in->state.file) {
        put_u64(b, in->state.file);
        put_u32(b, in->state.below);
        put_u64(b, in->state.holders);
        put_u64(b, in->state.kept_rows);
    }
}

static void clones_decode(struct inode *in, uint8_t bits2, struct rowget *g)
{
    in->hint = 0;
    in->base = (struct inode_base){0};
    in->state = (struct inode_state){0};
    if (bits2 & ROW2_HINT) {
        in->hint = get_u8(g) + 1u;
        in->hint += (uint32_t)get_u8(g) << 8;
    }
    if (bits2 & ROW2_BASE) {
        in->base.state = get_u64(g);
        in->base.epoch = get_u64(g);
        in->base.size = get_u64(g);
        in->base.blocks = get_u64(g);
    }
    if (!(in->mode & S_IFMT)) {
        in->state.file = get_u64(g);
        in->state.below = get_u32(g);
        in->state.holders = get_u64(g);
        in->state.kept_rows = get_u64(g);
    }
}

static size_t inode_encode(const struct inode *in, uint8_t *row)
{
    struct rowbuf b = {row, row + INODE_ROW_MAX, false};
    const uint64_t words[] = {in->size,         in->atime,      in->mtime,       in->ctime,
                              in->btime,        in->rdev,       in->blocks,      in->change,
                              in->epoch,        in->parent,     in->bound,       in->since,
                              in->utimes_epoch, in->utimes_seq, in->unclean_from};
    bool at_home = in->home == in->parent, has_below = in->below.bytes || in->below.files || in->below.dirs;

    put_u8(&b, FSM_FORMAT_VERSION);
    put_u8(&b, (uint8_t)((in->clean ? ROW_CLEAN : 0) | (in->has_lease ? ROW_LEASE : 0) |
                         (in->has_lease && in->lease.was_clean ? ROW_WAS_CLEAN : 0) |
                         (in->has_lease && in->lease.ended ? ROW_ENDED : 0) |
                         (in->written ? ROW_WRITTEN : 0) | (in->tells ? ROW_TELLS : 0) |
                         (in->moved ? ROW_MOVED : 0) | (in->closed ? ROW_CLOSED : 0)));
    put_u8(&b, (uint8_t)in->n_horizon);
    put_u8(&b, (uint8_t)((in->home ? (at_home ? ROW2_AT_HOME : ROW2_HOME) : 0) | (has_below ? ROW2_BELOW : 0) |
                         (in->listed ? ROW2_LISTED : 0) | (in->cookie ? ROW2_COOKIE : 0) | (has_trash(in) ? ROW2_TRASH : 0) |
                         (in->hint ? ROW2_HINT : 0) | (in->base.state ? ROW2_BASE : 0)));
    put_u32(&b, in->mode);
    put_u32(&b, in->uid);
    put_u32(&b, in->gid);
    put_u32(&b, in->nlink);
    for (size_t i = 0; i < ARRAY_SIZE(words); i++)
        put_u64(&b, words[i]);
    put_u32(&b, in->xattrs);
    put_u32(&b, in->xattr_bytes);
    if (in->has_lease) {
        put_u64(&b, in->lease.session);
        put_u32(&b, in->lease.incarnation);
        put_u64(&b, in->lease.gterm);
        put_u64(&b, in->lease.gcount);
        put_u64(&b, in->lease.epoch);
        put_u64(&b, in->lease.reach);
    }
    for (uint32_t i = 0; i < in->n_horizon; i++) {
        put_u64(&b, in->horizon[i].size);
        put_u64(&b, in->horizon[i].epoch);
    }
    if (in->written)
        put_u64(&b, in->written);
    if (in->home && !at_home)
        put_u64(&b, in->home);
    if (in->cookie)
        put_u64(&b, in->cookie);
    if (has_below) {
        put_u64(&b, in->below.bytes);
        put_u64(&b, in->below.files);
        put_u64(&b, in->below.dirs);
    }
    if (has_trash(in))
        trash_encode(in, &b);
    clones_encode(in, &b);
    if (extensions_encode(in, &b))
        row[0] = INODE_VERSION_EXTENDED;
    if (in->replaced) /* LEVEL_RETENTION; no flag is left for it, so it has to stay last */
        put_u64(&b, in->replaced);
    return (size_t)(b.p - row);
}

void inode_put(struct fsm *f, const struct inode *in)
{
    uint8_t row[INODE_ROW_MAX];

    row_put(f, key_u64(TAB_INODE, in->ino), row, inode_encode(in, row));
}

bool inode_decode(struct slice row, uint64_t ino, struct inode *in)
{
    struct rowget g = rowget_of(row);
    uint64_t *words[] = {&in->size,         &in->atime,      &in->mtime,       &in->ctime,
                         &in->btime,        &in->rdev,       &in->blocks,      &in->change,
                         &in->epoch,        &in->parent,     &in->bound,       &in->since,
                         &in->utimes_epoch, &in->utimes_seq, &in->unclean_from};
    uint8_t version = get_u8(&g), bits = get_u8(&g), bits2;

    in->ino = ino;
    in->n_horizon = get_u8(&g);
    bits2 = get_u8(&g);
    in->mode = get_u32(&g);
    in->uid = get_u32(&g);
    in->gid = get_u32(&g);
    in->nlink = get_u32(&g);
    for (size_t i = 0; i < ARRAY_SIZE(words); i++)
        *words[i] = get_u64(&g);
    in->xattrs = get_u32(&g);
    in->xattr_bytes = get_u32(&g);
    in->clean = bits & ROW_CLEAN;
    in->tells = bits & ROW_TELLS;
    in->moved = bits & ROW_MOVED;
    in->has_lease = bits & ROW_LEASE;
    in->lease = (struct inode_lease){0};
    if (in->has_lease) {
        in->lease.session = get_u64(&g);
        in->lease.incarnation = get_u32(&g);
        in->lease.gterm = get_u64(&g);
        in->lease.gcount = get_u64(&g);
        in->lease.epoch = get_u64(&g);
        in->lease.reach = get_u64(&g);
        in->lease.was_clean = bits & ROW_WAS_CLEAN;
        in->lease.ended = bits & ROW_ENDED;
    }
    if (in->n_horizon > FSM_HORIZON_ROOM)
        return false;
    for (uint32_t i = 0; i < in->n_horizon; i++) {
        in->horizon[i].size = get_u64(&g);
        in->horizon[i].epoch = get_u64(&g);
    }
    in->written = bits & ROW_WRITTEN ? get_u64(&g) : 0;
    in->home = bits2 & ROW2_AT_HOME ? in->parent : bits2 & ROW2_HOME ? get_u64(&g) : 0;
    in->cookie = bits2 & ROW2_COOKIE ? get_u64(&g) : 0;
    in->listed = bits2 & ROW2_LISTED;
    in->counted = in->size;
    in->below = (struct fsm_below){0};
    if (bits2 & ROW2_BELOW) {
        in->below.bytes = get_u64(&g);
        in->below.files = get_u64(&g);
        in->below.dirs = get_u64(&g);
    }
    in->trash = (struct inode_trash){0};
    if (bits2 & ROW2_TRASH)
        trash_words_decode(in, &g);
    in->closed = bits & ROW_CLOSED;
    clones_decode(in, bits2, &g);
    extensions_decode(in, version == INODE_VERSION_EXTENDED ? get_u8(&g) : 0, &g);
    in->replaced = S_ISREG(in->mode) && g.p < g.end ? get_u64(&g) : 0;
    in->dirty = in->gone = false;
    in->lives = 0;
    in->kept = 0;
    in->made_by = 0;
    memset(in->shortcuts, 0, sizeof(in->shortcuts));
    return (version == FSM_FORMAT_VERSION || version == INODE_VERSION_EXTENDED) && !g.bad && g.p == g.end;
}

void fsm_row_restore(struct slice key, void *value, size_t len)
{
    struct inode in;

    if (key.len != 9 || *(const uint8_t *)key.data != TAB_INODE || !inode_decode(slice_of(value, len), 0, &in))
        return;
    in.change = MIN(in.change, 1u);
    (void)inode_encode(&in, value); /* as long as it was */
}

static bool inode_load(struct fsm *f, uint64_t ino, struct inode *in)
{
    struct kv_value v = {0};
    bool ok;

    if (row_get(f, key_u64(TAB_INODE, ino), &v) < 0)
        return false;
    ok = inode_decode(value_slice(&v), ino, in);
    kv_value_free(&v);
    if (!ok)
        io_fail(f, -TC_E_DAMAGED);
    return ok && (!ino_is_view(ino) || view_inode(f, in));
}

/*
 * What is read once goes at the trimming's first visit: else names that are looked up all over a big tree drive out its
 * directories, which every one of them needs.
 */
static void inode_used(struct inode *in)
{
    in->lives = S_ISDIR(in->mode) ? FSM_CACHE_DIR_LIVES : 1;
}

struct inode *fsm_inode_get(struct fsm *f, uint64_t ino)
{
    struct inode *in;

    if (f->res && ino_is_view(ino))
        return NULL; /* no entry changes the past */
    HASH_FIND(hh, f->cache, &ino, sizeof(ino), in);
    if (in) {
        inode_used(in);
        return in->gone ? NULL : in;
    }
    in = tc_malloc(sizeof(*in));
    if (!inode_load(f, ino, in)) {
        free(in);
        return NULL;
    }
    if (S_ISDIR(in->mode))
        inode_used(in);
    HASH_ADD(hh, f->cache, ino, sizeof(in->ino), in);
    return in;
}

const struct inode *inode_peek(struct fsm *f, uint64_t ino, struct inode *room)
{
    struct inode *in;

    HASH_FIND(hh, f->cache, &ino, sizeof(ino), in);
    if (in && !(f->res && ino_is_view(ino))) /* only this member has that view: no entry may depend on it */
        return in->gone ? NULL : in;
    return inode_load(f, ino, room) ? room : NULL;
}

struct inode *inode_new(struct fsm *f, uint64_t ino)
{
    struct inode *in = tc_calloc(1, sizeof(*in));

    in->ino = ino;
    in->made_by = f->index;
    in->lives = 1;
    HASH_ADD(hh, f->cache, ino, sizeof(in->ino), in);
    inode_dirty(f, in);
    return in;
}

void inode_dirty(struct fsm *f, struct inode *in)
{
    f->changes++;
    if (in->dirty)
        return;
    in->dirty = true;
    in->next_dirty = f->dirty;
    f->dirty = in;
}

void inode_remove(struct fsm *f, struct inode *in)
{
    in->gone = true;
    inode_dirty(f, in);
}

void inode_flush(struct fsm *f)
{
    while (f->dirty) {
        struct inode *in = f->dirty;

        f->dirty = in->next_dirty;
        in->dirty = false;
        if (f->snapshots)
            preimage_save_flushed(f, in);
        busy_written(f, in);
        if (in->gone) {
            row_del(f, key_u64(TAB_INODE, in->ino));
            HASH_DEL(f->cache, in);
            free(in);
        } else {
            inode_put(f, in);
        }
    }
}

/*
 * Rows used since the last visit, directories since one of the last few, go to the back of the line. No more visits at once
 * than make room for what one operation brings in, so that nobody waits for a cache full of directories.
 */
void inode_cache_trim(struct fsm *f)
{
    for (unsigned i = 0; i < FSM_CACHE_VISITS && HASH_COUNT(f->cache) > f->cache_max; i++) {
        struct inode *in = f->cache;

        ASSERT(!in->dirty);
        HASH_DEL(f->cache, in);
        if (in->lives > 0) {
            in->lives--;
            HASH_ADD(hh, f->cache, ino, sizeof(in->ino), in);
        } else {
            free(in);
        }
    }
}

void fsm_limit_cache(struct fsm *f, uint64_t bytes)
{
    f->cache_max = bytes / sizeof(struct inode);
}

void inode_cache_drop(struct fsm *f)
{
    struct inode *in, *tmp;

    HASH_ITER (hh, f->cache, in, tmp) {
        HASH_DEL(f->cache, in);
        free(in);
    }
    f->dirty = NULL;
}

/* ---- the meta row ---------------------------------------------------------------------------- */

/* The first META_WORDS are in every row; what came later is behind them and 0 where the row ends before. */
enum { META_WORDS = 11, META_WORDS_LOAD = 15 };
/* The row's version once the level was raised: programs that know no levels refuse the store. */
#define META_VERSION_LEVEL (FSM_FORMAT_VERSION + 1)
#define META_VERSION_USAGE (FSM_FORMAT_VERSION + 2) /* what directories are still to be told is at its end */
#define META_FIELDS(f)                                                                         \
    {                                                                                          \
        &(f)->applied, &(f)->applied_term, &(f)->clock, &(f)->next_ino, &(f)->next_session,     \
            &(f)->gc_first, &(f)->gc_next, &(f)->n_inodes, &(f)->n_blocks, &(f)->map_epoch,     \
            &(f)->dead_below, &(f)->epoch_floor, &(f)->loading, &(f)->load_id, &(f)->load_seq,  \
            &(f)->level, &(f)->change_base, &(f)->term_floor, &(f)->trash_id,                   \
            &(f)->trash_names, &(f)->trash_blocks, &(f)->shares, &(f)->count_dir, &(f)->count_cookie \
    }

void meta_save(struct fsm *f)
{
    const uint64_t *const words[] = META_FIELDS(f);
    uint8_t row[2 + sizeof(words) + USAGE_ROOM];
    struct rowbuf b = {row, row + sizeof(row), false};
    size_t n = f->level                                      ? ARRAY_SIZE(words)
               : f->epoch_floor || f->loading || f->load_id ? META_WORDS_LOAD
                                                            : META_WORDS;

    put_u8(&b, f->level >= LEVEL_USAGE ? META_VERSION_USAGE : f->level ? META_VERSION_LEVEL : FSM_FORMAT_VERSION);
    put_u8(&b, f->formatted);
    for (size_t i = 0; i < n; i++)
        put_u64(&b, *words[i]);
    if (f->level >= LEVEL_USAGE)
        usage_encode(f, &b);
    row_put(f, key_table(TAB_META), row, (size_t)(b.p - row));
}

int meta_decode(struct fsm *f, struct slice row)
{
    uint64_t *const words[] = META_FIELDS(f);
    struct rowget g = rowget_of(row);
    uint8_t version = get_u8(&g);

    if (version == META_VERSION_USAGE && !usage_decode(f, &g))
        return -TC_E_DAMAGED;
    f->formatted = get_u8(&g);
    for (size_t i = 0; i < ARRAY_SIZE(words) && (i < META_WORDS || g.p < g.end); i++)
        *words[i] = get_u64(&g);
    if (version > META_VERSION_USAGE || f->level > LEVEL_NOW)
        return -TC_E_VERSION;
    return g.bad || version == 0 ? -TC_E_DAMAGED : 0;
}

int meta_load(struct fsm *f)
{
    struct kv_value v = {0};
    int r = row_get(f, key_table(TAB_META), &v);

    if (r == -TC_E_NOENT) {
        f->next_ino = INO_ROOT + 1;
        f->next_session = f->gc_first = f->gc_next = 1;
        return 0;
    }
    if (r < 0)
        return r;
    r = meta_decode(f, value_slice(&v));
    kv_value_free(&v);
    return r;
}

/* ---- directory slots ------------------------------------------------------------------------- */

/*
 * A name's slot is at its hash, or at the next free number behind it: so the slot's number is
 * unique in the directory, does not change while the name lives, and is the readdir cookie. A
 * removed slot whose successor is in use leaves a mark, so that names pushed behind it are still
 * found.
 */

#define NAME_SEARCH_MAX 4096u

uint64_t name_cookie(const struct fsm *f, struct wire_str name)
{
    uint8_t out[crypto_shorthash_BYTES];
    uint64_t h;

    static_assert(crypto_shorthash_KEYBYTES == 16, "the key of genesis");
    crypto_shorthash(out, (const unsigned char *)name.p, name.n, f->genesis.siphash_key.p);
    memcpy(&h, out, 8);
    h = le64toh(h) >> 1;
    if (f->cookie_mask)
        h &= f->cookie_mask;
    return FSM_COOKIE_MIN +
           h % ((UINT64_C(1) << 63) - (1u << 21)); /* room behind for pushed names */
}

bool dslot_decode(struct slice value, uint64_t *ret_ino, uint32_t *ret_mode,
                  struct wire_str *ret_name)
{
    struct rowget g = rowget_of(value);
    uint8_t type = get_u8(&g);

    if (type == 0)
        return false;
    *ret_ino = get_u64(&g);
    *ret_mode = (uint32_t)type << 12;
    *ret_name = (struct wire_str){(const char *)g.p, (uint32_t)(g.end - g.p)};
    return !g.bad;
}

static int slot_look(struct fsm *f, uint64_t parent, struct wire_str name, struct dslot *ret)
{
    uint64_t gap = 0;

    for (uint64_t cookie = name_cookie(f, name);; cookie++) {
        struct kv_value v = {0};
        struct wire_str have;
        int r = row_get(f, key_u64x2(TAB_DENTRY, parent, cookie), &v);

        *ret = (struct dslot){.cookie = gap ? gap : cookie};
        if (r == -TC_E_NOENT)
            return 0;
        if (r < 0)
            return r;
        if (!dslot_decode(value_slice(&v), &ret->ino, &ret->mode, &have)) {
            gap = gap ? gap : cookie;
        } else if (have.n == name.n && !memcmp(have.p, name.p, name.n)) {
            ret->found = true;
            ret->cookie = cookie;
        }
        kv_value_free(&v);
        if (ret->found)
            return 0;
    }
}

int dslot_find(struct fsm *f, uint64_t parent, struct wire_str name, struct dslot *ret)
{
    int r;

    for (unsigned i = 0; i < ARRAY_SIZE(f->found) && entry_is_batch(f); i++) {
        if (f->found[i].name == name.p && f->found[i].parent == parent && f->found[i].changes == f->changes) {
            *ret = f->found[i].slot;
            return 0;
        }
    }
    r = slot_look(f, parent, name, ret);
    if (r == 0 && entry_is_batch(f)) {
        f->found[1] = f->found[0];
        f->found[0].changes = f->changes;
        f->found[0].parent = parent;
        f->found[0].name = name.p;
        f->found[0].slot = *ret;
    }
    return r;
}

void dslot_put(struct fsm *f, uint64_t parent, uint64_t cookie, struct wire_str name, uint64_t ino,
               uint32_t mode)
{
    uint8_t row[1 + 8 + NAME_LEN_MAX];
    struct rowbuf b = {row, row + sizeof(row), false};
    struct inode *file = S_ISREG(mode) && fsm_level(f) >= LEVEL_CLONES ? fsm_inode_get(f, ino) : NULL;

    if (file) {
        file->hint = (uint32_t)(cookie >> HINT_SHIFT) + 1;
        inode_dirty(f, file);
    }
    put_u8(&b, (uint8_t)((mode & S_IFMT) >> 12));
    put_u64(&b, ino);
    put_bytes(&b, name.p, name.n);
    row_put(f, key_u64x2(TAB_DENTRY, parent, cookie), row, (size_t)(b.p - row));
}

/* Among the slots [from, to). */
static struct wire_str name_search(struct fsm *f, uint64_t dir, uint64_t from, uint64_t to, uint64_t ino, char room[NAME_LEN_MAX])
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_u64x2(TAB_DENTRY, dir, from), key_u64x2(TAB_DENTRY, dir, to));
    struct wire_str found = {room, 0}, name;
    uint64_t there;
    uint32_t mode;

    for (uint32_t n = 0; n < NAME_SEARCH_MAX && !found.n && kv_iter_valid(it); kv_iter_next(it), n++) {
        if (!dslot_decode(kv_iter_value(it), &there, &mode, &name) || there != ino)
            continue;
        found.n = MIN(name.n, (uint32_t)NAME_LEN_MAX);
        memcpy(room, name.p, found.n);
    }
    row_iter_end(f, it);
    return found;
}

struct wire_str dslot_name(struct fsm *f, const struct inode *dir, const struct inode *in, char room[NAME_LEN_MAX])
{
    struct wire_str name = {0};

    if (in->hint)
        name = name_search(f, dir->ino, (uint64_t)(in->hint - 1) << HINT_SHIFT, (uint64_t)in->hint << HINT_SHIFT, in->ino, room);
    return name.n ? name : name_search(f, dir->ino, 0, UINT64_MAX, in->ino, room);
}

void dslot_del(struct fsm *f, uint64_t parent, uint64_t cookie, uint64_t taken)
{
    const uint8_t mark = 0;
    struct kv_value v = {0};
    struct key k = key_u64x2(TAB_DENTRY, parent, cookie);
    bool next = taken == cookie + 1;

    if (!next) {
        next = row_get(f, key_u64x2(TAB_DENTRY, parent, cookie + 1), &v) == 0;
        kv_value_free(&v);
    }
    if (next && fsm_level(f) >= LEVEL_BOUNDED)
        row_put(f, key_u64x2(TAB_DENTRY, parent, COOKIE_HAS_MARKS), &mark, 1);
    if (next)
        row_put(f, k, &mark, 1);
    else
        row_del(f, k);
}

int dir_get(struct fsm *f, uint64_t ino, uint64_t session, struct inode **ret)
{
    struct inode *in = fsm_inode_get(f, ino);

    if (!in)
        return -TC_E_STALE;
    if (!S_ISDIR(in->mode))
        return -TC_E_NOTDIR;
    if (in->nlink == 0 || tree_being_built(f, in))
        return -TC_E_NOENT;
    if (lease_check(f, in, session) < 0)
        return -TC_E_LEASE_CONFLICT;
    *ret = in;
    return 0;
}
