/* SPDX-License-Identifier: Apache-2.0 */
/* Implements mount_history.h. */
#include "cli/files/mount_history.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/files/dir_access.h"
#include "cli/files/trash.h"
#include "cli/files/version_copy.h"

/* Moves @text into the memory of @m. */
static const char *keep(struct mount_history *m, char *text)
{
    const char *kept = pool_copy(&m->strings, text, strlen(text));

    free(text);
    return kept;
}

/* ---- the directories ---- */

/* Splits @path into its deepest existing directory and the rest. */
static int find_dir(struct mount_history *m, const char *path)
{
    const struct cli *cli = m->cli;
    size_t at = strlen(path), end;
    struct stat st;

    if (at >= sizeof m->dir)
        return cli_fail(cli, FAIL_INPUT, "the path is too long");
    if (lstat(path, &st) == 0 && S_ISDIR(st.st_mode))
        return cli_fail(cli, FAIL_INPUT, "%s is a directory; use tercet snapshot list for directories, or in a versioned bucket "
                        "--restore=TIME on it with a final slash, or on its parent if it was once an object", cli_quote(path));
    while (at > 0 && path[at - 1] == '/')
        at--;
    end = at;
    do {
        while (at > 0 && path[at - 1] != '/')
            at--;
        snprintf(m->rest, sizeof m->rest, "%.*s", (int)(end - at), path + at);
        while (at > 1 && path[at - 1] == '/')
            at--;
        snprintf(m->dir, sizeof m->dir, "%.*s", at ? (int)at : 1, at ? path : ".");
        m->fd = open(m->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    } while (m->fd < 0 && (errno == ENOENT || errno == ENOTDIR) && at > 0 && strcmp(m->dir, "/") != 0);
    if (m->fd < 0)
        return cli_fail_on(cli, m->dir, errno);
    if (!mount_has_fd(m->fd))
        return mount_not_tercet(cli, path);
    if (fstat(m->fd, &st) == 0 && ino_is_view(st.st_ino))
        return cli_fail(cli, FAIL_REFUSED, "%s is inside a snapshot; use the path of the live file", cli_quote(path));
    mount_snapdir(m->fd, m->snapdir);
    return 0;
}

static void add_dir(struct mount_history *m, const char *dir, const char *path)
{
    unsigned n = m->history.n_dirs++;

    m->dirs = array_grow(m->dirs, n, sizeof(*m->dirs));
    m->history.paths = m->paths = array_grow(m->paths, n, sizeof(*m->paths));
    m->dirs[n] = pool_copy(&m->strings, dir, strlen(dir));
    m->paths[n] = path;
}

static void add_ancestors(struct mount_history *m)
{
    char dir[PATH_MAX];
    struct stat here, above;
    const char *whole;

    if (!realpath(m->dir, dir) || fstat(m->fd, &here) < 0)
        return;
    whole = keep(m, tc_asprintf("%s/%s", dir, m->rest));
    for (char *slash; (slash = strrchr(dir, '/')) && slash > dir;) {
        *slash = '\0';
        if (stat(dir, &above) < 0 || above.st_dev != here.st_dev)
            return;
        add_dir(m, dir, whole + (slash - dir) + 1);
    }
}

/* ---- the source ---- */

const char *mount_history_path(struct mount_history *m, const struct version_place *place)
{
    if (!place->snapshot)
        return NULL;
    return keep(m, tc_asprintf("%s/%s/%s/%s", m->dirs[place->dir], m->snapdir, place->snapshot, m->paths[place->dir]));
}

/* Whatever cannot be examined counts as opened. */
static bool top_was_opened(const struct mount_history *m, const struct version_place *place)
{
    char *path = tc_asprintf("%s/%s/%s", m->dirs[place->dir], m->snapdir, place->snapshot);
    int saved = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC), live = open(m->dirs[place->dir], O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct snapshot_list_res res;
    const bool opened = saved < 0 || live < 0 || dir_compare_path(saved, live, &res) != 0 || res.opened;

    close_fd(&saved);
    close_fd(&live);
    free(path);
    return opened;
}

bool mount_history_was_hidden(struct mount_history *m, const struct version_place *place)
{
    const char *top = m->dirs[place->dir], *path = m->paths[place->dir];
    bool hidden = place->snapshot ? top_was_opened(m, place) : place->was_hidden;

    for (const char *slash = strchr(path, '/'); place->snapshot && slash && !hidden; slash = strchr(slash + 1, '/')) {
        char *saved = tc_asprintf("%s/%s/%s/%.*s", top, m->snapdir, place->snapshot, (int)(slash - path), path);
        char *live = tc_asprintf("%s/%.*s", top, (int)(slash - path), path);

        hidden = dir_is_more_open(saved, live);
        free(saved);
        free(live);
    }
    return hidden;
}

/* Ancestors that the user cannot read are skipped. */
static int ask(void *arg, unsigned dir, uint16_t type, void *req, void *res)
{
    const struct mount_history *m = arg;
    int fd = dir ? open(m->dirs[dir], O_RDONLY | O_DIRECTORY | O_CLOEXEC) : m->fd, r;

    if (fd < 0)
        return -TC_E_NODATA;
    r = type == MSG_TRASH_LIST ? trash_ask_list(fd, req, res) : mount_request(fd, type, req, res);
    if (dir)
        close_fd(&fd);
    if (type == MSG_VERSION_LIST && r == 1 && errno == EINVAL) {
        cli_note(m->cli, "this mount runs an older release, which does not show the versions of S3 buckets");
        return -TC_E_NODATA;
    }
    return r == -TC_E_PERM || (dir && (r == -TC_E_ACCES || r == -TC_E_NOENT)) ? -TC_E_NODATA : r;
}

static int examine(void *arg, unsigned dir, const char *snapshot, struct file_version *ret)
{
    struct mount_history *m = arg;
    const char *path = snapshot ? mount_history_path(m, &(struct version_place){.snapshot = snapshot, .dir = dir}) : m->rest;
    struct stat st;

    m->is_snapshot = m->is_snapshot || (snapshot && m->wanted && strcmp(snapshot, m->wanted) == 0);
    if ((snapshot && !*m->snapdir) || fstatat(snapshot ? AT_FDCWD : m->fd, path, &st, AT_SYMLINK_NOFOLLOW) < 0 || S_ISDIR(st.st_mode))
        return -TC_E_NODATA;
    *ret = (struct file_version){.size = (uint64_t)st.st_size, .mtime = ns_of(st.st_mtim), .ctime = ns_of(st.st_ctim), .ino = st.st_ino,
                                 .has_links = st.st_nlink > 1};
    return 0;
}

static int identify(void *arg, uint64_t versioned_since, uint64_t *ret_id)
{
    const struct mount_history *m = arg;
    int named = openat(m->fd, m->rest, O_PATH | O_NOFOLLOW | O_CLOEXEC), fd = -1, r;
    uint64_t value = versioned_since;
    char path[FD_PATH_MAX];
    struct stat st;

    if (named >= 0 && fstat(named, &st) == 0 && S_ISREG(st.st_mode))
        fd = open(fd_path(named, path), O_RDONLY | O_CLOEXEC);
    r = fd >= 0 && ioctl(fd, TERCET_IOC_VERSION_ID, &value) == 0 ? 0 : -TC_E_NODATA;
    if (r == 0)
        *ret_id = value;
    close_fd(&fd);
    close_fd(&named);
    return r;
}

int mount_history_read(struct mount_history *m, const char *path)
{
    static const struct history_source source = {.ask = ask, .examine = examine, .identify = identify};
    int r;

    m->fd = -1;
    m->strings.limit = SIZE_MAX;
    m->history = (struct history){.source = &source, .arg = m};
    r = find_dir(m, path);
    if (r)
        return r;
    add_dir(m, m->dir, m->rest);
    add_ancestors(m);
    r = history_collect(&m->history);
    return r ? mount_report_error(m->cli, "snapshot lists", m->dir, r) : 0;
}

void mount_history_fini(struct mount_history *m)
{
    history_fini(&m->history);
    wire_arena_fini(&m->strings);
    free(m->dirs);
    free(m->paths);
    close_fd(&m->fd);
}
