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
#define DISCORD_SUPPRESS_EMBEDS 4 /* It would fetch a preview of each URL in the text. */

/* How the recipient reads a text. File names and other users' text must not become mentions, links or formatting. */
enum markup { MARKUP_NONE, MARKUP_SLACK, MARKUP_DISCORD };

struct text {
    enum markup markup;
    char bytes[MESSAGE_TEXT_MAX + 1];
    size_t n, max, left_out;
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
    size_t n = t->n;
    bool fits = true;

    ASSERT(limit <= MESSAGE_TEXT_MAX);
    for (const char *c = lines; *c && fits; c++) {
        const char escaped[] = {'\\', *c, '\0'};
        const char *as = t->markup == MARKUP_SLACK && *c == '<'                      ? "&lt;"
                         : t->markup == MARKUP_DISCORD && strchr("\\*_~|`<[@", *c) ? escaped
                                                                                    : escaped + 1;

        fits = n + strlen(as) <= limit;
        if (fits)
            n = (size_t)(stpcpy(t->bytes + n, as) - t->bytes);
    }
    t->n = fits ? n : t->n;
    t->bytes[t->n] = '\0';
    free(lines);
    return fits;
}

/* Returns the item of @problems that is the cause of @p, or NULL. */
static const json_t *cause_among(const json_t *problems, const json_t *p)
{
    const json_t *cause = json_object_get(p, "cause");

    for (size_t i = 0; cause && i < json_array_size(problems); i++) {
        const json_t *c = json_array_get(problems, i);

        if (!json_object_get(c, "cause") && json_equal(json_object_get(c, "code"), json_object_get(cause, "code")) &&
            json_equal(json_object_get(c, "subject"), json_object_get(cause, "subject")))
            return c;
    }
    return NULL;
}

static size_t count_causes(const json_t *problems)
{
    size_t n = 0;

    for (size_t i = 0; i < json_array_size(problems); i++)
        n += !cause_among(problems, json_array_get(problems, i));
    return n;
}

/* The suggested actions and the consequences give way to further problems. */
static void add_details(struct text *t, const json_t *problems, const json_t *p)
{
    char *cure = one_line(json_text(p, "cure", ""));

    if (*cure && !json_object_get(p, "cause"))
        (void)append(t, tc_asprintf("  -> %s\n", cure), t->max / 2);
    free(cure);
    for (size_t i = 0; i < json_array_size(problems) && t->n < t->max / 2; i++) {
        const json_t *other = json_array_get(problems, i);
        char *what = cause_among(problems, other) == p ? one_line(json_text(other, "what", "")) : NULL;

        if (what)
            (void)append(t, tc_asprintf("  also: %s\n", what), t->max / 2);
        free(what);
    }
}

static void add_problems(struct text *t, const json_t *problems, bool resolved)
{
    for (size_t i = 0; i < json_array_size(problems); i++) {
        const json_t *p = json_array_get(problems, i);
        const char *label = resolved ? "resolved" : severity_words[status_word_value(severity_words, json_text(p, "severity", ""))];
        char *what;

        if (cause_among(problems, p))
            continue;
        what = one_line(json_text(p, "what", ""));
        if (t->left_out || !append(t, tc_asprintf("%s: %s\n", label, what), t->max - ENDING_BYTES))
            t->left_out++;
        else
            add_details(t, problems, p);
        free(what);
    }
}

static char *text_of(const struct message_origin *from, const struct plan *plan, const char *title, enum markup markup)
{
    struct text t = {.markup = markup, .max = markup == MARKUP_DISCORD ? MESSAGE_DISCORD_MAX : MESSAGE_TEXT_MAX};
    char *summary = one_line(from->summary);

    (void)append(&t, tc_asprintf("%s\n%s.\n\n", title, summary), t.max);
    if (plan) {
        add_problems(&t, plan->appeared, false);
        add_problems(&t, plan->resolved, true);
        if (t.left_out + plan->omitted)
            (void)append(&t, tc_asprintf("There are %zu more; see `tercet status`.\n", t.left_out + plan->omitted), t.max);
    }
    (void)append(&t, tc_asprintf("%sSent by metadata server %u.\n", plan ? "\n" : "", from->server), t.max);
    free(summary);
    return tc_strdup(t.bytes);
}

static char *title_of(const struct message_origin *from, const struct plan *plan)
{
    size_t appeared = plan ? count_causes(plan->appeared) + plan->omitted : 0, resolved = plan ? json_array_size(plan->resolved) : 0;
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
    char *slack, *discord;
    json_t *doc;

    out->severity = (enum severity)status_word_value(severity_words, worst);
    out->title = title_of(from, plan);
    out->text = text_of(from, plan, out->title, MARKUP_NONE);
    slack = text_of(from, plan, out->title, MARKUP_SLACK);
    discord = text_of(from, plan, out->title, MARKUP_DISCORD);
    doc = json_pack("{s:o, s:I, s:o, s:b, s:s, s:s, s:o, s:s, s:o, s:o, s:I}", "cluster", json_name(from->cluster), "server",
                    (json_int_t)from->server, "time", json_time(from->time_ns), "test", !plan, "severity", worst, "title", out->title,
                    "summary", json_name(from->summary), "text", slack, "new", plan ? json_incref(plan->appeared) : json_array(),
                    "resolved", plan ? json_incref(plan->resolved) : json_array(), "omitted", (json_int_t)(plan ? plan->omitted : 0));
    /* Gotify's numeric "priority" is left out, because Mattermost expects an object under that name. */
    json_object_update_new(doc, json_pack("{s:s, s:s, s:{s:[]}, s:i}", "message", out->text, "content", discord, "allowed_mentions",
                                          "parse", "flags", DISCORD_SUPPRESS_EMBEDS));
    out->json = json_dumps(doc, JSON_COMPACT);
    ASSERT(out->json);
    json_decref(doc);
    free(slack);
    free(discord);
}

void message_fini(struct message *m)
{
    free(m->title);
    free(m->text);
    free(m->json);
    *m = (struct message){0};
}
