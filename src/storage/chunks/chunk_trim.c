/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Trims and drops. A record's window has few chunks (chunk_store_trim_window()), so that it is applied whole, in the order of the
 * journal: a write behind it in the journal is never taken by it, live no more than in a replay. What a wide window has
 * is sought when it is applied, not before: a write ahead of it in the journal is not missed.
 */
#include "common/base/test_rules.h"
#include "common/wire/map_work.h"
#include "storage/chunks/chunk_find.h"
#include "storage/chunks/chunk_impl.h"
#include "storage/chunks/span_list.h"
#include "storage/stripes/stripe_format.h"

#define TRIM_ROW_UNITS 80u /* at most, for loading and trimming a chunk or one of its history chunks */

static int trim_chunk(struct chunk_store *cs, const struct chunk_trim_op *op, const struct chunk_key *key)
{
    struct chunk *c;
    int r = chunk_get(cs, key, false, &c);
    const uint64_t blocks = cs->n_blocks + cs->n_stubs;

    if (r < 0)
        return r == -TC_E_NOENT ? 0 : r;
    chunk_trim_one(cs, c, op);
    chunk_put(cs, c);
    /* The final trim of this dead inode may not reach these blocks' stripes (PROTOCOL 23.13). A walk makes up for a failure. */
    if (cs->spans && op->epoch == UINT64_MAX && op->n_kept && cs->n_blocks + cs->n_stubs < blocks)
        (void)span_list_note(cs->spans, key->ino, key->index / SPAN_CHUNKS, SPAN_URGENT);
    return 0;
}

static int trim_window(struct chunk_store *cs, const struct chunk_trim_op *op)
{
    struct chunk_key key = chunk_key_of(op->ino, (uint32_t)op->from, op->pg_count);
    struct chunk_find find;
    int r;

    if (op->to - op->from == 1)
        return trim_chunk(cs, op, &key);
    chunk_find_init(&find, op->ino, (uint32_t)op->from, (uint32_t)op->to, op->pg_count);
    while ((r = chunk_store_find(cs, &find, NULL, &key)) > 0) {
        r = trim_chunk(cs, op, &key);
        if (r < 0)
            break;
    }
    return r;
}

static int by_number(const void *a, const void *b)
{
    uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

    return x < y ? -1 : x > y;
}

int trim_apply(struct chunk_store *cs, const struct chunk_trim_op *op)
{
    struct chunk_trim_op sorted = *op;
    uint32_t *kept = NULL;
    int r;

    cs->gc_cursor = MAX(cs->gc_cursor, op->gc_id);
    if (op->from >= op->to)
        return 0;
    for (uint32_t i = 1; i < op->n_kept && !kept; i++) {
        if (op->kept[i - 1] <= op->kept[i])
            continue;
        /* The list comes from the network, and a binary search that missed a snapshot would delete its data. */
        sorted.kept = kept = memcpy(tc_malloc(op->n_kept * sizeof(*kept)), op->kept, op->n_kept * sizeof(*kept));
        qsort(kept, op->n_kept, sizeof(*kept), by_number);
    }
    r = trim_window(cs, &sorted);
    free(kept);
    return r;
}

/* ---- choosing windows -------------------------------------------------------------------------------------- */

static uint64_t trim_units(struct chunk_store *cs, const struct chunk_trim_op *op, const struct chunk_key *key)
{
    uint64_t units = TRIM_ROW_UNITS;
    struct chunk *c;

    if (cs->older_used && chunk_get(cs, key, false, &c) == 0) { /* Applying the trim meets any error again. */
        units += (uint64_t)history_trim_rows(c, op) * TRIM_ROW_UNITS + (c->older ? c->older->n / SCANNED_PER_UNIT : 0);
        chunk_put(cs, c);
    }
    return units;
}

/*
 * With the file table, the windows adjoin, and so they also cover the writes that are ahead of them in the journal. Without it, a wide
 * range is covered only where the search has found chunks, and the scrub deletes any that such a write has created in between.
 */
int chunk_store_trim_window(struct chunk_store *cs, struct chunk_find *f, const struct work_budget *budget, struct chunk_trim_op *op,
                            uint64_t *ret_units)
{
    bool adjoins = file_table_is_complete(cs) || f->to - op->to <= TRIM_CHUNKS_MAX;
    uint64_t begun = work_done(), units = 0;
    struct chunk_key key;
    int r = 1;

    op->from = op->to;
    if (f->to - op->from == 1) { /* A small file needs no search. */
        op->to = f->to;
        key = chunk_key_of(f->ino, f->to - 1, f->pg_count);
        *ret_units = trim_units(cs, op, &key);
        return 1;
    }
    while (units < WORK_BUDGET && (r = chunk_store_find(cs, f, budget, &key)) > 0) {
        if (!adjoins && !units) {
            op->from = key.index;
        } else if (!adjoins && key.index - op->from >= TRIM_CHUNKS_MAX) {
            f->at--; /* It begins the next window. */
            break;
        }
        op->to = key.index + 1;
        units += trim_units(cs, op, &key);
    }
    if (r < 0 && r != -TC_E_AGAIN)
        return r;
    if (adjoins && r == 0)
        op->to = f->to;
    else if (adjoins && !f->by_group && f->at == f->n) /* The search of an empty stretch has used up the budget. */
        op->to = f->from;
    if (file_table_is_complete(cs)) /* Applying the trim repeats the search. */
        units += work_done() - begun;
    else
        units += (op->to - op->from) * (WORK_ROW_UNITS + 1);
    *ret_units = units;
    return r == 0;
}

/* ---- operations -------------------------------------------------------------------------------------------- */

static uint32_t removed_slot(uint64_t ino)
{
    return (uint32_t)(ino * UINT64_C(0x9e3779b97f4a7c15) >> 49); /* neighbours take different ones */
}

void chunk_store_removed(struct chunk_store *cs, uint64_t ino)
{
    cs->removed[removed_slot(ino)] = ino;
}

void chunk_store_forget_removed(struct chunk_store *cs)
{
    memset(cs->removed, 0, sizeof cs->removed);
}

bool was_removed(const struct chunk_store *cs, uint64_t ino)
{
    return cs->removed[removed_slot(ino)] == ino && TC_RULE(GONE_REFUSED);
}

uint32_t *deletions_in_flight(struct chunk_store *cs, uint64_t ino)
{
    return &cs->deletions[removed_slot(ino) % ARRAY_SIZE(cs->deletions)];
}

static void trim_done(struct journal_req *req, int status)
{
    struct chunk_trim_op *op = container_of(req, struct chunk_trim_op, req);
    struct chunk_store *cs = op->cs;

    cs_append_done(cs);
    (*deletions_in_flight(cs, op->ino))--;
    free(op->own);
    op->own = NULL;
    if (status == 0) {
        int r = trim_apply(cs, op);

        if (r < 0)
            cs_fail(cs, r, "index write failed");
        cs_apply_pos(cs, req->end);
        merge_kick(cs);
    } else if (status != -TC_E_NOSPC) {
        cs_fail(cs, status, "journal write failed");
    }
    op->done(op, status);
}

int chunk_store_trim(struct chunk_store *cs, struct chunk_trim_op *op)
{
    size_t bytes = rec_trim_bytes(op);
    int r;

    ASSERT(op->pg_count && op->from <= op->to && op->to <= UINT32_MAX);
    op->cs = cs;
    op->req = (struct journal_req){.done = trim_done};
    op->own = bytes > sizeof op->record ? tc_malloc(bytes) : NULL;
    op->iov = (struct iovec){op->own ? op->own : op->record, bytes};
    rec_put_trim(op->iov.iov_base, op);
    r = cs_append(cs, &op->iov, 1, &op->req);
    *deletions_in_flight(cs, op->ino) += r == 0;
    if (r < 0) {
        free(op->own);
        op->own = NULL;
    }
    return r;
}

static void drop_done(struct journal_req *req, int status)
{
    struct chunk_drop_op *op = container_of(req, struct chunk_drop_op, req);
    struct chunk_store *cs = op->cs;
    struct chunk *c;
    int r;

    cs_append_done(cs);
    (*deletions_in_flight(cs, op->key.ino))--;
    if (status == 0) {
        r = chunk_get(cs, &op->key, false, &c);
        if (r == 0) {
            chunk_drop_one(cs, c, slice_of("", 0));
            chunk_put(cs, c);
        } else if (r != -TC_E_NOENT) {
            cs_fail(cs, r, "index write failed");
        }
        cs_apply_pos(cs, req->end);
        merge_kick(cs);
    } else if (status != -TC_E_NOSPC) {
        cs_fail(cs, status, "journal write failed");
    }
    op->done(op, status);
}

int chunk_store_drop(struct chunk_store *cs, struct chunk_drop_op *op)
{
    int r;

    op->cs = cs;
    op->req = (struct journal_req){.done = drop_done};
    op->iov = (struct iovec){op->record, rec_put_drop(op->record, &op->key)};
    r = cs_append(cs, &op->iov, 1, &op->req);
    *deletions_in_flight(cs, op->key.ino) += r == 0;
    return r;
}
