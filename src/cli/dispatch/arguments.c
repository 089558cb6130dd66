/* SPDX-License-Identifier: Apache-2.0 */
/* Checks a subcommand's arguments against the description in its row (see command.h). */
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "cli/dispatch/command.h"

static int wrong_arguments(const struct context *c, const struct family *f, const char *problem, const char *word)
{
    char *usage = command_usage(f, c->command);

    (void)cli_usage_error(c->cli, "%s%s; usage: %s", problem, word ? cli_quote(word) : "", usage);
    free(usage);
    return CLI_USAGE;
}

/* A word that could also be one of the subcommand's own arguments selects the cluster only if it is written as a path. */
static bool last_selects_cluster(const struct context *c, int most)
{
    const struct subcommand *k = c->command;
    const char *last = c->cli->args[c->cli->n_args - 1];

    if (!command_takes_path(k) || (word_listed(k->args, "FILE") && c->cli->n_args <= most))
        return false;
    return (!command_has_word(k) && !k->args) || strcmp(last, ".") == 0 || strcmp(last, "..") == 0 ||
           (strchr(last, '/') && !strstr(last, "://"));
}

/* Reads *@arg, whose description is @form. */
static int read_one(struct context *c, const struct family *f, const char *form, char **arg)
{
    static const char *const daemons[] = {[DAEMON_ANY] = "DAEMON", [DAEMON_STORAGE] = "NODE", [DAEMON_META] = "SERVER"};
    const char *word = family_word(f, *arg);

    for (size_t kind = 0; kind < ARRAY_SIZE(daemons); kind++) {
        if (word_listed(form, daemons[kind]) && !strchr(form, '|'))
            return daemon_name_read(c->cli, *arg, (enum daemon_kind)kind, &c->daemon);
    }
    if (strpbrk(form, "ABCDEFGHIJKLMNOPQRSTUVWXYZ"))
        return 0;
    if (!word_listed(form, word))
        return wrong_arguments(c, f, "invalid argument ", *arg);
    *arg = cli_keep(tc_strdup(word));
    return 0;
}

int arguments_read(struct context *c, const struct family *f)
{
    const char *at = c->command->args;
    struct cli *cli = c->cli;
    int least = 0, most = 0, status = 0, i = 0;

    if (word_listed(at, "NODE") || word_listed(at, "SERVER") || word_listed(at, "DAEMON"))
        daemon_names_join(cli, &c->daemon);
    FOR_EACH_WORD(at, n, " ") {
        least += *at != '[' || !strchr("].", at[n - 1]); /* [HOST:]DEST is not optional. */
        most = memmem(at, n, "...", 3) ? INT_MAX : most + 1;
    }
    if (cli->n_args > 0 && last_selects_cluster(c, most))
        cli->cluster_path = cli->args[--cli->n_args];
    if (cli->n_args < least)
        return wrong_arguments(c, f, "missing argument", NULL);
    if (cli->n_args > most)
        return wrong_arguments(c, f, "unexpected argument ", cli->args[most]);
    at = c->command->args;
    FOR_EACH_WORD(at, n, " ") {
        char *form = tc_asprintf("%.*s", (int)n, at);

        if (status == 0 && i < cli->n_args)
            status = read_one(c, f, form, &cli->args[i++]);
        free(form);
    }
    return status;
}
