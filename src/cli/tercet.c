/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The command `tercet`: looks for the verb, and holds what the verbs share.
 */
#include "tercet.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/build.h"
#include "common/own_key.h"

static const struct {
    const char *name;
    int (*run)(int argc, char **argv);
    const char *text;
} verbs[] = {
    {"init", cmd_init, "make a new cluster, with this machine as the first"},
    {"join", cmd_join, "make this machine, or a further disk of it, a part of a cluster"},
    {"leave", cmd_leave, "take this machine out of its cluster; its data moves to the others"},
    {"mount", cmd_mount, "mount a cluster on a directory, now and at each start of this machine"},
    {"format", cmd_format, "make a new, empty filesystem out of servers that were never formatted"},
    {"status", cmd_status, "health of the cluster: what is wrong and what to do about it"},
    {"locate", cmd_locate, "where the copies of a file are, and whether they are alike"},
    {"node", cmd_node, "storage nodes: list, add, drain, remove, maintenance"},
    {"scrub", cmd_scrub, "read data from the disks and check it; what is damaged is repaired"},
    {"clean", cmd_clean, "damaged files that were put aside: shown, removed"},
    {"verify", cmd_verify, "read all copies of a file and compare them"},
    {"explain", cmd_explain, "where a file lies, and what would happen to it if a node died"},
    {"usage", cmd_usage, "how much is below a directory, at once"},
    {"quota", cmd_quota, "limits for directories: set, list, remove"},
    {"meta", cmd_meta, "the metadata group: list, add, promote, remove, transfer; dump, load, checkpoint, recover"},
    {"key", cmd_key, "who may use the cluster: keys made, listed, revoked, renewed"},
    {"names", cmd_names, "when a name that was made, changed or removed is durable"},
    {"gateway", cmd_gateway, "who may log in at tercet-gateway: users, tokens, links"},
    {"snapshot", cmd_snapshot, "a directory with all below it as it was: now, or from time to time"},
    {"top", cmd_top, "what mounts and storage nodes do now, a screen a second"},
    {"stats", cmd_stats, "what mounts do now, a line a second, also for programs"},
    {"tradeoffs", cmd_tradeoffs, "what other settings would cost or save here, as measured"},
    {"metrics", cmd_metrics, "what the cluster has counted, as Prometheus reads it"},
    {"trash", cmd_trash, "removed files: list, restore, empty, keep"},
    {"versions", cmd_versions, "older states of a file, and the way back"},
    {"clone", cmd_clone, "a copy of a directory or file that shares its data"},
    {"umount", cmd_umount, "unmount a directory once everything written is safe"},
};

static void print_help(void)
{
    printf("usage: tercet VERB [OPTION...]\n\n");
    for (size_t i = 0; i < ARRAY_SIZE(verbs); i++)
        printf("  %-10s %s\n", verbs[i].name, verbs[i].text);
    printf("\ntercet VERB --help tells more. Most verbs take --json and --config=FILE.\n");
}

/* The verb that was meant by @word; NULL: none is like it. */
static const char *meant(const char *word)
{
    const char *names[ARRAY_SIZE(verbs)];

    for (size_t i = 0; i < ARRAY_SIZE(verbs); i++)
        names[i] = verbs[i].name;
    return cli_meant(word, names, ARRAY_SIZE(verbs));
}

/* Options may stand before the verb: put the verb first. Returns its place, or argc. */
static int verb_first(int argc, char **argv)
{
    static const char *const with_value[] = {"--config", "--servers", "--timeout-ms", "--timeout", "--rate",
                                             "--interval", "--count", "--mount", "--wait",
                                             "--users",  "--role",    "--directory",  "--url",
                                             "--name",   "--copies",  "--address",    "--state",   "--options", "--key", "--from",
                                             "--since",  "--to",      "--id",         "--trash",   "--restore",
                                             "--bytes",  "--soft",    "--files",      "--soft-files"};
    int i = 1;
    char *verb;

    while (i < argc && argv[i][0] == '-') {
        bool skip = false;

        for (size_t k = 0; k < ARRAY_SIZE(with_value); k++)
            skip = skip || strcmp(argv[i], with_value[k]) == 0;
        i += skip ? 2 : 1;
    }
    if (i >= argc)
        return argc;
    verb = argv[i];
    memmove(&argv[2], &argv[1], (size_t)(i - 1) * sizeof(char *));
    argv[1] = verb;
    return 1;
}

/* A verb that failed for want of a key, or of another one, ends with that. */
static int with_why(const struct cli *self, int status)
{
    if (status && own_key_why())
        (void)cli_failed(self, "%s", own_key_why());
    return status;
}

int main(int argc, char **argv)
{
    static char help[] = "--help";
    struct cli self = {.program = "tercet"};

    if (argc >= 2 && (strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "-h") == 0 || strcmp(argv[1], "help") == 0)) {
        if (argc == 2 || argv[2][0] == '-') {
            print_help();
            return CLI_OK;
        }
        argv[1] = argv[2]; /* tercet help VERB */
        argv[2] = help;
    }
    if (argc >= 2 && strcmp(argv[1], "--version") == 0) {
        printf("tercet %s\n", tc_build);
        return CLI_OK;
    }
    if (verb_first(argc, argv) >= argc)
        return cli_usage_error(&self, "which verb? See tercet --help. A new cluster begins with tercet init");
    log_setup(LOG_LEVEL_ERR, STDERR_FILENO);
    if (strcmp(argv[1], "meta") == 0 && cmd_meta_keeps(argc - 1, argv + 1))
        return with_why(&self, cmd_meta_keep(argc - 1, argv + 1));
    for (size_t i = 0; i < ARRAY_SIZE(verbs); i++) {
        if (strcmp(argv[1], verbs[i].name) == 0)
            return with_why(&self, verbs[i].run(argc - 1, argv + 1));
    }
    if (meant(argv[1]))
        return cli_usage_error(&self, "unknown verb '%s'; did you mean %s? See tercet --help", argv[1], meant(argv[1]));
    return cli_usage_error(&self, "unknown verb '%s'; see tercet --help", argv[1]);
}
