/* SPDX-License-Identifier: Apache-2.0 */
/* A list of HTTP header lines or query parameters in their original order. Names are compared without regard to case. */
#pragma once

#include "common/base/base.h"

struct http_field {
    char *name;
    char *value; /* NULL: the parameter has none */
};

/* Zero-initialize. */
struct http_fields {
    struct http_field *items;
    unsigned n;
};

/* Copies the strings. */
void http_fields_add(struct http_fields *fields, const char *name, const char *value);
/* Returns the first field with that name, or NULL. */
const struct http_field *http_fields_find(const struct http_fields *fields, const char *name);
/* Returns its value, or NULL. */
const char *http_fields_value(const struct http_fields *fields, const char *name);
void http_fields_fini(struct http_fields *fields);
