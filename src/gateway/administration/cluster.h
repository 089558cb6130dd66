/* SPDX-License-Identifier: Apache-2.0 */
/* What the handlers of the cluster's addresses share. cluster.c has their table. */
#pragma once

#include "gateway/administration/jobs.h"
#include "gateway/gateway.h"

/* "N/VERB" behind a prefix: a node or member by its number. */
TC_MUST_CHECK bool cluster_target(const char *rest, uint64_t *ret_id, const char **ret_verb);
void cluster_unknown(struct exchange *x, const char *what);

/* cluster_actions.c */
route_fn cluster_post_node, cluster_post_member, cluster_post_checkpoint;
route_fn cluster_get_jobs, cluster_get_job, cluster_delete_job;

/* cluster_scrub.c: all, or one node (0: all) */
void cluster_scrub(struct gateway *g, struct exchange *x, uint64_t node, bool stop);
route_fn cluster_get_scrub, cluster_post_scrub, cluster_post_scrub_stop;
route_fn cluster_get_recovery, cluster_post_sync, cluster_post_recover;

/* cluster_events.c */
route_fn cluster_get_events;

/* cluster_files.c */
route_fn cluster_explain, cluster_verify, cluster_post_verify;
