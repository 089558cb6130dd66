/* SPDX-License-Identifier: Apache-2.0 */
/* Creates and frees the state that S3 requests share, and exports its metrics. */
#include "gateway/s3/service.h"

#include <stdio.h>

#include "admin/metrics/metrics.h"
#include "gateway/s3/buckets/settings.h"
#include "gateway/s3/lifecycle/lifecycle.h"
#include "gateway/s3/multipart/layout.h"
#include "gateway/s3/objects/record_cache.h"
#include "gateway/s3/objects/sorted_names.h"
#include "gateway/s3/objects/tags.h"

struct s3 *s3_new(struct files *files, struct login *login, const char *host_names, const char *script_hosts, struct user *anonymous)
{
    struct s3 *s3 = tc_calloc(1, sizeof *s3);

    s3->files = files;
    s3->login = login;
    s3->host_names = host_names;
    s3->script_hosts = script_hosts;
    s3->anonymous = anonymous;
    env_queue_init(files->fs.env, &s3->hashing, false);
    return s3;
}

void s3_free(struct s3 *s3)
{
    if (!s3)
        return;
    s3_records_free(s3);
    free(s3->verifier);
    s3_tags_free(s3);
    s3_settings_free(s3);
    s3_lifecycle_free(s3);
    s3_names_free_all(s3);
    s3_layouts_free(s3);
    free(s3);
}

void s3_count(struct s3 *s3, const char *operation, unsigned status, uint64_t ns)
{
    struct s3_operation_counts *c = s3->operations;
    unsigned i = 0;

    while (c->name && strcmp(c->name, operation) != 0)
        c++;
    ASSERT(c + 1 < s3->operations + S3_OPERATIONS_MAX); /* the operations are those of route.c */
    c->name = operation;
    while (i < S3_STATUSES_MAX - 1 && c->responses[i].status && c->responses[i].status != status)
        i++;
    c->responses[i].status = status;
    c->responses[i].n++;
    stats_add(&c->seconds, ns);
}

static void add_counter(struct metrics *m, const char *name, const char *help, uint64_t value)
{
    metrics_family(m, name, METRIC_COUNTER, help);
    metrics_value(m, NO_LABELS, (double)value);
}

void s3_metrics(const struct s3 *s3, struct metrics *m)
{
    char code[16];

    metrics_family(m, "gateway_s3_requests_total", METRIC_COUNTER, "S3 requests handled by this gateway.");
    for (const struct s3_operation_counts *c = s3->operations; c->name; c++) {
        for (unsigned i = 0; i < S3_STATUSES_MAX && c->responses[i].status; i++) {
            snprintf(code, sizeof code, "%u", c->responses[i].status);
            metrics_value(m, LABELS("operation", c->name, "code", code), (double)c->responses[i].n);
        }
    }
    metrics_family(m, "gateway_s3_request_seconds", METRIC_HISTOGRAM, "Duration of S3 requests, including the time to send the response.");
    for (const struct s3_operation_counts *c = s3->operations; c->name; c++)
        metrics_hist(m, LABELS("operation", c->name), &c->seconds);
    add_counter(m, "gateway_s3_received_bytes_total", "Object data received from S3 clients.", s3->bytes_received);
    add_counter(m, "gateway_s3_sent_bytes_total", "Object data sent to S3 clients.", s3->bytes_sent);
    add_counter(m, "gateway_s3_assembled_bytes_total", "Data copied to complete multipart uploads whose parts were not written in place.",
                s3->bytes_assembled);
    add_counter(m, "gateway_s3_verified_bytes_total", "Data read to check or compute ETags.", s3->bytes_verified);
    add_counter(m, "gateway_s3_directory_passes_total", "Times that a directory was read and sorted for an S3 request.",
                s3->directory_passes);
    add_counter(m, "gateway_s3_lifecycle_sweeps_total", "Completed sweeps of a bucket that has lifecycle rules.", s3->lifecycle.sweeps);
    add_counter(m, "gateway_s3_lifecycle_examined_total", "Files and directories that these sweeps examined.", s3->lifecycle.examined);
    add_counter(m, "gateway_s3_lifecycle_expired_total", "Objects deleted by lifecycle rules.", s3->lifecycle.expired);
    add_counter(m, "gateway_s3_lifecycle_aborted_total", "Multipart uploads aborted by lifecycle rules.", s3->lifecycle.aborted);
    add_counter(m, "gateway_s3_lifecycle_failures_total", "Times that a lifecycle rule could not be applied.", s3->lifecycle.failures);
}
