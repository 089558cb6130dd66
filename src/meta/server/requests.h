/* SPDX-License-Identifier: Apache-2.0 */
/* The requests that a metadata server serves. */
#pragma once

#include "meta/server/server_internal.h"

/* What must hold before a handler runs. server_dispatch.c redirects, holds or refuses a request until then. */
enum request_needs {
    NEEDS_NOTHING,   /* Any server answers, even an unformatted one. */
    NEEDS_LEADER,    /* The server is the leader, and is ready. */
    NEEDS_COMMITTED, /* In addition, the sender's session is valid, and no other client has the directory delegated (read_request()). */
};

struct request_kind {
    enum request_needs needs;
    void (*handler)(struct meta_server *s, const struct request *q);
    void (*read)(struct meta_server *s, struct request *q); /* With NEEDS_COMMITTED, this is the handler. It may make @q wait. */
};

/* Returns NULL if metadata servers do not serve requests of @type. */
const struct request_kind *request_kind(uint16_t type);

/* server_reads.c */
void serve_lookup(struct meta_server *s, struct request *q);
void serve_getattr(struct meta_server *s, struct request *q);
void serve_lease_get_read(struct meta_server *s, struct request *q);
void serve_readdir(struct meta_server *s, struct request *q);
void serve_bytes(struct meta_server *s, struct request *q);
void serve_snapshot_list(struct meta_server *s, struct request *q);
void serve_statfs(struct meta_server *s, struct request *q);
void serve_lock_look(struct meta_server *s, struct request *q);
void serve_map_get(struct meta_server *s, struct request *q);
void serve_fate(struct meta_server *s, struct request *q);
void serve_ino_check(struct meta_server *s, struct request *q);
void serve_file_sizes(struct meta_server *s, struct request *q);
