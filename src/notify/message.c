/* SPDX-License-Identifier: Apache-2.0 */
/* Implements message.h. */
#include "notify/message.h"

#include <stdio.h>

#include "common/base/json_any.h"
#include "common/base/units.h"
#include "common/wire/devices.h"

#define LINE_BYTES 900u /* Mail allows 998. */
#define CLUSTER_NAME_SIZE 64u
#define ENDING_BYTES 200u /* of the last two lines */

struct text {
    char bytes[MESSAGE_TEXT_MAX + 1];
    size_t n, left_out;
};

/* Returns @text as one line of limited length. The caller frees it. */
static char *one_line(const char *text)
{
    char *line = tc_calloc(1, LINE_BYTES + 1);
    size_t n = 0, left = strlen(text);

    while (left > 0) {
        size_t printable = text_printable_char(text, left), step = MAX(printable, (size_t)1);

        if (n + step > LINE_BYTES)
            break;
        memcpy(line + n, printable ? text : "?", step);
        n += step;
        text += step;
        left -= step;
    }
    return line;
}

/* Frees @lines. Returns false, and adds nothing, unless they end within @limit. */
static bool append(struct text *t, char *lines, size_t limit)
{
    size_t n = strlen(lines);
    bool fits = t->n + n <= limit;

    if (fits) {
        memcpy(t->bytes + t->n, lines, n + 1);
        t->n += n;
    }
    free(lines);
    return fits;
}

static void add_problems(struct text *t, const json_t *problems, bool resolved)
{
    for (size_t i = 0; i < json_array_size(problems); i++) {
        const json_t *p = json_array_get(problems, i);
        char *what = one_line(json_text(p, "what", "")), *cure = one_line(json_text(p, "cure", ""));
        const char *label = resolved ? "resolved" : severity_words[status_word_value(severity_words, json_text(p, "severity", ""))];

        /* The suggested actions give way to further problems. */
        if (t->left_out || !append(t, tc_asprintf("%s: %s\n", label, what), MESSAGE_TEXT_MAX - ENDING_BYTES))
            t->left_out++;
        else if (*cure)
            (void)append(t, tc_asprintf("  -> %s\n", cure), MESSAGE_TEXT_MAX / 2);
        free(what);
        free(cure);
    }
}

static char *text_of(const struct message_origin *from, const struct plan *plan, const char *title)
{
    struct text t = {.left_out = 0};
    char *summary = one_line(from->summary);

    (void)append(&t, tc_asprintf("%s\n%s.\n\n", title, summary), MESSAGE_TEXT_MAX);
    if (plan) {
        add_problems(&t, plan->appeared, false);
        add_problems(&t, plan->resolved, true);
        if (t.left_out + plan->omitted)
            (void)append(&t, tc_asprintf("There are %zu more; see `tercet status`.\n", t.left_out + plan->omitted), MESSAGE_TEXT_MAX);
    }
    (void)append(&t, tc_asprintf("%sSent by metadata server %u.\n", plan ? "\n" : "", from->server), MESSAGE_TEXT_MAX);
    free(summary);
    return tc_strdup(t.bytes);
}

static char *title_of(const struct message_origin *from, const struct plan *plan)
{
    size_t appeared = plan ? json_array_size(plan->appeared) + plan->omitted : 0, resolved = plan ? json_array_size(plan->resolved) : 0;
    char cluster[CLUSTER_NAME_SIZE];

    device_text_take(cluster, sizeof cluster, wire_str_of(from->cluster));
    if (!plan)
        return tc_asprintf("Tercet cluster %s: test from metadata server %u", cluster, from->server);
    if (json_array_size(plan->appeared) == 0)
        return tc_asprintf("Tercet cluster %s: %zu problem%s resolved", cluster, resolved, plural(resolved));
    if (!resolved)
        return tc_asprintf("Tercet cluster %s: %zu new problem%s", cluster, appeared, plural(appeared));
    return tc_asprintf("Tercet cluster %s: %zu new problem%s, %zu resolved", cluster, appeared, plural(appeared), resolved);
}

void message_compose(const struct message_origin *from, const struct plan *plan, struct message *out)
{
    const char *worst = json_text(plan ? json_array_get(plan->appeared, 0) : NULL, "severity", "info");
    json_t *doc;

    out->severity = (enum severity)status_word_value(severity_words, worst);
    out->title = title_of(from, plan);
    out->text = text_of(from, plan, out->title);
    doc = json_pack("{s:o, s:I, s:o, s:b, s:s, s:s, s:o, s:s, s:o, s:o, s:I}", "cluster", json_name(from->cluster), "server",
                    (json_int_t)from->server, "time", json_time(from->time_ns), "test", !plan, "severity", worst, "title", out->title,
                    "summary", json_name(from->summary), "text", out->text, "new", plan ? json_incref(plan->appeared) : json_array(),
                    "resolved", plan ? json_incref(plan->resolved) : json_array(), "omitted", (json_int_t)(plan ? plan->omitted : 0));
    out->json = json_dumps(doc, JSON_COMPACT);
    ASSERT(out->json);
    json_decref(doc);
}

void message_fini(struct message *m)
{
    free(m->title);
    free(m->text);
    free(m->json);
    *m = (struct message){0};
}
