/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The command `tercet`: looks for the verb, and holds what the verbs share.
 */
#include "cli/tercet.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/auth/own_key.h"
#include "common/base/build.h"

static const struct {
    const char *name;
    int (*run)(int argc, char **argv);
    const char *text;
    const char *heading; /* starts a new group in --help */
} verbs[] = {
    {"init", cmd_init, "create a new cluster, with this host as its first server", "Setting up"},
    {"join", cmd_join, "add this host, or another of its disks, to a cluster", NULL},
    {"leave", cmd_leave, "move this host's data to the other servers and remove it from the cluster", NULL},
    {"rebuild", cmd_rebuild, "rebuild a cluster from its data disks after all system disks were lost", NULL},
    {"set-address", cmd_set_address, "move this server's daemons to another IP address", NULL},
    {"format", cmd_format, "create an empty filesystem on servers that were configured by hand", NULL},
    {"mount", cmd_mount, "mount a cluster and add it to /etc/fstab", NULL},
    {"umount", cmd_umount, "flush all pending writes and unmount", NULL},

    {"snapshot", cmd_snapshot, "create, list, compare, restore, delete and schedule snapshots", "Files and directories"},
    {"mirror", cmd_mirror, "keep an off-site copy of a directory up to date, and verify it", NULL},
    {"trash", cmd_trash, "list and restore deleted files, and set their retention", NULL},
    {"versions", cmd_versions, "list and restore previous versions of a file", NULL},
    {"clone", cmd_clone, "make a copy-on-write copy of a file or directory", NULL},
    {"usage", cmd_usage, "show the size and file count of a directory tree", NULL},
    {"quota", cmd_quota, "set, list and remove directory quotas", NULL},

    {"status", cmd_status, "show cluster health, with suggested actions", "Monitoring"},
    {"ok-to-stop", cmd_ok_to_stop, "check whether a server can be stopped without interrupting the filesystem", NULL},
    {"ready", cmd_ready, "check whether the cluster can rely on a daemon, for readiness probes", NULL},
    {"events", cmd_events, "show the history of failures, elections, rebuilds and commands", NULL},
    {"top", cmd_top, "show live activity of clients and storage nodes", NULL},
    {"stats", cmd_stats, "print throughput, operations and latency at regular intervals", NULL},
    {"metrics", cmd_metrics, "print metrics in the Prometheus text format", NULL},
    {"tradeoffs", cmd_tradeoffs, "estimate from measurements what other settings would cost or save", NULL},

    {"node", cmd_node, "list, add, drain, replace and remove storage nodes", "Cluster administration"},
    {"meta", cmd_meta, "manage the metadata servers; back up and restore the metadata", NULL},
    {"client", cmd_client, "list the clients, and evict one so that it can no longer write", NULL},
    {"recover", cmd_recover, "continue from the surviving servers after a majority is permanently lost", NULL},
    {"salvage", cmd_salvage, "list the files that may differ after a restore, and accept the restore", NULL},
    {"replicas", cmd_replicas, "show or change the replication factor", NULL},
    {"names", cmd_names, "choose between asynchronous and synchronous metadata", NULL},
    {"key", cmd_key, "create, list, renew and revoke authentication keys", NULL},
    {"gateway", cmd_gateway, "manage the users, tokens and S3 keys of the gateway and dashboard", NULL},

    {"scrub", cmd_scrub, "check stored data against its checksums and repair corruption", "Data integrity"},
    {"verify", cmd_verify, "read all replicas of a file and compare their contents", NULL},
    {"locate", cmd_locate, "show which storage nodes hold each chunk of a file", NULL},
    {"explain", cmd_explain, "show how the failure of each storage node would affect a file", NULL},
    {"clean", cmd_clean, "list and delete quarantined corrupt files", NULL},
};

static void print_help(void)
{
    printf("usage: tercet COMMAND [OPTION...] [ARGUMENT...]\n");
    for (size_t i = 0; i < ARRAY_SIZE(verbs); i++) {
        if (verbs[i].heading)
            printf("\n%s:\n", verbs[i].heading);
        printf("  %-11s %s\n", verbs[i].name, verbs[i].text);
    }
    printf("\nRun 'tercet COMMAND --help' for options and examples. Every command accepts --json.\n"
           "The cluster is taken from the first of: --servers, --config, the mount that a given path is on,\n"
           "$" CONFIG_PATH_VARIABLE ", " CONFIG_PATH_DEFAULT ", this host's mounts, /etc/fstab.\n");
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
                                             "--users",  "--role",    "--directory",  "--url",     "--buckets", "--secret-file",
                                             "--name",   "--copies",  "--address",    "--state",   "--options", "--key", "--from",
                                             "--until",  "--type",    "--severity",   "--node",    "--limit",
                                             "--since",  "--to",      "--id",         "--trash",   "--restore",
                                             "--bytes",  "--soft",    "--files",      "--soft-files", "--lost",  "--zone",
                                             "--every",  "--keep",    "--after",      "--ssh",     "--without", "--write",
                                             "--read",   "--fast"};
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
    if (status && own_key_refusal())
        (void)cli_fail(self, FAIL_KEY, "%s", own_key_refusal());
    return status;
}

static int run(int argc, char **argv)
{
    static char help[] = "--help";
    struct cli self = {.program = "tercet", .argv = argv};

    if (argc >= 2 && (strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "-h") == 0 || strcmp(argv[1], "help") == 0)) {
        if (argc == 2 || argv[2][0] == '-') {
            print_help();
            return CLI_OK;
        }
        argv[1] = argv[2]; /* tercet help VERB */
        argv[2] = help;
    }
    if (argc >= 2 && (strcmp(argv[1], "--version") == 0 || strcmp(argv[1], "version") == 0)) {
        printf("tercet %s\n", tc_build);
        return CLI_OK;
    }
    if (verb_first(argc, argv) >= argc)
        return cli_usage_error(&self, "missing command; see tercet --help, or create a cluster with tercet init");
    log_setup(LOG_LEVEL_ERR, STDERR_FILENO);
    if (strcmp(argv[1], "meta") == 0 && cmd_meta_keeps(argc - 1, argv + 1))
        return with_why(&self, cmd_meta_keep(argc - 1, argv + 1));
    for (size_t i = 0; i < ARRAY_SIZE(verbs); i++) {
        if (strcmp(argv[1], verbs[i].name) == 0)
            return with_why(&self, verbs[i].run(argc - 1, argv + 1));
    }
    if (meant(argv[1]))
        return cli_usage_error(&self, "unknown command '%s'; did you mean %s?", argv[1], meant(argv[1]));
    return cli_usage_error(&self, "unknown command '%s'; see tercet --help", argv[1]);
}

int main(int argc, char **argv)
{
    int status;

    json_output_begin(argc, argv);
    status = run(argc, argv);
    json_output_end(status);
    return status;
}
