/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends the setup commands' requests to a running cluster: it changes the membership of the metadata cluster, finds the ID of the metadata
 * server at an address, and assesses whether the cluster tolerates the failure of a server. That assessment waits a little for daemons that
 * have just started, and setup_print_risk() prints its warning.
 */
#include <stdio.h>

#include "cli/setup/setup.h"

#define PROBE_MS 1000
#define POLL_MS 250
#define UNSETTLED_NS (8 * NS_PER_S) /* a daemon that has just started still counts as down */
#define SETTLING_NS (30 * NS_PER_S)

struct meta_change_result setup_change(const struct setup *s, const struct tool_members *m, uint32_t op, uint32_t member,
                                       const char *endpoint)
{
    struct meta_change_req body = {.op = op, .member = member, .endpoint = wire_str_of(endpoint)};
    struct meta_change_result c = meta_change_ask(s->f, m, &body);

    cli_keep(c.text);
    return c;
}

uint32_t setup_server_at(const struct setup *s, const char *endpoint)
{
    struct tool_members m = {0};
    struct tool_status t;
    uint32_t id;

    tool_members_add(&m, 0, endpoint);
    tool_status_ask(s->f, &m, PROBE_MS, &t);
    id = t.servers[0].id;
    tool_status_fini(&t);
    tool_members_fini(&m);
    return id;
}

struct tolerance setup_verdict(const struct setup *s, struct tool_members *m)
{
    uint64_t since = env_now(s->env);

    for (;;) {
        struct tool_status t;
        struct tolerance verdict;

        (void)leader_find(s->f, m, SETUP_FIRST_CONTACT, &t);
        verdict = tolerance_of(tool_leader(&t), NULL);
        tool_status_fini(&t);
        if (verdict.level >= TOLERANCE_NOT_REDUNDANT || env_now(s->env) - since > (verdict.settling ? SETTLING_NS : UNSETTLED_NS))
            return verdict;
        (void)fiber_sleep_ms(s->f, POLL_MS);
    }
}

void setup_print_risk(const struct tolerance *verdict)
{
    if (verdict->level == TOLERANCE_ONE_MACHINE)
        return;
    printf("%s: %s.\n", verdict->level == TOLERANCE_UNAVAILABLE ? "Warning: the filesystem is not fully available"
                                                                : "Warning: the cluster cannot tolerate the failure of every server",
           verdict->text);
    if (verdict->action[0])
        printf("  -> %s\n", verdict->action);
}
