/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements refill_files.h.
 *
 *   ask the leader for a page ──► go through the chunks of its files, in bounded steps ──► done
 *               ▲                                     │
 *               └─────────────────────────────────────┘
 */
#include "storage/repair/refill_files.h"

#include "common/base/work.h"
#include "storage/chunks/chunk_file_gaps.h"

#define CALL_NS (2 * NS_PER_S)
#define NOTE_ROWS 4u /* A placeholder takes one lookup, and three rows that are written only at the end of the step. */
#define GAP_ROWS 8u  /* A file gap is written at once, together with the totals. */

static void finish(struct refill_files *pass, int status)
{
    refill_files_cancel(pass);
    pass->done(pass, status);
}

static void on_page(struct rpc_call *call, const struct rpc_reply *reply)
{
    struct refill_files *pass = container_of(call, struct refill_files, call);
    int r = reply->status;

    if (pass->s->closing)
        return;
    wire_arena_reset(&pass->arena);
    if (r == 0)
        r = wire_decode(reply->body, &file_sizes_res_schema, &pass->arena, &pass->page);
    if (r == 0 && pass->page.next && pass->page.next <= pass->req.first)
        r = -TC_E_BAD_MESSAGE;
    pass->index = pass->file = 0;
    if (r < 0)
        finish(pass, r);
    else
        env_timer_set(pass->s->env, &pass->timer, env_now(pass->s->env));
}

static void ask(struct refill_files *pass, uint64_t first)
{
    pass->req.first = first;
    pass->call.done = on_page;
    rpc_call(leader_current(pass->s), &pass->call, MSG_FILE_SIZES, &file_sizes_req_schema, &pass->req, NULL, CALL_NS);
}

static int note_chunk(struct refill_files *pass, uint64_t ino, uint32_t index, struct work_budget *budget)
{
    const struct chunk_key key = {map_pg_of(pass->s->map, ino, index), ino, index, 0};

    if (!chunk_span_common(pass->spans[key.pg], (struct chunk_span){true, key, key}).any)
        return 0;
    work_spend(budget, WORK_ROWS, NOTE_ROWS);
    return chunk_store_gap_note(pass->s->cs, &key);
}

/* The group gets a file gap for the chunks that follow those with placeholders, up to @last. */
static int note_rest(struct refill_files *pass, uint64_t ino, uint32_t last, uint64_t pg, struct work_budget *budget)
{
    const struct chunk_span all = {true, {pg, ino, FILE_GAP_FIRST, 0}, {pg, ino, last, 0}}, rest = chunk_span_common(pass->spans[pg], all);
    int r;

    if (!rest.any)
        return 0;
    work_spend(budget, WORK_ROWS, GAP_ROWS);
    r = chunk_store_file_gap_add(pass->s->cs, pg, (struct file_gap){ino, rest.first.index, rest.last.index});
    return MIN(r, 0);
}

static void step(struct env_timer *t)
{
    struct refill_files *pass = container_of(t, struct refill_files, timer);
    struct storage_server *s = pass->s;
    struct work_budget budget = work_budget_exact();
    int r = 0, committed;

    while (work_left(&budget) && pass->file < pass->page.files.n && r == 0) {
        const struct file_size *file = &pass->page.files.items[pass->file];
        const uint32_t last = (uint32_t)MIN((file->size - 1) / CHUNK_SIZE, (uint64_t)UINT32_MAX);

        work_count(WORK_ITEMS, 1);
        work_spend(&budget, WORK_ITEMS, 1);
        if (pass->index < FILE_GAP_FIRST)
            r = note_chunk(pass, file->ino, pass->index, &budget);
        else
            r = note_rest(pass, file->ino, last, pass->index - FILE_GAP_FIRST, &budget);
        if (++pass->index == (last < FILE_GAP_FIRST ? last + 1 : FILE_GAP_FIRST + s->map->pg_count)) {
            pass->file++;
            pass->index = 0;
            r = r < 0 ? r : chunk_store_gap_commit(s->cs); /* The next file may have the same inode. */
        }
    }
    committed = chunk_store_gap_commit(s->cs);
    r = committed < 0 ? committed : r;
    if (r == 0 && pass->file < pass->page.files.n)
        env_timer_set(s->env, &pass->timer, env_now(s->env));
    else if (r == 0 && pass->page.next)
        ask(pass, pass->page.next);
    else
        finish(pass, r);
}

void refill_files_start(struct refill_files *pass)
{
    uint64_t first = UINT64_MAX, last = 0;

    for (const struct chunk_span *span = pass->spans; span < pass->spans + pass->s->map->pg_count; span++) {
        if (!span->any)
            continue;
        first = MIN(first, span->first.ino);
        last = MAX(last, span->last.ino);
    }
    ASSERT(first <= last);
    pass->timer.fn = step;
    pass->req.last = last;
    ask(pass, first);
}

void refill_files_cancel(struct refill_files *pass)
{
    env_timer_cancel(pass->s->env, &pass->timer);
    rpc_cancel(&pass->call);
    wire_arena_fini(&pass->arena);
    pass->arena = (struct wire_arena){0};
}
