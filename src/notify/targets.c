/* SPDX-License-Identifier: Apache-2.0 */
/* Implements targets.h. It does not use libinih, whose limit on lines and comments after a value do not suit URLs. */
#include "notify/targets.h"

#include <errno.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "common/base/input.h"
#include "common/base/text.h"
#include "common/base/units.h"
#include "common/config/config_text.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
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
};

static char *trim(char *s)
{
    size_t n = strlen(s);

    while (n > 0 && strchr(" \t\r", s[n - 1]))
        s[--n] = '\0';
    return s + strspn(s, " \t");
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
        t->text = strcmp(value, "text") == 0;
        return t->text || strcmp(value, "json") == 0 ? NULL : "format must be json or text";
    case KEY_HEADER:
        if (t->n_headers == TARGET_HEADERS_MAX)
            return "a target can have at most 8 headers";
        t->headers[t->n_headers++] = value;
        return *value != ':' && value[strspn(value, NAME_CHARACTERS)] == ':' ? NULL : "header must have the form NAME: VALUE";
    case KEY_CA_FILE:
        t->ca_file = value;
        return *value == '/' ? NULL : "ca_file must be an absolute path";
    case KEY_SEVERITY:
        t->severity = (enum severity)status_word_value(severity_words, value);
        return t->severity != SEVERITY_UNKNOWN ? NULL : "severity must be info, warning or error";
    case KEY_DELAY:
        delay = parse_duration(value, NS_PER_S);
        t->delay_ms = delay.value * 1000;
        return delay.error || delay.value < DELAY_MIN_MS / 1000 || delay.value > DELAY_MAX_MS / 1000 ? "delay must be from 1s to 1d" : NULL;
    }
    return NULL;
}

static const char *read_setting(struct parser *p, char *line)
{
    char *value = strchr(line, '=');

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
        if (text_printable(value, strlen(value)) != strlen(value))
            return "the value contains a control character or is not UTF-8";
        return set_value(p->target, (enum key)key, value);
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
    size_t n = strspn(name, NAME_CHARACTERS);
    struct targets *all = p->targets;
    const char *error = end_section(p);

    if (error)
        return error;
    if (n == 0 || n > NOTIFY_NAME_MAX || strcmp(name + n, "]") != 0)
        return "a target's name has up to 32 letters, digits, dots, hyphens and underscores";
    name[n] = '\0';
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
    for (char *rest = out->strings; rest && !error;) {
        char *line = trim(strsep(&rest, "\n"));

        p.line++;
        if (*line && *line != '#' && *line != ';')
            error = *line == '[' ? begin_section(&p, line + 1) : read_setting(&p, line);
    }
    error = error ? error : end_section(&p);
    if (error)
        out->error = tc_asprintf(NOTIFY_FILE ", line %u: %s", p.line, error);
    else if (out->n == 0)
        out->error = tc_strdup(NOTIFY_FILE " has no targets");
    out->n = out->error ? 0 : out->n;
}

void targets_load(const char *path, struct targets *out)
{
    struct stat st;
    char *text = stat(path, &st) == 0 ? config_text_read(path) : NULL;

    if (!text)
        *out = (struct targets){.error = tc_asprintf("cannot read " NOTIFY_FILE ": %s", strerror(errno))};
    else if (st.st_mode & (S_IWGRP | S_IWOTH)) /* Whoever can write it can run commands as the server. */
        *out = (struct targets){.error = tc_strdup(NOTIFY_FILE " is writable by other users; change its mode to 0600")};
    else
        targets_parse(text, out);
    free(text);
}

void targets_fini(struct targets *t)
{
    free(t->error);
    free(t->strings);
    *t = (struct targets){0};
}
