/* SPDX-License-Identifier: Apache-2.0 */
/* Implements post_policy.h. The whole policy is read before a verdict, so a malformed one is reported as such whatever the fields are. */
#include "gateway/s3/protocol/post_policy.h"

#include <ctype.h>
#include <jansson.h>
#include <sodium.h>

#include "common/base/input.h"
#include "gateway/s3/protocol/timestamp.h"

#define DEPTH_MAX 3 /* the document, its conditions, and one of them */

struct verdict {
    struct s3_form *form;
    const char *bucket;
    unsigned n_conditions;
    bool covered[S3_FORM_FIELDS_MAX], bucket_covered;
    const char *unmet; /* the field of the first condition that does not hold */
};

/* ---- the document ---- */

/* The JSON parser recurses, and its own limit is too high for the stack of a fiber. */
static bool is_shallow(const char *text, size_t len)
{
    bool quoted = false;
    int depth = 0;

    for (size_t i = 0; i < len && depth <= DEPTH_MAX; i++) {
        if (text[i] == '"')
            quoted = !quoted;
        else if (quoted)
            i += text[i] == '\\';
        else
            depth += (text[i] == '[' || text[i] == '{') - (text[i] == ']' || text[i] == '}');
    }
    return depth <= DEPTH_MAX;
}

/* Amazon S3 allows a comma after the last condition, and the example in its documentation has one. */
static void blank_trailing_commas(char *text, size_t len)
{
    char *comma = NULL;
    bool quoted = false;

    for (size_t i = 0; i < len; i++) {
        if (text[i] == ']' && comma)
            *comma = ' ';
        if (!isspace((unsigned char)text[i]))
            comma = text[i] == ',' && !quoted ? &text[i] : NULL;
        if (text[i] == '"')
            quoted = !quoted;
        else if (quoted)
            i += text[i] == '\\';
    }
}

static json_t *decode(const char *base64)
{
    size_t size = strlen(base64), len = 0;
    char *text = tc_malloc(size + 1);
    json_t *doc = NULL;

    if (sodium_base642bin((uint8_t *)text, size, base64, size, " \r\n", &len, NULL, sodium_base64_VARIANT_ORIGINAL) == 0 &&
        is_shallow(text, len)) {
        blank_trailing_commas(text, len);
        doc = json_loadb(text + input_bom(text, len), len - input_bom(text, len), JSON_REJECT_DUPLICATES, NULL);
    }
    free(text);
    return doc;
}

/* ---- conditions; each function returns false if its condition is malformed ---- */

/* A browser uses the last type of a list, so "image/png,text/html" must not pass for an image. */
static bool all_start_with(const char *list, const char *prefix)
{
    while (s3_starts_with(list, prefix)) {
        list = strchr(list + strlen(prefix), ',');
        if (!list)
            return true;
        list += 1 + strspn(list + 1, " \t");
    }
    return false;
}

/* A field that is missing counts as empty. */
static bool compare(struct verdict *v, const char *name, const char *wanted, bool is_prefix)
{
    const struct s3_fields *fields = &v->form->fields;
    const char *value = "";
    bool holds;

    if (!wanted || ++v->n_conditions > S3_POST_CONDITIONS_MAX)
        return false;
    for (unsigned i = 0; i < fields->n; i++) {
        if (strcasecmp(fields->items[i].name, name) == 0) {
            v->covered[i] = true;
            value = fields->items[i].value;
        }
    }
    if (strcasecmp(name, "bucket") == 0) {
        v->bucket_covered = true;
        value = v->bucket;
    }
    if (!is_prefix)
        holds = strcmp(value, wanted) == 0;
    else
        holds = strcasecmp(name, "content-type") == 0 ? all_start_with(value, wanted) : s3_starts_with(value, wanted);
    if (!holds && !v->unmet)
        v->unmet = name;
    return true;
}

static bool read_size(const json_t *number, uint64_t *ret)
{
    if (!json_is_integer(number) || json_integer_value(number) < 0)
        return s3_number(json_string_value(number), ret);
    *ret = (uint64_t)json_integer_value(number);
    return true;
}

static bool narrow_size(struct s3_form *f, const json_t *from, const json_t *to)
{
    uint64_t min = 0, max = 0;

    if (!read_size(from, &min) || !read_size(to, &max) || min > max)
        return false;
    f->size_min = MAX(f->size_min, min);
    f->size_max = MIN(f->size_max, max);
    return true;
}

/* A condition is {"FIELD": "VALUE"}, ["eq" or "starts-with", "$FIELD", "VALUE"], or ["content-length-range", MIN, MAX]. */
static bool apply_condition(struct verdict *v, json_t *condition)
{
    const char *kind = json_string_value(json_array_get(condition, 0)), *name = json_string_value(json_array_get(condition, 1));
    json_t *value = json_array_get(condition, 2);

    if (json_object_size(condition) > 0) {
        json_object_foreach(condition, name, value) {
            if (!compare(v, name, json_string_value(value), false))
                return false;
        }
        return true;
    }
    if (!kind || json_array_size(condition) != 3)
        return false;
    if (strcasecmp(kind, "content-length-range") == 0)
        return narrow_size(v->form, json_array_get(condition, 1), value);
    if (!name || *name != '$' || (strcasecmp(kind, "eq") != 0 && strcasecmp(kind, "starts-with") != 0))
        return false;
    return compare(v, name + 1, json_string_value(value), strcasecmp(kind, "eq") != 0);
}

/* ---- the verdict ---- */

static const char *uncovered_field(const struct verdict *v)
{
    for (unsigned i = 0; i < v->form->fields.n; i++) {
        const char *name = v->form->fields.items[i].name;

        if (!v->covered[i] && !s3_form_is_signature(name) && !s3_starts_with(name, "x-ignore-"))
            return name;
    }
    return v->bucket_covered ? NULL : "bucket";
}

static enum s3_error judge(struct verdict *v, const json_t *doc, uint64_t now_s, char **ret_field)
{
    const json_t *conditions = json_object_get(doc, "conditions");
    const char *bucket = s3_field(&v->form->fields, "bucket"), *field;
    uint64_t expiry_ns = 0;

    if (json_object_size(doc) != 2 || !json_is_array(conditions) ||
        !s3_timestamp_parse(json_string_value(json_object_get(doc, "expiration")), &expiry_ns))
        return S3_BAD_FORM_POLICY;
    for (size_t i = 0; i < json_array_size(conditions); i++) {
        if (!apply_condition(v, json_array_get(conditions, i)))
            return S3_BAD_FORM_CONDITION;
    }
    if (now_s >= expiry_ns / NS_PER_S)
        return S3_FORM_EXPIRED;
    if (bucket && strcmp(bucket, v->bucket) != 0)
        v->unmet = "bucket";
    field = v->unmet ? v->unmet : uncovered_field(v);
    if (!field)
        return S3_OK;
    *ret_field = tc_strdup(field);
    return v->unmet ? S3_FIELD_REFUSED : S3_FIELD_UNCOVERED;
}

enum s3_error s3_post_policy_apply(struct s3_form *f, const char *bucket, uint64_t now_s, char **ret_field)
{
    json_t *doc = decode(s3_field_text(&f->fields, "policy"));
    enum s3_error error = judge(&(struct verdict){.form = f, .bucket = bucket}, doc, now_s, ret_field);

    json_decref(doc);
    return error;
}
