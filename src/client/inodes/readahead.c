/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Read-ahead: fetches that are kept for a sequential reader until it has passed them or closes the file.
 *
 * On a local network the window is short, because the data of a deeper one has left the CPU cache when it is read. Over a distance, it
 * grows by what the stream has read in the last few round trips (PROTOCOL 4.16).
 *
 * Three rules bound what is fetched of a file that changes while it is read, however often the lease moves (PROTOCOL 4.4):
 *
 *  - A kept fetch outlives the lease, and is then stale. A read does not fetch its blocks again, but only checks their versions.
 *  - A recall also drops the pages that the kernel has read ahead, and the kernel then asks for them again. Once that has happened
 *    to a stream, its fetches are kept until the application has certainly passed them.
 *  - Blocks that have to be discarded become the stream's debt. It gets no read-ahead until it has read twice as much.
 */
#include "client/inodes/fetch.h"
#include "client/prefetch/prefetch_pool.h"

#define RA_DEPTH 2                    /* chunks ahead of the one that is being read */
#define RA_DEPTH_MAX 64               /* enough for 10 Gbit/s at 50 ms */
#define STRIPED_AHEAD (4ull << 20)    /* Striped data takes a second request, and its next chunks are on other disks. */
#define KERNEL_AHEAD (2ull << 20)     /* The kernel has up to two windows of 1 MiB ahead of the application. */
#define CHECK_AHEAD 4                 /* A check covers this multiple of what the stream has read under the lease. */
#define UNUSED_NS NS_PER_S            /* After this time, a fetch that may never be needed gives way to other streams. */

/* ---- kept fetches ------------------------------------------------------------------------------------------------------------ */

static bool is_stale(const struct fetch *f)
{
    return f->breaks != f->ino->breaks || f->data_gen != f->ino->data_gen;
}

static void keep(struct tc_client *c, struct read_stream *s, struct fetch *f)
{
    f->stream = s;
    f->used_at = env_now(c->env);
    DL_APPEND2(f->ino->ra, f, ra_prev, ra_next);
    DL_APPEND2(c->ra.all, f, all_prev, all_next);
}

static void release(struct tc_client *c, struct fetch *f)
{
    DL_DELETE2(f->ino->ra, f, ra_prev, ra_next);
    DL_DELETE2(c->ra.all, f, all_prev, all_next);
    f->stream = NULL;
    fetch_unref(c, f);
}

void readahead_write_off(struct fetch *f, uint64_t block)
{
    if (block >= f->reusable_end)
        return;
    if (f->stream)
        f->stream->debt += (f->reusable_end - block) * BLOCK_SIZE;
    f->reusable_end = block;
}

static void discard(struct tc_client *c, struct fetch *f)
{
    readahead_write_off(f, MAX(f->first, f->stream->next / BLOCK_SIZE));
    release(c, f);
}

/* Blocks of an unclean file may have to be written back before they are returned, which needs a full read. */
static bool is_useless(const struct fetch *f)
{
    if (!f->running && (f->status != 0 || f->has_lost))
        return true;
    return is_stale(f) && (f->reusable_end <= f->first || f->ino->attr.data_state >= DATA_UNCLEAN);
}

bool readahead_adopt(struct tc_client *c, struct tc_file *file, struct fetch *f)
{
    bool useful = !is_useless(f);

    if (useful)
        keep(c, &file->stream, f);
    else
        fetch_unref(c, f);
    return useful;
}

/* The kept fetch that has @block, preferably one that is not stale. */
static struct fetch *covering(struct tc_client *c, struct inode *i, uint64_t block)
{
    struct fetch *f, *tmp, *stale = NULL;

    DL_FOREACH_SAFE2(i->ra, f, tmp, ra_next)
    {
        if (is_useless(f))
            discard(c, f);
        else if (f->first <= block && block < f->end && !is_stale(f))
            return f;
        else if (f->first <= block && block < f->reusable_end)
            stale = f;
    }
    return stale;
}

struct fetch *readahead_find(struct tc_client *c, struct tc_file *file, uint64_t first, uint64_t last)
{
    struct fetch *f = covering(c, file->ino, first);
    uint64_t end = MAX(last + 1, first + CHECK_AHEAD * file->stream.under_lease / BLOCK_SIZE);

    if (!f)
        return NULL;
    f->used_at = env_now(c->env);
    if (is_stale(f)) {
        f = fetch_check(c, f, first, (uint32_t)(MIN(end, f->reusable_end) - first));
        keep(c, &file->stream, f);
    }
    return f;
}

void readahead_drop(struct tc_client *c, struct inode *i)
{
    struct fetch *f, *tmp;

    known_drop(c, i);
    prefetch_pool_forget(c, i);
    DL_FOREACH_SAFE2(i->ra, f, tmp, ra_next)
    {
        release(c, f);
    }
}

/* Releases the fetches of @file that have no block in [first, end). */
static void release_outside(struct tc_client *c, struct tc_file *file, uint64_t first, uint64_t end)
{
    struct fetch *f, *tmp;

    DL_FOREACH_SAFE2(file->ino->ra, f, tmp, ra_next)
    {
        if (f->stream == &file->stream && (f->end <= first || f->first >= end))
            release(c, f);
    }
}

void readahead_close(struct tc_client *c, struct tc_file *file)
{
    release_outside(c, file, 0, 0);
}

/* Whether fetches take at most @limit bytes, if need be without those that idle streams keep in case they are needed again. */
static bool has_memory(struct tc_client *c, uint64_t limit)
{
    uint64_t now = env_now(c->env);
    struct fetch *f, *tmp;

    if (c->ra_bytes <= limit || now < c->ra.sweep_at)
        return c->ra_bytes <= limit;
    c->ra.sweep_at = now + UNUSED_NS / 10;
    DL_FOREACH_SAFE2(c->ra.all, f, tmp, all_next)
    {
        if (now >= f->used_at + UNUSED_NS && (is_stale(f) || f->reusable_end * BLOCK_SIZE <= f->stream->next))
            discard(c, f);
        else if (now >= f->stream->pace.at + UNUSED_NS && !f->running && f->q.index > f->stream->next / CHUNK_SIZE + RA_DEPTH)
            release(c, f);
    }
    return c->ra_bytes <= limit;
}

/* ---- streams ----------------------------------------------------------------------------------------------------------------- */

/* The lowest offset that the kernel may ask for again although its application reads sequentially. */
static uint64_t repeats_from(const struct read_stream *s)
{
    return MAX(s->start, s->next - MIN(s->next, KERNEL_AHEAD));
}

static void stream_advance(struct tc_client *c, struct tc_file *file, uint64_t off, size_t len)
{
    struct read_stream *s = &file->stream;

    if (s->breaks != file->ino->breaks) {
        s->breaks = file->ino->breaks;
        s->under_lease = 0;
        s->repeats = s->next > 0 && c->cfg.invalidate_inode && outside_caches(file);
    }
    if (off == s->next && (off > 0 || len >= 65536)) {
        s->reads++;
    } else if (s->repeats && off >= repeats_from(s) && off < s->next) {
        s->reads += off > s->start;
        if (off < s->last_end) /* The kernel goes back only to where the application is, so it will need nothing before that. */
            s->start = off;
    } else {
        s->reads = 0;
        s->under_lease = 0;
        s->start = s->next = off;
    }
    s->last_end = off + len;
    s->next = MAX(s->next, s->last_end);
    s->under_lease += len;
    s->debt -= MIN(s->debt, (len + 1) / 2);
    recent_bytes_add(&s->pace, c->link.quorum, len);
}

/* The window in chunks. It grows only while all that is fetched ahead, here and by the kernel, is less than the application has read. */
static uint64_t stream_depth(const struct read_stream *s)
{
    uint64_t earned = s->under_lease - MIN(s->under_lease, 2 * KERNEL_AHEAD + (uint64_t)RA_DEPTH * CHUNK_SIZE);
    uint64_t extra = MIN(s->pace.bytes + (s->striped ? STRIPED_AHEAD : 0), earned) / CHUNK_SIZE;

    return MIN(RA_DEPTH + extra, (uint64_t)RA_DEPTH_MAX);
}

/* Has the rest of the chunk from @block fetched and kept, unless that block is kept already. Returns where to look next. */
static uint64_t fetch_rest(struct tc_client *c, struct tc_file *file, uint64_t block, uint64_t memory)
{
    struct inode *i = file->ino;
    uint64_t size = i->x ? i->x->rec->size : i->attr.size;
    uint64_t end = MIN((block / BLOCKS_PER_CHUNK + 1) * BLOCKS_PER_CHUNK, (size + BLOCK_SIZE - 1) / BLOCK_SIZE);
    struct fetch *f = covering(c, i, block);

    if (f)
        return is_stale(f) ? f->reusable_end : f->end;
    if (block >= end || file->stream.debt > 0 || !has_memory(c, memory))
        return UINT64_MAX;
    f = fetch_start(c, i, block, (uint32_t)(end - block), false);
    f->reusable_end = MIN(end, size / BLOCK_SIZE); /* An append changes a partial last block, so a check would only cost time. */
    keep(c, &file->stream, f);
    return end;
}

void readahead_plan(struct tc_client *c, struct tc_file *file, uint64_t off, size_t len)
{
    struct read_stream *s = &file->stream;
    uint64_t chunk = off / CHUNK_SIZE, block = off / BLOCK_SIZE, memory = c->budget.readahead, depth;

    stream_advance(c, file, off, len);
    if (s->reads == 0 || (s->reads == 1 && off > 0))
        return;
    depth = stream_depth(s);
    s->deepest = MAX(s->deepest, depth);
    release_outside(c, file, 0, (s->next / CHUNK_SIZE + s->deepest + 1) * BLOCKS_PER_CHUNK); /* from before a seek */
    while (block <= (off + len - 1) / BLOCK_SIZE && block / BLOCKS_PER_CHUNK <= chunk + RA_DEPTH)
        block = fetch_rest(c, file, block, memory);
    /* What the kernel will ask for again saves traffic, so it takes precedence over what only saves time. */
    if (s->repeats)
        memory /= 2;
    for (unsigned d = 1; s->reads > 1 && d <= depth; d++) /* A deep window leaves enough memory for another stream to start. */
        (void)fetch_rest(c, file, (chunk + d) * BLOCKS_PER_CHUNK, d <= RA_DEPTH ? memory : memory - memory / 6);
}

void readahead_passed(struct tc_client *c, struct tc_file *file, uint64_t off)
{
    const struct read_stream *s = &file->stream;

    release_outside(c, file, (s->repeats ? MIN(off, repeats_from(s)) : off) / BLOCK_SIZE, UINT64_MAX);
}
