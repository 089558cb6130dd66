/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet notify test: makes the notifier of every metadata server send a test message to each of its targets, and prints the results. The
 * message takes the path of a real notification, including the server's own notify.conf, network and sandbox (PROTOCOL 19.1).
 */
#include <stdio.h>

#include "cli/tercet.h"
#include "common/wire/messages/notify.h"

#define POLL_MS 300

struct test {
    struct context *c;
    const char *waiting[TOOL_MEMBERS_MAX]; /* the endpoints of the servers that have not finished */
    json_t *results;
    unsigned failed;
};

/* @target is empty if the server could not try any, and @error is empty on success. */
static void add_result(struct test *t, unsigned i, struct wire_str target, struct wire_str error)
{
    const struct tool_members *m = &t->c->members;
    char *name = tc_asprintf("%.*s", (int)target.n, target.n ? target.p : "");
    char *why = tc_asprintf("%.*s", (int)error.n, error.n ? error.p : "");

    t->waiting[i] = NULL;
    t->failed += error.n > 0;
    json_array_append_new(t->results, json_pack("{s:I, s:o, s:o?, s:b, s:o*}", "server", (json_int_t)m->ids[i], "endpoint",
                                                json_name(m->endpoints[i]), "target", *name ? json_name(name) : NULL, "delivered", !*why,
                                                "error", *why ? json_name(why) : NULL));
    if (!t->c->json)
        printf("Metadata server %u (%s)%s%s: %s%s\n", m->ids[i], m->endpoints[i], *name ? ", target " : "", cli_printable(name),
               *why ? "FAILED: " : "delivered", cli_printable(why));
    free(name);
    free(why);
}

static void server_failed(struct test *t, unsigned i, const char *why)
{
    add_result(t, i, (struct wire_str){0}, wire_str_of(why));
}

static void take_answer(struct test *t, unsigned i, struct rpc_answer *a)
{
    struct notify_test_res res;
    int r = rpc_decode(a, &notify_test_res_schema, &res);

    if (r == -TC_E_DEADLINE)
        return;
    if (r < 0)
        server_failed(t, i, r == -TC_E_BAD_MESSAGE ? "its version is too old" : r == -TC_E_PERM ? context_reason(r) : tc_strerror(r));
    else if (res.state != NOTIFY_TEST_PENDING && res.results.n == 0)
        add_result(t, i, (struct wire_str){0}, res.error.n ? res.error : wire_str_of("it has no targets"));
    for (uint32_t k = 0; r == 0 && k < res.results.n; k++)
        add_result(t, i, res.results.items[k].target, res.results.items[k].error);
}

static int run_test(struct context *c)
{
    const struct notify_test_req body = {.test = env_random(c->env) | 1};
    const struct rpc_request req = {.type = MSG_NOTIFY_TEST, .body = &body, .timeout_ms = STATUS_TIMEOUT_MS};
    uint64_t until = env_now(c->env) + NOTIFY_SILENT_MS * NS_PER_MS;
    struct test t = {.c = c, .results = json_array()};
    struct rpc_answer answers[TOOL_MEMBERS_MAX];
    struct tool_status s;
    unsigned n;

    tool_status_ask(c->f, &c->members, STATUS_TIMEOUT_MS, &s); /* This completes the list of servers. */
    tool_status_fini(&s);
    n = MIN(c->members.n, (unsigned)TOOL_MEMBERS_MAX);
    for (unsigned i = 0; i < n; i++)
        t.waiting[i] = c->members.endpoints[i];
    for (bool pending = true; pending;) {
        pending = false;
        rpc_ask(c->f, t.waiting, n, &req, answers);
        for (unsigned i = 0; i < n; i++) {
            if (t.waiting[i])
                take_answer(&t, i, &answers[i]);
            if (t.waiting[i] && env_now(c->env) >= until)
                server_failed(&t, i, "the test did not finish in time");
            pending = pending || t.waiting[i];
        }
        rpc_answers_fini(answers, n);
        (void)fiber_sleep_ms(c->f, pending ? POLL_MS : 0);
    }
    if (c->json)
        json_print(json_pack("{s:b, s:O}", "ok", !t.failed, "results", t.results));
    json_decref(t.results);
    return t.failed ? cli_fail(c->cli, FAIL_INCOMPLETE, "not every server could notify every target") : CLI_OK;
}

const struct family notify_command = {
    .name = "notify",
    .brief = "test the notifications about problems",
    .summary = "The metadata servers call a webhook or run a command when `tercet status` finds a problem, and again when\n"
               "it is resolved. The targets are in " NOTIFY_FILE ", next to the configuration on each metadata server.",
    .notes = "The test fails unless every server reaches every target. See tercet-notify(8) for the file's format.",
    .examples = "tercet notify test",
    .commands = (const struct subcommand[]){
        {.words = "test", .brief = "make each metadata server send a test message to each target", .needs = NEEDS_CLUSTER, .run = run_test,
         .changes = true},
        {0},
    },
};
