/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Plans `tercet join`. From the leader's status and the existing configuration, it chooses the IDs, ports and zone of this host's daemons,
 * builds the text of the new configuration, and checks the disks and ports. It does not write the configuration or start anything.
 *
 * It also decides whether this host runs a metadata server, and refuses a configuration of another host or cluster. join_fetch_status(),
 * which all parts of the command use, fetches the leader's status; if the cluster key is missing, it prompts for it and saves it.
 */
#include "cli/setup/join.h"
#include "common/auth/own_key.h"

#include <stdio.h>

#define LEADER_NS (15 * NS_PER_S)
#define FAILOVER_NS (45 * NS_PER_S) /* Once the join is under way, it outlasts several elections. */

/* ---- the cluster's status ---- */

int join_fetch_status(struct join *j)
{
    uint64_t began = env_now(j->s.env);
    bool blank = false, answers = false;
    struct tool_status t;

    status_fini(&j->doc);
    while (env_now(j->s.env) - began < (j->contacted ? FAILOVER_NS : LEADER_NS) && !j->doc.present) {
        if (j->interrupted)
            return cli_fail(j->s.cli, FAIL_INTERRUPTED, "interrupted");
        if (leader_find(j->s.f, &j->m, SETUP_FIRST_CONTACT, &t)) {
            meta_status_copy(&j->doc, tool_leader(&t));
            snprintf(j->leader, sizeof j->leader, "%s", j->m.endpoints[t.leader]);
        }
        answers = answers || tool_status_answers(&t);
        blank = blank || tool_status_formatted(&t) < tool_status_answers(&t);
        tool_status_fini(&t);
        if (!answers && own_key_refusal()) {
            own_key_refused("");
            if (setup_ask_key(&j->s, j->host, true)) {
                began = env_now(j->s.env);
                continue;
            }
            return cli_fail(j->s.cli, FAIL_KEY, "joining %s requires the cluster key, and %s is missing or does not match; nothing was "
                            "changed. Install the key first:\n    ssh %s cat " KEYFILE_PATH " | tercet key install%s%s", j->host,
                            cli_quote(own_key_path()), setup_ssh_host(j->host), own_key()->n > 0 ? " --replace" : "",
                            strcmp(own_key_path(), KEYFILE_PATH) == 0 ? "" : cli_keep(tc_asprintf(" --key=%s", cli_quote(own_key_path()))));
        }
        if (!answers && !j->contacted)
            return setup_no_answer(&j->s, j->host, &j->m);
        if (!j->doc.present)
            (void)fiber_sleep_ms(j->s.f, 250);
    }
    j->contacted = j->contacted || j->doc.present;
    if (j->doc.present)
        return 0;
    return cli_fail(j->s.cli, FAIL_NO_LEADER, blank ? "the cluster at %s is not formatted yet; let `tercet init` finish there first" :
                    "the cluster at %s has no metadata leader; start its other servers, then run this command again", j->host);
}

/* ---- the plan ---- */

bool join_adds_empty_disk(const struct join *j)
{
    for (unsigned i = 0; i < j->n_disks; i++)
        if (j->disks[i].fresh)
            return true;
    return false;
}

unsigned join_meta_servers_max(const struct join *j)
{
    if (replace_member(j)) /* its successor is added before it is removed */
        return CONFIG_METAS_MAX;
    /* Five replicas tolerate two failures only if the metadata cluster does too. */
    return j->metadata || j->doc.n >= SETUP_META_SERVERS_MAX ? SETUP_META_SERVERS_MAX : SETUP_META_SERVERS;
}

static int conf_read(struct join *j)
{
    j->conf = config_free(j->conf);
    return setup_parse(&j->s, j->text, &j->conf);
}

static bool is_elsewhere(const char *endpoint)
{
    char host[HOST_MAX_BYTES];
    struct host_addresses found;
    const char *port;

    return endpoint_split(endpoint, host, &port) == 0 && host_is_numeric(host, &found) && !host_is_loopback(&found) &&
           !setup_endpoint_local(endpoint);
}

/* The commands list only a host's own storage nodes, so one at another address means that the host was cloned or has moved. */
static int check_own_config(const struct join *j)
{
    for (uint32_t i = 0; i < j->conf->n_storages && strstr(j->was, CONFIG_MANAGED_MARK); i++) {
        const struct config_node *c = &j->conf->storages[i];

        if (is_elsewhere(c->endpoint))
            return cli_fail(j->s.cli, FAIL_CONFIG, "%s is the configuration of the server at %s, which is not this host's address; nothing "
                            "was changed. If this host is a clone of that server, disable its daemons, delete that file and %s, and join "
                            "with an empty disk. If its address has changed, run `tercet set-address`", cli_quote(j->s.conf), c->endpoint,
                            cli_quote(j->s.state));
    }
    return 0;
}

/* Starts from the existing configuration or a new one, and updates its list of metadata servers from the leader's status. */
static int plan_members(struct join *j)
{
    struct config_member list[CONFIG_METAS_MAX];
    uint32_t n = 0;
    bool known;

    free(j->text);
    j->was = cli_keep(config_text_read(j->s.conf));
    known = !j->was;
    if (j->was) {
        j->text = tc_strdup(j->was);
        if (conf_read(j) != 0 || check_own_config(j) != 0)
            return CLI_FAILED;
    } else {
        j->text = config_text_begin("join", j->doc.name, j->doc.n, j->doc.w, j->doc.r);
        j->conf = config_new();
    }
    for (uint32_t i = 0; i < j->conf->n_metas; i++) {
        const struct status_member *m = status_find_member(&j->doc.members, j->conf->metas[i].id);

        known = known || (m && strcmp(m->endpoint, j->conf->metas[i].endpoint) == 0);
    }
    if (!known)
        return cli_fail(j->s.cli, FAIL_CONFIG, "%s belongs to a different cluster than %s; nothing was changed. Run `tercet leave` to "
                        "leave that cluster first, or move the file away if the cluster no longer exists", cli_quote(j->s.conf), j->host);
    STATUS_FOREACH(m, j->doc.members) {
        if (n == CONFIG_METAS_MAX)
            break;
        list[n].id = m->id;
        snprintf(list[n++].endpoint, sizeof list[0].endpoint, "%s", m->endpoint);
    }
    j->text = config_text_members(j->text, j->conf, list, n, j->own, j->s.state);
    return j->was ? conf_read(j) : 0; /* A new file is not valid until it has a storage node. */
}

/* Decides whether this host runs a metadata server: it does if it has one already, or if the cluster has too few. */
static int plan_meta(struct join *j)
{
    uint32_t top = 0;

    j->meta = 0;
    j->meta_fresh = false;
    for (uint32_t i = 0; i < j->conf->n_metas; i++) {
        const struct config_node *c = &j->conf->metas[i];

        top = MAX(top, c->id);
        if (setup_endpoint_at(c->endpoint, j->own)) {
            j->meta = c->id;
            snprintf(j->meta_endpoint, sizeof j->meta_endpoint, "%s", c->endpoint);
        }
    }
    if (j->meta || j->doc.members.n >= join_meta_servers_max(j))
        return 0;
    if (setup_sandbox_check(&j->s, j->s.state) != 0)
        return CLI_FAILED;
    j->meta = top + 1;
    j->meta_fresh = true;
    snprintf(j->meta_endpoint, sizeof j->meta_endpoint, "tcp://%s:%d", j->own, CONFIG_PORT_META);
    j->text = setup_text_add_meta(&j->s, j->text, j->meta, j->meta_endpoint);
    return conf_read(j);
}

/* The zone that the host's other disks have, or that was given, or the named zone of the host that it replaces, or else its address. */
static int plan_zone(struct join *j)
{
    const char *zone = j->zone_option;
    struct host_addresses address;

    for (uint32_t i = 0; i < j->conf->n_storages; i++) {
        const struct config_node *c = &j->conf->storages[i];

        if (!setup_endpoint_at(c->endpoint, j->own))
            continue;
        if (setup_zone_agrees(&j->s, j->zone_option, c) != 0)
            return CLI_FAILED;
        zone = zone ? zone : c->zone;
    }
    STATUS_FOREACH(st, j->doc.stores) {
        if (j->replace && !zone && *st->zone && !host_is_numeric(st->zone, &address) && setup_endpoint_at(st->endpoint, j->old))
            zone = st->zone;
    }
    snprintf(j->zone, sizeof j->zone, "%s", zone && *zone ? zone : j->own);
    return 0;
}

static bool port_used(const struct join *j, const char *endpoint)
{
    for (uint32_t i = 0; i < j->conf->n_storages; i++)
        if (strcmp(j->conf->storages[i].endpoint, endpoint) == 0)
            return true;
    return false;
}

bool join_taken(const struct join *j, uint32_t node, const char *endpoint)
{
    const struct status_node *st = status_find_node(&j->doc, node);

    return st && strcmp(st->endpoint, endpoint) != 0 && setup_marked(&j->s, "storage", node);
}

/* A disk that has been used brings its fast device with it. */
static int plan_fast(struct join *j, const struct disk *d)
{
    bool used = setup_holds_node(d->dir);
    char found[PATH_MAX];
    int status = used ? setup_fast_find(&j->s, d->dir, found) : setup_fast_check(&j->s, d->dir, 0);

    if (status == 0)
        status = setup_fast_configure(&j->s, &j->text, d->node, used ? found : j->s.fast);
    return status ? status : conf_read(j);
}

static int plan_disk(struct join *j, struct disk *d)
{
    uint32_t top = 0;

    for (uint32_t i = 0; i < j->conf->n_storages; i++) {
        const struct config_node *c = &j->conf->storages[i];

        top = MAX(top, c->id);
        if (strcmp(c->data, d->dir) != 0 || is_elsewhere(c->endpoint))
            continue;
        d->node = c->id;
        snprintf(d->endpoint, sizeof d->endpoint, "%s", c->endpoint);
        if (!join_taken(j, c->id, c->endpoint))
            return setup_fast_agrees(&j->s, c);
        d->before = c->id;
    }
    STATUS_FOREACH(st, j->doc.stores)
        top = MAX(top, st->node);
    d->node = d->before ? 0 : replace_node_in(j, d->dir);
    d->fresh = !d->before && !d->node;
    if (d->fresh)
        d->node = replace_next_node(j);
    d->inherited = d->node != 0;
    if (!d->inherited)
        d->node = top + 1;
    if (d->inherited) /* a hand-written configuration may still list the old node */
        j->text = config_text_remove_node(j->text, "storage", d->node);
    if (d->before)
        j->text = config_text_remove_node(j->text, "storage", d->before);
    for (int port = SETUP_PORT_STORAGE; !d->before; port++) {
        snprintf(d->endpoint, sizeof d->endpoint, "tcp://%s:%d", j->own, port);
        if (!port_used(j, d->endpoint))
            break;
    }
    j->text = config_text_add_node(j->text, "storage", d->node, d->endpoint, d->dir, j->zone);
    if (conf_read(j) != 0)
        return CLI_FAILED;
    if (strcmp(config_storage(j->conf, d->node)->data, d->dir) != 0)
        return cli_fail(j->s.cli, FAIL_REFUSED, "the path %s contains characters that a configuration file cannot hold; nothing was "
                        "changed", cli_quote(d->dir));
    if (d->fresh && setup_disk_not_ours(&j->s, &j->doc, d->dir, j->host) != 0)
        return CLI_FAILED;
    if ((d->fresh ? setup_disk_check(&j->s, d->dir) : d->inherited ? setup_sandbox_check(&j->s, d->dir) : 0) != 0)
        return CLI_FAILED;
    return plan_fast(j, d);
}

int join_plan(struct join *j)
{
    int status;

    j->conf = config_free(j->conf);
    status = plan_members(j);
    if (status == 0)
        status = plan_zone(j);
    for (unsigned i = 0; i < j->n_disks; i++) {
        j->disks[i].fresh = j->disks[i].inherited = false;
        j->disks[i].node = j->disks[i].before = 0;
    }
    for (unsigned i = 0; i < j->n_disks && status == 0; i++) /* before an empty disk can take its ID */
        if (replace_node_in(j, j->disks[i].dir))
            status = plan_disk(j, &j->disks[i]);
    for (unsigned i = 0; i < j->n_disks && status == 0; i++)
        if (!j->disks[i].node)
            status = plan_disk(j, &j->disks[i]);
    if (status == 0)
        status = plan_meta(j);
    if (status == 0 && j->meta_fresh)
        status = setup_port_check(&j->s, j->meta_endpoint, j->leader);
    for (unsigned i = 0; i < j->n_disks && status == 0; i++)
        if (j->disks[i].fresh || j->disks[i].inherited)
            status = setup_port_check(&j->s, j->disks[i].endpoint, j->leader);
    return status;
}
