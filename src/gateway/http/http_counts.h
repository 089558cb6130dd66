/* SPDX-License-Identifier: Apache-2.0 */
/* Requests to this gateway, by method and status. Clients choose the method: what is not known counts as "other". */
#pragma once

#include "common/base/stats.h"

#define HTTP_METHODS 11
#define HTTP_CODES_MAX 32 /* statuses that this gateway answers with; there are fewer */

struct http_counts {
    struct {
        unsigned code; /* 0: free */
        uint64_t n[HTTP_METHODS];
    } codes[HTTP_CODES_MAX];
    struct stats_hist seconds[HTTP_METHODS]; /* until all of the answer was sent */
};
extern const char *const http_methods[HTTP_METHODS];

void http_count(struct http_counts *c, const char *method, unsigned code, uint64_t ns);
