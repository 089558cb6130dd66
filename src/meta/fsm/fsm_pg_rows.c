/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stores the placement table. Formatting, replacing a node and restoring each change all groups in one log entry, so a large table that
 * is created from LEVEL_BOUNDED on has one row for each *page* of groups. Any other has one for each group. A table never changes its form.
 */
#include "meta/fsm/fsm_int.h"

#include "common/wire/map_work.h"
#include "meta/nodes/fsm_replication.h"

#define PAGE_KEY (UINT64_C(1) << 32) /* added to the number of a page, in its key */

enum {
    UNPAGED_GROUPS_MAX = 4096,
    PAGE_GROUPS = 32,
    RECORD_MAX = 3 + 16 + 2 * (PG_VOTERS_MAX * 8 + 3),
};
static_assert(RECORD_MAX <= UINT8_MAX, "a page stores the length of each record in one byte");

static uint32_t page_count(uint32_t pg_count)
{
    return (pg_count + PAGE_GROUPS - 1) / PAGE_GROUPS;
}

static uint32_t page_end(uint32_t page, uint32_t pg_count)
{
    return MIN((page + 1) * PAGE_GROUPS, pg_count);
}

static void table_alloc(struct fsm *f, bool paged)
{
    ASSERT(!f->pgs);
    f->pgs = tc_calloc(f->genesis.pg_count, sizeof(*f->pgs));
    f->pg_changed = tc_calloc(f->genesis.pg_count, sizeof(*f->pg_changed));
    f->pg_page_dirty = paged ? tc_calloc(page_count(f->genesis.pg_count), sizeof(bool)) : NULL;
}

void pg_table_new(struct fsm *f)
{
    table_alloc(f, fsm_level(f) >= LEVEL_BOUNDED && f->genesis.pg_count > UNPAGED_GROUPS_MAX);
}

static void put_quorums(struct rowbuf *b, struct replication q)
{
    put_u8(b, (uint8_t)q.n);
    put_u8(b, (uint8_t)q.w);
    put_u8(b, (uint8_t)q.r);
}

static struct replication get_quorums(struct rowget *g, uint32_t members, struct replication by_default)
{
    struct replication q;

    if (g->p == g->end)
        return by_default;
    q.n = get_u8(g);
    q.w = get_u8(g);
    q.r = get_u8(g);
    g->bad = g->bad || !replication_valid_for(q, members);
    return q;
}

static size_t pg_encode(const struct fsm *f, uint32_t i, uint8_t out[RECORD_MAX])
{
    const struct map_pg *pg = &f->pgs[i];
    struct rowbuf b = {out, out + RECORD_MAX, false};

    put_u8(&b, FSM_FORMAT_VERSION);
    put_u8(&b, pg->n);
    put_u8(&b, pg->n_next);
    put_u64(&b, pg->epoch);
    put_u64(&b, f->pg_changed[i]);
    for (uint8_t v = 0; v < pg->n; v++)
        put_u64(&b, pg->voters[v]);
    for (uint8_t v = 0; v < pg->n_next; v++)
        put_u64(&b, pg->next[v]);
    if (fsm_level(f) >= LEVEL_REPLICATION) {
        put_quorums(&b, pg->quorums);
        if (pg->n_next)
            put_quorums(&b, pg->next_quorums);
    }
    return (size_t)(b.p - out);
}

static bool pg_decode(struct map_pg *pg, uint64_t *changed, struct slice row, struct replication by_default)
{
    struct rowget g = rowget_of(row);
    uint8_t version = get_u8(&g);

    pg->n = get_u8(&g);
    pg->n_next = get_u8(&g);
    pg->epoch = get_u64(&g);
    *changed = get_u64(&g);
    if (g.bad || version != FSM_FORMAT_VERSION || pg->n > PG_VOTERS_MAX ||
        pg->n_next > PG_VOTERS_MAX)
        return false;
    for (uint8_t v = 0; v < pg->n; v++)
        pg->voters[v] = get_u64(&g);
    for (uint8_t v = 0; v < pg->n_next; v++)
        pg->next[v] = get_u64(&g);
    pg->quorums = get_quorums(&g, pg->n, by_default);
    pg->next_quorums = get_quorums(&g, pg->n_next, by_default);
    return !g.bad;
}

void pg_save(struct fsm *f, uint32_t i)
{
    uint8_t row[RECORD_MAX];

    map_touch(f);
    f->pg_changed[i] = f->map_epoch;
    if (f->pg_page_dirty)
        f->pg_page_dirty[i / PAGE_GROUPS] = true;
    else
        row_put(f, key_u64(TAB_PG, i), row, pg_encode(f, i, row));
}

void pg_pages_flush(struct fsm *f)
{
    for (uint32_t page = 0; f->pg_page_dirty && page < page_count(f->genesis.pg_count); page++) {
        uint8_t row[PAGE_GROUPS * (1 + RECORD_MAX)];
        size_t len = 0;

        if (!f->pg_page_dirty[page])
            continue;
        f->pg_page_dirty[page] = false;
        for (uint32_t i = page * PAGE_GROUPS; i < page_end(page, f->genesis.pg_count); i++) {
            row[len] = (uint8_t)pg_encode(f, i, row + len + 1);
            len += 1U + row[len];
        }
        count_table_pass(PAGE_GROUPS, f->genesis.n);
        row_put(f, key_u64(TAB_PG, PAGE_KEY + page), row, len);
    }
}

/* The groups of one row. */
struct pg_row {
    uint32_t first, n;
    struct map_pg pgs[PAGE_GROUPS];
    uint64_t changed[PAGE_GROUPS];
};

static bool row_decode(const struct genesis *g, uint64_t id, struct slice value, struct pg_row *out)
{
    const struct replication by_default = {g->n, g->w, g->r};
    struct rowget in = rowget_of(value);

    if (id < PAGE_KEY) {
        *out = (struct pg_row){.first = (uint32_t)id, .n = 1};
        return id < g->pg_count && pg_decode(out->pgs, out->changed, value, by_default);
    }
    if (id - PAGE_KEY >= page_count(g->pg_count))
        return false;
    *out = (struct pg_row){.first = (uint32_t)id * PAGE_GROUPS};
    out->n = page_end((uint32_t)id, g->pg_count) - out->first;
    for (uint32_t i = 0; i < out->n; i++) {
        size_t len = get_u8(&in);

        if (in.bad || len > (size_t)(in.end - in.p) || !pg_decode(&out->pgs[i], &out->changed[i], slice_of(in.p, len), by_default))
            return false;
        in.p += len;
    }
    return in.p == in.end;
}

int pg_row_load(struct fsm *f, uint64_t id, struct slice value)
{
    struct pg_row row;

    if (!f->pgs)
        table_alloc(f, id >= PAGE_KEY);
    if ((id >= PAGE_KEY) != (f->pg_page_dirty != NULL) || !row_decode(&f->genesis, id, value, &row))
        return -TC_E_DAMAGED;
    memcpy(f->pgs + row.first, row.pgs, row.n * sizeof(*f->pgs));
    memcpy(f->pg_changed + row.first, row.changed, row.n * sizeof(*f->pg_changed));
    return 0;
}

bool fsm_row_pg(const struct genesis *g, struct slice key, struct slice value, struct map_pg *ret)
{
    struct pg_row row;

    if (key.len != 9 || *(const uint8_t *)key.data != TAB_PG || !row_decode(g, key_get_u64(key, 1), value, &row))
        return false;
    *ret = row.pgs[0];
    for (uint32_t i = 1; i < row.n; i++) {
        if (row.pgs[i].quorums.n < ret->quorums.n)
            *ret = row.pgs[i];
    }
    return true;
}
