/* SPDX-License-Identifier: Apache-2.0 */
/* What all requests that use the filesystem share: the gateway's client, the HTTP form of its errors, and conditional requests. */
#pragma once

#include "gateway/http/conditions.h"
#include "gateway/http/http.h"
#include "gateway/upload/admission.h"
#include "pathfs/calls.h"

/* A temporary file or a resumable upload that has not been touched for so long is deleted. */
#define UPLOAD_KEPT_NS (UINT64_C(86400) * NS_PER_S)

struct files {
    struct pathfs fs;    /* Its client is NULL until there is a session. */
    bool key_refused;    /* There is no session because the cluster wants a key, or a different one. */
    uint64_t upload_max; /* the size limit of one file; 0: none */
    unsigned copies;     /* COPY requests in progress */
    size_t zip_bytes;    /* in the central directories of all zip archives that are being sent */
    struct tus *tus;     /* the requests below /uploads that are in progress */
    uint64_t tus_locks;  /* how many locks they have requested */
    struct admission admission;

    bool cleaning, clean_again; /* cleanup.c */
    struct env_timer clean_timer;
};

/* The restrictions of the gateway's key, as far as they are known yet: enum key_limits. */
static inline uint32_t files_limits(const struct files *files)
{
    return files->fs.client ? tc_client_limits(files->fs.client) : 0;
}

/* Whether the gateway can no longer write until it is restarted. */
static inline bool files_evicted(const struct files *files)
{
    return files->fs.client && tc_client_fence(files->fs.client) == TC_FENCE_CLOSED;
}

/* ---- errors.c ---- */

#define GATEWAY_KEY_HINT \
    "create its key on a server: tercet key add gateway --admin | tercet key install --key=/etc/tercet/gateway.key; see tercet-gateway(8)"

/* Whether files can be served yet. If not, the request has been answered with 503. */
bool files_ready(const struct files *files, struct exchange *x);
/* path_parse() for a request. On failure the request has been answered with 400. */
TC_MUST_CHECK bool files_path(struct exchange *x, const char *raw, struct path *ret);
/* Responds that no single version of a file could be read. Returns like exchange_error(). */
int files_overwritten(struct exchange *x);
/* Likewise, responds that the deletion of the tree @what has failed with @status after it had begun. */
int files_partly_deleted(struct exchange *x, const char *what, int status);

/* How an HTTP client is told about an error of the filesystem. */
struct http_failure {
    int error;
    unsigned status;
    const char *name, *message, *cure;
};

/* Returns NULL unless @status is caused by the request itself. */
const struct http_failure *http_failure_of(int status);
/* Whether the error means that the cluster is unavailable for the moment. */
bool failure_is_temporary(int status);
/* Responds with the error @status. */
void exchange_failed(struct exchange *x, int status);

/* ---- conditional.c. A node whose ino is 0 is a file that does not exist. ---- */

#define ETAG_SIZE 64
/* The ETag of a version of a file, with quotes. */
void node_etag(const struct node *node, char out[ETAG_SIZE]);
/* Evaluates the If- headers of a GET or HEAD. If the result is FAILED, the request has been answered with 412. */
enum verdict read_verdict(struct exchange *x, const struct node *node);
/* Evaluates the If- headers of a change. Returns 0, or an error after responding with 412. */
int change_check(struct exchange *x, const struct node *node);
/* What must then still hold when the rename or unlink is applied (PROTOCOL 9.6). */
struct expected change_expects(const struct exchange *x, const struct node *node);
