/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet class resume: ends the pause that follows a restore or an abandonment (PROTOCOL 23.10). It waits until the former holders have
 * handed over their fragments, because files may look lost before that. It then shows what would be given up, and asks.
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "cli/cluster/cmd_class.h"
#include "cli/cluster/cmd_damaged.h"
#include "cli/recovery/recover.h"
#include "common/config/progress.h"
#include "common/status/holder_sets.h"

enum { POLL_MS = 250, PATIENCE_MS = 30000 }; /* A node retries its handover at least every 16 seconds. */

/* Returns a layout in which a lost node has no successor, or NULL. */
static const struct status_layout *layout_with_vacancy(const struct meta_status *leader)
{
    for (size_t i = 0; i < MIN(leader->layouts.n, leader->holder_sets.tables.n); i++) {
        const struct status_layout *l = &leader->layouts.items[i];
        const char *table = leader->holder_sets.tables.items[i];
        struct holder_set set;

        while (holder_set_read(&table, leader, l, &set)) {
            for (uint32_t at = set.n - l->k - l->m; at < set.n; at++) {
                if (!leader->holder_sets.nodes.items[set.members[at]])
                    return l;
            }
        }
    }
    return NULL;
}

static bool is_awaited(const struct meta_status *leader, const struct status_node *n)
{
    STATUS_FOREACH(number, leader->resume_awaits) {
        if (*number == n->node)
            return true;
    }
    return false;
}

static int report_down(const struct context *c)
{
    int status = 0;

    STATUS_FOREACH(n, context_leader(c)->nodes) {
        if (n->state == NODE_DOWN && is_awaited(context_leader(c), n))
            status = cli_fail(c->cli, FAIL_UNREACHABLE, "storage node %u is down, and may have the last copy of some fragments; start it, "
                              "or remove or replace it if it is lost", n->node);
    }
    return status;
}

static int report_busy(const struct context *c)
{
    const struct status_layout *l = layout_with_vacancy(context_leader(c));

    STATUS_FOREACH(number, context_leader(c)->resume_awaits)
        (void)cli_fail(c->cli, FAIL_AGAIN, "storage node %" PRIu64 " is still handing over fragments", (uint64_t)*number);
    if (l)
        return cli_fail(c->cli, FAIL_AGAIN, "the fragments may have nowhere to go until the code %u+%u has %u %s nodes again; add disks "
                        "with `tercet join`, or end a drain with `tercet node add`", l->k, l->m, l->k + l->m,
                        *l->disks ? l->disks : "storage");
    return cli_fail(c->cli, FAIL_AGAIN, "check `tercet status`, and run this command again later");
}

static int await_handover(struct context *c)
{
    const uint64_t until = env_now(c->env) + PATIENCE_MS * NS_PER_MS;
    int status;

    while ((status = context_find_leader(c)) == 0 && context_leader(c)->resume_awaits.n) {
        if (!context_leader(c)->stores_unheard && report_down(c))
            return CLI_FAILED;
        if (env_now(c->env) > until)
            return report_busy(c);
        progress_show("waiting for storage node %" PRIu64 " to hand over fragments", (uint64_t)context_leader(c)->resume_awaits.items[0]);
        (void)fiber_sleep_ms(c->f, POLL_MS);
    }
    progress_end();
    return status;
}

static void print_findings(const struct damage_report *r)
{
    if (r->files.n)
        printf("These files cannot be read completely:\n");
    STATUS_FOREACH(file, r->files)
        damaged_print_file(file);
    if (r->unknown_stripes)
        printf("Resuming deletes the blocks that no replica knows, in %" PRIu64 " stripe%s. They were either overwritten or deleted,\n"
               "or all their replicas are lost.\n", r->unknown_stripes, plural(r->unknown_stripes));
    STATUS_FOREACH(path, r->unknown_files)
        printf("  %s\n", cli_quote(*path));
    if (r->files.n || r->unknown_stripes)
        printf("If an old disk might still come back, do not resume yet, because some of its data can be used only until then.\n"
               RESCUE_ADVICE);
    if (!r->complete)
        printf("The check is incomplete, so more data may be affected; see `tercet damaged`.\n");
    else if (!r->files.n && !r->unknown_stripes)
        printf("No file is unreadable, and the replicas know every stripe.\n");
    (void)fflush(stdout);
}

static int confirm(const struct context *c)
{
    char answer[16];

    if (!c->json && isatty(STDIN_FILENO)) {
        (void)fputs("Resume the deletion of fragments? This cannot be undone. [y/N] ", stderr);
        if (fgets(answer, sizeof(answer), stdin) && (answer[0] == 'y' || answer[0] == 'Y'))
            return 0;
    }
    return cli_fail(c->cli, FAIL_UNCONFIRMED, "the deletion of fragments stays paused; add --yes to resume it");
}

static int end_pause(struct context *c, uint64_t checked_at)
{
    const struct class_req req = {.op = CLASS_RESUME, .checked_at = checked_at};
    const int r = context_ask(c, &(struct leader_request){.type = MSG_CLASS, .body = &req}, NULL);

    if (r == -TC_E_CHANGED || r == -TC_E_BUSY || r == -TC_E_QUORUM_LOST)
        return cli_fail(c->cli, FAIL_AGAIN, "the cluster has changed since the check; run this command again");
    return r < 0 ? class_failed(c, "cannot resume", r) : 0;
}

static int check_and_resume(struct context *c, const struct class_arguments *args, struct damaged *d)
{
    const uint64_t checked_at = context_leader(c)->map_epoch;
    int status = damaged_search(c, d);

    if (status)
        return status;
    if (!c->json)
        print_findings(&d->report);
    STATUS_FOREACH(number, d->report.unanswered_nodes)
        status = cli_fail(c->cli, FAIL_UNREACHABLE, "storage node %" PRIu64 " did not answer, so its data was not checked; start it, or "
                          "remove or replace it if it is lost", (uint64_t)*number);
    if (!status && !args->dry_run && !args->yes)
        status = confirm(c);
    if (!status && !args->dry_run)
        status = end_pause(c, checked_at);
    if (c->json)
        json_print(json_pack("{s:b,s:b,s:o}", "ok", !status, "deletions_paused", status || args->dry_run, "damage", damaged_json(d)));
    else if (!status)
        printf("%s\n", args->dry_run ? "Nothing was changed." : "The deletion of fragments has resumed.");
    return status;
}

int class_run_resume(struct context *c, const struct class_arguments *args)
{
    int status = await_handover(c);

    if (status)
        return status;
    if (context_leader(c)->deletions_paused) {
        struct damaged *d = tc_calloc(1, sizeof(*d));

        status = check_and_resume(c, args, d);
        damaged_fini(d);
        free(d);
    } else if (c->json) {
        json_print(json_pack("{s:b,s:b}", "ok", true, "deletions_paused", false));
    } else {
        printf("The deletion of fragments is not paused.\n");
    }
    return status;
}
