/* SPDX-License-Identifier: Apache-2.0 */
/* The gateway route GET /api/v1/damaged, which is `tercet damaged` as a background job (jobs.h). */
#include "admin/inspect/damaged.h"
#include "gateway/administration/cluster.h"

static int list_damaged(struct job *job)
{
    struct damaged d = {0};
    int r;

    job->interruptible = true;
    r = damaged_find(job->f, status_cache_servers(job->g->watch), &d);
    if (job->stopped)
        r = job_interrupted(job);
    else if (r == -TC_E_PERM)
        r = job_failed(job, 403, "forbidden", "run `tercet damaged` on a server", "%s, which the gateway does not have", d.why);
    else if (r < 0)
        r = job_failed(job, 503, "unavailable", "try again; /api/v1/status lists the cluster's problems", "%s", d.why);
    else
        r = job_result(job, 200, damaged_json(&d));
    damaged_fini(&d);
    return r;
}

void cluster_get_damaged(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    job_start(g, x, list_damaged, NULL, "list the damaged files");
}
