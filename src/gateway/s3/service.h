/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state that all S3 requests of a gateway share: caches, the layouts of multipart uploads, and counters. None of it is needed for
 * correctness after a restart. service.c creates and frees it, counts the requests, and exports the counters as metrics (s3.h).
 */
#pragma once

#include "common/base/stats.h"
#include "gateway/s3/s3.h"

#define S3_OPERATIONS_MAX 80
#define S3_STATUSES_MAX 20

struct s3_operation_counts {
    const char *name; /* NULL: free */
    struct {
        unsigned status; /* 0: free */
        uint64_t n;
    } responses[S3_STATUSES_MAX];
    struct stats_hist seconds;
};

/* lifecycle/lifecycle.h */
struct s3_lifecycle {
    struct s3_configuration *parsed[61]; /* a cache, indexed by the inode number of the bucket */
    const char *root;
    uint64_t day_ms;
    struct env_timer timer;
    uint64_t sweeps, examined, expired, aborted, failures;
};

struct s3 {
    struct files *files;
    struct login *login;
    const char *host_names; /* the gateway's, separated by commas */
    struct user *anonymous; /* the user of unsigned requests, whose home directory holds the public buckets; NULL: there are none */
    const char *script_hosts; /* the host names on which objects are not sandboxed; may be NULL */
    struct env_queue hashing;
    struct s3_cached_record *records;   /* record_cache.c */
    struct s3_cached_tags *tags;        /* objects/tags.c */
    struct s3_cached_setting *settings; /* buckets/settings.c */
    struct s3_verifier *verifier;     /* verify.c */
    struct s3_names *names;             /* sorted_names.c; the most recently used first */
    size_t names_bytes;
    struct s3_layout *layouts; /* layout.c; the oldest first */
    unsigned n_layouts;
    bool scratch_ready; /* sweep.c */
    struct s3_lifecycle lifecycle;

    struct s3_operation_counts operations[S3_OPERATIONS_MAX];
    uint64_t bytes_received, bytes_sent, bytes_assembled, bytes_verified, directory_passes;
};

/* @operation is a static string. */
void s3_count(struct s3 *s3, const char *operation, unsigned status, uint64_t ns);
/* Turns the trash off for temporary files and parts, in the background and once. */
void s3_scratch_prepare(struct s3 *s3);
