/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/mount/mounts.h"

#include <ctype.h>
#include <dirent.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/base/base.h"
#include "common/env/mountinfo.h"

#define NAMED_MAX 5 /* of the places where it is mounted elsewhere */

/* The first @size - 1 bytes of /proc/@pid/@file. */
static size_t proc_read(const char *pid, const char *file, char *buf, size_t size)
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

/* What process @pid sees of @dev, added to @found. */
static char *add_places(char *found, unsigned *n, const char *pid, const char *dev)
{
    char path[64], name[64], *more;
    struct mountinfo m;
    FILE *f;

    (void)snprintf(path, sizeof(path), "/proc/%.16s/mountinfo", pid);
    f = fopen(path, "re");
    while (f && mountinfo_next(f, &m)) {
        if (strcmp(m.dev, dev) != 0 || ++*n > NAMED_MAX)
            continue;
        (void)proc_read(pid, "comm", name, sizeof(name));
        name[strcspn(name, "\n")] = '\0';
        more = tc_asprintf("%s%s%s in process %s (%s)", found ? found : "", found ? ", " : "", cli_quote(m.dir), pid, cli_quote(name));
        free(found);
        found = more;
    }
    if (f)
        (void)fclose(f);
    return found;
}

char *mounts_elsewhere(const char *dev)
{
    DIR *d = opendir("/proc");
    const struct dirent *e;
    char *found = NULL, *more, path[64], ns[64], (*seen)[64] = NULL;
    unsigned n = 0, n_seen = 0;

    while (d && (e = readdir(d))) {
        bool known = false;
        ssize_t len;

        if (!isdigit(e->d_name[0]))
            continue;
        (void)snprintf(path, sizeof(path), "/proc/%.16s/ns/mnt", e->d_name);
        len = readlink(path, ns, sizeof(ns) - 1);
        if (len <= 0)
            continue;
        ns[len] = '\0';
        for (unsigned i = 0; i < n_seen && !known; i++)
            known = strcmp(seen[i], ns) == 0;
        if (known)
            continue;
        seen = tc_realloc(seen, (n_seen + 1) * sizeof(*seen));
        memcpy(seen[n_seen++], ns, sizeof(ns));
        found = add_places(found, &n, e->d_name, dev);
    }
    if (d)
        (void)closedir(d);
    free(seen);
    if (n <= NAMED_MAX)
        return found;
    more = tc_asprintf("%s and %u more", found, n - NAMED_MAX);
    free(found);
    return more;
}

/* Newer kernels say of each descriptor of /dev/fuse which connection it serves: the minor number of the device. -1: they do not. */
static int serves(const char *pid, const char *dev)
{
    char path[64], text[512], file[32];
    const char *minor = strchr(dev, ':') + 1, *at;
    const struct dirent *e;
    int found = -1;
    DIR *d;

    (void)snprintf(path, sizeof(path), "/proc/%.16s/fdinfo", pid);
    d = opendir(path);
    while (d && found <= 0 && (e = readdir(d))) {
        (void)snprintf(file, sizeof(file), "fdinfo/%.16s", e->d_name);
        (void)proc_read(pid, file, text, sizeof(text));
        at = strstr(text, "fuse_connection:");
        if (at)
            found = atoi(at + strlen("fuse_connection:")) == atoi(minor);
    }
    if (d)
        (void)closedir(d);
    return found;
}

static bool is_daemon_of(const char *pid, const char *dir, const char *dev)
{
    char path[64], exe[PATH_MAX], args[8192];
    const char *base;
    ssize_t n;
    size_t len;

    (void)snprintf(path, sizeof(path), "/proc/%.16s/exe", pid);
    n = readlink(path, exe, sizeof(exe) - 1);
    if (n < 0)
        return false;
    exe[n] = '\0';
    base = strrchr(exe, '/');
    if (!base || strncmp(base + 1, "tercet-fuse", 11) != 0)
        return false;
    if (serves(pid, dev) >= 0)
        return serves(pid, dev) > 0;
    len = proc_read(pid, "cmdline", args, sizeof(args)); /* the mount point is among its arguments */
    for (size_t i = 0; i < len; i += strlen(args + i) + 1) {
        if (strcmp(args + i, dir) == 0)
            return true;
    }
    return false;
}

int mounts_daemon(const char *dir, const char *dev)
{
    DIR *d = opendir("/proc");
    const struct dirent *e;
    int fd = -1;

    while (d && fd < 0 && (e = readdir(d))) {
        if (isdigit(e->d_name[0]) && is_daemon_of(e->d_name, dir, dev))
            fd = (int)syscall(SYS_pidfd_open, atoi(e->d_name), 0);
    }
    if (d)
        (void)closedir(d);
    return fd;
}
