/* SPDX-License-Identifier: Apache-2.0 */
/* Routes requests about usage and quotas to the metadata leader or through a mount, and explains failures (see cluster_query.h). */
#include "cli/files/cluster_query.h"

#include <fcntl.h>
#include <unistd.h>

#include "cli/cluster/data.h"

int cluster_query_open(struct cluster_query *s, struct context *c, const char *dir)
{
    *s = (struct cluster_query){.c = c, .dir = dir, .fd = -1};
    if (dir && geteuid() != 0 && !c->servers && !c->cli->key && !c->cli->config_given)
        s->fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return s->fd >= 0 ? tool_dir_inode(c->cli, dir, &s->ino) : tool_dir_open(c, dir, &s->ino);
}

int cluster_query_usage(struct cluster_query *s, const struct usage_req *req, struct usage_res *res)
{
    int r;

    if (s->fd >= 0) {
        r = mount_request(s->fd, MSG_USAGE, req, res);
        if (r != 1)
            return r;
        close_fd(&s->fd); /* Mounts of earlier releases do not pass this request on. */
        r = tool_dir_open(s->c, s->dir, &s->ino);
        if (r)
            return r;
    }
    return context_ask(s->c, &(struct leader_request){.type = MSG_USAGE, .body = req}, res);
}

int usage_query_failed(const struct context *c, const char *dir, int err)
{
    if (err > 0)
        return err;
    if (err == -TC_E_NOENT && dir)
        return cli_fail(c->cli, FAIL_NOT_FOUND, "%s: the directory is being deleted", cli_quote(dir));
    if (err == -TC_E_PERM && !c->env) /* The mount has refused, so no key is involved. */
        return cli_fail_on(c->cli, dir, err);
    return context_failed(c, dir ? cli_quote(dir) : "cannot list the quotas", err);
}

void cluster_query_close(struct cluster_query *s)
{
    close_fd(&s->fd);
    context_close(s->c);
}
