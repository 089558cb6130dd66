/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet names: shows or sets whether metadata operations (create, rename, delete) are asynchronous ("behind") or synchronous ("synced").
 * The setting is the cluster's default, for clients without a mount option of their own. A change is one entry in the Raft log, and clients
 * learn of it with the next cluster map.
 */
#include <stdio.h>
#include <string.h>

#include "admin/meta_servers.h"
#include "cli/tercet.h"
#include "common/env/os_env.h"

#define LEVEL_MS 5000 /* how long a new leader needs to learn the other servers' versions */

struct names_cmd {
    struct cli *cli;
    struct env *env;
    struct tool_members m;
    bool json;
};

static const char *const words[] = {[NAMES_SYNCED] = "synced", [NAMES_BEHIND] = "behind"};

static uint32_t names_of(const char *word)
{
    for (uint32_t i = NAMES_SYNCED; i <= NAMES_BEHIND; i++) {
        if (word && strcmp(word, words[i]) == 0)
            return i;
    }
    return 0;
}

static void print(const struct names_cmd *c, const char *word)
{
    if (c->json)
        printf("{\"names\": \"%s\"}\n", word);
    else if (names_of(word) == NAMES_BEHIND)
        printf("behind: with asynchronous metadata, a create, rename or delete becomes durable a few milliseconds after the call "
               "returns, or on fsync\n");
    else
        printf("synced: with synchronous metadata, a create, rename or delete is durable when the call returns\n");
}

static int show(struct names_cmd *c)
{
    struct tool_status s;
    int status = 0;

    if (!leader_find(c->env, &c->m, NULL, &s))
        status = cli_failed(c->cli, "%s", tool_no_leader(&s));
    else
        print(c, json_text(s.docs[s.leader], "names", "synced")); /* Older releases are always synchronous. */
    tool_status_fini(&s);
    return status;
}

static bool may_pass(int status)
{
    return status == -TC_E_AGAIN || status == -TC_E_BACKPRESSURE || status == -TC_E_VERSION;
}

static int change(struct names_cmd *c, uint32_t names)
{
    const struct cluster_settings body = {.names = names};
    const struct leader_request req = {.type = MSG_SETTINGS, .body = &body, .transient = may_pass, .transient_ms = LEVEL_MS};
    struct leader_reply reply;
    int r = leader_ask(c->env, &c->m, &req, &reply);

    leader_reply_fini(&reply);
    if (r == 0) {
        print(c, words[names]);
        return 0;
    }
    if (r == -TC_E_VERSION || r == -TC_E_BAD_MESSAGE)
        return cli_failed(c->cli, "a metadata server runs an older version or is down; upgrade or start it first. Nothing was changed");
    if (r == -TC_E_UNREACHABLE)
        return cli_failed(c->cli, "the metadata cluster has no leader; see `tercet status`");
    return cli_failed(c->cli, "%s", tc_strerror(r));
}

int cmd_names(int argc, char **argv)
{
    struct names_cmd c = {0};
    const char *servers = NULL;
    const struct cli_option options[] = {
        OPTION_JSON(&c.json),
        OPTION_SERVERS(&servers),
        {0},
    };
    struct cli cli = {
        .program = "tercet names",
        .synopsis = "[--config=FILE | --servers=LIST] [--json] [behind | synced] [PATH]",
        .summary = "Show or set when metadata operations (create, rename, delete) become durable.\n"
                   "  behind  asynchronous: a few milliseconds after the call returns, or on fsync; much faster\n"
                   "  synced  synchronous: before the call returns\n"
                   "Clients apply a change within a second, unless they were mounted with names=, dirsync or sync.\n"
                   "PATH is any path on a Tercet mount.",
        .options = options,
        .config = true,
        .examples = "tercet names                            # show the current mode\n"
                    "tercet names synced                     # switch to synchronous metadata",
        .takes_path = CLI_PATH_LAST,
    };
    int status = 0;

    c.cli = &cli;
    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args > 1 || (cli.n_args == 1 && !names_of(cli.args[0])))
        return cli_usage_error(&cli, "expected behind (asynchronous metadata), synced (synchronous metadata) or no argument");
    if (!tool_cluster_open(&cli, servers, &c.m, &status))
        return status;
    if (os_env_new(&(struct os_env_options){.threads = 1}, &c.env) < 0)
        status = cli_failed(&cli, "cannot initialize the event loop");
    else
        status = cli.n_args ? change(&c, names_of(cli.args[0])) : show(&c);
    os_env_free(c.env);
    tool_members_fini(&c.m);
    return status;
}
