/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes a document of table.h directly as JSON text. A server does this on its event loop, where building a tree of JSON values first
 * would take several times as long. Only the frequent types are formatted here, and jansson formats the others.
 */
#include <string.h>

#include "common/status/table_int.h"

struct text {
    char *p;
    size_t n, cap;
};

static void put(struct text *t, const char *bytes, size_t n)
{
    if (t->n + n > t->cap) {
        t->cap = 2 * (t->n + n) + 4096;
        t->p = tc_realloc(t->p, t->cap);
    }
    memcpy(t->p + t->n, bytes, n);
    t->n += n;
}

static void put_word(struct text *t, const char *word)
{
    put(t, word, strlen(word));
}

static void put_count(struct text *t, uint64_t value)
{
    char digits[20];
    size_t at = sizeof digits;

    value = MIN(value, (uint64_t)INT64_MAX);
    do
        digits[--at] = (char)('0' + value % 10);
    while (value /= 10);
    put(t, digits + at, sizeof digits - at);
}

static int put_dumped(const char *bytes, size_t n, void *t)
{
    put(t, bytes, n);
    return 0;
}

static void put_json(struct text *t, const json_t *value)
{
    if (json_is_integer(value) && json_integer_value(value) >= 0) {
        put_count(t, (uint64_t)json_integer_value(value));
    } else if (json_is_array(value)) {
        put(t, "[", 1);
        for (size_t i = 0, n = json_array_size(value); i < n; i++) {
            put(t, ",", i > 0);
            put_json(t, json_array_get(value, i));
        }
        put(t, "]", 1);
    } else {
        const int r = json_dump_callback(value, put_dumped, t, JSON_COMPACT | JSON_ENCODE_ANY);

        ASSERT(r == 0);
    }
}

/* Returns false, and writes nothing, if @text needs escapes or is not ASCII. */
static bool put_plain(struct text *t, const char *text)
{
    size_t n = 0;

    for (; text && text[n]; n++) {
        if ((uint8_t)text[n] < ' ' || (uint8_t)text[n] > '~' || text[n] == '"' || text[n] == '\\')
            return false;
    }
    put(t, "\"", 1);
    put(t, n ? text : "", n);
    put(t, "\"", 1);
    return true;
}

static void put_object(struct text *t, const struct status_schema *schema, const void *object, enum status_when writer);

static void put_list(struct text *t, const struct status_schema *schema, struct status_list list)
{
    put(t, "[", 1);
    for (size_t i = 0; i < list.n; i++) {
        put(t, ",", i > 0);
        put_object(t, schema, list.items + i * schema->size, STATUS_ALWAYS);
    }
    put(t, "]", 1);
}

/* Returns false if JSON cannot express the value, such as an infinite number. */
static bool put_value(struct text *t, const struct status_field *f, const void *object)
{
    const void *member = (const char *)object + f->at;

    if (f->type == STATUS_TYPE_u32) {
        put_count(t, *(const uint32_t *)member);
    } else if (f->type == STATUS_TYPE_u64) {
        put_count(t, *(const uint64_t *)member);
    } else if (f->type == STATUS_TYPE_flag) {
        put_word(t, *(const bool *)member ? "true" : "false");
    } else if (f->type == STATUS_TYPE_object) {
        put_object(t, f->of(), member, STATUS_ALWAYS);
    } else if (f->type == STATUS_TYPE_list) {
        put_list(t, f->of(), status_list_at(member));
    } else if (f->type != STATUS_TYPE_text || !put_plain(t, *(const char *const *)member)) {
        json_t *value = status_field_json(f, object);

        if (!value)
            return false;
        put_json(t, value);
        json_decref(value);
    }
    return true;
}

static void put_object(struct text *t, const struct status_schema *schema, const void *object, enum status_when writer)
{
    const size_t first = t->n + 1;

    put(t, "{", 1);
    for (const struct status_field *f = schema->fields; f < schema->fields + schema->n; f++) {
        const size_t before = t->n;

        if (!status_field_is_written(f, object, writer))
            continue;
        put_word(t, before == first ? "\"" : ",\"");
        put_word(t, f->key);
        put(t, "\":", 2);
        if (!put_value(t, f, object))
            t->n = before;
    }
    put(t, "}", 1);
}

char *status_write_text(const struct status_schema *schema, const void *object, enum status_when writer)
{
    struct text t = {0};

    put_object(&t, schema, object, writer);
    put(&t, "", 1);
    return t.p;
}
