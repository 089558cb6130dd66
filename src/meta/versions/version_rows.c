/* SPDX-License-Identifier: Apache-2.0 */
/* Implements version_rows.h. Snapshots do not see these rows, so they are written without pre-images. */
#include "meta/versions/version_rows.h"

#define ROW_WORDS(r) {&(r)->id, &(r)->ino, &(r)->time, &(r)->superseded, &(r)->older, &(r)->newer, \
                      &(r)->gap_from, &(r)->hole_from, &(r)->hole_to, &(r)->origin}
#define OLD_WORDS 6U /* below LEVEL_POSIX */

/* ---- Keys ---- */

struct key key_versions(enum versions_table table, uint64_t ino)
{
    struct key k = {.b = {TAB_VERSIONS, (uint8_t)table}, .n = LONG_KEY_HEAD};
    const uint64_t be = htobe64(ino);

    memcpy(k.b + 2, &be, sizeof(be));
    return k;
}

struct slice long_key_of(enum versions_table table, const struct version_key *k, uint64_t number, struct long_key *room)
{
    const struct key head = key_versions(table, k->root->ino);
    struct rowbuf b = {room->b, room->b + sizeof(room->b), false};
    const uint64_t be = htobe64(~number);

    put_bytes(&b, head.b, head.n);
    put_bytes(&b, k->text, k->n);
    put_u8(&b, 0);
    put_bytes(&b, &be, sizeof(be));
    room->n = (size_t)(b.p - room->b);
    return slice_of(room->b, room->n);
}

/* S3 cannot change a key with such a component, so nothing could delete its rows. */
static bool is_reserved(struct wire_str name)
{
    static const char *const names[] = {SNAPSHOTS_NAME, ".tercet"};

    for (size_t i = 0; i < ARRAY_SIZE(names); i++) {
        if (name.n == strlen(names[i]) && memcmp(name.p, names[i], name.n) == 0)
            return true;
    }
    return false;
}

static bool key_prepend(struct version_key *k, struct wire_str text)
{
    if (text.n > VERSION_KEY_MAX - k->n || is_reserved(text))
        return false;
    memmove(k->text + text.n, k->text, k->n);
    if (text.n)
        memcpy(k->text, text.p, text.n);
    k->n += text.n;
    return true;
}

static bool key_prepend_dir(struct fsm *f, struct version_key *k, const struct inode *dir)
{
    struct kv_value v = {0};
    struct wire_str name;
    uint32_t mode;
    uint64_t ino;
    bool ok = row_get(f, key_u64x2(TAB_DENTRY, dir->parent, dir->cookie), &v) == 0 && dslot_decode(value_slice(&v), &ino, &mode, &name) &&
              ino == dir->ino && key_prepend(k, wire_str_of("/")) && key_prepend(k, name);

    kv_value_free(&v);
    return ok;
}

bool version_key_at(struct fsm *f, struct inode *root, const struct inode *dir, struct wire_str name, struct version_key *out)
{
    out->root = root;
    out->n = 0;
    if (!key_prepend(out, name))
        return false;
    while (dir && dir != root && key_prepend_dir(f, out, dir))
        dir = fsm_inode_get(f, dir->parent);
    return dir == root;
}

bool version_key_of(struct fsm *f, const struct inode *in, struct version_key *out)
{
    struct kv_value v = {0};
    bool ok = row_get(f, key_versions(VERSIONS_INODES, in->ino), &v) == 0;

    if (ok) {
        struct rowget g = rowget_of(value_slice(&v));

        out->root = fsm_inode_get(f, get_u64(&g));
        out->n = 0;
        ok = out->root && key_prepend(out, (struct wire_str){(const char *)g.p, (uint32_t)(g.end - g.p)});
    }
    kv_value_free(&v);
    if (!ok)
        io_fail(f, -TC_E_DAMAGED);
    return ok;
}

/* ---- Reading ---- */

struct kv_iter *version_inodes(struct fsm *f, struct row_bounds *bounds, uint64_t from)
{
    return row_iter(f, bounds, key_versions(VERSIONS_INODES, from), key_versions(VERSIONS_INODES, UINT64_MAX));
}

uint64_t version_inode_at(struct kv_iter *it)
{
    return key_get_u64(kv_iter_key(it), 2);
}

static bool long_get(struct fsm *f, struct slice key, struct kv_value *ret)
{
    int r;

    if (!f->has_pending || !pending_get(f, key, ret, &r))
        r = kv_get(f->kv, key, ret);
    if (r < 0 && r != -TC_E_NOENT)
        io_fail(f, r);
    return r == 0;
}

struct version_row version_row_decode(struct fsm *f, struct slice key, struct slice value, struct wire_str *ret_key)
{
    const size_t len = key.len - LONG_KEY_HEAD - LONG_KEY_TAIL;
    struct rowget g = rowget_of(value);
    struct version_row row = {0};
    uint64_t *const words[] = ROW_WORDS(&row);
    const uint8_t format = get_u8(&g);
    const bool is_old = value.len <= 1 + (OLD_WORDS * sizeof(uint64_t));

    for (size_t i = 0; i < (is_old ? OLD_WORDS : ARRAY_SIZE(words)); i++)
        *words[i] = get_u64(&g);
    if (is_old && !row.older)
        row.gap_from = 1; /* Nothing says whether older rows have been deleted. */
    if (g.bad || format != FSM_FORMAT_VERSION || len > VERSION_KEY_MAX) {
        io_fail(f, -TC_E_DAMAGED);
        return (struct version_row){0};
    }
    row.seq = ~key_get_u64(key, key.len - sizeof(row.seq));
    *ret_key = (struct wire_str){(const char *)key.data + LONG_KEY_HEAD, (uint32_t)len};
    return row;
}

struct version_row version_row_get(struct fsm *f, const struct version_key *k, uint64_t seq)
{
    struct long_key room;
    const struct slice key = long_key_of(VERSIONS_ROWS, k, seq, &room);
    struct version_row row = {0};
    struct kv_value v = {0};

    if (seq && long_get(f, key, &v))
        row = version_row_decode(f, key, value_slice(&v), &(struct wire_str){0});
    kv_value_free(&v);
    return row;
}

static uint64_t alias_get(struct fsm *f, const struct version_key *k, uint64_t id)
{
    struct kv_value v = {0};
    struct long_key room;
    uint64_t seq = 0;

    if (long_get(f, long_key_of(VERSIONS_ALIASES, k, id, &room), &v)) {
        struct rowget g = rowget_of(value_slice(&v));

        seq = get_u64(&g);
    }
    kv_value_free(&v);
    return seq;
}

struct version_row version_row_find(struct fsm *f, const struct version_key *k, uint64_t id)
{
    const struct version_row row = version_row_get(f, k, !id || version_id_is_alias(id) ? alias_get(f, k, id) : id);

    return !id || row.id == id ? row : (struct version_row){0};
}

/* ---- Writing ---- */

/* An empty @value deletes the row. */
static void long_set(struct fsm *f, struct slice key, struct slice value)
{
    if (!f->has_pending)
        pending_begin(f); /* until usage_finish() */
    pending_put(f, key, value, value.len == 0);
    f->changes++;
    if (value.len)
        kv_batch_put(f->batch, key, value);
    else
        kv_batch_del(f->batch, key);
}

static void alias_set(struct fsm *f, const struct version_key *k, uint64_t id, uint64_t seq)
{
    const uint64_t le = htole64(seq);
    struct long_key room;

    long_set(f, long_key_of(VERSIONS_ALIASES, k, id, &room), slice_of(&le, seq ? sizeof(le) : 0));
}

void version_row_save(struct fsm *f, const struct version_key *k, const struct version_row *row)
{
    const uint64_t *const words[] = ROW_WORDS(row);
    uint8_t value[1 + ARRAY_SIZE(words) * sizeof(uint64_t)];
    struct rowbuf b = {value, value + sizeof(value), false};
    struct long_key room;

    put_u8(&b, FSM_FORMAT_VERSION);
    for (size_t i = 0; i < (fsm_level(f) >= LEVEL_POSIX ? ARRAY_SIZE(words) : OLD_WORDS); i++)
        put_u64(&b, *words[i]);
    if (row->seq)
        long_set(f, long_key_of(VERSIONS_ROWS, k, row->seq, &room), slice_of(value, (size_t)(b.p - value)));
}

void version_row_doubt(struct version_row *row, uint64_t from, uint64_t to)
{
    if (from >= to)
        return;
    row->hole_from = row->hole_to ? MIN(row->hole_from, from) : from;
    row->hole_to = MAX(row->hole_to, to);
}

void version_usage(struct fsm *f, const struct version_key *k, const struct inode *in, int sign)
{
    usage_adjust(f, k->root, &(struct fsm_below){.files = (uint64_t)sign, .bytes = in ? (uint64_t)sign * in->size : 0});
}

/* Makes @in, which is NULL for a marker, the inode of the row @id. If @id is 0, it ceases to be that of its row. */
static void inode_bind(struct fsm *f, const struct version_key *k, struct inode *in, uint64_t id)
{
    uint8_t value[sizeof(uint64_t) + VERSION_KEY_MAX];
    struct rowbuf b = {value, value + sizeof(value), false};
    struct key key;

    if (!in || in->nlink == 0)
        version_usage(f, k, in, id ? 1 : -1);
    if (!in)
        return;
    ASSERT(!in->has_lease && in->nlink <= 1 && !in->trash.names && !in->version != !id);
    put_u64(&b, k->root->ino);
    put_bytes(&b, k->text, k->n);
    key = key_versions(VERSIONS_INODES, in->ino);
    long_set(f, key_slice(&key), slice_of(value, id ? (size_t)(b.p - value) : 0));
    in->version = id;
    inode_touch(f, in);
}

/* S3 clients order a key's rows by their times, in milliseconds. A row from a clock that was ahead must not postdate all later ones. */
static uint64_t time_after(const struct fsm *f, const struct version_row *last, uint64_t time)
{
    return last->seq && last->time < f->now + NS_PER_S ? MAX(time, last->time + NS_PER_MS) : time;
}

uint64_t version_row_append(struct fsm *f, const struct version_key *k, struct inode *in, uint64_t alias, uint64_t time)
{
    struct version_row last = version_row_find(f, k, 0);
    /* Restores bump the counter of inode numbers, so no ID is issued twice (PROTOCOL 1.10). */
    struct version_row row = {.seq = f->next_ino++, .ino = in ? in->ino : 0, .time = time_after(f, &last, time), .older = last.seq};

    row.id = alias && !alias_get(f, k, alias) ? alias : row.seq;
    last.newer = row.seq;
    last.superseded = MAX(f->now, UINT64_C(1));
    version_row_save(f, k, &last);
    version_row_save(f, k, &row);
    alias_set(f, k, 0, row.seq);
    if (row.id == alias)
        alias_set(f, k, alias, row.seq);
    inode_bind(f, k, in, row.id);
    k->root->version_rows++;
    inode_dirty(f, k->root);
    return row.id;
}

void version_row_pass(struct fsm *f, const struct version_key *k, struct inode *in, struct inode *clone)
{
    struct version_row row = version_row_find(f, k, in->version);

    if (row.ino != in->ino) {
        io_fail(f, -TC_E_DAMAGED);
        return;
    }
    row.ino = clone->ino;
    clone->barrier = in->barrier;
    in->barrier = 0;
    version_row_save(f, k, &row);
    inode_bind(f, k, in, 0);
    inode_bind(f, k, clone, row.id);
}

struct inode *version_row_remove(struct fsm *f, const struct version_key *k, uint64_t seq)
{
    const struct version_row row = version_row_get(f, k, seq);
    struct version_row older = version_row_get(f, k, row.older), newer = version_row_get(f, k, row.newer);
    struct inode *in = row.ino ? fsm_inode_get(f, row.ino) : NULL;
    struct long_key room;

    if (!row.seq || older.seq != row.older || newer.seq != row.newer || (row.ino && (!in || in->version != row.id))) {
        io_fail(f, -TC_E_DAMAGED);
        return NULL;
    }
    older.newer = row.newer;
    newer.older = row.older;
    if (row.gap_from || !row.older) { /* After an older row, its `superseded` shows the gap. */
        const uint64_t own = row.ino ? row.time : row.hole_to ? row.hole_from : row.superseded;
        const uint64_t from = row.gap_from ? row.gap_from : MIN(own, row.superseded);

        newer.gap_from = newer.gap_from ? MIN(newer.gap_from, from) : from;
    }
    if (!row.newer) {
        version_row_doubt(&older, older.superseded, f->now);
        older.superseded = 0;
        alias_set(f, k, 0, row.older);
    }
    version_row_save(f, k, &older);
    version_row_save(f, k, &newer);
    long_set(f, long_key_of(VERSIONS_ROWS, k, seq, &room), slice_of(NULL, 0));
    if (version_id_is_alias(row.id))
        alias_set(f, k, row.id, 0);
    inode_bind(f, k, in, 0);
    k->root->version_rows--;
    inode_dirty(f, k->root);
    return in;
}
