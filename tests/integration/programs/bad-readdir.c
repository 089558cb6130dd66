/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An LD_PRELOAD library that makes readdir() fail, as if a directory had an unreadable block. While the file that $BAD_READDIR names
 * exists, every directory whose path ends with that file's content returns EIO after its first entry.
 */
// NOLINTNEXTLINE(clang-diagnostic-reserved-macro-identifier): the C library chose this name
#undef _FILE_OFFSET_BITS /* Both readdir() and readdir64() are defined here. On 64-bit systems they are the same. */
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int is_bad(DIR *d)
{
    const char *gate = getenv("BAD_READDIR");
    FILE *f = gate ? fopen(gate, "re") : NULL;
    char end[256] = "", link[64], path[4096];
    ssize_t n;

    if (!f)
        return 0;
    if (!fgets(end, sizeof end, f))
        end[0] = '\0';
    (void)fclose(f);
    snprintf(link, sizeof link, "/proc/self/fd/%d", dirfd(d));
    n = readlink(link, path, sizeof path - 1);
    return end[0] && n > (ssize_t)strlen(end) && memcmp(path + n - strlen(end), end, strlen(end)) == 0;
}

struct dirent *readdir(DIR *d)
{
    struct dirent *(*real)(DIR *) = (struct dirent * (*)(DIR *)) dlsym(RTLD_NEXT, "readdir");

    int before = errno, bad = is_bad(d) && telldir(d) != 0;

    errno = bad ? EIO : before; /* At the end of a directory, errno must be unchanged. */
    return bad ? NULL : real(d);
}

struct dirent64 *readdir64(DIR *d)
{
    return (struct dirent64 *)readdir(d);
}
