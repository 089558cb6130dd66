/* SPDX-License-Identifier: Apache-2.0 */
/* Searches the mount tables in /proc for Tercet mounts (see mount_table.h). */
#include "cli/mount/mount_table.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/base.h"

#define NAMED_MAX 5 /* the most mount points that mounts_elsewhere() lists */
#define LINKS_MAX 40 /* the most symbolic links that the kernel follows */

size_t proc_read(const char *pid, const char *file, char *buf, size_t size)
{
    char path[96];
    size_t n = 0;
    FILE *f;

    (void)snprintf(path, sizeof(path), "/proc/%.16s/%s", pid, file);
    f = fopen(path, "re");
    if (f) {
        n = fread(buf, 1, size - 1, f);
        (void)fclose(f);
    }
    buf[n] = '\0';
    return n;
}

/* Prints to @out the mount points of @dev in the namespace of process @pid, and counts them in *@n. */
static void print_places(FILE *out, unsigned *n, const char *pid, const char *dev)
{
    char path[64], name[64];
    struct mountinfo m;
    FILE *f;

    (void)snprintf(path, sizeof(path), "/proc/%.16s/mountinfo", pid);
    f = fopen(path, "re");
    while (f && mountinfo_next(f, &m)) {
        if (strcmp(m.dev, dev) != 0 || strcmp(m.type, "fuse.tercet") != 0 || ++*n > NAMED_MAX)
            continue;
        (void)proc_read(pid, "comm", name, sizeof(name));
        name[strcspn(name, "\n")] = '\0';
        fprintf(out, "%s%s in process %s (%s)", *n > 1 ? ", " : "", cli_quote(m.dir), pid, cli_quote(name));
    }
    if (f)
        (void)fclose(f);
}

char *mounts_elsewhere(const char *dev, uint64_t instance)
{
    DIR *d = opendir("/proc");
    char *found, path[64];
    ino_t *seen = NULL; /* mount namespaces */
    unsigned n = 0, n_seen = 0;
    size_t size;
    FILE *out = open_memstream(&found, &size);

    ASSERT(out);
    for (const struct dirent *e; d && (e = readdir(d));) {
        struct stat ns;
        bool skip;

        (void)snprintf(path, sizeof(path), "/proc/%.16s/ns/mnt", e->d_name);
        skip = !isdigit(e->d_name[0]) || stat(path, &ns) < 0;
        for (unsigned i = 0; i < n_seen && !skip; i++)
            skip = seen[i] == ns.st_ino;
        if (skip)
            continue;
        seen = tc_realloc(seen, (n_seen + 1) * sizeof(*seen));
        seen[n_seen++] = ns.st_ino;
        print_places(out, &n, e->d_name, dev);
    }
    if (n > NAMED_MAX)
        fprintf(out, " and %u more", n - NAMED_MAX);
    (void)fclose(out);
    if (d)
        (void)closedir(d);
    free(seen);
    if (n == 0 || mountinfo_instance(dev) != instance) /* This comes last, because the number can be reused during the search. */
        free(TAKE(found));
    return found;
}

/* Unlike realpath(), the kernel resolves a trailing slash without a request to the mount, even in the target of a symbolic link. */
static bool resolve_in_kernel(const char *path, char ret[PATH_MAX])
{
    int fd = open(path, O_PATH | O_CLOEXEC);
    char link[32];
    ssize_t n;

    if (fd < 0)
        return false;
    (void)snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    n = readlink(link, ret, PATH_MAX - 1);
    (void)close(fd);
    ret[MAX(n, 0)] = '\0';
    return n > 0;
}

int mounts_find(const char *path, struct mountinfo *ret)
{
    char dir[PATH_MAX];

    /* The kernel's name is of no use for a bind mount of something that has been deleted. */
    if (!resolve_in_kernel(path, dir) || !mountinfo_find(dir, ret)) {
        if (!realpath(path, dir))
            return -errno;
        if (!mountinfo_find(dir, ret))
            return -EINVAL;
    }
    return strcmp(ret->type, "fuse.tercet") == 0 ? 0 : -EINVAL;
}

/* Removes the last component from @path and returns it, ignoring trailing slashes and dots. It returns NULL if there is none. */
static const char *cut_last_component(char *path)
{
    for (char *slash; (slash = strrchr(path, '/'));) {
        *slash = '\0';
        if (slash[1] && strcmp(slash + 1, ".") != 0)
            return slash + 1;
    }
    return NULL;
}

bool mounts_find_from_outside(const char *path, struct mountinfo *ret)
{
    char rest[2 * PATH_MAX], dir[PATH_MAX], whole[2 * PATH_MAX], target[PATH_MAX];

    (void)snprintf(rest, sizeof(rest), "%s", path);
    for (unsigned i = 0; i <= LINKS_MAX; i++) {
        const char *name = cut_last_component(rest);
        ssize_t n;

        if (!name || !resolve_in_kernel(*rest ? rest : "/", dir))
            return false;
        (void)snprintf(whole, sizeof(whole), "%s/%.*s", strcmp(dir, "/") == 0 ? "" : dir, NAME_MAX, name);
        if (mountinfo_find(whole, ret))
            return strcmp(ret->type, "fuse.tercet") == 0;
        n = readlink(whole, target, sizeof(target) - 1);
        if (n <= 0)
            return false;
        target[n] = '\0';
        (void)snprintf(rest, sizeof(rest), "%s/%s", *target == '/' ? "" : dir, target);
    }
    return false;
}
