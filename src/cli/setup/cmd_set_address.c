/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet set-address: moves this host's daemons to another IP address.
 *
 * The daemons are stopped, the configuration is rewritten, and they are started again, so a daemon never runs with an address that the file
 * does not have, and an interrupted run can be repeated. Storage nodes register their new address themselves. The metadata server's is
 * recorded by the leader, and the daemons of the other hosts copy it into their configurations (config_updater.h).
 *
 * The new address is the argument, or else the one from which this host reaches the cluster. The command first checks the address and the
 * ports, and that restarting working daemons is safe. It ends by waiting until the cluster uses the new address. If several servers have
 * moved, it also corrects their addresses in this host's configuration and at the leader. --dry-run only shows the new configuration.
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "cli/setup/setup.h"

#define AWAIT_NS (60 * NS_PER_S)
#define ELECTION_MS 20000 /* the servers first have to find each other */
#define POLL_MS 250
#define ASK_MS 2000

struct own_daemon {
    const char *kind;
    const struct config_node *node;
    const char *endpoint; /* the new one */
    bool meta;
};

struct move {
    struct setup s;
    const char *from, *servers;
    char old[HOST_MAX_BYTES], address[64];
    char *was, *text; /* the configuration, before and after */
    struct config *conf;
    struct own_daemon daemons[CONFIG_METAS_MAX + CONFIG_STORAGES_MAX];
    unsigned n_daemons;
    struct tool_members m;
    struct tool_status found; /* before anything was changed */
};

static bool changes(const struct move *v)
{
    return strcmp(v->old, v->address) != 0;
}

/* ---- the plan ---- */

static void collect(struct move *v, const char *host)
{
    const struct config *c = v->conf;

    for (uint32_t i = 0; i < c->n_metas + c->n_storages; i++) {
        bool meta = i < c->n_metas;
        const struct config_node *node = meta ? &c->metas[i] : &c->storages[i - c->n_metas];

        if (setup_endpoint_at(node->endpoint, host))
            v->daemons[v->n_daemons++] = (struct own_daemon){.kind = meta ? "meta" : "storage", .node = node, .meta = meta};
    }
}

/* The old address may be gone, so this host's sections are recognized by its storage nodes: init and join list no others. */
static int find_daemons(struct move *v)
{
    const char *port;

    v->was = cli_keep(config_text_read(v->s.conf));
    if (!v->was)
        return cli_fail(v->s.cli, FAIL_CONFIG, "cannot read %s: %s. Run this command on the server whose address has changed",
                        cli_quote(v->s.conf), strerror(errno));
    if (setup_parse(&v->s, v->was, &v->conf) != 0)
        return CLI_FAILED;
    if (v->from && strchr(v->from, ':'))
        setup_address_text(v->from, v->old);
    else if (v->from)
        snprintf(v->old, sizeof v->old, "%s", v->from);
    for (uint32_t i = 0; !v->from && i < v->conf->n_storages; i++)
        if (i == 0 ? endpoint_split(v->conf->storages[0].endpoint, v->old, &port) < 0
                   : !setup_endpoint_at(v->conf->storages[i].endpoint, v->old))
            v->old[0] = 0;
    if (!v->old[0])
        return cli_usage_error(v->s.cli, "%s does not tell which daemons run on this host; give its old address with --from",
                               cli_quote(v->s.conf));
    collect(v, v->old);
    for (uint32_t i = 0; v->n_daemons == 0 && i < v->conf->n_metas + v->conf->n_storages; i++) { /* a second run with the same --from */
        const char *endpoint = i < v->conf->n_metas ? v->conf->metas[i].endpoint : v->conf->storages[i - v->conf->n_metas].endpoint;

        if (setup_endpoint_local(endpoint) && endpoint_split(endpoint, v->old, &port) == 0)
            collect(v, v->old);
    }
    if (v->n_daemons == 0)
        return cli_fail(v->s.cli, FAIL_NOT_FOUND, "%s lists no daemon at %s; nothing was changed", cli_quote(v->s.conf), cli_quote(v->old));
    for (unsigned i = 0; i < v->n_daemons; i++) {
        const struct own_daemon *d = &v->daemons[i];

        if (d->meta ? access(d->node->data, F_OK) < 0 : !setup_holds_node(d->node->data))
            return cli_fail(v->s.cli, FAIL_NOT_FOUND, "%s does not hold the data of [%s.%" PRIu32 "]; nothing was changed. Check that its "
                            "disk is mounted and that this is the right host", cli_quote(d->node->data), d->kind, d->node->id);
    }
    return 0;
}

/* Asks the servers of --servers first: an ID is taken only once, and the configuration may be out of date. */
static int find_cluster(struct move *v)
{
    int status = v->servers ? setup_servers(&v->s, v->servers, &v->m) : 0;

    if (status != 0)
        return status;
    if (v->m.n) {
        tool_status_ask(v->s.f, &v->m, ASK_MS, &v->found);
        tool_status_fini(&v->found);
    }
    for (uint32_t i = 0; i < v->conf->n_metas; i++)
        tool_members_learn(&v->m, v->conf->metas[i].id, v->conf->metas[i].endpoint);
    (void)leader_find(v->s.f, &v->m, &(struct leader_search){.limits = {env_now(v->s.env) + 10 * NS_PER_S, ASK_MS}}, &v->found);
    return 0;
}

static int choose_address(struct move *v, const char *given)
{
    int status = 0;

    if (given)
        setup_address_text(given, v->address);
    for (unsigned i = 0; i < v->found.n && !v->address[0]; i++)
        if (v->found.servers[i].present)
            (void)setup_address_towards(v->m.endpoints[i], v->address);
    if (!v->address[0])
        status = setup_default_address(&v->s, v->address);
    if (status == 0)
        status = setup_address_check(&v->s, v->address);
    if (status != 0)
        return status;
    if (!setup_endpoint_local(setup_with_host(":0", v->address)))
        return cli_fail(v->s.cli, FAIL_NOT_FOUND, "%s is not an address of this host; nothing was changed. Configure the network interface "
                        "first", v->address);
    for (unsigned i = 0; i < v->n_daemons; i++)
        v->daemons[i].endpoint = setup_with_host(v->daemons[i].node->endpoint, v->address);
    return 0;
}

static bool is_own(const struct move *v, bool meta, uint64_t id)
{
    for (unsigned i = 0; i < v->n_daemons; i++)
        if (v->daemons[i].meta == meta && v->daemons[i].node->id == id)
            return true;
    return false;
}

/* Another server may be listed at the new address because the two have swapped theirs. It is then silent there. */
static int check_unused(const struct move *v)
{
    STATUS_FOREACH(e, tool_leader(&v->found)->members)
        if (setup_endpoint_at(e->endpoint, v->address) && !is_own(v, true, e->id) &&
            setup_server_at(&v->s, e->endpoint) == e->id)
            return cli_fail(v->s.cli, FAIL_EXISTS, "the cluster has another server at %s; nothing was changed. Change that server's "
                            "address first", v->address);
    return 0;
}

/* A host that still has its old address serves clients, and restarting its daemons is like a reboot. */
static int check_restart(const struct move *v)
{
    struct tolerance verdict;
    struct tool_members m;

    if (v->found.leader < 0 || !setup_endpoint_local(v->daemons[0].node->endpoint))
        return 0;
    for (unsigned i = 0; i < v->n_daemons; i++) {
        char own[64];

        if (!setup_address_towards(v->daemons[i].node->endpoint, own))
            return 0; /* this host is what is missing, perhaps after an interrupted run */
    }
    tool_members_copy(&v->m, &m);
    verdict = setup_verdict(&v->s, &m);
    tool_members_fini(&m);
    if (verdict.level != TOLERANCE_AT_RISK)
        return 0;
    return cli_fail(v->s.cli, FAIL_REFUSED, "this host's daemons have to restart, but %s; nothing was changed. Run this command again once "
                    "`tercet status` shows a healthy cluster", verdict.text);
}

static int check(const struct move *v)
{
    int status = check_unused(v);

    if (status == 0)
        status = check_restart(v);
    for (unsigned i = 0; i < v->n_daemons && status == 0; i++) {
        const struct own_daemon *d = &v->daemons[i];

        if (d->meta && !setup_endpoint_local(d->node->endpoint) && setup_server_at(&v->s, d->node->endpoint) == d->node->id)
            return cli_fail(v->s.cli, FAIL_REFUSED, "metadata server %" PRIu32 " still responds at %s, so this host is a copy of a running "
                            "server; nothing was changed. Do not start its daemons", d->node->id, d->node->endpoint);
        if (!d->node->listen)
            status = setup_port_check(&v->s, d->endpoint, v->found.leader >= 0 ? v->m.endpoints[v->found.leader] : NULL);
    }
    return status == SETUP_AGAIN ? cli_fail(v->s.cli, FAIL_AGAIN, "the leader stopped responding; nothing was changed. Run this command "
                                            "again")
                                 : status;
}

/* The daemons that the file has at the new address must have left it. Until the cluster tells where they are, they get the old one. */
static void rewrite_displaced(struct move *v, const struct config *conf)
{
    for (uint32_t i = 0; i < conf->n_metas + conf->n_storages; i++) {
        bool meta = i < conf->n_metas;
        const struct config_node *node = meta ? &conf->metas[i] : &conf->storages[i - conf->n_metas];

        if (setup_endpoint_at(node->endpoint, v->address) && !is_own(v, meta, node->id))
            v->text = config_text_set(v->text, meta ? "meta" : "storage", node->id, "endpoint", setup_with_host(node->endpoint, v->old));
    }
}

static bool is_valid(const struct move *v, const char *text, char *err, size_t err_size)
{
    struct config *c = NULL;
    bool valid = config_parse(text, v->s.conf, &c, err, err_size) == 0;

    config_free(c);
    return valid;
}

/* Metadata server @known responds at @endpoint. If the file has a third one there, that one gets the address that becomes free. */
static void rewrite_other(struct move *v, const struct config_node *known, const char *endpoint)
{
    const struct config_node *was;
    struct config *now = NULL;
    char err[600];

    if (config_parse(v->text, v->s.conf, &now, err, sizeof err) < 0)
        return;
    was = config_meta(now, known->id);
    for (const struct config_node *c = now->metas; c < now->metas + now->n_metas; c++) {
        if (c != was && strcmp(c->endpoint, endpoint) == 0 && !is_own(v, true, c->id))
            v->text = config_text_set(v->text, "meta", c->id, "endpoint", was->endpoint);
    }
    v->text = config_text_set(v->text, "meta", known->id, "endpoint", endpoint);
    config_free(now);
}

/* @conf is the parsed form of v->was. */
static void rewrite(struct move *v, const struct config *conf)
{
    char err[600];

    free(v->text);
    v->text = tc_strdup(v->was);
    for (unsigned i = 0; i < v->n_daemons && changes(v); i++) {
        const struct own_daemon *d = &v->daemons[i];

        v->text = config_text_set(v->text, d->kind, d->node->id, "endpoint", d->endpoint);
        if (d->node->zone && strcmp(d->node->zone, v->old) == 0) /* a disk that joins later gets the new address as its zone */
            v->text = config_text_set(v->text, d->kind, d->node->id, "zone", v->address);
        if (d->node->listen && setup_endpoint_at(d->node->listen, v->old))
            v->text = config_text_set(v->text, d->kind, d->node->id, "listen", setup_with_host(d->node->listen, v->address));
    }
    if (changes(v) && !is_valid(v, v->text, err, sizeof err))
        rewrite_displaced(v, conf);
    for (unsigned i = 0; i < v->found.n && (changes(v) || v->found.leader < 0); i++) { /* the other servers may have moved too */
        const struct config_node *known = config_meta(conf, v->found.servers[i].id);
        const char *endpoint = v->found.servers[i].endpoint;

        if (known && config_endpoint_ok(endpoint) && !is_own(v, true, known->id) &&
            strcmp(known->endpoint, v->m.endpoints[i]) != 0 && strcmp(known->endpoint, endpoint) != 0)
            rewrite_other(v, known, endpoint);
    }
}

/* ---- the change ---- */

/* Until they were stopped, the daemons may have updated the file's list of metadata servers. */
static int write_config(struct move *v)
{
    char *now = cli_keep(config_text_read(v->s.conf)), err[600];
    struct config *conf = NULL;

    if (now && config_parse(now, v->s.conf, &conf, err, sizeof err) == 0) {
        v->was = now;
        rewrite(v, conf);
        config_free(conf);
    }
    return setup_write(&v->s, v->s.conf, v->was, v->text);
}

static int restart(struct move *v)
{
    bool differs = strcmp(v->was, v->text) != 0;
    int status = 0;

    for (unsigned i = v->n_daemons; differs && status == 0 && i-- > 0;)
        status = setup_stop(&v->s, v->daemons[i].kind, v->daemons[i].node->id);
    if (differs && status == 0)
        status = write_config(v);
    if (status == SETUP_AGAIN)
        return cli_fail(v->s.cli, FAIL_AGAIN, "%s was modified meanwhile, and this host's daemons are stopped; run this command again",
                        cli_quote(v->s.conf));
    for (unsigned i = 0; i < v->n_daemons && status == 0; i++)
        status = setup_start(&v->s, v->daemons[i].kind, v->daemons[i].node->id);
    return status;
}

/* Whether the cluster lists metadata server @id at @endpoint. If not, the leader is asked to, and *@why has its objection. */
static bool record(struct move *v, const struct meta_status *leader, uint32_t id, const char *endpoint, const char **why)
{
    const struct status_member *listed = status_find_member(&leader->group, id);
    struct meta_change_result c;

    if (!listed || strcmp(listed->endpoint, endpoint) == 0)
        return true;
    c = setup_change(&v->s, &v->m, META_MOVE, id, endpoint);
    if (c.text)
        *why = c.status == -TC_E_INVAL ? "the leader runs an older version; upgrade the metadata servers" : c.text;
    return false;
}

/* Servers that moved while there was no quorum could not record their own address, and the leader does not always notice.
 * Every move is requested, because one may have to wait for another that frees its address. */
static bool record_others(struct move *v, const struct meta_status *leader, const char **why)
{
    bool recorded = true;

    STATUS_FOREACH(m, leader->members) {
        const struct status_member *listed = status_find_member(&leader->group, m->id);
        const char *actual = m->id == leader->id ? leader->endpoint : m->endpoint;

        if (!is_own(v, true, m->id) && listed && *actual && strcmp(listed->endpoint, actual) != 0 &&
            setup_server_at(&v->s, listed->endpoint) != m->id && setup_server_at(&v->s, actual) == m->id)
            recorded = record(v, leader, m->id, actual, why) && recorded;
    }
    return recorded;
}

static bool is_back(struct move *v, const struct meta_status *leader, uint64_t since, const char **why)
{
    bool back = record_others(v, leader, why);

    for (unsigned i = 0; i < v->n_daemons; i++) {
        const struct own_daemon *d = &v->daemons[i];
        const struct status_node *st = status_find_node(leader, d->node->id);
        const struct status_member *m = status_find_member(&leader->members, d->node->id);

        if (d->meta)
            back = record(v, leader, d->node->id, d->endpoint, why) && back &&
                   (!m || m->silent_ms <= (env_now(v->s.env) - since) / NS_PER_MS);
        else
            back = back && st && strcmp(st->endpoint, d->endpoint) == 0 && setup_store_up(&v->s, st, since);
    }
    return back;
}

static int await(struct move *v)
{
    uint64_t since = env_now(v->s.env);
    struct tool_members others = v->m;
    const char *why = NULL;
    int status = SETUP_AGAIN;

    v->m = (struct tool_members){0};
    for (unsigned i = 0; i < v->n_daemons; i++)
        if (v->daemons[i].meta)
            tool_members_add(&v->m, v->daemons[i].node->id, v->daemons[i].endpoint);
    for (unsigned i = 0; i < others.n; i++)
        if (!tool_members_have(&v->m, others.endpoints[i])) /* Another server may be there now, so each says its own ID. */
            tool_members_add(&v->m, 0, others.endpoints[i]);
    tool_members_fini(&others);
    while (status == SETUP_AGAIN) {
        struct leader_search search = {.limits = {env_now(v->s.env) + ELECTION_MS * NS_PER_MS, ASK_MS}};
        struct tool_status t;

        if (!leader_find(v->s.f, &v->m, &search, &t))
            status = cli_fail(v->s.cli, FAIL_NO_LEADER, "this host's daemons now run at %s, but the cluster has no quorum yet. If other "
                              "servers have changed their address too, run `tercet set-address --servers=%s` on each of them. Otherwise "
                              "start the servers that are down, and run this command again", v->address, v->address);
        else if (is_back(v, tool_leader(&t), since, &why))
            status = 0;
        else if (env_now(v->s.env) - since > AWAIT_NS)
            status = cli_fail(v->s.cli, FAIL_INCOMPLETE, "the cluster does not use the new address yet%s%s. Check `tercet status`, then "
                              "run this command again", why ? ": " : "", why ? why : "");
        else
            (void)fiber_sleep_ms(v->s.f, POLL_MS);
        tool_status_fini(&t);
    }
    return status;
}

static int run(struct move *v, const char *given)
{
    struct tolerance verdict;
    char err[600];
    int status = find_daemons(v);

    if (status == 0)
        status = find_cluster(v);
    if (status == 0)
        status = choose_address(v, given);
    if (status == 0 && changes(v))
        status = check(v);
    if (status != 0)
        return status;
    rewrite(v, v->conf);
    if (!is_valid(v, v->text, err, sizeof err))
        return cli_fail(v->s.cli, FAIL_CONFIG, "the new address would make the configuration invalid: %s; nothing was changed", err);
    if (v->s.dry)
        return setup_print_dry(&v->s, v->s.conf, v->text, changes(v) ? "this host's daemons would be restarted at the new address"
                                                                     : "this host's daemons would be started if they are not running");
    if (changes(v) && !v->s.json)
        printf("Moving this host's daemons from %s to %s.\n", cli_quote(v->old), v->address);
    fflush(stdout);
    status = restart(v);
    if (status == 0)
        status = await(v);
    if (status != 0)
        return status;
    verdict = setup_verdict(&v->s, &v->m);
    if (v->s.json) {
        json_print(json_pack("{s:s,s:b,s:s}", "address", v->address, "changed", changes(v), "verdict", tolerance_name(verdict.level)));
        return 0;
    }
    printf("The cluster reaches this host at %s.\n", v->address);
    setup_print_risk(&verdict);
    return 0;
}

/* ---- the command line ---- */

static struct move state; /* What it holds lasts until the process exits. */

static int start(struct context *c)
{
    int status = setup_begin_server(&state.s, c);

    state.s.address_argument = true;
    state.servers = c->servers;
    return status ? status : run(&state, c->cli->n_args ? c->cli->args[0] : NULL);
}

static const struct cli_option options[] = {
    {.name = "from", .value = "ADDRESS", .text = "the old address; needed only with a hand-written configuration", .string = &state.from},
    OPTION_DRY_RUN(&state.s.dry),
    OPTION_ALLOW_PUBLIC(&state.s),
    SETUP_DAEMON_OPTIONS(&state.s),
    {0},
};

const struct family set_address_command = {
    .name = "set-address",
    .brief = "move this server's daemons to another IP address",
    .summary = "Move this server's daemons to another IP address, which the host must already have. The default is the\n"
               "address from which it reaches the other servers. The daemons restart and keep their data, and the other\n"
               "servers and the clients learn the new address. If the command is interrupted, run it again to resume.",
    .notes = "If several servers change their address at once, give those that have moved already with --servers.",
    .examples = "tercet set-address                      # after this host's address has changed\n"
                "tercet set-address 10.0.1.12            # on a host with several addresses\n"
                "tercet set-address --servers=m1         # all servers have changed their address, and m1 is done",
    .options = options,
    .commands = ONE_ROW(.args = "[ADDRESS]", .options = "* servers", .needs = NEEDS_HOST, .changes = true, .on_server = true, .run = start),
};
