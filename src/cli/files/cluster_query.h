/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Asks for the usage and the quotas of a directory or the whole cluster, and explains why such a request failed. For a user other than root
 * who names no key, configuration or servers, the request goes through the directory's mount, which needs no key. Otherwise, or if the
 * mount is too old for that, the metadata leader is asked.
 */
#pragma once

#include "cli/mount/mount_request.h"

struct cluster_query {
    struct context *c;
    const char *dir; /* NULL: the whole cluster */
    uint64_t ino;    /* of @dir */
    int fd;          /* of @dir while its mount is asked, otherwise -1 */
};

/* Returns 0 or an exit status. cluster_query_close() follows in either case, and disconnects @c. */
int cluster_query_open(struct cluster_query *s, struct context *c, const char *dir);
/* Returns 0, -TC_E_x, or an exit status if the reason has been printed. @res is valid until the next call. */
int cluster_query_usage(struct cluster_query *s, const struct usage_req *req, struct usage_res *res);
/* Prints why a request about @dir, which may be NULL, failed with any result of cluster_query_usage(). Returns an exit status. */
int usage_query_failed(const struct context *c, const char *dir, int err);
void cluster_query_close(struct cluster_query *s);
