/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resolves a regular file on a Tercet mount for the commands that inspect its replicas. tool_file_open() flushes the file's dirty data, and
 * returns its inode number, its size and its layers: the file itself and, for a clone, the files whose data it shares. It rejects a file of
 * another filesystem or another cluster.
 *
 * A mount blocks while its servers are down, so these calls are made in a detached thread and abandoned after MOUNT_WAIT_S. If the file was
 * identified but not flushed by then, the command continues with a note.
 *
 * The file also has tool_on_mount(), which has no timeout and returns false only for a path that is known not to be on a Tercet mount.
 */
#include "cli/cluster/data.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/mount/mount_cluster.h"
#include "common/host/helpers.h"
#include "control/control.h"
#include "control/mount_path.h"

#define MOUNT_WAIT_S 10

bool tool_on_mount(const char *path)
{
    int fd = open(path, O_PATH | O_CLOEXEC);
    bool ours = fd < 0 || mount_has_fd(fd);

    close_fd(&fd);
    return ours;
}

struct look {
    pthread_mutex_t lock;
    char *path;
    int dir, flags;
    int err;
    struct stat st;
    bool on_mount;
    struct tercet_cluster cluster;
    struct tercet_chain layers; /* empty if the mount is too old to report them, or has not replied yet */
    bool known; /* st and on_mount are set */
};

/* A mount of an older release reports the layers without their horizons. */
static bool layers_ask(int fd, struct tercet_chain *ret)
{
    struct tercet_layers old;

    if (ioctl(fd, TERCET_IOC_CHAIN, ret) == 0)
        return true;
    if (ioctl(fd, TERCET_IOC_LAYERS, &old) < 0)
        return false;
    ret->n = MIN(old.n, ARRAY_SIZE(old.layer));
    for (unsigned k = 0; k < ret->n; k++)
        ret->layer[k] = (struct tercet_chain_layer){.file = old.layer[k].file, .below = old.layer[k].below, .size = old.layer[k].size};
    return true;
}

static struct data_layer layer_of(struct tercet_chain_layer *y)
{
    uint32_t numbers = 2 * (uint32_t)MIN(y->n_horizons, (uint64_t)TERCET_HORIZONS_MAX);

    return data_layer_of(&(struct base){.file = y->file, .below = (uint32_t)y->below, .size = y->size, .horizons = {y->horizons, numbers}});
}

static void *look_run(void *arg)
{
    struct look *l = arg;
    int fd = openat(l->dir, l->path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | l->flags);
    bool known = fd >= 0 && fstat(fd, &l->st) == 0;
    int err = known ? 0 : errno;
    bool on_mount = known && mount_has_fd(fd), ours = on_mount && S_ISREG(l->st.st_mode);
    struct tercet_cluster cluster = {0};
    struct tercet_chain layers;

    if (on_mount && (ours || S_ISDIR(l->st.st_mode)))
        (void)ioctl(fd, TERCET_IOC_CLUSTER, &cluster);
    pthread_mutex_lock(&l->lock);
    l->known = known;
    l->on_mount = on_mount;
    l->cluster = cluster;
    pthread_mutex_unlock(&l->lock);
    if (ours && layers_ask(fd, &layers)) {
        pthread_mutex_lock(&l->lock);
        l->layers = layers;
        pthread_mutex_unlock(&l->lock);
    } else if (ours && errno != ENOTTY && errno != ENOSYS && errno != EINVAL) { /* The blocks of a clone would go unnoticed. */
        err = errno;
    }
    if (ours && fsync(fd) < 0)
        err = errno;
    close_fd(&fd);
    pthread_mutex_lock(&l->lock);
    l->err = err;
    pthread_mutex_unlock(&l->lock);
    return NULL;
}

void mount_file_look(int dir, const char *name, int flags, struct mount_file *ret)
{
    struct look *l = tc_calloc(1, sizeof *l);
    bool over;

    pthread_mutex_init(&l->lock, NULL);
    l->path = tc_strdup(name);
    l->dir = dir < 0 ? dir : fcntl(dir, F_DUPFD_CLOEXEC, 0);
    l->flags = flags;
    over = mount_call_within(look_run, l, MOUNT_WAIT_S); /* After a timeout, @l must not be freed. */
    pthread_mutex_lock(&l->lock);
    *ret = (struct mount_file){.error = l->err, .known = l->known, .timed_out = !over};
    if (l->known) {
        ret->on_mount = l->on_mount;
        ret->is_regular = S_ISREG(l->st.st_mode);
        ret->is_dir = S_ISDIR(l->st.st_mode);
        ret->data = data_file_of(l->st.st_ino, (uint64_t)l->st.st_size);
        (void)snprintf(ret->cluster, sizeof ret->cluster, "%s", l->cluster.id);
    }
    for (unsigned k = 0; k < MIN(l->layers.n, ARRAY_SIZE(ret->data.layers)); k++) {
        ret->data.layers[k] = layer_of(&l->layers.layer[k]);
        ret->data.n_layers = k + 1;
    }
    pthread_mutex_unlock(&l->lock);
    if (!over)
        return;
    if (dir >= 0)
        close_fd(&l->dir);
    free(l->path);
    free(l);
}

int tool_path_open(const struct context *d, const char *path, bool or_dir, struct mount_file *ret)
{
    const struct cli *cli = d->cli;

    mount_file_look(AT_FDCWD, path, 0, ret);
    if (ret->error)
        (void)cli_fail_on(cli, path, ret->error);
    else if (!ret->known)
        (void)cli_fail(cli, FAIL_UNREACHABLE, "%s: the mount has not responded for %d s; see tercet status", cli_quote(path), MOUNT_WAIT_S);
    else if (!ret->on_mount)
        (void)mount_not_tercet(cli, path);
    else if (!ret->is_regular && !(or_dir && ret->is_dir))
        (void)cli_fail(cli, FAIL_INPUT, "%s is not a regular file%s", cli_quote(path), or_dir ? " or a directory" : "");
    else if (!mount_of_other_cluster(cli, path, ret->cluster, storage_query_leader(&d->query)->cluster))
        return 0;
    return CLI_FAILED;
}

int tool_file_open(const struct context *d, const char *path, struct data_file *f)
{
    struct mount_file m;
    const int status = tool_path_open(d, path, false, &m);

    if (status != 0)
        return status;
    if (m.timed_out)
        cli_note(d->cli, "%s: the latest writes could not be flushed within %d s and are not included below", cli_quote(path),
                 MOUNT_WAIT_S);
    *f = m.data;
    return 0;
}
