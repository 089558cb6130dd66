/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet init DIR...: creates a new cluster with this host as its first server. It writes the cluster key (unless --plaintext is given) and
 * the configuration, starts a metadata server, formats the filesystem, and starts a storage node on the first DIR. It adds the others as
 * `tercet join` does, because from then on other hosts can take IDs too. The placement groups are created once there are as many disks as
 * replicas. Options set the replication factor, the failure domain and a fast device for the journal and index, and --dry-run only shows
 * the configuration. An interrupted run resumes when it is repeated.
 */
#include <inttypes.h>
#include <stdio.h>

#include "cli/setup/join.h"
#include "common/auth/cpu_aes.h"
#include "common/auth/own_key.h"
#include "common/env/os_env.h"

#define AWAIT_NS (60 * NS_PER_S)
#define ALONE_NS (5 * NS_PER_S)

struct init {
    struct setup s;
    const char *name, *address, *zone;
    uint64_t copies;
    bool plaintext; /* the cluster uses no keys */
    const char *dirs[JOIN_DISKS_MAX];
    unsigned n_dirs;
    char own[64];
    char *meta, *storage; /* endpoints */
};

static const char ports_open[] =
    "Authentication is disabled: anyone who can reach these ports can read and modify all data. Keep them on a trusted network.\n";

/* Resumes from the existing configuration @c if an earlier run with the same directory could have written it, and fails otherwise. */
static int goes_on(struct init *i, const struct config *c)
{
    const struct config_node *m = config_meta(c, 1), *st = config_storage(c, 1);

    if (!m || !st || strcmp(st->data, i->dirs[0]) != 0)
        return cli_fail(i->s.cli, FAIL_EXISTS, "%s exists: this host already belongs to cluster %s; nothing was changed. To add a disk, "
                        "run `tercet join HOST DIR`", cli_quote(i->s.conf), cli_quote(c->cluster.name));
    if (cli_given(i->s.cli, "replicas") && i->copies != c->cluster.n)
        return cli_fail(i->s.cli, FAIL_EXISTS, "the cluster was already created with a replication factor of %" PRIu64 "; nothing was "
                        "changed. Omit --replicas, and change it with `tercet replicas`", c->cluster.n);
    if (cli_given(i->s.cli, "name") && strcmp(i->name, c->cluster.name) != 0)
        return cli_fail(i->s.cli, FAIL_EXISTS, "the cluster was already created as %s; nothing was changed. Omit --name",
                        cli_quote(c->cluster.name));
    if (i->address && !setup_endpoint_at(m->endpoint, i->own))
        return cli_fail(i->s.cli, FAIL_EXISTS, "the cluster was already created at %s; nothing was changed. Omit --address, and change it "
                        "with `tercet set-address`", m->endpoint);
    i->name = cli_keep(tc_strdup(c->cluster.name));
    i->meta = cli_keep(tc_strdup(m->endpoint));
    i->storage = cli_keep(tc_strdup(st->endpoint));
    i->copies = c->cluster.n;
    return setup_fast_agrees(&i->s, st) != 0 ? CLI_FAILED : setup_zone_agrees(&i->s, i->zone, st);
}

/* Creates the cluster key. This happens before any daemon listens. */
static int make_key(const struct init *i)
{
    if (own_key()->n == 0 && !i->plaintext && setup_tercet(&i->s, (const char *[]){"key", "new", NULL}, true) != 0)
        return cli_fail(i->s.cli, FAIL_SYSTEM, "cannot create the cluster key; nothing else was changed");
    os_env_look_key(i->s.env);
    return 0;
}

static char *conf_text(const struct init *i)
{
    char *text = config_text_begin("init", i->name, i->copies, i->copies / 2 + 1, (i->copies + 1) / 2);

    text = setup_text_add_meta(&i->s, text, 1, i->meta);
    return config_text_add_node(text, "storage", 1, i->storage, i->dirs[0], i->zone ? i->zone : i->own);
}

static const struct config_node *node_in(const struct config *c, const char *dir)
{
    for (uint32_t k = 0; k < c->n_storages; k++)
        if (strcmp(c->storages[k].data, dir) == 0)
            return &c->storages[k];
    return NULL;
}

/* The lowest port that no storage node in @c has, as an endpoint of this host. */
static const char *free_endpoint(const struct init *i, const struct config *c)
{
    for (int port = SETUP_PORT_STORAGE;; port++) {
        const char *endpoint = cli_keep(tc_asprintf("tcp://%s:%d", i->own, port));
        bool used = false;

        for (uint32_t k = 0; k < c->n_storages; k++)
            used = used || strcmp(c->storages[k].endpoint, endpoint) == 0;
        if (!used)
            return endpoint;
    }
}

/* Checks a further disk, unless the configuration *@text has it already, and adds the section that it is expected to get. */
static int plan_disk(struct init *i, const char *dir, char **text)
{
    struct config *c = NULL;
    const char *endpoint;
    uint32_t id = 0;
    int status = setup_parse(&i->s, *text, &c);

    if (status != 0 || node_in(c, dir)) {
        config_free(c);
        return status;
    }
    for (uint32_t k = 0; k < c->n_storages; k++)
        id = MAX(id, c->storages[k].id + 1);
    endpoint = free_endpoint(i, c);
    *text = config_text_add_node(*text, "storage", id, endpoint, dir, config_storage(c, 1)->zone);
    c = config_free(c);
    status = setup_parse(&i->s, *text, &c);
    if (status == 0 && !node_in(c, dir))
        status = cli_usage_error(i->s.cli, "the path %s contains characters that a configuration file cannot hold", cli_quote(dir));
    config_free(c);
    status = status ? status : setup_disk_check(&i->s, dir);
    status = status ? status : setup_fast_configure(&i->s, text, id, i->s.fast);
    status = status ? status : setup_fast_check(&i->s, dir, 0);
    return status ? status : setup_port_check(&i->s, endpoint, NULL);
}

/* Checks the further disks. With --dry-run, it shows what the configuration @first would become with them. */
static int plan_disks(struct init *i, const char *first, const char *then)
{
    char *text = tc_strdup(first ? first : "");
    int status = 0;

    for (unsigned k = 1; k < i->n_dirs && status == 0; k++)
        status = plan_disk(i, i->dirs[k], &text);
    if (status == 0 && i->s.dry)
        status = setup_print_dry(&i->s, i->s.conf, text, then);
    free(text);
    return status;
}

/* Makes every check that is possible in advance, and then writes the key and the configuration. */
static int prepare(struct init *i)
{
    struct config *c = NULL;
    char *text = NULL, err[600];
    int status;

    if (setup_config(&i->s, &c) != 0)
        return CLI_FAILED;
    if (c) {
        status = goes_on(i, c);
        config_free(c);
        return status ? status : plan_disks(i, cli_keep(config_text_read(i->s.conf)),
                                            "this host's daemons would be started if they are not running");
    }
    text = conf_text(i);
    if (config_parse(text, i->s.conf, &c, err, sizeof err) < 0)
        status = cli_usage_error(i->s.cli, "%s", err);
    else if (strcmp(c->cluster.name, i->name) != 0 || strcmp(config_storage(c, 1)->data, i->dirs[0]) != 0)
        status = cli_usage_error(i->s.cli, "the cluster name %s or the path %s contains characters that a configuration file cannot hold",
                                 cli_quote(i->name), cli_quote(i->dirs[0]));
    else
        status = setup_disk_check(&i->s, i->dirs[0]);
    config_free(c);
    if (status == 0)
        status = setup_fast_configure(&i->s, &text, 1, i->s.fast);
    if (status == 0)
        status = setup_fast_check(&i->s, i->dirs[0], 0);
    if (status == 0)
        status = setup_sandbox_check(&i->s, i->s.state);
    if (status == 0)
        status = setup_port_check(&i->s, i->meta, NULL);
    if (status == 0)
        status = setup_port_check(&i->s, i->storage, NULL);
    if (status == 0)
        status = plan_disks(i, text, "this host's daemons would be started and the cluster would be formatted");
    if (status == 0 && !i->s.dry && (status = make_key(i)) == 0)
        status = setup_write(&i->s, i->s.conf, NULL, text);
    if (status == SETUP_AGAIN)
        status = cli_fail(i->s.cli, FAIL_EXISTS, "%s was just created by another process; nothing was changed", cli_quote(i->s.conf));
    free(text);
    return status;
}

/* Replaces @doc with the status of the leader, or else of this host's metadata server. Returns whether there is one. */
static bool ask(const struct init *i, struct meta_status *doc)
{
    struct tool_members m = {0};
    struct tool_status t;

    tool_members_add(&m, 1, i->meta);
    tool_status_ask(i->s.f, &m, 1000, &t);
    meta_status_copy(doc, &t.servers[MAX(t.leader, 0)]);
    tool_status_fini(&t);
    tool_members_fini(&m);
    return doc->present;
}

static int format(const struct init *i)
{
    const char *words[] = {"format", "--json", "--join", own_key()->n == 0 && i->plaintext ? "--plaintext" : NULL, NULL};
    uint64_t until = env_now(i->s.env) + TOOL_TIMEOUT_MS * NS_PER_MS;
    struct meta_status doc = {0};
    int status = 0;

    while (!ask(i, &doc) && env_now(i->s.env) < until) /* it has only just been started */
        (void)fiber_sleep_ms(i->s.f, 100);
    if (!doc.present)
        status = cli_fail(i->s.cli, FAIL_UNREACHABLE, "the metadata server at %s does not respond; check its log, then run this command "
                          "again", i->meta);
    else if ((!doc.formatted || doc.has.genesis) && setup_tercet(&i->s, words, true) != 0)
        status = cli_fail(i->s.cli, FAIL_INCOMPLETE, "cannot format the cluster; fix the error above, then run this command again");
    status_fini(&doc);
    return status;
}

/*
 * Waits until the storage node is up and, with one replica, until files can be written. Sets *@ret_alone and stops waiting if the metadata
 * server has no quorum without other hosts.
 */
static int await(const struct init *i, bool *ret_alone)
{
    uint64_t since = env_now(i->s.env);

    while (env_now(i->s.env) - since < AWAIT_NS) {
        struct meta_status doc = {0};
        bool up = false;

        *ret_alone = ask(i, &doc) && doc.leader == 0 && doc.group.n > 1;
        STATUS_FOREACH(st, doc.stores)
            up = up || (strcmp(st->endpoint, i->storage) == 0 && setup_store_up(&i->s, st, since));
        up = up && (i->copies > 1 || doc.pgs.total > 0);
        status_fini(&doc);
        if (up || (*ret_alone && env_now(i->s.env) - since > ALONE_NS))
            return 0;
        (void)fiber_sleep_ms(i->s.f, 200);
    }
    return cli_fail(i->s.cli, FAIL_INCOMPLETE, "the storage node did not come up; check `tercet status`, then run this command again");
}

/* Prints the next steps. Further servers need a copy of the cluster key, and each client needs a key of its own. */
static void tell_next(const struct init *i)
{
    bool keys = own_key()->n > 0;

    if (i->copies > 1) {
        setup_print_servers(i->copies - 1, i->n_dirs >= i->copies, i->own, i->zone);
        return;
    }
    printf("The cluster is ready, with 1 replica (no redundancy).%s", keys ? "\n" : " On each client, run:\n");
    setup_print_clients(i->own);
}

static void tell_json(const struct init *i, const struct config *c, bool alone)
{
    json_t *disks = json_array();

    for (unsigned k = 0; k < i->n_dirs; k++) {
        const struct config_node *node = node_in(c, i->dirs[k]);

        json_array_append_new(disks, json_pack("{s:I,s:s,s:o}", "node", (json_int_t)node->id, "endpoint", node->endpoint, "dir",
                                               json_name(i->dirs[k])));
    }
    json_print(json_pack("{s:s,s:b,s:b,s:I,s:I,s:s,s:I,s:o}", "name", i->name, "ready", !alone && i->copies == 1, "alone", alone, "missing",
                         (json_int_t)i->copies - 1, "copies", (json_int_t)i->copies, "address", i->own, "member", (json_int_t)1, "storage",
                         disks));
}

static void tell(const struct init *i, const struct config *c, bool alone)
{
    if (alone) {
        printf("This host's daemons are running and waiting for a quorum. Start the other servers of the cluster.\n");
        return;
    }
    printf("This host is the first server of the cluster: metadata server at %s", i->meta + strlen("tcp://"));
    for (unsigned k = 0; k < i->n_dirs; k++)
        printf(", storage node at %s (%s)", node_in(c, i->dirs[k])->endpoint + strlen("tcp://"), cli_quote(i->dirs[k]));
    printf(".\nThe other servers and all clients must be able to reach %s TCP ports.\n%s", i->n_dirs > 1 ? "these" : "both",
           own_key()->n > 0 ? "" : ports_open);
    tell_next(i);
    if (!setup_systemd(&i->s))
        printf("The daemons are not managed by systemd, so run this command again after each reboot.\n");
}

static int report(const struct init *i, bool alone)
{
    struct config *c = NULL;
    int status = setup_config(&i->s, &c);

    for (unsigned k = 0; k < i->n_dirs && status == 0; k++) {
        const struct config_node *node = c ? node_in(c, i->dirs[k]) : NULL;

        if (!node || setup_marked(&i->s, "storage", node->id))
            status = cli_fail(i->s.cli, FAIL_NO_LEADER, "%s cannot be added without a quorum; start the other servers, then run this "
                              "command again", cli_quote(i->dirs[k]));
    }
    if (status == 0)
        (i->s.json ? tell_json : tell)(i, c, alone);
    config_free(c);
    return status;
}

static int run(struct init *i)
{
    int status = prepare(i);
    bool alone = false;

    if (status != 0 || i->s.dry)
        return status;
    status = setup_start(&i->s, "meta", 1);
    if (status == 0)
        status = format(i);
    if (status == 0)
        status = setup_start(&i->s, "storage", 1);
    if (status == 0)
        status = await(i, &alone);
    if (status == 0 && i->n_dirs > 1)
        status = alone ? setup_start_known(&i->s) : join_disks(&i->s, i->meta, i->dirs + 1, i->n_dirs - 1);
    return status ? status : report(i, alone);
}

static int add_dir(struct init *i, const char *given)
{
    char dir[PATH_MAX];

    if (i->n_dirs == JOIN_DISKS_MAX - 1)
        return cli_usage_error(i->s.cli, "at most %d disks can be added at once", JOIN_DISKS_MAX - 1);
    if (setup_disk_resolve(&i->s, given, dir) != 0)
        return CLI_FAILED;
    for (unsigned k = 0; k < i->n_dirs; k++)
        if (strcmp(i->dirs[k], dir) == 0)
            return cli_usage_error(i->s.cli, "%s is given twice", cli_quote(dir));
    i->dirs[i->n_dirs++] = cli_keep(tc_strdup(dir));
    return 0;
}

static struct init state = {.name = "tercet", .copies = 3};

static int start(struct context *c)
{
    struct init *i = &state;
    int status;

    i->s.cli = c->cli;
    if (setup_zone_check(&i->s, i->zone) != 0)
        return CLI_USAGE;
    for (int k = 0; k < c->cli->n_args; k++)
        if ((status = add_dir(i, c->cli->args[k])) != 0)
            return status;
    status = setup_begin_server(&i->s, c);
    if (status == 0 && i->address)
        setup_address_text(i->address, i->own);
    else if (status == 0)
        status = setup_default_address(&i->s, i->own);
    if (status == 0)
        status = setup_address_check(&i->s, i->own);
    if (status != 0)
        return status;
    if (i->plaintext && own_key()->n > 0)
        cli_note(c->cli, "--plaintext has no effect, because %s holds a cluster key", cli_quote(own_key_path()));
    if ((!i->plaintext || own_key()->n > 0) && cpu_aes_missing())
        cli_note(c->cli, "warning: " CPU_AES_WARNING);
    i->meta = cli_keep(tc_asprintf("tcp://%s:%d", i->own, CONFIG_PORT_META));
    i->storage = cli_keep(tc_asprintf("tcp://%s:%d", i->own, SETUP_PORT_STORAGE));
    return run(i);
}

static const struct cli_option options[] = {
    {.name = "name", .value = "NAME", .text = "the name of the cluster", .by_default = "tercet", .string = &state.name},
    {.name = "replicas", .alias = "copies", .value = "N", .number = &state.copies, .min = 1, .max = 5, .by_default = "3",
     .text = "or --copies: the replication factor, from 1 to 5; each replica is on a different server"},
    {.name = "address", .value = "ADDRESS", .text = "the IP address at which other hosts reach this one",
     .by_default = "that of the default route's interface", .string = &state.address},
    {.name = "zone", .value = "NAME", .text = "this server's failure domain, such as its rack", .by_default = "the server itself",
     .string = &state.zone},
    {.name = "plaintext", .text = "disable authentication and encryption; anyone who can reach the ports has full access",
     .flag = &state.plaintext},
    {.name = "fast", .value = "DIR", .text = "keep the journal and index of each disk in this directory on an SSD",
     .string = &state.s.fast_option},
    SETUP_OPTIONS(&state.s),
    {0},
};

const struct family init_command = {
    .name = "init",
    .brief = "create a new cluster, with this host as its first server",
    .summary = "Create a new cluster with this host as its first server. Each DIR is the mount point of an empty disk.\n"
               "This writes the configuration and the cluster key, starts a metadata server (TCP port 7101) and a\n"
               "storage node for each disk (ports 7201 and up), and formats the filesystem. Add other servers and\n"
               "disks with `tercet join`. If the command is interrupted, run it again to resume.",
    .examples = "tercet init /srv/disk1                  # on the first server\n"
                "tercet init /srv/disk1 /srv/disk2       # on one with two disks\n"
                "tercet init --zone=rack1 /srv/disk1     # keep the replicas in different racks\n"
                "tercet init --replicas=1 /srv/disk1     # a single-server cluster, without redundancy\n"
                "tercet init --dry-run /srv/disk1        # show the configuration that would be written",
    .options = options,
    .commands = ONE_ROW(.args = "DIR...", .options = "*", .needs = NEEDS_HOST, .changes = true, .on_server = true, .run = start),
};
