/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resolves a directory on a Tercet mount for commands that query the metadata leader about it. tool_dir_inode() returns its inode number,
 * and rejects a path that is not a directory or not on a Tercet mount. tool_dir_open() also connects to the cluster, and rejects the
 * directory if its mount belongs to a different cluster than those servers do. Both print the reason for a failure.
 * tool_too_old() explains which part of the directory's cluster is too old for a feature.
 */
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/cluster/data.h"
#include "control/control.h"
#include "control/mount_path.h"

#define CLUSTER_CHECK_MS 3000

int tool_dir_inode(const struct cli *cli, const char *dir, uint64_t *ret)
{
    struct stat st;

    if (stat(dir, &st) < 0)
        return cli_fail_on(cli, dir, errno);
    if (!S_ISDIR(st.st_mode))
        return cli_fail(cli, FAIL_INPUT, "%s is not a directory", cli_quote(dir));
    *ret = st.st_ino;
    return tool_on_mount(dir) ? 0 : mount_not_tercet(cli, dir);
}

/* If no metadata server answers, the request that follows reports that. */
static bool is_other_cluster(struct context *c, const char *dir)
{
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct tercet_cluster mounted = {0};
    struct tool_status status;
    bool other = false;

    if (fd >= 0) {
        (void)ioctl(fd, TERCET_IOC_CLUSTER, &mounted);
        (void)close(fd);
    }
    if (!*mounted.id)
        return false;
    tool_status_query(c->f, &c->members, CLUSTER_CHECK_MS, false, &status);
    for (unsigned i = 0; i < status.n && !other; i++)
        other = mount_of_other_cluster(c->cli, dir, mounted.id, status.servers[i].cluster);
    tool_status_fini(&status);
    return other;
}

int tool_dir_open(struct context *c, const char *dir, uint64_t *ret_ino)
{
    int status = dir ? tool_dir_inode(c->cli, dir, ret_ino) : 0;

    c->cli->cluster_path = dir;
    if (status == 0)
        status = context_connect(c, NEEDS_CLUSTER);
    return status == 0 && dir && is_other_cluster(c, dir) ? CLI_FAILED : status;
}

int tool_too_old(struct cli *cli, const char *what, const char *dir)
{
    struct context c = {.cli = cli, .command = &(struct subcommand){0}};
    int r = 0;

    cli->cluster_path = dir;
    if (context_connect(&c, NEEDS_MAP) == 0) {
        STATUS_FOREACH(p, storage_query_leader(&c.query)->problems) {
            if (p->code == PROBLEM_SERVER_OLD_VERSION || p->code == PROBLEM_NODE_OLD_VERSION || p->code == PROBLEM_CLIENT_OLD_VERSION)
                r = cli_fail(cli, FAIL_TOO_OLD, "%s are not available yet: %s", what, p->what);
        }
    }
    context_close(&c);
    return r ? r : cli_fail(cli, FAIL_TOO_OLD, "%s are not available yet: a server or client runs an older version; see tercet status",
                            what);
}
