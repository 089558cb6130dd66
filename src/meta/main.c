/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet-meta: one member of the metadata group, in the foreground. SIGTERM and SIGINT end it: leadership
 * is handed over first; a second signal ends it at once, which loses nothing either.
 */
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/build.h"
#include "common/base/test_rules.h"
#include "common/clock/sntp_client.h"
#include "common/config/cli.h"
#include "common/config/config_updater.h"
#include "common/config/daemon.h"
#include "common/config/reachability.h"
#include "common/config/supervisor.h"
#include "common/env/os_env.h"
#include "common/store/space_reserve.h"
#include "common/wire/messages/notify.h"
#include "meta/fsm/fsm.h"
#include "meta/server/server.h"
#include "meta/status/server_notify.h"

#define STOP_MS 2000

struct daemon {
    struct env *env;
    struct meta_server *server;
    int err;
    bool stopping;
};

static void on_stopped(void *arg)
{
    struct daemon *d = arg;

    os_env_stop(d->env, 0);
}

static void on_signal(void *arg, int signo)
{
    struct daemon *d = arg;

    LOG_INFO("main", d->stopping ? "stopping immediately" : "stopping", "signal=%d", signo);
    if (d->stopping)
        os_env_stop(d->env, 0);
    else
        meta_server_stop(d->server, STOP_MS, on_stopped, d);
    d->stopping = true;
}

static void on_failed(void *arg, int err, const char *what)
{
    struct daemon *d = arg;

    (void)what; /* logged */
    d->err = err;
    os_env_stop(d->env, 1);
}

static uint32_t group(void *arg, struct config_member *ret)
{
    struct fsm *f = meta_server_fsm(arg);
    uint32_t n = 0;
    const struct member_info *list = f ? fsm_members(f, &n) : NULL;

    n = MIN(n, (uint32_t)CONFIG_METAS_MAX);
    for (uint32_t i = 0; i < n; i++) {
        ret[i].id = list[i].id;
        snprintf(ret[i].endpoint, sizeof ret[i].endpoint, "%.*s", (int)list[i].endpoint.n, list[i].endpoint.p);
    }
    return n;
}

static void on_notifier(void *arg, bool configured, const char *trouble)
{
    meta_server_notifier(arg, configured, trouble);
}

/* Runs tercet-notify whenever there is a notify.conf next to the configuration. The strings last as long as the process. */
static void supervise_notifier(const struct cli *cli, const struct daemon *d, const char *config_path, uint32_t id)
{
    static const char *argv[6] = {"tercet-notify"};
    const char *slash = strrchr(config_path, '/');

    argv[1] = tc_asprintf("--config=%s", config_path);
    argv[2] = tc_asprintf("--id=%u", id);
    argv[3] = tc_asprintf("--targets=%.*s" NOTIFY_FILE, slash ? (int)(slash + 1 - config_path) : 0, config_path);
    argv[4] = cli->key ? tc_asprintf("--key=%s", cli->key) : NULL;
    supervisor_start(d->env, strchr(argv[3], '=') + 1, argv, on_notifier, d->server);
}

static int serve(struct cli *cli, const struct config *config, const struct config_node *own)
{
    struct meta_member members[CONFIG_METAS_MAX];
    struct meta_server_config mc = {.id = own->id, .members = members, .n_members = config->n_metas};
    struct daemon d = {0};
    uint32_t files;
    char why[1024] = "", *listen;
    int r;

    for (uint32_t i = 0; i < config->n_metas; i++)
        members[i] = (struct meta_member){config->metas[i].id, config->metas[i].endpoint};
    mc.dir = own->data;
    mc.config = config;
    mc.rebuild_after_ms = config->cluster.rebuild_after_ms;
    mc.store_beat_ms = config->cluster.node_heartbeat_ms;
    mc.store_suspect_ms = config->cluster.node_suspect_ms;
    mc.store_down_ms = config->cluster.node_down_ms;
    mc.memory = budget_of_meta(config->limits.memory_max);
    mc.heartbeat_ms = config->raft.heartbeat_ms;
    mc.election_min_ms = config->raft.election_ms;
    mc.election_max_ms = 2 * config->raft.election_ms;
    mc.clock_warn_ms = config->time.warn_ms;
    mc.check_interval_ns = config->scrub.interval * NS_PER_S;
    mc.backup_interval_ns = config->backup.interval * NS_PER_S;
    mc.checkpoint_ms = tc_test_value("TERCET_CHECKPOINT_MS", 0);
    mc.session_ttl_ms = tc_test_value("TERCET_SESSION_TTL_MS", 0);
    if (daemon_machine(&mc.machine, why, sizeof why) < 0) {
        (void)cli_failed(cli, "%s", why);
        return CLI_CONFIG;
    }
    if (daemon_make_parents(mc.dir, why, sizeof why) < 0)
        return cli_failed(cli, "[meta.%u] %s", own->id, why);
    cli_await_room(mc.dir);
    r = cli_daemon_env(cli, config, &d.env);
    if (r < 0)
        return cli_failed(cli, "cannot start: %s", tc_strerror(r));
    r = reachability_listen_endpoint(d.env, config, own, daemon_dns_patience_ms(), &listen, why, sizeof why);
    if (r < 0)
        return r == -TC_E_SHUTDOWN ? CLI_OK : cli_failed(cli, "[meta.%u] cannot start: %s", own->id, why);
    mc.listen = listen;
    if (!cli_files(cli, &files, &r))
        return r;
    d.env->vfs = space_reserve_new(d.env->vfs, mc.dir);
    os_env_on_signal(d.env, SIGTERM, on_signal, &d); /* before the store's threads exist: they inherit the mask */
    os_env_on_signal(d.env, SIGINT, on_signal, &d);
    mc.failed = on_failed;
    mc.arg = &d;
    r = meta_server_open(d.env, &mc, why, sizeof why, &d.server);
    if (r == -TC_E_NOSPC)
        return cli_again_with_room(cli, mc.dir);
    if (r < 0) {
        (void)cli_failed(cli, "[meta.%u] cannot start: %s", own->id, why[0] ? why : tc_strerror(r));
        return cli_status_of(r);
    }
    (void)sntp_client_new(d.env, config, meta_server_clock(d.server)); /* lives as long as the process */
    LOG_INFO("main", "tercet-meta started", "id=%u version=%s commit=%s endpoint=%s data=%s", own->id, tc_version, tc_commit,
             own->endpoint, own->data);
    (void)config_updater_new(d.env, config->path, own->endpoint, group, d.server, CONFIG_UPDATE_NS);
    supervise_notifier(cli, &d, config->path, own->id);
    os_env_allow_inline_jobs(d.env);
    daemon_ready();
    r = os_env_run(d.env);
    if (d.err == -TC_E_DAMAGED)
        return cli_again(cli, "to quarantine the corrupt files");
    if (d.err == -TC_E_NOSPC)
        return cli_again_with_room(cli, mc.dir);
    return d.err ? cli_status_of(d.err) : r;
}

int main(int argc, char **argv)
{
    uint64_t id = 0;
    const struct cli_option options[] = {
        {.name = "id", .value = "N", .text = "ID of this server: the N of its [meta.N] section in the configuration", .number = &id},
        {0},
    };
    struct cli cli = {
        .program = "tercet-meta",
        .synopsis = "--config=FILE --id=N",
        .summary = "Runs a Tercet metadata server in the foreground, logging to standard error.",
        .examples = "tercet-meta --config=/etc/tercet/tercet.conf --id=1\n"
                    "tercet-meta --id=1 --check-config",
        .options = options,
        .config = true,
        .settings = true,
        .server = "meta",
    };
    const struct config_node *own;
    struct config *config = NULL;
    int status = 0;

    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args > 0)
        return cli_usage_error(&cli, "unexpected argument %s; see --help", cli_quote(cli.args[0]));
    if (!cli_config(&cli, &config, &status))
        return status;
    own = id <= UINT32_MAX ? config_meta(config, (uint32_t)id) : NULL;
    if (id == 0)
        return cli_usage_error(&cli, "--id=N is required; N is the number of a [meta.N] section in %s", cli.config_path);
    if (!own)
        return cli_usage_error(&cli, "%s has no section [meta.%llu]", cli.config_path, (unsigned long long)id);
    if (config_unresolved(config, "meta", own->id, NULL)) {
        (void)cli_failed(&cli, "%s", config_unresolved(config, "meta", own->id, NULL));
        return CLI_CONFIG;
    }
    status = serve(&cli, config, own);
    _exit(status); /* what was acknowledged is durable; tearing down could only hang */
}
