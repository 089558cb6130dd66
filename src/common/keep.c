/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One large and mostly empty mapping:
 *
 *   head | notes | slots of 192 bytes ... | slots of 320 bytes ... | ... | slots of 1 MiB and a little
 *
 * Slots that are free are known to the process alone, and counted anew by the next one. What a process has freed it uses again first;
 * beyond WARM_MAX, and when nobody needs them any more, the kernel gets the pages back. New pages of small ones are asked for many at a
 * time: each page that is touched first costs a fault.
 */
#include "common/keep.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/error.h"

#ifndef MADV_POPULATE_WRITE
#define MADV_POPULATE_WRITE 23
#endif

#define CLASSES 10u
#define NOTES (1u << 19)
#define NOTES_AT (1u << 16)
#define SLOTS_AT (UINT64_C(1) << 24)
#define CLASS_BYTES (UINT64_C(2) << 30)
#define KEEP_BYTES_ALL (SLOTS_AT + CLASSES * CLASS_BYTES)
#define WARM_MAX (192u << 20) /* of each size: what a fast writer frees in a moment */
#define WARM_IDLE (4u << 20)
#define AHEAD_MIN (64u << 10)
#define AHEAD_MAX (1u << 20)
#define PAGE 4096u

/* The larger ones consist of whole pages. */
static const uint32_t sizes[CLASSES] = {192, 320, 1024, 4608, 17408, 66560, 135168, 266240, 528384, (1u << 20) + 8192u};

struct slot {
    _Atomic uint32_t kinds;
    uint32_t size;
    uint64_t order;
    struct keep_bytes bytes;
    uint64_t placed;
    uint64_t next; /* among those given back by other threads */
    _Atomic uint64_t bufs; /* this process's */
    uint8_t data[];
};
_Static_assert(sizeof(struct slot) == 96, "the format of what is kept");

struct head {
    char magic[8];
    uint32_t version;
    uint32_t high[CLASSES]; /* slots that were ever used */
    uint64_t order;
};

struct keep {
    uint8_t *base;
    struct head *head;
    uint64_t *notes;
    _Atomic uint64_t returned; /* class and index of the first, and one */
    struct {
        uint32_t *free;
        uint32_t n, cap, cold; /* the first @cold of them have no memory */
        uint32_t least;        /* warm ones since keep_trim() */
        uint64_t ahead;        /* bytes that have memory, of those never used */
    } classes[CLASSES];
};

static struct slot *slot_at(const struct keep *k, unsigned c, uint32_t index)
{
    return (struct slot *)(void *)(k->base + SLOTS_AT + c * CLASS_BYTES + (uint64_t)index * sizes[c]);
}

static struct slot *slot_of(const void *record)
{
    return container_of((const uint8_t *)record, struct slot, data);
}

static void place_of(const struct keep *k, const void *p, unsigned *ret_class, uint32_t *ret_index)
{
    uint64_t at = (uint64_t)((const uint8_t *)p - k->base) - SLOTS_AT;

    *ret_class = (unsigned)(at / CLASS_BYTES);
    *ret_index = (uint32_t)(at % CLASS_BYTES / sizes[*ret_class]);
}

static void push(struct keep *k, unsigned c, uint32_t index)
{
    if (k->classes[c].n == k->classes[c].cap) {
        k->classes[c].cap = k->classes[c].cap ? 2 * k->classes[c].cap : 64;
        k->classes[c].free = tc_realloc(k->classes[c].free, k->classes[c].cap * sizeof(uint32_t));
    }
    k->classes[c].free[k->classes[c].n++] = index;
    if (sizes[c] % PAGE == 0 && (uint64_t)(k->classes[c].n - k->classes[c].cold) * sizes[c] > WARM_MAX)
        (void)madvise(slot_at(k, c, k->classes[c].free[k->classes[c].cold++]), sizes[c], MADV_REMOVE);
}

bool keep_trim(struct keep *k)
{
    bool more = false;

    for (unsigned c = 0; c < CLASSES; c++) {
        uint32_t idle = k->classes[c].least;

        while (sizes[c] % PAGE == 0 && (uint64_t)idle * sizes[c] > WARM_IDLE) {
            (void)madvise(slot_at(k, c, k->classes[c].free[k->classes[c].cold++]), sizes[c], MADV_REMOVE);
            idle--;
        }
        k->classes[c].least = k->classes[c].n - k->classes[c].cold;
        more = more || (sizes[c] % PAGE == 0 && (uint64_t)k->classes[c].least * sizes[c] > WARM_IDLE);
    }
    return more;
}

/* Another slot of the class is used for the first time. */
static void reach(struct keep *k, unsigned c)
{
    uint64_t used = (uint64_t)k->head->high[c] * sizes[c], more;

    if (sizes[c] % PAGE == 0 || used <= k->classes[c].ahead)
        return;
    more = MIN(MAX(used / 4, AHEAD_MIN), AHEAD_MAX) / PAGE * PAGE;
    (void)madvise(k->base + SLOTS_AT + c * CLASS_BYTES + used / PAGE * PAGE, more, MADV_POPULATE_WRITE); /* Linux 5.14; else by faults */
    k->classes[c].ahead = used / PAGE * PAGE + more;
}

/* ---- opening ---- */

/* What a process left behind: its records, and room between them. */
static void take_over(struct keep *k)
{
    for (unsigned c = 0; c < CLASSES; c++) {
        for (uint32_t i = k->head->high[c]; i-- > 0;) {
            slot_at(k, c, i)->bufs = 0;
            if (!atomic_load(&slot_at(k, c, i)->kinds))
                push(k, c, i);
        }
    }
}

int keep_open(int fd, struct keep **ret)
{
    struct keep *k;
    void *base;

    if (fd >= 0 && ftruncate(fd, (off_t)KEEP_BYTES_ALL) != 0)
        return tc_error_from_errno(errno);
    base = mmap(NULL, KEEP_BYTES_ALL, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_NORESERVE | (fd < 0 ? MAP_ANONYMOUS : 0), fd, 0);
    if (base == MAP_FAILED)
        return tc_error_from_errno(errno);
    (void)madvise(base, KEEP_BYTES_ALL, MADV_DONTDUMP);
    k = tc_calloc(1, sizeof(*k));
    k->base = base;
    k->head = base;
    k->notes = (uint64_t *)(void *)(k->base + NOTES_AT);
    if (!k->head->magic[0]) {
        k->head->version = 1;
        memcpy(k->head->magic, "tckeep\n", 8);
    }
    if (memcmp(k->head->magic, "tckeep\n", 8) != 0 || k->head->version > KEEP_VERSION) {
        keep_close(k);
        return -TC_E_VERSION;
    }
    take_over(k);
    *ret = k;
    return 0;
}

void keep_need_version(struct keep *k, uint32_t version)
{
    k->head->version = MAX(k->head->version, version);
}

struct keep *keep_close(struct keep *k)
{
    if (!k)
        return NULL;
    (void)munmap(k->base, KEEP_BYTES_ALL);
    for (unsigned c = 0; c < CLASSES; c++)
        free(k->classes[c].free);
    free(k);
    return NULL;
}

/* ---- records ---- */

/* Those of buffers that other threads have dropped. */
static void take_returned(struct keep *k)
{
    uint64_t at = atomic_exchange_explicit(&k->returned, 0, memory_order_acquire);

    while (at) {
        unsigned c = (unsigned)((at - 1) >> 32);
        uint32_t index = (uint32_t)(at - 1);

        at = slot_at(k, c, index)->next;
        push(k, c, index);
    }
}

void *keep_new(struct keep *k, size_t size)
{
    unsigned c = 0;
    struct slot *s;
    uint32_t index;

    ASSERT(size <= KEEP_RECORD_MAX);
    while (size + sizeof(struct slot) > sizes[c])
        c++;
    if (atomic_load_explicit(&k->returned, memory_order_relaxed))
        take_returned(k);
    if (k->classes[c].n > 0) {
        index = k->classes[c].free[--k->classes[c].n];
        k->classes[c].cold = MIN(k->classes[c].cold, k->classes[c].n);
        k->classes[c].least = MIN(k->classes[c].least, k->classes[c].n - k->classes[c].cold);
    } else if ((uint64_t)(k->head->high[c] + 1) * sizes[c] <= CLASS_BYTES) {
        index = k->head->high[c]++;
        reach(k, c);
    } else {
        return NULL;
    }
    s = slot_at(k, c, index);
    s->size = (uint32_t)size;
    s->order = ++k->head->order;
    s->placed = 0;
    return s->data;
}

void keep_drop(struct keep *k, void *record)
{
    struct slot *s = slot_of(record);
    uint32_t index;
    unsigned c;

    atomic_store(&s->kinds, 0);
    place_of(k, s, &c, &index);
    push(k, c, index);
}

void keep_add_kind(void *record, enum keep_kind kind)
{
    struct slot *s = slot_of(record);

    atomic_store(&s->kinds, atomic_load_explicit(&s->kinds, memory_order_relaxed) | kind);
}

void keep_end_kind(void *record, enum keep_kind kind)
{
    struct slot *s = slot_of(record);

    atomic_store(&s->kinds, atomic_load_explicit(&s->kinds, memory_order_relaxed) & ~(uint32_t)kind);
}

void keep_turn_kind(void *record, enum keep_kind from, enum keep_kind to)
{
    struct slot *s = slot_of(record);

    atomic_store(&s->kinds, (atomic_load_explicit(&s->kinds, memory_order_relaxed) & ~(uint32_t)from) | to);
}

bool keep_is(const void *record, enum keep_kind kind)
{
    return atomic_load_explicit(&slot_of(record)->kinds, memory_order_relaxed) & kind;
}

size_t keep_size(const void *record)
{
    return slot_of(record)->size;
}

uint64_t keep_order(const void *record)
{
    return slot_of(record)->order;
}

struct keep_bytes *keep_bytes(void *record)
{
    return &slot_of(record)->bytes;
}

uint64_t *keep_placed(void *record)
{
    return &slot_of(record)->placed;
}

/* Class, index and the end of the order: a slot used again has another one. */
uint64_t keep_id(const struct keep *k, const void *record)
{
    uint32_t index;
    unsigned c;

    place_of(k, slot_of(record), &c, &index);
    return (uint64_t)(c + 1) << 60 | (uint64_t)index << 32 | (uint32_t)slot_of(record)->order;
}

void *keep_find(struct keep *k, uint64_t id, enum keep_kind kind)
{
    uint32_t index = (uint32_t)(id >> 32) & 0x0fffffffu;
    unsigned c = (unsigned)(id >> 60);
    struct slot *s;

    if (c == 0 || c > CLASSES || index >= k->head->high[c - 1])
        return NULL;
    s = slot_at(k, c - 1, index);
    return (uint32_t)s->order == (uint32_t)id && keep_is(s->data, kind) ? s->data : NULL;
}

static int older(const void *a, const void *b)
{
    uint64_t x = keep_order(*(void *const *)a), y = keep_order(*(void *const *)b);

    return (x > y) - (x < y);
}

void **keep_list(struct keep *k, enum keep_kind kind)
{
    void **list = NULL;
    size_t n = 0, cap = 0;

    for (unsigned c = 0; c < CLASSES; c++) {
        for (uint32_t i = 0; i < k->head->high[c]; i++) {
            struct slot *s = slot_at(k, c, i);

            if (!keep_is(s->data, kind))
                continue;
            if (n + 1 >= cap) {
                cap = cap ? 2 * cap : 64;
                list = tc_realloc(list, cap * sizeof(*list));
            }
            list[n++] = s->data;
        }
    }
    if (!list)
        return tc_calloc(1, sizeof(*list));
    qsort(list, n, sizeof(*list), older);
    list[n] = NULL;
    return list;
}

void *keep_first(struct keep *k, enum keep_kind kind)
{
    void **list, *record;

    if (!k)
        return NULL;
    list = keep_list(k, kind);
    record = list[0];
    free(list);
    return record;
}

/* ---- buffers ---- */

static void buf_ended(struct buf *b)
{
    struct keep *k = b->arg;
    struct slot *s;
    uint32_t index;
    unsigned c;

    place_of(k, b->data, &c, &index);
    s = slot_at(k, c, index);
    if (atomic_fetch_sub(&s->bufs, 1) > 1 || atomic_load(&s->kinds))
        return; /* another refers to it; or it is for who comes next */
    s->next = atomic_load_explicit(&k->returned, memory_order_relaxed);
    while (!atomic_compare_exchange_weak_explicit(&k->returned, &s->next, ((uint64_t)c << 32 | index) + 1, memory_order_release,
                                                  memory_order_relaxed))
        ;
}

struct buf *keep_buf(struct keep *k, void *data, uint32_t len)
{
    uint32_t index;
    unsigned c;

    place_of(k, data, &c, &index);
    atomic_fetch_add(&slot_at(k, c, index)->bufs, 1);
    return buf_wrap(data, len, buf_ended, k);
}

void *keep_of_buf(const struct keep *k, const struct buf *b)
{
    uint32_t index;
    unsigned c;

    if (!k || b->free_fn != buf_ended || b->arg != k)
        return NULL;
    place_of(k, b->data, &c, &index);
    return slot_at(k, c, index)->data;
}

/* ---- notes ---- */

/* A number has one place, so that those of one time are neighbours. */
uint64_t keep_note(struct keep *k, uint64_t n)
{
    uint64_t *at = &k->notes[n % NOTES], was = *at;

    if (was == n)
        return 0;
    *at = n;
    return was;
}

void keep_notes(struct keep *k, void (*fn)(void *arg, uint64_t n), void *arg)
{
    for (uint32_t i = 0; i < NOTES; i++) {
        if (k->notes[i])
            fn(arg, k->notes[i]);
    }
}
