/* SPDX-License-Identifier: Apache-2.0 */
/* Answers questions about the table of commands (see command.h). */
#include <stdio.h>
#include <string.h>

#include "cli/dispatch/command.h"

size_t word_next(const char **at, size_t previous, const char *separators)
{
    if (!*at)
        return 0;
    *at += previous;
    *at += strspn(*at, separators);
    return strcspn(*at, separators);
}

bool word_listed(const char *list, const char *word)
{
    FOR_EACH_WORD(list, n, " |[].") {
        if (n == strlen(word) && strncmp(list, word, n) == 0)
            return true;
    }
    return false;
}

const struct family *family_at(size_t i)
{
    for (const struct chapter *chapter = chapters; chapter->heading; chapter++) {
        for (const struct family *const *f = chapter->families; *f; f++) {
            if (i-- == 0)
                return *f;
        }
    }
    return NULL;
}

const struct family *family_named(const char *name)
{
    const struct family *f;

    for (size_t i = 0; (f = family_at(i)); i++) {
        if (strcmp(f->name, name) == 0)
            break;
    }
    return f;
}

void family_options(const struct family *f, struct context *c, struct cli_option ret[CLI_OPTIONS_MAX])
{
    size_t n = 0;

    for (const struct cli_option *o = f->options; o && o->name; o++) {
        ASSERT(n + 3 < CLI_OPTIONS_MAX);
        ret[n++] = *o;
    }
    ret[n++] = (struct cli_option){.name = "json", .text = "print the result as JSON", .flag = c ? &c->json : NULL};
    for (const struct subcommand *k = f->commands; k->words; k++) {
        if (command_obeys(k, "servers")) {
            ret[n++] = (struct cli_option){.name = "servers", .value = "LIST", .string = c ? &c->servers : NULL,
                                           .text = "the metadata servers to contact, as HOST[:PORT],..."};
            break;
        }
    }
    ret[n] = (struct cli_option){0};
}

int family_next_word(const struct family *f, int argc, char **argv, int from)
{
    struct cli_option options[CLI_OPTIONS_MAX];

    family_options(f, NULL, options);
    while (from < argc && argv[from][0] == '-' && argv[from][1])
        from += cli_value_follows(options, argv[from]) ? 2 : 1;
    return MIN(from, argc);
}

int family_find(int argc, char **argv, int from, const struct family **ret)
{
    int found = 0, unknown = from;

    *ret = NULL;
    for (size_t i = 0; family_at(i); i++) {
        int at = family_next_word(family_at(i), argc, argv, from);

        /* An earlier match was the value of one of this family's options. */
        if (at < argc && strcmp(argv[at], family_at(i)->name) == 0 && at >= found) {
            *ret = family_at(i);
            found = at;
        }
        unknown = MAX(unknown, at);
    }
    return *ret ? found : unknown;
}

char *family_obeying(const struct family *f, const char *option)
{
    char *list = tc_strdup("");

    for (const struct subcommand *k = f->commands; k->words; k++) {
        char *longer;

        if (!command_obeys(k, option))
            continue;
        longer = tc_asprintf("%s%s%s", list, *list ? ", " : "", *k->words ? k->words : f->name);
        free(list);
        list = longer;
    }
    return list;
}

const char *family_word(const struct family *f, const char *word)
{
    const char *at = f->synonyms;
    size_t length = strlen(word);

    FOR_EACH_WORD(at, n, " ") {
        if (n > length && strncmp(at, word, length) == 0 && at[length] == '=')
            return cli_keep(tc_asprintf("%.*s", (int)(n - length - 1), at + length + 1));
    }
    return word;
}

enum needs family_needs(const struct family *f)
{
    enum needs most = NEEDS_NOTHING;

    for (const struct subcommand *k = f->commands; k->words; k++)
        most = MAX(most, k->needs);
    return most;
}

bool command_has_word(const struct subcommand *k)
{
    return k->words[0] && k->words[0] != '-';
}

bool command_is(const struct subcommand *k, const char *word)
{
    size_t n = strcspn(k->words, " ");

    return command_has_word(k) && n == strlen(word) && strncmp(k->words, word, n) == 0;
}

bool command_obeys(const struct subcommand *k, const char *option)
{
    const char *selector = strstr(k->words, "--");

    if (strcmp(option, "json") == 0 || (selector && strcmp(selector + 2, option) == 0))
        return true;
    if (strcmp(option, "servers") == 0)
        return k->needs >= NEEDS_CLUSTER || word_listed(k->options, option);
    return word_listed(k->options, "*") || word_listed(k->options, option);
}

bool command_ignores(const struct subcommand *k, const char *option)
{
    return word_listed(k->tolerates, option) || (k->needs == NEEDS_MOUNT && !command_obeys(k, "servers"));
}

bool command_takes_path(const struct subcommand *k)
{
    return k->needs >= NEEDS_CLUSTER;
}

char *command_usage(const struct family *f, const struct subcommand *k)
{
    return tc_asprintf("tercet %s%s%s%s%s%s", f->name, *k->words ? " " : "", k->words, k->args ? " " : "", k->args ? k->args : "",
                       command_takes_path(k) ? " [PATH]" : "");
}
