/* SPDX-License-Identifier: Apache-2.0 */
/* Reduces the JSON text of a bucket policy to grants, and matches requests against them (policy.h). */
#include "gateway/s3/buckets/policy.h"

#include <jansson.h>
#include <stdarg.h>
#include <stdio.h>

#include "common/base/input.h"
#include "gateway/s3/protocol/fields.h"

#define ARN "arn:aws:s3:::"
#define OBJECT_ACTIONS (S3_ACTION_GET | S3_ACTION_GET_VERSION)

struct parser {
    const char *bucket;
    struct s3_policy *policy;
    char *why;
};

/* What the condition of a statement demands of the prefix of a listing. */
struct condition {
    const json_t *prefixes; /* NULL: there is no condition */
    bool literal;
};

TC_PRINTF(2, 3) static bool refuse(struct parser *p, const char *fmt, ...)
{
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(p->why, S3_POLICY_WHY_SIZE, fmt, ap);
    va_end(ap);
    return false;
}

/* ---- JSON. Wherever a policy has a list, a single item may stand for it. ---- */

static size_t count(const json_t *list)
{
    return json_is_array(list) ? json_array_size(list) : list != NULL;
}

static json_t *item(const json_t *list, size_t i)
{
    return json_is_array(list) ? json_array_get(list, i) : (json_t *)(uintptr_t)list;
}

/* Returns "" for anything but a string. */
static const char *text_of(const json_t *value)
{
    return json_is_string(value) ? json_string_value(value) : "";
}

/* Returns the value of an object that has exactly one member, and otherwise NULL. */
static json_t *only_member(json_t *object, const char **ret_name)
{
    void *member = json_object_size(object) == 1 ? json_object_iter(object) : NULL;

    *ret_name = member ? json_object_iter_key(member) : "";
    return member ? json_object_iter_value(member) : NULL;
}

/* @known ends with NULL. */
static bool has_only(struct parser *p, json_t *object, const char *const *known)
{
    if (!json_is_object(object))
        return refuse(p, "A policy and each of its statements must be JSON objects.");
    for (void *member = json_object_iter(object); member; member = json_object_iter_next(object, member)) {
        const char *const *name = known;

        while (*name && strcmp(*name, json_object_iter_key(member)) != 0)
            name++;
        if (!*name)
            return refuse(p, "The element %.60s is not supported.", json_object_iter_key(member));
    }
    return true;
}

/* ---- a statement ---- */

static bool is_everybody(json_t *principal)
{
    const char *kind;
    const json_t *names = only_member(principal, &kind);

    if (strcmp(kind, "AWS") == 0 && count(names) == 1)
        principal = item(names, 0);
    return strcmp(text_of(principal), "*") == 0;
}

static bool read_actions(struct parser *p, const json_t *list, unsigned *ret)
{
    static const char *const names[] = {"s3:GetObject", "s3:GetObjectVersion", "s3:ListBucket", "s3:GetBucketLocation"}; /* by bit */

    *ret = 0;
    for (size_t i = 0; i < count(list); i++) {
        unsigned bit = 0;

        while (bit < ARRAY_SIZE(names) && strcasecmp(names[bit], text_of(item(list, i))) != 0)
            bit++;
        if (bit == ARRAY_SIZE(names))
            return refuse(p, "The action %.60s cannot be granted; use s3:GetObject, s3:ListBucket or s3:GetBucketLocation.",
                          text_of(item(list, i)));
        *ret |= 1U << bit;
    }
    return true;
}

static bool read_condition(struct parser *p, json_t *condition, struct condition *out)
{
    const char *comparison, *key;

    *out = (struct condition){0};
    if (!condition || (json_is_object(condition) && json_object_size(condition) == 0))
        return true;
    out->prefixes = only_member(only_member(condition, &comparison), &key);
    out->literal = strcmp(comparison, "StringEquals") == 0;
    return (strcasecmp(key, "s3:prefix") == 0 && (out->literal || strcmp(comparison, "StringLike") == 0)) ||
           refuse(p, "The only supported condition is StringEquals or StringLike on s3:prefix.");
}

static bool grant(struct parser *p, unsigned actions, const char *pattern, bool literal)
{
    struct s3_policy *policy = p->policy;

    if (!actions)
        return true;
    if (!pattern || strstr(pattern, "${"))
        return refuse(p, "A resource or prefix must be a string without policy variables.");
    policy->grants = tc_realloc(policy->grants, (policy->n + 1) * sizeof *policy->grants);
    policy->grants[policy->n++] = (struct s3_grant){actions, tc_strdup(pattern), literal};
    return true;
}

/* Only a listing has a prefix, so a condition on it is false for every other action. */
static bool read_resources(struct parser *p, const json_t *list, unsigned actions, const struct condition *c)
{
    bool names_bucket = false;

    for (size_t i = 0; i < count(list); i++) {
        const char *arn = text_of(item(list, i)), *name = s3_starts_with(arn, ARN) ? arn + strlen(ARN) : "";
        const char *rest = s3_starts_with(name, p->bucket) ? name + strlen(p->bucket) : NULL;

        if (!rest || (*rest && *rest != '/'))
            return refuse(p, "Each resource must be " ARN "%.63s, or that followed by a slash and a pattern.", p->bucket);
        if (*rest && !grant(p, c->prefixes ? 0 : actions & OBJECT_ACTIONS, rest + 1, false))
            return false;
        names_bucket = names_bucket || !*rest;
    }
    for (size_t i = 0; names_bucket && i < count(c->prefixes); i++) {
        if (!grant(p, actions & S3_ACTION_LIST, json_string_value(item(c->prefixes, i)), c->literal))
            return false;
    }
    return !names_bucket || c->prefixes || grant(p, actions & (S3_ACTION_LIST | S3_ACTION_LOCATE), "*", false);
}

static bool read_statement(struct parser *p, json_t *statement)
{
    static const char *const known[] = {"Sid", "Effect", "Principal", "Action", "Resource", "Condition", NULL};
    unsigned before = p->policy->n, actions;
    struct condition condition;

    if (!has_only(p, statement, known))
        return false;
    if (strcmp(text_of(json_object_get(statement, "Effect")), "Allow") != 0)
        return refuse(p, "The only supported effect is Allow.");
    if (!is_everybody(json_object_get(statement, "Principal")))
        return refuse(p, "The only supported principal is *. To limit an access key, use tercet gateway s3key --buckets.");
    if (!read_actions(p, json_object_get(statement, "Action"), &actions) ||
        !read_condition(p, json_object_get(statement, "Condition"), &condition) ||
        !read_resources(p, json_object_get(statement, "Resource"), actions, &condition))
        return false;
    return p->policy->n > before || refuse(p, "A statement has no action that applies to its resources; objects are " ARN "%.63s/*.",
                                           p->bucket);
}

static bool read_policy(struct parser *p, json_t *root)
{
    static const char *const known[] = {"Version", "Id", "Statement", NULL};
    const json_t *version = json_object_get(root, "Version"), *statements = json_object_get(root, "Statement");

    if (!has_only(p, root, known))
        return false;
    if (version && strcmp(text_of(version), "2012-10-17") != 0 && strcmp(text_of(version), "2008-10-17") != 0)
        return refuse(p, "The version of a policy must be 2012-10-17 or 2008-10-17.");
    for (size_t i = 0; i < count(statements); i++) {
        if (!read_statement(p, item(statements, i)))
            return false;
    }
    return statements || refuse(p, "The policy has no Statement.");
}

bool s3_policy_parse(const char *text, size_t len, const char *bucket, struct s3_policy *out, char ret_why[S3_POLICY_WHY_SIZE])
{
    struct parser p = {bucket, out, ret_why};
    json_error_t error;
    json_t *root;
    bool good;

    *ret_why = '\0';
    if (len > S3_POLICY_MAX)
        return refuse(&p, "A policy is limited to %d bytes.", S3_POLICY_MAX);
    if (input_utf16(text, len))
        return refuse(&p, "The policy is %s.", input_utf16(text, len));
    root = json_loadb(len ? text : "", len, JSON_REJECT_DUPLICATES, &error);
    good = root ? read_policy(&p, root) : refuse(&p, "The policy is not valid JSON: %.150s.", error.text);
    json_decref(root);
    if (!good)
        s3_policy_fini(out);
    return good;
}

void s3_policy_fini(struct s3_policy *p)
{
    for (unsigned i = 0; i < p->n; i++)
        free(p->grants[i].pattern);
    free(p->grants);
    *p = (struct s3_policy){0};
}

/* ---- matching ---- */

static const char *next_character(const char *text)
{
    do
        text++;
    while (((unsigned char)*text & 0xc0) == 0x80);
    return text;
}

/* Only the latest * is ever extended, so the time is at most the product of the lengths. */
static bool matches(const char *pattern, const char *text)
{
    const char *after_star = NULL, *resume = NULL;

    while (*text) {
        if (*pattern == '*') {
            after_star = ++pattern;
            resume = text;
        } else if (*pattern == '?' || *pattern == *text) {
            text = *pattern++ == '?' ? next_character(text) : text + 1;
        } else if (after_star) {
            pattern = after_star;
            text = resume = next_character(resume);
        } else {
            return false;
        }
    }
    return !pattern[strspn(pattern, "*")];
}

bool s3_policy_allows(const struct s3_policy *p, enum s3_action action, const char *subject)
{
    for (unsigned i = 0; i < p->n; i++) {
        const struct s3_grant *g = &p->grants[i];

        if ((g->actions & action) && (g->literal ? strcmp(g->pattern, subject) == 0 : matches(g->pattern, subject)))
            return true;
    }
    return false;
}
