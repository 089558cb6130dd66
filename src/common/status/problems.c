/* SPDX-License-Identifier: Apache-2.0 */
/* Creates problems from the table of codes in problems.h. */
#include "common/status/problems.h"

#include <string.h>

#define DEFAULTS(code, word, kind, severity, cure) [code] = {SUBJECT_##kind, SEVERITY_##severity, cure},
static const struct {
    enum subject_kind kind;
    enum severity severity;
    const char *cure;
} defaults[] = {PROBLEM_CODES(DEFAULTS)};

struct status_problem problem_of_code(enum problem_code code, uint32_t id)
{
    ASSERT(code != PROBLEM_UNKNOWN && code < ARRAY_SIZE(defaults));
    return (struct status_problem){.severity = defaults[code].severity, .cure = defaults[code].cure ? defaults[code].cure : "",
                                   .code = code, .subject = {.kind = defaults[code].kind, .id = id}};
}

struct status_problem *problem_append(struct status_pool *pool, struct status_problem_list *list, enum problem_code code, uint32_t id,
                                      char *what)
{
    struct status_problem *p = STATUS_APPEND(pool, *list);

    *p = problem_of_code(code, id);
    p->what = status_keep(pool, what);
    if (id && strstr(p->cure, " N`"))
        p->cure = problem_substitute(pool, p->cure, " N`", status_format(pool, " %u`", id));
    return p;
}

const char *problem_substitute(struct status_pool *pool, const char *text, const char *word, const char *value)
{
    for (const char *at = strstr(text, word); at; at = strstr(at, word)) {
        const size_t before = (size_t)(at - text);

        text = status_format(pool, "%.*s%s%s", (int)before, text, value, at + strlen(word));
        at = text + before + strlen(value);
    }
    return text;
}

bool status_has_problem(const struct status_problem_list *list, enum problem_code code, uint32_t id)
{
    STATUS_FOREACH(p, *list) {
        if (p->code == code && p->subject.id == id)
            return true;
    }
    return false;
}

struct status_problem_list problems_from(const struct status_problem_list *list, size_t first)
{
    ASSERT(first <= list->n);
    return (struct status_problem_list){first < list->n ? list->items + first : NULL, list->n - first};
}
