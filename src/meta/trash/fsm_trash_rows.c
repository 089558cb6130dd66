/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rows of the trash (PROTOCOL 14), and how long directories keep what is removed from them. docs/DISK_FORMAT.md has the forms.
 *
 * Few directories say anything for themselves. So what they say is in memory, too, and a removal asks no row for it.
 */
#include "meta/fsm/fsm_int.h"

struct key key_trash(enum trash_rows rows, uint64_t a, uint64_t b)
{
    struct key k = key_u64x2(TAB_TRASH, a, b);

    memmove(k.b + 2, k.b + 1, k.n - 1);
    k.b[1] = (uint8_t)rows;
    k.n++;
    return k;
}

/* ---- names ----------------------------------------------------------------------------------- */

void trash_put(struct fsm *f, const struct fsm_trash *t)
{
    const uint64_t words[] = {t->ino, t->removed, t->until, t->session, t->files, t->bytes};
    uint8_t row[2 + sizeof(words) + NAME_LEN_MAX];
    struct rowbuf b = {row, row + sizeof(row), false};
    uint64_t dir = htobe64(t->dir);

    put_u8(&b, FSM_FORMAT_VERSION);
    put_u8(&b, (uint8_t)((t->mode & S_IFMT) >> 12));
    for (size_t i = 0; i < ARRAY_SIZE(words); i++)
        put_u64(&b, words[i]);
    put_bytes(&b, t->name.p, t->name.n);
    row_put(f, key_trash(TRASH_NAMES, t->dir, t->id), row, (size_t)(b.p - row));
    row_put(f, key_trash(TRASH_TIMES, t->until, t->id), &dir, sizeof(dir));
}

bool trash_decode(struct slice row, struct fsm_trash *ret)
{
    uint64_t *const words[] = {&ret->ino, &ret->removed, &ret->until, &ret->session, &ret->files, &ret->bytes};
    struct rowget g = rowget_of(row);
    uint8_t version = get_u8(&g);

    ret->mode = (uint32_t)get_u8(&g) << 12;
    for (size_t i = 0; i < ARRAY_SIZE(words); i++)
        *words[i] = get_u64(&g);
    ret->name = (struct wire_str){(const char *)g.p, (uint32_t)(g.end - g.p)};
    return !g.bad && version == FSM_FORMAT_VERSION;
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

/* ---- how long -------------------------------------------------------------------------------- */

/* Where @dir is, or would be. */
static uint32_t keep_at(const struct fsm *f, uint64_t dir)
{
    uint32_t lo = 0, hi = f->n_keeps;

    while (lo < hi) {
        uint32_t mid = lo + (hi - lo) / 2;

        if (f->keeps[mid].dir < dir)
            lo = mid + 1;
        else
            hi = mid;
    }
    return lo;
}

const struct trash_keep *trash_keep_find(const struct fsm *f, uint64_t dir)
{
    uint32_t at = keep_at(f, dir);

    return at < f->n_keeps && f->keeps[at].dir == dir ? &f->keeps[at] : NULL;
}

static void keep_insert(struct fsm *f, uint64_t dir, uint64_t seconds)
{
    uint32_t at = keep_at(f, dir);

    if (at == f->n_keeps || f->keeps[at].dir != dir) {
        f->keeps = tc_realloc(f->keeps, (f->n_keeps + 1) * sizeof(*f->keeps));
        memmove(&f->keeps[at + 1], &f->keeps[at], (f->n_keeps - at) * sizeof(*f->keeps));
        f->n_keeps++;
    }
    f->keeps[at] = (struct trash_keep){dir, seconds};
}

void trash_keep_set(struct fsm *f, uint64_t dir, uint64_t seconds)
{
    uint64_t le = htole64(seconds);

    keep_insert(f, dir, seconds);
    row_put(f, key_trash(TRASH_KEEPS, dir, 0), &le, sizeof(le));
}

void trash_keep_drop(struct fsm *f, uint64_t dir)
{
    uint32_t at = keep_at(f, dir);

    if (!trash_keep_find(f, dir))
        return;
    f->n_keeps--;
    memmove(&f->keeps[at], &f->keeps[at + 1], (f->n_keeps - at) * sizeof(*f->keeps));
    row_del(f, key_trash(TRASH_KEEPS, dir, 0));
}

int trash_load(struct fsm *f)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_trash(TRASH_KEEPS, 0, 0), key_trash(TRASH_KEEPS, UINT64_MAX, UINT64_MAX));
    int r = 0;

    f->n_keeps = 0;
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

uint64_t trash_keep_of(struct fsm *f, const struct inode *dir, uint64_t *ret_from)
{
    const struct trash_keep *k = NULL;

    for (; f->n_keeps && dir; dir = fsm_inode_get(f, dir->parent)) {
        k = trash_keep_find(f, dir->ino);
        if (k || dir->ino == INO_ROOT)
            break;
    }
    if (ret_from)
        *ret_from = k ? k->dir : 0;
    return k ? k->seconds : f->genesis.trash;
}
