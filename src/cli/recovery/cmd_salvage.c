/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet salvage: after the metadata has been restored from an older state, the leader compares it with the data on the storage nodes
 * (PROTOCOL 1.13). This command waits for that comparison, and lists the files that may differ and the data that was saved in lost+found.
 * With --accept, it also accepts the restore, which lets the storage nodes delete data from before it; --force does so even if the
 * comparison is incomplete.
 *
 * The commands that restore metadata end with the same report, through salvage_report() and salvage_print() (recover.h).
 */
#include <stdio.h>

#include "cli/recovery/recover.h"
#include "common/wire/messages/salvage.h"

#define POLL_MS 100
#define BLOCKED_NS (10 * NS_PER_S) /* Storage nodes need a few seconds to register with restored metadata servers. */
#define STALLED_NS (90 * NS_PER_S) /* It may have to wait for a client that does not answer a recall. */

static bool state_is(const json_t *report, const char *state)
{
    return strcmp(json_text(report, "state", ""), state) == 0;
}

/* Waits for as long as the comparison makes progress. The leader's last answers are in c->reply.found. */
static void comparison_await(struct context *c)
{
    uint64_t steps = UINT64_MAX, progress_at = 0;

    while (context_search(c, NULL)) {
        const struct status_salvage *now = &context_leader(c)->salvage;

        if (now->steps != steps)
            progress_at = env_now(c->env);
        steps = now->steps;
        if (now->state != RESTORE_COMPARING || env_now(c->env) - progress_at > (now->has.blocked ? BLOCKED_NS : STALLED_NS))
            return;
        (void)fiber_sleep_ms(c->f, POLL_MS);
    }
}

json_t *salvage_report(struct context *c)
{
    const struct status_salvage *found;
    const struct tool_status *s = &c->reply.found;
    json_t *report;

    comparison_await(c);
    found = &tool_leader(s)->salvage;
    report = json_pack("{s:s,s:s*,s:[],s:i}", "state", s->leader < 0 ? "unknown" : found->present ? found->state_text : "none", "blocked",
                       s->leader < 0 ? tool_no_leader(s) : NULL, "files", "deleted_files", 0);
    STATUS_PASS_ON(report, found, generation);
    STATUS_PASS_ON(report, found, blocked);
    if (tool_leader(s)->deletions_paused)
        json_object_set_new(report, "deletions_paused", json_true());
    if ((found->deleted_files || found->files || found->saved) &&
        recover_list_files(c, c->members.endpoints[s->leader], (struct risk_scan_req){.salvage = true}, NULL, report) != 0)
        json_object_update_new(report, json_pack("{s:s,s:s}", "state", "unknown", "blocked", "the files could not be listed"));
    json_object_set_new(report, "deleted_files", json_integer((json_int_t)(found->deleted_files + json_u64(report, "deleted_files", 0))));
    return report;
}

static bool accepts, force;

static int accept_restore(struct context *c, json_t *report)
{
    const struct salvage_accept_req body = {.generation = (uint32_t)json_u64(report, "generation", 0), .force = force};
    int r = context_ask(c, &(struct leader_request){.type = MSG_SALVAGE_ACCEPT, .body = &body}, NULL);

    if (r == 0)
        json_object_set_new(report, "state", json_string("accepted"));
    if (r == -TC_E_BUSY)
        return cli_fail(c->cli, FAIL_UNCONFIRMED, "the restore was not accepted, because the comparison is not complete: %s. To accept it "
                        "anyway, and lose the data that has not been saved yet, add --force",
                        json_text(report, "blocked", "it is still running"));
    if (r == -TC_E_CHANGED)
        return cli_fail(c->cli, FAIL_AGAIN, "the metadata has been restored again in the meantime; run `tercet salvage` to see the new "
                        "list");
    if (r == -TC_E_PERM)
        return cli_fail(c->cli, FAIL_KEY, "accepting a restore requires the cluster key; run this command on a server");
    return r < 0 ? context_failed(c, "cannot accept the restore", r) : 0;
}

static int run(struct context *c)
{
    json_t *report = salvage_report(c);
    int status = 0;

    if (state_is(report, "unknown"))
        status = cli_fail(c->cli, FAIL_NO_LEADER, "%s", json_text(report, "blocked", ""));
    else if (accepts && !state_is(report, "none"))
        status = accept_restore(c, report);
    if (status == 0 && c->json)
        json_print(json_incref(report));
    else if (status == 0 && state_is(report, "none"))
        printf("No restore is waiting to be accepted.\n");
    else if (status == 0)
        salvage_print(report);
    if (state_is(report, "comparing"))
        status = CLI_FAILED;
    json_decref(report);
    return status;
}

static const struct cli_option options[] = {
    {.name = "accept", .text = "accept the restored metadata, and let the cluster delete data again", .flag = &accepts},
    {.name = "force", .text = "with --accept: do so even if the comparison cannot be completed", .flag = &force, .requires = "accept"},
    {0},
};

const struct family salvage_command = {
    .name = "salvage",
    .brief = "list the files that may differ after a restore, and accept the restore",
    .summary = "After the metadata has been restored, list the files that may differ from what was written, and the data\n"
               "that was saved in lost+found. The storage nodes delete nothing from before the restore until you accept it.",
    .examples = "tercet salvage           # list the files\n"
                "tercet salvage --accept  # list them for the last time, and accept the restore",
    .options = options,
    .commands = ONE_ROW(.options = "*", .needs = NEEDS_CLUSTER, .changes = true, .run = run),
};
