/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet client: lists the clients' sessions, and evicts a client (PROTOCOL 2.11). An eviction succeeds only once no write of that client
 * can take effect, so a failover script can rely on the exit status. It can be repeated at any point.
 */
#include <inttypes.h>
#include <stdio.h>

#include "cli/tercet.h"
#include "common/wire/messages/clients.h"

#define POLL_NS (50 * NS_PER_MS)

static uint64_t timeout_s = 60, session, until;

static int ask(struct context *c, uint16_t type, const void *body, void *out)
{
    return context_ask(c, &(struct leader_request){.type = type, .body = body, .search.limits.until = until, AWAIT_LEVEL}, out);
}

static const char *reason(int status)
{
    switch (status) {
    case -TC_E_NOENT:
        return "there is no such session, or it ended more than an hour ago; see `tercet client list`";
    case -TC_E_BUSY:
        return "it has expired, and a later session with the same name may continue it; evict that one first";
    default:
        return context_reason(status);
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

static int list(struct context *c)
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
    return r < 0 ? context_failed(c, "cannot list the clients", r) : 0;
}

/* ---- evict ---- */

#define INCOMPLETE "the eviction of session %" PRIu64 " has begun, but its writes may still take effect: "
#define REPEAT ". Repeat this command to wait for it"

static int wait_for_fence(struct context *c)
{
    struct evict_progress progress = {.session = session}, next;
    int r;

    while ((r = ask(c, MSG_EVICT_PROGRESS, &progress, &next)) == 0) {
        progress = next;
        if (progress.stage == EVICT_DONE)
            return 0;
        if (env_now(c->env) >= until)
            break;
        if (progress.stage == EVICT_SESSION || progress.node)
            (void)nanosleep(&(struct timespec){.tv_nsec = POLL_NS}, NULL);
    }
    if (r == 0 && progress.node)
        return cli_fail(c->cli, FAIL_INCOMPLETE, INCOMPLETE "storage node %" PRIu32 " has not confirmed it; start any node that is down"
                        REPEAT, session, progress.node);
    return cli_fail(c->cli, FAIL_INCOMPLETE, INCOMPLETE "%s" REPEAT, session, r < 0 ? reason(r) : "the timeout has passed");
}

static int evict(struct context *c)
{
    int r;

    until = env_now(c->env) + timeout_s * NS_PER_S;
    r = ask(c, MSG_CLIENT_EVICT, &(struct client_req){.session = session}, NULL);
    if (r < 0)
        return cli_fail(c->cli, context_failure(r), "cannot %s session %" PRIu64 ": %s",
                        c->reply.in_doubt ? "confirm the eviction of" : "evict", session, reason(r));
    r = wait_for_fence(c);
    if (r == 0 && c->json)
        json_print(json_pack("{s:b,s:I}", "ok", true, "evicted", (json_int_t)session));
    else if (r == 0)
        printf("Evicted session %" PRIu64 ". Its locks and leases are free, and its client is read-only until it is unmounted or "
               "restarted.\n", session);
    return r;
}

static int check_session(struct context *c)
{
    struct parsed id = parse_number(c->cli->args[0]);

    session = id.error ? 0 : id.value;
    return session ? 0 : cli_usage_error(c->cli, "expected a session ID from the first column of `tercet client list`");
}

static const struct cli_option options[] = {
    {.name = "timeout", .value = "SECONDS", .text = "how long to wait for the eviction to complete", .by_default = "60",
     .number = &timeout_s, .unit_ns = NS_PER_S, .min = 1, .max = 86400},
    {0},
};

static const struct subcommand subcommands[] = {
    {"list", NULL, "show the sessions, including those that expired in the last hour", .tolerates = "timeout", .needs = NEEDS_CLUSTER,
     .run = list},
    {"evict", "ID", "free a client's locks and leases, discard its unflushed changes, and make it read-only", "timeout",
     .needs = NEEDS_CLUSTER, .changes = true, .check = check_session, .run = evict},
    {0},
};

const struct family client_command = {
    .name = "client",
    .brief = "list the clients, and evict one so that it can no longer write",
    .summary = "Manage the sessions of mounts, gateways and programs that use libtercet.",
    .notes = "Once evict has succeeded, no write of that client can take effect. It needs an admin key, and raises the\n"
             "feature level to 23, which ends the rollback to 0.3.0.",
    .examples = "tercet client list      # find the session of a host that has failed\n"
                "tercet client evict 17  # fence it before starting its service elsewhere",
    .by_default = "list",
    .options = options,
    .commands = subcommands,
};
