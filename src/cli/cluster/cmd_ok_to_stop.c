/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet ok-to-stop: reports whether the filesystem stays available if the given hosts or daemons (by default, this host) are stopped
 * together. It prints the reasons as text or JSON, exits with status 0 only if stopping is safe, and stops or reserves nothing itself.
 *
 * The decision is made by admin/tolerance.h. This file resolves host names to the addresses under which the leader knows the daemons. With
 * --wait or --timeout, it repeats the check until stopping is safe, the time is up, or waiting cannot help.
 */
#include <ifaddrs.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>

#include "admin/tolerance.h"
#include "cli/tercet.h"

#define EARLY_RETRY_MS 150
#define WAIT_RETRY_MS 500

/* ---- names ---- */

/* Adds @address to the set @addresses. Every loopback address is "localhost". */
static void add_address(json_t *addresses, const struct sockaddr *address)
{
    socklen_t size = address->sa_family == AF_INET ? sizeof(struct sockaddr_in) : sizeof(struct sockaddr_in6);
    char text[NI_MAXHOST], machine[MACHINE_NAME_SIZE], *endpoint;

    if ((address->sa_family != AF_INET && address->sa_family != AF_INET6) ||
        getnameinfo(address, size, text, sizeof text, NULL, 0, NI_NUMERICHOST) != 0)
        return;
    endpoint = tc_asprintf("tcp://%s:0", text);
    tolerance_machine(endpoint, machine);
    json_object_set_new(addresses, machine, json_true());
    free(endpoint);
}

static bool intersect(json_t *a, const json_t *b)
{
    for (void *it = json_object_iter(a); it; it = json_object_iter_next(a, it)) {
        if (json_object_get(b, json_object_iter_key(it)))
            return true;
    }
    return false;
}

/* The addresses of @host. If it is this host, these are the addresses of all its interfaces. @cache owns the result. */
static json_t *addresses_of(json_t *cache, const char *host)
{
    json_t *addresses = json_object_get(cache, host), *own;
    struct addrinfo *found = NULL;
    struct ifaddrs *interfaces = NULL;

    if (addresses)
        return addresses;
    addresses = json_object();
    json_object_set_new_nocheck(cache, host, addresses);
    if (getaddrinfo(host, NULL, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &found) != 0)
        return addresses;
    for (const struct addrinfo *a = found; a; a = a->ai_next)
        add_address(addresses, a->ai_addr);
    freeaddrinfo(found);
    if (getifaddrs(&interfaces) < 0)
        return addresses;
    own = json_object();
    for (const struct ifaddrs *a = interfaces; a; a = a->ifa_next) {
        if (a->ifa_addr)
            add_address(own, a->ifa_addr);
    }
    freeifaddrs(interfaces);
    if (intersect(addresses, own))
        json_object_update(addresses, own);
    json_decref(own);
    return addresses;
}

/* Appends every machine of the cluster that shares an address with @name to @targets, or else @name itself. */
static void add_target(json_t *targets, json_t *cache, const json_t *leader, const char *name)
{
    static const char *const lists[] = {"members", "stores"};
    size_t before = json_array_size(targets), i;
    char machine[MACHINE_NAME_SIZE];
    struct daemon_name named;
    const json_t *daemon;

    if (daemon_name_parse(name, DAEMON_ANY, &named)) {
        json_array_append_new(targets, json_sprintf("%s.%u", named.storage ? "storage" : "meta", named.id));
        return;
    }
    for (size_t k = 0; k < ARRAY_SIZE(lists); k++) {
        json_array_foreach(json_object_get(leader, lists[k]), i, daemon)
        {
            tolerance_machine(json_text(daemon, "endpoint", ""), machine);
            if (strcmp(json_text(daemon, "state", ""), "replaced") != 0 &&
                intersect(addresses_of(cache, machine), addresses_of(cache, name)))
                json_array_append_new(targets, json_name(machine));
        }
    }
    if (json_array_size(targets) == before)
        json_array_append_new(targets, json_name(name));
}

/* ---- asking ---- */

static json_t *ask_once(struct env *env, struct tool_members *m, const struct cli *cli, json_t *cache, uint64_t since, bool *ret_early)
{
    json_t *targets = json_array(), *answer;
    struct tool_status s;
    const json_t *leader;

    tool_status_ask(env, m, STATUS_TIMEOUT_MS, &s);
    leader = s.leader < 0 ? NULL : s.docs[s.leader];
    for (int i = 0; i < cli->n_args; i++)
        add_target(targets, cache, leader, cli->args[i]);
    if (cli->n_args == 0)
        add_target(targets, cache, leader, "localhost");
    answer = tolerance_ok_to_stop(&s, targets, since, ret_early);
    json_decref(targets);
    tool_status_fini(&s);
    return answer;
}

static void print_list(const json_t *list, const char *before, const char *between)
{
    const json_t *item;
    size_t i;

    json_array_foreach(list, i, item)
        printf("%s%s", i ? between : before, json_string_value(item));
}

static int report(const struct cli *cli, json_t *answer, bool json)
{
    const char *unknown = json_string_value(json_array_get(json_object_get(answer, "unknown"), 0));
    bool ok = json_is_true(json_object_get(answer, "ok"));

    if (json)
        json_print(json_incref(answer));
    if (unknown)
        return cli_fail(cli, FAIL_NOT_FOUND, "%s matches no server or daemon of this cluster; `tercet status` lists their addresses",
                        cli->n_args ? cli_quote(unknown) : "this host");
    if (!json) {
        printf("It is %ssafe to stop", ok ? "" : "not ");
        print_list(json_object_get(answer, "daemons"), " ", ", ");
        printf(ok ? ". The filesystem stays available." : " now:");
        print_list(json_object_get(answer, "reasons"), "\n  - ", "\n  - ");
        putchar('\n');
    }
    return ok ? CLI_OK : CLI_FAILED;
}

/* Returns the last answer. While it waits, each answer rests on heartbeats that arrived after the previous refusal. */
static json_t *ask(struct env *env, struct tool_members *m, const struct cli *cli, uint64_t wait_s)
{
    uint64_t began = env_now(env), since = began;
    json_t *cache = json_object(), *answer;

    for (;;) {
        bool early;

        answer = ask_once(env, m, cli, cache, since, &early);
        if (json_is_true(json_object_get(answer, "ok")) || json_array_size(json_object_get(answer, "unknown")) ||
            json_is_true(json_object_get(answer, "permanent")) || (!early && (env_now(env) - began) / NS_PER_S >= wait_s))
            break;
        json_decref(answer);
        since = early ? since : env_now(env);
        rpc_pause(env, early ? EARLY_RETRY_MS : WAIT_RETRY_MS);
    }
    json_decref(cache);
    return answer;
}

static bool waits;
static uint64_t timeout_s;

static int run(struct context *c)
{
    json_t *answer = ask(c->env, &c->members, c->cli, waits && !timeout_s ? UINT64_MAX : timeout_s);
    int status = report(c->cli, answer, c->json);

    json_decref(answer);
    return status;
}

static const struct cli_option options[] = {
    {.name = "wait", .text = "keep checking until it is safe", .flag = &waits},
    {.name = "timeout", .value = "TIME", .text = "like --wait, but give up after this long, such as 10min", .number = &timeout_s,
     .unit_ns = NS_PER_S},
    {0},
};

const struct family ok_to_stop_command = {
    .name = "ok-to-stop",
    .brief = "check whether a server can be stopped without interrupting the filesystem",
    .summary = "Check whether the filesystem stays available if the given servers or daemons are stopped together.\n"
               "Without arguments, check this host. Daemons that are down, unreachable or still catching up do\n"
               "not count towards a quorum. The command stops nothing and reserves nothing.\n"
               "\n"
               "The exit status is 0 if it is safe, and 1 if it is not or if that cannot be determined.",
    .examples = "tercet ok-to-stop --wait && reboot\n"
                "tercet ok-to-stop m2 m3                 # both at the same time\n"
                "tercet ok-to-stop storage.4 --json",
    .options = options,
    .commands = ONE_ROW(.args = "[HOST|DAEMON...]", .options = "*", .needs = NEEDS_CLUSTER, .run = run),
};
