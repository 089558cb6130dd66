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

#include "admin/tolerance.h"
#include "cli/tercet.h"

#define EARLY_RETRY_MS 150
#define WAIT_RETRY_MS 500

/* ---- names ---- */

/* Adds @address to the set @addresses. Every loopback address is "localhost". */
static void add_address(json_t *addresses, const struct sockaddr *address)
{
    socklen_t size = address->sa_family == AF_INET ? sizeof(struct sockaddr_in) : sizeof(struct sockaddr_in6);
    char text[NI_MAXHOST], machine[MACHINE_NAME_SIZE];

    if ((address->sa_family != AF_INET && address->sa_family != AF_INET6) ||
        getnameinfo(address, size, text, sizeof text, NULL, 0, NI_NUMERICHOST) != 0)
        return;
    tolerance_machine_named(text, machine);
    json_object_set_new(addresses, machine, json_true());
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

struct question {
    struct context *c;
    json_t *addresses; /* the cache of addresses_of() */
    struct status_texts targets;
    struct status_pool pool;
};

/* Adds every machine of the cluster that shares an address with @name to the targets, or else @name itself. */
static void add_target(struct question *q, const struct meta_status *leader, const char *name)
{
    size_t before = q->targets.n;
    char machine[MACHINE_NAME_SIZE];
    struct daemon_name named;

    if (daemon_name_parse(name, DAEMON_ANY, &named)) {
        *STATUS_APPEND(&q->pool, q->targets) = status_format(&q->pool, "%s.%u", named.storage ? "storage" : "meta", named.id);
        return;
    }
    STATUS_FOREACH(d, leader->daemons) {
        tolerance_machine(d->endpoint, machine);
        if (intersect(addresses_of(q->addresses, machine), addresses_of(q->addresses, name)))
            *STATUS_APPEND(&q->pool, q->targets) = status_format(&q->pool, "%s", machine);
    }
    if (q->targets.n == before)
        *STATUS_APPEND(&q->pool, q->targets) = name;
}

/* ---- asking ---- */

static struct stop_answer ask_once(struct question *q, uint64_t since)
{
    const struct cli *cli = q->c->cli;
    struct stop_answer answer;
    struct tool_status s;

    tool_status_ask(q->c->f, &q->c->members, STATUS_TIMEOUT_MS, &s);
    for (int i = 0; i < MAX(cli->n_args, 1); i++)
        add_target(q, tool_leader(&s), cli->n_args ? cli->args[i] : "localhost");
    answer = tolerance_ok_to_stop(&s, &q->targets, since);
    q->targets.n = 0;
    status_pool_fini(&q->pool);
    tool_status_fini(&s);
    return answer;
}

static int report(const struct context *c, const struct stop_answer *answer)
{
    if (c->json)
        json_print(status_write(stop_answer_schema(), answer, STATUS_ALWAYS));
    if (answer->unknown.n)
        return cli_fail(c->cli, FAIL_NOT_FOUND, "%s matches no server or daemon of this cluster; `tercet status` lists their addresses",
                        c->cli->n_args ? cli_quote(answer->unknown.items[0]) : "this host");
    if (!c->json) {
        printf("It is %ssafe to stop", answer->ok ? "" : "not ");
        STATUS_FOREACH(daemon, answer->daemons)
            printf("%s %s", daemon == answer->daemons.items ? "" : ",", *daemon);
        printf(answer->ok ? ". The filesystem stays available." : " now:");
        STATUS_FOREACH(reason, answer->reasons)
            printf("\n  - %s", *reason);
        putchar('\n');
    }
    return answer->ok ? CLI_OK : CLI_FAILED;
}

static bool waits;
static uint64_t timeout_s;

/* While it waits, each answer rests on heartbeats that arrived after the previous refusal. */
static int run(struct context *c)
{
    uint64_t began = env_now(c->env), since = began, wait_s = waits && !timeout_s ? UINT64_MAX : timeout_s;
    struct question q = {.c = c, .addresses = json_object()};
    struct stop_answer answer = ask_once(&q, since);
    int status;

    while (!answer.ok && !answer.unknown.n && !answer.permanent && (answer.early || (env_now(c->env) - began) / NS_PER_S < wait_s)) {
        since = answer.early ? since : env_now(c->env);
        (void)fiber_sleep_ms(c->f, answer.early ? EARLY_RETRY_MS : WAIT_RETRY_MS);
        status_fini(&answer);
        answer = ask_once(&q, since);
    }
    status = report(c, &answer);
    status_fini(&answer);
    json_decref(q.addresses);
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
