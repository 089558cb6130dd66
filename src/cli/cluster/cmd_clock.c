/* SPDX-License-Identifier: Apache-2.0 */
/* tercet clock: shows the cluster time and the expiry horizon, sets the former back, and advances the latter (PROTOCOL 9.9). */
#include <stdio.h>

#include "cli/tercet.h"
#include "common/base/timestamp.h"
#include "common/wire/messages/clock.h"

static bool yes;

static int ask(struct context *c, uint16_t type, const void *body, void *out)
{
    return context_ask(c, &(struct leader_request){.type = type, .body = body, AWAIT_LEVEL}, out);
}

static int times_get(struct context *c, struct clock_res *out)
{
    int r = ask(c, MSG_CLOCK, &(struct empty_msg){0}, out);

    return r < 0 ? context_failed(c, "cannot read the cluster time", r) : 0;
}

static const char *duration(uint64_t ns, char out[DURATION_TEXT])
{
    return format_duration(clock_rounded_s(ns), NS_PER_S, out);
}

static int show(struct context *c)
{
    char when[TIME_TEXT], much[DURATION_TEXT];
    struct clock_res t;
    int status = times_get(c, &t);

    if (status)
        return status;
    if (c->json) {
        json_print(json_pack("{s:b,s:o,s:o,s:o,s:I,s:I}", "ok", true, "server_time", t.server_time ? json_time(t.server_time) : json_null(),
                             "cluster_time", json_time(t.cluster_time), "expiry_horizon", json_time(t.expiry_horizon), "ahead_s",
                             (json_int_t)(clock_ahead_ns(&t) / NS_PER_S), "lag_s", (json_int_t)(clock_lag_ns(&t) / NS_PER_S)));
        return 0;
    }
    printf("Servers' clocks:  %s\n", t.server_time ? format_time(t.server_time, when) : "- (no majority agrees)");
    printf("Cluster time:     %s\n", format_time(t.cluster_time, when));
    printf("Expiry horizon:   %s\n", format_time(t.expiry_horizon, when));
    if (clock_ahead_ns(&t))
        printf("The cluster time is %s ahead. If the servers' clocks are right, run `tercet clock reset`.\n",
               duration(clock_ahead_ns(&t), much));
    else if (clock_lag_ns(&t) > CLOCK_TOLERANCE_NS)
        printf("Expiry is delayed by up to %s. If that time has really passed, run `tercet clock confirm`.\n",
               duration(clock_lag_ns(&t), much));
    return 0;
}

static int change(struct context *c, enum clock_op op, const struct clock_res *t)
{
    int r = ask(c, MSG_CLOCK_CHANGE, &(struct clock_req){.op = op, .server_time = t->server_time}, NULL);

    if (r == -TC_E_CHANGED || r == -TC_E_BUSY)
        return cli_fail(c->cli, FAIL_REFUSED, "the servers' clocks have just changed; check them with `tercet clock`");
    if (r < 0)
        return context_failed(c, op == CLOCK_OP_RESET ? "cannot reset the cluster time" : "cannot confirm the cluster time", r);
    return show(c);
}

/* A new leader needs a moment to compare the clocks. */
static int agreed_times_get(struct context *c, struct clock_res *out)
{
    uint64_t until = env_now(c->env) + 3 * NS_PER_S;
    int status;

    while ((status = times_get(c, out)) == 0 && !out->server_time) {
        if (env_now(c->env) >= until)
            return cli_fail(c->cli, FAIL_REFUSED, "no majority of the metadata servers agrees on the time; correct their clocks first");
        (void)nanosleep(&(struct timespec){.tv_nsec = 100 * NS_PER_MS}, NULL);
    }
    return status;
}

static int reset(struct context *c)
{
    char when[TIME_TEXT], much[DURATION_TEXT];
    struct clock_res t;
    int status = agreed_times_get(c, &t);

    if (status)
        return status;
    if (!clock_ahead_ns(&t)) {
        cli_note(c->cli, "nothing to reset: the cluster time is within five minutes of the servers' clocks");
        return show(c);
    }
    if (!yes)
        return cli_fail(c->cli, FAIL_UNCONFIRMED, "this sets the cluster time back by %s, to %s; if that time is right, add --yes",
                        duration(clock_ahead_ns(&t), much), format_time(t.server_time, when));
    return change(c, CLOCK_OP_RESET, &t);
}

static int confirm(struct context *c)
{
    char from[TIME_TEXT], to[TIME_TEXT], much[DURATION_TEXT];
    struct clock_res t;
    int status = agreed_times_get(c, &t);

    if (status)
        return status;
    if (clock_ahead_ns(&t))
        return cli_fail(c->cli, FAIL_REFUSED, "the cluster time is %s ahead of the servers' clocks; correct them, or run `tercet clock "
                        "reset`", duration(clock_ahead_ns(&t), much));
    if (!yes)
        return cli_fail(c->cli, FAIL_UNCONFIRMED, "this permanently deletes whatever expires between %s and %s; if the latter is the "
                        "right time, add --yes", format_time(t.expiry_horizon, from), format_time(t.cluster_time, to));
    return change(c, CLOCK_OP_CONFIRM, &t);
}

static const struct cli_option options[] = {
    {.name = "yes", .text = "confirm that the servers' clocks are right", .flag = &yes},
    {0},
};

static const struct subcommand subcommands[] = {
    {"show", NULL, "show the servers' clocks, the cluster time and the expiry horizon", .tolerates = "yes", .needs = NEEDS_CLUSTER,
     .run = show},
    {"reset", NULL, "set the cluster time back to the servers' clocks, after those were ahead", "yes", .needs = NEEDS_CLUSTER,
     .changes = true, .run = reset},
    {"confirm", NULL, "let retentions expire by the cluster time, after a long downtime", "yes", .needs = NEEDS_CLUSTER, .changes = true,
     .run = confirm},
    {0},
};

const struct family clock_command = {
    .name = "clock",
    .brief = "show the cluster time, and correct it after a wrong clock or a long downtime",
    .summary = "Show and correct the cluster time, which dates files, and the expiry horizon, which ends retentions.",
    .notes = "The horizon does not follow a jump of the clocks, and then catches up by a tenth of the time that passes.\n"
             "Changes need an admin key. A reset raises the feature level to 24, which ends the rollback to 0.3.0.",
    .examples = "tercet clock reset --yes    # after correcting clocks that were ahead\n"
                "tercet clock confirm --yes  # after the cluster was switched off for a month",
    .by_default = "show",
    .options = options,
    .commands = subcommands,
};
