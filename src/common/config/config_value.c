/* SPDX-License-Identifier: Apache-2.0 */
/* Implements config_value.h. */
#include "common/config/config_value.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/base/input.h"
#include "common/base/text.h"

struct parsed config_parse_number(const char *s, enum config_type type)
{
    if (type == CONFIG_MS || type == CONFIG_SECONDS)
        return parse_duration(s, type == CONFIG_MS ? NS_PER_MS : NS_PER_S);
    return type == CONFIG_BYTES ? parse_size(s) : parse_number(s);
}

const char *config_format_number(uint64_t value, enum config_type type, char out[DURATION_TEXT])
{
    static const char *const units[] = {"", "K", "M", "G", "T", "P", "E"};
    unsigned unit = 0;

    if (value && (type == CONFIG_MS || type == CONFIG_SECONDS))
        return format_duration(value, type == CONFIG_MS ? NS_PER_MS : NS_PER_S, out);
    for (; type == CONFIG_BYTES && value && value % 1024 == 0; unit++)
        value /= 1024;
    snprintf(out, DURATION_TEXT, "%" PRIu64 "%s", value, units[unit]);
    return out;
}

/* In a file, libinih has already dropped a comment that begins with a semicolon. In an option, that is part of the value. */
char *config_read_text(const char *value)
{
    const struct input_span text = input_value(input_span_of(value), "#");

    return tc_asprintf("%.*s", (int)text.n, text.p);
}

char *config_read_endpoint(const char *value)
{
    if (strncasecmp(value, "tcp://", 6) == 0)
        value += 6;
    else if (strstr(value, "://"))
        return tc_strdup(value);
    return tc_asprintf("tcp://%s", value);
}

/* Returns @done, which it frees, followed by @n bytes of @text. */
static char *append(char *done, const char *text, size_t n)
{
    char *longer = tc_asprintf("%s%.*s", done, (int)n, text);

    free(done);
    return longer;
}

/* Looks up @reference, which is NAME or NAME:-DEFAULT, and modifies it. */
static const char *variable_value(char *reference, char *why, size_t why_size)
{
    char *fallback = strstr(reference, ":-");
    const char *text;

    if (fallback)
        *fallback = '\0';
    text = secure_getenv(reference); /* The caller of a set-user-ID program that uses libtercet must not choose its servers. */
    if (text && text[0])
        return text;
    if (!fallback)
        snprintf(why, why_size, "the variable %s is %s", reference, text ? "empty" : "not set");
    return fallback ? fallback + 2 : NULL;
}

char *config_expand(const char *value, char *why, size_t why_size)
{
    char *done = tc_strdup("");

    for (const char *begin; done && (begin = strstr(value, "${"));) {
        size_t n = strcspn(begin + 2, "{}");
        const char *text = NULL;
        char *reference;

        done = append(done, value, (size_t)(begin - value));
        if (begin > value && begin[-1] == '$') {
            done = append(done, "{", 1);
            value = begin + 2;
            continue;
        }
        reference = tc_asprintf("%.*s", (int)n, begin + 2);
        if (n > 0 && begin[2 + n] == '}')
            text = variable_value(reference, why, why_size);
        else
            snprintf(why, why_size, "the braces are empty, nested or not closed");
        if (text) {
            done = append(done, text, strlen(text));
            value = begin + n + 3;
        } else {
            free(TAKE(done));
        }
        free(reference);
    }
    return done ? append(done, value, strlen(value)) : NULL;
}

char *config_escape(const char *value)
{
    char *done = tc_strdup("");

    for (const char *begin; (begin = strstr(value, "${")); value = begin + 2)
        done = append(append(done, value, (size_t)(begin - value)), "$${", 3);
    return append(done, value, strlen(value));
}

const char *config_text_warning(const char *written, const char *value)
{
    bool quoted = strncmp(written, value, strlen(value)) != 0 && strchr("\"'", written[0]);
    char *rest = tc_strdup(value);
    const char *warning;

    for (char *s = rest; (s = strstr(s, "${"));) /* These are expanded, and deserve no warning. */
        *s = 'x';
    if (input_has_variable(rest))
        warning = written[0] == '\'' ? NULL : "only ${NAME} is expanded; add the braces, or put a literal value in single quotes";
    else
        warning = quoted && value[0] != '~' ? NULL : input_literal_warning(rest);
    free(rest);
    return warning;
}

bool config_is_utf8(const char *s)
{
    return text_is_utf8(s, strlen(s));
}

bool config_same_name(const char *name, const char *p, size_t n)
{
    char *a = text_from_latin1(name, strlen(name)), *b = text_from_latin1(p, n);
    bool same = strcmp(a, b) == 0;

    free(a);
    free(b);
    return same;
}
