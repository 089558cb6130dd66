/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet leave: removes this host from its cluster, undoing `tercet join`. It drains and removes each local storage node, removes the
 * metadata server, stops the daemons, renames the configuration and deletes the cluster key.
 *
 * It does so by running `tercet node drain`, `node remove` and `meta remove`, which refuse anything that would endanger data, and `meta
 * transfer` if this host is the leader. It refuses to start if too few other hosts would remain for the replication factor. The only server
 * of a cluster without data just stops. --dry-run shows what would be removed, and an interrupted run resumes when it is repeated.
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "admin/class_needs.h"
#include "admin/status_documents.h"
#include "cli/setup/key.h"
#include "cli/setup/setup.h"
#include "common/auth/own_key.h"

struct leave {
    struct setup s;
    struct config *conf;
    struct meta_status doc; /* the leader's status */
    uint64_t survive;
};

static int look(struct leave *l)
{
    struct tool_members m = {0};

    for (uint32_t i = 0; i < l->conf->n_metas; i++)
        tool_members_add(&m, l->conf->metas[i].id, l->conf->metas[i].endpoint);
    /* The configuration lags behind the cluster, and may list only the server that has just been removed. */
    STATUS_FOREACH(e, l->doc.members)
        tool_members_learn(&m, e->id, e->endpoint);
    (void)leader_fetch(l->s.f, &m, NULL, &l->doc);
    tool_members_fini(&m);
    if (l->doc.present)
        return 0;
    return cli_fail(l->s.cli, FAIL_NO_LEADER, "the metadata leader does not respond; check `tercet status`, then run this command again");
}

/* Returns true if the cluster has node @n registered at the same endpoint. */
static bool has_node(const struct leave *l, const struct config_node *n)
{
    const struct status_node *st = status_find_node(&l->doc, n->id);

    return st && strcmp(st->endpoint, n->endpoint) == 0;
}

static bool takes_data(const struct status_node *st)
{
    return st->state == NODE_UP && st->admin == ADMIN_IN;
}

/* Returns true if a node before @st accepts data and is on the same host. */
static bool host_counted(const struct leave *l, const struct status_node *st)
{
    for (const struct status_node *other = l->doc.stores.items; other < st; other++)
        if (takes_data(other) && endpoint_same_host(other->endpoint, st->endpoint))
            return true;
    return false;
}

/* Returns true if all daemons of the cluster are on this host. */
static bool is_last(const struct leave *l)
{
    bool others = false;

    STATUS_FOREACH(e, l->doc.stores)
        others = others || !setup_endpoint_local(e->endpoint);
    STATUS_FOREACH(e, l->doc.members)
        others = others || !setup_endpoint_local(e->endpoint);
    return !others;
}

static bool has_data(const struct leave *l)
{
    return l->doc.pgs.total > 0 || !l->doc.has.inodes || l->doc.inodes > 1;
}

static bool is_local(const struct status_node *st, const void *arg TC_UNUSED)
{
    return setup_endpoint_local(st->endpoint);
}

/* Without this check, the drain of one disk might be refused only after another has been removed. */
static int check_classes(const struct leave *l)
{
    const struct departure d = {.leaves = is_local, .spread = true,
                                .accepts = cli_given(l->s.cli, "survive") ? (uint32_t)l->survive + 1 : 0};
    const char *need = cli_keep(class_needs(&l->doc, &d));
    struct weakening w;

    if (need)
        return cli_fail(l->s.cli, FAIL_REFUSED, "%s; nothing was changed. Join another server first", need);
    w = class_weakening_at_once(&l->doc, &d);
    if (w.text)
        return cli_fail(l->s.cli, FAIL_REFUSED, "without this server, %s while other storage nodes are down, full or in maintenance; "
                        "nothing was changed. Restore or remove those that `tercet status` lists, or join another server first",
                        cli_keep(w.text));
    w = class_weakening(&l->doc, &d);
    if (w.text)
        return cli_fail(l->s.cli, FAIL_REFUSED, "without this server, %s; nothing was changed. Join another server first, or accept that "
                        "with `tercet leave --survive=%u`", cli_keep(w.text), w.survived);
    return 0;
}

/* Fails unless enough other hosts remain for the replication factor and the storage classes. */
static int check_others(const struct leave *l)
{
    uint64_t n = l->doc.n;
    unsigned up = 0, own = 0;

    STATUS_FOREACH(st, l->doc.stores) {
        bool here = setup_endpoint_local(st->endpoint);

        own += here;
        up += !here && takes_data(st) && !host_counted(l, st);
    }
    if (!own || !has_data(l))
        return 0;
    if (up >= n)
        return check_classes(l);
    if (is_last(l))
        return cli_fail(l->s.cli, FAIL_REFUSED, "this is the cluster's only server and holds the only replica of all files; nothing was "
                        "changed. To dismantle the cluster, copy the files elsewhere first, then stop the daemons and delete %s",
                        cli_quote(l->s.conf));
    return cli_fail(l->s.cli, FAIL_REFUSED, "the replication factor is %" PRIu64 ", but only %u other servers can accept data; nothing was "
                    "changed. Join another server first", n, up);
}

/* Runs `tercet @group @word @id`, without the ID if it is 0. */
static int verb(const struct leave *l, const char *group, const char *word, uint32_t id)
{
    const bool accepts = strcmp(group, "node") == 0 && cli_given(l->s.cli, "survive");
    const char *words[] = {group, word, id ? cli_keep(tc_asprintf("%" PRIu32, id)) : NULL,
                           accepts ? cli_keep(tc_asprintf("--survive=%" PRIu64, l->survive)) : NULL, NULL};

    /* Their advice on next steps is hidden, because this command takes those steps. */
    if (setup_tercet(&l->s, words, l->s.json || strcmp(word, "drain") != 0) == 0)
        return 0;
    return cli_fail(l->s.cli, FAIL_INCOMPLETE, "`tercet %s %s` failed; fix the error above, then run this command again", group, word);
}

static int leave_nodes(struct leave *l, bool last)
{
    int status = 0;

    for (uint32_t i = 0; i < l->conf->n_storages && status == 0; i++) {
        const struct config_node *n = &l->conf->storages[i];

        if (!setup_endpoint_local(n->endpoint))
            continue;
        if (has_node(l, n) && !last)
            status = verb(l, "node", "drain", n->id);
        if (status == 0 && has_node(l, n) && !last)
            status = verb(l, "node", "remove", n->id);
        if (status == 0)
            status = setup_stop(&l->s, "storage", n->id);
        if (status == 0 && !l->s.json)
            printf("Removed storage node %" PRIu32 ".\n", n->id);
        if (status == 0 && !l->s.json && n->fast)
            printf("Its journal and index in %s are no longer used.\n", cli_quote(n->fast));
    }
    return status;
}

/* Renames the directory of a removed metadata server, whose stale data would obstruct a new server with the same ID. */
static int put_aside(const struct leave *l, const char *dir)
{
    const char *to = cli_keep(tc_asprintf("%s.left", dir));

    for (unsigned i = 1; access(to, F_OK) == 0; i++)
        to = cli_keep(tc_asprintf("%s.left-%u", dir, i));
    if (rename(dir, to) == 0 || errno == ENOENT)
        return 0;
    return cli_fail(l->s.cli, failure_of(errno), "cannot rename %s: %s; fix that, then run this command again", cli_quote(dir),
                    strerror(errno));
}

static int leave_group(struct leave *l, bool last)
{
    int status = 0;

    for (uint32_t i = 0; i < l->conf->n_metas && status == 0; i++) {
        const struct config_node *n = &l->conf->metas[i];
        const struct status_member *m = status_find_member(&l->doc.members, n->id);

        if (!setup_endpoint_local(n->endpoint))
            continue;
        if (m && !last && strcmp(m->endpoint, n->endpoint) == 0) {
            if (l->doc.leader == n->id)
                status = verb(l, "meta", "transfer", 0);
            if (status == 0)
                status = verb(l, "meta", "remove", n->id);
        }
        if (status == 0)
            status = setup_stop(&l->s, "meta", n->id);
        if (status == 0)
            status = put_aside(l, n->data);
        if (status == 0 && !l->s.json)
            printf("Removed metadata server %" PRIu32 ".\n", n->id);
    }
    return status;
}

/* Prints which of this host's daemons would be removed. */
static int tell_dry(const struct leave *l)
{
    json_t *nodes = json_array(), *members = json_array();

    for (uint32_t i = 0; i < l->conf->n_storages; i++)
        if (setup_endpoint_local(l->conf->storages[i].endpoint))
            json_array_append_new(nodes, json_integer(l->conf->storages[i].id));
    for (uint32_t i = 0; i < l->conf->n_metas; i++)
        if (setup_endpoint_local(l->conf->metas[i].endpoint))
            json_array_append_new(members, json_integer(l->conf->metas[i].id));
    if (l->s.json) {
        json_print(json_pack("{s:b,s:o,s:o}", "dry_run", 1, "nodes", nodes, "members", members));
        return 0;
    }
    for (size_t i = 0; i < json_array_size(nodes); i++)
        printf("Storage node %" PRId64 " would be drained, removed and stopped.\n", (int64_t)json_integer_value(json_array_get(nodes, i)));
    for (size_t i = 0; i < json_array_size(members); i++)
        printf("Metadata server %" PRId64 " would be removed and stopped.\n", (int64_t)json_integer_value(json_array_get(members, i)));
    if (own_key()->n > 0 && own_key()->lines[0].server)
        printf("The cluster key %s would be deleted, so any mount on this host would need a client key.\n", cli_quote(own_key_path()));
    json_decref(nodes);
    json_decref(members);
    return 0;
}

static void tell(const struct leave *l, const char *aside, bool last)
{
    unsigned members = (unsigned)l->doc.members.n;
    char other[HOST_MAX_BYTES];

    if (l->s.json) {
        json_print(json_pack("{s:b,s:s,s:I}", "left", 1, "configuration", aside, "members", (json_int_t)(last ? 0 : members)));
        return;
    }
    printf("This host %s. The data directories of its storage nodes, listed in %s, are no longer used.\n",
           last ? "was the only server of its cluster, which no longer exists" : "has left the cluster", cli_quote(aside));
    if (own_key()->n > 0 && own_key()->lines[0].server)
        printf("Deleted the cluster key %s. If this host mounts the cluster, give it a client key (`tercet key add`),\n"
               "or unmount the filesystem and delete its entry from /etc/fstab.\n", cli_quote(own_key_path()));
    if (access(cli_keep(tc_asprintf("%s" KEY_BACKUP_SUFFIX "1", own_key_path())), F_OK) == 0)
        printf("Backups of earlier keys remain in %s" KEY_BACKUP_SUFFIX "*. They may still be valid, so delete them too.\n",
               cli_quote(own_key_path()));
    if (members < SETUP_META_SERVERS && !last)
        printf("Only %u metadata server%s, so the cluster cannot tolerate the failure of one. To add another, run this on a server that "
               "has none:\n"
               "    tercet join %s\n", members, members == 1 ? " remains" : "s remain",
               members ? report_host(l->doc.members.items[0].endpoint, other) : "HOST");
}

static int run(struct leave *l)
{
    unsigned own = 0;
    bool last = false;
    char *aside;
    int status;

    if (setup_config(&l->s, &l->conf) != 0)
        return CLI_FAILED;
    if (!l->conf)
        return cli_fail(l->s.cli, FAIL_NO_CLUSTER, "this host is not a server of any cluster: %s does not exist", cli_quote(l->s.conf));
    for (uint32_t i = 0; i < l->conf->n_storages; i++)
        own += setup_endpoint_local(l->conf->storages[i].endpoint);
    if (!own)
        return cli_fail(l->s.cli, FAIL_NOT_FOUND, "%s lists no storage node with an address of this host; nothing was changed. Use `tercet "
                        "node drain` and `tercet node remove` instead", cli_quote(l->s.conf));
    status = look(l);
    if (status == 0)
        status = check_others(l);
    if (status == 0 && l->s.dry)
        return tell_dry(l);
    if (status == 0)
        status = leave_nodes(l, last = is_last(l));
    if (status == 0 && !last)
        status = look(l);
    if (status == 0)
        status = leave_group(l, last);
    if (status == 0 && !last)
        status = look(l);
    if (status != 0)
        return status;
    aside = cli_keep(tc_asprintf("%s.left", l->s.conf));
    if (rename(l->s.conf, aside) < 0)
        status = cli_fail(l->s.cli, FAIL_INCOMPLETE, "this host has left the cluster, but %s cannot be renamed: %s", cli_quote(l->s.conf),
                          strerror(errno));
    else if (own_key()->n > 0 && own_key()->lines[0].server && unlink(own_key_path()) < 0 && errno != ENOENT)
        status = cli_fail(l->s.cli, FAIL_INCOMPLETE, "this host has left the cluster, but its copy of the cluster key could not be "
                          "deleted; delete %s", cli_quote(own_key_path()));
    else
        tell(l, aside, last);
    return status;
}

static struct leave state; /* What it holds lasts until the process exits. */

static int start(struct context *c)
{
    int status = setup_begin_server(&state.s, c);

    return status ? status : run(&state);
}

static const struct cli_option options[] = {
    OPTION_DRY_RUN(&state.s.dry),
    OPTION_SURVIVE(&state.survive),
    SETUP_DAEMON_OPTIONS(&state.s),
    {0},
};

const struct family leave_command = {
    .name = "leave",
    .brief = "move this host's data to the other servers and remove it from the cluster",
    .summary = "Remove this host from its cluster: move its data to the other servers, stop its daemons and delete its\n"
               "copy of the cluster key. Files remain available throughout. If the command is interrupted, run it\n"
               "again to resume.",
    .examples = "tercet leave --dry-run                  # show what would be done\n"
                "tercet leave                            # on the host that is to leave",
    .options = options,
    .commands = ONE_ROW(.options = "*", .needs = NEEDS_HOST, .changes = true, .on_server = true, .run = start),
};
