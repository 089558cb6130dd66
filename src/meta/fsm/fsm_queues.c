/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the keys of the orphans, the unclean files and the write leases in memory, and lists them for the leader.
 *
 * Rows pass through these three tables as fast as clients work, and the leader looks at them every second. An iterator would have to pass
 * over the tombstone of every row that has left, which no cursor can avoid, because new rows appear anywhere in the table. Reading the copy
 * in memory costs only what it returns. It is a sorted array of bitmaps, so that a backlog of millions takes a few megabytes.
 *
 * row_put() and row_del() keep the copy equal to the tables. No log entry reads it.
 */
#include "meta/fsm/fsm_queues.h"

#include "common/base/work.h"
#include "meta/fsm/fsm_int.h"

enum { PAGE_WORDS = 8, PAGE_INOS = 64 * PAGE_WORDS };
enum { QUEUE_ORPHANS, QUEUE_UNCLEAN, QUEUE_LEASES, QUEUES };

static const uint8_t tables[QUEUES] = {[QUEUE_ORPHANS] = TAB_ORPHAN, [QUEUE_UNCLEAN] = TAB_UNCLEAN, [QUEUE_LEASES] = TAB_XHELD};

struct place {
    uint64_t session; /* 0 except for leases */
    uint64_t ino;
};

/* It has at least one bit set. */
struct page {
    struct place first; /* The inode number is a multiple of PAGE_INOS. */
    uint32_t n;
    uint64_t bits[PAGE_WORDS];
};

struct queue {
    struct page **pages; /* ascending */
    uint32_t n_pages, cap;
    uint64_t n;
};

/* ---- the sets ---- */

static struct place page_start(struct place p)
{
    return (struct place){p.session, p.ino - p.ino % PAGE_INOS};
}

static bool is_before(struct place a, struct place b)
{
    return a.session != b.session ? a.session < b.session : a.ino < b.ino;
}

/* Returns the index of the page of @p, or else of the first page after it. */
static uint32_t page_index(const struct queue *q, struct place p)
{
    return LOWER_BOUND(i, q->n_pages, is_before(q->pages[i]->first, page_start(p)));
}

static void page_insert(struct queue *q, uint32_t at, struct place p)
{
    if (q->n_pages == q->cap) {
        q->cap = q->cap ? 2 * q->cap : 16;
        q->pages = tc_realloc(q->pages, q->cap * sizeof(struct page *));
    }
    memmove(&q->pages[at + 1], &q->pages[at], (q->n_pages++ - at) * sizeof(struct page *));
    q->pages[at] = tc_calloc(1, sizeof(struct page));
    q->pages[at]->first = page_start(p);
}

static void queue_set(struct queue *q, struct place p, bool present)
{
    uint32_t at = page_index(q, p);
    uint64_t bit = UINT64_C(1) << (p.ino % 64), *word;
    struct page *page;

    if (at == q->n_pages || is_before(p, q->pages[at]->first)) {
        if (!present)
            return;
        page_insert(q, at, p);
    }
    page = q->pages[at];
    word = &page->bits[p.ino % PAGE_INOS / 64];
    if (((*word & bit) != 0) == present)
        return;
    *word ^= bit;
    page->n = present ? page->n + 1 : page->n - 1;
    q->n = present ? q->n + 1 : q->n - 1;
    if (page->n)
        return;
    free(page);
    memmove(&q->pages[at], &q->pages[at + 1], (--q->n_pages - at) * sizeof(struct page *));
}

/* Moves @p to the first member that follows it. Returns false, and leaves @p as it is, if there is none. */
static bool queue_next(const struct queue *q, struct place *p)
{
    work_count(WORK_ITEMS, 1);
    for (uint32_t at = page_index(q, *p); at < q->n_pages; at++) {
        const struct page *page = q->pages[at];
        uint64_t from = is_before(*p, page->first) ? 0 : p->ino % PAGE_INOS + 1;

        for (; from < PAGE_INOS; from += 64 - from % 64) {
            uint64_t bits = page->bits[from / 64] >> (from % 64);

            if (bits) {
                *p = (struct place){page->first.session, page->first.ino + from + (uint64_t)__builtin_ctzll(bits)};
                return true;
            }
        }
    }
    return false;
}

/* Lists up to @max inodes that follow @after and have its session. */
static uint32_t queue_list(const struct queue *q, struct place after, uint64_t *ret_inos, uint32_t max)
{
    struct place p = after;
    uint32_t n = 0;

    while (n < max && queue_next(q, &p) && p.session == after.session)
        ret_inos[n++] = p.ino;
    return n;
}

/* ---- following the tables ---- */

void queues_note(struct fsm *f, struct slice key, bool present)
{
    uint8_t table = *(const uint8_t *)key.data;

    if (table == TAB_XHELD && key.len == 17)
        queue_set(&f->queues[QUEUE_LEASES], (struct place){key_get_u64(key, 1), key_get_u64(key, 9)}, present);
    else if ((table == TAB_ORPHAN || table == TAB_UNCLEAN) && key.len == 9)
        queue_set(&f->queues[table == TAB_ORPHAN ? QUEUE_ORPHANS : QUEUE_UNCLEAN], (struct place){0, key_get_u64(key, 1)}, present);
}

int queues_load(struct fsm *f)
{
    f->queues = tc_calloc(QUEUES, sizeof(*f->queues));
    for (size_t i = 0; i < QUEUES; i++) {
        struct row_bounds bounds;
        struct kv_iter *it = row_iter(f, &bounds, key_table(tables[i]), key_table((uint8_t)(tables[i] + 1)));

        for (; kv_iter_valid(it); kv_iter_next(it))
            queues_note(f, kv_iter_key(it), true);
        row_iter_end(f, it);
    }
    return f->io_error;
}

void queues_unload(struct fsm *f)
{
    for (size_t i = 0; f->queues && i < QUEUES; i++) {
        for (uint32_t at = 0; at < f->queues[i].n_pages; at++)
            free(f->queues[i].pages[at]);
        free(f->queues[i].pages);
    }
    free(TAKE(f->queues));
}

/* ---- the leader's lists ---- */

uint32_t fsm_orphans(struct fsm *f, uint64_t after, uint64_t *ret_inos, uint32_t max)
{
    return queue_list(&f->queues[QUEUE_ORPHANS], (struct place){0, after}, ret_inos, max);
}

uint64_t fsm_orphan_count(const struct fsm *f)
{
    return f->queues[QUEUE_ORPHANS].n;
}

uint64_t fsm_reap_rows(struct fsm *f, uint64_t ino)
{
    const uint64_t per_inode = f->snapshots ? 24 : 6; /* With snapshots, pre-images are looked up and saved too. */
    const struct inode *in = fsm_inode_get(f, ino);
    const uint64_t xattrs = !in ? 0 : fsm_level(f) >= LEVEL_POSIX ? MIN(in->xattrs, REAP_XATTRS) : in->xattrs;
    uint64_t names = trash_step_names(f), rows = per_inode * (1 + xattrs);

    f->io_error = 0;
    if (in && S_ISDIR(in->mode)) /* An entry releases only so many names, and they are reckoned to take its whole budget. */
        rows += 2 * per_inode + MIN(in->size + in->trash.held, names) * (WORK_BUDGET / WORK_ROW_UNITS) / names;
    return rows;
}

uint32_t fsm_leases_of(struct fsm *f, uint64_t session, uint64_t after, uint64_t *ret_inos, uint32_t max)
{
    return queue_list(&f->queues[QUEUE_LEASES], (struct place){session, after}, ret_inos, max);
}

bool fsm_holds_file(const struct fsm *f, uint64_t session, uint64_t ino)
{
    struct place p = {session, ino - 1};

    return queue_next(&f->queues[QUEUE_LEASES], &p) && p.session == session && p.ino == ino;
}

/* Lists the write leases of sessions that have ended. */
static uint32_t list_dead_x(const struct fsm *f, struct fsm_unclean_cursor *c, uint64_t *ret_inos, uint32_t max)
{
    struct place p = {c->session, c->ino};
    uint32_t n = 0;

    while (n < max && queue_next(&f->queues[QUEUE_LEASES], &p)) {
        if (fsm_session_live(f, p.session)) {
            p.ino = UINT64_MAX;
            continue;
        }
        c->session = p.session;
        c->ino = ret_inos[n++] = p.ino;
    }
    return n;
}

uint32_t fsm_unclean(struct fsm *f, struct fsm_unclean_cursor *c, uint64_t *ret_inos, uint32_t max)
{
    uint32_t n;

    if (max == 0)
        return 0;
    if (c->phase == 0) {
        n = list_dead_x(f, c, ret_inos, max);
        if (n > 0)
            return n;
        *c = (struct fsm_unclean_cursor){.phase = 1};
    }
    n = queue_list(&f->queues[QUEUE_UNCLEAN], (struct place){0, c->ino}, ret_inos, max);
    if (n > 0)
        c->ino = ret_inos[n - 1];
    return n;
}
