/* SPDX-License-Identifier: Apache-2.0 */
/* The steps that the commands for a storage node of this host share (see setup.h). */
#include <inttypes.h>
#include <unistd.h>

#include "cli/setup/setup.h"

/* Returns the directory of the configuration if the node's PID file is below it, as in the cluster of `tools/quickstart`, or NULL. */
static const char *state_beside_config(const char *conf, uint32_t id)
{
    const char *name = strrchr(conf, '/'), *dir = cli_keep(tc_asprintf("%.*s", name ? (int)(name - conf) : 0, conf));

    return *dir == '/' && access(cli_keep(tc_asprintf("%s/run/storage-%" PRIu32 ".pid", dir, id)), F_OK) == 0 ? dir : NULL;
}

int own_node_find(struct context *c, struct setup *s, uint32_t id, const struct config **ret_config, const struct config_node **ret_node)
{
    static struct config *config; /* It lasts until the process exits. */
    char err[600];
    int status;

    s->state = s->state ? s->state : state_beside_config(c->cli->config_path, id);
    status = setup_begin(s, c);
    if (status != 0)
        return status;
    if (config_load(s->conf, &config, err, sizeof err) < 0)
        return cli_fail(s->cli, FAIL_CONFIG, "%s. Run this command on the node's own server", err);
    for (uint32_t i = 0; i < config->n_metas; i++)
        tool_members_learn(&c->members, config->metas[i].id, config->metas[i].endpoint);
    *ret_config = config;
    *ret_node = config_storage(config, id);
    if (*ret_node && setup_endpoint_here((*ret_node)->endpoint))
        return 0;
    return cli_fail(s->cli, FAIL_NOT_FOUND, "storage node %" PRIu32 " is not on this host. Run this command on the server that "
                    "`tercet node list` shows for it", id);
}

int own_node_dispensable(const struct setup *s, uint32_t id, const char *advice)
{
    const char *name = cli_keep(tc_asprintf("storage.%" PRIu32, id));

    if (setup_tercet(s, (const char *[]){"ok-to-stop", "--timeout=10s", name, NULL}, true) == 0)
        return 0;
    return cli_fail(s->cli, FAIL_REFUSED, "files would be unavailable without storage node %" PRIu32 "; nothing was changed. `tercet "
                    "ok-to-stop %s` gives the reason. %s", id, name, advice);
}
