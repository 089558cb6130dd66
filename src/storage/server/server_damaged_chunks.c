/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Answers DAMAGED_CHUNKS from the index. A placement group with a corrupt block has no digest (PROTOCOL 6.6), so only such groups are
 * listed, and a healthy node answers from memory.
 */
#include "common/base/work.h"
#include "storage/chunks/chunk_digests.h"
#include "storage/chunks/chunk_file_gaps.h"
#include "storage/server/server_int.h"

#define ROWS_MAX 512u

/* Advances @at to the first group that has to be listed, and returns whether it found one. */
static bool find_group(struct storage_server *s, struct damaged_chunks_req *at)
{
    const struct work_budget budget = work_budget();

    for (; at->pg < s->map->pg_count && work_left(&budget); at->pg++) {
        if (!chunk_store_digest(s->cs, at->pg, NULL) && map_is_c1(&s->map->pgs[at->pg], s->id.store))
            return true;
    }
    return false;
}

/* Adds a corrupt chunk, and its file's gap if it is the first of that file in the page. */
static int add_chunk(struct storage_server *s, uint64_t pg, struct chunk_id id, struct damaged_chunks_res *res)
{
    const bool first = !res->chunks.n || res->chunks.items[res->chunks.n - 1].ino != id.ino;
    const int r = first ? chunk_store_file_gap(s->cs, pg, id.ino, &res->gaps.items[res->gaps.n]) : 0;

    res->chunks.items[res->chunks.n++] = id;
    res->gaps.n += r > 0;
    return MIN(r, 0);
}

static int list_page(struct storage_server *s, struct damaged_chunks_res *res)
{
    struct chunk_digest *rows = tc_calloc(ROWS_MAX, sizeof(*rows));
    struct damaged_chunks_req *at = &res->next;
    struct chunk_key after = {at->pg, at->after.ino, at->after.index, 0};
    uint32_t n = ROWS_MAX;
    bool eof;
    int r = chunk_store_manifest(s->cs, at->pg, at->has_after ? &after : NULL, rows, &n, &eof);

    for (uint32_t i = 0; r == 0 && i < n; i++) {
        at->after = (struct chunk_id){rows[i].key.ino, rows[i].key.index};
        if (rows[i].damaged)
            r = add_chunk(s, at->pg, at->after, res);
    }
    at->has_after = !eof;
    at->pg += eof;
    free(rows);
    return r;
}

void handle_damaged_chunks(struct request *q)
{
    struct storage_server *s = q->s;
    struct chunk_id chunks[ROWS_MAX];
    struct file_gap gaps[ROWS_MAX];
    struct damaged_chunks_res res = {.chunks.items = chunks, .gaps.items = gaps, .next = q->u.damaged_chunks};
    int r = res.next.pg >= s->map->pg_count ? -TC_E_INVAL : 0;

    if (r == 0 && (res.next.has_after || find_group(s, &res.next)))
        r = list_page(s, &res);
    res.has_next = r == 0 && res.next.pg < s->map->pg_count;
    request_reply(q, r, r == 0 ? &damaged_chunks_res_schema : NULL, &res, NULL);
}
