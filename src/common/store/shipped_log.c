/* SPDX-License-Identifier: Apache-2.0 */
/* Implements shipped_log.h: encoding and decoding of batches and records. It does no I/O. */
#include "common/store/shipped_log.h"

#include <xxhash.h>

#include "common/base/le.h"

#define MAGIC UINT32_C(0x314c4354) /* "TCL1" */
enum { AT_MAGIC = 8, AT_BYTES = 12, AT_FROM = 16, AT_PREV = 32, RECORD_HEAD = 48 };

void shipped_batch_add(struct buf *batch, struct shipped_entry e)
{
    uint8_t *p = batch->data + batch->len;

    put64(p, e.term);
    put32(p + 8, (uint32_t)e.data.len);
    if (e.data.len)
        memcpy(p + SHIPPED_ENTRY_HEAD, e.data.data, e.data.len);
    batch->len += SHIPPED_ENTRY_HEAD + (uint32_t)e.data.len;
}

bool shipped_batch_next(struct slice *batch, struct shipped_entry *ret)
{
    const uint8_t *p = batch->data;
    size_t len;

    if (batch->len < SHIPPED_ENTRY_HEAD)
        return false;
    len = get32(p + 8);
    if (len > batch->len - SHIPPED_ENTRY_HEAD)
        return false;
    *ret = (struct shipped_entry){get64(p), slice_of(p + SHIPPED_ENTRY_HEAD, len)};
    *batch = slice_of(p + SHIPPED_ENTRY_HEAD + len, batch->len - SHIPPED_ENTRY_HEAD - len);
    return true;
}

uint64_t shipped_entry_sum(struct slice data)
{
    return XXH3_64bits(data.data, data.len) | 1;
}

bool shipped_record_end(const struct shipped_record *r, struct shipped_log *ret)
{
    struct backup_info last = {.term = r->prev.term, .index = r->prev.index};
    struct slice batch = r->batch;
    struct wire_arena arena = {0};
    struct shipped_entry e = {0};
    struct command cmd;

    while (shipped_batch_next(&batch, &e)) {
        if (e.term < last.term || last.index == UINT64_MAX)
            return false;
        last.term = e.term;
        last.index++;
    }
    if (batch.len || !e.data.len)
        return false;
    if (wire_decode(e.data, &command_schema, &arena, &cmd) == 0)
        last.time = cmd.time;
    wire_arena_fini(&arena);
    *ret = (struct shipped_log){.has_from = true, .from = r->from, .has_last = true, .last = last, .sum = shipped_entry_sum(e.data)};
    return true;
}

static void position_put(uint8_t *p, const struct backup_info *at)
{
    put64(p, at->term);
    put64(p + 8, at->index);
}

static struct backup_info position_get(const uint8_t *p)
{
    return (struct backup_info){.term = get64(p), .index = get64(p + 8)};
}

struct buf *shipped_record_encode(const struct shipped_record *r)
{
    struct buf *b = buf_new(RECORD_HEAD + (uint32_t)r->batch.len);

    b->len = RECORD_HEAD + (uint32_t)r->batch.len;
    put32(b->data + AT_MAGIC, MAGIC);
    put32(b->data + AT_BYTES, (uint32_t)r->batch.len);
    position_put(b->data + AT_FROM, &r->from);
    position_put(b->data + AT_PREV, &r->prev);
    memcpy(b->data + RECORD_HEAD, r->batch.data, r->batch.len);
    put64(b->data, XXH3_64bits(b->data + AT_MAGIC, b->len - AT_MAGIC));
    return b;
}

bool shipped_record_next(struct slice *segment, struct shipped_record *ret)
{
    const uint8_t *p = segment->data;
    size_t len;

    if (segment->len < RECORD_HEAD || get32(p + AT_MAGIC) != MAGIC)
        return false;
    len = RECORD_HEAD + (size_t)get32(p + AT_BYTES);
    if (len > segment->len || get64(p) != XXH3_64bits(p + AT_MAGIC, len - AT_MAGIC))
        return false;
    *ret = (struct shipped_record){position_get(p + AT_FROM), position_get(p + AT_PREV), slice_of(p + RECORD_HEAD, len - RECORD_HEAD)};
    *segment = slice_of(p + len, segment->len - len);
    return true;
}
