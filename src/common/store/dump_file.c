/* SPDX-License-Identifier: Apache-2.0 */
/* Implements dump_file.h. The header and the stream of rows each have an XXH3 checksum of their own. */
#include "common/store/dump_file.h"

#include "common/base/le.h"

#define MAGIC "TCMETA1\n"
enum { VERSION = 1, FIXED_BYTES = 64, SUM_BYTES = 8, TAIL_BYTES = 24, CHECK_STEP_BYTES = 1 << 20 };
enum { AT_VERSION = 8, AT_GENESIS_BYTES = 12, AT_CLUSTER = 16, AT_INDEX = 32, AT_TERM = 40, AT_TIME = 48 };

static XXH3_state_t *sum_new(void)
{
    XXH3_state_t *sum = XXH3_createState();

    ASSERT(sum);
    XXH3_64bits_reset(sum);
    return sum;
}

int dump_head_decode(struct slice bytes, struct wire_arena *arena, struct dump_head *ret)
{
    const uint8_t *p = bytes.data;
    struct genesis g;
    size_t end;

    if (bytes.len < FIXED_BYTES || memcmp(p, MAGIC, AT_VERSION) != 0)
        return -TC_E_INVAL;
    if (get32(p + AT_VERSION) > VERSION)
        return -TC_E_VERSION;
    end = FIXED_BYTES + (size_t)MIN(get32(p + AT_GENESIS_BYTES), (uint32_t)DUMP_HEAD_MAX);
    if (bytes.len < end + SUM_BYTES + DUMP_STREAM_HEAD_BYTES || get64(p + end) != XXH3_64bits(p, end) ||
        memcmp(p + end + SUM_BYTES, DUMP_STREAM_HEAD, DUMP_STREAM_HEAD_BYTES) != 0 ||
        wire_decode(slice_of(p + FIXED_BYTES, end - FIXED_BYTES), &genesis_schema, arena, &g) < 0 || g.cluster.n != 16)
        return -TC_E_DAMAGED;
    *ret = (struct dump_head){.term = get64(p + AT_TERM), .index = get64(p + AT_INDEX), .time = get64(p + AT_TIME), .genesis = g,
                              .bytes = (uint32_t)(end + SUM_BYTES)};
    return 0;
}

struct buf *dump_writer_head(struct dump_writer *w, const struct dump_res *view, struct wire_bin cluster)
{
    uint32_t end = FIXED_BYTES + view->genesis.n;
    struct buf *b = buf_new(end + SUM_BYTES + DUMP_STREAM_HEAD_BYTES);

    ASSERT(!w->sum);
    b->len = end + SUM_BYTES + DUMP_STREAM_HEAD_BYTES;
    memset(b->data, 0, FIXED_BYTES);
    memcpy(b->data, MAGIC, AT_VERSION);
    put32(b->data + AT_VERSION, VERSION);
    put32(b->data + AT_GENESIS_BYTES, view->genesis.n);
    memcpy(b->data + AT_CLUSTER, cluster.p, MIN(cluster.n, 16U));
    put64(b->data + AT_INDEX, view->index);
    put64(b->data + AT_TERM, view->term);
    put64(b->data + AT_TIME, view->time);
    memcpy(b->data + FIXED_BYTES, view->genesis.p, view->genesis.n);
    put64(b->data + end, XXH3_64bits(b->data, end));
    memcpy(b->data + end + SUM_BYTES, DUMP_STREAM_HEAD, DUMP_STREAM_HEAD_BYTES);
    w->sum = sum_new();
    XXH3_64bits_update(w->sum, DUMP_STREAM_HEAD, DUMP_STREAM_HEAD_BYTES);
    return b;
}

void dump_writer_rows(struct dump_writer *w, struct wire_bin rows, uint64_t count)
{
    XXH3_64bits_update(w->sum, rows.p, rows.n);
    w->rows += count;
}

struct buf *dump_writer_tail(struct dump_writer *w)
{
    uint8_t tail[TAIL_BYTES] = {0};

    put32(tail, DUMP_STREAM_END);
    put64(tail + 8, w->rows);
    XXH3_64bits_update(w->sum, tail, TAIL_BYTES - SUM_BYTES);
    put64(tail + TAIL_BYTES - SUM_BYTES, XXH3_64bits_digest(w->sum));
    return buf_copy(tail, TAIL_BYTES);
}

void dump_writer_fini(struct dump_writer *w)
{
    XXH3_freeState(w->sum);
    *w = (struct dump_writer){0};
}

/* @bytes are the file's from c->offset on, and reach its end if @last. */
static int check_bytes(struct dump_check *c, struct slice bytes, bool last)
{
    const uint8_t *p = bytes.data;

    if (!c->sum) {
        struct wire_arena arena = {0};
        struct dump_head head;
        int r = dump_head_decode(bytes, &arena, &head);

        wire_arena_fini(&arena);
        if (r < 0)
            return r == -TC_E_VERSION ? r : -TC_E_DAMAGED;
        c->sum = sum_new();
        c->offset = head.bytes;
        return -TC_E_AGAIN;
    }
    if (bytes.len < SUM_BYTES)
        return -TC_E_DAMAGED;
    XXH3_64bits_update(c->sum, p, bytes.len - SUM_BYTES); /* The last word may be the checksum itself. */
    c->offset += bytes.len - SUM_BYTES;
    if (!last)
        return -TC_E_AGAIN;
    return get64(p + bytes.len - SUM_BYTES) == XXH3_64bits_digest(c->sum) ? 0 : -TC_E_DAMAGED;
}

int dump_check_step(struct dump_check *c, struct vfs_file *f)
{
    size_t want = c->sum ? CHECK_STEP_BYTES : DUMP_HEAD_MAX;
    uint8_t *p = tc_malloc(want);
    int64_t got = vfs_pread(f, p, want, c->offset);
    int r = got < 0 ? (int)got : check_bytes(c, slice_of(p, (size_t)got), (size_t)got < want);

    free(p);
    return r;
}

void dump_check_fini(struct dump_check *c)
{
    XXH3_freeState(c->sum);
    *c = (struct dump_check){0};
}
