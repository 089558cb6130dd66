/* SPDX-License-Identifier: Apache-2.0 */
/* Small helpers for the programs that work on mounted files (see helpers.h). None of them prints anything. */
#include "common/host/helpers.h"

#include <dirent.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

void close_fd(int *fd)
{
    int saved = errno;

    if (*fd >= 0)
        (void)close(*fd);
    *fd = -1;
    errno = saved;
}

void *pool_alloc(struct wire_arena *pool, size_t size)
{
    void *memory = wire_arena_alloc(pool, size);

    ASSERT(memory);
    return memset(memory, 0, size);
}

char *pool_copy(struct wire_arena *pool, const void *data, size_t n)
{
    char *copy = pool_alloc(pool, n + 1);

    return n ? memcpy(copy, data, n) : copy;
}

void *array_grow(void *array, size_t n, size_t size)
{
    return (n & (n - 1)) == 0 ? tc_realloc(array, MAX(2 * n, (size_t)1) * size) : array;
}

uint64_t monotonic_ns(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct listed *)a)->name, ((const struct listed *)b)->name);
}

int listing_next(DIR *stream, struct listed *ret)
{
    const struct dirent *e;
    struct stat st;

    do {
        errno = 0;
        e = readdir(stream);
    } while (e && (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0));
    if (!e)
        return errno ? -1 : 0;
    st.st_mode = DTTOIF((mode_t)e->d_type);
    if (e->d_type == DT_UNKNOWN && fstatat(dirfd(stream), e->d_name, &st, AT_SYMLINK_NOFOLLOW) < 0)
        return -1;
    *ret = (struct listed){e->d_name, e->d_ino, S_ISDIR(st.st_mode), S_ISREG(st.st_mode)};
    return 1;
}

int listing_read(int dir, struct listing *ret)
{
    int fd = openat(dir, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC), error;
    DIR *stream = fd < 0 ? NULL : fdopendir(fd);
    struct listed e;
    int r;

    *ret = (struct listing){.names.limit = SIZE_MAX};
    if (!stream) {
        close_fd(&fd);
        return -1;
    }
    while ((r = listing_next(stream, &e)) > 0) {
        e.name = pool_copy(&ret->names, e.name, strlen(e.name));
        ret->entries = array_grow(ret->entries, ret->n, sizeof(*ret->entries));
        ret->entries[ret->n++] = e;
    }
    error = r < 0 ? errno : 0;
    (void)closedir(stream);
    if (ret->n)
        qsort(ret->entries, ret->n, sizeof(*ret->entries), by_name);
    errno = error;
    return error ? -1 : 0;
}

void listing_free(struct listing *l)
{
    free(l->entries);
    wire_arena_fini(&l->names);
    *l = (struct listing){0};
}

int write_at(int fd, const void *data, size_t n, uint64_t offset)
{
    for (size_t done = 0; done < n;) {
        ssize_t written = pwrite(fd, (const char *)data + done, n - done, (off_t)(offset + done));

        if (written < 0 && errno != EINTR)
            return -1;
        done += written > 0 ? (size_t)written : 0;
    }
    return 0;
}

const char *utc_stamp(const char *format, char out[64])
{
    time_t now = time(NULL);
    struct tm tm;

    if (!gmtime_r(&now, &tm) || !strftime(out, 64, format, &tm))
        *out = '\0';
    return out;
}

char *stamped_mkdir(int dir, const char *parent, const char *name)
{
    for (unsigned attempt = 1;; attempt++) {
        char *unique = attempt == 1 ? tc_strdup(name) : tc_asprintf("%s-%u", name, attempt), *path = tc_asprintf("%s/%s", parent, unique);
        int error = mkdirat(dir, path, 0777) == 0 ? 0 : errno;

        free(path);
        if (error == 0)
            return unique;
        free(unique);
        errno = error;
        if (error != EEXIST)
            return NULL;
    }
}
