/* SPDX-License-Identifier: Apache-2.0 */
/* Derives the help, the completion and the input of the manual page from the table of commands (see command.h). */
#include <stdio.h>
#include <string.h>

#include "cli/dispatch/command.h"

#define COLUMN_MAX 30 /* A longer synopsis does not widen the list of subcommands. */

/* Whether the help on the subcommand @word includes @k. An empty word stands for the whole family. */
static bool is_shown(const struct subcommand *k, const char *word)
{
    return !*word || command_is(k, word);
}

static bool any_obeys(const struct family *f, const char *word, const char *option)
{
    for (const struct subcommand *k = f->commands; k->words; k++) {
        if (is_shown(k, word) && command_obeys(k, option))
            return true;
    }
    return false;
}

/* The subcommand of @f that @word names, in the table's spelling, or else "". */
static const char *topic_of(const struct family *f, const char *word)
{
    word = family_word(f, word);
    for (const struct subcommand *k = f->commands; k->words; k++) {
        if (command_is(k, word))
            return word;
    }
    return "";
}

void help_overview(void)
{
    printf("usage: tercet COMMAND [OPTION...] [ARGUMENT...]\n");
    for (const struct chapter *chapter = chapters; chapter->heading; chapter++) {
        printf("\n%s:\n", chapter->heading);
        for (const struct family *const *f = chapter->families; *f; f++)
            printf("  %-11s %s\n", (*f)->name, (*f)->brief);
    }
    printf("\nRun 'tercet COMMAND --help' for options and examples. Every command accepts --json.\n"
           "The cluster is taken from the first of: --servers, --config, the mount that a given path is on,\n"
           "$" CONFIG_PATH_VARIABLE ", " CONFIG_PATH_DEFAULT ", this host's mounts, /etc/fstab.\n");
}

/* A family with named subcommands lists them with their arguments. Otherwise each row is a line of the synopsis. */
static void print_subcommands(const struct family *f, const char *word)
{
    bool listed = !*word && command_has_word(f->commands), path = false;
    const char *lead = "usage:";
    int width = 0;

    if (listed)
        printf("usage: tercet %s SUBCOMMAND [OPTION...]%s\n", f->name, family_needs(f) >= NEEDS_CLUSTER ? " [PATH]" : "");
    for (const struct subcommand *k = f->commands; k->words; k++) {
        int length = (int)(strlen(k->words) + (k->args ? strlen(k->args) : 0));
        char *usage = command_usage(f, k);

        if (!listed && is_shown(k, word)) {
            printf("%6s %s [OPTION...]\n", lead, usage);
            lead = "";
        }
        width = length < COLUMN_MAX ? MAX(width, length) : width;
        path = path || (is_shown(k, word) && command_takes_path(k));
        free(usage);
    }
    printf("\n%s\n", f->summary);
    for (const struct subcommand *k = f->commands; k->words; k++) {
        if (k->brief && is_shown(k, word))
            printf("  %s %-*s  %s\n", k->words, *word ? 0 : MAX(width - (int)strlen(k->words), 0), k->args ? k->args : "", k->brief);
    }
    if (f->notes)
        printf("%s\n", f->notes);
    if (!*word && f->synonyms)
        printf("Synonyms: %s\n", f->synonyms);
    if (path)
        printf("PATH is any path on a Tercet mount, and selects its cluster.\n");
}

static void print_options(const struct family *f, const char *word)
{
    struct cli_option options[CLI_OPTIONS_MAX];
    struct cli common = {.config = family_needs(f) >= NEEDS_HOST, .writes_config = family_needs(f) == NEEDS_HOST, .hides_config = true};
    char *all = family_obeying(f, "json");

    for (const struct subcommand *k = f->commands; k->words; k++)
        common.hides_config = common.hides_config && (!is_shown(k, word) || command_ignores(k, "config"));
    family_options(f, NULL, options);
    printf("\nOptions:\n");
    for (struct cli_option *o = options; o->name; o++) {
        char *users = family_obeying(f, o->name), *text = tc_asprintf("%s: %s", users, o->text);

        if (!*word && command_has_word(f->commands) && strcmp(users, all) != 0 && strcmp(o->name, "servers") != 0)
            o->text = text;
        if (any_obeys(f, word, o->name))
            cli_print_option(o);
        free(text);
        free(users);
    }
    cli_print_common_options(&common);
    free(all);
}

void help_family(const struct family *f, const char *word)
{
    const char *at = f->examples, *heading = "\nExamples:\n";
    char *command;

    word = topic_of(f, word);
    command = tc_asprintf("tercet %s%s%s", f->name, *word ? " " : "", word);
    print_subcommands(f, word);
    print_options(f, word);
    FOR_EACH_WORD(at, n, "\n") {
        if (memmem(at, n, command, strlen(command))) {
            printf("%s  %.*s\n", heading, (int)n, at);
            heading = "";
        }
    }
    free(command);
}

/* ---- the table as JSON ---- */

static json_t *command_json(const struct family *f, const struct subcommand *k, const struct cli_option *options)
{
    static const char *const needs[] = {"nothing", "host", "files", "mount", "config", "cluster", "map"};
    json_t *obeyed = json_array(), *doc;
    char *usage = command_usage(f, k);

    for (const struct cli_option *o = options; o->name; o++) {
        if (command_obeys(k, o->name))
            json_array_append_new(obeyed, json_string(o->name));
    }
    doc = json_pack("{s:s, s:s?, s:s, s:s?, s:o, s:s?, s:s?, s:s, s:b}", "words", k->words, "args", k->args, "usage", usage, "brief",
                    k->brief, "obeys", obeyed, "options", k->options, "tolerates", k->tolerates, "needs", needs[k->needs], "changes",
                    k->changes);
    free(usage);
    return doc;
}

static json_t *family_json(const struct family *f, const char *heading)
{
    json_t *described = json_array(), *commands = json_array();
    struct cli_option options[CLI_OPTIONS_MAX];

    family_options(f, NULL, options);
    for (const struct cli_option *o = options; o->name; o++)
        json_array_append_new(described, json_pack("{s:s, s:s?, s:s%, s:s?, s:s, s:s?, s:s?, s:s?}", "name", o->name, "alias", o->alias,
                                                   "letter", &o->letter, (size_t)(o->letter != 0), "value", o->value, "text", o->text,
                                                   "default", o->by_default, "requires", o->requires, "excludes", o->excludes));
    for (const struct subcommand *k = f->commands; k->words; k++)
        json_array_append_new(commands, command_json(f, k, options));
    return json_pack("{s:s, s:s, s:s, s:s?, s:s?, s:s?, s:s?, s:o, s:o}", "name", f->name, "chapter", heading, "brief", f->brief, "summary",
                     f->summary, "notes", f->notes, "examples", f->examples, "synonyms", f->synonyms, "options", described, "commands",
                     commands);
}

void help_table(void)
{
    json_t *table = json_array();

    for (const struct chapter *chapter = chapters; chapter->heading; chapter++) {
        for (const struct family *const *f = chapter->families; *f; f++)
            json_array_append_new(table, family_json(*f, chapter->heading));
    }
    json_print(table);
}

/* ---- completion ---- */

static void complete_options(const struct family *f, const char *word)
{
    struct cli_option options[CLI_OPTIONS_MAX];

    family_options(f, NULL, options);
    for (const struct cli_option *o = options; o->name; o++) {
        if (any_obeys(f, word, o->name))
            printf("--%s%s\t%s\n", o->name, o->value ? "=" : "", o->text);
    }
    printf("%s%s--help\n", family_needs(f) >= NEEDS_HOST ? "--config=\n--key=\n" : "",
           family_needs(f) > NEEDS_HOST ? "--check-config\n" : "");
}

/* Offers the words in lower case that the description of argument number @index contains. */
static void complete_argument(const struct subcommand *k, int index)
{
    const char *at = k->args, *paths = "PATH DIR FILE DEST PLACE";

    FOR_EACH_WORD(at, n, " ") {
        char *form = tc_asprintf("%.*s", (int)n, at);
        const char *choice = index == 0 || (index > 0 && strstr(form, "...")) ? form : NULL;

        FOR_EACH_WORD(choice, length, "|[].") {
            if (*choice >= 'a')
                printf("%.*s\n", (int)strspn(choice, "abcdefghijklmnopqrstuvwxyz="), choice);
        }
        index--;
        free(form);
    }
    FOR_EACH_WORD(paths, n, " ") {
        if (command_takes_path(k) || (k->args && memmem(k->args, strlen(k->args), paths, n))) {
            printf("FILE\n");
            break;
        }
    }
}

/* Returns false unless @option takes the next word as its value. */
static bool complete_value(const struct family *f, char *option)
{
    const char *value = word_listed("--config --key", option) ? "FILE" : NULL;

    if (family_next_word(f, 2, (char *[]){option, option + strlen(option)}, 0) < 2)
        return false;
    for (const struct cli_option *o = f->options; o && o->name; o++)
        value = strcmp(o->name, option + 2) == 0 ? o->value : value;
    complete_argument(&(struct subcommand){.args = value}, 0);
    return true;
}

void help_complete(char **words, int n)
{
    const struct family *f;
    int at = family_find(n, words, 0, &f), index = 0;
    const char *word;

    if (!f && n > 0 && complete_value(family_at(0), words[n - 1]))
        return;
    for (size_t i = 0; !f && family_at(i); i++)
        printf("%s\t%s\n", family_at(i)->name, family_at(i)->brief);
    if (!f)
        return;
    if (complete_value(f, words[n - 1]))
        return;
    at = family_next_word(f, n, words, at + 1);
    word = topic_of(f, at < n ? words[at] : "");
    for (at = *word ? family_next_word(f, n, words, at + 1) : at; at < n; at = family_next_word(f, n, words, at + 1))
        index++;
    complete_options(f, word);
    for (const struct subcommand *k = f->commands; k->words; k++) {
        if (!command_has_word(k) || command_is(k, word))
            complete_argument(k, index);
        else if (!*word && !strchr(k->words, ' '))
            printf("%s\t%s\n", k->words, k->brief);
    }
}
