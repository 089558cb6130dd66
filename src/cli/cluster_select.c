/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Selects the cluster that a command talks to, and the key that it uses. The first of these that applies names the cluster:
 *
 *   1. --servers, or --config
 *   2. the mount that the command's path is on
 *   3. $TERCET_CONFIG, or else /etc/tercet/tercet.conf if it exists
 *   4. this machine's mounts, or else /etc/fstab; if they belong to several clusters, the mount of the current directory
 *
 * --key always names the key. Otherwise this machine's own key is preferred to that of the mount, because a server's key allows more
 * than the key of a mount on that server. It must be readable, and its configuration must name the mount's servers or they must accept it.
 *
 * tool_cluster_select() makes this choice. Unless --servers is given, cluster_known_servers.c then follows servers that have moved.
 * tool_check_config() implements --check-config, after which no command runs.
 */
#include <unistd.h>

#include "cli/mount/mount_cluster.h"
#include "cli/tercet.h"
#include "common/auth/own_key.h"
#include "control/mount_path.h"

#define KEY_TRIAL_MS 3000

/* Reads the configuration at @path, if possible. Returns the path of the key that goes with it. */
static char *examine_config(const char *path, const struct mount_cluster *mount, bool *ret_describes)
{
    struct config *config = NULL;
    char err[256], *key;

    if (config_load(path, &config, err, sizeof err) < 0)
        config = NULL;
    *ret_describes = false;
    for (uint32_t i = 0; config && i < config->n_metas; i++)
        *ret_describes = *ret_describes || mount_servers_overlap(mount->servers, config->metas[i].endpoint + strlen("tcp://"));
    key = config && config->cluster.key ? tc_strdup(config->cluster.key) : own_key_default_path(path);
    config_free(config);
    return cli_keep(key);
}

/* A key file does not say which cluster it belongs to, so the servers are asked. */
static bool accepts_key(const char *servers, const char *key)
{
    struct status_req body = {0};
    struct rpc_request req = {.type = MSG_STATUS, .body = &body, .timeout_ms = KEY_TRIAL_MS, .enough = rpc_any_answer, .once = true};
    struct rpc_answer answers[CONFIG_METAS_MAX];
    char **endpoints = NULL, err[256];
    int n = config_parse_servers(servers, &endpoints);
    bool accepted = false;
    struct fiber *f;

    if (n > 0 && own_key_open(key, true, false, err, sizeof err) == 0 && (f = tool_loop_open())) {
        rpc_ask(f, (const char *const *)endpoints, (unsigned)n, &req, answers);
        for (int i = 0; i < n; i++)
            accepted = accepted || answers[i].status == 0;
        rpc_answers_fini(answers, (unsigned)n);
        tool_loop_close(f);
    }
    for (int i = 0; i < n; i++)
        free(endpoints[i]);
    free(endpoints);
    return accepted;
}

static bool open_mount(const struct cli *cli, const struct mount_cluster *mount, struct tool_members *m, int *ret_status)
{
    struct cli with = *cli;
    bool described;
    char *key = examine_config(cli->config_path, mount, &described);

    if (!described && mount->config[0]) {
        char *other = examine_config(mount->config, mount, &described);

        key = described ? other : key;
        with.config_path = described ? mount->config : cli->config_path;
    }
    with.mount_key = key;
    if (!cli->key && mount->key[0] && strcmp(key, mount->key) != 0 &&
        (access(key, R_OK) < 0 || (!described && !accepts_key(mount->servers, key))))
        with.mount_key = mount->key;
    return tool_members_open(&with, described ? NULL : mount->servers, m, ret_status);
}

/* Step 4. Returns 0 or an exit status. */
static int choose_mount(const struct cli *cli, struct mount_cluster *ret)
{
    struct mount_cluster *all;
    size_t n = mount_clusters(&all), other = 1;
    int status = 0;

    while (other < n && mount_servers_overlap(all[0].servers, all[other].servers))
        other++;
    if (n == 0)
        status = cli_fail(cli, FAIL_NO_CLUSTER, "cannot find a cluster: %s %s, and no Tercet filesystem is mounted or listed in "
                          "/etc/fstab; use --config=FILE or --servers=HOST,...", cli->config_path,
                          access(cli->config_path, F_OK) < 0 && errno == EACCES ? "is not accessible to this user" : "does not exist");
    else if (other == n)
        *ret = all[0];
    else if (mount_cluster_of_path(".", ret) != 0 || !ret->servers[0])
        status = cli_fail(cli, FAIL_NO_CLUSTER, "%s and %s belong to different clusters; give one of them as the last argument, or use "
                          "--config=FILE", cli_quote(all[0].dir), cli_quote(all[other].dir));
    free(all);
    return status;
}

bool tool_cluster_select(struct cli *cli, const char *servers, struct tool_members *m, int *ret_status)
{
    bool named = servers || cli->config_given;
    struct mount_cluster mount = {0};
    int err = cli->cluster_path ? mount_cluster_of_path(cli->cluster_path, &mount) : 0;

    *m = (struct tool_members){0};
    *ret_status = 0;
    if (err == ENODEV && access("/proc/self/mountinfo", R_OK) == 0)
        *ret_status = mount_not_tercet(cli, cli->cluster_path);
    else if (err && err != ENODEV && !(named && err == ETIMEDOUT))
        *ret_status = cli_fail_on(cli, cli->cluster_path, err);
    else if (!named && !cli->cluster_path && !cli->config_from_env && access(cli->config_path, F_OK) < 0)
        *ret_status = choose_mount(cli, &mount);
    if (*ret_status)
        return false;
    return named || err || !mount.servers[0] ? tool_members_open(cli, servers, m, ret_status) : open_mount(cli, &mount, m, ret_status);
}

bool tool_members_have(const struct tool_members *m, const char *endpoint)
{
    for (unsigned i = 0; i < m->n; i++) {
        if (strcmp(m->endpoints[i], endpoint) == 0)
            return true;
    }
    return false;
}

int tool_check_config(struct cli *cli)
{
    struct config *config = NULL;
    int status = CLI_OK;
    char err[256];

    if (config_load(cli->config_path, &config, err, sizeof err) == 0 && config->n_unresolved > 0)
        status = cli_fail(cli, FAIL_CONFIG, "%s", config->unresolved[0].error);
    config = config_free(config);
    if (status == CLI_OK && cli_config(cli, &config, &status))
        config_free(config);
    return status;
}
