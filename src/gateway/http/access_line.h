/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects the facts about one request, and formats its line for the access log. Text from the client is escaped, and secrets are left out.
 */
#pragma once

#include <netinet/in.h>

#include "gateway/archive/archive.h"
#include "gateway/http/http.h"

#define ACCESS_CLIENT_LEFT 499 /* the status of a request whose client left before the response, as nginx logs it */

struct access {
    uint64_t time; /* ns since 1970 */
    char address[INET6_ADDRSTRLEN];
    struct bytes request, agent, extra; /* escaped; request ends with a NUL */
    const char *user;                   /* borrowed; NULL or "": nobody has logged in */
    unsigned status;
    uint64_t sent, received; /* bytes of the bodies */
};

/* Copies what is needed from the request, whose headers may be gone by the time it ends. */
void access_begin(struct access *a, const struct exchange *x, const char *version, uint64_t time);
/* Adds the field key="value" to the end of the line. */
void access_note(struct access *a, const char *key, const char *value);
/* Appends the line, with its newline, to @out. */
void access_format(const struct access *a, struct bytes *out);
/* Reports a request that failed with a server error in the gateway's own log. */
void access_warn(const struct access *a, const char *reason);
void access_fini(struct access *a);
