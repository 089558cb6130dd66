/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet node: storage nodes as operators see them. list shows them; add, drain, replace, remove and maintenance are a word to
 * the metadata leader (one log entry), which does the rest by itself: this command only watches, and may be stopped.
 * The subcommand fast works on this host instead (setup/node_fast.c).
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "admin/status_documents.h"
#include "admin/node_admin.h"
#include "admin/report.h"
#include "cli/setup/setup.h"
#include "common/env/os_env.h"

#define POLL_MS 250
#define BAR_WIDTH 30
#define STUCK_POLLS 12
#define WATCH_OUTAGE_MS 40000 /* a long move is watched through a restart of the metadata servers */

struct node_cmd {
    struct cli *cli;
    struct env *env;
    struct tool_members m;
    bool json, cancel, no_wait;
    uint32_t node;
    bool watching, drawn;
    const char *error; /* why the leader refused */
    struct setup setup;
    struct node_fast fast;
};

/* ---- list ---------------------------------------------------------------------------------------- */

static void list_human(const json_t *leader)
{
    int width = report_column_width(json_object_get(leader, "stores"), "endpoint", 26);
    int zone_width = report_column_width(json_object_get(leader, "stores"), "zone", 10);
    const json_t *s;
    json_t *same;
    size_t i;

    printf("%-5s %-*s %-12s %-*s %10s %10s %6s %7s  %s\n", "NODE", width, "ADDRESS", "STATE", zone_width, "ZONE", "CAPACITY", "USED",
           "PGS", "MOVING", "HEARTBEAT");
    json_array_foreach(json_object_get(leader, "stores"), i, s)
    {
        uint64_t silent = json_u64(s, "silent_ms", UINT64_MAX);
        const char *zone = json_text(s, "zone", "");
        char capacity[16], used[16], moving[32], heard[32] = "-";

        snprintf(moving, sizeof moving, "+%" PRIu64 "-%" PRIu64, json_u64(s, "coming", 0), json_u64(s, "leaving", 0));
        if (silent < SILENT_MS_MAX)
            snprintf(heard, sizeof heard, "%.1f s ago", (double)silent / 1000);
        printf("%-5" PRIu64 " %-*s %-12s %-*s %10s %10s %6" PRIu64 " %7s  %s\n", json_u64(s, "node", 0),
               width, json_text(s, "endpoint", "?"), node_state(s), zone_width, *zone ? cli_quote(zone) : "-",
               format_bytes(json_u64(s, "capacity", 0), capacity), node_has_reported(s) ? format_bytes(json_u64(s, "used", 0), used) : "-",
               json_u64(s, "pgs", 0), moving, heard);
    }
    same = same_address(json_object_get(leader, "stores"));
    json_array_foreach(same, i, s)
    {
        printf("%s\n  -> %s\n", json_text(s, "what", ""), json_text(s, "cure", ""));
    }
    json_decref(same);
}

static int node_list(struct node_cmd *c)
{
    struct tool_status s;
    int status = 0;

    if (!leader_find(c->env, &c->m, NULL, &s))
        status = cli_failed(c->cli, "%s", tool_no_leader(&s));
    else if (c->json)
        json_print(doc_nodes(s.docs[s.leader]));
    else
        list_human(s.docs[s.leader]);
    tool_status_fini(&s);
    return status;
}

/* ---- a word to the leader -------------------------------------------------------------------------- */

/* Returns an exit status; what there is to say is said. @p: what goes on already, or NULL. */
static int say(struct node_cmd *c, enum node_action verb, const struct node_progress *p)
{
    struct node_admin_result said;
    struct rpc_wait w;
    int status = 0;

    rpc_wait_begin(&w, c->env);
    node_admin_start(c->env, &c->m, c->node, verb, &said, rpc_wait_done, &w);
    rpc_wait(&w);
    c->error = said.error;
    if (p && node_already_applied(p, &said)) {
        free(said.text);
        return 0;
    }
    if (said.refused)
        status = cli_failed(c->cli, "%s", said.text);
    else if (said.text && !c->json)
        printf("%s\n", said.text);
    free(said.text);
    return status;
}

/* ---- watching ---------------------------------------------------------------------------------------- */

static void show(struct node_cmd *c, const struct node_progress *p)
{
    unsigned full = p->of ? (unsigned)(p->done * BAR_WIDTH / p->of) : BAR_WIDTH;

    if (c->json) {
        json_t *o = node_progress_json(p);

        json_dumpf(o, stdout, 0);
        putchar('\n');
        fflush(stdout);
        json_decref(o);
        return;
    }
    if (!isatty(STDOUT_FILENO) && !p->end)
        return;
    printf("%s[%.*s%*s] %3u %%  %" PRIu64 " of %" PRIu64 " placement groups, %" PRIu64 " moving   ", c->drawn ? "\r" : "",
           (int)full, "##############################", (int)(BAR_WIDTH - full), "",
           p->of ? (unsigned)(p->done * 100 / p->of) : 100, p->done, p->of, p->moving);
    c->drawn = true;
    if (p->end)
        putchar('\n');
    fflush(stdout);
}

/* One look. True: that was the last, *ret_status is the exit status. */
static bool look(struct node_cmd *c, struct node_progress *p, const json_t *leader, int *ret_status)
{
    node_progress_update(p, leader);
    if (p->gone) {
        *ret_status = cli_failed(c->cli, "storage node %u was removed or replaced during the operation", c->node);
        return true;
    }
    if (p->off) {
        if (c->drawn)
            putchar('\n');
        *ret_status = cli_failed(c->cli, "the drain of storage node %u was canceled by another command", c->node);
        return true;
    }
    if (p->unheard) {
        *ret_status = say(c, p->verb, p);
        return *ret_status != 0;
    }
    if (p->stuck_for == STUCK_POLLS)
        fprintf(stderr, "%stercet node: %" PRIu64 " placement groups have no node to move to: every other node is down, in maintenance, "
                "failing, nearly full or already holds a replica. The move resumes once a node is available; see `tercet status`\n",
                c->drawn ? "\n" : "", p->stuck);
    if (p->fresh)
        show(c, p);
    return p->end;
}

static int watch(struct node_cmd *c, enum node_action verb)
{
    struct node_progress p = {.node = c->node, .verb = verb};
    bool ended = false;
    int status = 0;

    c->watching = true;
    while (!ended) {
        struct leader_search search = {.limits = {env_now(c->env) + WATCH_OUTAGE_MS * NS_PER_MS, WATCH_OUTAGE_MS}};
        struct tool_status s;

        usleep(POLL_MS * 1000);
        if (!leader_find(c->env, &c->m, &search, &s))
            status = cli_failed(c->cli, "the metadata cluster has lost its leader; the operation resumes automatically once a new one is "
                                "elected");
        ended = status || look(c, &p, s.docs[s.leader], &status);
        tool_status_fini(&s);
    }
    return status;
}

/* A word whose work is watched. */
static int begin(struct node_cmd *c, enum node_action verb)
{
    int status = say(c, verb, NULL);

    return status || c->no_wait ? status : watch(c, verb);
}

/* ---- the command line ---------------------------------------------------------------------------------- */

static int run(struct node_cmd *c, const char *verb, const char *word)
{
    if (strcmp(verb, "list") == 0)
        return node_list(c);
    if (strcmp(verb, "add") == 0)
        return begin(c, NODE_ADD);
    if (strcmp(verb, "drain") == 0)
        return c->cancel ? say(c, NODE_DRAIN_STOP, NULL) : begin(c, NODE_DRAIN);
    if (strcmp(verb, "replace") == 0)
        return begin(c, NODE_REPLACE);
    if (strcmp(verb, "remove") == 0)
        return say(c, NODE_REMOVE, NULL);
    return say(c, strcmp(word, "on") == 0 ? NODE_MAINTENANCE : NODE_MAINTENANCE_STOP, NULL);
}

static int fast_options_refuse(const struct node_cmd *c)
{
    const struct setup *s = &c->setup;

    if (c->fast.force || c->fast.rebuild || s->dry || s->no_systemd || s->system_disk || s->hidden_dir || s->state)
        return cli_usage_error(c->cli, "one of these options applies only to fast; see --help");
    return 0;
}

static int fast_words_check(struct node_cmd *c)
{
    struct cli *cli = c->cli;

    if (cli->cluster_path) /* The last word was taken for a path on a mount. */
        cli->n_args++;
    cli->cluster_path = NULL;
    if (cli->n_args != 3)
        return cli_usage_error(cli, "tercet node fast takes a node ID followed by a directory or none");
    if (c->fast.force && c->fast.rebuild)
        return cli_usage_error(cli, "--force cannot be used with --rebuild, which needs the other replicas");
    return 0;
}

static int run_fast(struct node_cmd *c, const char *servers)
{
    if (servers || c->no_wait)
        return cli_usage_error(c->cli, "--servers and --no-wait do not apply to fast, which runs on the node's own server");
    c->setup.cli = c->cli;
    c->setup.json = c->json;
    c->setup.fast_option = strcmp(c->cli->args[2], "none") == 0 ? NULL : c->cli->args[2];
    c->fast.node = c->node;
    return node_fast(&c->setup, &c->fast);
}

/* The words after the options make sense. */
static bool words_check(struct node_cmd *c, int *ret_status)
{
    static const char *const verbs[] = {"list", "add", "drain", "replace", "remove", "maintenance", "fast"};
    struct cli *cli = c->cli;
    bool known = false, list, maintenance, fast;
    char *end;
    unsigned long n;

    for (size_t i = 0; i < ARRAY_SIZE(verbs); i++)
        known = known || (cli->n_args > 0 && strcmp(cli->args[0], verbs[i]) == 0);
    if (!known) {
        *ret_status = cli_usage_error(cli, "expected a subcommand: list, add, drain, replace, remove, maintenance or fast");
        return false;
    }
    list = strcmp(cli->args[0], "list") == 0;
    maintenance = strcmp(cli->args[0], "maintenance") == 0;
    fast = strcmp(cli->args[0], "fast") == 0;
    *ret_status = fast ? fast_words_check(c) : fast_options_refuse(c);
    if (*ret_status != 0)
        return false;
    if (cli->n_args != (list ? 1 : maintenance || fast ? 3 : 2)) {
        *ret_status = cli_usage_error(cli, "tercet node %s%s", cli->args[0],
                                      list ? " takes no node ID" : maintenance ? " takes a node ID followed by on or "
                                          "off" : " takes one node ID");
        return false;
    }
    if (list)
        return true;
    n = strtoul(cli->args[1], &end, 10);
    if (*end || !n || n > UINT32_MAX) {
        *ret_status = cli_usage_error(cli, "invalid node ID %s: expected a number, as shown by `tercet node list`",
                                      cli_quote(cli->args[1]));
        return false;
    }
    c->node = (uint32_t)n;
    if (maintenance && strcmp(cli->args[2], "on") != 0 && strcmp(cli->args[2], "off") != 0) {
        *ret_status = cli_usage_error(cli, "expected on or off, not %s", cli_quote(cli->args[2]));
        return false;
    }
    if (c->cancel && strcmp(cli->args[0], "drain") != 0) {
        *ret_status = cli_usage_error(cli, "--cancel applies only to drain");
        return false;
    }
    return true;
}

/* For programs, what became of a word that no watch told of. */
static void tell(const struct node_cmd *c, int status)
{
    if (!c->json || !c->node || ((c->watching || c->setup.dry) && status == 0))
        return;
    printf("{\"node\": %u, \"ok\": %s", c->node, status ? "false" : "true");
    if (status && c->error)
        printf(", \"error\": \"%s\"", c->error);
    printf("}\n");
}

int cmd_node(int argc, char **argv)
{
    struct node_cmd c = {0};
    const char *servers = NULL;
    const struct cli_option options[] = {
        {.name = "json", .text = "print the result as JSON, and progress as one object per line", .flag = &c.json},
        {.name = "cancel", .text = "drain: stop the drain and return the node to service", .flag = &c.cancel},
        {.name = "no-wait", .text = "return immediately instead of showing progress", .flag = &c.no_wait},
        {.name = "rebuild", .text = "fast: the old device is lost, so rebuild the node from the other replicas", .flag = &c.fast.rebuild},
        {.name = "force", .text = "fast: restart the node even if files are unavailable meanwhile", .flag = &c.fast.force},
        {.name = "dry-run", .text = "fast: show what would be done without changing anything", .flag = &c.setup.dry},
        {.name = "allow-system-disk", .text = "fast: allow a directory on the root filesystem", .flag = &c.setup.system_disk},
        {.name = "allow-hidden-dir", .text = "fast: allow a directory that systemd sandboxing hides", .flag = &c.setup.hidden_dir},
        {.name = "no-systemd", .text = "fast: use the same setting as for `tercet init` or `tercet join`", .flag = &c.setup.no_systemd},
        {.name = "state", .value = "DIR", .text = "fast: use the same setting as for `tercet init` or `tercet join`",
         .string = &c.setup.state},
        OPTION_SERVERS(&servers),
        {0},
    };
    struct cli cli = {
        .program = "tercet node",
        .synopsis = "(list | add NODE | drain NODE [--cancel] | replace NODE | remove NODE | maintenance NODE on|off) [PATH]\n"
                    "       tercet node fast NODE DIR|none",
        .summary = "Manage storage nodes. NODE is an ID from `tercet node list`, and PATH is any path on a Tercet mount.\n"
                   "  list         show each node's state, zone, space, placement groups and last heartbeat\n"
                   "  add          put a running node into service and follow the rebalancing\n"
                   "  drain        move all data off a node; files remain available\n"
                   "  replace      rebuild a node whose disk was lost, once it is running with an empty directory\n"
                   "  remove       remove a node that is drained, or that is down and has been rebuilt elsewhere\n"
                   "  maintenance  while on, the node's replicas are not rebuilt elsewhere if it goes down\n"
                   "  fast         on the node's server, move its journal and index to DIR on an SSD, or back with none\n"
                   "A new node enters service as soon as it starts. Interrupting this command does not stop the operation.",
        .options = options,
        .config = true,
        .examples = "tercet node list\n"
                    "tercet node drain 4                     # move all data off storage node 4\n"
                    "tercet node remove 4                    # once it is drained\n"
                    "tercet node replace 3                   # after replacing its disk\n"
                    "tercet node add 4                       # return a drained node to service\n"
                    "tercet node fast 4 /srv/ssd             # put an SSD in front of its spinning disk\n"
                    "tercet node maintenance 2 on            # before rebooting its server",
        .takes_path = CLI_PATH_LAST,
    };
    int status = 0;

    c.cli = &cli;
    if (!cli_parse(&cli, argc, argv, &status) || !words_check(&c, &status))
        return status;
    if (strcmp(cli.args[0], "fast") == 0) {
        status = run_fast(&c, servers);
        tell(&c, status);
        return status;
    }
    if (!tool_cluster_open(&cli, servers, &c.m, &status))
        return status;
    if (os_env_new(&(struct os_env_options){.threads = 1}, &c.env) < 0)
        status = cli_failed(&cli, "cannot initialize the event loop");
    else
        status = run(&c, cli.args[0], cli.n_args > 2 ? cli.args[2] : "");
    tell(&c, status);
    os_env_free(c.env);
    tool_members_fini(&c.m);
    return status;
}
