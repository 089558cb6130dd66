/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet replicas: shows or changes the cluster's replication factor and its write and read quorums (PROTOCOL 6.9). The metadata leader
 * assesses a change and carries it out in the background, so the command can be interrupted or repeated at any time.
 *
 * --dry-run only shows the assessment, --wait follows the progress, and a change that reduces redundancy requires --yes. The command also
 * advises adding metadata servers if they tolerate fewer failures than the file data.
 */
#include <inttypes.h>
#include <stdio.h>

#include "admin/status_documents.h"
#include "cli/tercet.h"
#include "common/config/progress.h"
#include "common/wire/messages/replication.h"

#define POLL_MS 250
#define UNSET UINT64_MAX
#define SERVERS_USUAL 3u /* metadata servers that `tercet join` sets up by itself, and the most that it sets up */
#define SERVERS_MOST 5u

struct replicas_cmd {
    struct context *x;
    bool dry_run, wait, yes;
    uint64_t write, read;
    struct replication to;
    struct meta_status leader;    /* its latest status */
    struct replication_plan plan; /* its assessment of the change, if that is `present` */
};

static struct replicas_cmd state = {.write = UNSET, .read = UNSET};

/* ---- the cluster's state ---- */

static int look(struct replicas_cmd *c)
{
    int status = context_find_leader(c->x);

    if (status == 0)
        meta_status_copy(&c->leader, context_leader(c->x));
    return status;
}

static struct replication current(const struct replicas_cmd *c)
{
    return (struct replication){c->leader.n, c->leader.w, c->leader.r};
}

static uint32_t failures_tolerated(struct replication q)
{
    return q.n - MAX(q.w, q.r);
}

static uint32_t voters_wanted(struct replication q)
{
    return MIN(2 * failures_tolerated(q) + 1, SERVERS_MOST);
}

/* ---- output ---- */

static void print_server_advice(const struct replicas_cmd *c, struct replication q)
{
    uint32_t have = leader_voters(&c->leader), want = voters_wanted(q);

    if (have < want)
        printf("The metadata needs %" PRIu32 " servers to tolerate as many failures as the file data, but has %" PRIu32 ". On %" PRIu32
               " more server%s, run:\n    tercet join HOST%s\n", want, have, want - have, plural(want - have),
               want > SERVERS_USUAL ? " --metadata" : "");
}

static void print_bytes(const char *label, bool known, uint64_t bytes)
{
    char text[16];

    printf("%-20s %s\n", label, known ? format_bytes(bytes, text) : "-");
}

static void print_plan(const struct replicas_cmd *c)
{
    struct replication from = current(c);

    printf("%-20s %" PRIu32 " -> %" PRIu32 "\n", "Replication factor:", from.n, c->to.n);
    printf("%-20s %" PRIu32 " -> %" PRIu32 "\n", "Write quorum:", from.w, c->to.w);
    printf("%-20s %" PRIu32 " -> %" PRIu32 "\n", "Read quorum:", from.r, c->to.r);
    printf("%-20s %" PRIu32 " -> %" PRIu32 "\n", "Failures tolerated:", failures_tolerated(from), failures_tolerated(c->to));
    print_bytes("File data:", c->plan.has.data_bytes, c->plan.data_bytes);
    print_bytes("Replicas to copy:", c->plan.has.copy_bytes, c->plan.copy_bytes);
    print_bytes("Replicas to delete:", c->plan.has.delete_bytes, c->plan.delete_bytes);
    print_bytes("Resulting capacity:", c->plan.has.capacity_bytes, c->plan.capacity_bytes);
    if (c->leader.layouts.n)
        printf("Data in stripes keeps its code, and survives no more failures than that allows; see `tercet class list`.\n");
    fflush(stdout);
}

static void print_state(const struct replicas_cmd *c)
{
    struct replication q = current(c);

    printf("The replication factor is %s%" PRIu32 ", with a write quorum of %" PRIu32 " and a read quorum of %" PRIu32 ".\n",
           c->leader.replication.changing ? "changing to " : "", q.n, q.w, q.r);
    if (c->leader.replication.pgs_left)
        printf("%" PRIu64 " of %" PRIu64 " placement groups are complete. Follow the progress with `tercet replicas --wait`.\n",
               c->leader.pg_count - c->leader.replication.pgs_left, c->leader.pg_count);
    if (c->leader.replication.has.obstacle)
        printf("The change may not finish while %s.\n", c->leader.replication.obstacle);
    if (!c->plan.present && c->leader.replication.suggested)
        printf("There are enough servers to tolerate the failure of one: run `tercet replicas %u`.\n", c->leader.replication.suggested);
    print_server_advice(c, q);
}

static json_t *quorums_json(struct replication q)
{
    return json_pack("{s:i,s:i,s:i,s:i,s:i}", "n", (int)q.n, "w", (int)q.w, "r", (int)q.r, "failures_tolerated", (int)failures_tolerated(q),
                     "metadata_servers_wanted", (int)voters_wanted(q));
}

static void print_json(const struct replicas_cmd *c, int status)
{
    const struct status_replication *r = &c->leader.replication;
    json_t *doc = quorums_json(current(c));

    json_object_update_new(doc, json_pack("{s:i,s:b,s:I,s:I,s:s?,s:O*}", "metadata_servers", (int)leader_voters(&c->leader), "changing",
                                          r->changing, "pgs", (json_int_t)c->leader.pg_count, "pgs_left", (json_int_t)r->pgs_left,
                                          "obstacle", r->has.obstacle ? r->obstacle : NULL, "plan", c->plan.json));
    if (status != 0)
        json_object_update_new(doc, json_pack("{s:b,s:s}", "ok", false, "error", "failed"));
    json_print(doc);
}

/* ---- a change ---- */

/* Sends the request, and keeps the reply to a dry run. */
static int ask(struct replicas_cmd *c, bool dry_run)
{
    const struct replication_req body = {.to = c->to, .has_to = true, .dry_run = dry_run};
    int r = context_ask(c->x, &(struct leader_request){.type = MSG_REPLICATION, .body = &body}, NULL);

    if (r == 0 && dry_run) {
        (void)status_parse(replication_plan_schema(), tool_answer_json(&c->x->reply.answer), &c->plan.pool, &c->plan);
        r = json_object_update_new(c->plan.json, quorums_json(c->to)) == 0 ? 0 : -TC_E_BAD_MESSAGE;
    }
    if (r == 0)
        return 0;
    if (r == -TC_E_BUSY || r == -TC_E_VERSION)
        return cli_fail(c->x->cli, FAIL_AGAIN, "the cluster's state has just changed, and the leader refused; run the command again to see "
                        "why");
    if (r == -TC_E_DEADLINE && !dry_run)
        return cli_fail(c->x->cli, FAIL_UNREACHABLE, "the leader did not answer, so the change may or may not have started; run the "
                        "command again");
    return context_failed(c->x, "cannot change the replication factor", r);
}

static int check_plan(const struct replicas_cmd *c)
{
    struct replication from = current(c);
    int status = 0;

    STATUS_FOREACH(refusal, c->plan.refusals)
        status = cli_fail(c->x->cli, FAIL_REFUSED, "%s. Nothing was changed", refusal->text);
    if (status != 0 || c->yes || c->dry_run)
        return status;
    if (c->to.n < from.n)
        return cli_fail(c->x->cli, FAIL_UNCONFIRMED, "lowering the replication factor deletes replicas%s; nothing was changed. To "
                        "proceed, add --yes", c->to.n == 1 ? ", after which a failed disk or a corrupt block means lost data" : "");
    if (c->to.w < from.w || failures_tolerated(c->to) < failures_tolerated(from))
        return cli_fail(c->x->cli, FAIL_UNCONFIRMED, "these quorums %s; nothing was changed. To proceed, add --yes",
                        c->to.w < from.w ? "acknowledge a write with fewer replicas" : "tolerate fewer failures");
    return 0;
}

static int change(struct replicas_cmd *c)
{
    int status;

    if (!c->dry_run && replication_equal(c->to, current(c)))
        return 0;
    if (!c->leader.replication.present)
        return cli_fail(c->x->cli, FAIL_TOO_OLD, "the metadata servers run an older version; upgrade them first. Nothing was changed");
    status = ask(c, true);
    if (status != 0)
        return status;
    if (!c->x->json)
        print_plan(c);
    status = check_plan(c);
    if (status != 0 || c->dry_run)
        return status;
    status = ask(c, false);
    return status ? status : look(c);
}

static int await_groups(struct replicas_cmd *c)
{
    char told[128] = "";
    int status = 0;

    while (status == 0 && c->leader.replication.pgs_left && replication_equal(c->to, current(c))) {
        const char *obstacle = c->leader.replication.obstacle;

        if (obstacle[0] && strcmp(obstacle, told) != 0)
            cli_note(c->x->cli, "the change may not finish while %s; see `tercet status`", obstacle);
        snprintf(told, sizeof told, "%s", obstacle);
        progress_show("%" PRIu64 " of %" PRIu64 " placement groups are complete", c->leader.pg_count - c->leader.replication.pgs_left,
                      c->leader.pg_count);
        (void)fiber_sleep_ms(c->x->f, POLL_MS);
        status = look(c);
    }
    progress_end();
    if (status == 0 && !replication_equal(c->to, current(c)))
        return cli_fail(c->x->cli, FAIL_INCOMPLETE, "another change has replaced this one; see `tercet replicas`");
    return status;
}

static int run(struct context *context)
{
    struct replicas_cmd *c = &state;
    int status;

    c->x = context;
    status = look(c);
    if (status != 0)
        return status;
    if (c->to.n)
        status = change(c);
    else
        c->to = current(c);
    if (status == 0 && c->wait)
        status = await_groups(c);
    if (c->x->json) {
        print_json(c, status);
    } else if (status == 0 && c->dry_run) {
        print_server_advice(c, c->to);
        printf("This was a dry run, so nothing was changed.\n");
    } else if (status == 0) {
        print_state(c);
    }
    status_fini(&c->leader);
    status_fini(&c->plan);
    return status;
}

/* ---- the command line ---- */

static int parse_target(struct context *context)
{
    struct replicas_cmd *c = &state;
    const struct cli *cli = context->cli;
    const char *text = cli->n_args ? cli->args[0] : NULL;
    uint32_t n;

    if (!text && !c->dry_run && !c->yes && c->write == UNSET && c->read == UNSET)
        return 0;
    if (!text || text[0] < '1' || text[0] > '0' + PG_VOTERS_MAX || text[1])
        return cli_usage_error(cli, "expected one replication factor from 1 to %d, as in `tercet replicas 3`", PG_VOTERS_MAX);
    n = (uint32_t)(text[0] - '0');
    if ((c->write != UNSET && (!c->write || c->write > n)) || (c->read != UNSET && (!c->read || c->read > n)))
        return cli_usage_error(cli, "a quorum must be from 1 to the replication factor, %" PRIu32, n);
    c->to.n = n;
    c->to.w = c->write != UNSET ? (uint32_t)c->write : MAX(n / 2 + 1, c->read != UNSET ? n + 1 - (uint32_t)c->read : 0);
    c->to.r = c->read != UNSET ? (uint32_t)c->read : n + 1 - c->to.w;
    if (!replication_valid(c->to))
        return cli_usage_error(cli, "these quorums could miss a write: --write must be at least %" PRIu32 ", and --write and --read must "
                               "add up to more than %" PRIu32, n / 2 + 1, n);
    return 0;
}

static const struct cli_option options[] = {
    {.name = "dry-run", .text = "show what the change would do, and whether it is possible", .flag = &state.dry_run, .excludes = "wait"},
    {.name = "wait", .text = "show the progress until all data has the new number of replicas", .flag = &state.wait},
    {.name = "yes", .text = "confirm a change that reduces redundancy", .flag = &state.yes},
    {.name = "write", .alias = "write-quorum", .value = "W", .text = "the write quorum", .by_default = "a majority",
     .number = &state.write},
    {.name = "read", .alias = "read-quorum", .value = "R", .text = "the read quorum", .by_default = "N - W + 1", .number = &state.read},
    {0},
};

const struct family replicas_command = {
    .name = "replicas",
    .brief = "show or change the replication factor",
    .summary = "Show the replication factor, or change it to N while the filesystem stays in use.\n"
               "The change continues in the background. To reverse it, run the command with the previous value.",
    .examples = "tercet replicas 3 --dry-run             # show the data to copy and the resulting capacity\n"
                "tercet replicas 3 --wait                # keep three replicas, and wait until they exist",
    .options = options,
    .commands = ONE_ROW(.args = "[N]", .options = "*", .needs = NEEDS_CLUSTER, .changes = true, .check = parse_target, .run = run),
};
