/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes the metrics for the servers' clocks (offset, error, drift and synchronization) from the list `clocks` of the status document. It
 * covers the metadata servers and the storage nodes that are up, and omits a figure that a server does not report. metrics.h declares the
 * function.
 */
#include "admin/metrics.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

void metrics_clocks(struct metrics *m, const json_t *status)
{
    static const struct {
        const char *name, *key, *help;
    } rows[] = {
        {"clock_offset_seconds", "offset",
            "Offset of the server's clock from the time servers, or else from the majority of metadata servers; positive is ahead."},
        {"clock_error_seconds", "error", "Uncertainty of the clock offset."},
        {"clock_drift_ratio", "drift", "Drift of the server's clock; positive means that it runs fast."},
        {"clock_synchronized", "synchronized", "1 if time synchronization (NTP) is detected on the server."},
    };
    const json_t *c;
    size_t i;

    for (size_t k = 0; k < ARRAY_SIZE(rows); k++) {
        metrics_family(m, rows[k].name, METRIC_GAUGE, rows[k].help);
        json_array_foreach(json_object_get(status, "clocks"), i, c)
        {
            const json_t *v = json_object_get(c, rows[k].key);
            char server[40];

            snprintf(server, sizeof server, "%s-%" PRIu64, strcmp(json_text(c, "kind", ""), "member") == 0 ? "meta" : "storage",
                     json_u64(c, "id", 0));
            if (v)
                metrics_value(m, LABELS("server", server, "source", json_text(c, "source", "?")),
                              json_is_boolean(v) ? json_is_true(v) : json_number_value(v));
        }
    }
}
