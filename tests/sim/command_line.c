/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/command_line.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

void command_line_refuse(const char *fmt, ...)
{
    va_list args;

    (void)fprintf(stderr, "%s: ", program_invocation_short_name);
    va_start(args, fmt);
    (void)vfprintf(stderr, fmt, args);
    va_end(args);
    (void)fprintf(stderr, "; see --help\n");
    exit(EXIT_REFUSED);
}

static bool is_option(const char *arg, const char *name)
{
    size_t len = strlen(name);

    return strncmp(arg, "--", 2) == 0 && strncmp(arg + 2, name, len) == 0 && (arg[2 + len] == '\0' || arg[2 + len] == '=');
}

static uint64_t parse_number(const struct sim_option *o, const char *text)
{
    uint64_t value;

    errno = 0;
    value = strtoull(text, NULL, 10);
    if (text[strspn(text, "0123456789")] || errno || value < o->min || value > o->max)
        command_line_refuse("--%s=%s: expected a decimal number from %" PRIu64 " to %" PRIu64, o->name, text, o->min, o->max);
    return value;
}

static uint32_t parse_names(const struct sim_option *o, const char *list)
{
    uint32_t bits = 0;

    do {
        const struct sim_name *n = o->names;
        size_t len = strcspn(list, ",");

        while (n->name && (strlen(n->name) != len || strncmp(n->name, list, len) != 0))
            n++;
        if (!n->name)
            command_line_refuse("--%s: unknown name \"%.*s\"", o->name, (int)len, list);
        bits |= n->bits;
        list += len;
    } while (*list++);
    return bits;
}

/* @value is NULL if the argument has no "=". */
static void set_option(struct sim_option *o, const char *value)
{
    if (o->flag && value)
        command_line_refuse("--%s takes no value", o->name);
    else if (o->flag)
        *o->flag = true;
    else if (!value || !value[strspn(value, ",")])
        command_line_refuse("--%s needs a value, as in --%s=VALUE", o->name, o->name);
    else if (o->u64)
        *o->u64 = parse_number(o, value);
    else if (o->number)
        *o->number = (unsigned)parse_number(o, value);
    else if (o->bits)
        *o->bits = (o->given ? *o->bits : 0) | parse_names(o, value);
    else if (!o->parse(value, o->parsed))
        exit(EXIT_REFUSED);
    o->given = true;
}

static void print_help(const struct sim_option *options, const char *help)
{
    printf("Usage: %s [OPTION...]\n%s\nOptions:\n", program_invocation_short_name, help);
    for (const struct sim_option *o = options; o->name; o++) {
        printf("  --%s%s", o->name, o->flag ? "" : o->bits || o->parse ? "=LIST" : "=N");
        for (const struct sim_name *n = o->names; n && n->name; n++)
            printf("%s%s", n == o->names ? " of " : ",", n->name);
        printf("\n");
    }
}

void command_line_parse(int argc, char **argv, struct sim_option *options, const char *help)
{
    for (int i = 1; i < argc; i++) {
        const char *equals = strchr(argv[i], '=');
        struct sim_option *o = options;

        if (strcmp(argv[i], "--help") == 0) {
            print_help(options, help);
            exit(0);
        }
        while (o->name && !is_option(argv[i], o->name))
            o++;
        if (!o->name)
            command_line_refuse("unknown argument \"%s\"", argv[i]);
        set_option(o, equals ? equals + 1 : NULL);
    }
}

bool command_line_has(const struct sim_option *options, const char *name)
{
    while (options->name && strcmp(options->name, name) != 0)
        options++;
    ASSERT(options->name);
    return options->given;
}

void command_line_print_replay(char **argv, uint64_t seed)
{
    static const char *const dropped[] = {"seed", "runs", "minutes", "keep-going", "coverage", "require-coverage", "verbose"};

    printf("replay: %s --seed=%" PRIu64, argv[0], seed);
    while (*++argv) {
        bool keep = true;

        for (size_t i = 0; i < ARRAY_SIZE(dropped); i++)
            keep = keep && !is_option(*argv, dropped[i]);
        if (keep)
            printf(" %s", *argv);
    }
    printf(" --verbose\n");
    (void)fflush(stdout);
}
