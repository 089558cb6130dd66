/* SPDX-License-Identifier: Apache-2.0 */
/* The parser and the writer that interpret the field tables of table.h. */
#include "common/status/table_int.h"

#include <inttypes.h>

#include "common/base/json_any.h"

#define MEMBER(type, object, offset) (*(type *)((const char *)(object) + (offset)))

/* The layout that every object begins with. */
struct header {
    json_t *json;
    bool present;
};

/* ---- memory ---- */

void *status_keep(struct status_pool *pool, void *block)
{
    if ((pool->n & (pool->n - 1)) == 0)
        pool->blocks = tc_realloc(pool->blocks, MAX(2 * pool->n, (size_t)1) * sizeof(void *));
    pool->blocks[pool->n++] = block;
    return block;
}

void status_pool_fini(struct status_pool *pool)
{
    for (size_t i = 0; i < pool->n; i++)
        free(pool->blocks[i]);
    free(pool->blocks);
    *pool = (struct status_pool){0};
}

/* A list is full whenever its length is a power of two. Its previous items stay in the pool, so a copy of the list remains valid. */
void *status_grow(struct status_pool *pool, void *items, size_t n, size_t size)
{
    void *larger;

    if (n & (n - 1))
        return items;
    larger = status_keep(pool, tc_calloc(MAX(2 * n, (size_t)1), size));
    return n ? memcpy(larger, items, n * size) : larger;
}

/* ---- parsing ---- */

unsigned status_word_value(const char *const *words, const char *word)
{
    for (unsigned value = 1; words[value]; value++) {
        if (strcmp(words[value], word) == 0)
            return value;
    }
    return 0;
}

static bool is_count(const json_t *value)
{
    return json_is_integer(value) && json_integer_value(value) >= 0;
}

static bool has_type(const json_t *value, enum status_type type);

static bool is_list_of(const json_t *value, enum status_type type)
{
    for (size_t i = 0; i < json_array_size(value); i++) {
        if (!has_type(json_array_get(value, i), type))
            return false;
    }
    return json_is_array(value);
}

static bool has_type(const json_t *value, enum status_type type)
{
    switch (type) {
    case STATUS_TYPE_u32:
        return is_count(value) && json_integer_value(value) <= UINT32_MAX;
    case STATUS_TYPE_u64:
        return is_count(value);
    case STATUS_TYPE_hex:
        return json_string_length(value) == 16 && strspn(json_string_value(value), "0123456789abcdef") == 16;
    case STATUS_TYPE_real:
        return json_is_number(value);
    case STATUS_TYPE_flag:
        return json_is_boolean(value);
    case STATUS_TYPE_text:
    case STATUS_TYPE_state:
        return json_is_string(value);
    case STATUS_TYPE_object:
        return json_is_object(value);
    case STATUS_TYPE_list:
        return is_list_of(value, STATUS_TYPE_object);
    case STATUS_TYPE_bits:
    case STATUS_TYPE_texts:
        return is_list_of(value, STATUS_TYPE_text);
    case STATUS_TYPE_numbers:
    case STATUS_TYPE_hist:
        return is_list_of(value, STATUS_TYPE_u64);
    case STATUS_TYPE_raw:
        break;
    }
    return value != NULL;
}

static uint64_t count_at(const json_t *array, size_t i)
{
    return (uint64_t)json_integer_value(json_array_get(array, i));
}

static size_t item_size(const struct status_field *f)
{
    return f->type == STATUS_TYPE_list ? f->of()->size : f->type == STATUS_TYPE_texts ? sizeof(char *) : sizeof(uint64_t);
}

static const char *parse_list(const struct status_field *f, const json_t *value, struct status_pool *pool, void *member)
{
    struct status_list list = {.n = json_array_size(value)};
    const char *invalid = NULL;

    if (list.n)
        list.items = status_keep(pool, tc_calloc(list.n, item_size(f)));
    for (size_t i = 0; i < list.n; i++) {
        void *item = list.items + i * item_size(f);
        const char *wrong = NULL;

        if (f->type == STATUS_TYPE_list)
            wrong = status_parse(f->of(), json_array_get(value, i), pool, item);
        else if (f->type == STATUS_TYPE_texts)
            *(const char **)item = json_string_value(json_array_get(value, i));
        else
            *(uint64_t *)item = count_at(value, i);
        invalid = invalid ? invalid : wrong;
    }
    memcpy(member, &list, sizeof list);
    return invalid;
}

/* @value has the field's type, or is NULL. Returns the key of a nested field that is invalid, or NULL. */
static const char *parse_field(const struct status_field *f, json_t *value, struct status_pool *pool, void *object)
{
    const char *text = json_is_string(value) ? json_string_value(value) : "";
    void *member = (char *)object + f->at;

    switch (f->type) {
    case STATUS_TYPE_u32:
        *(uint32_t *)member = (uint32_t)json_integer_value(value);
        break;
    case STATUS_TYPE_u64:
        *(uint64_t *)member = (uint64_t)json_integer_value(value);
        break;
    case STATUS_TYPE_hex:
        *(uint64_t *)member = strtoull(text, NULL, 16);
        break;
    case STATUS_TYPE_real:
        *(double *)member = json_number_value(value);
        break;
    case STATUS_TYPE_flag:
        *(bool *)member = json_is_true(value);
        break;
    case STATUS_TYPE_text:
        *(const char **)member = text;
        break;
    case STATUS_TYPE_state:
        *(unsigned *)member = status_word_value(f->words, text);
        MEMBER(const char *, object, f->text_at) = value ? text : "?";
        break;
    case STATUS_TYPE_bits:
        for (size_t i = 0; i < json_array_size(value); i++)
            *(unsigned *)member |= STATUS_BIT(status_word_value(f->words, json_string_value(json_array_get(value, i))));
        break;
    case STATUS_TYPE_hist:
        ((struct stats_hist *)member)->sum = count_at(value, 0);
        for (size_t i = 0; i <= STATS_BUCKETS; i++)
            ((struct stats_hist *)member)->n[i] = count_at(value, 1 + i);
        break;
    case STATUS_TYPE_raw:
        *(json_t **)member = value;
        break;
    case STATUS_TYPE_object:
        return status_parse(f->of(), value, pool, member);
    case STATUS_TYPE_list:
    case STATUS_TYPE_texts:
    case STATUS_TYPE_numbers:
        return parse_list(f, value, pool, member);
    }
    return NULL;
}

const char *status_parse(const struct status_schema *schema, json_t *json, struct status_pool *pool, void *out)
{
    const char *invalid = NULL;

    ASSERT(!json || json_is_object(json));
    MEMBER(json_t *, out, offsetof(struct header, json)) = json;
    MEMBER(bool, out, offsetof(struct header, present)) = json != NULL;
    for (const struct status_field *f = schema->fields; f < schema->fields + schema->n; f++) {
        json_t *value = json_object_get(json, f->key);
        bool valid = value && has_type(value, f->type);
        const char *nested = parse_field(f, valid ? value : NULL, pool, out);

        MEMBER(bool, out, f->has_at) = valid;
        if (!invalid)
            invalid = value && !valid ? f->key : nested;
    }
    return invalid;
}

/* ---- writing ---- */

static json_t *write_count(uint64_t value)
{
    return json_integer((json_int_t)MIN(value, (uint64_t)INT64_MAX));
}

static json_t *write_text(const char *text)
{
    return json_name(text ? text : "");
}

static json_t *write_items(const struct status_field *f, const void *member)
{
    json_t *array = json_array();

    if (f->type == STATUS_TYPE_bits) {
        for (unsigned value = 1; f->words[value]; value++) {
            if (*(const unsigned *)member & STATUS_BIT(value))
                json_array_append_new(array, json_string(f->words[value]));
        }
    } else if (f->type == STATUS_TYPE_hist) {
        json_array_append_new(array, write_count(((const struct stats_hist *)member)->sum));
        for (size_t i = 0; i <= STATS_BUCKETS; i++)
            json_array_append_new(array, write_count(((const struct stats_hist *)member)->n[i]));
    } else if (f->type == STATUS_TYPE_texts) {
        STATUS_FOREACH(text, *(const struct status_texts *)member)
            json_array_append_new(array, write_text(*text));
    } else {
        STATUS_FOREACH(number, *(const struct status_numbers *)member)
            json_array_append_new(array, write_count(*number));
    }
    return array;
}

struct status_list status_list_at(const void *member)
{
    struct status_list list;

    memcpy(&list, member, sizeof list);
    return list;
}

json_t *status_field_json(const struct status_field *f, const void *object)
{
    const void *member = (const char *)object + f->at;

    switch (f->type) {
    case STATUS_TYPE_u32:
        return write_count(*(const uint32_t *)member);
    case STATUS_TYPE_u64:
        return write_count(*(const uint64_t *)member);
    case STATUS_TYPE_hex:
        return json_sprintf("%016" PRIx64, *(const uint64_t *)member);
    case STATUS_TYPE_real:
        return json_real(*(const double *)member);
    case STATUS_TYPE_flag:
        return json_boolean(*(const bool *)member);
    case STATUS_TYPE_text:
        return write_text(*(const char *const *)member);
    case STATUS_TYPE_state:
        if (!*(const unsigned *)member && MEMBER(const char *, object, f->text_at))
            return write_text(MEMBER(const char *, object, f->text_at));
        return json_string(f->words[*(const unsigned *)member]);
    case STATUS_TYPE_object:
        return status_write(f->of(), member, STATUS_ALWAYS);
    case STATUS_TYPE_list:
        return status_write_list(f->of(), status_list_at(member).items, status_list_at(member).n);
    case STATUS_TYPE_raw:
        return *(json_t *const *)member ? json_incref(*(json_t *const *)member) : json_null();
    case STATUS_TYPE_bits:
    case STATUS_TYPE_texts:
    case STATUS_TYPE_numbers:
    case STATUS_TYPE_hist:
        break;
    }
    return write_items(f, member);
}

static bool is_set(const struct status_field *f, const void *member)
{
    switch (f->type) {
    case STATUS_TYPE_u32:
    case STATUS_TYPE_state:
    case STATUS_TYPE_bits:
        return *(const uint32_t *)member != 0;
    case STATUS_TYPE_u64:
    case STATUS_TYPE_hex:
        return *(const uint64_t *)member != 0;
    case STATUS_TYPE_real:
        return *(const double *)member != 0;
    case STATUS_TYPE_flag:
        return *(const bool *)member;
    case STATUS_TYPE_text:
        return *(const char *const *)member && **(const char *const *)member;
    case STATUS_TYPE_object:
        return MEMBER(bool, member, offsetof(struct header, present));
    case STATUS_TYPE_hist:
        return stats_count(member) != 0;
    case STATUS_TYPE_raw:
        return *(json_t *const *)member != NULL;
    case STATUS_TYPE_list:
    case STATUS_TYPE_texts:
    case STATUS_TYPE_numbers:
        break;
    }
    return status_list_at(member).n != 0;
}

bool status_field_is_written(const struct status_field *f, const void *object, enum status_when writer)
{
    bool parsed = MEMBER(json_t *, object, offsetof(struct header, json)) != NULL;

    ASSERT(writer < STATUS_OPTIONAL);
    return MEMBER(bool, object, f->has_at) || (!parsed && (f->when <= writer || is_set(f, (const char *)object + f->at)));
}

json_t *status_write(const struct status_schema *schema, const void *object, enum status_when writer)
{
    json_t *json = json_object();

    for (const struct status_field *f = schema->fields; f < schema->fields + schema->n; f++) {
        if (status_field_is_written(f, object, writer))
            json_object_set_new_nocheck(json, f->key, status_field_json(f, object));
    }
    return json;
}

json_t *status_write_list(const struct status_schema *schema, const void *items, size_t n)
{
    json_t *array = json_array();

    for (size_t i = 0; i < n; i++)
        json_array_append_new(array, status_write(schema, (const char *)items + i * schema->size, STATUS_ALWAYS));
    return array;
}
