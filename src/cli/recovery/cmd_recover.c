/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet recover: continues from the surviving servers after a majority of the metadata servers, or the quorum of some placement groups, is
 * permanently lost (PROTOCOL 1.11 and 6.8). Without --yes-i-lose-data, it only prints the plan and the files that may have lost data. With
 * it, the command makes this host's metadata server the only one if there is no leader, abandons the storage nodes named by --lost if some
 * placement group has no quorum without them, and saves the list of files in a report (recover.h):
 *
 *   assess ──► save the report ──► recover the metadata ──► assess ──► save the report ──► abandon the nodes ──► complete the report
 *
 * Each step is chosen by the current state of the cluster, which is compared with the saved report, so an interrupted recovery resumes when
 * the command is run again. The files are listed before the nodes are abandoned, while the missing quorum still preserves their state.
 */
#include <inttypes.h>
#include <stdio.h>

#include "cli/recovery/recover.h"
#include "cli/recovery/restore.h"
#include "cli/recovery/running_servers.h"
#include "cli/recovery/saved_metadata.h"
#include "cli/setup/setup.h"

#define PROBE_MS 2000
#define RESTART_MS 120000 /* the recovered server applies its whole log first */
#define NAMED_MAX 1024

struct recover {
    struct setup s;
    struct context *c;
    const struct config_node *own; /* the metadata server of this host, or NULL */
    bool sure;
    bool resumed; /* an earlier run was interrupted */
    uint32_t named[NAMED_MAX]; /* --lost */
    unsigned n_named;

    /* The last assessment. */
    bool has_leader;
    char endpoint[256]; /* of the leader, or else of this host's metadata server */
    struct map *map;
    struct wire_u64s lost; /* the storage nodes that do not respond */
    uint8_t *risks;        /* an enum pg_risk for each placement group */
    uint32_t without_quorum, without_replica;
    struct holder_losses holders;
    uint64_t saved_until; /* the time of the newest metadata on the storage nodes */
    json_t *metadata; /* the report's account of the metadata recovery, or NULL if there is none */
};

/* ---- the metadata cluster ---- */

static const struct meta_status *own_status(const struct recover *r, const struct tool_status *s)
{
    for (unsigned i = 0; r->own && i < s->n; i++) {
        if (r->c->members.ids[i] == r->own->id && s->servers[i].formatted)
            return &s->servers[i];
    }
    return meta_status_none();
}

static bool own_responds(const struct recover *r)
{
    const struct rpc_request req = {.type = MSG_STATUS, .body = &(struct status_req){0}, .timeout_ms = PROBE_MS};
    const char *endpoint = r->own->endpoint;
    struct rpc_answer answer;
    bool responds;

    rpc_ask(r->s.f, &endpoint, 1, &req, &answer);
    responds = answer.frame != NULL;
    rpc_answers_fini(&answer, 1);
    return responds;
}

static bool more_recent(const struct meta_status *a, const struct meta_status *b)
{
    return a->term != b->term ? a->term > b->term : a->last > b->last;
}

static bool is_outdated(const struct tool_status *s)
{
    return tool_leader(s)->history == HISTORY_STATE_OUTDATED;
}

/* Without a leader that serves requests, this host's metadata server must be the only one that responds. */
static int survivor_check(const struct recover *r, const struct tool_status *s, const struct meta_status *own)
{
    const struct cli *cli = r->c->cli;
    uint32_t other = 0, best = 0, up = 0;
    const struct meta_status *newest = own;

    for (unsigned i = 0; i < s->n; i++) {
        if (!s->servers[i].formatted)
            continue;
        if (status_lacks_database(&s->servers[i]))
            return cli_fail(cli, FAIL_REFUSED, "metadata server %" PRIu32 " has no usable database; nothing was changed. Start a server "
                            "whose database is intact. If there is still no leader, stop server %" PRIu32 " and run this command on the "
                            "intact server's host. If no database is intact, rebuild from the data disks as the backup and recovery guide "
                            "describes", r->c->members.ids[i], r->c->members.ids[i]);
        up++;
        other = &s->servers[i] == own ? other : r->c->members.ids[i];
        if (!newest->present || more_recent(&s->servers[i], newest)) {
            newest = &s->servers[i];
            best = r->c->members.ids[i];
        }
    }
    if (!is_outdated(s) && (s->leader >= 0 || own->leader || (other && 2 * up > s->n)))
        return cli_fail(cli, FAIL_AGAIN, "%u of %u metadata servers respond, but no leader serves requests yet; see `tercet status`, then "
                        "run this command again", up, s->n);
    if (best)
        return cli_fail(cli, FAIL_REFUSED, "metadata server %" PRIu32 " is the most recent of those that respond; run this command on its "
                        "host", best);
    if (!r->own)
        return cli_fail(cli, FAIL_UNREACHABLE, "no metadata server responds, and this host has none; run this command on a host whose "
                        "metadata server survived, or name it with --id. If all are lost, see the backup and recovery guide");
    if (!own->present)
        return cli_fail(cli, FAIL_UNREACHABLE, "metadata server %" PRIu32 " on this host does not respond, or has no data; start it with "
                        "`systemctl start tercet-meta@%" PRIu32 "`, then run this command again", r->own->id, r->own->id);
    if (other)
        return cli_fail(cli, FAIL_REFUSED, "metadata server %" PRIu32 " would be abandoned, but still responds. It is not more recent than "
                        "this one, so stop it with `systemctl stop tercet-meta@%" PRIu32 "` on its host, then run this command again",
                        other, other);
    return 0;
}

static json_t *server_json(uint32_t id, const char *endpoint)
{
    return json_pack("{s:I,s:o}", "id", (json_int_t)id, "endpoint", json_name(endpoint));
}

/* For the plan only. The recovery itself compares the stopped server's log with the nodes. */
static int assess_saved(struct recover *r, uint64_t cluster)
{
    struct saved_metadata saved = {.cli = r->c->cli, .f = r->s.f, .cluster = cluster};
    int status = saved_survey(&saved, r->c->members.config, NULL);

    r->saved_until = saved_newest(&saved).last.time;
    saved_metadata_fini(&saved);
    return status;
}

static int assess_survivor(struct recover *r, const struct tool_status *s)
{
    const struct meta_status *own = own_status(r, s);
    int status = survivor_check(r, s, own);
    uint8_t cluster[16] = {0};

    if (status == 0 && r->own) {
        json_t *abandoned = json_array();

        for (unsigned i = 0; i < r->c->members.n; i++) {
            if (r->c->members.ids[i] != r->own->id)
                json_array_append_new(abandoned, server_json(r->c->members.ids[i], r->c->members.endpoints[i]));
        }
        json_decref(r->metadata);
        r->metadata = json_pack("{s:I,s:o}", "survivor", (json_int_t)r->own->id, "abandoned", abandoned);
        snprintf(r->endpoint, sizeof r->endpoint, "%s", r->own->endpoint);
        (void)status_cluster_id(own, cluster);
        r->map = stores_newest_map(r->s.f, r->c->members.config, map_cluster_tag(cluster));
        status = assess_saved(r, map_cluster_tag(cluster));
    }
    return status;
}

static void leader_map(struct recover *r)
{
    r->map = map_new();
    if (context_ask(r->c, &(struct leader_request){.type = MSG_MAP_GET, .body = &(struct map_get_req){0}}, NULL) == 0)
        (void)rpc_apply_map(&r->c->reply.answer, r->map); /* otherwise it stays empty */
}

static bool await_leader(struct recover *r, struct leader_limits limits)
{
    r->has_leader = context_search(r->c, &(struct leader_search){.limits = limits});
    if (r->has_leader)
        snprintf(r->endpoint, sizeof r->endpoint, "%s", r->c->members.endpoints[r->c->reply.found.leader]);
    return r->has_leader;
}

/* Asks the metadata servers, including those that only the storage nodes know of, because the configuration may be out of date. */
static void servers_ask(struct recover *r, struct tool_status *ret)
{
    struct running running = {0};

    tool_status_ask(r->s.f, &r->c->members, PROBE_MS, ret);
    if (ret->leader >= 0)
        return;
    running_add_members(&running, &r->c->members);
    running_search(&running, r->c->cli, r->s.f);
    if (running_learn(&running, &r->c->members)) {
        tool_status_fini(ret);
        tool_status_ask(r->s.f, &r->c->members, PROBE_MS, ret);
    }
    running_fini(&running);
}

/* Finds the leader and its map, or else checks this host's server and takes the storage nodes' map. */
static int assess_metadata(struct recover *r)
{
    struct tool_status s;
    unsigned up;
    int status = 0;

    servers_ask(r, &s);
    up = tool_status_formatted(&s);
    /* After an interrupted run, the configuration may still list the abandoned servers. */
    if (!is_outdated(&s) && (s.leader >= 0 || 2 * up > s.n || (r->resumed && up > 0)))
        (void)await_leader(r, (struct leader_limits){0});
    if (r->has_leader)
        leader_map(r);
    else
        status = assess_survivor(r, &s);
    tool_status_fini(&s);
    return status;
}

/* ---- the storage nodes ---- */

/* Another node at the same address, such as one on a new disk, does not count. A refusal does, because it may be the node's own. */
static bool node_responds(const struct map_store *node, struct rpc_answer *answer)
{
    struct node_status own;
    bool same;

    node_status_parse(tool_answer_json(answer), &own);
    same = own.present ? own.store == node->store : answer->frame != NULL;
    status_fini(&own);
    return same;
}

static void find_lost(struct recover *r)
{
    const struct rpc_request req = {.type = MSG_STORE_STATUS, .body = &(struct status_req){0}, .timeout_ms = PROBE_MS};
    const struct map *m = r->map;
    struct rpc_answer *answers = tc_calloc(m->n_stores, sizeof(*answers));
    const char **endpoints = tc_calloc(m->n_stores, sizeof(*endpoints));

    for (uint32_t i = 0; i < m->n_stores; i++)
        endpoints[i] = m->stores[i].endpoint;
    rpc_ask(r->s.f, endpoints, m->n_stores, &req, answers);
    r->lost.items = tc_calloc(m->n_stores, sizeof(uint64_t));
    for (uint32_t i = 0; i < m->n_stores; i++) {
        if (m->stores[i].state != STORE_REPLACED && !node_responds(&m->stores[i], &answers[i]))
            r->lost.items[r->lost.n++] = m->stores[i].store;
    }
    rpc_answers_fini(answers, m->n_stores);
    free(answers);
    free(endpoints);
}

static bool is_named(const struct recover *r, uint32_t node)
{
    for (unsigned i = 0; i < r->n_named; i++) {
        if (r->named[i] == node)
            return true;
    }
    return false;
}

static bool is_lost(const struct recover *r, uint64_t store)
{
    for (uint32_t i = 0; i < r->lost.n; i++) {
        if (r->lost.items[i] == store)
            return true;
    }
    return false;
}

/* Nodes are abandoned only if some group has no quorum without them. Otherwise the ordinary rebuild loses nothing. */
static bool must_abandon(const struct recover *r)
{
    return r->without_quorum || r->holders.without_quorum;
}

/* The operator must have named exactly the nodes that do not respond, so that none is abandoned that failed after the plan was shown. */
static int named_check(const struct recover *r)
{
    const struct cli *cli = r->c->cli;
    unsigned found = 0, up = 0;

    for (uint32_t i = 0; i < r->map->n_stores; i++) {
        const struct map_store *st = &r->map->stores[i];
        bool named = is_named(r, st->node), lost = is_lost(r, st->store);

        if (st->state == STORE_REPLACED)
            continue;
        found += named;
        up += !lost;
        if (named && !lost)
            return cli_fail(cli, FAIL_REFUSED, "storage node %" PRIu32 " still responds at %s, so it cannot be abandoned; run `tercet "
                            "recover` without --lost to see what is needed now", st->node, st->endpoint);
        if (lost && !named && must_abandon(r) && (r->sure || r->n_named))
            return cli_fail(cli, FAIL_UNREACHABLE, "storage node %" PRIu32 " at %s does not respond; start it, or add it to --lost if it "
                            "is permanently lost", st->node, st->endpoint);
    }
    if (!up)
        return cli_fail(cli, FAIL_UNREACHABLE, "no storage node responds; start the surviving ones, then run this command again");
    if (found < r->n_named && must_abandon(r))
        return cli_fail(cli, FAIL_NOT_FOUND, "--lost names a storage node that is not in the cluster; run `tercet recover` without it to "
                        "see their IDs");
    return 0;
}

static void assessment_clear(struct recover *r)
{
    r->map = map_free(r->map);
    free(TAKE(r->lost.items));
    free(TAKE(r->risks));
    r->lost.n = r->without_quorum = r->without_replica = 0;
}

static int assess(struct recover *r)
{
    int status = 0;

    assessment_clear(r);
    if (r->has_leader)
        leader_map(r);
    else
        status = assess_metadata(r);
    if (status != 0)
        return status;
    if (!r->map || !r->map->pgs)
        return cli_fail(r->c->cli, FAIL_UNREACHABLE, "cannot get the cluster map; start the surviving storage nodes, then run this command "
                        "again");
    find_lost(r);
    r->risks = tc_calloc(r->map->pg_count, 1);
    for (uint32_t i = 0; i < r->map->pg_count; i++) {
        r->risks[i] = (uint8_t)pg_risk_of(r->map, &r->map->pgs[i], r->lost);
        r->without_quorum += r->risks[i] != PG_SAFE;
        r->without_replica += r->risks[i] == PG_NO_REPLICA;
    }
    r->holders = holder_losses(r->map, r->lost);
    if (!r->has_leader && r->holders.in_doubt && !must_abandon(r))
        cli_note(r->c->cli, "storage node %" PRIu32 " does not respond, and may be the only one to know where the data of a storage class "
                 "has moved; if possible, start it before the recovery", r->holders.node);
    return named_check(r);
}

/* ---- the report ---- */

static json_t *lost_nodes_json(const struct recover *r)
{
    json_t *nodes = json_array();

    for (uint32_t i = 0; i < r->lost.n && must_abandon(r); i++) {
        const struct map_store *st = map_store(r->map, r->lost.items[i]);
        json_t *node = server_json(st->node, st->endpoint);
        size_t at = 0;

        json_object_set_new(node, "store", json_sprintf("%016" PRIx64, st->store));
        while (at < json_array_size(nodes) && json_u64(json_array_get(nodes, at), "id", 0) < st->node)
            at++;
        json_array_insert_new(nodes, at, node);
    }
    return nodes;
}

static json_t *command_json(const struct recover *r, const json_t *nodes)
{
    const char *text = "tercet recover";
    const json_t *node;
    size_t i;

    if (r->c->cli->config_given)
        text = cli_keep(tc_asprintf("%s --config=%s", text, cli_quote(r->s.conf)));
    if (strcmp(r->s.state, STATE_DIR_DEFAULT) != 0)
        text = cli_keep(tc_asprintf("%s --state=%s", text, cli_quote(r->s.state)));
    if (r->s.no_systemd)
        text = cli_keep(tc_asprintf("%s --no-systemd", text));
    if (r->c->daemon.id)
        text = cli_keep(tc_asprintf("%s --id=%" PRIu32, text, r->c->daemon.id));
    json_array_foreach(nodes, i, node)
        text = cli_keep(tc_asprintf("%s%s%" PRIu64, text, i ? "," : " --lost=", json_u64(node, "id", 0)));
    return json_name(cli_keep(tc_asprintf("%s --yes-i-lose-data", text)));
}

/* Replaces *@report with one of the last assessment. */
static int report_make(struct recover *r, json_t **report)
{
    json_t *nodes = lost_nodes_json(r);
    const struct stripe_scan stripes = {.map = r->map, .tag = map_cluster_tag(r->map->cluster), .req.down = r->lost};
    int status;

    json_decref(*report);
    *report = json_pack("{s:b,s:b,s:o,s:O?,s:o,s:{s:I,s:I,s:I},s:I}", "needed", true, "complete", false, "command", command_json(r, nodes),
                        "metadata", r->metadata, "lost_nodes", nodes, "placement_groups", "total", (json_int_t)r->map->pg_count,
                        "without_quorum", (json_int_t)r->without_quorum, "without_replica", (json_int_t)r->without_replica, "write_quorum",
                        (json_int_t)r->map->w);
    recover_add_holders(*report, r->holders);
    status = recover_list_files(r->c, r->endpoint, (struct risk_scan_req){.pgs = {r->risks, r->map->pg_count}},
                                r->holders.total && must_abandon(r) ? &stripes : NULL, *report);
    if (!r->has_leader) {
        json_t *own = json_object_get(*report, "known_until"), *saved = json_time(r->saved_until);
        bool newer = r->saved_until && strcmp(json_string_value(saved), json_text(*report, "known_until", "")) > 0; /* Both are in UTC. */

        json_object_set(r->metadata, "known_until", newer ? saved : own);
        json_decref(saved);
        json_object_set_new(r->metadata, "map_epoch", json_integer((json_int_t)r->map->epoch));
    }
    json_object_del(*report, "known_until");
    return status;
}

/* Whether the nodes of an interrupted run's @report have been abandoned, so that its list of files cannot be made again. */
static bool report_applied(const struct recover *r, const json_t *report)
{
    const json_t *nodes = json_object_get(report, "lost_nodes"), *node;
    size_t i;

    json_array_foreach(nodes, i, node)
    {
        if (map_store(r->map, strtoull(json_text(node, "store", ""), NULL, 16)))
            return false;
    }
    return r->has_leader && json_array_size(nodes) > 0;
}

/* Whether the metadata was recovered since @report was saved, which makes the map's epoch leap. */
static bool report_recovered_metadata(const struct recover *r, const json_t *report)
{
    const json_t *metadata = json_object_get(report, "metadata");

    return json_is_object(metadata) && r->map->epoch >= json_u64(metadata, "map_epoch", 0) + MAP_LEAP / 2;
}

/* ---- the steps ---- */

static int recover_metadata(struct recover *r)
{
    int status = setup_stop(&r->s, "meta", r->own->id), started;

    if (status != 0)
        return status;
    status = meta_recover_stopped(r->c, r->own);
    started = setup_start(&r->s, "meta", r->own->id);
    if (status != 0 || started != 0)
        return CLI_FAILED;
    if (!await_leader(r, (struct leader_limits){env_now(r->s.env) + RESTART_MS * NS_PER_MS, RESTART_MS}))
        return cli_fail(r->c->cli, FAIL_NO_LEADER, "metadata server %" PRIu32 " has not become the leader; check its log, then run this "
                        "command again", r->own->id);
    return 0;
}

static int abandon_nodes(struct recover *r)
{
    struct leader_request req = {.type = MSG_ABANDON_NODES, .body = &(struct abandon_nodes){r->lost},
                                 .search.limits.until = env_now(r->s.env) + RESTART_MS * NS_PER_MS};
    int err = context_ask(r->c, &req, NULL);

    if (err == -TC_E_BUSY)
        return cli_fail(r->c->cli, FAIL_REFUSED, "one of the storage nodes still sends heartbeats, so none was abandoned; see `tercet "
                        "status`");
    if (err == -TC_E_VERSION)
        return cli_fail(r->c->cli, FAIL_TOO_OLD, "a server runs an older version, or a metadata server is down; restart the daemons with "
                        "this version, remove lost metadata servers with `tercet meta remove`, then run this command again");
    return err < 0 ? cli_fail(r->c->cli, failure_of(err), "cannot abandon the storage nodes: %s; run this command again",
                              tc_strerror(err)) : 0;
}

static int report_renew(struct recover *r, json_t **report)
{
    int status = report_make(r, report);

    return status != 0 ? status : recover_report_save(r->c->cli, r->s.state, *report);
}

static int report_complete(struct recover *r, json_t *report)
{
    json_object_set_new(report, "complete", json_true());
    return recover_report_save(r->c->cli, r->s.state, report);
}

static int carry_out(struct recover *r, json_t **report)
{
    int status = report_renew(r, report);

    if (status == 0 && !r->has_leader) {
        status = recover_metadata(r);
        if (status == 0)
            status = assess(r);
        if (status == 0)
            status = report_renew(r, report);
    }
    if (status == 0 && must_abandon(r))
        status = abandon_nodes(r);
    if (status == 0)
        json_object_set_new(*report, "salvage", salvage_report(r->c));
    return status != 0 ? status : report_complete(r, *report);
}

static void tell_unneeded(const struct recover *r, bool earlier)
{
    if (r->s.json) {
        json_print(json_pack("{s:b}", "needed", false));
        return;
    }
    printf("Nothing to recover: the metadata cluster has a leader, and every placement group can be read. See `tercet status`.\n");
    if (earlier)
        printf("The report of the last recovery is " RECOVER_REPORT " in %s.\n", cli_quote(r->s.state));
}

/* @report is that of an interrupted run, or NULL. */
static int proceed(struct recover *r, json_t **report)
{
    int status;

    if (!r->metadata && json_is_object(json_object_get(*report, "metadata")))
        r->metadata = json_incref(json_object_get(*report, "metadata"));
    if (report_applied(r, *report))
        status = r->sure ? report_complete(r, *report) : 0;
    else
        status = r->sure ? carry_out(r, report) : report_make(r, report);
    if (status != 0)
        return status;
    if (r->s.json)
        json_print(json_incref(*report));
    else if (r->sure || report_applied(r, *report))
        recover_print_result(*report, r->s.state);
    else
        recover_print_plan(*report);
    return 0;
}

/* Drops the @report of an interrupted run unless there is something to resume. The operator may never have repeated that run. */
static int drop_outdated(struct recover *r, json_t **report)
{
    bool applied = report_applied(r, *report);
    int status = 0;

    if (applied ? !must_abandon(r) : report_recovered_metadata(r, *report))
        return 0;
    if (applied && r->sure) /* This is another failure, and only a complete report is kept beside the next one. */
        status = report_complete(r, *report);
    json_decref(TAKE(*report));
    return status;
}

static int run(struct recover *r)
{
    json_t *report = recover_report_load(r->s.state);
    bool earlier = json_is_true(json_object_get(report, "complete"));
    int status = 0;

    if (earlier)
        json_decref(TAKE(report));
    r->resumed = report != NULL;
    if (r->sure && r->own && json_is_object(json_object_get(report, "metadata")) && !own_responds(r)) /* that run had stopped it */
        status = setup_start(&r->s, "meta", r->own->id);
    if (status == 0)
        status = assess(r);
    if (status == 0)
        status = drop_outdated(r, &report);
    if (status == 0 && r->has_leader && !must_abandon(r) && !report)
        tell_unneeded(r, earlier);
    else if (status == 0)
        status = proceed(r, &report);
    json_decref(report);
    return status;
}

/* ---- the command line ---- */

static int named_parse(struct recover *r, const char *list)
{
    for (const char *at = list; at;) {
        size_t n = strcspn(at, ",");
        struct daemon_name node;

        if (!daemon_name_parse(cli_keep(tc_asprintf("%.*s", (int)n, at)), DAEMON_STORAGE, &node) || r->n_named == NAMED_MAX)
            return cli_usage_error(r->c->cli, "invalid --lost=%s: expected storage node IDs, such as 2,3", cli_quote(list));
        if (!is_named(r, node.id))
            r->named[r->n_named++] = node.id;
        at = at[n] ? at + n + 1 : NULL;
    }
    return 0;
}

static int find_own(struct recover *r)
{
    const struct config *c = r->c->members.config;

    if (!c)
        return cli_fail(r->c->cli, FAIL_CONFIG, "this host is not a server of the cluster; run this command on one");
    for (uint32_t i = 0; i < c->n_metas && !r->own; i++) {
        if (r->c->daemon.id ? c->metas[i].id == r->c->daemon.id : setup_endpoint_local(c->metas[i].endpoint))
            r->own = &c->metas[i];
    }
    if (r->c->daemon.id && !r->own)
        return cli_usage_error(r->c->cli, "%s has no section [meta.%" PRIu32 "]", cli_quote(r->c->cli->config_path), r->c->daemon.id);
    return 0;
}

static struct recover state; /* What it holds lasts until the process exits. */
static const char *lost_nodes, *survivor;

static int start(struct context *c)
{
    struct recover *r = &state;
    int status = survivor && strcmp(survivor, "0") != 0 ? daemon_name_read(c->cli, survivor, DAEMON_META, &c->daemon) : 0;

    r->c = c;
    r->s.dry = !r->sure;
    if (status == 0)
        status = named_parse(r, lost_nodes);
    if (status == 0)
        status = context_connect(c, NEEDS_CLUSTER);
    if (status == 0)
        status = find_own(r);
    if (status == 0)
        status = setup_begin(&r->s, c);
    return status ? status : run(r);
}

static const struct cli_option options[] = {
    {.name = "lost", .value = "NODES", .text = "the storage nodes that are permanently lost, separated by commas", .string = &lost_nodes},
    {.name = "yes-i-lose-data", .text = "carry out the recovery instead of showing it", .flag = &state.sure},
    {.name = "id", .value = "SERVER", .text = "the surviving metadata server", .by_default = "the one on this host", .string = &survivor},
    {.name = "no-systemd", .text = "run the metadata server as a background process instead of a systemd unit",
     .flag = &state.s.no_systemd},
    {.name = "state", .value = "DIR", .text = "where to save the report", .by_default = STATE_DIR_DEFAULT, .string = &state.s.state},
    {0},
};

const struct family recover_command = {
    .name = "recover",
    .brief = "continue from the surviving servers after a majority is permanently lost",
    .summary = "Continue from the surviving servers after a majority of the metadata servers, or of the replicas of\n"
               "some data, is permanently lost. Run it on a surviving server. Without --yes-i-lose-data, it only shows\n"
               "the plan and the files that may have lost data. If the command is interrupted, run it again to resume.",
    .examples = "tercet recover                               # show the plan and the files at risk\n"
                "tercet recover --lost=2,3 --yes-i-lose-data  # abandon storage nodes 2 and 3, and their metadata servers",
    .options = options,
    .commands = ONE_ROW(.options = "*", .needs = NEEDS_FILES, .changes = true, .on_server = true, .run = start),
};
