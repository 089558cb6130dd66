/* SPDX-License-Identifier: Apache-2.0 */
/* Implements prefetch_pool.h. */
#include "client/prefetch/prefetch_pool.h"

#include "client/inodes/fetch.h"

#define UNUSED_NS (5 * NS_PER_S)  /* the longest time in the pool, which a pause empties sooner */
#define REFILL_NS (60 * NS_PER_S) /* After such a pause, earlier waste is forgiven. */
#define EXPIRY_NS (NS_PER_S / 2)

/* The credit after a pause is at most this, which is less than 1 MiB on the wire in all. */
#define FIRST_BYTES (UINT64_C(768) << 10)
#define FIRST_ENTRIES UINT64_C(640)
#define BYTES_MAX (UINT64_C(8) << 20)
#define INODES_MAX UINT64_C(2048) /* in the pool, which one step may have to empty */
#define MISS_SHARE 8              /* Data that was not prefetched earns this fraction, so that prefetching can resume. */

static uint64_t blocks_of(uint64_t bytes)
{
    return (bytes + BLOCK_SIZE - 1) / BLOCK_SIZE;
}

static bool has_room(const struct tc_client *c, uint64_t inodes)
{
    return c->prefetch.n_unused + inodes <= MIN(INODES_MAX, c->budget.inodes / sizeof(struct inode) / 4);
}

bool prefetch_pool_activity(struct tc_client *c)
{
    struct prefetcher *p = &c->prefetch;
    uint64_t idle = p->active_at ? env_now(c->env) - p->active_at : REFILL_NS;

    p->active_at = env_now(c->env);
    if (idle < PREFETCH_PAUSE_NS)
        return false;
    p->byte_credit = idle >= REFILL_NS ? FIRST_BYTES : MIN(p->byte_credit, FIRST_BYTES);
    p->entry_credit = idle >= REFILL_NS ? FIRST_ENTRIES : MIN(p->entry_credit, FIRST_ENTRIES);
    return true;
}

/* ---- expiry ---- */

static void drop(struct tc_client *c, struct inode *i)
{
    struct inode *d = inode_find(c, i->prefetch.parent);
    bool leased = i->prefetch.leased;

    if (leased && i->pins > 0 && i->opens == 0) /* Its request is still in flight, so the next expiry tries again. */
        return;
    prefetch_pool_forget(c, i);
    if (!leased || i->lookups > 0 || !evict_is_immediate(c, i))
        return;
    lease_release(c, i);
    if (d) /* A program that lists the directory later would need a lookup for each entry. */
        dir_drop_pages(d);
}

static void expire(struct env_timer *t)
{
    struct tc_client *c = container_of(t, struct tc_client, prefetch.expiry);
    struct prefetcher *p = &c->prefetch;
    uint64_t now = env_now(c->env);
    bool yields = now < p->yields_until;

    for (struct inode *i = p->unused, *next; i; i = next) {
        next = i->prefetch.next;
        if ((yields && i->prefetch.leased) || now >= p->active_at + PREFETCH_PAUSE_NS || now >= i->prefetch.since + UNUSED_NS)
            drop(c, i);
    }
    if (yields)
        env_timer_set(c->env, &c->release_timer, now);
    if (p->unused)
        env_timer_set(c->env, t, now + EXPIRY_NS);
    else
        ASSERT(p->n_unused == 0 && p->unused_bytes == 0);
}

/* Call this after a change of i->prefetch.data or leased. */
static void list_update(struct tc_client *c, struct inode *i)
{
    struct prefetcher *p = &c->prefetch;
    bool belongs = i->prefetch.data || i->prefetch.leased;

    if (belongs && !i->prefetch.prev) {
        DL_APPEND2(p->unused, i, prefetch.prev, prefetch.next);
        p->n_unused++;
        i->prefetch.since = env_now(c->env);
        p->expiry.fn = expire;
        if (!env_timer_armed(&p->expiry))
            env_timer_set(c->env, &p->expiry, env_now(c->env) + EXPIRY_NS);
    } else if (!belongs && i->prefetch.prev) {
        DL_DELETE2(p->unused, i, prefetch.prev, prefetch.next);
        p->n_unused--;
        i->prefetch.prev = NULL;
    }
}

static struct fetch *data_remove(struct tc_client *c, struct inode *i)
{
    struct fetch *f = TAKE(i->prefetch.data);

    if (f)
        c->prefetch.unused_bytes -= f->end * BLOCK_SIZE;
    list_update(c, i);
    return f;
}

void prefetch_pool_forget(struct tc_client *c, struct inode *i)
{
    struct fetch *f;

    i->prefetch.leased = false;
    f = data_remove(c, i);
    if (f)
        fetch_unref(c, f);
}

void prefetch_pool_recalled(struct tc_client *c, const struct inode *i)
{
    if (!i->prefetch.leased)
        return;
    c->prefetch.yields_until = env_now(c->env) + PREFETCH_PAUSE_NS;
    env_timer_set(c->env, &c->prefetch.expiry, env_now(c->env));
}

/* ---- data ---- */

bool prefetch_pool_fetch(struct tc_client *c, struct inode *i, bool distant)
{
    struct prefetcher *p = &c->prefetch;
    uint64_t blocks = blocks_of(i->attr.size), bytes = blocks * BLOCK_SIZE, need = bytes + (distant ? FIRST_BYTES / 2 : 0);

    ASSERT(!i->prefetch.data && !i->x && lease_s_ok(c, i) && blocks > 0 && blocks <= BLOCKS_PER_CHUNK);
    if (need > p->byte_credit || p->unused_bytes + need > BYTES_MAX || c->ra_bytes + need > c->budget.readahead / 2 || !has_room(c, 1))
        return false;
    p->byte_credit -= bytes;
    p->unused_bytes += bytes;
    i->prefetch.data = fetch_start(c, i, 0, (uint32_t)blocks, false);
    i->prefetch.data->copies = true;
    list_update(c, i);
    return true;
}

bool prefetch_pool_take_data(struct tc_client *c, struct tc_file *file)
{
    struct fetch *f = data_remove(c, file->ino);
    uint64_t blocks = f ? f->end : 0;

    if (!f || !readahead_adopt(c, file, f))
        return false;
    file->prefetched_blocks = (uint32_t)blocks;
    return true;
}

void prefetch_pool_bytes_used(struct tc_client *c, struct tc_file *file, size_t len)
{
    uint64_t blocks = blocks_of(len), hit = MIN(blocks, file->prefetched_blocks);

    file->prefetched_blocks -= (uint32_t)hit;
    c->prefetch.byte_credit = MIN(c->prefetch.byte_credit + 2 * hit * BLOCK_SIZE + (blocks - hit) * BLOCK_SIZE / MISS_SHARE, BYTES_MAX);
}

/* ---- leases ---- */

bool prefetch_pool_admit_listing(struct tc_client *c, uint64_t n)
{
    struct prefetcher *p = &c->prefetch;

    if (n > p->entry_credit || !has_room(c, n) || env_now(c->env) < p->yields_until)
        return false;
    p->entry_credit -= n;
    return true;
}

void prefetch_pool_add_lease(struct tc_client *c, struct inode *i)
{
    i->prefetch.leased = true;
    list_update(c, i);
    if (env_now(c->env) < c->prefetch.yields_until) /* Its listing crossed the recall. */
        env_timer_set(c->env, &c->prefetch.expiry, env_now(c->env));
}

bool prefetch_pool_take_lease(struct tc_client *c, struct inode *i)
{
    if (!i || !i->prefetch.leased)
        return false;
    i->prefetch.leased = false;
    list_update(c, i);
    prefetch_pool_entries_used(c, 2);
    return true;
}

void prefetch_pool_entries_used(struct tc_client *c, uint64_t n)
{
    c->prefetch.entry_credit = MIN(c->prefetch.entry_credit + n, INODES_MAX);
}
