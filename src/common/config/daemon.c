/* SPDX-License-Identifier: Apache-2.0 */
/* Implements daemon.h. The notification follows the protocol of sd_notify(3), so libsystemd is not needed. */
#include "common/config/daemon.h"

#include <mntent.h>
#include <stddef.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "common/env/vfs_tree.h"
#include "common/wire/machine.h"

#define DNS_PATIENCE_MS 120000 /* The DNS of Kubernetes caches answers for 30 seconds, often at two levels. */

/* Sends one datagram to the socket that NOTIFY_SOCKET names. A leading "@" denotes an abstract socket. */
void daemon_ready(void)
{
    static const char text[] = "READY=1";
    const char *path = getenv("NOTIFY_SOCKET");
    struct sockaddr_un sa = {.sun_family = AF_UNIX};
    socklen_t len;
    int fd;

    if (!path || (path[0] != '/' && path[0] != '@') || strlen(path) >= sizeof sa.sun_path)
        return;
    memcpy(sa.sun_path, path, strlen(path));
    len = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(path));
    if (path[0] == '@')
        sa.sun_path[0] = '\0';
    fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0 || sendto(fd, text, sizeof text - 1, MSG_NOSIGNAL, (struct sockaddr *)&sa, len) < 0)
        LOG_WARN("main", "cannot notify the service manager that the daemon is ready", "socket=%s error=\"%s\"", path, strerror(errno));
    if (fd >= 0)
        (void)close(fd);
}

uint32_t daemon_dns_patience_ms(void)
{
    return getenv("NOTIFY_SOCKET") ? 0 : DNS_PATIENCE_MS;
}

int daemon_machine(const char **ret, char *why, size_t why_size)
{
    const char *name = getenv("TERCET_MACHINE");
    char copy[MACHINE_NAME_SIZE];

    if (name && name[0] && !machine_name_take(copy, wire_str_of(name))) {
        snprintf(why, why_size, "TERCET_MACHINE must be a host name of at most %d letters, digits, dots, hyphens and underscores",
                 MACHINE_NAME_SIZE - 1);
        return -TC_E_CONFIG;
    }
    *ret = name && name[0] ? name : NULL;
    return 0;
}

/* ---- the data directory ----------------------------------------------------------------------- */

static bool is_below(const char *path, const char *top)
{
    size_t n = strlen(top);

    return n > 1 && strncmp(path, top, n) == 0 && (path[n] == '/' || path[n] == '\0');
}

/* Finds the deepest mount point at or above @dir, other than /, in the mount table @table. Returns false if there is none. */
static bool mount_above(const char *table, const char *dir, char *ret, size_t size)
{
    FILE *f = setmntent(table, "re");
    struct mntent e;
    char line[4096];

    ret[0] = '\0';
    while (f && getmntent_r(f, &e, line, sizeof line))
        if (is_below(dir, e.mnt_dir) && strlen(e.mnt_dir) > strlen(ret))
            snprintf(ret, size, "%s", e.mnt_dir);
    if (f)
        (void)endmntent(f);
    return ret[0] != '\0';
}

int daemon_check_mounted(const char *dir, char *why, size_t why_size)
{
    char wanted[1024], there[1024];

    if (!mount_above("/etc/fstab", dir, wanted, sizeof wanted))
        return 0;
    (void)mount_above("/proc/self/mounts", dir, there, sizeof there);
    if (strlen(there) >= strlen(wanted))
        return 0;
    snprintf(why, why_size, "%s: %s is listed in /etc/fstab but is not mounted", dir, wanted);
    return -TC_E_NOENT;
}

/* Returns the parent of @dir, which the caller frees. The root is its own parent, and so is ".". */
static char *parent_of(const char *dir)
{
    char *up = tc_strdup(dir), *end = up + strlen(up);

    while (end > up + 1 && end[-1] == '/')
        *--end = '\0';
    while (end > up + 1 && end[-1] != '/')
        *--end = '\0';
    if (end == up + 1 && *up != '/')
        *up = '.';
    while (end > up + 1 && end[-1] == '/')
        *--end = '\0';
    return up;
}

int daemon_make_parents(const char *dir, char *why, size_t why_size)
{
    char *up = parent_of(dir);
    struct stat st;
    int r = 0;

    if (stat(up, &st) < 0 && errno == ENOENT) {
        r = daemon_check_mounted(dir, why, why_size);
        if (r == 0)
            r = daemon_make_parents(up, why, why_size);
        if (r == 0) {
            r = vfs_make_dir(vfs_posix(), up);
            if (r < 0)
                snprintf(why, why_size, "cannot create %s: %s", up, tc_strerror(r));
        }
    }
    free(up);
    return r;
}

int daemon_check_dir(const char *dir, const char *foreign, char *why, size_t why_size)
{
    char *at = tc_strdup(dir), *up;
    struct stat st;
    int r = 0;

    while (stat(at, &st) < 0 && (errno == ENOENT || errno == ENOTDIR)) {
        up = parent_of(at);
        free(at);
        at = up;
    }
    if (stat(at, &st) < 0 && errno != EACCES) {
        r = tc_error_from_errno(errno);
        snprintf(why, why_size, "%s: %s", at, strerror(errno));
    } else if (!S_ISDIR(st.st_mode)) {
        r = -TC_E_NOTDIR;
        snprintf(why, why_size, "%s: %s is not a directory", dir, at);
    } else if (geteuid() == 0 && access(at, W_OK | X_OK) < 0) { /* Only root's result is meaningful. */
        r = tc_error_from_errno(errno);
        snprintf(why, why_size, "%s: cannot write to %s: %s", dir, at, strerror(errno));
    } else if (strcmp(at, dir) != 0) {
        r = daemon_check_mounted(dir, why, why_size);
    } else if (vfs_has_name(vfs_posix(), dir, foreign) == 1) {
        r = -TC_E_CONFIG;
        snprintf(why, why_size, "%s: contains %s, so it belongs to the other type of server", dir, foreign);
    }
    free(at);
    return r;
}
