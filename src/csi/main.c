/* SPDX-License-Identifier: Apache-2.0 */
/* tercet-csi, the driver that gives Kubernetes shared volumes on a Tercet mount. This file has the options, and chooses the services. */
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "common/base/build.h"
#include "common/base/log.h"
#include "common/base/text.h"
#include "common/config/cli.h"
#include "csi/controller/controller.h"
#include "csi/identity.h"
#include "csi/node.h"
#include "csi/ownership.h"
#include "csi/root.h"
#include "csi/server/server.h"
#include "csi/static.h"

#define DEFAULT_NAME "csi.tercet"
#define NODE_NAME_MAX 256 /* CSI's limit on the ID of a node */
#define TIMEOUT_S 30
#define TIMEOUT_S_MAX 3600

/* Accepts unix:///PATH, which is CSI's form, as well as unix:PATH and a plain path. Returns NULL for any other address. */
static const char *socket_path(const char *endpoint)
{
    if (strncmp(endpoint, "unix:///", strlen("unix:///")) == 0)
        return endpoint + strlen("unix://");
    if (strstr(endpoint, "://"))
        return NULL;
    if (strncmp(endpoint, "unix:", strlen("unix:")) == 0)
        endpoint += strlen("unix:");
    return *endpoint ? endpoint : NULL;
}

/* Returns 0 or an exit status. */
static int check_options(const struct cli *cli, const char *endpoint)
{
    if (cli->n_args > 0)
        return cli_usage_error(cli, "unexpected argument %s; see --help", cli_quote(cli->args[0]));
    if (!endpoint || !driver.root)
        return cli_usage_error(cli, "--endpoint and --root are required; see --help");
    driver.endpoint = socket_path(endpoint);
    if (!driver.endpoint)
        return cli_usage_error(cli, "invalid --endpoint %s: expected the path of a Unix socket, or unix:///PATH", cli_quote(endpoint));
    if (driver.root[0] != '/')
        return cli_usage_error(cli, "invalid --root %s: expected an absolute path", cli_quote(driver.root));
    if (!driver.controller && !driver.node)
        return cli_usage_error(cli, "no service is enabled; give --controller, --node=NAME or both");
    if (driver.node && (!*driver.node || strlen(driver.node) > NODE_NAME_MAX || !text_is_utf8(driver.node, strlen(driver.node))))
        return cli_usage_error(cli, "invalid --node %s: expected 1 to %d bytes of UTF-8", cli_quote(driver.node), NODE_NAME_MAX);
    if (!driver.registration != !driver.kubelet_endpoint || (driver.registration && !driver.node))
        return cli_usage_error(cli, "--registration and --kubelet-endpoint must be given together, and with --node");
    if (driver.registration && driver.kubelet_endpoint[0] != '/')
        return cli_usage_error(cli, "invalid --kubelet-endpoint %s: expected an absolute path", cli_quote(driver.kubelet_endpoint));
    if (driver.timeout_s == 0 || driver.timeout_s > TIMEOUT_S_MAX)
        return cli_usage_error(cli, "invalid --mount-timeout: expected a duration from 1s to 1h");
    if (!identity_name_is_valid(driver.name))
        return cli_usage_error(cli, "invalid --name %s: expected a domain name of at most 63 characters", cli_quote(driver.name));
    return 0;
}

/* Returns 0 or an exit status. */
static int set_static_rules(const struct cli *cli, const char *rules)
{
    const char *problem = rules ? static_rules_parse(rules) : NULL;

    if (!rules != !driver.static_mount || (rules && !driver.node))
        return cli_usage_error(cli, "--static-mount and --static-dirs must be given together, and with --node");
    if (rules && driver.static_mount[0] != '/')
        return cli_usage_error(cli, "invalid --static-mount %s: expected an absolute path", cli_quote(driver.static_mount));
    return problem ? cli_usage_error(cli, "invalid --static-dirs %s: %s", cli_quote(rules), problem) : 0;
}

/* Returns 0 or an exit status. */
static int listen_on(const struct cli *cli, const char *path, const struct service *const *services)
{
    int r = server_listen(path, services);

    if (r == -EADDRINUSE)
        return cli_failed(cli, "cannot listen on %s: another process is listening there; stop it first", cli_quote(path));
    if (r == -ENOTSOCK)
        return cli_failed(cli, "cannot listen on %s: it exists and is not a socket", cli_quote(path));
    return r < 0 ? cli_failed(cli, "cannot listen on %s: %s", cli_quote(path), strerror(-r)) : 0;
}

static int run(const struct cli *cli)
{
    const struct service *services[4] = {&identity_service}, *registration[] = {&registration_service, NULL};
    size_t n = 1;
    int status = root_init();

    status = status < 0 ? status : ownership_init();
    if (status < 0)
        return cli_failed(cli, "cannot allocate shared memory: %s", strerror(-status));
    if (driver.node)
        services[n++] = &node_service;
    if (driver.controller)
        services[n++] = &controller_service;
    log_setup(LOG_LEVEL_INFO, STDERR_FILENO);
    status = listen_on(cli, driver.endpoint, services);
    if (status == CLI_OK && driver.registration) /* The kubelet calls the endpoint as soon as this socket appears. */
        status = listen_on(cli, driver.registration, registration);
    if (status != CLI_OK)
        return status;
    LOG_INFO("csi", "serving", "name=%s endpoint=%s root=%s version=\"%s\"", driver.name, cli_quote(driver.endpoint),
             cli_quote(driver.root), tc_build);
    return server_run();
}

int main(int argc, char **argv)
{
    const char *endpoint = getenv("CSI_ENDPOINT"), *static_rules = NULL, *checked = NULL;
    const struct cli_option options[] = {
        {.name = "endpoint", .value = "SOCKET", .text = "listen on this Unix socket", .by_default = "$CSI_ENDPOINT", .string = &endpoint},
        {.name = "root", .value = "DIR", .text = "keep the volumes in this directory of a Tercet mount", .string = &driver.root},
        {.name = "controller", .text = "create, expand and delete volumes and snapshots", .flag = &driver.controller},
        {.name = "node", .value = "NAME", .text = "publish volumes to the pods of this node", .string = &driver.node},
        {.name = "registration", .value = "SOCKET", .text = "register with the kubelet through this socket in its plugins_registry",
         .string = &driver.registration},
        {.name = "kubelet-endpoint", .value = "PATH", .text = "the path of the endpoint as the kubelet sees it",
         .string = &driver.kubelet_endpoint},
        {.name = "static-mount", .value = "DIR", .text = "find static volumes on this Tercet mount", .string = &driver.static_mount},
        {.name = "static-dirs", .value = "LIST", .text = "allow these static volumes, such as /datasets:ro,/projects:rw,/k8s:none",
         .string = &static_rules},
        {.name = "mount-timeout", .value = "DURATION", .text = "how long a node waits for its mount", .by_default = "30s",
         .number = &driver.timeout_s, .unit_ns = NS_PER_S},
        {.name = "name", .value = "DRIVER", .text = "the name of the driver", .by_default = DEFAULT_NAME, .string = &driver.name},
        {.name = "check-fenced", .value = "DIR", .text = "only fail if the mount on DIR was evicted, for a readiness probe",
         .string = &checked},
        {0},
    };
    struct cli cli = {
        .program = "tercet-csi",
        .synopsis = "--endpoint=SOCKET --root=DIR [--controller] [--node=NAME] [OPTION...]",
        .summary = "Provides shared volumes to Kubernetes through the Container Storage Interface (CSI).\n"
                   "Each volume is a directory with a quota on an existing Tercet mount.",
        .examples = "tercet-csi --endpoint=/csi/csi.sock --root=/mnt/tercet/k8s --controller\n"
                    "tercet-csi --endpoint=/csi/csi.sock --root=/mnt/tercet/k8s --node=worker1",
        .options = options,
    };
    int status;

    driver.name = DEFAULT_NAME;
    driver.timeout_s = TIMEOUT_S;
    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (checked && (cli.n_args > 0 || driver.root || driver.controller || driver.node))
        return cli_usage_error(&cli, "--check-fenced starts no service, and takes no arguments");
    if (checked)
        return root_is_fenced(checked) ? cli_failed(&cli, ROOT_FENCED "; see Remounting in tercet-csi(8)") : CLI_OK;
    status = check_options(&cli, endpoint);
    status = status != CLI_OK ? status : set_static_rules(&cli, static_rules);
    return status != CLI_OK ? status : run(&cli);
}
