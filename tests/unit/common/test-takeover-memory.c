/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the shared memory that holds a client's takeover state. A successor must find the records that its predecessor left, in order, an
 * unknown format must be refused, and freed pages must return to the kernel.
 */
#include "common/host/takeover_memory.h"

#include <check.h>
#include <errno.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/error.h"

/* The linker routes takeover_memory.c's calls here, where a kernel with larger pages can be imitated. */
static size_t imitated_page;
static char *mapping;

long real_sysconf(int name) __asm__("__real_sysconf");
long wrap_sysconf(int name) __asm__("__wrap_sysconf");
int real_madvise(void *at, size_t len, int advice) __asm__("__real_madvise");
int wrap_madvise(void *at, size_t len, int advice) __asm__("__wrap_madvise");

long wrap_sysconf(int name)
{
    return name == _SC_PAGESIZE && imitated_page ? (long)imitated_page : real_sysconf(name);
}

int wrap_madvise(void *at, size_t len, int advice)
{
    if (advice == MADV_DONTDUMP)
        mapping = at;
    if (!imitated_page)
        return real_madvise(at, len, advice);
    if ((size_t)((char *)at - mapping) % imitated_page) {
        errno = EINVAL;
        return -1;
    }
    return real_madvise(at, (len + imitated_page - 1) / imitated_page * imitated_page, advice);
}

static struct takeover_mem *opened(int fd)
{
    struct takeover_mem *k = NULL;

    ck_assert_int_eq(takeover_mem_open(fd, &k), 0);
    return k;
}

static char *put(struct takeover_mem *k, enum takeover_mem_kind kind, const char *text, size_t size)
{
    char *r = takeover_mem_alloc(k, size);

    ck_assert_ptr_nonnull(r);
    memcpy(r, text, strlen(text) + 1);
    if (kind)
        takeover_mem_add_kind(r, kind);
    return r;
}

static unsigned count(struct takeover_mem *k, enum takeover_mem_kind kind)
{
    void **list = takeover_mem_list(k, kind);
    unsigned n = 0;

    while (list[n])
        n++;
    free(list);
    return n;
}

START_TEST(successor_finds_records_in_order)
{
    int fd = memfd_create("test", MFD_CLOEXEC);
    struct takeover_mem *k = opened(fd);
    uint64_t id;
    void **list;
    char *gone;

    (void)put(k, RECORD_FILE, "first", 1 << 20);
    (void)put(k, RECORD_LEASE, "other", 100);
    gone = put(k, RECORD_FILE, "gone", 10);
    id = takeover_mem_id(k, gone);
    ck_assert_ptr_eq(takeover_mem_find(k, id, RECORD_FILE), gone);
    ck_assert_ptr_null(takeover_mem_find(k, id, RECORD_LEASE));
    takeover_mem_drop(k, gone);
    (void)put(k, 0, "half made", 10);
    (void)put(k, RECORD_FILE, "second", 5000);
    takeover_mem_close(k);

    k = opened(fd);
    list = takeover_mem_list(k, RECORD_FILE);
    ck_assert_str_eq(list[0], "first");
    ck_assert_uint_eq(takeover_mem_size(list[0]), 1 << 20);
    ck_assert_str_eq(list[1], "second");
    ck_assert_ptr_null(list[2]);
    free(list);
    /* The room of what is gone, and of what was half made, is used again; the number of what is gone is not. */
    ck_assert_ptr_nonnull(put(k, RECORD_FILE, "new", 10));
    ck_assert_ptr_nonnull(put(k, RECORD_FILE, "new", 10));
    ck_assert_ptr_null(takeover_mem_find(k, id, RECORD_FILE));
    ck_assert_uint_eq(count(k, RECORD_FILE), 4);
    takeover_mem_close(k);
    close(fd);
}
END_TEST

START_TEST(another_format_is_refused)
{
    int fd = memfd_create("test", MFD_CLOEXEC);
    uint32_t version = TAKEOVER_MEM_VERSION + 1;
    struct takeover_mem *k = opened(fd);

    takeover_mem_close(k);
    ck_assert_int_eq(pwrite(fd, &version, sizeof(version), 8), sizeof(version));
    ck_assert_int_eq(takeover_mem_open(fd, &k), -TC_E_VERSION);
    close(fd);
}
END_TEST

START_TEST(memory_lives_as_long_as_kind_and_buffer)
{
    struct takeover_mem *k = opened(-1);
    char *r = put(k, RECORD_DIRTY_DATA, "data", 1000), *next;
    struct buf *b = takeover_mem_buf(k, r + 1, 3);

    ck_assert_ptr_eq(takeover_mem_of_buf(k, b), r);
    takeover_mem_clear_kind(r, RECORD_DIRTY_DATA);
    next = put(k, RECORD_DIRTY_DATA, "more", 1000);
    ck_assert_ptr_ne(next, r);
    buf_unref(b);
    ck_assert_ptr_eq(put(k, RECORD_DIRTY_DATA, "again", 1000), r);
    b = takeover_mem_buf(k, next, 4);
    buf_unref(b); /* what has a kind stays */
    ck_assert_ptr_ne(put(k, RECORD_DIRTY_DATA, "third", 1000), next);
    ck_assert_uint_eq(count(k, RECORD_DIRTY_DATA), 3);
    takeover_mem_close(k);
}
END_TEST

/* More is freed than is kept warm: it comes back empty, and works. */
START_TEST(much_freed)
{
    struct takeover_mem *k = opened(-1);
    char *r[100];

    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < 100; i++) {
            r[i] = put(k, RECORD_DIRTY_DATA, "x", 1 << 20);
            memset(r[i], i, 1 << 20);
        }
        for (int i = 0; i < 100; i++) {
            ck_assert_int_eq(r[i][(1 << 20) - 1], i);
            takeover_mem_drop(k, r[i]);
        }
    }
    ck_assert(takeover_mem_trim(k)); /* they were in use until now */
    ck_assert(!takeover_mem_trim(k));
    r[0] = put(k, RECORD_DIRTY_DATA, "again", 1 << 20);
    ck_assert_uint_eq(count(k, RECORD_DIRTY_DATA), 1);
    takeover_mem_close(k);
}
END_TEST

static uint64_t resident(int fd)
{
    struct stat st;

    ck_assert_int_eq(fstat(fd, &st), 0);
    return (uint64_t)st.st_blocks * 512;
}

/* Records of one size after another: what the others have freed goes back to the kernel, and no neighbour loses a byte by that. */
START_TEST(freed_pages_of_any_size)
{
    static const size_t sizes[] = {90, 900, 4096, 16384, 65536, 131072, 262144, 524288, 1 << 20};
    enum { LIMIT = 16 << 20, RECORDS_MAX = 20000, KEPT = 3 };
    static char *r[RECORDS_MAX], *stay[ARRAY_SIZE(sizes)][KEPT];
    int fd = memfd_create("test", MFD_CLOEXEC);
    struct takeover_mem *k;

    imitated_page = MAX((size_t)4096 << (2 * _i), (size_t)real_sysconf(_SC_PAGESIZE));
    k = opened(fd);
    takeover_mem_limit(k, LIMIT);
    for (size_t s = 0; s < ARRAY_SIZE(sizes); s++) {
        size_t n = MIN(LIMIT / 2 / sizes[s], RECORDS_MAX), kept = 0;

        for (size_t i = 0; i < n; i++)
            r[i] = memset(put(k, RECORD_DIRTY_DATA, "", sizes[s]), 'x', sizes[s]);
        for (size_t i = 0; i < n; i++) {
            if (i % 2 && kept < KEPT)
                stay[s][kept++] = r[i];
            else
                takeover_mem_drop(k, r[i]);
        }
        ck_assert_uint_le(resident(fd), LIMIT + LIMIT / 4);
    }
    takeover_mem_limit(k, 0);
    ck_assert(takeover_mem_is_full(k, 0));
    ck_assert_uint_le(resident(fd), LIMIT * 3 / 4);
    ck_assert_uint_eq(count(k, RECORD_DIRTY_DATA), ARRAY_SIZE(sizes) * KEPT);
    for (size_t s = 0; s < ARRAY_SIZE(sizes); s++) {
        for (size_t i = 0; i < KEPT; i++)
            ck_assert_ptr_null(memchr(stay[s][i], 0, sizes[s]));
    }
    takeover_mem_close(k);
    close(fd);
    imitated_page = 0;
}
END_TEST

/* A successor uses the layout that it finds, whatever its own limit. Programs that know only one layout must refuse another. */
START_TEST(layout_follows_the_file_size_limit)
{
    int fd = memfd_create("test", MFD_CLOEXEC);
    struct rlimit before, limit;
    struct takeover_mem *k = NULL;
    uint32_t version;

    ck_assert_int_eq(getrlimit(RLIMIT_FSIZE, &before), 0);
    limit = (struct rlimit){takeover_mem_size_min() - 1, before.rlim_max};
    ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &limit), 0);
    ck_assert_int_eq(takeover_mem_open(fd, &k), -TC_E_FBIG);
    limit.rlim_cur++;
    ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &limit), 0);
    k = opened(fd);
    (void)put(k, RECORD_FILE, "large", 1 << 20);
    takeover_mem_close(k);
    ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &before), 0);
    ck_assert_int_eq(pread(fd, &version, sizeof(version), 8), sizeof(version));
    ck_assert_uint_eq(version, TAKEOVER_MEM_VERSION_LAYOUT);
    k = opened(fd);
    ck_assert_str_eq(takeover_mem_first(k, RECORD_FILE), "large");
    takeover_mem_close(k);
    close(fd);
}
END_TEST

static void add(void *arg, uint64_t n)
{
    *(uint64_t *)arg += n;
}

START_TEST(notes_forget)
{
    struct takeover_mem *k = opened(-1);
    uint64_t sum = 0, far = (UINT64_C(1) << 40) + 7;

    ck_assert_uint_eq(takeover_mem_note(k, 7), 0);
    ck_assert_uint_eq(takeover_mem_note(k, 7), 0);
    ck_assert_uint_eq(takeover_mem_note(k, 8), 0);
    ck_assert_uint_eq(takeover_mem_note(k, far), 7);
    takeover_mem_notes(k, add, &sum);
    ck_assert_uint_eq(sum, far + 8);
    takeover_mem_unnote(k, 7); /* another has its place */
    takeover_mem_unnote(k, 8);
    sum = 0;
    takeover_mem_notes(k, add, &sum);
    ck_assert_uint_eq(sum, far);
    takeover_mem_close(k);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("keep");
    TCase *t = tcase_create("keep");
    SRunner *r = srunner_create(s);
    int failed;

    tcase_add_test(t, successor_finds_records_in_order);
    tcase_add_test(t, another_format_is_refused);
    tcase_add_test(t, memory_lives_as_long_as_kind_and_buffer);
    tcase_add_test(t, much_freed);
    tcase_add_loop_test(t, freed_pages_of_any_size, 0, 3);
    tcase_add_test(t, layout_follows_the_file_size_limit);
    tcase_add_test(t, notes_forget);
    tcase_set_timeout(t, 60);
    suite_add_tcase(s, t);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed != 0;
}
