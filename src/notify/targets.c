/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements targets.h. It does not use libinih, whose limit on lines does not suit URLs.
 *
 * Release 0.4.0 took values literally. What it accepted keeps its meaning: a header without quotes extends to the end of the line, and so
 * does a path if a file of that name exists.
 */
#include "notify/targets.h"

#include <errno.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/input.h"
#include "common/base/log.h"
#include "common/base/text.h"
#include "common/base/units.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
#define FILE_MAX (1 << 20)
#define DELAY_DEFAULT_MS 30000u
#define DELAY_MIN_MS 1000u
#define DELAY_MAX_MS 86400000u

enum key { KEY_URL, KEY_COMMAND, KEY_FORMAT, KEY_HEADER, KEY_CA_FILE, KEY_SEVERITY, KEY_DELAY };
static const char *const keys[] = {"url", "command", "format", "header", "ca_file", "severity", "delay"};

struct parser {
    struct targets *targets;
    struct target *target; /* whose section is being read */
    unsigned given;        /* a bit for each of its keys */
    unsigned line, section_line;
    const char *cause; /* why the refused value may not be what its writer meant, or NULL */
};

/* Terminates @s, which lies in the string @in, and returns it. */
static char *cut_out(char *in, struct input_span s)
{
    in += s.p - in;
    in[s.n] = '\0';
    return in;
}

static char *trim(char *s)
{
    return cut_out(s, input_trim(input_span_of(s)));
}

/* HTTP knows no no-break space. */
static void normalize_blanks(char *s)
{
    char *out = s;

    for (const char *end = s + strlen(s); s < end; out++) {
        size_t blank = input_blank(s, (size_t)(end - s));

        *out = blank ? ' ' : *s;
        s += MAX(blank, (size_t)1);
    }
    *out = '\0';
}

/* @written is all that follows the equals sign. */
static char *read_value(const struct parser *p, enum key key, char *written)
{
    struct input_span inside;
    bool quoted = input_quoted(input_span_of(written), INPUT_COMMENT_MARKS, &inside), is_path = key == KEY_COMMAND || key == KEY_CA_FILE;
    bool literal = !quoted && (key == KEY_HEADER || (is_path && *written == '/' && access(written, F_OK) == 0));
    char *value = literal ? written : cut_out(written, input_value(input_span_of(written), INPUT_COMMENT_MARKS));
    const char *warning;

    if (key == KEY_HEADER)
        normalize_blanks(value);
    warning = key == KEY_HEADER && strchr(value, ':') ? strchr(value, ':') + 1 : value;
    warning = quoted && !input_has_variable(value) ? NULL : input_literal_warning(warning + input_indent(warning));
    if (warning)
        LOG_WARN("notify", "a value in " NOTIFY_FILE " may not be what was meant", "line=%u why=\"%s\"", p->line, warning);
    return value;
}

static enum severity severity_named(const char *word)
{
    for (unsigned value = 1; severity_words[value]; value++) {
        if (strcasecmp(severity_words[value], word) == 0)
            return (enum severity)value;
    }
    return SEVERITY_UNKNOWN;
}

/* This and the following functions return what is wrong, or NULL. */
static const char *set_value(struct target *t, enum key key, const char *value)
{
    struct parsed delay;

    switch (key) {
    case KEY_URL:
        t->url = value;
        if (strncasecmp(value, "http://", 7) != 0 && strncasecmp(value, "https://", 8) != 0)
            return "url must begin with http:// or https://";
        return strchr(value, ' ') ? "url must not contain spaces" : NULL;
    case KEY_COMMAND:
        t->command = value;
        return *value == '/' ? NULL : "command must be the absolute path of a program";
    case KEY_FORMAT:
        t->text = strcasecmp(value, "text") == 0;
        return t->text || strcasecmp(value, "json") == 0 ? NULL : "format must be json or text";
    case KEY_HEADER:
        if (t->n_headers == TARGET_HEADERS_MAX)
            return "a target can have at most 8 headers";
        t->headers[t->n_headers++] = value;
        if (strchr(value, ':') && value[strspn(value, NAME_CHARACTERS)] != ':')
            return "a header's name can contain only ASCII letters, digits, dots, hyphens and underscores";
        return *value != ':' && value[strspn(value, NAME_CHARACTERS)] == ':' ? NULL : "header must have the form NAME: VALUE";
    case KEY_CA_FILE:
        t->ca_file = value;
        return *value == '/' ? NULL : "ca_file must be an absolute path";
    case KEY_SEVERITY:
        t->severity = severity_named(value);
        return t->severity != SEVERITY_UNKNOWN ? NULL : "severity must be info, warning or error";
    case KEY_DELAY:
        delay = parse_duration(value, NS_PER_S);
        t->delay_ms = delay.value * 1000;
        if (delay.error)
            return "delay must be a duration, such as 90s or 5min";
        return delay.value < DELAY_MIN_MS / 1000 || delay.value > DELAY_MAX_MS / 1000 ? "delay must be from 1s to 1d" : NULL;
    }
    return NULL;
}

static const char *read_setting(struct parser *p, char *line)
{
    char *value = strpbrk(line, "=:");
    const char *error;

    if (!value || !p->target)
        return "expected [NAME] for a target, followed by lines of the form KEY = VALUE";
    *value++ = '\0';
    value = trim(value);
    line = trim(line);
    for (unsigned key = 0; key < ARRAY_SIZE(keys); key++) {
        if (strcasecmp(line, keys[key]) != 0)
            continue;
        if (key != KEY_HEADER && (p->given & 1u << key))
            return "this key is already set for the target";
        p->given |= 1u << key;
        value = read_value(p, (enum key)key, value);
        if (!*value || *value == '#' || *value == ';')
            return "the value is missing";
        if (text_printable(value, strlen(value)) != strlen(value))
            return "the value contains a control character or is not UTF-8";
        error = set_value(p->target, (enum key)key, value);
        p->cause = error ? input_literal_warning(value) : NULL;
        return error;
    }
    return "unknown key; valid keys are url, command, format, header, ca_file, severity and delay";
}

static const char *end_section(struct parser *p)
{
    struct target *t = p->target;
    const char *error = NULL;

    if (!t)
        return NULL;
    if (!t->url == !t->command)
        error = "a target needs either a url or a command";
    else if (t->command && (t->n_headers || t->ca_file))
        error = "header and ca_file apply only to a url";
    if (error)
        p->line = p->section_line;
    if (!(p->given & 1u << KEY_FORMAT))
        t->text = t->command != NULL;
    return error;
}

static const char *begin_section(struct parser *p, char *name)
{
    char *close = strchr(name, ']');
    struct targets *all = p->targets;
    const char *error = end_section(p);

    if (error)
        return error;
    if (!close)
        return "the closing bracket is missing";
    if (!input_is_ignored(input_span_of(close + 1)))
        return "unexpected text after the target's name; put each key on its own line";
    *close = '\0';
    name = trim(name);
    if (!*name || strlen(name) > NOTIFY_NAME_MAX || name[strspn(name, NAME_CHARACTERS)])
        return "a target's name has up to 32 letters, digits, dots, hyphens and underscores";
    for (unsigned i = 0; i < all->n; i++) {
        if (strcmp(all->items[i].name, name) == 0)
            return "there already is a target with this name";
    }
    if (all->n == NOTIFY_TARGETS_MAX)
        return "there can be at most 8 targets";
    p->target = &all->items[all->n++];
    *p->target = (struct target){.name = name, .severity = SEVERITY_WARNING, .delay_ms = DELAY_DEFAULT_MS};
    p->given = 0;
    p->section_line = p->line;
    return NULL;
}

void targets_parse(const char *text, struct targets *out)
{
    struct parser p = {.targets = out};
    const char *error = NULL;

    *out = (struct targets){.strings = tc_strdup(text + input_bom(text, strlen(text)))};
    for (size_t len = strlen(out->strings), at = 0, next; at < len && !error; at += next) {
        char *line = out->strings + at;

        line[input_line(line, len - at, &next)] = '\0';
        line = trim(line);
        p.line++;
        if (!input_is_ignored(input_span_of(line)))
            error = *line == '[' ? begin_section(&p, line + 1) : read_setting(&p, line);
    }
    error = error ? error : end_section(&p);
    if (error)
        out->error = tc_asprintf(NOTIFY_FILE ", line %u: %s%s%s", p.line, error, p.cause ? "; " : "", p.cause ? p.cause : "");
    else if (out->n == 0)
        out->error = tc_strdup(NOTIFY_FILE " has no targets");
    out->n = out->error ? 0 : out->n;
}

void targets_load(const char *path, struct targets *out)
{
    char *text = tc_malloc(FILE_MAX + 1);
    FILE *f = fopen(path, "re");
    const char *why = NULL;
    struct stat st;

    if (!f || fstat(fileno(f), &st) < 0 || input_read(f, text, FILE_MAX + 1, &why) < 0)
        *out = (struct targets){.error = tc_asprintf("cannot read " NOTIFY_FILE ": %s", why ? why : strerror(errno))};
    else if (st.st_mode & (S_IWGRP | S_IWOTH)) /* Whoever can write it can run commands as the server. */
        *out = (struct targets){.error = tc_strdup(NOTIFY_FILE " is writable by other users; change its mode to 0600")};
    else
        targets_parse(text, out);
    if (f)
        (void)fclose(f);
    free(text);
}

void targets_fini(struct targets *t)
{
    free(t->error);
    free(t->strings);
    *t = (struct targets){0};
}
