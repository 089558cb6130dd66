/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet rebuild HOST,... DIR...: a cluster whose metadata servers are all lost is rebuilt from the metadata backups and Raft log segments
 * on its data disks (PROTOCOL 17.4). The same command line runs on every host:
 *
 *   does the cluster run? ──yes──► this host rejoins it
 *        │ no
 *   prepare this host ──► are all hosts prepared? ──► replay the log onto a backup ──► show the plan ──(--yes)──► load it
 *
 * To prepare a host is to write its configuration and start its storage nodes and, on the first hosts, an empty metadata server. The plan
 * shows how recent the metadata is and what will be lost. The command refuses if a metadata server without a leader still has the metadata
 * or, unless --without-quorum is given, if too many disks are missing to locate the data. Every step starts from what it finds, so the
 * command can be run again at any point and on any of the hosts.
 */
#include <inttypes.h>

#include "cli/recovery/rebuild.h"
#include "cli/recovery/recover.h"
#include "cli/recovery/restore.h"
#include "cli/recovery/running_servers.h"

#define AWAIT_NS (60 * NS_PER_S)

/* ---- is there anything to rebuild? ---- */

/* Adds to @ret the metadata servers that hold this cluster's metadata, at any address that the disks found so far know of. */
static bool survivors_find(const struct rebuild *r, struct running *running, struct tool_members *ret)
{
    struct config *c = NULL;
    char err[600];

    running_add_members(running, &r->c->members);
    if (config_load(r->s.conf, &c, err, sizeof err) == 0)
        running_add_config(running, c);
    config_free(c);
    for (uint32_t i = 0; i < r->n_disks; i++)
        running_add_map(running, r->disks[i].info.map);
    if (r->newest)
        running_add_map(running, r->newest);
    running_search(running, r->s.cli, r->s.f);
    return running_learn(running, ret);
}

static int rejoin(struct rebuild *r, struct tool_members *survivors)
{
    struct tool_status s;
    int status;

    if (leader_find(r->s.f, survivors, NULL, &s) && tool_leader(&s)->history == HISTORY_STATE_OUTDATED) {
        status = cli_fail(r->s.cli, FAIL_REFUSED, "the metadata servers are running, but their metadata is out of date; nothing was "
                          "changed. To bring it up to date, " CURE_OUTDATED);
    } else if (s.leader >= 0) {
        if (!r->s.json && !r->s.dry)
            printf("The cluster is running, so no backup is restored. This host's disks rejoin it.\n");
        status = rebuild_rejoin(r, tool_leader(&s), survivors->endpoints[s.leader]);
        if (status == 0 && r->s.json && !r->s.dry)
            json_print(json_pack("{s:s}", "state", "rejoined"));
    } else {
        status = cli_fail(r->s.cli, FAIL_REFUSED, "the metadata server at %s still has this cluster's metadata, which is newer than any "
                          "backup; nothing was changed. Start the other metadata servers or, if they are lost, run `tercet recover` there",
                          survivors->endpoints[0]);
    }
    tool_status_fini(&s);
    return status;
}

/* ---- the plan ---- */

static bool all_ready(const struct rebuild *r)
{
    for (uint32_t i = 0; i < r->n_hosts; i++) {
        if (!r->hosts[i].ready)
            return false;
    }
    return true;
}

static int tell_waiting(const struct rebuild *r)
{
    json_t *waiting = json_array();
    const char *names = "";
    int status = 0;

    for (uint32_t i = 0; i < r->n_hosts; i++) {
        if (!r->hosts[i].ready) {
            names = cli_keep(tc_asprintf("%s%s%s", names, *names ? ", " : "", cli_quote(r->hosts[i].name)));
            json_array_append_new(waiting, json_name(r->hosts[i].name));
        }
    }
    if (r->yes)
        status = cli_fail(r->s.cli, FAIL_UNREACHABLE, "the rebuild has not started, because these hosts are not prepared: %s. Run this "
                          "command there with the same list of hosts and the same key. If a host is lost, leave it out of the list", names);
    else if (r->s.json)
        json_print(json_pack("{s:s,s:O}", "state", "waiting", "waiting_for", waiting));
    else
        printf("This host is prepared. Run the same command, with the same key, on: %s\n", names);
    json_decref(waiting);
    return status;
}

/* Every node must be able to say which snapshots were deleted after the backup, unless it has seen nothing after the backup. */
static bool snapshots_are_safe(const struct rebuild *r, const struct dump_input *in)
{
    uint64_t epoch = dump_input_state(in, PLACEMENT_NODES).map_epoch;

    for (uint32_t i = 0; i < r->n_nodes; i++) {
        if (!r->nodes[i].knows_snapshots && r->nodes[i].map_epoch > epoch)
            return false;
    }
    return dump_input_level(in) >= LEVEL_REBUILD;
}

/* The numbers of the storage nodes whose disks were not found. The caller drops the array. */
static json_t *missing_nodes(const struct rebuild *r)
{
    json_t *missing = json_array();

    for (uint32_t i = 0; i < r->newest->n_stores; i++) {
        const struct map_store *st = &r->newest->stores[i];

        if (st->state != STORE_REPLACED && !rebuild_found(r, st->store))
            json_array_append_new(missing, json_integer(st->node));
    }
    return missing;
}

static uint64_t age_of(const struct rebuild *r, uint64_t time)
{
    uint64_t now = env_realtime(r->s.env);

    return (now - MIN(now, time)) / NS_PER_S;
}

static void tell_plan(const struct rebuild *r, const struct dump_input *in, const struct saved_backup *copy, const json_t *missing)
{
    uint64_t time = MAX(in->head.time, copy->info.time), age = age_of(r, time);
    uint64_t unit = age >= UINT64_C(2) * 86400 ? 86400 : age >= 7200 ? 3600 : age >= 120 ? 60 : 1;
    char when[TIME_TEXT], taken[TIME_TEXT], size[16], ago[DURATION_TEXT];
    const json_t *node;
    size_t k;

    printf("Cluster %s: found %" PRIu32 " data disk%s on %" PRIu32 " host%s.\n",
           cli_quote_n(in->head.genesis.name.p, in->head.genesis.name.n), r->n_nodes, plural(r->n_nodes), r->n_hosts, plural(r->n_hosts));
    json_array_foreach(missing, k, node)
        printf("The disk of storage node %" PRIu64 " is missing. It can rejoin later, but a newer backup on it is then not used.\n",
               (uint64_t)json_integer_value(node));
    printf("The metadata can be restored as of %s, %s ago (%s backup of %s on %s, and %" PRIu64 " later log entries).\n\n"
           "The log is saved within seconds of each change. Whatever changed in the metadata after that time is lost:\n"
           "  - Files created since then lose their names, and their data is saved in /lost+found.\n"
           "  - Renames and changes of attributes are undone.\n"
           "  - Files modified since then have their newer content, normally up to their old size.\n"
           "  - Files deleted since then reappear. Their content is intact if the trash still held it, and zeros otherwise.\n"
           "  - %s\n\n",
           format_time(time, when), format_duration(MAX(age / unit, UINT64_C(1)), unit * NS_PER_S, ago),
           format_bytes(copy->info.bytes, size), format_time(copy->info.time, taken), cli_quote(r->saved.nodes[copy->node].name),
           in->head.index - copy->info.index,
           in->snapshots ? "Snapshots taken since then are lost, and those deleted since then stay deleted."
                         : "ALL snapshots are lost, because the cluster had not been fully upgraded.");
    recover_print_protections(when);
    putchar('\n');
    (void)fflush(stdout);
}

static void tell_end(struct rebuild *r, const struct dump_input *in, const struct saved_backup *copy, json_t *missing)
{
    json_t *salvage = r->yes ? salvage_report(r->c) : NULL;

    if (!r->s.json)
        salvage_print(salvage);
    if (r->s.json) {
        json_t *backup = json_pack("{s:I,s:I,s:I,s:I}", "time", (json_int_t)copy->info.time, "age_s",
                                   (json_int_t)age_of(r, copy->info.time), "index", (json_int_t)copy->info.index, "bytes",
                                   (json_int_t)copy->info.bytes);
        json_t *restored = json_pack("{s:I,s:I}", "time", (json_int_t)MAX(in->head.time, copy->info.time), "index",
                                     (json_int_t)in->head.index);
        json_t *report = json_pack("{s:s,s:o,s:o,s:I,s:O,s:b,s:O*}", "state", r->yes ? "rebuilt" : "planned", "backup", backup,
                                   "restored", restored, "disks", (json_int_t)r->n_nodes, "missing_nodes", missing, "snapshots",
                                   in->snapshots, "salvage", salvage);

        recover_add_holders(report, rebuild_holder_losses(r));
        json_print(report);
    } else if (!r->yes) {
        printf("Nothing has been restored yet. To rebuild the cluster, run this command again with --yes.\n");
    } else {
        printf("The cluster has been rebuilt. Check `tercet status` and `tercet key list`.\n"
               "If the servers' addresses have changed, run `tercet mount %s DIR` on each client.\n", cli_quote(r->hosts[0].name));
        if (rebuild_groups_in_doubt(r) || rebuild_holder_losses(r).without_quorum)
            printf("Some data stays unavailable until the missing disks are back, or you run `tercet recover`.\n");
        else if (json_array_size(missing) > 0)
            printf("Until the missing disks are back or replaced, the cluster is degraded.\n");
    }
    json_decref(salvage);
}

/* ---- carrying it out ---- */

static int placement_take(const struct rebuild *r, struct dump_input *in)
{
    struct config found = {.storages = tc_calloc(r->n_nodes, sizeof(*found.storages)), .n_storages = r->n_nodes};
    struct older_state state = dump_input_state(in, PLACEMENT_NODES);
    int status;

    for (uint32_t i = 0; i < r->n_nodes; i++)
        found.storages[i].endpoint = r->nodes[i].endpoint;
    state.n_stores = 0; /* Their old addresses mean nothing any more. */
    status = stores_map_for_restore(r->s.cli, r->s.f, &found, &state, &in->map);
    free(found.storages);
    return status;
}

/* A node that the newest map no longer lists is never admitted, so it is not waited for. */
static bool nodes_are_up(const struct meta_status *leader, void *arg)
{
    const struct rebuild *r = arg;

    for (uint32_t i = 0; i < r->n_nodes; i++) {
        bool up = !map_store_there(r->newest, r->nodes[i].store);

        STATUS_FOREACH(st, leader->stores)
            up = up || (strcmp(st->endpoint, r->nodes[i].endpoint) == 0 && st->state == NODE_UP);
        if (!up)
            return false;
    }
    return true;
}

static int load(struct rebuild *r, struct dump_input *in)
{
    struct leader_search search = {.accept = nodes_are_up, .arg = r};
    bool begun = false;
    int status = load_check(r->c, in, &begun);

    if (status == 0)
        status = placement_take(r, in);
    if (status == 0)
        status = load_run(r->c, in, begun);
    search.limits.until = env_now(r->s.env) + AWAIT_NS;
    if (status != 0 || context_search(r->c, &search))
        return status;
    return cli_fail(r->s.cli, FAIL_INCOMPLETE, "the metadata has been restored, but not all storage nodes have come up; see `tercet "
                    "status`");
}

/* The cluster would admit only one of two disks that hold the same node, and not necessarily the newer one. */
static int copies_check(const struct rebuild *r)
{
    for (const struct rebuild_node *a = r->nodes; a < r->nodes + r->n_nodes; a++) {
        for (const struct rebuild_node *b = r->nodes; b < a; b++) {
            if (a->store == b->store)
                return cli_fail(r->s.cli, FAIL_REFUSED, "the rebuild has not started, because the disks at %s and %s are copies of one "
                                "storage node. Keep the one that was in use last, stop the other's daemon, and run this command without it",
                                b->endpoint, a->endpoint);
        }
    }
    return 0;
}

static int refuse_doubt(const struct rebuild *r, uint32_t groups, uint32_t total, const char *kind)
{
    return cli_fail(r->s.cli, FAIL_UNCONFIRMED, "the rebuild has not started, because %" PRIu32 " of %" PRIu32 " %s groups have too few of "
                    "their disks here to tell where their data is. Add the hosts with the missing disks to the list. If those disks are "
                    "permanently lost, add --without-quorum", groups, total, kind);
}

static int restore(struct rebuild *r)
{
    uint32_t in_doubt = rebuild_groups_in_doubt(r);
    const struct holder_losses holders = rebuild_holder_losses(r);
    const struct saved_backup *copy = NULL;
    struct dump_input in = {0};
    json_t *missing;
    int status;

    if (copies_check(r) != 0)
        return CLI_FAILED;
    if (in_doubt && !r->without_quorum)
        return refuse_doubt(r, in_doubt, r->newest->pg_count, "placement");
    if (holders.in_doubt && !r->without_quorum)
        return refuse_doubt(r, holders.in_doubt, holders.total, "holder");
    status = saved_fetch_backup(&r->saved, r->s.state, &in, &copy);
    if (status == 0 && copy)
        status = saved_continue(&r->saved, r->s.state, &in);
    if (status != 0 || !copy) {
        dump_input_fini(&in);
        return status ? status : cli_fail(r->s.cli, FAIL_NOT_FOUND, "none of the disks has an intact metadata backup. Keep the disks; if "
                                          "you have a dump, restore it with `tercet meta load FILE` on this host");
    }
    saved_note_gap(&r->saved, &(struct backup_info){.term = in.head.term, .index = in.head.index, .time = in.head.time});
    in.snapshots = snapshots_are_safe(r, &in);
    missing = missing_nodes(r);
    if (!r->s.json)
        tell_plan(r, &in, copy, missing);
    if (in_doubt)
        cli_note(r->s.cli, "%" PRIu32 " placement groups will have no quorum until you run `tercet recover`", in_doubt);
    if (holders.without_quorum)
        cli_note(r->s.cli, "%" PRIu32 " holder groups of the storage classes have too few disks to be rebuilt, and will wait until you run "
                 "`tercet recover`", holders.without_quorum);
    status = r->yes ? load(r, &in) : 0;
    if (status == 0)
        tell_end(r, &in, copy, missing);
    json_decref(missing);
    dump_input_fini(&in);
    return status;
}

static int run(struct rebuild *r)
{
    struct running running = {.cluster = map_cluster_tag(r->own_map->cluster)};
    struct tool_members survivors = {0};
    int status = rebuild_wrote_config(r) ? setup_start_known(&r->s) : 0;

    if (status == 0 && !survivors_find(r, &running, &survivors))
        status = rebuild_prepare(r);
    if (status == 0 && survivors.n == 0 && !r->s.dry) {
        rebuild_survey(r);
        if (!survivors_find(r, &running, &survivors)) /* The other hosts' disks may know of newer addresses. */
            status = all_ready(r) ? restore(r) : tell_waiting(r);
    }
    if (survivors.n > 0)
        status = rejoin(r, &survivors);
    tool_members_fini(&survivors);
    running_fini(&running);
    return status;
}

/* ---- the command line ---- */

static struct rebuild state; /* What it holds lasts until the process exits. */

static int start(struct context *c)
{
    const struct cli *cli = c->cli;
    int status;

    if (cli->n_args > REBUILD_DISKS_MAX + 1 || strchr(cli->args[0], '/'))
        return cli_usage_error(cli, "expected all hosts, and then this host's data disks: tercet rebuild HOST,HOST,... DIR...");
    state.c = c;
    status = setup_begin_server(&state.s, c);
    if (status == 0)
        status = rebuild_look(&state, cli->args[0], cli->args + 1, (uint32_t)cli->n_args - 1);
    if (status == 0)
        status = run(&state);
    rebuild_survey_fini(&state);
    return status;
}

static const struct cli_option options[] = {
    {.name = "yes", .text = "restore the backup; without this, the command only prepares the host and shows the plan", .flag = &state.yes},
    {.name = "without-quorum", .text = "continue although placement groups have permanently lost a quorum of their disks",
     .flag = &state.without_quorum},
    {.name = "address", .value = "ADDRESS", .text = "this host's IP address, if its name resolves to a loopback address here",
     .string = &state.address},
    {.name = "fast", .value = "DIR", .text = "where the disks' fast device is mounted now, if that has changed",
     .string = &state.s.fast_option},
    SETUP_OPTIONS(&state.s),
    {0},
};

const struct family rebuild_command = {
    .name = "rebuild",
    .brief = "rebuild a cluster from its data disks after all system disks were lost",
    .summary = "Rebuild a cluster from its data disks after all of its metadata servers were lost. The hosts may have new\n"
               "addresses. Each needs the cluster key in /etc/tercet/key and its data disks mounted at DIR.\n"
               "\n"
               "Run the command on every host, with the same list of hosts. The first three run the metadata servers.\n"
               "Once all are prepared, it shows how recent the saved metadata is and what will be lost. Then run it\n"
               "with --yes on any one host. If it is interrupted, run it again to resume. If the cluster is already\n"
               "running, this host's disks rejoin it.",
    .examples = "tercet rebuild m1,m2,m3 /srv/disk1        # on m1, m2 and m3\n"
                "tercet rebuild m1,m2,m3 /srv/disk1 --yes  # then on one of them",
    .options = options,
    .commands = ONE_ROW(.args = "HOST,HOST,... DIR...", .options = "*", .needs = NEEDS_HOST, .changes = true, .on_server = true,
                        .run = start),
};
