/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resolves a directory on a Tercet mount for commands that query the metadata leader about it. tool_dir_inode() returns its inode number,
 * and rejects a path that is not a directory or not on a Tercet mount. tool_dir_open() also finds the metadata servers, and rejects the
 * directory if its mount belongs to a different cluster than those servers do. Both print the reason for a failure.
 */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/cluster/data.h"
#include "cli/mount/mount_path.h"
#include "common/env/os_env.h"
#include "fuse/control.h"

#define CLUSTER_CHECK_MS 3000

int tool_dir_inode(const struct cli *cli, const char *dir, uint64_t *ret)
{
    struct stat st;

    if (stat(dir, &st) < 0)
        return cli_failed(cli, "%s: %s", cli_quote(dir), strerror(errno));
    if (!S_ISDIR(st.st_mode))
        return cli_failed(cli, "%s is not a directory", cli_quote(dir));
    *ret = st.st_ino;
    return tool_on_mount(dir) ? 0 : mount_not_tercet(cli, dir);
}

/* If no metadata server answers, the request that follows reports that. */
static bool is_other_cluster(const struct cli *cli, const char *dir, struct tool_members *m)
{
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct tercet_cluster mounted = {0};
    struct tool_status status;
    struct rpc_wait w;
    struct env *env;
    bool other = false;

    if (fd >= 0) {
        (void)ioctl(fd, TERCET_IOC_CLUSTER, &mounted);
        (void)close(fd);
    }
    if (!*mounted.id || os_env_new(&(struct os_env_options){.threads = 1}, &env) < 0)
        return false;
    rpc_wait_begin(&w, env);
    tool_status_start(env, m, CLUSTER_CHECK_MS, false, &status, rpc_wait_done, &w);
    rpc_wait(&w);
    for (unsigned i = 0; i < status.n && !other; i++)
        other = mount_of_other_cluster(cli, dir, mounted.id, json_text(status.docs[i], "cluster", ""));
    tool_status_fini(&status);
    os_env_free(env);
    return other;
}

bool tool_dir_open(struct cli *cli, const char *servers, const char *dir, struct tool_members *m, uint64_t *ret_ino, int *ret_status)
{
    *ret_status = tool_dir_inode(cli, dir, ret_ino);
    cli->cluster_path = dir;
    if (*ret_status || !tool_cluster_open(cli, servers, m, ret_status))
        return false;
    if (!is_other_cluster(cli, dir, m))
        return true;
    tool_members_fini(m);
    *m = (struct tool_members){0};
    *ret_status = CLI_FAILED;
    return false;
}
