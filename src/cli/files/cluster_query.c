/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Routes requests about usage, quotas and snapshots to the metadata leader or through a mount, and explains failures (see cluster_query.h).
 */
#include "cli/files/cluster_query.h"

#include <fcntl.h>
#include <unistd.h>

#include "cli/cluster/data.h"
#include "common/env/os_env.h"

static int open_cluster(struct cluster_query *s)
{
    int status = 0;

    if (s->dir ? !tool_dir_open(s->cli, s->servers, s->dir, &s->members, &s->ino, &status)
               : !tool_cluster_open(s->cli, s->servers, &s->members, &status))
        return status;
    if (os_env_new(&(struct os_env_options){.threads = 1}, &s->env) < 0)
        return cli_failed(s->cli, "cannot create an event loop");
    return 0;
}

int cluster_query_open(struct cluster_query *s, struct cli *cli, const char *servers, const char *dir, bool direct)
{
    *s = (struct cluster_query){.cli = cli, .servers = servers, .dir = dir, .fd = -1, .mount.cli = cli};
    if (dir && tool_dir_inode(cli, dir, &s->ino) != 0)
        return CLI_FAILED;
    if (dir && !direct && geteuid() != 0 && !servers && !cli->key && !cli->config_given)
        s->fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return s->fd >= 0 ? 0 : open_cluster(s);
}

int cluster_query_leader(struct cluster_query *s, const struct leader_request *req, void *res)
{
    int r;

    leader_reply_fini(&s->reply);
    wire_arena_reset(&s->mount.a);
    r = leader_ask(s->env, &s->members, req, &s->reply);
    return r || !res ? r : wire_decode(s->reply.answer.body, schema_of(req->type, WIRE_REPLY), &s->mount.a, res);
}

int cluster_query_usage(struct cluster_query *s, const struct usage_req *req, struct usage_res *res)
{
    int r;

    if (s->fd >= 0) {
        r = mount_request(&s->mount, s->fd, MSG_USAGE, req, res);
        if (r != 1)
            return r;
        (void)close(s->fd); /* Mounts of earlier releases do not pass this request on. */
        s->fd = -1;
        r = open_cluster(s);
        if (r)
            return r;
    }
    return cluster_query_leader(s, &(struct leader_request){.type = MSG_USAGE, .body = req}, res);
}

int usage_query_failed(const struct cluster_query *s, int err)
{
    const char *dir = s->dir ? cli_quote(s->dir) : "", *colon = s->dir ? ": " : "";

    switch (-err) {
    case TC_E_UNREACHABLE:
    case TC_E_DEADLINE:
        return cli_failed(s->cli, "%s%sno metadata leader is responding; see tercet status", dir, colon);
    case TC_E_BAD_MESSAGE:
    case TC_E_VERSION:
        return cli_failed(s->cli, "%s%sa metadata server runs an older version without usage accounting or quotas; see tercet status", dir,
                          colon);
    case TC_E_NOENT:
        return cli_failed(s->cli, "%s%sthe directory is being deleted", dir, colon);
    default:
        return err > 0 ? err : cli_failed(s->cli, "%s%s%s", dir, colon, tc_strerror(err));
    }
}

void cluster_query_close(struct cluster_query *s)
{
    if (s->fd >= 0)
        (void)close(s->fd);
    leader_reply_fini(&s->reply);
    wire_arena_fini(&s->mount.a);
    os_env_free(s->env);
    tool_members_fini(&s->members);
}
