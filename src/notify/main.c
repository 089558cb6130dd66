/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet-notify: the helper process that sends a metadata server's notifications. The server starts it (supervisor.h). It exits when the
 * server does, and also when one of its two configuration files changes, upon which the server starts it again.
 */
#include <curl/curl.h>
#include <poll.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include "notify/notifier.h"

#define CHECK_MS UINT64_C(500) /* between checks for changed files */

/* Returns false as soon as the server's end of the standard input is closed. */
static bool pause_ms(uint64_t ms)
{
    return poll(&(struct pollfd){.fd = STDIN_FILENO, .events = POLLIN}, 1, (int)ms) <= 0;
}

static bool server_runs(void)
{
    return pause_ms(0);
}

/* Changes whenever the file is written, replaced, deleted or given another mode. */
static uint64_t version_of(const char *path)
{
    struct stat st;

    return stat(path, &st) == 0 ? (uint64_t)st.st_ctim.tv_sec * NS_PER_S + (uint64_t)st.st_ctim.tv_nsec + st.st_ino : 0;
}

/* A configuration that has become invalid is ignored, as it is by the running server. */
static bool config_changed(const char *path, uint64_t *version)
{
    uint64_t before = *version;
    struct config *config = NULL;
    char why[1024];
    bool changed;

    *version = version_of(path);
    changed = *version != before && config_load(path, &config, why, sizeof why) == 0;
    config_free(config);
    return changed;
}

static int serve(struct cli *cli, uint32_t id, const char *targets_path)
{
    uint64_t targets_version = version_of(targets_path), config_version = version_of(cli->config_path);
    struct tool_members members;
    struct targets targets;
    struct notifier_config config = {.members = &members, .targets = &targets, .id = id, .server_runs = server_runs};
    struct notifier *n;
    int status = CLI_OK;

    if (!tool_members_open(cli, NULL, &members, &status))
        return status;
    if (!config_meta(members.config, id))
        return cli_usage_error(cli, "%s has no section [meta.%u]", cli->config_path, id);
    config.dir = config_meta(members.config, id)->data;
    log_setup((enum log_level)members.config->log.level, STDERR_FILENO);
    (void)signal(SIGPIPE, SIG_IGN);
    config.f = tool_loop_open();
    if (!config.f || curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK)
        return cli_failed(cli, "cannot initialize the network libraries");
    targets_load(targets_path, &targets);
    if (targets.error)
        LOG_ERR("notify", "cannot send notifications", "error=\"%s\"", targets.error);
    n = notifier_new(&config);
    for (uint64_t left_ms = 0; version_of(targets_path) == targets_version && !config_changed(cli->config_path, &config_version);
         left_ms -= MIN(left_ms, CHECK_MS)) {
        if (left_ms == 0)
            left_ms = notifier_round(n);
        if (!pause_ms(MIN(left_ms, CHECK_MS)))
            break;
    }
    notifier_free(n);
    targets_fini(&targets);
    curl_global_cleanup();
    tool_loop_close(config.f);
    tool_members_fini(&members);
    return CLI_OK;
}

int main(int argc, char **argv)
{
    const char *targets = NULL;
    uint64_t id = 0;
    const struct cli_option options[] = {
        {.name = "id", .value = "N", .text = "ID of the metadata server that runs it", .number = &id, .min = 1, .max = UINT32_MAX},
        {.name = "targets", .value = "FILE", .text = "the file of webhooks and commands", .string = &targets},
        {0},
    };
    struct cli cli = {
        .program = "tercet-notify",
        .synopsis = "--config=FILE --id=N --targets=FILE",
        .summary = "Sends notifications about the cluster's problems. tercet-meta starts it if there is a " NOTIFY_FILE ".",
        .examples = "tercet notify test   # tests the notifiers that are running",
        .options = options,
        .config = true,
    };
    int status = 0;

    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args > 0 || !id || !targets)
        return cli_usage_error(&cli, "expected --id=N and --targets=FILE, and no arguments; see --help");
    return serve(&cli, (uint32_t)id, targets);
}
