/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet client: lists the clients' sessions, and evicts a client (PROTOCOL 2.11). An eviction succeeds only once no write of that client
 * can take effect, so a failover script can rely on the exit status. It can be repeated at any point.
 */
#include <inttypes.h>
#include <stdio.h>

#include "cli/tercet.h"
#include "common/base/json_any.h"
#include "common/base/units.h"
#include "common/env/os_env.h"
#include "common/wire/clients.h"

#define LEVEL_MS 5000 /* how long a new leader needs to learn the other servers' versions */
#define POLL_NS (50 * NS_PER_MS)
#define TIMEOUT_MAX_S 86400u

struct client_cmd {
    struct cli *cli;
    struct env *env;
    struct tool_members m;
    uint64_t until;
    bool json;
    struct leader_reply reply; /* the last one, which its decoded form points into */
    struct wire_arena arena;
};

static bool may_pass(int status)
{
    return status == -TC_E_AGAIN || status == -TC_E_BACKPRESSURE || status == -TC_E_VERSION;
}

static int ask(struct client_cmd *c, uint16_t type, const void *body, void *out)
{
    const struct leader_request req = {
        .type = type, .body = body, .search.limits.until = c->until, .transient = may_pass, .transient_ms = LEVEL_MS};
    int r;

    leader_reply_fini(&c->reply);
    wire_arena_reset(&c->arena);
    r = leader_ask(c->env, &c->m, &req, &c->reply);
    return r < 0 || !out ? r : wire_decode(c->reply.answer.body, schema_of(type, WIRE_REPLY), &c->arena, out);
}

static const char *reason(int status)
{
    switch (status) {
    case -TC_E_VERSION:
    case -TC_E_BAD_MESSAGE:
        return "a metadata server runs an older version, or is down while an upgrade is not finalized; see `tercet status`";
    case -TC_E_UNREACHABLE:
    case -TC_E_DEADLINE:
        return "the metadata cluster has no leader; see `tercet status`";
    case -TC_E_NOENT:
        return "there is no such session, or it ended more than an hour ago; see `tercet client list`";
    case -TC_E_BUSY:
        return "it has expired, and a later session with the same name may continue it; evict that one first";
    default:
        return tc_strerror(status);
    }
}

/* ---- list ---- */

static const char *state_name(uint32_t state)
{
    static const char *const names[] = {[CLIENT_ACTIVE] = "active",     [CLIENT_SILENT] = "silent",   [CLIENT_FENCED] = "fenced",
                                        [CLIENT_EVICTING] = "evicting", [CLIENT_EXPIRED] = "expired", [CLIENT_EVICTED] = "evicted"};

    return state < ARRAY_SIZE(names) ? names[state] : "unknown";
}

static json_t *figure(bool known, uint64_t value)
{
    return known ? json_integer((json_int_t)value) : json_null();
}

/* A client's name is its host, a colon, and its mount point or program. */
static json_t *client_json(const struct client_info *info)
{
    char *name = text_to_utf8(info->name.n ? info->name.p : "", info->name.n);
    const char *colon = strchr(name, ':');
    json_t *j = json_pack("{s:I,s:I,s:s,s:o,s:s?,s:s,s:o,s:o,s:o,s:o,s:o}", "id", (json_int_t)info->session, "first_id",
                          (json_int_t)info->first_session, "name", name, "host", json_any(name, strcspn(name, ":")), "mount",
                          colon && colon[1] == '/' ? colon + 1 : NULL, "state", state_name(info->state), "opened", json_time(info->opened),
                          "silent_ms", figure(info->live, info->silent_ms), "locked_files", figure(info->locks_known, info->locked_files),
                          "write_leases", figure(info->live, info->write_leases), "version",
                          info->version.n ? json_any(info->version.p, info->version.n) : json_null());

    free(name);
    return j;
}

static void print_client(const struct client_info *info)
{
    char *name = text_quote(info->name.n ? info->name.p : "", info->name.n);
    char silent[32] = "-", locks[32], leases[32];

    if (info->live)
        (void)snprintf(silent, sizeof silent, "%" PRIu64 " s", info->silent_ms / 1000);
    printf("%-8" PRIu64 " %-9s %8s %13s %13s  %s\n", info->session, state_name(info->state), silent,
           info->locks_known ? format_count(info->locked_files, locks) : "-", info->live ? format_count(info->write_leases, leases) : "-",
           name);
    free(name);
}

static int list(struct client_cmd *c)
{
    json_t *clients = json_array();
    struct client_req req = {0};
    struct client_list_res res;
    int r;

    while ((r = ask(c, MSG_CLIENT_LIST, &req, &res)) == 0) {
        if (!c->json && !req.session)
            printf("%-8s %-9s %8s %13s %13s  %s\n", "ID", "STATE", "SILENT", "LOCKED FILES", "WRITE LEASES", "CLIENT");
        for (uint32_t i = 0; i < res.clients.n; i++) {
            if (c->json)
                json_array_append_new(clients, client_json(&res.clients.items[i]));
            else
                print_client(&res.clients.items[i]);
        }
        if (res.next <= req.session)
            break;
        req.session = res.next;
    }
    if (r == 0 && c->json)
        json_print(json_pack("{s:O}", "clients", clients));
    json_decref(clients);
    return r < 0 ? cli_failed(c->cli, "cannot list the clients: %s", reason(r)) : 0;
}

/* ---- evict ---- */

#define INCOMPLETE "the eviction of session %" PRIu64 " has begun, but its writes may still take effect: "
#define REPEAT ". Repeat this command to wait for it"

static int wait_for_fence(struct client_cmd *c, uint64_t session)
{
    struct evict_progress progress = {.session = session}, next;
    int r;

    while ((r = ask(c, MSG_EVICT_PROGRESS, &progress, &next)) == 0) {
        progress = next;
        if (progress.stage == EVICT_DONE)
            return 0;
        if (env_now(c->env) >= c->until)
            break;
        if (progress.stage == EVICT_SESSION || progress.node)
            (void)nanosleep(&(struct timespec){.tv_nsec = POLL_NS}, NULL);
    }
    if (r == 0 && progress.node)
        return cli_failed(c->cli, INCOMPLETE "storage node %" PRIu32 " has not confirmed it; start any node that is down" REPEAT, session,
                          progress.node);
    return cli_failed(c->cli, INCOMPLETE "%s" REPEAT, session, r < 0 ? reason(r) : "the timeout has passed");
}

static int evict(struct client_cmd *c, uint64_t session)
{
    int r = ask(c, MSG_CLIENT_EVICT, &(struct client_req){.session = session}, NULL);

    if (r < 0)
        return cli_failed(c->cli, "cannot %s session %" PRIu64 ": %s", c->reply.in_doubt ? "confirm the eviction of" : "evict", session,
                          reason(r));
    r = wait_for_fence(c, session);
    if (r == 0 && c->json)
        json_print(json_pack("{s:b,s:I}", "ok", true, "evicted", (json_int_t)session));
    else if (r == 0)
        printf("Evicted session %" PRIu64 ". Its locks and leases are free, and its client is read-only until it is unmounted or "
               "restarted.\n", session);
    return r;
}

/* Returns 0 or an exit status. *@ret_session is left alone for the list. */
static int parse_arguments(const struct cli *cli, uint64_t *ret_session)
{
    struct parsed id;

    if (cli->n_args == 0 || (cli->n_args == 1 && strcmp(cli->args[0], "list") == 0))
        return 0;
    if (cli->n_args != 2 || strcmp(cli->args[0], "evict") != 0)
        return cli_usage_error(cli, "expected list, or evict and one session ID");
    id = parse_number(cli->args[1]);
    if (id.error || id.value == 0)
        return cli_usage_error(cli, "expected a session ID from the first column of `tercet client list`");
    *ret_session = id.value;
    return 0;
}

int cmd_client(int argc, char **argv)
{
    struct client_cmd c = {0};
    const char *servers = NULL;
    uint64_t timeout_s = 60, session = 0;
    const struct cli_option options[] = {
        {.name = "timeout", .value = "SECONDS", .text = "how long to wait for an eviction to complete", .by_default = "60",
         .number = &timeout_s, .unit_ns = NS_PER_S},
        OPTION_JSON(&c.json),
        OPTION_SERVERS(&servers),
        {0},
    };
    struct cli cli = {
        .program = "tercet client",
        .synopsis = "[OPTION...] [list | evict ID] [PATH]",
        .summary = "Manage the sessions of mounts, gateways and programs that use libtercet.\n"
                   "  list      show the sessions, including those that expired in the last hour\n"
                   "  evict ID  free a client's locks and leases, discard its unflushed changes, and make it read-only\n"
                   "Once evict has succeeded, no write of that client can take effect. It needs an admin key, and raises the\n"
                   "feature level to 23, which ends the rollback to 0.3.0. PATH is any path on a Tercet mount.",
        .options = options,
        .config = true,
        .examples = "tercet client list      # find the session of a host that has failed\n"
                    "tercet client evict 17  # fence it before starting its service elsewhere",
        .takes_path = CLI_PATH_LAST,
    };
    int status = 0;

    c.cli = &cli;
    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (timeout_s == 0 || timeout_s > TIMEOUT_MAX_S)
        return cli_usage_error(&cli, "expected a --timeout between one second and one day");
    status = parse_arguments(&cli, &session);
    if (status || !tool_cluster_open(&cli, servers, &c.m, &status))
        return status;
    if (os_env_new(&(struct os_env_options){.threads = 1}, &c.env) < 0) {
        status = cli_failed(&cli, "cannot initialize the event loop");
    } else {
        c.until = session ? env_now(c.env) + timeout_s * NS_PER_S : 0;
        status = session ? evict(&c, session) : list(&c);
    }
    leader_reply_fini(&c.reply);
    wire_arena_fini(&c.arena);
    os_env_free(c.env);
    tool_members_fini(&c.m);
    return status;
}
