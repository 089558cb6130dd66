/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The handlers of the gateway's administration routes, which offer over HTTP what `tercet status`, `node`, `meta`, `scrub`, `events`,
 * `explain` and `verify` do. Each handler takes over its exchange (one HTTP request and its response, see http.h) and answers it exactly
 * once. Long operations run as background jobs that the HTTP client can poll (jobs.h).
 *
 * cluster.c has the table of all these routes, and answers the read-only ones from the status cache: /health for load balancers,
 * ok-to-stop, and the documents on the cluster, its storage nodes, metadata servers, mounts, clocks, repairs and checkpoints. A document
 * that needs the metadata leader waits for an election, and fails with 503 if none is elected. The other files are named below.
 */
#pragma once

#include "gateway/administration/jobs.h"
#include "gateway/gateway.h"

/* Parses @rest, the end of a path, as "N/ACTION", where N is the number of a storage node or metadata server. */
TC_MUST_CHECK bool cluster_target(const char *rest, uint64_t *ret_id, const char **ret_verb);
/* Answers with 404 and the message @what. */
void cluster_unknown(struct exchange *x, const char *what);

/* The health check of the S3 port, which does not depend on the load on the other port. */
route_fn cluster_get_s3_health;

/* cluster_actions.c: changes to storage nodes and metadata servers, and the routes for jobs */
route_fn cluster_post_node, cluster_post_member, cluster_post_checkpoint;
route_fn cluster_get_jobs, cluster_get_job, cluster_delete_job;

/* cluster_scrub.c: scrubbing and resynchronization. cluster_scrub() starts or stops the scrub of @node, or of all nodes if it is 0. */
void cluster_scrub(struct gateway *g, struct exchange *x, uint64_t node, bool stop);
route_fn cluster_get_scrub, cluster_post_scrub, cluster_post_scrub_stop;
route_fn cluster_get_recovery, cluster_post_sync, cluster_post_recover;

/* cluster_events.c: the event history */
route_fn cluster_get_events;

/* cluster_damaged.c: the files that have lost data */
route_fn cluster_get_damaged;

/* cluster_files.c: the replicas of one file */
route_fn cluster_explain, cluster_verify, cluster_post_verify;
