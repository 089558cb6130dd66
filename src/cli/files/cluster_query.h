/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends a command's requests about a directory or the whole cluster, such as for usage, quotas and snapshot administration, to the metadata
 * leader, and explains why a usage or quota request failed. For a user other than root who names no key, configuration or servers, a
 * directory's usage is requested through its mount instead, which needs no key. If the mount is too old for that, the leader is asked after
 * all.
 */
#pragma once

#include "cli/mount/mount_request.h"

struct cluster_query {
    struct cli *cli;
    const char *servers;
    const char *dir; /* NULL: the whole cluster */
    uint64_t ino;    /* of @dir */
    int fd;          /* of @dir while its mount is asked, otherwise -1 */
    struct mount_request mount;
    struct tool_members members;
    struct env *env; /* NULL unless the leader is asked */
    struct leader_reply reply;
};

/* @dir may be NULL. With @direct the mount is never asked. Returns 0 or an exit status; cluster_query_close() follows in either case. */
int cluster_query_open(struct cluster_query *s, struct cli *cli, const char *servers, const char *dir, bool direct);
/* Returns 0, -TC_E_x, or an exit status if the reason has been printed. @res is valid until the next call. */
int cluster_query_usage(struct cluster_query *s, const struct usage_req *req, struct usage_res *res);
/* Sends @req to the leader, and decodes the reply into @res unless that is NULL. Returns 0 or -TC_E_x. */
int cluster_query_leader(struct cluster_query *s, const struct leader_request *req, void *res);
/* Prints why a request for usage or quotas failed with @err, which may be any result of cluster_query_usage(). Returns an exit status. */
int usage_query_failed(const struct cluster_query *s, int err);
void cluster_query_close(struct cluster_query *s);
