/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Answers CHUNK_SURVEY, with which the leader finds the data that was written after the backup from which the metadata was restored
 * (PROTOCOL 1.13).
 *
 * For a range of inodes and of placement groups, the reply describes each chunk as it was at the restore, that is, below a given snapshot
 * generation: its newest version, the file size and mtime that were stored with that version, and the number and end of its data blocks.
 * Replies come in pages with a cursor. Groups of which this node is not a current replica are skipped, and one that still has stale data
 * gives BUSY. Only the index is read, and nothing is changed.
 */
#include "common/base/work.h"
#include "storage/chunks/chunk_gaps.h"
#include "storage/repair/refill.h"
#include "storage/server/server_int.h"

#define FIRST_LISTING 4u /* a group often has no chunk in the range, and whatever is listed beyond the range is wasted */

struct page {
    struct chunk_read reads[SURVEY_CHUNKS_MAX];
    struct surveyed_chunk chunks[SURVEY_CHUNKS_MAX];
    uint32_t n;
    struct survey_cursor next;
};

/* Adds chunks of the group at p->next, and advances that to the next group unless the page is full. */
static int list_group(struct storage_server *s, const struct chunk_survey_req *req, const struct work_budget *budget, struct page *p)
{
    struct chunk_digest listed[64];
    struct chunk_key after = {p->next.pg, p->next.ino - (p->next.index == 0), p->next.index - 1, 0};
    bool eof = false;

    if (chunk_store_gap(s->cs, p->next.pg).rows.any && !refill_awaits_leader(s, p->next.pg))
        return -TC_E_BUSY; /* The reply would leave out lost chunks that other replicas may have (PROTOCOL 4.15). */
    if (p->next.ino < req->from)
        after = (struct chunk_key){p->next.pg, req->from - 1, UINT32_MAX, 0};
    for (uint32_t want = FIRST_LISTING; !eof; want = MIN(2 * want, (uint32_t)ARRAY_SIZE(listed))) {
        uint32_t n = want;
        int r = chunk_store_manifest(s->cs, p->next.pg, &after, listed, &n, &eof);

        if (r < 0)
            return r;
        for (uint32_t i = 0; i < n; i++) {
            after = listed[i].key;
            if (after.ino >= req->to) {
                eof = true;
                break;
            }
            if (p->n == SURVEY_CHUNKS_MAX || (p->n && i == 0 && !work_left(budget))) {
                p->next = (struct survey_cursor){p->next.pg, after.ino, after.index};
                return 0;
            }
            p->reads[p->n++] = (struct chunk_read){.key = after, .count = BLOCKS_PER_CHUNK, .below = req->below};
        }
    }
    p->next = (struct survey_cursor){.pg = p->next.pg + 1};
    return 0;
}

static struct surveyed_chunk describe(struct storage_server *s, const struct chunk_read *rd)
{
    struct surveyed_chunk c = {.at = {(uint32_t)rd->key.pg, rd->key.ino, rd->key.index}, .has_at = true};
    struct chunk_pair pair;

    if (chunk_store_pair(s->cs, &rd->key, &pair) == 0 && epoch_gen(pair.vepoch) < rd->below) {
        c.vepoch = pair.vepoch;
        c.vseq = pair.vseq;
        c.size = pair.size;
        c.mtime = pair.mtime;
    }
    for (uint32_t i = 0; i < rd->count; i++) {
        const struct chunk_block *b = &rd->blocks[i];

        if (b->vepoch > c.vepoch || (b->vepoch == c.vepoch && b->vseq > c.vseq)) {
            c.vepoch = b->vepoch;
            c.vseq = b->vseq;
            c.size = c.mtime = 0;
        }
        if (b->kind == RUN_DATA || (b->kind == RUN_UNKNOWN && b->vepoch)) {
            c.blocks++;
            c.end = i + 1;
        }
    }
    return c;
}

static void page_read(struct chunk_read_op *op)
{
    struct request *q = container_of(op, struct request, op.read);
    struct page *p = q->items;
    struct chunk_survey_res res = {.items.items = p->chunks, .next = p->next, .has_next = true};
    int status = 0;

    for (uint32_t i = 0; i < p->n && status == 0; i++) {
        status = p->reads[i].status;
        p->chunks[res.items.n] = describe(q->s, &p->reads[i]);
        res.items.n += p->chunks[res.items.n].vepoch != 0;
    }
    request_reply(q, status, status == 0 ? &chunk_survey_res_schema : NULL, &res, NULL);
}

void handle_chunk_survey(struct request *q)
{
    struct storage_server *s = q->s;
    const struct chunk_survey_req *req = &q->u.survey;
    const struct work_budget budget = work_budget();
    struct page *p;
    int r = 0;

    if (!req->below || !req->from || req->pg_to > s->map->pg_count || req->at.pg >= req->pg_to || req->pg_to - req->at.pg > SURVEY_PGS_MAX)
        r = -TC_E_INVAL;
    p = q->items = tc_calloc(1, sizeof(*p));
    p->next = req->at;
    while (r == 0 && p->next.pg < req->pg_to && p->n < SURVEY_CHUNKS_MAX && work_left(&budget)) {
        if (map_is_c1(&s->map->pgs[p->next.pg], s->id.store))
            r = joined_has_leftovers(s, p->next.pg) ? -TC_E_BUSY : list_group(s, req, &budget, p);
        else
            p->next = (struct survey_cursor){.pg = p->next.pg + 1};
    }
    if (r < 0) {
        request_reply(q, r, NULL, NULL, NULL);
        return;
    }
    q->op.read = (struct chunk_read_op){.items = p->reads, .n = p->n, .done = page_read};
    chunk_store_read(s->cs, &q->op.read);
}
