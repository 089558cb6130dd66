/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Computes the ETag of a file from its inode number, ctime and size, and applies a request's If-Match, If-None-Match, If-Modified-Since and
 * If-Unmodified-Since headers to a file. http/conditions.c parses and evaluates them, and a failed condition is answered with 412.
 *
 * A change is checked twice. The gateway checks the file that it has looked up, and passes the same condition with the rename or unlink, so
 * that the metadata cluster checks it again atomically. If-None-Match needs no second check: "*" becomes RENAME_NOREPLACE, and a file never
 * returns to an ETag that it had before.
 */
#include <inttypes.h>
#include <stdio.h>

#include "gateway/files/files.h"
#include "gateway/http/conditions.h"

static struct conditions conditions_of(const struct exchange *x)
{
    return (struct conditions){.match = exchange_header(x, "If-Match"),
                               .none_match = exchange_header(x, "If-None-Match"),
                               .modified_since = exchange_header(x, "If-Modified-Since"),
                               .unmodified_since = exchange_header(x, "If-Unmodified-Since")};
}

void node_etag(const struct node *node, char out[ETAG_SIZE])
{
    snprintf(out, ETAG_SIZE, "\"%" PRIx64 "-%" PRIx64 "-%" PRIx64 "\"", node->ino, node->ctime, node->size);
}

enum verdict read_verdict(struct exchange *x, const struct node *node)
{
    const struct conditions c = conditions_of(x);
    char etag[ETAG_SIZE];
    enum verdict is;

    node_etag(node, etag);
    is = conditions_check(&c, etag, node->mtime, true);
    if (is == FAILED)
        exchange_error(x, 412, "changed", "fetch the current version and try again", "the file does not match the request's preconditions");
    return is;
}

int change_check(struct exchange *x, const struct node *node)
{
    const struct conditions c = conditions_of(x);
    char etag[ETAG_SIZE];

    node_etag(node, etag);
    if (conditions_check(&c, node->ino ? etag : NULL, node->mtime, false) == GO_ON)
        return 0;
    return exchange_error(x, 412, "changed", "fetch the current version and try again", "%s",
                          node->ino ? "the file exists and does not match the request's preconditions"
                                    : "the request's preconditions require a file that does not exist");
}

struct expected change_expects(const struct exchange *x, const struct node *node)
{
    const struct conditions c = conditions_of(x);
    int64_t since = c.unmodified_since ? http_date_parse(c.unmodified_since) : -1;

    if (c.match)
        return etag_any(c.match) ? (struct expected){.exists = true} : node_expected(node);
    if (since >= 0 && (uint64_t)since < UINT64_MAX / NS_PER_S) /* no mtime is later than that */
        return (struct expected){.mtime_below = ((uint64_t)since + 1) * NS_PER_S};
    return (struct expected){0};
}
