/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet meta: who is in the metadata group. `list` asks every member; the others send one request to the
 * leader (META_CHANGE), which answers when the change is committed or says why it is refused. `backup` and `checkpoint` are here too.
 */
#include <inttypes.h>
#include <stdio.h>

#include "admin/status_documents.h"
#include "admin/meta_admin.h"
#include "cli/recovery/meta_load.h"
#include "cli/recovery/restore.h"

#define MOVE_ANSWER_MS 5000
#define BACKUP_NS (UINT64_C(6) * 3600 * NS_PER_S) /* The leader bounds each piece, so this only has to exceed the largest backup. */

static uint64_t timeout_ms = STATUS_TIMEOUT_MS;
static const char *survivor, *placement;
static bool sure, as_dumped;

/* ---- a change ---- */

static int say(const struct context *c, uint32_t member, int err, const char *refused)
{
    static const char *const done[] = {
        [META_ADD] = "was added as a learner; once it has caught up, make it a voter with `tercet meta promote`",
        [META_MOVE] = "is now listed at that address",
        [META_PROMOTE] = "is now a voter",
        [META_REMOVE] = "was removed; stop its daemon and delete its section from the configuration",
        [META_TRANSFER] = "is now the leader",
    };

    if (c->json)
        json_print_line(json_pack("{s:s, s:I, s:b, s:s*, s:s*, s:s*}", "verb", c->command->words, "member", (json_int_t)member, "done",
                                  !refused, "refused", refused, "code", refused ? failure_name(refusal_failure(err)) : NULL, "message",
                                  refused));
    else if (refused)
        (void)cli_fail(c->cli, refusal_failure(err), "refused: %s", refused);
    else if (c->command->op == META_UPGRADE)
        printf("The upgrade is finalized. Metadata servers of earlier versions can no longer join this cluster.\n");
    else
        printf("Metadata server %" PRIu32 " %s.\n", member, done[c->command->op]);
    return refused ? CLI_FAILED : CLI_OK;
}

static int no_leader(const struct context *c)
{
    return cli_fail(c->cli, FAIL_NO_LEADER, "the metadata cluster has no leader; nothing was changed. See `tercet status`");
}

static int change(const struct context *c, const struct meta_change_req *body)
{
    struct meta_change_result result = meta_change_ask(c->f, &c->members, body);

    cli_keep(result.text);
    if (result.end == META_CHANGE_NO_LEADER)
        return no_leader(c);
    if (result.end == META_CHANGE_NO_ANSWER)
        return cli_fail(c->cli, FAIL_UNREACHABLE, "the leader did not respond: %s; check `tercet meta list` to see whether the change "
                        "was applied", tc_strerror(result.status));
    if (result.end == META_CHANGE_NO_SUCCESSOR)
        return cli_fail(c->cli, FAIL_NO_LEADER, "no other server took over as leader within %d s; see `tercet status`",
                        META_SUCCESSOR_MS / 1000);
    if (body->op == META_UPGRADE && result.status == -TC_E_INVAL)
        return say(c, 0, -TC_E_VERSION, "the leader runs an older version; upgrade all metadata servers first");
    return say(c, result.member, result.status, result.text);
}

/* Clients follow the recorded address, so the server must respond there first. Repeating the command changes nothing. */
static int move(struct context *c, const struct meta_change_req *body, const char *endpoint)
{
    const struct status_member *listed;
    struct meta_status own;
    bool there;

    if (!context_search(c, NULL))
        return no_leader(c);
    listed = status_find_member(&context_leader(c)->group, body->member);
    if (!listed)
        return say(c, body->member, -TC_E_NOENT, "there is no such metadata server; see `tercet meta list`");
    if (strcmp(listed->endpoint, endpoint) == 0)
        return say(c, body->member, 0, NULL);
    tool_status_of(c->f, endpoint, MOVE_ANSWER_MS, &own);
    there = own.id == body->member && strcmp(own.cluster, context_leader(c)->cluster) == 0;
    status_fini(&own);
    return there ? change(c, body) : say(c, body->member, 0,
                                         "that metadata server does not respond at the new address; start it there first");
}

static int request(struct context *c)
{
    struct meta_change_req body = {.op = c->command->op, .member = c->daemon.id};
    const struct config_node *node = c->members.config ? config_meta(c->members.config, body.member) : NULL;
    const char *endpoint = c->cli->n_args > 1 ? c->cli->args[1] : node ? node->endpoint : NULL;

    if (body.op != META_ADD && body.op != META_MOVE)
        return change(c, &body);
    if (!endpoint)
        return cli_usage_error(c->cli, "the address of metadata server %" PRIu32 " is unknown; give it as tcp://HOST:PORT, or add a "
                               "[meta.%" PRIu32 "] section to the configuration", body.member, body.member);
    if (!config_endpoint_ok(endpoint))
        return cli_usage_error(c->cli, "invalid endpoint %s: expected tcp://HOST:PORT", cli_quote(endpoint));
    body.endpoint = wire_str_of(endpoint);
    return body.op == META_MOVE ? move(c, &body, endpoint) : change(c, &body);
}

/* ---- list ---- */

static int list(struct context *c)
{
    struct report r;

    report_init(&r, &c->members);
    tool_status_ask(c->f, &r.m, timeout_ms, &r.s);
    report_conclude_servers(&r);
    if (c->json) {
        json_print(doc_members(&r));
    } else {
        report_print_members(&r);
        report_print_problems(&r);
    }
    report_fini(&r);
    return r.unhealthy ? 1 : 0;
}

/* ---- backup and checkpoint ---- */

static int tell_backup(const struct cli *cli, const struct backup_res *res, bool json)
{
    json_t *nodes = json_array();
    char size[16], when[TIME_TEXT];

    for (uint32_t i = 0; i < res->nodes.n; i++)
        json_array_append_new(nodes, json_integer((json_int_t)res->nodes.items[i]));
    if (json) {
        json_print(json_pack("{s:b,s:I,s:I,s:I,s:O,s:I}", "ok", res->text.n == 0, "time", (json_int_t)res->backup.time, "index",
                             (json_int_t)res->backup.index, "bytes", (json_int_t)res->backup.bytes, "nodes", nodes, "wanted",
                             (json_int_t)res->wanted));
    } else {
        printf("Backed up the metadata as of %s (%s) to storage node%s", format_time(res->backup.time, when),
               format_bytes(res->backup.bytes, size), plural(res->nodes.n));
        for (uint32_t i = 0; i < res->nodes.n; i++)
            printf("%s %" PRIu64, i ? "," : "", res->nodes.items[i]);
        printf(".\n");
    }
    json_decref(nodes);
    if (!res->text.n)
        return 0;
    return cli_fail(cli, FAIL_INCOMPLETE, "the backup has only %" PRIu32 " of %" PRIu32 " copies: %.*s; see `tercet status`", res->nodes.n,
                    res->wanted, (int)res->text.n, res->text.p);
}

/* The leader backs up the metadata to the storage nodes now (PROTOCOL 17). This fails if fewer copies are stored than it wanted. */
static int backup(struct context *c)
{
    const struct leader_request req = {.type = MSG_BACKUP, .body = &(struct backup_req){.id = env_random(c->env) | 1},
                                       .search.limits.until = env_now(c->env) + BACKUP_NS};
    struct backup_res res;
    int r = context_ask(c, &req, &res);

    if (r == -TC_E_BAD_MESSAGE)
        return cli_fail(c->cli, FAIL_TOO_OLD, "the leader runs an older version, which takes no backups; upgrade it, or use "
                        "`tercet meta dump`");
    if (r < 0)
        return context_failed(c, "no backup was taken", r);
    if (!res.has_backup)
        return cli_fail(c->cli, FAIL_REFUSED, "no backup was taken: %.*s; see `tercet status`", (int)res.text.n,
                        res.text.n ? res.text.p : "");
    return tell_backup(c->cli, &res, c->json);
}

/* Every server that responds writes out what its log holds. */
static int checkpoint(struct context *x)
{
    struct meta_checkpoint_result c = meta_checkpoint_ask(x->f, &x->members);

    for (struct meta_checkpoint *s = c.servers.items; s < c.servers.items + c.servers.n; s++) {
        if (x->json)
            s->error = NULL; /* programs know it without */
        else if (s->error)
            (void)cli_fail(x->cli, FAIL_INCOMPLETE, "%s: checkpoint failed: %s", s->endpoint, s->error);
        else
            printf("%s: checkpoint written up to log entry %" PRIu64 " (%" PRIu64 " ms)\n", s->endpoint, s->index, s->micros / 1000);
    }
    if (x->json)
        json_print(status_write_list(meta_checkpoint_schema(), c.servers.items, c.servers.n));
    status_pool_fini(&c.pool);
    return c.good == c.servers.n ? CLI_OK : CLI_FAILED;
}

/* ---- the command line ---- */

static enum placement placement_chosen(void)
{
    return !placement ? PLACEMENT_AUTO : strcmp(placement, "own") == 0 ? PLACEMENT_OWN : PLACEMENT_NODES;
}

static int check_restore(struct context *c)
{
    if (placement && !word_listed("own nodes", placement))
        return cli_usage_error(c->cli, "invalid --placement=%s: expected own or nodes", placement);
    return survivor ? daemon_name_read(c->cli, survivor, DAEMON_META, &c->daemon) : 0;
}

static int load(struct context *c)
{
    return meta_load_file(c, c->cli->args[0], placement_chosen(), as_dumped);
}

static int recover(struct context *c)
{
    return meta_recover(c, sure, placement_chosen());
}

static const struct cli_option options[] = {
    OPTION_TIMEOUT_MS(&timeout_ms),
    {.name = "id", .value = "SERVER", .text = "the surviving metadata server", .string = &survivor},
    {.name = "yes-i-lose-data", .text = "confirm that recent changes may be lost", .flag = &sure},
    {.name = "placement", .value = "own|nodes", .text = "trust the data placement in the restored metadata, or on the storage nodes",
     .string = &placement},
    {.name = "as-dumped", .text = "restore the dump even if the storage nodes hold newer metadata", .flag = &as_dumped},
    {0},
};

#define CHANGE(op_) .tolerates = "timeout-ms", .needs = NEEDS_CLUSTER, .changes = true, .run = request, .op = (op_)
#define SAVE .tolerates = "yes-i-lose-data placement as-dumped", .needs = NEEDS_CLUSTER, .changes = true
#define RESTORE .needs = NEEDS_CONFIG, .changes = true, .on_server = true, .check = check_restore

static const struct subcommand subcommands[] = {
    {"list", NULL, "show each server's state; the exit status is 1 if there is a problem", "timeout-ms", .needs = NEEDS_CLUSTER,
     .run = list},
    {"add", "SERVER [ENDPOINT]", "add a server as a learner, which receives the log but does not vote", CHANGE(META_ADD)},
    {"move", "SERVER [ENDPOINT]", "record another address at which a server already responds", CHANGE(META_MOVE)},
    {"promote", "SERVER", "make a learner a voter once it has caught up", CHANGE(META_PROMOTE)},
    {"remove", "SERVER", "remove a server from the metadata cluster", CHANGE(META_REMOVE)},
    {"transfer", "[SERVER]", "transfer leadership to that server, or to the most up-to-date one", CHANGE(META_TRANSFER)},
    {"upgrade", NULL, "finalize an upgrade; the metadata servers cannot be downgraded afterwards", CHANGE(META_UPGRADE)},
    {"backup", NULL, "back up the metadata onto the data disks now, for `tercet rebuild`", SAVE, .run = backup},
    {"dump", "[FILE]", "write a consistent dump to FILE or standard output while the cluster is running", SAVE, .run = meta_dump},
    {"checkpoint", NULL, "flush the committed log to each server's database, which shortens its next restart", SAVE, .run = checkpoint},
    {"load", "FILE", "restore a dump, or the newer metadata on the storage nodes, into unformatted servers", "placement as-dumped",
     "yes-i-lose-data", RESTORE, .run = load},
    {"recover", NULL, "after the loss of a majority, continue from the stopped server --id on this host", "id yes-i-lose-data placement",
     RESTORE, .run = recover},
    {0},
};

const struct family meta_command = {
    .name = "meta",
    .brief = "manage the metadata servers; back up and restore the metadata",
    .summary = "Manage the metadata servers, and back up and recover the metadata. SERVER is an ID from `tercet meta list`.",
    .notes = "Changes that would endanger the quorum are refused.",
    .examples = "tercet meta add 4 tcp://10.0.0.4:7101\n"
                "tercet meta promote 4                   # once it has caught up\n"
                "tercet meta transfer 2                  # make metadata server 2 the leader\n"
                "tercet meta upgrade                     # after upgrading every metadata server\n"
                "tercet meta dump /backup/tercet.dump\n"
                "tercet meta load /backup/tercet.dump    # start the storage nodes first\n"
                "tercet meta recover --id=1              # show what would be lost, without changing anything",
    .options = options,
    .commands = subcommands,
};
