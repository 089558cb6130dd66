/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet node: storage nodes as operators see them. list shows them; add, drain, replace, remove and maintenance are a word to
 * the metadata leader (one log entry), which does the rest by itself: this command only watches, and may be stopped.
 * The subcommand fast works on this host instead (setup/node_fast.c), as does replace if it is given a directory (setup/node_replace.c).
 * The subcommand kind asks the node itself.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "admin/status_documents.h"
#include "admin/node_admin.h"
#include "cli/mount/mount_cluster.h"
#include "cli/setup/setup.h"
#include "common/wire/classes.h"
#include "common/wire/messages/disk_kind.h"

#define POLL_MS 250
#define KIND_TIMEOUT_MS 15000
#define BAR_WIDTH 30
#define STUCK_POLLS 12
#define WAITING_POLLS (30000 / POLL_MS)
#define WATCH_OUTAGE_MS 40000 /* a long move is watched through a restart of the metadata servers */

struct node_cmd {
    struct context *x;
    uint32_t node;
    bool watching, drawn;
    const char *error; /* why the leader refused */
};

static bool cancel, no_wait;
static uint64_t survive;
static struct setup setup;
static struct node_fast fast;
static const char *new_disk;

/* ---- list ---------------------------------------------------------------------------------------- */

static void list_human(const struct meta_status *leader)
{
    struct report same = {.leader = leader};
    int width = 26, zone_width = 10;

    STATUS_FOREACH(n, leader->stores) {
        width = report_widen(width, n->endpoint);
        zone_width = report_widen(zone_width, n->zone);
    }
    printf("%-5s %-*s %-12s %-*s %10s %10s %6s %7s  %-4s  %s\n", "NODE", width, "ADDRESS", "STATE", zone_width, "ZONE", "CAPACITY", "USED",
           "PGS", "MOVING", "KIND", "HEARTBEAT");
    STATUS_FOREACH(n, leader->stores) {
        char capacity[16], used[16], moving[32], heard[32] = "-";

        snprintf(moving, sizeof moving, "+%" PRIu64 "-%" PRIu64, n->coming, n->leaving);
        if (node_has_reported(n))
            snprintf(heard, sizeof heard, "%.1f s ago", (double)n->silent_ms / 1000);
        printf("%-5u %-*s %-12s %-*s %10s %10s %6" PRIu64 " %7s  %-4s  %s\n", n->node, width, n->endpoint, node_state(n), zone_width,
               *n->zone ? cli_quote(n->zone) : "-", format_bytes(n->capacity, capacity),
               node_has_reported(n) ? format_bytes(n->used, used) : "-", n->pgs, moving, *n->kind ? cli_printable(n->kind) : "-", heard);
    }
    report_print_devices(leader);
    json_decref(report_same_address(&same));
    STATUS_FOREACH(p, same.problems)
        printf("%s\n  -> %s\n", p->what, p->cure);
    report_fini(&same);
}

static int list(struct context *c)
{
    int status = context_find_leader(c);

    if (status == 0 && c->json)
        json_print(doc_nodes(context_leader(c)));
    else if (status == 0)
        list_human(context_leader(c));
    return status;
}

/* ---- a word to the leader -------------------------------------------------------------------------- */

static uint32_t accepted(const struct context *c)
{
    return cli_given(c->cli, "survive") ? (uint32_t)survive + 1 : 0;
}

/* Returns an exit status; what there is to say is said. @p: what goes on already, or NULL. */
static int say(struct node_cmd *c, enum node_action verb, const struct node_progress *p)
{
    struct node_admin_result said = verb == NODE_REPLACE ? node_admin_replace(c->x->f, &c->x->members, c->node, NULL, setup.system_disk)
                                                         : node_admin_accept(c->x->f, &c->x->members, c->node, verb, accepted(c->x));

    c->error = said.error;
    cli_keep(said.text);
    if (p && node_already_applied(p, &said))
        return 0;
    if (said.refused)
        return cli_fail(c->x->cli, refusal_failure(said.err), "%s", said.text);
    if (said.text && !c->x->json)
        printf("%s\n", said.text);
    return 0;
}

/* ---- watching ---------------------------------------------------------------------------------------- */

static const char *groups_name(const struct node_cmd *c)
{
    return context_leader(c->x)->layouts.n ? "placement and holder groups" : "placement groups";
}

static void show(struct node_cmd *c, const struct node_progress *p)
{
    unsigned full = p->of ? (unsigned)(p->done * BAR_WIDTH / p->of) : BAR_WIDTH;

    if (c->x->json) {
        json_print_progress(node_progress_json(p), 0);
        return;
    }
    if (!isatty(STDOUT_FILENO) && !p->end)
        return;
    printf("%s[%.*s%*s] %3u %%  %" PRIu64 " of %" PRIu64 " %s, %" PRIu64 " moving   ", c->drawn ? "\r" : "",
           (int)full, "##############################", (int)(BAR_WIDTH - full), "",
           p->of ? (unsigned)(p->done * 100 / p->of) : 100, p->done, p->of, groups_name(c), p->moving);
    c->drawn = true;
    if (p->end)
        putchar('\n');
    fflush(stdout);
}

/* One look. True: that was the last, *ret_status is the exit status. */
static bool look(struct node_cmd *c, struct node_progress *p, const struct meta_status *leader, int *ret_status)
{
    node_progress_update(p, leader);
    if (p->gone) {
        *ret_status = cli_fail(c->x->cli, FAIL_INCOMPLETE, "storage node %u was removed or replaced during the operation", c->node);
        return true;
    }
    if (p->off) {
        if (c->drawn)
            putchar('\n');
        *ret_status = cli_fail(c->x->cli, FAIL_INCOMPLETE, "the drain of storage node %u was canceled by another command", c->node);
        return true;
    }
    if (p->unheard) {
        *ret_status = say(c, p->verb, p);
        return *ret_status != 0;
    }
    if (p->stuck_for == STUCK_POLLS && p->withheld)
        fprintf(stderr, "%stercet node: %" PRIu64 " %s wait, because they would survive fewer failures on the nodes that can take them "
                "now; see `tercet status`\n", c->drawn ? "\n" : "", p->withheld, groups_name(c));
    else if (p->stuck_for == STUCK_POLLS)
        fprintf(stderr, "%stercet node: %" PRIu64 " %s have no node to move to: every other node is down, in maintenance, "
                "failing, nearly full or already holds a replica. The move resumes once a node is available; see `tercet status`\n",
                c->drawn ? "\n" : "", p->stuck, groups_name(c));
    if (p->waiting_for == WAITING_POLLS && !p->stuck)
        fprintf(stderr, "%stercet node: storage node %u keeps its data until every node that now holds a replica has verified it. If the "
                "drain does not advance, see `tercet status`\n", c->drawn ? "\n" : "", c->node);
    if (p->fresh)
        show(c, p);
    if (p->end && p->kept)
        fprintf(stderr, "tercet node: %s\n", cli_keep(node_kept_text(c->node, p->kept)));
    return p->end;
}

static int watch(struct node_cmd *c, enum node_action verb)
{
    struct node_progress p = {.node = c->node, .verb = verb};
    int status = 0;

    c->watching = true;
    for (;;) {
        struct leader_search search = {.limits = {env_now(c->x->env) + WATCH_OUTAGE_MS * NS_PER_MS, WATCH_OUTAGE_MS}};

        usleep(POLL_MS * 1000);
        if (!context_search(c->x, &search))
            return cli_fail(c->x->cli, FAIL_NO_LEADER, "the metadata cluster has lost its leader; the operation resumes automatically "
                            "once a new one is elected");
        if (look(c, &p, context_leader(c->x), &status))
            return status;
    }
}

/* ---- the command line ---- */

/* Prints the outcome for programs, unless the progress or a dry run has shown it. */
static int tell(const struct node_cmd *c, int status)
{
    if (c->x->json && (status || !(c->watching || setup.dry)))
        json_print_line(json_pack("{s:I, s:b, s:s*}", "node", (json_int_t)c->node, "ok", !status, "error", status ? c->error : NULL));
    return status;
}

static int change(struct context *context)
{
    struct node_cmd c = {.x = context, .node = context->daemon.id};
    enum node_action action = (enum node_action)context->command->op;
    int status;

    if (action == NODE_MAINTENANCE && strcmp(context->cli->args[1], "off") == 0)
        action = NODE_MAINTENANCE_STOP;
    if (cancel)
        action = NODE_DRAIN_STOP;
    status = new_disk ? node_replace(context, &setup, c.node, new_disk) : say(&c, action, NULL);
    if (status == 0 && !no_wait && (action == NODE_ADD || action == NODE_DRAIN || action == NODE_REPLACE))
        status = watch(&c, action);
    return tell(&c, status);
}

/* The last argument has always selected the cluster if it is on a Tercet mount, where no disk can be. */
static int check_replace(struct context *c)
{
    static const char *const local[] = {"allow-hidden-dir", "no-systemd", "state"};
    struct cli *cli = c->cli;
    struct mount_cluster mount;
    const int r = cli->cluster_path && cli->n_args == 1 ? mount_cluster_of_path(cli->cluster_path, &mount) : 0;

    if (r == ENODEV || r == ENOENT)
        new_disk = TAKE(cli->cluster_path);
    else if (cli->n_args > 1)
        new_disk = cli->args[1];
    if (new_disk && (c->servers || cli->cluster_path))
        return cli_usage_error(cli, "with DIR, this host's configuration selects the cluster; omit --servers and PATH");
    for (size_t i = 0; i < ARRAY_SIZE(local) && !new_disk; i++) {
        if (cli_given(cli, local[i]))
            return cli_usage_error(cli, "--%s needs DIR, the mount point of the new disk", local[i]);
    }
    return 0;
}

static int kind_failed(struct context *c, const struct status_node *n, int err)
{
    switch (-err) {
    case TC_E_BAD_MESSAGE:
        return cli_fail(c->cli, FAIL_TOO_OLD, "storage node %u runs an older version, which has no disk kinds; upgrade it first", n->node);
    case TC_E_NOSPC:
        return cli_fail(c->cli, FAIL_NO_SPACE, "storage node %u cannot record its kind, because its disk is full; free up space, then run "
                        "this command again", n->node);
    case TC_E_UNREACHABLE:
    case TC_E_DEADLINE:
    case TC_E_WRONG_STORE:
        return cli_fail(c->cli, FAIL_UNREACHABLE, "storage node %u (%s) %s; the kind is recorded on its disk, so run this command again "
                        "once it is back", n->node, n->endpoint, n->state == NODE_DOWN ? "is down" : "does not respond");
    default:
        return cli_fail(c->cli, refusal_failure(err), "cannot set the kind of storage node %u: %s", n->node, tc_strerror(err));
    }
}

static int send_kind(struct context *c, enum disk_kind kind)
{
    const struct status_node *n = status_find_node(context_leader(c), c->daemon.id);
    const struct disk_kind_req body = {.store = n ? n->store : 0, .kind = kind};
    const struct rpc_request req = {.type = MSG_DISK_KIND, .body = &body, .stores = &body.store, .timeout_ms = KIND_TIMEOUT_MS};
    int err;

    if (!n)
        return cli_fail(c->cli, FAIL_NOT_FOUND, "there is no storage node %u; `tercet node list` shows the registered nodes", c->daemon.id);
    err = n->state == NODE_DOWN ? -TC_E_UNREACHABLE : rpc_ask_one(c->f, n->endpoint, &req, NULL);
    if (err < 0)
        return kind_failed(c, n, err);
    if (!c->json)
        printf("storage node %u now has the disk kind %s\n", n->node, disk_kind_name(kind));
    return 0;
}

static int set_kind(struct context *c)
{
    int status = context_find_leader(c);

    if (status == 0)
        status = send_kind(c, strcmp(c->cli->args[1], "ssd") == 0 ? DISK_SSD : DISK_HDD);
    return tell(&(struct node_cmd){.x = c, .node = c->daemon.id}, status);
}

static int move_journal(struct context *c)
{
    setup.fast_option = strcmp(c->cli->args[1], "none") == 0 ? NULL : c->cli->args[1];
    fast.node = c->daemon.id;
    fast.accepts = accepted(c);
    return tell(&(struct node_cmd){.x = c, .node = fast.node}, node_fast(c, &setup, &fast));
}

static const struct cli_option options[] = {
    {.name = "cancel", .text = "stop the drain and return the node to service", .flag = &cancel},
    {.name = "no-wait", .text = "return immediately instead of showing progress", .flag = &no_wait},
    OPTION_SURVIVE(&survive),
    {.name = "rebuild", .text = "the old device is lost, so rebuild the node from the other replicas", .flag = &fast.rebuild},
    {.name = "force", .text = "restart the node even if files are unavailable meanwhile", .flag = &fast.force, .excludes = "rebuild"},
    OPTION_DRY_RUN(&setup.dry),
    {.name = "allow-system-disk", .text = "allow a directory on the root filesystem", .flag = &setup.system_disk},
    {.name = "allow-hidden-dir", .text = "allow a directory that systemd sandboxing hides", .flag = &setup.hidden_dir},
    SETUP_DAEMON_OPTIONS(&setup),
    {0},
};

#define CHANGE(action) .needs = NEEDS_CLUSTER, .changes = true, .run = change, .op = (action)

static const struct subcommand subcommands[] = {
    {"list", NULL, "show each node's state, zone, space, placement groups and last heartbeat", .tolerates = "no-wait cancel",
     .needs = NEEDS_CLUSTER, .run = list},
    {"add", "NODE", "put a running node into service and follow the rebalancing", "no-wait", CHANGE(NODE_ADD)},
    {"drain", "NODE", "move all data off a node; files remain available", "cancel no-wait survive", CHANGE(NODE_DRAIN)},
    {"replace", "NODE [DIR]", "on the node's server, rebuild it on the new disk at DIR; without DIR, approve a node that is waiting",
     "no-wait allow-system-disk allow-hidden-dir no-systemd state", .check = check_replace, CHANGE(NODE_REPLACE)},
    {"remove", "NODE", "remove a node that is drained, or that is down and has been rebuilt elsewhere", "survive", .tolerates = "no-wait",
     CHANGE(NODE_REMOVE)},
    {"maintenance", "NODE on|off", "while on, the node's replicas are not rebuilt elsewhere if it goes down", .tolerates = "no-wait",
     CHANGE(NODE_MAINTENANCE)},
    {"kind", "NODE ssd|hdd", "override the kind of disk that a node has detected", .needs = NEEDS_CLUSTER, .changes = true,
     .run = set_kind},
    {"fast", "NODE DIR|none", "on the node's server, move its journal and index to DIR on an SSD, or back",
     "rebuild force survive dry-run allow-system-disk allow-hidden-dir no-systemd state", .needs = NEEDS_FILES, .changes = true,
     .on_server = true, .run = move_journal},
    {0},
};

const struct family node_command = {
    .name = "node",
    .brief = "list, add, drain, replace and remove storage nodes",
    .summary = "Manage storage nodes. NODE is an ID from `tercet node list`.",
    .notes = "A new node enters service as soon as it starts. Interrupting this command does not stop the operation.",
    .examples = "tercet node list\n"
                "tercet node drain 4                     # move all data off storage node 4\n"
                "tercet node remove 4                    # once it is drained\n"
                "tercet node replace 3 /srv/disk1        # rebuild it on the new disk that is mounted there\n"
                "tercet node add 4                       # return a drained node to service\n"
                "tercet node fast 4 /srv/ssd             # put an SSD in front of its spinning disk\n"
                "tercet node maintenance 2 on            # before rebooting its server",
    .options = options,
    .commands = subcommands,
};
