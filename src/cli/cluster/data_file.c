/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A file on a mount: who its servers are, its inode number and size. The mount may wait for servers, and whoever asks it
 * waits too; so it is asked from a thread of its own, which ends with the program.
 */
#include "data.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>
#include <time.h>
#include <unistd.h>

#include "fuse/control.h"

#define FUSE_MAGIC 0x65735546
#define MOUNT_WAIT_S 10

bool tool_on_mount(const char *path)
{
    struct statfs fs;

    return statfs(path, &fs) < 0 || fs.f_type == FUSE_MAGIC;
}

/* ---- the servers of a mount ---- */

/* As mount(8) wrote it: blanks and the like are \040. */
static void unescape(char *s)
{
    char *to = s;
    unsigned c;

    for (; *s; s++) {
        if (*s == '\\' && sscanf(s + 1, "%3o", &c) == 1) {
            *to++ = (char)c;
            s += 3;
        } else {
            *to++ = *s;
        }
    }
    *to = '\0';
}

/* "m1,m2:/dir" of the mount with that device number. NULL: none, or it was made from a configuration. */
static char *source_of(dev_t dev)
{
    FILE *f = fopen("/proc/self/mountinfo", "re");
    char line[4096], source[2048], type[64], *found = NULL;
    unsigned major, minor;

    while (f && !found && fgets(line, sizeof line, f)) {
        const char *rest = strstr(line, " - ");

        if (sscanf(line, "%*s %*s %u:%u", &major, &minor) != 2 || makedev(major, minor) != dev || !rest)
            continue;
        if (sscanf(rest, " - %63s %2047s", type, source) != 2 || !strstr(type, "tercet"))
            continue;
        unescape(source);
        found = strstr(source, ":/") ? tc_strdup(source) : NULL;
    }
    if (f)
        fclose(f);
    return found;
}

/* What a mount says of itself without asking anybody. */
static bool device_of(const char *path, dev_t *ret)
{
    struct statx st;

    if (statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, 0, &st) < 0)
        return false;
    *ret = makedev(st.stx_dev_major, st.stx_dev_minor);
    return true;
}

char *tool_servers_of(const struct cli *cli, const char *servers, const char *path)
{
    char *source;
    dev_t dev;

    if (servers)
        return tc_strdup(servers);
    if (cli->config_given || access(cli->config_path, F_OK) == 0 || !device_of(path, &dev))
        return NULL;
    source = source_of(dev);
    if (source)
        *strstr(source, ":/") = '\0';
    return source;
}

/* ---- the file ---- */

struct look {
    pthread_mutex_t lock;
    pthread_cond_t cond;
    char *path;
    int err;
    struct stat st;
    struct statfs fs;
    struct tercet_layers layers; /* none: the mount is of an older version, or has not said yet */
    bool known, over; /* st and fs are set; all was said and written out */
};

static void *look_run(void *arg)
{
    struct look *l = arg;
    int fd = open(l->path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    bool known = fd >= 0 && fstat(fd, &l->st) == 0 && fstatfs(fd, &l->fs) == 0;
    int err = known ? 0 : errno;
    bool ours = known && S_ISREG(l->st.st_mode) && l->fs.f_type == FUSE_MAGIC;
    struct tercet_layers layers;

    pthread_mutex_lock(&l->lock);
    l->known = known;
    pthread_mutex_unlock(&l->lock);
    if (ours && ioctl(fd, TERCET_IOC_LAYERS, &layers) == 0) {
        pthread_mutex_lock(&l->lock);
        l->layers = layers;
        pthread_mutex_unlock(&l->lock);
    }
    if (ours && fsync(fd) < 0)
        err = errno;
    if (fd >= 0)
        close(fd);
    pthread_mutex_lock(&l->lock);
    l->err = err;
    l->over = true;
    pthread_cond_signal(&l->cond);
    pthread_mutex_unlock(&l->lock);
    return NULL;
}

/* Left to its thread if that is not over: the file may never be written out. */
static void look_wait(struct look *l)
{
    struct timespec end;

    (void)clock_gettime(CLOCK_REALTIME, &end);
    end.tv_sec += MOUNT_WAIT_S;
    pthread_mutex_lock(&l->lock);
    while (!l->over && pthread_cond_timedwait(&l->cond, &l->lock, &end) == 0)
        ;
}

bool tool_file_open(const struct cli *cli, const char *path, struct data_file *f, int *ret_status)
{
    struct look *l = tc_calloc(1, sizeof *l);
    pthread_t thread;
    bool ok = false, over;

    pthread_mutex_init(&l->lock, NULL);
    pthread_cond_init(&l->cond, NULL);
    l->path = tc_strdup(path);
    if (pthread_create(&thread, NULL, look_run, l) != 0)
        (void)look_run(l); /* then without a limit */
    else
        (void)pthread_detach(thread);
    look_wait(l);
    over = l->over;
    if (over && l->err)
        *ret_status = cli_failed(cli, "%s: %s", path, strerror(l->err));
    else if (!l->known)
        *ret_status = cli_failed(cli, "%s: its mount has not answered for %d s; see tercet status", path, MOUNT_WAIT_S);
    else if (!S_ISREG(l->st.st_mode) || l->fs.f_type != FUSE_MAGIC)
        *ret_status = cli_failed(cli, "%s: not a regular file on a Tercet mount", path);
    else
        ok = true;
    if (ok && !over)
        fprintf(stderr, "%s: what was written last has waited %d s for storage nodes, and is not in what follows\n", path,
                MOUNT_WAIT_S);
    if (ok)
        *f = data_file_of(l->st.st_ino, (uint64_t)l->st.st_size);
    for (unsigned k = 0; ok && k < MIN(l->layers.n, ARRAY_SIZE(f->layers)); k++) {
        f->layers[k] = (struct data_layer){l->layers.layer[k].file, l->layers.layer[k].size, (uint32_t)l->layers.layer[k].below};
        f->n_layers = k + 1;
    }
    pthread_mutex_unlock(&l->lock);
    if (over) {
        free(l->path);
        free(l);
    }
    return ok;
}
