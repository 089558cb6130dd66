/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads notify.conf, the list of webhooks and commands (tercet-notify(8)). It is separate from the configuration because it holds secrets,
 * and because that file is partly written from what other hosts say. Only the administrator writes this one.
 *
 * Errors name the line, but never repeat anything from it, because they appear in the cluster's status.
 */
#pragma once

#include "common/status/problems.h"
#include "common/wire/messages/notify.h"

#define TARGET_HEADERS_MAX 8u

struct target {
    const char *name;
    const char *url, *command; /* Exactly one is set. */
    const char *ca_file;       /* NULL: the system's certificates */
    const char *headers[TARGET_HEADERS_MAX];
    unsigned n_headers;
    bool text; /* It gets plain text instead of JSON. */
    enum severity severity;
    uint64_t delay_ms;
};

struct targets {
    struct target items[NOTIFY_TARGETS_MAX];
    unsigned n;
    char *error;   /* If this is set, there are no targets. */
    char *strings; /* what the targets point into */
};

/* End with targets_fini(). */
void targets_parse(const char *text, struct targets *out);
void targets_load(const char *path, struct targets *out);
void targets_fini(struct targets *t);
