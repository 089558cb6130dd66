/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet join HOST DIR...: this machine becomes one of the cluster's, with a storage node for each directory. The first three
 * machines keep metadata, too: the second as a learner; when the third is there all vote.
 *
 *   ask the leader ──► plan ──► ports tried from there ──► configuration ──► daemons ──► member, voters
 *         ▲                          (nothing changed so far)                   │
 *         └────────────── another machine took the same number meanwhile ───────┘
 *
 * The plan is made from what the cluster and the configuration say, so a second run goes on where the first one ended.
 */
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "admin/group.h"
#include "common/own_key.h"
#include "join.h"

#define AWAIT_NS (60 * NS_PER_S)
#define AWAIT_MS 200
#define UNMOUNTED_NS (8 * NS_PER_S) /* the leader says so for 5 s more when the disk is there */
#define ATTEMPTS 8 /* of machines that join at once, all but one begin anew */

static unsigned voters(const struct join *j)
{
    const json_t *m;
    unsigned n = 0;
    size_t k;

    json_array_foreach(json_object_get(j->doc, "members"), k, m)
        n += !json_is_true(json_object_get(m, "learner"));
    return n;
}

/* ---- doing it ---- */

static struct group_changed change(struct join *j, uint32_t op, uint32_t member, const char *endpoint)
{
    struct meta_change_req body = {.op = op, .member = member, .endpoint = wire_str_of(endpoint)};
    struct group_changed c = {0};
    struct rpc_wait w;

    rpc_wait_begin(&w, j->s.env);
    group_change_start(j->s.env, &j->m, &body, &c, rpc_wait_done, &w);
    rpc_wait(&w);
    return c;
}

/* Forget a member's number that another machine has: its daemon here never took part. */
static int give_back(struct join *j)
{
    int status = setup_stop(&j->s, "meta", j->meta), written = status;

    for (int i = 0; status == 0 && (i == 0 || written == SETUP_AGAIN) && i < ATTEMPTS; i++) {
        char *was = config_text_read(j->s.conf);
        char *text = config_text_without(tc_strdup(was ? was : ""), "meta", j->meta);

        written = setup_write(&j->s, j->s.conf, was, text);
        free(was);
        free(text);
    }
    if (written == 0)
        setup_unmark(&j->s, "meta", j->meta);
    return written == SETUP_AGAIN ? 0 : written; /* its mark is there: the next plan says what becomes of the section */
}

/* This machine's member is in the group. *@ret_again: another one has its number, or the group is complete. */
static int add_member(struct join *j, bool *ret_again)
{
    uint64_t since = env_now(j->s.env);
    const json_t *m;
    struct group_changed c;

    if (!j->meta)
        return 0;
    while (env_now(j->s.env) - since < AWAIT_NS) {
        int status = join_look(j);

        if (status != 0)
            return status;
        m = json_by_id(json_object_get(j->doc, "members"), j->meta);
        if (m && strcmp(json_text(m, "endpoint", ""), j->meta_endpoint) == 0) {
            setup_unmark(&j->s, "meta", j->meta);
            return 0;
        }
        if (!setup_marked(&j->s, "meta", j->meta)) {
            j->meta = 0;
            return 0;
        }
        if (m || json_array_size(json_object_get(j->doc, "members")) >= join_members_most(j)) {
            *ret_again = true;
            return give_back(j);
        }
        c = change(j, META_ADD, j->meta, j->meta_endpoint);
        free(c.text);
        if (c.end != GROUP_DONE)
            setup_pause(&j->s, AWAIT_MS);
    }
    return cli_failed(j->s.cli, "this machine was not taken into the metadata group: see tercet meta list; then run this command again");
}

static int await_disk(struct join *j, const struct disk *d, bool *ret_again)
{
    uint64_t since = env_now(j->s.env);

    while (env_now(j->s.env) - since < AWAIT_NS) {
        const json_t *st, *wait;
        int status = join_look(j);

        if (status != 0)
            return status;
        st = join_by_node(json_object_get(j->doc, "stores"), d->node);
        wait = join_by_node(json_object_get(j->doc, "newcomers"), d->node);
        if (wait && env_now(j->s.env) - since > UNMOUNTED_NS)
            return cli_failed(j->s.cli, "%s: %s", json_text(wait, "what", "?"), json_text(wait, "cure", "see tercet status"));
        if (join_taken(j, d->node, d->endpoint)) {
            *ret_again = true;
            return 0;
        }
        if (st && strcmp(json_text(st, "endpoint", ""), d->endpoint) == 0 && setup_store_up(&j->s, st, since)) {
            setup_unmark(&j->s, "storage", d->node);
            return 0;
        }
        setup_pause(&j->s, AWAIT_MS);
    }
    return cli_failed(j->s.cli, "storage node %" PRIu32 " does not come up: see tercet status; then run this command again", d->node);
}

/* How many members are to vote: all of three, and all of five if five were asked for. */
static unsigned voters_wanted(const struct join *j)
{
    size_t n = json_array_size(json_object_get(j->doc, "members"));

    return j->metadata && n >= SETUP_MEMBERS_MOST ? SETUP_MEMBERS_MOST : n >= SETUP_MEMBERS ? SETUP_MEMBERS : 0;
}

static int promote(struct join *j)
{
    uint64_t since = env_now(j->s.env);
    const json_t *m;
    char *why = NULL;

    while (env_now(j->s.env) - since < AWAIT_NS) {
        uint32_t next = 0;
        size_t k;
        int status = join_look(j);

        if (status != 0) {
            free(why);
            return status;
        }
        json_array_foreach(json_object_get(j->doc, "members"), k, m)
            if (json_is_true(json_object_get(m, "standby")) && !next)
                next = (uint32_t)json_u64(m, "id", 0);
        if (!next || voters(j) >= voters_wanted(j)) {
            free(why);
            return 0;
        }
        struct group_changed c = change(j, META_PROMOTE, next, "");

        if (c.text && *c.text) {
            free(why);
            why = c.text;
        } else {
            free(c.text);
        }
        if (c.end != GROUP_DONE)
            setup_pause(&j->s, AWAIT_MS);
    }
    (void)cli_failed(j->s.cli, "not all metadata members vote yet: %s. When they are up run this command again", why ? why : "no answer");
    free(why);
    return CLI_FAILED;
}

static int apply(struct join *j, bool *ret_again)
{
    int status = j->meta_fresh ? setup_mark(&j->s, "meta", j->meta) : 0;

    for (unsigned i = 0; i < j->n_disks && status == 0; i++) {
        const struct disk *d = &j->disks[i];

        if (d->before)
            status = setup_stop(&j->s, "storage", d->before);
        if (status == 0 && (d->fresh || d->before))
            status = setup_mark(&j->s, "storage", d->node);
    }
    if (status == 0)
        status = setup_write(&j->s, j->s.conf, j->was, j->text);
    if (status == SETUP_AGAIN) {
        *ret_again = true;
        return 0;
    }
    for (unsigned i = 0; i < j->n_disks && status == 0; i++)
        if (j->disks[i].before)
            setup_unmark(&j->s, "storage", j->disks[i].before);
    if (status == 0 && j->meta)
        status = setup_start(&j->s, "meta", j->meta);
    if (status == 0)
        status = add_member(j, ret_again);
    for (unsigned i = 0; i < j->n_disks && status == 0 && !*ret_again; i++) {
        status = setup_start(&j->s, "storage", j->disks[i].node);
        if (status == 0)
            status = await_disk(j, &j->disks[i], ret_again);
    }
    return status == 0 && !*ret_again ? promote(j) : status;
}

/* ---- what is told ---- */

static void tell_json(const struct join *j, uint64_t missing)
{
    json_t *o = json_pack("{s:o,s:b,s:I,s:I,s:I}", "name", json_name(json_text(j->doc, "name", "")), "ready", join_table(j) > 0, "missing",
                          (json_int_t)missing, "copies", (json_int_t)json_u64(j->doc, "n", 3), "voters", (json_int_t)voters(j));
    json_t *disks = json_array();

    if (j->meta)
        json_object_set_new(o, "member", json_integer(j->meta));
    for (unsigned i = 0; i < j->n_disks; i++)
        json_array_append_new(disks, json_pack("{s:I,s:s,s:o}", "node", (json_int_t)j->disks[i].node, "endpoint", j->disks[i].endpoint,
                                               "dir", json_name(j->disks[i].dir)));
    json_object_set_new(o, "storage", disks);
    setup_tell_json(o);
}

static void tell_text(const struct join *j, uint64_t missing)
{
    const size_t members = json_array_size(json_object_get(j->doc, "members"));

    printf("This machine takes part in \"%s\":", json_text(j->doc, "name", "?"));
    if (j->meta)
        printf(" metadata member %" PRIu32 "%s", j->meta, j->n_disks ? "," : "");
    for (unsigned i = 0; i < j->n_disks; i++)
        printf(" storage node %" PRIu32 " (%s)%s", j->disks[i].node, j->disks[i].dir, i + 1 < j->n_disks ? "," : "");
    printf(".\n");
    if (!setup_systemd(&j->s))
        printf("systemd does not start the daemons here: after a restart of the machine run this command again.\n");
    if (j->metadata && members < SETUP_MEMBERS_MOST)
        printf("%zu more machine%s with --metadata, and any two of those that keep metadata may fail.\n", SETUP_MEMBERS_MOST - members,
               members + 1 == SETUP_MEMBERS_MOST ? "" : "s");
    if (missing)
        printf("%" PRIu64 " more machine%s needed before files can be written. On %s%s:\n    tercet join %s DIR\n", missing,
               missing == 1 ? " is" : "s are", missing == 1 ? "it" : "each", own_key()->n > 0 ? ", with a copy of the key file" : "",
               j->host);
    else
        printf("The cluster is ready: everything is kept %" PRIu64 " times, metadata on %u machines.%s", json_u64(j->doc, "n", 3),
               voters(j), own_key()->n > 0 ? "\n" : " On every machine that uses it:\n");
    if (!missing)
        setup_tell_clients(j->host);
}

static int tell(struct join *j)
{
    uint64_t n = json_u64(j->doc, "n", 3), since = env_now(j->s.env), missing;
    const json_t *st;
    unsigned up = 0;
    size_t k;

    json_array_foreach(json_object_get(j->doc, "stores"), k, st)
        up += strcmp(json_text(st, "state", ""), "up") == 0;
    while (env_now(j->s.env) - since < AWAIT_NS && up >= n && !join_table(j)) {
        setup_pause(&j->s, AWAIT_MS);
        if (join_look(j) != 0)
            return CLI_FAILED;
    }
    if (!join_table(j) && up >= n)
        return cli_failed(j->s.cli, "no placement groups were made: see tercet status; then run this command again");
    missing = join_table(j) ? 0 : n - up;
    if (j->s.json)
        tell_json(j, missing);
    else
        tell_text(j, missing);
    return 0;
}

/* The address that this machine has in the cluster already, if it is in one; else the one towards the cluster. */
static int find_own(struct join *j)
{
    struct config *c = NULL;
    char err[600], given[64];

    if (access(j->s.conf, F_OK) == 0 && config_load(j->s.conf, &c, err, sizeof err) < 0)
        return cli_failed(j->s.cli, "%s; nothing was changed", err);
    for (uint32_t i = 0; c && i < c->n_storages && !j->own[0]; i++) {
        const char *host = c->storages[i].endpoint + strlen("tcp://");

        if (setup_endpoint_here(c->storages[i].endpoint))
            snprintf(j->own, sizeof j->own, "%.*s", (int)(strrchr(host, ':') - host), host);
    }
    config_free(c);
    setup_address_text(j->address ? j->address : j->own, given);
    if (j->own[0] && strcmp(j->own, given) != 0)
        return cli_failed(j->s.cli, "this machine takes part at %s already (%s); nothing was changed. Leave out --address", j->own,
                          j->s.conf);
    if (j->own[0])
        return 0;
    if (j->address)
        setup_address_text(j->address, j->own);
    for (unsigned i = 0; i < j->m.n && !j->own[0]; i++) /* any of them may have died just now */
        if (setup_address_towards(j->m.endpoints[i], j->own))
            break;
    return j->own[0] ? 0 : cli_failed(j->s.cli, "no metadata member at %s can be connected to; run this command again", j->host);
}

static int run(struct join *j)
{
    int status = setup_start_known(&j->s);

    for (int i = 0; i < ATTEMPTS && status >= SETUP_AGAIN && status <= 0; i++) {
        bool again = false;

        status = join_look(j);
        if (status == 0 && !j->own[0])
            status = find_own(j);
        if (status == 0)
            status = setup_address_check(&j->s, j->own);
        if (status == 0)
            status = join_plan(j);
        if (status == SETUP_AGAIN)
            continue;
        if (status == 0 && j->s.dry)
            return setup_tell_dry(&j->s, j->s.conf, j->text, "this machine's daemons would be started");
        if (status == 0)
            status = apply(j, &again);
        if (status != 0 || !again)
            return status != 0 ? status : tell(j);
    }
    if (status > 0)
        return status;
    return cli_failed(j->s.cli, "other machines join at the same time, or the leader changes; run this command again");
}

int cmd_join(int argc, char **argv)
{
    struct join *j = tc_calloc(1, sizeof *j);
    const struct cli_option options[] = {
        {.name = "address", .value = "ADDRESS", .text = "where others reach this machine (the one from which it reaches HOST)",
         .string = &j->address},
        {.name = "metadata", .text = "keep metadata here, too, when three machines do: of five any two may fail", .flag = &j->metadata},
        SETUP_OPTIONS(&j->s),
        {0},
    };
    struct cli cli = {
        .program = "tercet join",
        .synopsis = "HOST [DIR...] [OPTION...]",
        .summary = "Makes this machine one of the cluster that HOST is in, with a storage node for each DIR, where an empty disk is\n"
                   "mounted. Also for further disks. Run again after a failure, it goes on.",
        .options = options,
        .config = true,
        .writes_config = true,
    };
    int status = 0;

    j->s.cli = &cli;
    if (!cli_parse(&cli, argc, argv, &status))
        goto out;
    if (cli.n_args < 1 || cli.n_args > JOIN_DISKS_MAX)
        status = cli_usage_error(&cli, "which cluster, and which disk? tercet join HOST DIR");
    else if (strchr(cli.args[0], '/'))
        status = cli_usage_error(&cli, "'%s' is no host. First one machine of the cluster, then the directory: tercet join HOST DIR",
                                 cli.args[0]);
    if (status != 0)
        goto out;
    j->host = cli.args[0];
    status = setup_begin(&j->s);
    if (status == 0)
        status = setup_server_key(&j->s);
    if (status == 0 && cli.n_args == 1 && access(j->s.conf, F_OK) < 0)
        status = cli_usage_error(&cli, "which disk? tercet join %s DIR", j->host);
    if (status == 0)
        status = setup_servers(&j->s, j->host, &j->m);
    for (int i = 1; i < cli.n_args && status == 0; i++) {
        if (!realpath(cli.args[i], j->disks[j->n_disks++].dir))
            status = cli_failed(&cli, "%s: %s; nothing was changed. Make it, and mount the disk there", cli.args[i], strerror(errno));
        for (unsigned k = 0; k + 1 < j->n_disks && status == 0; k++)
            if (strcmp(j->disks[k].dir, j->disks[j->n_disks - 1].dir) == 0)
                status = cli_usage_error(&cli, "%s is named twice", j->disks[k].dir);
    }
    if (status == 0)
        status = run(j);
    json_decref(j->doc);
    config_free(j->conf);
    free(j->was);
    free(j->text);
    tool_members_fini(&j->m);
    setup_end(&j->s);
out:
    free(j);
    return status;
}
