/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Encodes, rate-limits and decodes the frames of the mirror protocol, and transfers plans in batches (see channel.h). The peer is not
 * trusted, so frames are checked and the size of a received plan is limited.
 */
#include <poll.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "mirror/plan/plan.h"

#include "common/wire/instantiate.h"
#include "mirror/channel.h"

#define BATCH_ITEMS 256u
#define BATCH_BYTES (1u << 20)

static const struct wire_schema *schema_for(unsigned type)
{
    static const struct wire_schema *const schemas[FRAME_END] = {
        [FRAME_HELLO] = &frame_hello_schema, [FRAME_WELCOME] = &frame_welcome_schema, [FRAME_BEGIN] = &frame_begin_schema,
        [FRAME_ITEMS] = &frame_items_schema, [FRAME_DATA] = &frame_data_schema,       [FRAME_SCAN] = &frame_scan_schema,
        [FRAME_RECORDS] = &frame_records_schema, [FRAME_SKIP] = &frame_skip_schema};

    return schemas[type] ? schemas[type] : &frame_text_schema;
}

static struct buf *encode(enum mirror_frame type, const void *body)
{
    static const struct frame_text nothing;
    struct wire_header h = {.kind = WIRE_NOTICE, .type = (uint16_t)type};

    return wire_encode_frame(&h, schema_for(type), body ? body : &nothing);
}

/* ---- receiving ---- */

static int broken(struct channel *c)
{
    c->lost = c->lost || !*mirror_error();
    if (c->is_file)
        return ferror(c->in) ? mirror_fail_errno("cannot read %s", c->name) : mirror_fail_as(FAIL_CORRUPT, "%s is truncated", c->name);
    return mirror_fail_as(FAIL_UNREACHABLE, "the connection to %s was closed; the next run resumes where this one stopped", c->name);
}

static const char *text_of(struct wire_str s)
{
    return s.n ? cli_keep(tc_asprintf("%.*s", (int)s.n, s.p)) : "";
}

static int read_frame(struct channel *c, union frame *ret)
{
    uint8_t header[WIRE_HEADER_SIZE];
    size_t n = fread(header, 1, sizeof(header), c->in);
    struct wire_header h;
    struct slice body;

    if (n < sizeof(header))
        return n == 0 && !ferror(c->in) ? FRAME_END : broken(c);
    if (!wire_peek_header(slice_of(header, sizeof(header)), &h) || h.body_len > WIRE_BODY_MAX)
        return mirror_fail_as(FAIL_PROTOCOL, "%s does not follow the mirror protocol%s", c->name,
                              c->is_file ? "" : "; check that its login scripts print nothing");
    c->frame = tc_realloc(c->frame, sizeof(header) + h.body_len);
    memcpy(c->frame, header, sizeof(header));
    if (fread(c->frame + sizeof(header), 1, h.body_len, c->in) < h.body_len)
        return broken(c);
    wire_arena_reset(&c->arena);
    if (wire_check_frame(slice_of(c->frame, sizeof(header) + h.body_len), &h, &body) < 0 || h.type == 0 || h.type >= FRAME_END ||
        wire_decode(body, schema_for(h.type), &c->arena, ret) < 0)
        return mirror_fail_as(FAIL_CORRUPT, "a message from %s is corrupt", c->name);
    if (h.type == FRAME_ERROR)
        return mirror_fail_as(failure_named(text_of(ret->text.code)), "%s: %s", c->name, text_of(ret->text.text));
    return h.type;
}

int channel_receive(struct channel *c, union frame *ret)
{
    int type;

    if (c->out && channel_flush(c) < 0)
        return -1;
    do {
        if (c->times_out)
            (void)alarm(MIRROR_SILENCE_S);
        type = read_frame(c, ret);
    } while (type == FRAME_PING);
    if (c->times_out)
        (void)alarm(0);
    return type;
}

bool channel_has_input(const struct channel *c)
{
    return poll(&(struct pollfd){.fd = fileno(c->in), .events = POLLIN}, 1, 0) > 0;
}

int channel_unexpected(struct channel *c, int type)
{
    return type == FRAME_END ? broken(c) : mirror_fail_as(FAIL_PROTOCOL, "unexpected message of type %d from %s", type, c->name);
}

int channel_expect(struct channel *c, enum mirror_frame type, union frame *ret)
{
    int got = channel_receive(c, ret);

    return got == (int)type ? 0 : channel_unexpected(c, got);
}

/* ---- sending ---- */

/* A peer that has gone may have left its reason. */
static int write_failed(struct channel *c)
{
    union frame last;

    if (c->is_file)
        return mirror_fail_errno("cannot write %s", c->name);
    while (!c->times_out && read_frame(c, &last) == FRAME_SKIP)
        continue;
    return broken(c);
}

static void pace(struct channel *c, uint32_t bytes)
{
    struct timespec due;

    c->due_ns = MAX(c->due_ns, monotonic_ns() - NS_PER_S / 10) + bytes * NS_PER_S / c->rate;
    due = (struct timespec){(time_t)(c->due_ns / NS_PER_S), (long)(c->due_ns % NS_PER_S)};
    (void)clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &due, NULL);
}

int channel_send(struct channel *c, enum mirror_frame type, const void *body)
{
    struct buf *b = encode(type, body);
    int r;

    if (c->rate)
        pace(c, b->len);
    c->sent += b->len;
    r = fwrite(b->data, 1, b->len, c->out) == b->len ? 0 : write_failed(c);
    buf_unref(b);
    return r;
}

int channel_flush(struct channel *c)
{
    return fflush(c->out) == 0 && !ferror(c->out) ? 0 : write_failed(c);
}

void channel_ping(const struct channel *c)
{
    struct buf *b = encode(FRAME_PING, NULL);

    (void)fwrite(b->data, 1, b->len, c->out); /* The lock of the stream keeps frames whole. */
    (void)fflush(c->out);
    buf_unref(b);
}

void channel_close(struct channel *c)
{
    if (c->out)
        (void)fclose(TAKE(c->out));
    if (c->in)
        (void)fclose(TAKE(c->in));
    free(TAKE(c->frame));
    wire_arena_fini(&c->arena);
}

/* ---- plans ---- */

static struct wire_str optional(const char *text)
{
    return wire_str_of(text ? text : "");
}

int channel_send_plan(struct channel *c, const struct plan *p)
{
    struct frame_item batch[BATCH_ITEMS];
    struct frame_items frame = {.items.items = batch};
    size_t bytes = 0;

    for (uint32_t i = 0; i < p->n; i++) {
        const struct item *it = &p->items[i];
        const struct attributes *a = &it->attrs;

        batch[frame.items.n++] = (struct frame_item){
            .old_dir = it->at[OLD].dir, .old_name = optional(it->at[OLD].name), .new_dir = it->at[NEW].dir,
            .new_name = optional(it->at[NEW].name), .flags = it->flags, .link = it->link, .mode = a->mode, .uid = a->uid, .gid = a->gid,
            .size = a->size, .rdev = a->rdev, .seconds = a->mtime.tv_sec, .nanoseconds = (uint32_t)a->mtime.tv_nsec,
            .target = optional(a->target), .xattrs = a->xattrs, .old_size = it->old_size, .old_seconds = it->old_mtime.tv_sec,
            .old_nanoseconds = (uint32_t)it->old_mtime.tv_nsec, .skip = it->skip, .error = it->error};
        bytes += a->xattrs.n;
        frame.last = i + 1 == p->n;
        if (frame.last || frame.items.n == BATCH_ITEMS || bytes >= BATCH_BYTES) {
            if (channel_send(c, FRAME_ITEMS, &frame) < 0)
                return -1;
            frame.items.n = 0;
            bytes = 0;
        }
    }
    return 0;
}

static const char *keep_text(struct plan *p, struct wire_str text)
{
    if (text.n && memchr(text.p, 0, text.n))
        (void)mirror_fail_as(FAIL_PROTOCOL, "invalid plan: a name contains a NUL");
    return text.n ? pool_copy(&p->pool, text.p, text.n) : NULL;
}

static void take_item(struct plan *p, const struct frame_item *f)
{
    uint32_t index = plan_add(p, 0);

    p->items[index] = (struct item){
        .at = {{.name = keep_text(p, f->old_name), .dir = f->old_dir}, {.name = keep_text(p, f->new_name), .dir = f->new_dir}},
        .flags = f->flags,
        .link = f->link,
        .attrs = {.mode = f->mode, .uid = f->uid, .gid = f->gid, .size = f->size, .rdev = f->rdev, .mtime = {f->seconds, f->nanoseconds},
                  .target = keep_text(p, f->target),
                  .xattrs = {f->xattrs.n ? (const uint8_t *)pool_copy(&p->pool, f->xattrs.p, f->xattrs.n) : NULL, f->xattrs.n}},
        .old_size = f->old_size,
        .old_mtime = {f->old_seconds, f->old_nanoseconds}};
    item_skip(&p->items[index], f->skip, (int)f->error);
}

static uint64_t item_bytes(const struct frame_item *f)
{
    return sizeof(struct item) + f->old_name.n + f->new_name.n + f->target.n + f->xattrs.n;
}

static uint64_t memory_limit(void)
{
    uint64_t physical = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    struct rlimit data;

    return getrlimit(RLIMIT_DATA, &data) == 0 ? MIN(physical, (uint64_t)data.rlim_cur) : physical;
}

int channel_receive_plan(struct channel *c, uint32_t without, struct plan *ret)
{
    /* The sender is not trusted, and must not be able to exhaust this machine's memory. */
    const uint64_t bytes_max = memory_limit() / 2;
    union frame frame = {0};
    uint64_t bytes = 0;

    *ret = (struct plan){.pool.limit = SIZE_MAX};
    do {
        if (channel_expect(c, FRAME_ITEMS, &frame) < 0)
            return -1;
        if (frame.items.items.n > PLAN_ITEMS_MAX - ret->n)
            return mirror_fail_as(FAIL_LIMIT, "a run is limited to %u changes; mirror the subdirectories separately", PLAN_ITEMS_MAX);
        for (uint32_t i = 0; i < frame.items.items.n; i++) {
            bytes += item_bytes(&frame.items.items.items[i]);
            take_item(ret, &frame.items.items.items[i]);
        }
        if (bytes > bytes_max)
            return mirror_fail_as(FAIL_LIMIT, "the list of changes needs more than half of the receiver's memory; mirror the "
                                  "subdirectories separately");
        if (*mirror_error())
            return -1;
    } while (!frame.items.last);
    return plan_validate(ret, without);
}
