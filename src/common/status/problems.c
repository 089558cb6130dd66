/* SPDX-License-Identifier: Apache-2.0 */
/* Creates problems from the table of codes in problems.h. */
#include "common/status/problems.h"

STATUS_ENUM_DEFINE(severity, SEVERITIES)
STATUS_ENUM_DEFINE(subject_kind, SUBJECT_KINDS)
STATUS_ENUM_DEFINE(problem_code, PROBLEM_CODES)
STATUS_DEFINE(status_subject, STATUS_SUBJECT)
STATUS_DEFINE(status_cause, STATUS_CAUSE)
STATUS_DEFINE(status_problem, STATUS_PROBLEM)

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
    return p;
}

struct status_problem_list problems_from(const struct status_problem_list *list, size_t first)
{
    ASSERT(first <= list->n);
    return (struct status_problem_list){first < list->n ? list->items + first : NULL, list->n - first};
}
