/* SPDX-License-Identifier: Apache-2.0 */
/* The list is searched linearly, because a request has few fields and its size is limited. */
#include "gateway/http/fields.h"

#include <strings.h>

#define GROWTH 16

void http_fields_add(struct http_fields *fields, const char *name, const char *value)
{
    if (fields->n % GROWTH == 0)
        fields->items = tc_realloc(fields->items, (fields->n + GROWTH) * sizeof *fields->items);
    fields->items[fields->n++] = (struct http_field){tc_strdup(name), value ? tc_strdup(value) : NULL};
}

const struct http_field *http_fields_find(const struct http_fields *fields, const char *name)
{
    for (unsigned i = 0; i < fields->n; i++) {
        if (strcasecmp(fields->items[i].name, name) == 0)
            return &fields->items[i];
    }
    return NULL;
}

const char *http_fields_value(const struct http_fields *fields, const char *name)
{
    const struct http_field *field = http_fields_find(fields, name);

    return field ? field->value : NULL;
}

void http_fields_fini(struct http_fields *fields)
{
    for (unsigned i = 0; i < fields->n; i++) {
        free(fields->items[i].name);
        free(fields->items[i].value);
    }
    free(fields->items);
    *fields = (struct http_fields){0};
}
