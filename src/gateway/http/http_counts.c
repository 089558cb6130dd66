/* SPDX-License-Identifier: Apache-2.0 */
/* Implements http_counts.h. A status gets its entry in the table when it first occurs. */
#include "gateway/http/http_counts.h"

#include <string.h>

const char *const http_methods[HTTP_METHODS] = {"GET",   "HEAD", "PUT",  "POST",    "DELETE", "MKCOL",
                                                "MOVE", "COPY", "PATCH", "OPTIONS", "other"};

void http_count(struct http_counts *c, const char *method, unsigned code, uint64_t ns)
{
    unsigned m = 0, i = 0;

    while (m < HTTP_METHODS - 1 && strcmp(http_methods[m], method) != 0)
        m++;
    stats_add(&c->seconds[m], ns);
    while (i < HTTP_CODES_MAX - 1 && c->codes[i].code && c->codes[i].code != code)
        i++;
    c->codes[i].code = code;
    c->codes[i].n[m]++;
}
