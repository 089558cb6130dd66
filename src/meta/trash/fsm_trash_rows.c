/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The storage of the trash in the state machine (PROTOCOL 14). It encodes, reads and iterates over trash entries, which are indexed by
 * directory and by expiry time, keeps the quotas of deleted directories, and stores each directory's *retention*, the time for which its
 * deleted files are kept (`keep` in the code). docs/internals/DISK_FORMAT.md describes the rows.
 *
 * A directory inherits its retention from the nearest ancestor that sets one, or else from the cluster's default. Few directories set one,
 * so those are also kept in memory, and a deletion does not have to read their rows.
 */
#include "meta/trash/trash_int.h"

struct key key_trash(enum trash_rows rows, uint64_t a, uint64_t b)
{
    struct key k = key_u64x2(TAB_TRASH, a, b);

    memmove(k.b + 2, k.b + 1, k.n - 1);
    k.b[1] = (uint8_t)rows;
    k.n++;
    return k;
}

/* ---- trash entries ---- */

/* From LEVEL_POSIX, these bits follow the four of the file type. The times of a deleted version and the barrier precede the name. */
enum { ROW_TYPE = 15, ROW_VERSION = 16, ROW_HOT_JOURNAL = 32, ROW_BARRIER = 64 };
enum { GRANT_TO_GROUP = 8 };

static void barrier_put(struct rowbuf *b, const struct barrier *barrier)
{
    put_u8(b, (uint8_t)barrier->n);
    for (const struct dir_access *dir = barrier->dirs; dir < barrier->dirs + barrier->n; dir++) {
        put_u8(b, (uint8_t)dir->mode);
        put_u32(b, dir->uid);
        put_u32(b, dir->gid);
        put_u64(b, dir->acl_hash);
        put_u8(b, dir->acl_floor);
        put_u8(b, dir->n_grants);
        for (const struct access_grant *grant = dir->grants; grant < dir->grants + dir->n_grants; grant++) {
            put_u32(b, grant->id);
            put_u8(b, grant->bits | (grant->is_group ? GRANT_TO_GROUP : 0));
        }
    }
}

static void grants_get(struct rowget *g, struct dir_access *out)
{
    const uint8_t n = get_u8(g);

    g->bad = g->bad || n > ACCESS_GRANTS_MAX;
    out->n_grants = g->bad ? 0 : n;
    for (struct access_grant *grant = out->grants; grant < out->grants + out->n_grants; grant++) {
        const uint32_t id = get_u32(g);
        const uint8_t bits = get_u8(g);

        *grant = (struct access_grant){id, bits & GRANT_TO_GROUP, bits & (GRANT_TO_GROUP - 1)};
    }
}

static void barrier_get(struct rowget *g, struct barrier *out)
{
    const uint8_t n = get_u8(g);

    g->bad = g->bad || n > BARRIER_DIRS_MAX;
    out->n = g->bad ? 0 : n;
    for (struct dir_access *dir = out->dirs; dir < out->dirs + out->n; dir++) {
        dir->mode = get_u8(g);
        dir->uid = get_u32(g);
        dir->gid = get_u32(g);
        dir->acl_hash = get_u64(g);
        dir->acl_floor = get_u8(g);
        grants_get(g, dir);
    }
}

void trash_put(struct fsm *f, const struct fsm_trash *t)
{
    const uint64_t words[] = {t->ino, t->removed, t->until, t->session, t->files, t->bytes, t->superseded, t->version_time};
    uint8_t row[2 + sizeof(words) + sizeof(t->barrier) + NAME_LEN_MAX + 1 + 4 + DELETER_NAME_MAX];
    struct rowbuf b = {row, row + sizeof(row), false};
    uint64_t dir = htobe64(t->dir);

    put_u8(&b, FSM_FORMAT_VERSION);
    put_u8(&b, (uint8_t)((t->mode & S_IFMT) >> 12 | (t->superseded ? ROW_VERSION : 0) | (t->hot_journal ? ROW_HOT_JOURNAL : 0) |
                         (t->barrier.n ? ROW_BARRIER : 0)));
    for (size_t i = 0; i < ARRAY_SIZE(words) - (t->superseded ? 0 : 2); i++)
        put_u64(&b, words[i]);
    if (t->barrier.n)
        barrier_put(&b, &t->barrier);
    put_bytes(&b, t->name.p, t->name.n);
    if (t->has_deleter) { /* a name cannot contain a NUL byte */
        put_u8(&b, 0);
        put_u32(&b, t->deleter.uid);
        if (t->deleter.user.n)
            put_bytes(&b, t->deleter.user.p, t->deleter.user.n);
    }
    row_put(f, key_trash(TRASH_NAMES, t->dir, t->id), row, (size_t)(b.p - row));
    row_put(f, key_trash(TRASH_TIMES, t->until, t->id), &dir, sizeof(dir));
    f->trash->earliest_added = MIN(f->trash->earliest_added, t->until);
    known_holders_add(&f->trash->known, t->dir);
}

uint64_t fsm_trash_earliest_added(struct fsm *f)
{
    uint64_t until = f->trash->earliest_added;

    f->trash->earliest_added = UINT64_MAX;
    return until;
}

bool trash_decode(struct slice row, struct fsm_trash *ret)
{
    uint64_t *const words[] = {&ret->ino, &ret->removed, &ret->until, &ret->session, &ret->files, &ret->bytes};
    struct rowget g = rowget_of(row);
    const uint8_t version = get_u8(&g);
    const uint8_t bits = get_u8(&g);

    ret->mode = (uint32_t)(bits & ROW_TYPE) << 12;
    ret->hot_journal = bits & ROW_HOT_JOURNAL;
    for (size_t i = 0; i < ARRAY_SIZE(words); i++)
        *words[i] = get_u64(&g);
    ret->superseded = bits & ROW_VERSION ? get_u64(&g) : 0;
    ret->version_time = bits & ROW_VERSION ? get_u64(&g) : 0;
    ret->barrier.n = 0;
    if (bits & ROW_BARRIER)
        barrier_get(&g, &ret->barrier);
    ret->name = (struct wire_str){(const char *)g.p, g.bad ? 0 : (uint32_t)strnlen((const char *)g.p, (size_t)(g.end - g.p))};
    ret->has_deleter = !g.bad && g.p + ret->name.n < g.end;
    ret->deleter = (struct deleter){0};
    if (ret->has_deleter) {
        g.p += ret->name.n + 1;
        ret->deleter.uid = get_u32(&g);
        ret->deleter.user = (struct wire_str){(const char *)g.p, (uint32_t)(g.end - g.p)};
    }
    return !g.bad && ret->deleter.user.n <= DELETER_NAME_MAX && version == FSM_FORMAT_VERSION;
}

int trash_get(struct fsm *f, uint64_t dir, uint64_t id, struct kv_value *ret_row, struct fsm_trash *ret)
{
    int r = row_get(f, key_trash(TRASH_NAMES, dir, id), ret_row);

    if (r < 0)
        return r;
    if (!trash_decode(value_slice(ret_row), ret)) {
        kv_value_free(ret_row);
        io_fail(f, -TC_E_DAMAGED);
        return -TC_E_DAMAGED;
    }
    ret->dir = dir;
    ret->id = id;
    return 0;
}

struct kv_iter *trash_oldest(struct fsm *f, struct row_bounds *bounds, uint64_t dir, uint64_t first)
{
    return range_from(f, bounds, key_trash(TRASH_NAMES, dir, first));
}

struct kv_iter *trash_newest(struct fsm *f, struct row_bounds *bounds, uint64_t dir)
{
    return range_down_from(f, bounds, key_trash(TRASH_NAMES, dir, UINT64_MAX));
}

/* ---- quotas of deleted directories ---- */

void trash_quota_save(struct fsm *f, uint64_t dir)
{
    const struct quota_limits *l = quota_limits_of(f, dir);
    uint8_t row[1 + 4 * 8];
    struct rowbuf b = {row, row + sizeof(row), false};

    ASSERT(fsm_level(f) >= LEVEL_RETENTION); /* trash_quota_get() would not find the row, so nothing would delete it. */
    if (!l)
        return;
    put_u8(&b, FSM_FORMAT_VERSION);
    put_u64(&b, l->bytes);
    put_u64(&b, l->soft_bytes);
    put_u64(&b, l->files);
    put_u64(&b, l->soft_files);
    row_put(f, key_trash(TRASH_QUOTAS, dir, 0), row, sizeof(row));
}

bool trash_quota_get(struct fsm *f, uint64_t dir, struct quota_req *ret)
{
    struct kv_value row = {0};
    struct rowget g;

    if (fsm_level(f) < LEVEL_RETENTION || row_get(f, key_trash(TRASH_QUOTAS, dir, 0), &row) < 0)
        return false;
    g = rowget_of(value_slice(&row));
    (void)get_u8(&g);
    *ret = (struct quota_req){.mask = QUOTA_BYTES | QUOTA_SOFT_BYTES | QUOTA_FILES | QUOTA_SOFT_FILES};
    ret->bytes = get_u64(&g);
    ret->soft_bytes = get_u64(&g);
    ret->files = get_u64(&g);
    ret->soft_files = get_u64(&g);
    kv_value_free(&row);
    if (g.bad)
        io_fail(f, -TC_E_DAMAGED);
    return !g.bad;
}

/* ---- retention ---- */

/* Returns the position of @dir in the sorted list, or where it would be inserted. */
static uint32_t keep_at(const struct fsm *f, uint64_t dir)
{
    return LOWER_BOUND(i, f->trash->n_keeps, f->trash->keeps[i].dir < dir);
}

const struct trash_keep *trash_retention_find(const struct fsm *f, uint64_t dir)
{
    uint32_t at = keep_at(f, dir);

    return at < f->trash->n_keeps && f->trash->keeps[at].dir == dir ? &f->trash->keeps[at] : NULL;
}

uint64_t trash_retention_next(const struct fsm *f, uint64_t after)
{
    uint32_t at = LOWER_BOUND(i, f->trash->n_keeps, f->trash->keeps[i].dir <= after);

    return at < f->trash->n_keeps ? f->trash->keeps[at].dir : UINT64_MAX;
}

static void keep_insert(struct fsm *f, uint64_t dir, uint64_t seconds)
{
    uint32_t at = keep_at(f, dir);

    if (at == f->trash->n_keeps || f->trash->keeps[at].dir != dir) {
        f->trash->keeps = tc_realloc(f->trash->keeps, (f->trash->n_keeps + 1) * sizeof(*f->trash->keeps));
        memmove(&f->trash->keeps[at + 1], &f->trash->keeps[at], (f->trash->n_keeps - at) * sizeof(*f->trash->keeps));
        f->trash->n_keeps++;
        dir_skips_end(f, NULL);
    }
    f->trash->keeps[at] = (struct trash_keep){dir, seconds};
}

bool trash_own_retention(struct fsm *f, uint64_t dir, uint64_t *ret_seconds)
{
    const struct trash_keep *keep = trash_retention_find(f, dir);

    if (keep)
        *ret_seconds = keep->seconds;
    return keep;
}

void trash_retention_set(struct fsm *f, uint64_t dir, uint64_t seconds)
{
    uint64_t le = htole64(seconds);

    ASSERT(fsm_level(f) >= LEVEL_TRASH);
    preimage_save_settings(f, dir);
    keep_insert(f, dir, seconds);
    row_put(f, key_trash(TRASH_KEEPS, dir, 0), &le, sizeof(le));
}

void trash_retention_drop(struct fsm *f, uint64_t dir)
{
    uint32_t at = keep_at(f, dir);

    if (!trash_retention_find(f, dir))
        return;
    preimage_save_settings(f, dir);
    f->trash->n_keeps--;
    memmove(&f->trash->keeps[at], &f->trash->keeps[at + 1], (f->trash->n_keeps - at) * sizeof(*f->trash->keeps));
    row_del(f, key_trash(TRASH_KEEPS, dir, 0));
}

void trash_open(struct fsm *f)
{
    f->trash = tc_calloc(1, sizeof(*f->trash));
}

void trash_close(struct fsm *f)
{
    holders_forget(f, 0);
    free(f->trash->keeps);
    free(f->trash);
}

int trash_load(struct fsm *f)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_trash(TRASH_KEEPS, 0, 0), key_trash(TRASH_KEEPS, UINT64_MAX, UINT64_MAX));
    int r = 0;

    f->trash->n_keeps = 0;
    f->trash->known = (struct known_holders){0};
    for (; r == 0 && kv_iter_valid(it); kv_iter_next(it)) {
        struct rowget g = rowget_of(kv_iter_value(it));
        uint64_t seconds = get_u64(&g);

        if (g.bad || kv_iter_key(it).len != 18)
            r = -TC_E_DAMAGED;
        else
            keep_insert(f, key_get_u64(kv_iter_key(it), 2), seconds);
    }
    row_iter_end(f, it);
    return r < 0 ? r : f->io_error;
}

bool trash_has_retentions(const struct fsm *f)
{
    return f->trash->n_keeps > 0;
}

uint64_t trash_retention(struct fsm *f, const struct inode *dir, uint64_t *ret_from)
{
    const struct trash_keep *k = NULL;

    FOR_EACH_ANCESTOR(at, f, f->trash->n_keeps ? dir : NULL, ANCESTRY_FORMER, 0) {
        k = trash_retention_find(f, at->ino);
        if (k)
            break;
    }
    if (ret_from)
        *ret_from = k ? k->dir : 0;
    return k ? k->seconds : f->genesis.trash;
}
