/* SPDX-License-Identifier: Apache-2.0 */
/* Determines the servers, configuration and key of a Tercet mount or an entry of /etc/fstab (see mount_cluster.h). */
#include "cli/mount/mount_cluster.h"

#include <errno.h>
#include <fcntl.h>
#include <mntent.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#include "common/auth/keyfile.h"
#include "common/config/config.h"
#include "common/host/mountinfo.h"
#include "control/control.h"

#define PATIENCE_S 3

/* ---- calls that may hang in a mount ---- */

bool mount_call_within(void *(*fn)(void *), void *arg, int seconds)
{
    struct timespec end;
    pthread_t thread;

    (void)clock_gettime(CLOCK_MONOTONIC, &end); /* A step of the wall clock must not change the timeout. */
    end.tv_sec += seconds;
    if (pthread_create(&thread, NULL, fn, arg) != 0) {
        (void)fn(arg); /* without a timeout */
    } else if (pthread_clockjoin_np(thread, NULL, CLOCK_MONOTONIC, &end) != 0) {
        (void)pthread_detach(thread);
        return false;
    }
    return true;
}

struct probe {
    char path[PATH_MAX];
    int err;
    char dev[32];
    char value[TERCET_CLUSTER_SIZE];
    ssize_t len;
};

static void *find_device(void *arg)
{
    struct probe *p = arg;
    struct statx st;

    if (statx(AT_FDCWD, p->path, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT, 0, &st) < 0)
        p->err = errno;
    else
        snprintf(p->dev, sizeof p->dev, "%u:%u", st.stx_dev_major, st.stx_dev_minor);
    return NULL;
}

/* A mount that is cut off still gives the last known attributes of its root, but it cannot look up a name. */
static void *use_session(void *arg)
{
    struct probe *p = arg;
    char *name = tc_asprintf("%s/.tercet-ping", p->path);
    struct statx st;

    p->err = statx(AT_FDCWD, p->path, AT_STATX_FORCE_SYNC | AT_NO_AUTOMOUNT, STATX_BASIC_STATS, &st) < 0 ? errno : 0;
    if (!p->err && statx(AT_FDCWD, name, AT_STATX_FORCE_SYNC | AT_SYMLINK_NOFOLLOW, STATX_TYPE, &st) < 0)
        p->err = errno == ENOENT || errno == EACCES ? 0 : errno;
    free(name);
    return NULL;
}

static void *read_cluster(void *arg)
{
    struct probe *p = arg;

    p->len = getxattr(p->path, TERCET_XATTR_CLUSTER, p->value, sizeof p->value - 1);
    return NULL;
}

/* Runs @fn on a thread. Returns its result, which the caller frees, or NULL if it hangs: the thread then ends with the program. */
static struct probe *probe(void *(*fn)(void *), const char *path)
{
    struct probe *p = tc_calloc(1, sizeof *p);

    snprintf(p->path, sizeof p->path, "%s", path);
    return mount_call_within(fn, p, PATIENCE_S) ? p : NULL;
}

/* ---- one mount, or one entry of fstab ---- */

/* "m1,m2:/dir" names the servers. A mount that was made from a configuration has only "tercet" there. */
static void set_source(struct mount_cluster *c, const char *dir, const char *source)
{
    const char *end = source;

    for (const char *at = source; (at = strstr(at, ":/")); at++)
        end = at;
    *c = (struct mount_cluster){0};
    snprintf(c->dir, sizeof c->dir, "%s", dir);
    snprintf(c->servers, sizeof c->servers, "%.*s", (int)(end - source), source);
}

/* Any user can make a FUSE mount of our type. Only root's and our own may choose the files that this command reads. */
static bool is_trusted(const struct mountinfo *m)
{
    return m->owner == 0 || m->owner == geteuid();
}

static void from_mount(const struct mountinfo *m, const char *path, struct mount_cluster *ret)
{
    struct probe *p = probe(read_cluster, path);

    set_source(ret, m->dir, m->source);
    ret->silent = !p;
    if (p && p->len > 0) {
        const char *config = tercet_cluster_field(p->value, (size_t)p->len, TERCET_FIELD_CONFIG);
        const char *key = tercet_cluster_field(p->value, (size_t)p->len, TERCET_FIELD_KEY);
        const char *state = tercet_cluster_field(p->value, (size_t)p->len, TERCET_FIELD_STATE);
        size_t n = 0;

        for (const char *s = p->value; *s && n < sizeof ret->servers - 1;) {
            if (strncmp(s, "tcp://", 6) == 0)
                s += 6;
            else
                ret->servers[n++] = *s++;
        }
        ret->servers[n] = '\0';
        snprintf(ret->config, sizeof ret->config, "%.*s", PATH_MAX - 1, is_trusted(m) ? config : "");
        snprintf(ret->key, sizeof ret->key, "%.*s", PATH_MAX - 1, is_trusted(m) ? key : "");
        ret->never_connected = strcmp(state, TERCET_NEVER_CONNECTED) == 0;
        ret->fenced = strcmp(state, TERCET_FENCED) == 0;
        ret->fence_mount = strcmp(state, TERCET_FENCE_MOUNT) == 0;
    }
    free(p);
}

static bool next_in_fstab(FILE *fstab, struct mount_cluster *ret)
{
    const struct mntent *e;

    while (fstab && (e = getmntent(fstab))) {
        const char *key = hasmntopt(e, "key");

        if (strcmp(e->mnt_type, "tercet") != 0 && strcmp(e->mnt_type, "fuse.tercet") != 0)
            continue;
        set_source(ret, e->mnt_dir, e->mnt_fsname);
        key = key && key[3] == '=' ? key + 4 : KEYFILE_PATH;
        snprintf(ret->key, sizeof ret->key, "%.*s", (int)strcspn(key, ","), key);
        return true;
    }
    return false;
}

/* ---- lookups ---- */

static bool is_below(const char *path, const char *dir)
{
    size_t n = strlen(dir);

    while (n > 0 && dir[n - 1] == '/')
        n--;
    return strncmp(path, dir, n) == 0 && (path[n] == '/' || path[n] == '\0');
}

/* The mount of device @dev, or if that is unknown, the innermost mount whose mount point @path starts with. */
static bool find_mount(const char *dev, const char *path, struct mountinfo *ret)
{
    FILE *table = fopen("/proc/self/mountinfo", "re");
    struct mountinfo m;
    bool found = false;

    while (table && mountinfo_next(table, &m)) {
        if (dev ? strcmp(m.dev, dev) != 0 : !is_below(path, m.dir) || (found && strlen(m.dir) < strlen(ret->dir)))
            continue;
        *ret = m;
        found = true;
    }
    if (table)
        (void)fclose(table);
    return found && strcmp(ret->type, "fuse.tercet") == 0;
}

int mount_cluster_of_path(const char *path, struct mount_cluster *ret)
{
    struct probe *p = probe(find_device, path);
    int err = p ? p->err : ETIMEDOUT;
    bool silent = err == ETIMEDOUT || err == ENOTCONN || err == EIO, found;
    char *cwd = path[0] == '/' ? NULL : getcwd(NULL, 0), *whole = tc_asprintf("%s%s%s", cwd ? cwd : "", cwd ? "/" : "", path);
    struct mountinfo m;
    FILE *fstab;

    found = (!err || silent) && find_mount(err ? NULL : p->dev, whole, &m);
    if (found)
        from_mount(&m, err ? m.dir : path, ret);
    fstab = found || err ? NULL : setmntent("/etc/fstab", "re");
    while (!found && next_in_fstab(fstab, ret))
        found = is_below(whole, ret->dir);
    if (fstab)
        (void)endmntent(fstab);
    free(whole);
    free(cwd);
    free(p);
    return found ? 0 : err ? err : ENODEV;
}

int mount_cluster_ping(const char *dir)
{
    struct probe *p = probe(use_session, dir);
    int err = p ? p->err : ETIMEDOUT;

    free(p);
    return err;
}

bool mount_servers_overlap(const char *a, const char *b)
{
    char **ours = NULL, **theirs = NULL;
    int n = config_parse_servers(a, &ours), m = config_parse_servers(b, &theirs);
    bool found = false;

    for (int i = 0; i < n; i++) {
        for (int k = 0; k < m; k++)
            found = found || strcmp(ours[i], theirs[k]) == 0;
        free(ours[i]);
    }
    for (int k = 0; k < m; k++)
        free(theirs[k]);
    free(ours);
    free(theirs);
    return found;
}

size_t mount_clusters(struct mount_cluster **ret)
{
    FILE *table = fopen("/proc/self/mountinfo", "re"), *fstab;
    struct mount_cluster *all = tc_malloc(sizeof *all); /* always has room for one more */
    struct mountinfo m;
    size_t n = 0;

    while (table && mountinfo_next(table, &m)) {
        if (strcmp(m.type, "fuse.tercet") != 0 || !is_trusted(&m))
            continue;
        from_mount(&m, m.dir, &all[n]);
        n += all[n].servers[0] != '\0';
        all = tc_realloc(all, (n + 1) * sizeof *all);
    }
    if (table)
        (void)fclose(table);
    fstab = n ? NULL : setmntent("/etc/fstab", "re");
    while (next_in_fstab(fstab, &all[n])) {
        n += all[n].servers[0] != '\0';
        all = tc_realloc(all, (n + 1) * sizeof *all);
    }
    if (fstab)
        (void)endmntent(fstab);
    *ret = all;
    return n;
}
