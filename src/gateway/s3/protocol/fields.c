/* SPDX-License-Identifier: Apache-2.0 */
/* Lists of named strings for headers, parameters and records (fields.h). */
#include "gateway/s3/protocol/fields.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

static struct s3_field *find(const struct s3_fields *f, const char *name)
{
    for (unsigned i = 0; i < f->n; i++) {
        if (strcmp(f->items[i].name, name) == 0)
            return &f->items[i];
    }
    return NULL;
}

const char *s3_field(const struct s3_fields *f, const char *name)
{
    const struct s3_field *field = find(f, name);

    return field ? field->value : NULL;
}

const char *s3_field_text(const struct s3_fields *f, const char *name)
{
    const char *value = s3_field(f, name);

    return value ? value : "";
}

bool s3_number(const char *text, uint64_t *ret)
{
    size_t digits = text ? strspn(text, "0123456789") : 0;

    if (digits == 0 || digits > 20 || text[digits] || (digits == 20 && strcmp(text, "18446744073709551615") > 0))
        return false;
    *ret = strtoull(text, NULL, 10);
    return true;
}

bool s3_field_number(const struct s3_fields *f, const char *name, uint64_t *ret)
{
    return s3_number(s3_field(f, name), ret);
}

void s3_fields_add(struct s3_fields *f, const char *name, const char *value)
{
    struct s3_field field = {tc_strdup(name), tc_strdup(value)};

    if (f->n % 8 == 0)
        f->items = tc_realloc(f->items, (f->n + 8) * sizeof *f->items);
    f->items[f->n++] = field;
}

void s3_fields_set(struct s3_fields *f, const char *name, const char *value)
{
    struct s3_field *field = find(f, name), old;

    if (!field) {
        if (value)
            s3_fields_add(f, name, value);
        return;
    }
    old = *field;
    if (value) {
        field->value = tc_strdup(value);
    } else {
        f->n--;
        memmove(field, field + 1, (size_t)(f->items + f->n - field) * sizeof *field);
        free(old.name);
    }
    free(old.value);
}

void s3_fields_set_number(struct s3_fields *f, const char *name, uint64_t value)
{
    char text[24];

    snprintf(text, sizeof text, "%" PRIu64, value);
    s3_fields_set(f, name, text);
}

void s3_fields_add_header(struct s3_fields *f, const char *name, const char *value)
{
    char *lower = tc_strdup(name), *joined;
    const char *before;
    size_t len;

    for (char *s = lower; *s; s++)
        *s = (char)tolower((unsigned char)*s);
    value += strspn(value, " \t");
    len = strlen(value);
    while (len > 0 && (value[len - 1] == ' ' || value[len - 1] == '\t'))
        len--;
    before = s3_field(f, lower);
    joined = tc_asprintf("%s%s%.*s", before ? before : "", before ? "," : "", (int)len, value);
    s3_fields_set(f, lower, joined);
    free(joined);
    free(lower);
}

void s3_fields_fini(struct s3_fields *f)
{
    for (unsigned i = 0; i < f->n; i++) {
        free(f->items[i].name);
        free(f->items[i].value);
    }
    free(f->items);
    *f = (struct s3_fields){0};
}
