/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet-storage: one storage node as a daemon, in the foreground.
 */
#include <libgen.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/build.h"
#include "common/base/test_rules.h"
#include "common/clock/sntp_client.h"
#include "common/config/cli.h"
#include "common/config/config_updater.h"
#include "common/config/daemon.h"
#include "common/config/reachability.h"
#include "common/env/os_env.h"
#include "common/status/disk_monitor.h"
#include "common/store/space_reserve.h"
#include "common/wire/map.h"
#include "datadir/disk_info.h"
#include "storage/main_rescue.h"
#include "storage/server/server.h"

#define LAST_WORD_US 100000 /* for what was sent last to leave: the leader is told that the disk fails */
#define STOP_NS (2 * NS_PER_S) /* A hung disk must not delay a stop for longer. */

_Static_assert(CONFIG_FAST_MAX < PLACE_BYTES, "the identity file holds the path of the fast device");

#define FULL_RETRY_S 5 /* between attempts to start on a full disk */

struct daemon {
    struct env *env;
    struct storage_server *server;
    struct env_timer stop_timer;
    int err;
};

static void on_fatal(void *arg, int err, const char *why)
{
    struct daemon *d = arg;

    (void)why; /* it was logged */
    d->err = err;
    os_env_stop(d->env, CLI_FAILED);
}

static void on_stopped(void *arg)
{
    struct daemon *d = arg;

    os_env_stop(d->env, CLI_OK);
}

static void on_stop_timer(struct env_timer *t)
{
    on_stopped(container_of(t, struct daemon, stop_timer));
}

static void on_signal(void *arg, int signo)
{
    struct daemon *d = arg;

    LOG_INFO("storage", "stopping", "signal=%d", signo);
    d->stop_timer.fn = on_stop_timer;
    env_timer_set(d->env, &d->stop_timer, env_now(d->env) + STOP_NS);
    storage_server_stop(d->server, on_stopped, d);
}

static uint32_t group(void *arg, struct config_member *ret)
{
    const struct map *m = storage_server_map(arg);
    struct storage_status status;
    uint32_t n;

    storage_server_status(arg, &status); /* Until a leader has admitted the node, its map may be older than the configuration. */
    n = m && status.registered ? MIN(m->n_members, (uint32_t)CONFIG_METAS_MAX) : 0;
    for (uint32_t i = 0; i < n; i++) {
        ret[i].id = m->members[i].id;
        snprintf(ret[i].endpoint, sizeof ret[i].endpoint, "%s", m->members[i].endpoint);
    }
    return n;
}

/* On which disk the data directory is. */
static void look_where(struct storage_config *cfg)
{
    char *above = tc_asprintf("%s/..", cfg->dir), *copy = tc_strdup(cfg->dir);
    struct stat dir, parent, root;
    const bool exists = stat(cfg->dir, &dir) == 0;

    cfg->mounted = exists && stat(above, &parent) == 0 && parent.st_dev != dir.st_dev;
    if (exists || stat(dirname(copy), &dir) == 0) /* A missing directory is created, or opening it says why not. */
        cfg->system_disk = stat("/", &root) == 0 && root.st_dev == dir.st_dev;
    free(copy);
    free(above);
}

/* The node serves nothing meanwhile. It reports that it is ready, because the host's boot must not wait for a missing device. */
static int await_halves(const struct cli *c, const struct config_node *node)
{
    struct disk_fast fast;
    sigset_t stop;

    (void)sigemptyset(&stop);
    (void)sigaddset(&stop, SIGTERM);
    (void)sigaddset(&stop, SIGINT);
    daemon_ready();
    do {
        if (sigtimedwait(&stop, NULL, &(struct timespec){.tv_sec = 1}) > 0)
            _exit(CLI_OK);
    } while (disk_fast_read(vfs_posix(), node->data, node->fast ? node->fast : "", &fast) == 0 && fast.problem[0]);
    return cli_again(c, "the data directory or the fast device has changed");
}

/* Exits without waiting for disk jobs, because all that was acknowledged is durable. */
static int leave(int status)
{
    (void)fflush(NULL);
    _exit(status);
}

static bool was_removed(struct storage_server *server)
{
    struct storage_status status;

    storage_server_status(server, &status);
    return status.removed;
}

static int run(const struct cli *c, struct config *config, uint32_t id)
{
    const struct config_node *node = config_storage(config, id);
    struct storage_config cfg = {.node = id};
    struct storage_server *server;
    struct daemon d = {0};
    uint32_t files;
    const char *metas[CONFIG_METAS_MAX];
    char why[1024], *listen;
    int r;

    if (!node) {
        (void)cli_failed(c, "%s has no section [storage.%u]", config->path, id);
        return CLI_CONFIG;
    }
    if (main_rescue_is_due())
        return leave(main_rescue_removed(c, config, node));
    disk_keep_literal_zone(vfs_posix(), config, node);
    if (config_unresolved(config, "storage", id, NULL)) {
        (void)cli_failed(c, "%s", config_unresolved(config, "storage", id, NULL));
        return CLI_CONFIG;
    }
    if (daemon_machine(&cfg.machine, why, sizeof why) < 0) {
        (void)cli_failed(c, "%s", why);
        return CLI_CONFIG;
    }
    if (daemon_make_parents(node->data, why, sizeof why) < 0)
        return cli_failed(c, "[storage.%u] %s", id, why);
    cli_await_room_for(node->data, FULL_RETRY_S);
    r = cli_daemon_env(c, config, &d.env);
    if (r < 0)
        return cli_failed(c, "cannot start: %s", tc_strerror(r));
    if (!cli_files(c, &files, &r))
        return r;
    r = reachability_listen_endpoint(d.env, config, node, daemon_dns_patience_ms(), &listen, why, sizeof why);
    if (r < 0)
        return r == -TC_E_SHUTDOWN ? CLI_OK : cli_failed(c, "[storage.%u] %s", id, why);
    cfg.files_max = MIN((files - CLI_FILES_OWN) / 2, 2048u);
    cfg.fast = node->fast;
    cfg.fast_vfs = d.env->vfs;
    cfg.fast_unmounted = node->fast && daemon_check_mounted(node->fast, why, sizeof why) < 0;
    d.env->vfs = space_reserve_new(d.env->vfs, node->data);
    for (uint32_t i = 0; i < config->n_metas; i++)
        metas[i] = config->metas[i].endpoint;
    cfg.zone = node->zone;
    cfg.dir = node->data;
    look_where(&cfg);
    cfg.disk_kind = disk_kind_detect(node->data);
    cfg.listen = listen;
    cfg.advertise = node->endpoint;
    cfg.metas = metas;
    cfg.n_metas = config->n_metas;
    cfg.reserve_bytes = node->reserve;
    cfg.memory = budget_of_storage(config->limits.memory_max);
    cfg.journal.segment_bytes = tc_test_value("TERCET_SEGMENT_BYTES", 0);
    cfg.clock_warn_ms = config->time.warn_ms;
    cfg.scrub_rate = config->scrub.rate;
    cfg.scrub_interval_ns = config->scrub.interval ? config->scrub.interval * NS_PER_S : UINT64_MAX;
    cfg.devices = disk_monitor_start(d.env, node->data, node->fast);
    cfg.fatal = on_fatal;
    cfg.fatal_arg = &d;
    /* Before the store's own threads exist: they would not have the signals blocked. */
    os_env_on_signal(d.env, SIGTERM, on_signal, &d);
    os_env_on_signal(d.env, SIGINT, on_signal, &d);
    r = storage_server_open(d.env, &cfg, &server);
    if (r == -TC_E_STALE)
        return await_halves(c, node);
    if (r == -TC_E_NOSPC)
        return cli_again_with_room(c, cfg.dir);
    if (r == -TC_E_NXIO)
        return cli_failed(c, "cannot listen on %s: this host does not have that address. If it has changed, run `tercet set-address`",
                          cfg.listen);
    if (r == -TC_E_ADDRINUSE)
        return cli_failed(c, "cannot listen on %s: %s", cfg.listen, tc_strerror(r));
    if (r < 0) {
        (void)cli_failed(c, "cannot open %s%s%s: %s", cfg.dir, cfg.fast ? " with the fast device " : "", cfg.fast ? cfg.fast : "",
                         tc_strerror(r));
        return cli_status_of(r);
    }
    d.server = server;
    (void)sntp_client_new(d.env, config, storage_server_clock(server)); /* lives as long as the process */
    LOG_INFO("storage", "tercet-storage started", "version=%s commit=%s", tc_version, tc_commit);
    (void)config_updater_new(d.env, config->path, node->endpoint, group, server, CONFIG_UPDATE_NS);
    os_env_allow_inline_jobs(d.env);
    os_env_align_writes(d.env, cfg.memory.aligned);
    daemon_ready();
    r = os_env_run(d.env);
    fflush(NULL);
    if (d.err == -TC_E_IO)
        (void)usleep(LAST_WORD_US);
    if (d.err == -TC_E_NOSPC)
        r = cli_again_with_room(c, cfg.dir);
    else if (d.err == -TC_E_DAMAGED)
        r = cli_again(c, "the index or journal is corrupt"); /* to salvage the index, or as an empty store (PROTOCOL 4.15) */
    else if (d.err == -TC_E_AGAIN)
        r = cli_again(c, "the data directory has to be reopened");
    else if (d.err && was_removed(server))
        r = main_rescue_restart(c);
    else if (d.err) {
        (void)cli_failed(c, "ended: %s", tc_strerror(d.err));
        r = cli_status_of(d.err);
    }
    return leave(r);
}

int main(int argc, char **argv)
{
    uint64_t id = 0;
    const char *rescue = NULL, *save = NULL;
    const struct cli_option options[] = {
        {.name = "id", .value = "N", .text = "ID of this node: the N of its [storage.N] section in the configuration", .number = &id},
        {.name = "rescue", .value = "DIR", .string = &rescue,
         .text = "give the cluster the data that it has lost, from the directory of an abandoned, replaced or removed node, and exit"},
        {.name = "save", .value = "DIR", .string = &save,
         .text = "with --rescue: copy the blocks that cannot safely be put back into this new directory"},
        {0},
    };
    struct cli c = {.program = "tercet-storage",
                    .synopsis = "--config=FILE --id=N",
                    .summary = "Runs a Tercet storage node in the foreground, logging to standard error.",
                    .examples = "tercet-storage --config=/etc/tercet/tercet.conf --id=1\n"
                                "tercet-storage --rescue=/mnt/old-disk\n"
                                "tercet-storage --check-config",
                    .options = options,
                    .config = true,
                    .server = "storage"};
    struct config *config;
    int status;

    if (!cli_parse(&c, argc, argv, &status))
        return status;
    if (c.n_args)
        return cli_usage_error(&c, "unexpected argument %s; see --help", cli_quote(c.args[0]));
    if (rescue && (cli_given(&c, "id") || c.check_config))
        return cli_usage_error(&c, "--rescue cannot be combined with --id or --check-config");
    if (save && !rescue)
        return cli_usage_error(&c, "--save requires --rescue");
    if ((rescue && !*rescue) || (save && !*save))
        return cli_usage_error(&c, "--rescue and --save each need a directory");
    if (!c.check_config && !id && !rescue)
        return cli_usage_error(&c, "--id=N is required; N is the number of a [storage.N] section in the configuration");
    if (!cli_config(&c, &config, &status))
        return status;
    if (rescue)
        return leave(main_rescue(&c, config, rescue, save));
    status = id > UINT32_MAX ? cli_usage_error(&c, "--id is too large") : run(&c, config, (uint32_t)id);
    config_free(config);
    return status;
}
