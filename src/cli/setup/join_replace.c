/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet join --replace: the steps that make a joining host take the place of a lost one.
 *
 * Each new disk takes over the ID of a lost storage node, so the leader rebuilds it directly from the other replicas. Lost nodes for which
 * there is no new disk are drained and removed, and a disk that has survived resumes under its ID.
 *
 * The new metadata server gets an ID of its own and is added before the lost one is removed, so that an interrupted run can still see that
 * one is needed. At the same address it takes over the old ID, and the leader rebuilds it.
 *
 * Before any change, this file checks that the old host is really down and that its data can be rebuilt here, and lists the steps for the
 * user. Afterwards it waits for the rebuild and shows the progress.
 */
#include <inttypes.h>
#include <stdio.h>

#include "admin/status_documents.h"
#include "cli/setup/join.h"
#include "datadir/disk_info.h"

#define DYING_NS (10 * NS_PER_S) /* a host that has just failed still counts as up */
#define STALLED_NS (60 * NS_PER_S)
#define PROGRESS_NS (10 * NS_PER_S)
#define POLL_MS 500

static bool has_daemons_at(const struct join *j, const char *host)
{
    bool found = false;

    STATUS_FOREACH(d, j->doc.daemons)
        found = found || setup_endpoint_at(d->endpoint, host);
    return found;
}

/* Sets j->old to the host as the cluster's endpoints spell it, if it is in any of them. */
static void resolve(struct join *j)
{
    struct host_addresses f = {0};
    char given[64];

    setup_address_text(j->replace, given);
    snprintf(j->old, sizeof j->old, "%s", host_is_numeric(given, &f) ? given : j->replace);
    if (has_daemons_at(j, j->old))
        return;
    resolver_resolve_all(&j->replace, 1, SETUP_NAME_MS, &f);
    for (uint32_t i = 0; i < f.n; i++) {
        const char *address = f.list[i].loopback ? j->own : f.list[i].text; /* the new host has the old one's name */

        if (has_daemons_at(j, address))
            snprintf(j->old, sizeof j->old, "%s", address);
    }
}

const struct status_member *replace_member(const struct join *j)
{
    STATUS_FOREACH(m, j->doc.members)
        if (j->replace && strcmp(j->old, j->own) != 0 && setup_endpoint_at(m->endpoint, j->old))
            return m;
    return NULL;
}

/* A storage node of the lost host whose ID this host has not taken over. */
static bool is_left(const struct join *j, const struct status_node *store)
{
    const struct config_node *own = config_storage(j->conf, store->node);

    return j->replace && setup_endpoint_at(store->endpoint, j->old) && !(own && setup_endpoint_at(own->endpoint, j->own));
}

uint32_t replace_next_node(const struct join *j)
{
    STATUS_FOREACH(st, j->doc.nodes)
        if (is_left(j, st))
            return st->node;
    return 0;
}

uint32_t replace_node_in(const struct join *j, const char *dir)
{
    struct disk_info disk;
    uint64_t store;

    if (!j->replace || disk_info_read(vfs_posix(), dir, &disk) < 0)
        return 0;
    store = disk.store;
    disk_info_fini(&disk);
    STATUS_FOREACH(st, j->doc.nodes)
        if (is_left(j, st) && st->store == store)
            return st->node;
    return 0;
}

/* ---- checks ---- */

static bool is_inherited(const struct join *j, const struct status_node *store)
{
    for (unsigned i = 0; i < j->n_disks; i++)
        if (j->disks[i].inherited && j->disks[i].node == store->node)
            return true;
    return false;
}

/* The endpoint of a daemon of the old host that still runs, or NULL. The leader's view is not enough for a metadata server, because a new
 * leader has not heard from every follower yet. */
static const char *still_running(const struct join *j)
{
    const struct status_member *m = replace_member(j);

    STATUS_FOREACH(st, j->doc.stores)
        if (((st->state != NODE_REPLACED && is_left(j, st)) || is_inherited(j, st)) && st->state != NODE_DOWN)
            return st->endpoint;
    return m && (m->silent_ms < SETUP_SILENT_MS || setup_server_at(&j->s, m->endpoint) == m->id) ? m->endpoint : NULL;
}

int replace_find(struct join *j)
{
    resolve(j);
    if (has_daemons_at(j, j->old))
        return 0;
    STATUS_FOREACH(st, j->doc.nodes)
        for (unsigned i = 0; i < MAX(j->n_disks, 1u); i++)
            if (setup_endpoint_at(st->endpoint, j->own) && (j->n_disks == 0 || setup_holds_node(j->disks[i].dir)))
                return 0; /* an earlier run got this far */
    return cli_fail(j->s.cli, FAIL_NOT_FOUND, "the cluster has no server at %s; nothing was changed. Give --replace the address that "
                    "`tercet node list` shows for the lost host", cli_quote(j->replace));
}

/* The hosts with storage nodes once the lost one is gone. This host counts if it has or gets a disk. */
static unsigned hosts_left(const struct join *j, bool *ret_fewer)
{
    json_t *hosts = json_object();
    char host[HOST_MAX_BYTES];
    bool lost = false, listed;
    unsigned n;

    STATUS_FOREACH(st, j->doc.nodes) {
        if (setup_endpoint_at(st->endpoint, j->old))
            lost = true;
        else
            json_object_set_new(hosts, report_host(st->endpoint, host), json_true());
    }
    listed = json_object_get(hosts, j->own) != NULL;
    n = (unsigned)json_object_size(hosts) + (!listed && j->n_disks);
    *ret_fewer = lost && (listed || !j->n_disks);
    json_decref(hosts);
    return n;
}

/* A server cannot stand in for another in addition to itself. The successor of an interrupted run does not vote yet. */
static int check_successor(const struct join *j)
{
    const struct status_member *own = status_find_member(&j->doc.members, j->meta);
    uint64_t n = j->doc.n;
    bool fewer;

    if (strcmp(j->old, j->own) == 0)
        return 0;
    if (replace_member(j) && own && !own->learner && leader_voters(&j->doc) % 2 == 1)
        return cli_fail(j->s.cli, FAIL_REFUSED, "this host already runs metadata server %" PRIu32 ", so it cannot take the place of %s "
                        "too; nothing was changed. Run this command on the new server", j->meta, cli_quote(j->replace));
    if (hosts_left(j, &fewer) < n && fewer)
        return cli_fail(j->s.cli, FAIL_REFUSED, "without %s, the cluster would have too few servers for %" PRIu64 " replicas, so its data "
                        "cannot be rebuilt here; nothing was changed. Run this command on a new server, with a disk", cli_quote(j->replace),
                        n);
    return 0;
}

int replace_check(struct join *j)
{
    uint64_t since = env_now(j->s.env), unavailable;
    const char *running;

    if (check_successor(j) != 0)
        return CLI_FAILED;
    while ((running = still_running(j)) || j->doc.stores_unheard) {
        if (running && env_now(j->s.env) - since > DYING_NS)
            return cli_fail(j->s.cli, FAIL_REFUSED, "%s is still running at %s; nothing was changed. To retire a working server, join this "
                            "host without --replace, then run `tercet leave` on the old one", cli_quote(j->replace), running);
        (void)fiber_sleep_ms(j->s.f, POLL_MS);
        if (join_fetch_status(j) != 0)
            return CLI_FAILED;
    }
    unavailable = j->doc.pgs.unavailable ? j->doc.pgs.unavailable : j->doc.holder_groups.unavailable;
    if (unavailable && join_adds_empty_disk(j))
        return cli_fail(j->s.cli, FAIL_REFUSED, "%" PRIu64 " %s groups have no quorum, so their data cannot be rebuilt; nothing was "
                        "changed. Keep the old disks, and start the other servers that are down. If those are lost too, see `tercet "
                        "recover --help`", unavailable, j->doc.pgs.unavailable ? "placement" : "holder");
    return 0;
}

json_t *replace_steps(const struct join *j)
{
    const struct status_member *m = replace_member(j);
    json_t *steps = json_array();

    if (j->meta_fresh)
        json_array_append_new(steps, json_sprintf("add metadata server %" PRIu32 " on this host", j->meta));
    else if (j->meta && !j->was)
        json_array_append_new(steps, json_sprintf("rebuild metadata server %" PRIu32 " on this host", j->meta));
    if (m)
        json_array_append_new(steps, json_sprintf("remove metadata server %u", m->id));
    for (unsigned i = 0; i < j->n_disks; i++) {
        const struct disk *d = &j->disks[i];
        const char *verb = !d->fresh ? "start" : d->inherited ? "rebuild" : "add";

        json_array_append_new(steps, json_sprintf("%s storage node %" PRIu32 " on %s", verb, d->node, cli_quote(d->dir)));
    }
    STATUS_FOREACH(st, j->doc.nodes)
        if (is_left(j, st))
            json_array_append_new(steps, json_sprintf("rebuild the data of storage node %u on the other nodes, and remove it",
                                                      st->node));
    return steps;
}

/* ---- changes ---- */

int replace_remove_member(struct join *j)
{
    uint64_t since = env_now(j->s.env);
    const struct status_member *m;
    int status = 0;

    while (status == 0 && (m = replace_member(j))) {
        uint32_t id = m->id;
        struct meta_change_result c = setup_change(&j->s, &j->m, META_REMOVE, id, "");

        if (c.end != META_CHANGE_DONE && env_now(j->s.env) - since > STALLED_NS)
            status = cli_fail(j->s.cli, FAIL_INCOMPLETE, "cannot remove metadata server %" PRIu32 ": %s. Check `tercet meta list`, then "
                              "run this command again", id, c.text ? c.text : "the leader does not respond");
        else if (c.end != META_CHANGE_DONE)
            (void)fiber_sleep_ms(j->s.f, POLL_MS);
        if (status == 0)
            status = join_fetch_status(j);
    }
    return status;
}

static const char *own_endpoint(const struct join *j, uint32_t node)
{
    for (unsigned i = 0; i < j->n_disks; i++) {
        if (j->disks[i].node == node)
            return j->disks[i].endpoint;
    }
    return NULL;
}

void replace_request(struct join *j, uint32_t node, enum node_action verb)
{
    struct node_admin_result said = verb == NODE_REPLACE ? node_admin_replace(j->s.f, &j->m, node, own_endpoint(j, node), j->s.system_disk)
                                                         : node_admin_ask(j->s.f, &j->m, node, verb);

    cli_keep(said.text);
    if (said.refused)
        j->refusal = said.text;
}

struct rebuild {
    uint64_t groups; /* that are still to be copied */
    bool done, moving;
};

/* Asks for whatever the storage node needs next, and adds its remaining work to @r. */
static void advance_node(struct join *j, const struct status_node *st, struct rebuild *r)
{
    uint32_t node = st->node;
    uint64_t coming = st->coming, held = st->pgs + coming;

    if (is_left(j, st)) {
        if (held == 0 || st->admin != ADMIN_DRAIN)
            replace_request(j, node, held ? NODE_DRAIN : NODE_REMOVE);
        r->groups += held;
        r->moving = r->moving || st->leaving > 0;
        r->done = false;
        return;
    }
    for (unsigned i = 0; i < j->n_disks; i++) {
        bool up = st->state == NODE_UP, in = st->admin == ADMIN_IN;

        if (j->disks[i].node != node || !setup_endpoint_at(st->endpoint, j->own))
            continue;
        if (!in) /* it has inherited the old node's maintenance or drain */
            replace_request(j, node, NODE_ADD);
        r->groups += coming;
        r->moving = r->moving || (up && coming > 0);
        r->done = r->done && up && in && coming == 0;
    }
}

static struct rebuild advance(struct join *j)
{
    const struct status_member *m = status_find_member(&j->doc.members, j->meta);
    struct rebuild r = {.done = true};

    if (m && m->learner && !m->standby)
        r = (struct rebuild){.moving = m->silent_ms < SETUP_SILENT_MS};
    STATUS_FOREACH(st, j->doc.nodes)
        advance_node(j, st, &r);
    r.moving = r.moving && j->doc.pgs.unavailable == 0 && j->doc.holder_groups.unavailable == 0;
    return r;
}

int replace_await(struct join *j)
{
    uint64_t moved_at = env_now(j->s.env), told_at = 0;

    for (;;) {
        struct rebuild r;
        const char *kinds;
        uint64_t now;

        if (join_fetch_status(j) != 0)
            return CLI_FAILED;
        r = advance(j);
        kinds = j->doc.layouts.n ? "placement or holder" : "placement";
        now = env_now(j->s.env);
        if (r.done)
            return 0;
        if (r.moving)
            moved_at = now;
        if (now - moved_at > STALLED_NS)
            return cli_fail(j->s.cli, FAIL_INCOMPLETE, "the rebuild has stalled with %" PRIu64 " %s groups to go%s%s. Check `tercet "
                            "status`, then run this command again", r.groups, kinds, j->refusal ? ": " : "",
                            j->refusal ? j->refusal : "");
        if (r.groups && !j->s.json && (!told_at || now - told_at > PROGRESS_NS)) {
            printf("Rebuilding: %" PRIu64 " %s group%s to go.%s\n", r.groups, kinds, plural(r.groups),
                   told_at ? "" : " If you interrupt this command, run it again to finish.");
            fflush(stdout);
            told_at = now;
        }
        (void)fiber_sleep_ms(j->s.f, POLL_MS);
    }
}
