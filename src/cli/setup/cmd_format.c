/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet format: one genesis, the same for all members of the configuration. First every member is asked:
 * it must answer, and have none. Only then the genesis is sent. If that was interrupted, some members have a genesis
 * and nothing else, not even a leader's first entry; they tell it, and the others are given the same.
 */
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>
#include <sodium.h>

#include "cli/tercet.h"
#include "common/auth/own_key.h"
#include "common/env/resolver.h"

#define ASK_MS 1000       /* the first try of format_await(); later ones have time for several addresses of a name */
#define ASK_MAX_MS 4000
#define WAIT_MAX_S 864000 /* ten days: longer is for ever */

static bool join, if_needed, keyless;
static uint64_t wait_s, trash = TRASH_DEFAULT;
static const char *retention;

/* Does a member serve a filesystem? Others may not have heard yet that a load has ended. */
static bool anyone_serves(const struct tool_status *s)
{
    for (unsigned i = 0; i < s->n; i++) {
        if (s->servers[i].formatted && !s->servers[i].loading)
            return true;
    }
    return false;
}

int format_member_silent(struct context *c, const struct tool_status *s, unsigned i)
{
    if (s->answers[i].status == -TC_E_PERM)
        return cli_fail(c->cli, FAIL_KEY, "metadata server meta.%" PRIu32 " (%s) requires the cluster key for this operation; nothing was "
                        "changed", c->members.ids[i], c->members.endpoints[i]);
    return cli_fail(c->cli, FAIL_UNREACHABLE, "metadata server meta.%" PRIu32 " (%s) does not respond: %s; nothing was changed. Start it, "
                    "then run this command again", c->members.ids[i], c->members.endpoints[i], tc_strerror(s->answers[i].status));
}

/* May the servers be formatted? Returns 0 or an exit status. *@ret_begun is the genesis, in hex, of an interrupted format, or NULL. */
static int format_check_members(struct context *c, const char **ret_begun)
{
    struct tool_status s;
    int status = 0;

    *ret_begun = NULL;
    tool_status_ask(c->f, &c->members, TOOL_TIMEOUT_MS, &s);
    for (unsigned i = 0; i < s.n && status == 0; i++) {
        const struct meta_status *d = &s.servers[i];
        const char *begun = d->has.genesis ? d->genesis : NULL;

        if (!d->present)
            status = format_member_silent(c, &s, i);
        else if (begun && *ret_begun && strcmp(begun, *ret_begun) != 0)
            status = cli_fail(c->cli, FAIL_REFUSED, "the metadata servers were formatted as different clusters (meta.%" PRIu32 " belongs "
                              "to %s); nothing was changed. If they hold no files yet, stop them all, rename their data directories, start "
                              "them and format again", c->members.ids[i], d->cluster);
        else if (d->loading && !anyone_serves(&s))
            status = cli_fail(c->cli, FAIL_REFUSED, "a dump is being loaded; nothing was changed. Let `tercet meta load FILE` finish or, "
                              "to create an empty filesystem instead, stop the metadata servers, rename their data directories and start "
                              "them again");
        else if (!status_is_blank(d) && !begun)
            status = cli_fail(c->cli, FAIL_EXISTS, "metadata server meta.%" PRIu32 " (%s) is already formatted (cluster %s); nothing was "
                              "changed", c->members.ids[i], c->members.endpoints[i], d->cluster);
        else if (d->id != c->members.ids[i])
            status = cli_fail(c->cli, FAIL_CONFIG, "%s identifies itself as meta.%" PRIu32 ", not meta.%" PRIu32 "; nothing was changed. "
                              "Check the configuration", c->members.endpoints[i], d->id, c->members.ids[i]);
        else if (begun && !*ret_begun)
            *ret_begun = cli_keep(tc_strdup(begun));
    }
    tool_status_fini(&s);
    return status;
}

static int format_send(struct context *c, const struct genesis *g)
{
    struct rpc_request req = {.type = MSG_FORMAT, .body = g, .timeout_ms = 2 * TOOL_TIMEOUT_MS};
    struct rpc_answer answers[CONFIG_METAS_MAX];
    unsigned good = 0;
    int status = 0;

    rpc_ask(c->f, (const char *const *)c->members.endpoints, c->members.n, &req, answers);
    for (unsigned i = 0; i < c->members.n; i++)
        good += answers[i].status == 0;
    for (unsigned i = 0; i < c->members.n && status == 0; i++) {
        if (answers[i].status == -TC_E_INVAL && good == 0)
            status = cli_fail(c->cli, FAIL_CONFIG, "metadata server %" PRIu32 " (%s) refuses the settings in [cluster]; nothing was "
                              "changed", c->members.ids[i], c->members.endpoints[i]);
        else if (answers[i].status < 0)
            status = cli_fail(c->cli, FAIL_INCOMPLETE, "metadata server meta.%" PRIu32 " (%s) could not be formatted: %s; %u of %u "
                              "succeeded. %s", c->members.ids[i], c->members.endpoints[i], tc_strerror(answers[i].status), good,
                              c->members.n, 2 * good > c->members.n ? "It will be initialized by the others once it is up"
                                                                     : "Start it and run this command again to resume");
    }
    rpc_answers_fini(answers, c->members.n);
    return status;
}

int format_servers(struct context *c, struct genesis g)
{
    struct member_info members[CONFIG_METAS_MAX] = {0};
    int status;

    if (!g.members.n) {
        g.members.items = members;
        for (unsigned i = 0; i < c->members.n; i++)
            members[g.members.n++] = (struct member_info){.id = c->members.ids[i], .endpoint = wire_str_of(c->members.endpoints[i])};
    }
    status = format_send(c, &g);
    if (status != 0 || context_search(c, NULL))
        return status;
    return cli_fail(c->cli, FAIL_NO_LEADER, "the metadata servers were formatted, but have not elected a leader; see `tercet status`");
}

int format_genesis_begun(struct context *c, const char *hex, struct genesis *g)
{
    size_t n = strlen(hex) / 2, len = 0;
    uint8_t *bytes = wire_arena_alloc(&c->arena, n ? n : 1);
    bool same;

    if (!bytes || sodium_hex2bin(bytes, n, hex, strlen(hex), NULL, &len, NULL) != 0 ||
        wire_decode(slice_of(bytes, len), &genesis_schema, &c->arena, g) < 0 || g->cluster.n != 16)
        return cli_fail(c->cli, FAIL_CORRUPT, "a metadata server reports an invalid record of an interrupted format; nothing was changed. "
                        "Move its data directory aside and restart it");
    same = g->members.n == c->members.n;
    for (unsigned i = 0; same && i < c->members.n; i++) {
        const struct member_info *o = &g->members.items[i];

        same = o->id == c->members.ids[i] && o->endpoint.n == strlen(c->members.endpoints[i]) &&
               memcmp(o->endpoint.p, c->members.endpoints[i], o->endpoint.n) == 0;
    }
    if (!same)
        return cli_fail(c->cli, FAIL_REFUSED, "an earlier format with a different set of metadata servers was interrupted; nothing was "
                        "changed. Use the configuration of that attempt, or stop the servers, rename their data directories and start them "
                        "again");
    return 0;
}

static void print_json(const char *name, const char *cluster, bool formatted)
{
    json_print_line(json_pack("{s:b, s:o, s:s}", "formatted", formatted, "name", json_name(name), "cluster", cluster));
}

/* For jobs that run at each start of a cluster: waits until all members answer, or, with --if-needed, one that serves.
 * Returns whether there is nothing to do; *ret_status is then the exit status. */
static bool format_await(struct context *c, int *ret_status)
{
    uint64_t end = env_now(c->env) + (wait_s ? MIN(wait_s, WAIT_MAX_S) * NS_PER_S : TOOL_TIMEOUT_MS * NS_PER_MS);

    for (uint64_t ask_ms = ASK_MS;; ask_ms = MIN(ask_ms + ASK_MS, (uint64_t)ASK_MAX_MS)) {
        const struct meta_status *there = NULL;
        struct tool_status s;
        unsigned silent;
        bool late, all_answer, misdirected = false;

        tool_status_ask(c->f, &c->members, MIN(ask_ms, MAX((end - MIN(end, env_now(c->env))) / NS_PER_MS, (uint64_t)ASK_MS)), &s);
        silent = s.n;
        for (unsigned i = s.n; i-- > 0;) {
            const struct meta_status *d = &s.servers[i];

            if (!d->present)
                silent = i;
            else if (d->id != c->members.ids[i] && endpoint_has_name(c->members.endpoints[i]))
                misdirected = true; /* DNS may be late. If this lasts, format_check_members() reports it. */
            else if (d->formatted && !d->has.genesis && !d->loading)
                there = d;
        }
        late = env_now(c->env) >= end;
        if (there && if_needed) {
            if (c->json)
                print_json(c->members.config->cluster.name, there->cluster, false);
            else
                printf("The cluster (%s) is already formatted; nothing was changed.\n", there->cluster);
            *ret_status = 0;
        } else if (silent < s.n && late) {
            *ret_status = format_member_silent(c, &s, silent);
        }
        all_answer = silent == s.n;
        tool_status_fini(&s);
        if ((there && if_needed) || (late && !all_answer))
            return true;
        if (all_answer && (late || !misdirected))
            return false;
        usleep(200000);
    }
}

static const char *format_who(uint32_t plaintext)
{
    if (plaintext == PLAINTEXT_NEVER)
        return " Every connection requires a key.";
    return plaintext == PLAINTEXT_LOOPBACK ? " It accepts connections from this host only."
                                           : " Authentication is disabled: anyone who can reach its ports can read and modify all data.";
}

/* Decides who may connect without a key to the new cluster (enum plaintext). Returns 0 or an exit status. */
static int format_plaintext(const struct cli *cli, const struct config *c, bool plaintext, uint32_t *ret)
{
    bool here = true;

    *ret = PLAINTEXT_NEVER;
    if (own_key()->n > 0 && !plaintext)
        return 0;
    if (own_key()->n > 0)
        return cli_usage_error(cli, "--plaintext is for clusters without a key, but %s holds one; add --key=none to ignore it",
                               cli_quote(own_key_path()));
    for (uint32_t i = 0; i < c->n_metas; i++)
        here = here && endpoint_is_loopback(c->metas[i].endpoint);
    for (uint32_t i = 0; i < c->n_storages; i++)
        here = here && endpoint_is_loopback(c->storages[i].endpoint);
    *ret = plaintext ? PLAINTEXT_EVERYWHERE : PLAINTEXT_LOOPBACK;
    if (here || plaintext)
        return 0;
    return cli_fail(cli, FAIL_REFUSED, "no cluster key was found, so anyone who can reach the ports could read and modify all data; "
                    "nothing was changed. Create a key with `tercet key new`, or add --plaintext");
}

static int format_cluster(struct context *c, uint32_t plaintext)
{
    const struct config_cluster *settings = &c->members.config->cluster;
    uint8_t cluster[16], key[16];
    const char *begun;
    char hex[33];
    struct genesis g = {
        .cluster = {cluster, sizeof cluster},
        .name = wire_str_of(settings->name),
        .n = (uint32_t)settings->n,
        .w = (uint32_t)settings->w,
        .r = (uint32_t)settings->r,
        .pg_count = (uint32_t)settings->pg_count,
        .siphash_key = {key, sizeof key},
        .time = env_realtime(c->env),
        .stores = c->members.config->n_storages,
        .root_mode = S_IFDIR | 0755,
        .root_uid = geteuid(),
        .root_gid = getegid(),
        .plaintext = plaintext,
        .names = NAMES_BEHIND,
        .trash = trash,
    };
    int status = format_check_members(c, &begun);

    if (status != 0)
        return status;
    if (!begun && config_literal(c->members.config, "cluster")) /* The name is permanent. */
        return cli_fail(c->cli, FAIL_CONFIG, "%s. Nothing was changed", config_literal(c->members.config, "cluster"));
    randombytes_buf(cluster, sizeof cluster);
    randombytes_buf(key, sizeof key);
    if (begun)
        status = format_genesis_begun(c, begun, &g);
    if (status == 0 && g.loading)
        status = cli_fail(c->cli, FAIL_REFUSED, "a `tercet meta load` was interrupted; nothing was changed. Run `tercet meta load FILE` "
                          "again with the same file or, to create an empty filesystem instead, restart the metadata servers with empty "
                          "data directories");
    if (status == 0)
        status = format_servers(c, g);
    if (status != 0)
        return status;
    sodium_bin2hex(hex, sizeof hex, g.cluster.p, 16);
    if (c->json) {
        print_json(settings->name, hex, true);
    } else {
        printf("%s cluster %s (%s): %u metadata server%s, replication factor %" PRIu64 ", write quorum %" PRIu64 ", read quorum "
               "%" PRIu64 "%s.%s\n",
               begun ? "Finished the interrupted format of" : "Formatted", cli_quote(settings->name), hex, c->members.n,
               plural(c->members.n), settings->n, settings->w, settings->r, settings->n == 1 ? ", no redundancy" : "",
               format_who(g.plaintext));
    }
    return 0;
}

static int check(struct context *c)
{
    return retention ? trash_keep_read(c->cli, retention, &trash) : 0;
}

static int run(struct context *c)
{
    const struct config *config = c->members.config;
    uint32_t plaintext;
    int status = format_plaintext(c->cli, config, keyless, &plaintext);

    if (status != 0)
        return status;
    if (config->n_storages < config->cluster.n && !join)
        return cli_fail(c->cli, FAIL_CONFIG, "%s: %" PRIu32 " storage nodes are too few for a replication factor of %" PRIu64 "; nothing "
                        "was changed. Add [storage.ID] sections, or lower n, w and r", cli_quote(c->cli->config_path), config->n_storages,
                        config->cluster.n);
    if (config->n_metas % 2 == 0)
        return cli_fail(c->cli, FAIL_CONFIG, "the configuration lists %" PRIu32 " metadata servers; use 1, 3 or 5, because an even number "
                        "adds no fault tolerance", config->n_metas);
    if (sodium_init() < 0)
        return cli_fail(c->cli, FAIL_SYSTEM, "cannot initialize the random number generator");
    if ((if_needed || wait_s) && format_await(c, &status))
        return status;
    return format_cluster(c, plaintext);
}

static const struct cli_option options[] = {
    {.name = "if-needed", .text = "succeed without changing anything if the cluster is already formatted", .flag = &if_needed},
    {.name = "wait", .value = "SECONDS", .text = "how long to wait for metadata servers that are still starting", .number = &wait_s,
     .unit_ns = NS_PER_S},
    {.name = "plaintext", .text = "disable authentication and encryption; anyone who can reach the ports has full access",
     .flag = &keyless},
    {.name = "trash", .value = "TIME", .text = "how long deleted files stay in the trash, such as 7d or off", .by_default = "1d",
     .string = &retention},
    {.name = "join", .text = "allow fewer storage nodes than replicas, because more will be added with `tercet join`", .flag = &join},
    {0},
};

const struct family format_command = {
    .name = "format",
    .brief = "create an empty filesystem on servers that were configured by hand",
    .summary = "Create an empty filesystem on a manually configured cluster (`tercet init` does this for you). Every\n"
               "metadata server in the configuration must be running and unformatted; otherwise nothing is changed.\n"
               "If the command is interrupted, run it again to resume.",
    .examples = "tercet format --config=/etc/tercet/tercet.conf\n"
                "tercet format --if-needed --wait=60     # in a startup script",
    .options = options,
    .commands = ONE_ROW(.options = "*", .needs = NEEDS_CONFIG, .changes = true, .check = check, .run = run),
};
