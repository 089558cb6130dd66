/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An ordered list of names and values: the headers or parameters of an S3 request, or the stored metadata of an object. It owns copies of
 * its strings, and lookups are case-sensitive. Two small helpers for text are at the end.
 */
#pragma once

#include <string.h>

#include "common/base/base.h"

struct s3_field {
    char *name, *value;
};

/* Zero-initialize. */
struct s3_fields {
    struct s3_field *items;
    unsigned n;
};

/* Returns the first value of @name, or NULL. */
const char *s3_field(const struct s3_fields *f, const char *name);
/* Returns the value, or "" if there is none. */
const char *s3_field_text(const struct s3_fields *f, const char *name);
/* Returns false unless the field is a decimal number. */
TC_MUST_CHECK bool s3_field_number(const struct s3_fields *f, const char *name, uint64_t *ret);

void s3_fields_add(struct s3_fields *f, const char *name, const char *value);
/* Replaces the value of @name or adds it. A NULL @value removes the field. */
void s3_fields_set(struct s3_fields *f, const char *name, const char *value);
void s3_fields_set_number(struct s3_fields *f, const char *name, uint64_t value);
/* Adds a header under its lowercase name, without surrounding blanks. The values of a repeated header are joined with commas. */
void s3_fields_add_header(struct s3_fields *f, const char *name, const char *value);
void s3_fields_fini(struct s3_fields *f);

/* Accepts only decimal digits, and NULL is not a number. */
TC_MUST_CHECK bool s3_number(const char *text, uint64_t *ret);

static inline bool s3_starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}
