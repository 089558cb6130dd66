/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet join HOST DIR...: adds this host to a cluster, with a storage node for each directory. The first three hosts also run a metadata
 * server. The second joins as a learner (a Raft member without a vote), and all become voters once the third has joined. With --metadata or
 * five replicas, a fourth and a fifth host run one too. The command also adds disks to a host that has already joined, and with --replace
 * takes the place of a lost host (join_replace.c). The plan is the new configuration (join_plan.c); --dry-run only shows it.
 *
 *   fetch the status ──► plan ──► test the ports ──► write the configuration ──► start and register the daemons ──► promote
 *          ▲                                                                                  │
 *          └──────────────────────── another host took the same ID ───────────────────────────┘
 *
 * Nothing is changed before the configuration is written. The plan is derived from the cluster's status and the existing configuration, so
 * an interrupted run resumes when it is repeated. A run that fails stops the daemon whose ID the cluster has not registered, because that
 * ID may be another host's, now or later.
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "admin/class_outlook.h"
#include "admin/status_documents.h"
#include "cli/setup/join.h"
#include "common/auth/cpu_aes.h"
#include "common/auth/own_key.h"

#define AWAIT_NS (60 * NS_PER_S)
#define AWAIT_MS 200
#define UNMOUNTED_NS (8 * NS_PER_S) /* the leader reports an empty directory for 5 s after the disk is back */
#define ATTEMPTS 256 /* When hosts join at once, all but one start over, and they may do so for each disk of the others. */

static struct join state; /* What it holds lasts until the process exits. */

/* ---- provisional IDs ---- */

static void on_signal(int number)
{
    state.interrupted = number;
}

/* Replaces the handler @from with @to for the signals with which a user ends the command. One that is ignored stays so. */
static void swap_handlers(void (*from)(int), void (*to)(int))
{
    static const int signals[] = {SIGHUP, SIGINT, SIGTERM};
    struct sigaction now;

    for (size_t i = 0; i < ARRAY_SIZE(signals); i++)
        if (sigaction(signals[i], NULL, &now) == 0 && now.sa_handler == from)
            (void)sigaction(signals[i], &(struct sigaction){.sa_handler = to, .sa_flags = (int)(SA_RESTART | SA_RESETHAND)}, NULL);
}

static void provisional_end(struct join *j)
{
    j->provisional.id = 0;
    swap_handlers(on_signal, SIG_DFL);
    if (j->interrupted)
        (void)raise(j->interrupted);
}

static const char *daemon_kind(bool storage)
{
    return storage ? "storage" : "meta";
}

static bool is_registered(const struct join *j, bool storage, uint32_t id, const char *endpoint)
{
    const struct status_node *node = storage ? status_find_node(&j->doc, id) : NULL;
    const struct status_member *member = storage ? NULL : status_find_member(&j->doc.members, id);

    return (node && strcmp(node->endpoint, endpoint) == 0) || (member && strcmp(member->endpoint, endpoint) == 0);
}

/* Makes the ID of the daemon that is being added final, if the last status shows that this host has got it. */
static void confirm(struct join *j)
{
    struct provisional *p = &j->provisional;

    if (!p->id || !is_registered(j, p->storage, p->id, p->endpoint))
        return;
    setup_unmark(&j->s, daemon_kind(p->storage), p->id);
    provisional_end(j);
}

static int start_daemon(struct join *j, bool storage, uint32_t id, const char *endpoint)
{
    ASSERT(!j->provisional.id);
    if (setup_marked(&j->s, daemon_kind(storage), id)) {
        j->provisional = (struct provisional){.id = id, .storage = storage};
        snprintf(j->provisional.endpoint, sizeof j->provisional.endpoint, "%s", endpoint);
        swap_handlers(SIG_DFL, on_signal);
        confirm(j);
    }
    return setup_start(&j->s, daemon_kind(storage), id);
}

/* Stops and disables the daemon that is being added. Its section and marker remain, so the next plan resumes or renumbers it. */
static int withdraw(struct join *j)
{
    const struct provisional *p = &j->provisional;
    int status = p->id && setup_marked(&j->s, daemon_kind(p->storage), p->id) ? setup_stop(&j->s, daemon_kind(p->storage), p->id) : 0;

    provisional_end(j);
    return status;
}

/* ---- applying the plan ---- */

/* Gives up a provisional metadata server ID that this host cannot have. The local daemon never joined the cluster under it. */
static int give_back(struct join *j)
{
    int status = withdraw(j), written = status;

    for (int i = 0; status == 0 && (i == 0 || written == SETUP_AGAIN) && i < ATTEMPTS; i++) {
        char *was = cli_keep(config_text_read(j->s.conf));
        char *text = cli_keep(config_text_remove_node(tc_strdup(was ? was : ""), "meta", j->meta));

        written = setup_write(&j->s, j->s.conf, was, text);
    }
    if (written == 0)
        setup_unmark(&j->s, "meta", j->meta);
    return written == SETUP_AGAIN ? 0 : written; /* The marker remains, so the next plan deals with the section. */
}

/* Adds this host's metadata server to the cluster. Sets *@ret_again if another host has its ID or the cluster has enough servers. */
static int add_member(struct join *j, bool *ret_again)
{
    uint64_t since = env_now(j->s.env);
    const struct status_member *m;

    if (!j->meta)
        return 0;
    while (env_now(j->s.env) - since < AWAIT_NS) {
        int status = join_fetch_status(j);

        if (status != 0)
            return status;
        confirm(j);
        m = status_find_member(&j->doc.members, j->meta);
        if (m && strcmp(m->endpoint, j->meta_endpoint) == 0)
            return 0;
        if (!setup_marked(&j->s, "meta", j->meta)) {
            j->meta = 0;
            provisional_end(j);
            return 0;
        }
        if (m || j->doc.members.n >= join_meta_servers_max(j)) {
            *ret_again = true;
            return give_back(j);
        }
        if (setup_change(&j->s, &j->m, META_ADD, j->meta, j->meta_endpoint).end != META_CHANGE_DONE)
            (void)fiber_sleep_ms(j->s.f, AWAIT_MS);
    }
    return cli_fail(j->s.cli, FAIL_INCOMPLETE, "this host could not be added to the metadata cluster; check `tercet meta list`, then run "
                    "this command again");
}

static int await_disk(struct join *j, const struct disk *d, bool *ret_again)
{
    uint64_t since = env_now(j->s.env);

    while (env_now(j->s.env) - since < AWAIT_NS) {
        const struct status_problem *wait;
        const struct status_node *st;
        int status = join_fetch_status(j);

        if (status != 0)
            return status;
        confirm(j);
        if (join_taken(j, d->node, d->endpoint)) {
            *ret_again = true;
            return withdraw(j);
        }
        st = status_find_node(&j->doc, d->node);
        wait = status_find_problem(&j->doc.newcomers, d->node);
        /* Without a node of that ID, the leader takes the daemon for that of a removed node whose disk is not mounted. */
        if (wait && (j->replace || !st) && (j->s.system_disk || !setup_on_system_disk(d->dir)))
            replace_request(j, d->node, NODE_REPLACE);
        else if (wait && env_now(j->s.env) - since > UNMOUNTED_NS)
            return cli_fail(j->s.cli, FAIL_REFUSED, "%s: %s", wait->what, wait->cure);
        if (st && strcmp(st->endpoint, d->endpoint) == 0 && setup_store_up(&j->s, st, since))
            return 0;
        (void)fiber_sleep_ms(j->s.f, AWAIT_MS);
    }
    return cli_fail(j->s.cli, FAIL_INCOMPLETE, "storage node %" PRIu32 " did not come up%s%s; check `tercet status`, then run this command "
                    "again", d->node, j->refusal ? ": " : "", j->refusal ? j->refusal : "");
}

/* The number of metadata servers that should vote: three once there are three, and five if five were requested and have joined. */
static unsigned voters_wanted(const struct join *j)
{
    size_t n = j->doc.members.n;

    if (j->replace && n >= SETUP_META_SERVERS)
        return (unsigned)(n - 1) | 1;
    return n >= join_meta_servers_max(j) ? join_meta_servers_max(j) : n >= SETUP_META_SERVERS ? SETUP_META_SERVERS : 0;
}

static int promote(struct join *j)
{
    uint64_t since = env_now(j->s.env);
    const char *why = "the leader does not respond";

    while (env_now(j->s.env) - since < AWAIT_NS) {
        struct meta_change_result c;
        uint32_t next = 0;
        int status = join_fetch_status(j);

        if (status != 0)
            return status;
        STATUS_FOREACH(m, j->doc.members)
            if (m->standby && (!next || m->id == j->meta))
                next = m->id;
        if (!next || leader_voters(&j->doc) >= voters_wanted(j))
            return 0;
        c = setup_change(&j->s, &j->m, META_PROMOTE, next, "");
        if (c.text && *c.text)
            why = c.text;
        if (c.end != META_CHANGE_DONE)
            (void)fiber_sleep_ms(j->s.f, AWAIT_MS);
    }
    return cli_fail(j->s.cli, FAIL_INCOMPLETE, "cannot promote all metadata servers to voters: %s. Run this command again once they are up",
                    why);
}

static int apply(struct join *j, bool *ret_again)
{
    int status = j->meta_fresh ? setup_mark(&j->s, "meta", j->meta) : 0;

    for (unsigned i = 0; i < j->n_disks && status == 0; i++) {
        const struct disk *d = &j->disks[i];

        if (d->before)
            status = setup_stop(&j->s, "storage", d->before);
        if (status == 0 && (d->fresh || d->before) && !d->inherited)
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
        status = start_daemon(j, false, j->meta, j->meta_endpoint);
    if (status == 0)
        status = add_member(j, ret_again);
    if (status == 0 && !*ret_again)
        status = replace_remove_member(j);
    for (unsigned i = 0; i < j->n_disks && status == 0 && !*ret_again; i++) {
        const struct disk *d = &j->disks[i];

        *ret_again = join_taken(j, d->node, d->endpoint);
        if (!*ret_again && (status = start_daemon(j, true, d->node, d->endpoint)) == 0)
            status = await_disk(j, d, ret_again);
    }
    if (status == 0 && !*ret_again)
        status = promote(j);
    return status == 0 && !*ret_again && j->replace ? replace_await(j) : status;
}

/* ---- output ---- */

/* Shows what --replace is about to do. Returns 0 or an exit status. */
static int tell_plan(const struct join *j)
{
    json_t *steps = replace_steps(j), *step;
    size_t k;

    if (j->s.json && j->s.dry) {
        json_print(json_pack("{s:b,s:s,s:s,s:o}", "dry_run", 1, "file", j->s.conf, "text", j->text, "steps", steps));
        return 0;
    }
    if (!j->s.json && json_array_size(steps))
        printf("To replace %s, this command %s:\n", cli_quote(j->replace), j->s.dry ? "would" : "will");
    json_array_foreach(j->s.json ? NULL : steps, k, step)
        printf("  - %s\n", json_string_value(step));
    fflush(stdout);
    json_decref(steps);
    return j->s.dry ? setup_print_dry(&j->s, j->s.conf, j->text, "this host's daemons would be started") : 0;
}

/* With one replica, a further server adds capacity but no safety. This is said before its disks receive any data. */
static void tell_unreplicated(const struct join *j)
{
    if (j->s.json || j->replace || j->doc.n != 1 || !join_adds_empty_disk(j))
        return;
    STATUS_FOREACH(st, j->doc.stores)
        if (setup_endpoint_at(st->endpoint, j->own))
            return;
    printf("Warning: this cluster keeps one replica, and joining does not change that. Part of the data moves to this host, so the\n"
           "failure of any server then makes files unavailable. With three servers, `tercet replicas 3` makes the cluster redundant.\n");
    fflush(stdout);
}

/* Returns NULL if the kind is not known. */
static const char *kind_of(const struct join *j, const struct disk *d)
{
    const struct status_node *n = status_find_node(&j->doc, d->node);

    return n && *n->kind ? cli_printable(n->kind) : NULL;
}

static void tell_json(const struct join *j, uint64_t missing, const struct tolerance *verdict)
{
    bool ready = !missing && verdict->level >= TOLERANCE_NOT_REDUNDANT;
    json_t *o = json_pack("{s:o,s:b,s:I,s:I,s:I}", "name", json_name(j->doc.name), "ready", ready, "missing",
                          (json_int_t)missing, "copies", (json_int_t)j->doc.n, "voters", (json_int_t)leader_voters(&j->doc));
    json_t *disks = json_array();

    json_object_set_new(o, "verdict", json_string(tolerance_name(verdict->level)));
    if (j->meta)
        json_object_set_new(o, "member", json_integer(j->meta));
    for (unsigned i = 0; i < j->n_disks; i++)
        json_array_append_new(disks, json_pack("{s:I,s:s,s:o,s:s*}", "node", (json_int_t)j->disks[i].node, "endpoint", j->disks[i].endpoint,
                                               "dir", json_name(j->disks[i].dir), "kind", kind_of(j, &j->disks[i])));
    json_object_set_new(o, "storage", disks);
    json_print(o);
}

static void tell_ports(const struct join *j)
{
    const struct config *c = j->conf;
    unsigned n = 0;

    for (uint32_t i = 0; i < c->n_metas + c->n_storages; i++) {
        const char *endpoint = i < c->n_metas ? c->metas[i].endpoint : c->storages[i - c->n_metas].endpoint;

        if (setup_endpoint_at(endpoint, j->own))
            printf("%s%s", n++ ? ", " : "The other servers and all clients must be able to reach these TCP ports on this host: ",
                   strrchr(endpoint, ':') + 1);
    }
    if (n)
        printf(".\n");
}

/* A host often joins to replace a failed one, whose daemons stay until they are removed. Returns whether any are down. */
static bool tell_down(const struct join *j)
{
    json_t *hosts = json_object(), *value;
    char host[HOST_MAX_BYTES];
    const char *name;
    bool any;

    STATUS_FOREACH(d, j->doc.daemons) {
        if (d->node ? d->node->state == NODE_DOWN : d->silent_ms > SETUP_SILENT_MS && d->id != j->meta)
            json_object_set_new(hosts, report_host(d->endpoint, host), json_true());
    }
    json_object_foreach(hosts, name, value)
        printf("Warning: the cluster has daemons at %s that are down. If that server is permanently lost, run this on its successor:\n"
               "    tercet join %s %s--replace=%s\n", cli_quote(name), j->host, j->replace ? "DIR " : "", cli_quote(name));
    any = json_object_size(hosts) > 0;
    json_decref(hosts);
    return any;
}

/* A server that joins without --zone is a zone of its own, so a chunk could get a second replica in its rack. */
static void tell_zones(const struct join *j, const struct tolerance *verdict)
{
    struct host_addresses address;

    if (verdict->zone_at_risk)
        printf("Warning: %s.\n", verdict->text);
    STATUS_FOREACH(st, j->doc.nodes) {
        if (strcmp(j->zone, j->own) != 0 || !j->n_disks || !*st->zone || host_is_numeric(st->zone, &address))
            continue;
        printf("Warning: other servers are in named zones such as %s, but this one is a zone of its own. If it shares a rack with\n"
               "any of them, set `zone` for its storage nodes in %s and restart them.\n", cli_quote(st->zone), cli_quote(j->s.conf));
        return;
    }
}

static void tell_text(const struct join *j, uint64_t missing, const struct tolerance *verdict)
{
    const size_t members = j->doc.members.n;
    bool down;

    printf("This host is part of cluster %s%s", cli_quote(j->doc.name), j->meta || j->n_disks ? ":" : "");
    if (j->meta)
        printf(" metadata server %" PRIu32 "%s", j->meta, j->n_disks ? "," : "");
    for (unsigned i = 0; i < j->n_disks; i++) {
        const char *kind = kind_of(j, &j->disks[i]);

        printf(" storage node %" PRIu32 " (%s%s%s)%s", j->disks[i].node, cli_quote(j->disks[i].dir), kind ? ", " : "", kind ? kind : "",
               i + 1 < j->n_disks ? "," : "");
    }
    printf(".\n");
    tell_ports(j);
    tell_zones(j, verdict);
    down = tell_down(j);
    if (!setup_systemd(&j->s))
        printf("The daemons are not managed by systemd, so run this command again after each reboot.\n");
    if (j->metadata && members < SETUP_META_SERVERS_MAX)
        printf("Join %zu more server%s with --metadata to tolerate the failure of any two metadata servers.\n",
               SETUP_META_SERVERS_MAX - members, plural(SETUP_META_SERVERS_MAX - members));
    if (missing)
        setup_print_servers(missing, j->doc.pgs.total, j->host, j->zone_option);
    else if (verdict->level == TOLERANCE_ONE_MACHINE && j->replace)
        printf("%s any one server can fail without interrupting the filesystem.\n",
               down ? "Redundancy is still reduced, but" : "Redundancy is restored:");
    else if (verdict->level == TOLERANCE_ONE_MACHINE)
        printf("The cluster is ready, with a replication factor of %u and %u metadata server%s.%s", j->doc.n,
               leader_voters(&j->doc), plural(leader_voters(&j->doc)), own_key()->n > 0 ? "\n" : " On each client, run:\n");
    else
        setup_print_risk(verdict);
    if (j->doc.replication.suggested)
        printf("There are now enough servers to keep the data available when one fails. To replicate it, run:\n"
               "    tercet replicas %u\n", j->doc.replication.suggested);
    else if (j->doc.n == 1)
        printf("Each disk holds the only replica of part of the data. Once there are three servers, run `tercet replicas 3`.\n");
    if (missing || j->replace || verdict->level == TOLERANCE_UNAVAILABLE)
        return;
    if (verdict->level != TOLERANCE_ONE_MACHINE)
        printf("Files can be read and written.%s", own_key()->n > 0 ? "\n" : " On each client, run:\n");
    setup_print_clients(j->host);
    if (class_would_help(&j->doc))
        printf("With erasure coding, these disks could hold more idle data. To see how much, run:\n"
               "    tercet class add archive --dry-run\n");
}

static unsigned count_nodes_up(const struct join *j)
{
    unsigned up = 0;

    STATUS_FOREACH(st, j->doc.stores)
        up += st->state == NODE_UP;
    return up;
}

/*
 * How many servers a cluster that is being set up still needs. Its placement groups are created as soon as there are enough disks, even on
 * fewer servers, and their replicas are then spread as the others join.
 */
static uint64_t count_missing_servers(const struct join *j)
{
    char host[HOST_MAX_BYTES];
    json_t *hosts = json_object();
    size_t n;

    STATUS_FOREACH(st, j->doc.stores)
        if (st->state == NODE_UP || j->doc.pgs.total)
            json_object_set_new(hosts, report_host(st->endpoint, host), json_true());
    n = json_object_size(hosts);
    json_decref(hosts);
    if (j->doc.pgs.total && (j->replace || j->doc.stores_configured >= j->doc.n || count_nodes_up(j) < j->doc.n))
        return 0;
    return j->doc.n - MIN(n, (size_t)j->doc.n);
}

static int tell(struct join *j)
{
    uint64_t n = j->doc.n, since = env_now(j->s.env), missing;
    unsigned up = count_nodes_up(j);
    struct tolerance verdict;

    while (env_now(j->s.env) - since < AWAIT_NS && up >= n && !j->doc.pgs.total) {
        (void)fiber_sleep_ms(j->s.f, AWAIT_MS);
        if (join_fetch_status(j) != 0)
            return CLI_FAILED;
    }
    if (!j->doc.pgs.total && up >= n)
        return cli_fail(j->s.cli, FAIL_INCOMPLETE, "the cluster has not created its placement groups; check `tercet status`, then run this "
                        "command again");
    missing = count_missing_servers(j);
    verdict = missing ? tolerance_of(&j->doc, NULL) : setup_verdict(&j->s, &j->m);
    if (!missing && join_fetch_status(j) != 0)
        return CLI_FAILED;
    if (j->s.json)
        tell_json(j, missing, &verdict);
    else
        tell_text(j, missing, &verdict);
    return 0;
}

/* Chooses this host's address: the one in its configuration, or else --address, or else the one from which it reaches the cluster. */
static int find_own(struct join *j)
{
    struct config *c = NULL;
    char given[64];

    if (setup_config(&j->s, &c) != 0)
        return CLI_FAILED;
    for (uint32_t i = 0; c && i < c->n_storages && !j->own[0]; i++) {
        const char *host = c->storages[i].endpoint + strlen("tcp://");

        if (setup_endpoint_local(c->storages[i].endpoint))
            snprintf(j->own, sizeof j->own, "%.*s", (int)(strrchr(host, ':') - host), host);
    }
    config_free(c);
    setup_address_text(j->address ? j->address : j->own, given);
    if (j->own[0] && strcmp(j->own, given) != 0)
        return cli_fail(j->s.cli, FAIL_EXISTS, "this host has already joined with the address %s (see %s); nothing was changed. Omit "
                        "--address", j->own, cli_quote(j->s.conf));
    if (j->own[0])
        return 0;
    if (j->address)
        setup_address_text(j->address, j->own);
    for (unsigned i = 0; i < j->m.n && !j->own[0]; i++) /* Any of them may have just failed. */
        if (setup_address_towards(j->m.endpoints[i], j->own))
            break;
    return j->own[0] ? 0 : cli_fail(j->s.cli, FAIL_UNREACHABLE, "cannot connect to any metadata server of %s; check the network, then run "
                                    "this command again", j->host);
}

static int attempt_all(struct join *j)
{
    int status = setup_start_known(&j->s);

    for (int i = 0; i < ATTEMPTS && status >= SETUP_AGAIN && status <= 0; i++) {
        bool again = false, first = !j->contacted;

        status = join_fetch_status(j);
        if (status == 0 && first && own_key()->n > 0 && cpu_aes_missing()) /* The key may have been entered just now. */
            cli_note(j->s.cli, "warning: " CPU_AES_WARNING);
        if (status == 0 && !j->own[0])
            status = find_own(j);
        if (status == 0)
            status = setup_address_check(&j->s, j->own);
        if (status == 0 && j->replace)
            status = replace_find(j);
        if (status == 0)
            status = join_plan(j);
        if (status == SETUP_AGAIN)
            continue;
        if (status == 0 && j->replace)
            status = replace_check(j);
        if (status == 0 && j->replace)
            status = tell_plan(j);
        if (status == 0)
            tell_unreplicated(j);
        if (status == 0 && j->s.dry)
            return j->replace ? 0 : setup_print_dry(&j->s, j->s.conf, j->text, "this host's daemons would be started");
        if (status == 0)
            status = apply(j, &again);
        if (status != 0 || !again)
            return status;
    }
    if (status > 0)
        return status;
    return cli_fail(j->s.cli, FAIL_AGAIN, "other hosts are joining at the same time, or the leader keeps changing; run this command again");
}

static int run(struct join *j)
{
    int status = attempt_all(j);
    const struct provisional left = j->provisional;

    ASSERT(status != 0 || !left.id);
    if (left.id && withdraw(j) == 0)
        cli_note(j->s.cli, "%s %" PRIu32 " was stopped, because the cluster has not confirmed its ID; this command starts it again",
                 left.storage ? "storage node" : "metadata server", left.id);
    return status;
}

/* ---- the command line ---- */

static int check(struct context *c)
{
    state.s.cli = c->cli;
    state.host = c->cli->args[0];
    if (c->cli->n_args > JOIN_DISKS_MAX)
        return cli_usage_error(c->cli, "at most %d disks can be added at once", JOIN_DISKS_MAX - 1);
    if (strchr(state.host, '/'))
        return cli_usage_error(c->cli, "%s is not a host name; the server comes first: tercet join HOST DIR", cli_quote(state.host));
    if (c->cli->n_args == 1 && state.s.fast_option)
        return cli_usage_error(c->cli, "--fast applies to the disks that are given; for an existing node, use `tercet node fast`");
    return setup_zone_check(&state.s, state.zone_option);
}

static int add_disk(struct join *j, const char *dir)
{
    struct disk *d = &j->disks[j->n_disks++];

    if (setup_disk_resolve(&j->s, dir, d->dir) != 0)
        return CLI_FAILED;
    for (const struct disk *other = j->disks; other < d; other++)
        if (strcmp(other->dir, d->dir) == 0)
            return cli_usage_error(j->s.cli, "%s is given twice", cli_quote(d->dir));
    return 0;
}

static int start(struct context *c)
{
    struct join *j = &state;
    int status = setup_begin_server(&j->s, c);

    if (status == 0 && c->cli->n_args == 1 && access(j->s.conf, F_OK) < 0)
        status = cli_usage_error(c->cli, "expected the mount point of an empty disk: tercet join %s DIR", j->host);
    if (status == 0)
        status = setup_servers(&j->s, j->host, &j->m);
    for (int i = 1; i < c->cli->n_args && status == 0; i++)
        status = add_disk(j, c->cli->args[i]);
    if (status == 0)
        status = run(j);
    return status || j->s.dry ? status : tell(j);
}

int join_disks(const struct setup *s, const char *endpoint, const char *const *dirs, unsigned n)
{
    struct join *j = &state;
    int status = 0;

    ASSERT(n < JOIN_DISKS_MAX && !s->dry);
    j->s = *s;
    j->host = endpoint + strlen("tcp://");
    j->contacted = true;
    tool_members_add(&j->m, 0, endpoint);
    for (unsigned i = 0; i < n && status == 0; i++)
        status = add_disk(j, dirs[i]);
    return status ? status : run(j);
}

static const struct cli_option options[] = {
    {.name = "address", .value = "ADDRESS", .text = "the IP address at which other hosts reach this one",
     .by_default = "the one it uses to reach HOST", .string = &state.address},
    {.name = "replace", .value = "OLD", .text = "take the place of the lost server with this address or name, and rebuild its data",
     .string = &state.replace},
    {.name = "zone", .value = "NAME", .text = "this server's failure domain, such as its rack", .string = &state.zone_option,
     .by_default = "the zone of its other disks or of the server that it replaces, or else the server itself"},
    {.name = "metadata", .text = "run a fourth or fifth metadata server here; five tolerate two failures", .flag = &state.metadata},
    {.name = "fast", .value = "DIR", .text = "keep the journal and index of each given disk in this directory on an SSD",
     .string = &state.s.fast_option},
    SETUP_OPTIONS(&state.s),
    {0},
};

const struct family join_command = {
    .name = "join",
    .brief = "add this host, or another of its disks, to a cluster",
    .summary = "Add this host to the cluster that HOST belongs to, or add disks to a host that has already joined.\n"
               "Each DIR is the mount point of an empty disk and gets its own storage node. The first three servers\n"
               "also run a metadata server. If the command is interrupted, run it again to resume.\n"
               "\n"
               "Servers and clients must be able to reach TCP port 7101 for the metadata server, and one port for\n"
               "each disk: 7201 for the first, 7202 for the second, and so on.",
    .examples = "tercet join m1 /srv/disk1               # on a new server; m1 is any server of the cluster\n"
                "tercet join m1 /srv/disk2               # add a second disk to this server\n"
                "tercet join m1 /srv/disk1 --zone=rack2  # in a cluster whose failure domains are racks\n"
                "tercet join m1 /srv/hdd --fast=/srv/ssd # with an SSD in front of a spinning disk\n"
                "tercet join m2 /srv/disk1 --replace=m1  # on a new server, after m1 was lost",
    .options = options,
    .commands = ONE_ROW(.args = "HOST [DIR...]", .options = "*", .needs = NEEDS_HOST, .changes = true, .on_server = true,
                        .check = check, .run = start),
};
