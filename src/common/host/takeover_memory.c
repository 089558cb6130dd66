/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements takeover_memory.h as one large, sparse mapping with a region of equal slots for each size class:
 *
 *   head | notes | slots of 192 bytes ... | slots of 320 bytes ... | ... | slots of 1 MiB and a little
 *
 * The free lists are private to the process, and a successor rebuilds them. The most recently freed slot is reused first. A free slot is
 * "warm" while it still has its pages and "cold" once they have been returned to the kernel, which happens at the resident limit or when it
 * has not been needed for a while. Slots are not aligned to pages, whose size depends on the kernel, so only pages that lie wholly inside a
 * run of free slots are returned. New pages for small slots are requested in batches, which saves page faults.
 */
#include "common/host/takeover_memory.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/error.h"

#ifndef MADV_POPULATE_WRITE
#define MADV_POPULATE_WRITE 23
#endif

#define CLASSES 10u
#define NOTES (1u << 19)
#define NOTES_AT (1u << 16)
#define SLOTS_AT (UINT64_C(1) << 24)
#define CLASS_SHIFT_MAX 31u /* 2 GiB of address space for each size, unless a resource limit forbids that */
#define CLASS_SHIFT_MIN 24u
#define WARM_IDLE (4u << 20)
#define AHEAD_BELOW (128u << 10) /* sizes whose pages are requested ahead of need */
#define AHEAD_MIN (64u << 10)
#define AHEAD_MAX (256u << 10)

_Static_assert(sizeof(void *) == 8, "Tercet supports only 64-bit architectures");

static const uint32_t sizes[CLASSES] = {192, 320, 1024, 4608, 17408, 66560, 135168, 266240, 528384, (1u << 20) + 8192u};

struct slot {
    _Atomic uint32_t kinds;
    uint32_t size;
    uint64_t order;
    struct takeover_mem_blocks bytes;
    uint64_t placed;
    uint64_t next;         /* links the slots that other threads have released */
    _Atomic uint64_t bufs; /* buffers of this process that refer to the record */
    uint8_t data[];
};
_Static_assert(sizeof(struct slot) == 96, "the format of what is kept");

struct head {
    char magic[8];
    uint32_t version;
    uint32_t high[CLASSES]; /* the number of slots that have ever been used */
    uint64_t order;
    uint32_t class_shift; /* 0: CLASS_SHIFT_MAX */
};

struct takeover_mem {
    uint8_t *base;
    unsigned class_shift;
    uint64_t page;
    uint64_t used, warm, resident_max; /* bytes of slots */
    struct head *head;
    uint64_t *notes;
    _Atomic uint64_t returned; /* the first slot that a buffer has released, as class and index plus 1; 0: none */
    struct {
        uint32_t *free;
        uint32_t n, cap, cold; /* the first @cold of them have no memory */
        uint32_t least;        /* the fewest warm slots since the last takeover_mem_trim() */
        uint64_t ahead;        /* the offset up to which pages have been requested in advance */
    } classes[CLASSES];
    bool populated[(UINT64_C(1) << CLASS_SHIFT_MAX) >> 20]; /* for each slot of the largest size, whether all its pages are mapped */
};

static uint64_t mapping_bytes(unsigned class_shift)
{
    return SLOTS_AT + ((uint64_t)CLASSES << class_shift);
}

static uint64_t class_bytes(const struct takeover_mem *k)
{
    return UINT64_C(1) << k->class_shift;
}

static struct slot *slot_at(const struct takeover_mem *k, unsigned c, uint32_t index)
{
    return (struct slot *)(void *)(k->base + SLOTS_AT + ((uint64_t)c << k->class_shift) + (uint64_t)index * sizes[c]);
}

static struct slot *slot_of(const void *record)
{
    return container_of((const uint8_t *)record, struct slot, data);
}

static void place_of(const struct takeover_mem *k, const void *p, unsigned *ret_class, uint32_t *ret_index)
{
    uint64_t at = (uint64_t)((const uint8_t *)p - k->base) - SLOTS_AT;

    *ret_class = (unsigned)(at >> k->class_shift);
    *ret_index = (uint32_t)((at & (class_bytes(k) - 1)) / sizes[*ret_class]);
}

static void push(struct takeover_mem *k, unsigned c, uint32_t index)
{
    if (k->classes[c].n == k->classes[c].cap) {
        k->classes[c].cap = k->classes[c].cap ? 2 * k->classes[c].cap : 64;
        k->classes[c].free = tc_realloc(k->classes[c].free, k->classes[c].cap * sizeof(uint32_t));
    }
    k->classes[c].free[k->classes[c].n++] = index;
    k->used -= sizes[c];
    k->warm += sizes[c];
}

/* Applies @advice to the pages that lie wholly inside [from, from + len). The mapping begins at a page boundary. */
static void advise(const struct takeover_mem *k, const void *from, uint64_t len, int advice)
{
    uint64_t at = (uint64_t)((const uint8_t *)from - k->base);
    uint64_t start = (at + k->page - 1) / k->page * k->page, end = (at + len) / k->page * k->page;

    if (start < end)
        (void)madvise(k->base + start, end - start, advice);
}

void takeover_mem_populate(struct takeover_mem *k, void *record)
{
    const size_t size = sizes[CLASSES - 1] - sizeof(struct slot);
    uint32_t index;
    unsigned c;

    place_of(k, record, &c, &index);
    ASSERT(c == CLASSES - 1 && index < ARRAY_SIZE(k->populated));
    if (k->populated[index]) /* The call would cost as much as copying a request. */
        return;
    ((volatile uint8_t *)record)[size - 1] = 0; /* the last page may be shared with the next record */
    advise(k, record, size, MADV_POPULATE_WRITE);
    k->populated[index] = true;
}

static uint32_t warm_slots(const struct takeover_mem *k, unsigned c)
{
    return k->classes[c].n - k->classes[c].cold;
}

static int descending(const void *a, const void *b)
{
    uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

    return (x < y) - (x > y);
}

/* The @n warm slots that were freed first become cold. Slots that are cold already take part, as they may share a page with these. */
static void cool(struct takeover_mem *k, unsigned c, uint32_t n)
{
    uint32_t *slots = k->classes[c].free, cold = k->classes[c].cold + n;

    if (n == 0)
        return;
    for (uint32_t i = cold - n; c == CLASSES - 1 && i < cold; i++)
        k->populated[slots[i]] = false;
    qsort(slots, cold, sizeof(*slots), descending);
    for (uint32_t from = 0, to = 1; from < cold; from = to++) {
        while (to < cold && slots[to] + 1 == slots[to - 1])
            to++;
        advise(k, slot_at(k, c, slots[to - 1]), (uint64_t)(to - from) * sizes[c], MADV_REMOVE);
    }
    k->classes[c].cold = cold;
    k->classes[c].least = MIN(k->classes[c].least, warm_slots(k, c));
    k->warm -= (uint64_t)n * sizes[c];
}

/* Above the limit, sizes that hold much warm memory give it up. Small remainders are not worth the sorting. */
static void enforce_limit(struct takeover_mem *k)
{
    for (unsigned c = 0; c < CLASSES && k->used + k->warm > k->resident_max; c++) {
        if ((uint64_t)warm_slots(k, c) * sizes[c] > k->resident_max / 64)
            cool(k, c, warm_slots(k, c));
    }
}

static void take_returned(struct takeover_mem *k);

bool takeover_mem_trim(struct takeover_mem *k)
{
    bool more = false;

    take_returned(k);
    for (unsigned c = 0; c < CLASSES; c++) {
        uint32_t stay = WARM_IDLE / sizes[c];

        cool(k, c, k->classes[c].least - MIN(k->classes[c].least, stay));
        k->classes[c].least = warm_slots(k, c);
        more = more || k->classes[c].least > stay;
    }
    return more;
}

void takeover_mem_limit(struct takeover_mem *k, uint64_t bytes)
{
    k->resident_max = MIN(bytes, class_bytes(k) / 2);
    enforce_limit(k);
}

bool takeover_mem_is_full(struct takeover_mem *k, uint64_t more)
{
    take_returned(k);
    return k->used + more > k->resident_max;
}

/* Requests pages in advance when another slot of the class is used for the first time. */
static void reach(struct takeover_mem *k, unsigned c)
{
    uint64_t used = (uint64_t)k->head->high[c] * sizes[c], from = used / k->page * k->page, more;

    if (sizes[c] >= AHEAD_BELOW || used <= k->classes[c].ahead)
        return;
    more = MIN(MIN(MAX(used / 4, AHEAD_MIN), AHEAD_MAX), class_bytes(k) - from);
    advise(k, (uint8_t *)slot_at(k, c, 0) + from, more, MADV_POPULATE_WRITE); /* needs Linux 5.14; otherwise pages fault in */
    k->classes[c].ahead = from + more;
}

/* ---- opening ---- */

/* Rebuilds the free lists from the slots that the previous process left. */
static void take_over(struct takeover_mem *k)
{
    for (unsigned c = 0; c < CLASSES; c++) {
        k->used += (uint64_t)k->head->high[c] * sizes[c];
        for (uint32_t i = k->head->high[c]; i-- > 0;) {
            slot_at(k, c, i)->bufs = 0;
            if (!atomic_load(&slot_at(k, c, i)->kinds))
                push(k, c, i);
        }
        cool(k, c, warm_slots(k, c)); /* Reading the slots has faulted their pages in. */
    }
}

static uint64_t limit_of(unsigned resource)
{
    struct rlimit l;

    return getrlimit(resource, &l) == 0 && l.rlim_cur != RLIM_INFINITY ? l.rlim_cur : UINT64_MAX;
}

uint64_t takeover_mem_size_min(void)
{
    return mapping_bytes(CLASS_SHIFT_MIN);
}

bool takeover_mem_fits_file(void)
{
    return takeover_mem_size_min() <= limit_of(RLIMIT_FSIZE);
}

/* The largest layout that the resource limits allow. Three quarters of the address space are left to the heap and to thread stacks. */
static unsigned class_shift_allowed(bool in_file)
{
    uint64_t room = MIN(limit_of(RLIMIT_AS) / 4, in_file ? limit_of(RLIMIT_FSIZE) : UINT64_MAX);
    unsigned shift = CLASS_SHIFT_MAX;

    while (shift > CLASS_SHIFT_MIN && mapping_bytes(shift) > room)
        shift--;
    return shift;
}

/* Reads the header from @fd. For new memory, it makes a header and sets the size of the file. */
static int head_find(int fd, struct head *ret)
{
    struct head h = {0};

    if (fd >= 0 && pread(fd, &h, sizeof(h), 0) < 0)
        return tc_error_from_errno(errno);
    if (!h.magic[0]) {
        h = (struct head){.magic = "tckeep\n", .class_shift = class_shift_allowed(fd >= 0)};
        h.version = h.class_shift == CLASS_SHIFT_MAX ? 1 : TAKEOVER_MEM_VERSION_LAYOUT;
        if (fd >= 0 && !takeover_mem_fits_file()) /* ftruncate() would raise SIGXFSZ */
            return -TC_E_FBIG;
        if (fd >= 0 && ftruncate(fd, (off_t)mapping_bytes(h.class_shift)) != 0)
            return tc_error_from_errno(errno);
    }
    h.class_shift = h.class_shift ? h.class_shift : CLASS_SHIFT_MAX;
    if (memcmp(h.magic, "tckeep\n", 8) != 0 || h.version > TAKEOVER_MEM_VERSION || h.class_shift < CLASS_SHIFT_MIN ||
        h.class_shift > CLASS_SHIFT_MAX)
        return -TC_E_VERSION;
    *ret = h;
    return 0;
}

static int map(int fd, bool writable, struct takeover_mem **ret)
{
    struct head h = {0};
    struct takeover_mem *k;
    void *base;
    int r = head_find(fd, &h);

    if (r < 0)
        return r;
    base = mmap(NULL, mapping_bytes(h.class_shift), PROT_READ | (writable ? PROT_WRITE : 0),
                MAP_SHARED | MAP_NORESERVE | (fd < 0 ? MAP_ANONYMOUS : 0), fd, 0);
    if (base == MAP_FAILED)
        return tc_error_from_errno(errno);
    (void)madvise(base, mapping_bytes(h.class_shift), MADV_DONTDUMP);
    k = tc_calloc(1, sizeof(*k));
    k->base = base;
    k->class_shift = h.class_shift;
    k->page = (uint64_t)sysconf(_SC_PAGESIZE);
    k->resident_max = class_bytes(k) / 2;
    k->head = base;
    k->notes = (uint64_t *)(void *)(k->base + NOTES_AT);
    if (writable && !k->head->magic[0])
        *k->head = h;
    if (writable)
        take_over(k);
    *ret = k;
    return 0;
}

int takeover_mem_open(int fd, struct takeover_mem **ret)
{
    return map(fd, true, ret);
}

int takeover_mem_view(int fd, struct takeover_mem **ret)
{
    return map(fd, false, ret);
}

void takeover_mem_need_version(struct takeover_mem *k, uint32_t version)
{
    k->head->version = MAX(k->head->version, version);
}

struct takeover_mem *takeover_mem_close(struct takeover_mem *k)
{
    if (!k)
        return NULL;
    (void)munmap(k->base, mapping_bytes(k->class_shift));
    for (unsigned c = 0; c < CLASSES; c++)
        free(k->classes[c].free);
    free(k);
    return NULL;
}

/* ---- records ---- */

/* Moves the slots that buffers have released, possibly on other threads, to the free lists. */
static void take_returned(struct takeover_mem *k)
{
    uint64_t at = atomic_load_explicit(&k->returned, memory_order_relaxed);

    if (at)
        at = atomic_exchange_explicit(&k->returned, 0, memory_order_acquire);
    while (at) {
        unsigned c = (unsigned)((at - 1) >> 32);
        uint32_t index = (uint32_t)(at - 1);

        at = slot_at(k, c, index)->next;
        push(k, c, index);
    }
}

void *takeover_mem_alloc(struct takeover_mem *k, size_t size)
{
    unsigned c = 0;
    struct slot *s;
    uint32_t index;
    bool warm;

    ASSERT(size <= TAKEOVER_MEM_RECORD_MAX);
    while (size + sizeof(struct slot) > sizes[c])
        c++;
    take_returned(k);
    warm = warm_slots(k, c) > 0;
    if (k->classes[c].n > 0) {
        index = k->classes[c].free[--k->classes[c].n];
        k->classes[c].cold = MIN(k->classes[c].cold, k->classes[c].n);
        k->classes[c].least = MIN(k->classes[c].least, k->classes[c].n - k->classes[c].cold);
    } else if ((uint64_t)(k->head->high[c] + 1) * sizes[c] <= class_bytes(k)) {
        index = k->head->high[c]++;
        reach(k, c);
    } else {
        return NULL;
    }
    k->used += sizes[c];
    if (warm)
        k->warm -= sizes[c];
    else
        enforce_limit(k);
    s = slot_at(k, c, index);
    s->size = (uint32_t)size;
    s->order = ++k->head->order;
    s->placed = 0;
    return s->data;
}

void takeover_mem_drop(struct takeover_mem *k, void *record)
{
    struct slot *s = slot_of(record);
    uint32_t index;
    unsigned c;

    atomic_store(&s->kinds, 0);
    place_of(k, s, &c, &index);
    push(k, c, index);
}

void takeover_mem_add_kind(void *record, enum takeover_mem_kind kind)
{
    struct slot *s = slot_of(record);

    atomic_store(&s->kinds, atomic_load_explicit(&s->kinds, memory_order_relaxed) | kind);
}

void takeover_mem_clear_kind(void *record, enum takeover_mem_kind kind)
{
    struct slot *s = slot_of(record);

    atomic_store(&s->kinds, atomic_load_explicit(&s->kinds, memory_order_relaxed) & ~(uint32_t)kind);
}

void takeover_mem_swap_kind(void *record, enum takeover_mem_kind from, enum takeover_mem_kind to)
{
    struct slot *s = slot_of(record);

    atomic_store(&s->kinds, (atomic_load_explicit(&s->kinds, memory_order_relaxed) & ~(uint32_t)from) | to);
}

bool takeover_mem_has_kind(const void *record, enum takeover_mem_kind kind)
{
    return atomic_load_explicit(&slot_of(record)->kinds, memory_order_relaxed) & kind;
}

size_t takeover_mem_size(const void *record)
{
    return slot_of(record)->size;
}

uint64_t takeover_mem_order(const void *record)
{
    return slot_of(record)->order;
}

void takeover_mem_renew(struct takeover_mem *k, void *record)
{
    slot_of(record)->order = ++k->head->order;
}

struct takeover_mem_blocks *takeover_mem_blocks(void *record)
{
    return &slot_of(record)->bytes;
}

uint64_t *takeover_mem_append_offset(void *record)
{
    return &slot_of(record)->placed;
}

/* An ID consists of the class, the index and the low bits of the allocation order, so a reused slot gets a new one. */
uint64_t takeover_mem_id(const struct takeover_mem *k, const void *record)
{
    uint32_t index;
    unsigned c;

    place_of(k, slot_of(record), &c, &index);
    return (uint64_t)(c + 1) << 60 | (uint64_t)index << 32 | (uint32_t)slot_of(record)->order;
}

void *takeover_mem_find(struct takeover_mem *k, uint64_t id, enum takeover_mem_kind kind)
{
    uint32_t index = (uint32_t)(id >> 32) & 0x0fffffffu;
    unsigned c = (unsigned)(id >> 60);
    struct slot *s;

    if (c == 0 || c > CLASSES || index >= k->head->high[c - 1])
        return NULL;
    s = slot_at(k, c - 1, index);
    return (uint32_t)s->order == (uint32_t)id && takeover_mem_has_kind(s->data, kind) ? s->data : NULL;
}

static int older(const void *a, const void *b)
{
    uint64_t x = takeover_mem_order(*(void *const *)a), y = takeover_mem_order(*(void *const *)b);

    return (x > y) - (x < y);
}

void **takeover_mem_list(struct takeover_mem *k, enum takeover_mem_kind kind)
{
    void **list = NULL;
    size_t n = 0, cap = 0;

    for (unsigned c = 0; c < CLASSES; c++) {
        for (uint32_t i = 0; i < k->head->high[c]; i++) {
            struct slot *s = slot_at(k, c, i);

            if (!takeover_mem_has_kind(s->data, kind))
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

void *takeover_mem_first(struct takeover_mem *k, enum takeover_mem_kind kind)
{
    void **list, *record;

    if (!k)
        return NULL;
    list = takeover_mem_list(k, kind);
    record = list[0];
    free(list);
    return record;
}

int takeover_mem_copy(struct takeover_mem *k, enum takeover_mem_kind kinds, int fd)
{
    struct takeover_mem *to = NULL;
    void **list;
    int r = takeover_mem_open(fd, &to);

    if (!to)
        return r;
    takeover_mem_need_version(to, k->head->version);
    list = takeover_mem_list(k, kinds);
    for (void **from = list; *from; from++) {
        void *record = takeover_mem_alloc(to, takeover_mem_size(*from));

        if (!record) {
            r = -TC_E_NOMEM;
            break;
        }
        memcpy(record, *from, takeover_mem_size(*from));
        takeover_mem_add_kind(record, atomic_load(&slot_of(*from)->kinds));
    }
    free(list);
    takeover_mem_close(to);
    return r;
}

/* ---- buffers ---- */

static void buf_ended(struct buf *b)
{
    struct takeover_mem *k = b->arg;
    struct slot *s;
    uint32_t index;
    unsigned c;

    place_of(k, b->data, &c, &index);
    s = slot_at(k, c, index);
    if (atomic_fetch_sub(&s->bufs, 1) > 1 || atomic_load(&s->kinds))
        return; /* Another buffer refers to the record, or it must survive for a successor. */
    s->next = atomic_load_explicit(&k->returned, memory_order_relaxed);
    while (!atomic_compare_exchange_weak_explicit(&k->returned, &s->next, ((uint64_t)c << 32 | index) + 1, memory_order_release,
                                                  memory_order_relaxed))
        ;
}

struct buf *takeover_mem_buf(struct takeover_mem *k, void *data, uint32_t len)
{
    uint32_t index;
    unsigned c;

    place_of(k, data, &c, &index);
    atomic_fetch_add(&slot_at(k, c, index)->bufs, 1);
    return buf_wrap(data, len, buf_ended, k);
}

void *takeover_mem_of_buf(const struct takeover_mem *k, const struct buf *b)
{
    uint32_t index;
    unsigned c;

    if (!k || b->free_fn != buf_ended || b->arg != k)
        return NULL;
    place_of(k, b->data, &c, &index);
    return slot_at(k, c, index)->data;
}

/* ---- notes ---- */

/* The table is direct-mapped, so numbers that were assigned at about the same time are adjacent. */
uint64_t takeover_mem_note(struct takeover_mem *k, uint64_t n)
{
    uint64_t *at = &k->notes[n % NOTES], was = *at;

    if (was == n)
        return 0;
    *at = n;
    return was;
}

void takeover_mem_unnote(struct takeover_mem *k, uint64_t n)
{
    if (k->notes[n % NOTES] == n)
        k->notes[n % NOTES] = 0;
}

void takeover_mem_notes(struct takeover_mem *k, void (*fn)(void *arg, uint64_t n), void *arg)
{
    for (uint32_t i = 0; i < NOTES; i++) {
        if (k->notes[i])
            fn(arg, k->notes[i]);
    }
}
