/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs a command line by the table of commands (see command.h):
 *
 *   find the family ──► parse its options ──► select the subcommand ──► check options and arguments ──► connect ──► run
 *                              └── --help, --version and --check-config end here, so they can never change anything
 */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/tercet.h"
#include "common/auth/own_key.h"
#include "common/base/build.h"

#define WORDS_MAX 64

static int unknown_family(const struct cli *cli, const char *word)
{
    const char *names[WORDS_MAX], *meant;
    size_t n;

    for (n = 0; family_at(n); n++) {
        ASSERT(n < WORDS_MAX);
        names[n] = family_at(n)->name;
    }
    meant = cli_meant(word, names, n);
    if (meant)
        return cli_usage_error(cli, "unknown command '%s'; did you mean %s?", word, meant);
    return cli_usage_error(cli, "unknown command '%s'; see tercet --help", word);
}

/* A default subcommand that takes files also accepts the bare name of one that exists. */
static const struct subcommand *default_for_file(const struct family *f, const char *word)
{
    for (const struct subcommand *k = f->commands; f->by_default && k->words; k++) {
        if (command_is(k, f->by_default) && k->args && strcmp(k->args, "FILE...") == 0 && access(word, F_OK) == 0)
            return k;
    }
    return NULL;
}

/* A row that is selected by an option takes precedence over the plain row with the same word. */
static const struct subcommand *select_command(const struct family *f, const struct cli *cli)
{
    const char *word = cli->n_args ? family_word(f, cli->args[0]) : "";
    const struct subcommand *plain = NULL;

    if (f->by_default && (!*word || word[0] == '.' || strchr(word, '/')))
        word = f->by_default;
    for (const struct subcommand *k = f->commands; k->words; k++) {
        const char *selector = strstr(k->words, "--");

        if (command_has_word(k) && !command_is(k, word))
            continue;
        if (selector && cli_given(cli, selector + 2))
            return k;
        plain = selector ? plain : k;
    }
    return plain ? plain : default_for_file(f, word);
}

/* A program may read both output streams as its document. */
static bool streams_are_merged(void)
{
    struct stat out, err;

    return !isatty(STDERR_FILENO) && fstat(STDOUT_FILENO, &out) == 0 && fstat(STDERR_FILENO, &err) == 0 && out.st_dev == err.st_dev &&
           out.st_ino == err.st_ino;
}

void command_note_unused(const struct context *c, const char *what, const char *where)
{
    if (!c->json || !streams_are_merged())
        cli_note(c->cli, "%s has no effect %s", what, where);
}

static void note_option(const struct context *c, const struct family *f, const char *option)
{
    command_note_unused(c, cli_keep(tc_asprintf("--%s", option)),
                        cli_keep(tc_asprintf("on %s", *c->command->words ? c->command->words : f->name)));
}

/* Refuses every option that the subcommand would ignore. */
static int check_options(const struct context *c, const struct family *f)
{
    const struct subcommand *k = c->command;
    const struct cli *cli = c->cli;

    for (const struct cli_option *o = cli->options; o->name; o++) {
        char *users;

        if (!cli_given(cli, o->name))
            continue;
        if (command_obeys(k, o->name)) {
            if (o->excludes && cli_given(cli, o->excludes))
                return cli_usage_error(cli, "--%s and --%s cannot be combined", o->name, o->excludes);
            if (o->requires && !cli_given(cli, o->requires))
                return cli_usage_error(cli, "--%s requires --%s", o->name, o->requires);
        } else if (word_listed(k->tolerates, o->name)) {
            note_option(c, f, o->name);
        } else {
            users = family_obeying(f, o->name);
            (void)cli_usage_error(cli, "--%s applies only to %s", o->name, users);
            free(users);
            return CLI_USAGE;
        }
    }
    if (cli->config_given && command_ignores(k, "config"))
        note_option(c, f, "config");
    if (cli->key && command_ignores(k, "key"))
        note_option(c, f, "key");
    return 0;
}

/* Some subcommands contact the servers only if the mount cannot do the whole job. Any contact begins with loading a key. */
static void note_unused_cluster(const struct context *c)
{
    static const char where[] = "here, because the servers did not have to be contacted";

    if (c->command->needs != NEEDS_MOUNT || !command_obeys(c->command, "servers") || own_key_version() > 0)
        return;
    if (c->cli->config_given)
        command_note_unused(c, "--config", where);
    if (c->cli->key)
        command_note_unused(c, "--key", where);
    if (c->servers)
        command_note_unused(c, "--servers", where);
}

static int run_command(struct context *c, const struct family *f)
{
    struct cli *cli = c->cli;
    int status;

    c->command = select_command(f, cli);
    if (!c->command) {
        char *all = family_obeying(f, "json");

        (void)cli_usage_error(cli, "expected a subcommand: %s", all);
        free(all);
        return CLI_USAGE;
    }
#ifdef TC_CLIENT_ONLY
    if (c->command->on_server)
        return cli_fail(cli, FAIL_REFUSED, "this build of tercet is only a client; run this command on a server. To make this machine a "
                        "server, uninstall the client (lib/tercet/uninstall), and install the package");
#endif
    if (cli->n_args && command_is(c->command, family_word(f, cli->args[0]))) {
        cli->args++;
        cli->n_args--;
    }
    status = check_options(c, f);
    if (status == 0)
        status = arguments_read(c, f);
    if (status == 0 && c->command->check)
        status = c->command->check(c);
    if (status == 0)
        status = context_connect(c, c->command->needs);
    if (status == 0)
        status = c->command->run(c);
    if (status == 0)
        note_unused_cluster(c);
    context_close(c);
    return status;
}

/* argv[0] is the family's name. */
static int run_family(const struct family *f, int argc, char **argv)
{
    struct cli_option options[CLI_OPTIONS_MAX];
    char program[32];
    struct cli cli = {.program = program, .options = options, .config = family_needs(f) >= NEEDS_HOST,
                      .writes_config = family_needs(f) == NEEDS_HOST, .own_help = true};
    struct context c = {.cli = &cli};
    int status, word = family_next_word(f, argc, argv, 1);
    const char *topic = word < argc ? argv[word] : ""; /* Parsing reorders argv. */

    (void)snprintf(program, sizeof program, "tercet %s", f->name);
    family_options(f, &c, options);
    if (cli_parse(&cli, argc, argv, &status))
        return cli.check_config ? tool_check_config(&cli) : run_command(&c, f);
    if (cli.help)
        help_family(f, topic);
    return status;
}

int command_dispatch(int argc, char **argv)
{
    struct cli self = {.program = "tercet", .argv = argv};
    const char *first = argc > 1 ? argv[1] : "";
    const struct family *f;
    char *name;
    int at;

    if (strcmp(first, "--complete") == 0) {
        json_output_disable(); /* Any --json belongs to the command line that is being completed. */
        help_complete(argv + 2, argc - 2);
        return CLI_OK;
    }
    if (strcmp(first, "--version") == 0 || strcmp(first, "version") == 0) {
        printf("tercet %s\n", tc_build);
        return CLI_OK;
    }
    if (word_listed("--help -h help", first)) {
        const char *topic = argc > 2 ? argv[2] : "-";

        f = family_named(topic);
        if (f)
            help_family(f, argc > 3 ? argv[3] : "");
        else if (strcmp(topic, "--table") == 0)
            help_table();
        else if (*topic == '-')
            help_overview();
        else
            return unknown_family(&self, topic);
        return CLI_OK;
    }
    at = family_find(argc, argv, 1, &f);
    if (at >= argc)
        return cli_usage_error(&self, "missing command; see tercet --help, or create a cluster with tercet init");
    if (!f)
        return unknown_family(&self, argv[at]);
    name = argv[at];
    memmove(&argv[2], &argv[1], (size_t)(at - 1) * sizeof *argv);
    argv[1] = name;
    return run_family(f, argc - 1, argv + 1);
}
