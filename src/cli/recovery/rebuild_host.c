/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prepares this host for `tercet rebuild`: it reads the disks, chooses the address, writes the configuration and starts the daemons. If the
 * cluster turns out to be running, it lets the disks rejoin instead.
 *
 * The disks must hold storage nodes of one cluster. The list of hosts is resolved here, and its first three hosts (five with five replicas)
 * get new, unformatted metadata servers. Rejoining adds the disks to the configuration under their old node numbers and runs `tercet join`.
 */
#include <inttypes.h>

#include "cli/recovery/rebuild.h"
#include "common/auth/own_key.h"
#include "common/host/program.h"

#define HEADING CONFIG_MANAGED_MARK " rebuild."
#define UNCHANGED "; nothing was changed"
#define RESOLVE_MS 10000
#define MEMBERS_FOR_FIVE_REPLICAS 5U

/* ---- looking ---- */

static int disk_read(struct rebuild *r, const char *dir)
{
    const struct cli *cli = r->s.cli;
    struct rebuild_disk *d = &r->disks[r->n_disks];
    int err;

    if (!realpath(dir, d->dir))
        return cli_fail(cli, failure_of(errno), "%s: %s" UNCHANGED ". Mount the data disk there", cli_quote(dir), strerror(errno));
    err = disk_info_read(vfs_posix(), d->dir, &d->info);
    if (err == -TC_E_NOENT)
        return cli_fail(cli, FAIL_NOT_FOUND, "%s is not the data directory of a storage node" UNCHANGED ". Check that the disk is mounted. "
                        "If this host's disk is lost, rebuild without this host and add it afterwards with `tercet join`",
                        cli_quote(d->dir));
    if (err < 0)
        return cli_fail(cli, FAIL_CORRUPT, "cannot read the storage node's identity in %s: %s" UNCHANGED ". Keep the disk, and rebuild "
                        "without it", cli_quote(d->dir), tc_strerror(err));
    r->n_disks++;
    r->own_map = r->disks[0].info.map;
    if (!d->info.node)
        return cli_fail(cli, FAIL_REFUSED, "%s belongs to a storage node that was removed from its cluster" UNCHANGED ". Rebuild without "
                        "it", cli_quote(d->dir));
    for (const struct rebuild_disk *other = r->disks; other < d; other++) {
        if (memcmp(other->info.map->cluster, d->info.map->cluster, sizeof d->info.map->cluster) != 0)
            return cli_fail(cli, FAIL_REFUSED, "%s and %s belong to different clusters" UNCHANGED, cli_quote(other->dir),
                            cli_quote(d->dir));
        if (other->info.node == d->info.node)
            return cli_fail(cli, FAIL_REFUSED, "%s and %s both hold storage node %" PRIu32 UNCHANGED ". Give only the one that was in use "
                            "last", cli_quote(other->dir), cli_quote(d->dir), d->info.node);
    }
    return setup_sandbox_check(&r->s, d->dir) != 0 ? CLI_FAILED : setup_fast_find(&r->s, d->dir, d->fast);
}

static const char *endpoint_at(const char *address, int port)
{
    return cli_keep(tc_asprintf("tcp://%s:%d", address, port));
}

/* A host's own name often resolves to a loopback address, which the others cannot use. */
static int host_resolve(struct rebuild *r, struct rebuild_host *h)
{
    struct host_addresses found = {0};
    const char *endpoint;
    int status = 0;

    setup_address_text(h->name, h->address);
    if (!host_is_numeric(h->address, &found))
        resolver_resolve_all(&h->name, 1, RESOLVE_MS, &found);
    if (found.err || !found.n)
        return cli_fail(r->s.cli, FAIL_UNREACHABLE, "%s: %s" UNCHANGED ". Give host names or IP addresses, without ports",
                        cli_quote(h->name), resolver_error(&found));
    if (!host_is_loopback(&found))
        snprintf(h->address, sizeof h->address, "%s", found.list[0].text);
    else if (r->address)
        setup_address_text(r->address, h->address);
    else
        status = setup_default_address(&r->s, h->address);
    for (const struct rebuild_host *other = r->hosts; status == 0 && other < h; other++) {
        if (strcmp(other->address, h->address) == 0)
            return cli_usage_error(r->s.cli, "%s and %s are the same host", cli_quote(other->name), cli_quote(h->name));
    }
    endpoint = endpoint_at(h->address, CONFIG_PORT_META);
    if (status == 0 && setup_endpoint_local(endpoint))
        r->self = (uint32_t)(h - r->hosts);
    if (status == 0 && r->c->members.n < (r->own_map->n >= MEMBERS_FOR_FIVE_REPLICAS ? MEMBERS_FOR_FIVE_REPLICAS : SETUP_META_SERVERS))
        tool_members_add(&r->c->members, r->c->members.n + 1, endpoint);
    return status;
}

static int hosts_resolve(struct rebuild *r, const char *list)
{
    char *rest = cli_keep(tc_strdup(list)), given[64];
    int status = 0;

    r->self = UINT32_MAX;
    r->hosts = tc_calloc(strlen(list) + 1, sizeof(*r->hosts));
    while (rest && status == 0) {
        struct rebuild_host *h = &r->hosts[r->n_hosts++];

        h->name = strsep(&rest, ",");
        if (!*h->name || r->n_hosts > CONFIG_STORAGES_MAX)
            return cli_usage_error(r->s.cli, "invalid list of hosts %s: expected HOST,HOST,...", cli_quote(list));
        status = host_resolve(r, h);
    }
    if (status == 0 && r->self == UINT32_MAX)
        return cli_usage_error(r->s.cli, "this host is not among %s; list every host that has a data disk", cli_quote(list));
    if (status == 0 && r->address)
        setup_address_text(r->address, given);
    if (status == 0 && r->address && strcmp(given, r->hosts[r->self].address) != 0)
        return cli_usage_error(r->s.cli, "--address contradicts the list of hosts, in which this host has the address %s",
                               r->hosts[r->self].address);
    return status ? status : setup_address_check(&r->s, r->hosts[r->self].address);
}

int rebuild_look(struct rebuild *r, const char *hosts, char *const *dirs, uint32_t n_dirs)
{
    int status = 0;

    for (uint32_t i = 0; i < n_dirs && status == 0; i++)
        status = disk_read(r, dirs[i]);
    if (status == 0 && own_key()->n == 0 && r->own_map->keys.list.plaintext != PLAINTEXT_EVERYWHERE)
        return cli_fail(r->s.cli, FAIL_KEY, "this cluster requires its key, but %s is missing" UNCHANGED ". Install it with `tercet key "
                        "install <FILE`. If it is lost, run `tercet key new` on one host and install that file on the others; each client "
                        "then needs `tercet key renew`", cli_quote(own_key_path()));
    return status ? status : hosts_resolve(r, hosts);
}

/* ---- the configuration ---- */

bool rebuild_wrote_config(const struct rebuild *r)
{
    const char *text = cli_keep(config_text_read(r->s.conf));

    return text && strncmp(text, HEADING, strlen(HEADING)) == 0;
}

static char *text_begin(const struct rebuild *r, struct wire_str name)
{
    return config_text_begin("rebuild", cli_keep(tc_asprintf("%.*s", (int)name.n, name.n ? name.p : "")), r->own_map->n, r->own_map->w,
                             r->own_map->r);
}

/* The disk gets the first free port. A zone that an administrator has named stays; one that was the old host's address follows it. */
static char *text_with_disk(const struct rebuild *r, char *text, const struct rebuild_disk *d)
{
    const char *own = r->hosts[r->self].address, *zone = map_store(d->info.map, d->info.store)->zone;
    struct host_addresses found;
    const char *endpoint = NULL;

    for (int port = SETUP_PORT_STORAGE; !endpoint || strstr(text, endpoint); port++)
        endpoint = endpoint_at(own, port);
    text = config_text_add_node(text, "storage", d->info.node, endpoint, d->dir, !*zone || host_is_numeric(zone, &found) ? own : zone);
    return config_text_fast(text, d->info.node, d->fast);
}

static int text_check_disks(const struct rebuild *r, const struct config *c)
{
    for (uint32_t i = 0; i < r->n_disks; i++) {
        const struct rebuild_disk *d = &r->disks[i];
        const struct config_node *node = config_storage(c, d->info.node);

        if (!node || strcmp(node->data, d->dir) != 0)
            return cli_fail(r->s.cli, FAIL_CONFIG, "%s holds storage node %" PRIu32 ", but %s would have %s for that node" UNCHANGED,
                            cli_quote(d->dir), d->info.node, cli_quote(r->s.conf), cli_quote(node ? node->data : ""));
        if (strcmp(node->fast ? node->fast : "", d->fast) != 0)
            return cli_fail(r->s.cli, FAIL_CONFIG, "the journal and index of storage node %" PRIu32 " are in %s, but %s would name another "
                            "place" UNCHANGED, d->info.node, cli_quote(d->fast[0] ? d->fast : d->dir), cli_quote(r->s.conf));
    }
    return 0;
}

static int text_write(const struct rebuild *r, const char *was, const char *text)
{
    int status = setup_write(&r->s, r->s.conf, was, text);

    return status == SETUP_AGAIN ? cli_fail(r->s.cli, FAIL_AGAIN, "%s was changed by another process; run this command again",
                                            cli_quote(r->s.conf))
                                 : status;
}

/* ---- preparing ---- */

static bool same_nodes(const struct config_node *a, uint32_t n_a, const struct config_node *b, uint32_t n_b)
{
    for (uint32_t i = 0; i < n_a && n_a == n_b; i++) {
        if (a[i].id != b[i].id || strcmp(a[i].endpoint, b[i].endpoint) != 0 || strcmp(a[i].data, b[i].data) != 0 ||
            strcmp(a[i].fast ? a[i].fast : "", b[i].fast ? b[i].fast : "") != 0)
            return false;
    }
    return n_a == n_b;
}

static int stop_all(const struct rebuild *r, const struct config *c)
{
    int status = 0;

    for (uint32_t i = 0; i < c->n_metas && status == 0; i++)
        status = setup_endpoint_local(c->metas[i].endpoint) ? setup_stop(&r->s, "meta", c->metas[i].id) : 0;
    for (uint32_t i = 0; i < c->n_storages && status == 0; i++)
        status = setup_stop(&r->s, "storage", c->storages[i].id);
    return status;
}

/* The cluster's name is only in the backups. Returns the start of a configuration, or NULL if no backup is within reach. */
static char *text_from_backup(struct rebuild *r)
{
    struct wire_arena arena = {0};
    struct buf *first = NULL;
    struct dump_head head;
    char *text = NULL;

    for (uint32_t i = 0; i < r->n_disks && !first; i++)
        first = r->disks[i].info.backup_head ? buf_ref(r->disks[i].info.backup_head) : NULL;
    if (!first)
        first = rebuild_fetch_head(r);
    if (first && dump_head_decode(slice_of(first->data, first->len), &arena, &head) == 0)
        text = text_begin(r, head.genesis.name);
    wire_arena_fini(&arena);
    buf_unref(first);
    return text;
}

/* An earlier run with other hosts or disks has its configuration replaced. One with the same is left as it is, with any edits. */
static int configure(struct rebuild *r, const char *was, const struct config *old)
{
    char *text = old ? text_begin(r, wire_str_of(old->cluster.name)) : text_from_backup(r);
    struct config *c = NULL;
    int status;

    if (!text)
        return cli_fail(r->s.cli, FAIL_NOT_FOUND, "found no metadata backup on this host's disks" UNCHANGED ". Run this command on the "
                        "other hosts first, and then here again. If no disk has a backup, see `tercet meta load --help`");
    for (uint32_t i = 0; i < r->c->members.n; i++)
        text = setup_text_add_meta(&r->s, text, r->c->members.ids[i], r->c->members.endpoints[i]);
    for (uint32_t i = 0; i < r->n_disks; i++)
        text = text_with_disk(r, text, &r->disks[i]);
    status = setup_parse(&r->s, text, &c);
    if (status == 0)
        status = text_check_disks(r, c);
    if (status == 0 && r->s.dry) {
        status = setup_print_dry(&r->s, r->s.conf, text, "this host's daemons would be started");
    } else if (status == 0 && !(old && same_nodes(old->metas, old->n_metas, c->metas, c->n_metas) &&
                                same_nodes(old->storages, old->n_storages, c->storages, c->n_storages))) {
        status = old ? stop_all(r, old) : 0;
        status = status ? status : text_write(r, was, text);
    }
    config_free(c);
    free(text);
    return status;
}

int rebuild_prepare(struct rebuild *r)
{
    const char *was = cli_keep(config_text_read(r->s.conf));
    struct config *old = NULL;
    int status = setup_sandbox_check(&r->s, r->s.state);

    if (status == 0 && was && !rebuild_wrote_config(r))
        status = cli_fail(r->s.cli, FAIL_EXISTS, "%s exists" UNCHANGED ". If the metadata of every server is lost, stop and disable this "
                          "host's daemons, move that file away, and run this command again", cli_quote(r->s.conf));
    if (status == 0 && was)
        status = setup_parse(&r->s, was, &old);
    if (status == 0)
        status = configure(r, was, old);
    config_free(old);
    for (uint32_t i = 0; i < r->n_disks && status == 0 && !r->s.dry; i++)
        status = setup_start(&r->s, "storage", r->disks[i].info.node);
    if (status == 0 && !r->s.dry && r->self < r->c->members.n) /* It comes last, so that its answer shows that the host is ready. */
        status = setup_start(&r->s, "meta", r->self + 1);
    return status;
}

/* ---- rejoining a cluster that runs ---- */

static bool is_blank(const struct rebuild *r, const char *endpoint)
{
    struct meta_status status;
    bool blank;

    tool_status_of(r->s.f, endpoint, REBUILD_ASK_MS, &status);
    blank = status_is_blank(&status);
    status_fini(&status);
    return blank;
}

/* An earlier run may have prepared this host for a rebuild while the cluster was out of reach. The metadata servers that it planned then
 * are not the cluster's. Returns the one among them that runs here, or NULL. */
static const struct config_node *text_drop_planned(const struct rebuild *r, char **text, const struct config *old,
                                                   const struct meta_status *leader)
{
    const struct config_node *own = NULL;

    for (const struct config_node *c = old->metas; c < old->metas + old->n_metas; c++) {
        const struct status_member *m = status_find_member(&leader->members, c->id);
        bool here = setup_endpoint_local(c->endpoint);

        if (m && strcmp(m->endpoint, c->endpoint) == 0)
            continue;
        if (here && (setup_marked(&r->s, "meta", c->id) || !is_blank(r, c->endpoint)))
            continue;
        *text = config_text_remove_node(*text, "meta", c->id);
        own = here ? c : own;
    }
    return own;
}

static char *text_with_members(const struct rebuild *r, char *text, const struct meta_status *leader)
{
    STATUS_FOREACH(m, leader->members) {
        char head[32];

        snprintf(head, sizeof head, "\n[meta.%u]", m->id);
        if (!strstr(text, head))
            text = setup_text_add_meta(&r->s, text, m->id, m->endpoint);
    }
    return text;
}

static int run_join(const struct rebuild *r, const char *endpoint)
{
    const char *conf = cli_keep(tc_asprintf("--config=%s", r->s.conf)), *state = cli_keep(tc_asprintf("--state=%s", r->s.state));
    const char *argv[REBUILD_DISKS_MAX + 10] = {setup_program("tercet"), "join", endpoint + strlen("tcp://"), conf, state};
    uint32_t n = 5;

    for (uint32_t i = 0; i < r->n_disks; i++)
        argv[n++] = r->disks[i].dir;
    if (r->s.no_systemd)
        argv[n++] = "--no-systemd";
    if (r->s.public_address)
        argv[n++] = "--allow-public";
    if (r->s.hidden_dir)
        argv[n++] = "--allow-hidden-dir";
    if (program_run(argv, r->s.json) == 0)
        return 0;
    return cli_fail(r->s.cli, FAIL_INCOMPLETE, "this host could not rejoin the cluster; fix the error above, then run this command again");
}

int rebuild_rejoin(struct rebuild *r, const struct meta_status *leader, const char *endpoint)
{
    const char *was = cli_keep(config_text_read(r->s.conf));
    char *text = was ? tc_strdup(was) : text_begin(r, wire_str_of(leader->name));
    struct config *old = NULL, *c = NULL;
    int status = was ? setup_parse(&r->s, was, &old) : 0;
    const struct config_node *planned = NULL;

    if (old && rebuild_wrote_config(r))
        planned = text_drop_planned(r, &text, old, leader);
    if (!was || rebuild_wrote_config(r))
        text = text_with_members(r, text, leader);
    for (uint32_t i = 0; i < r->n_disks && status == 0; i++) {
        status = setup_disk_may_rejoin(&r->s, leader, r->disks[i].dir, r->disks[i].info.store);
        if (!old || !config_storage(old, r->disks[i].info.node))
            text = text_with_disk(r, text, &r->disks[i]);
    }
    status = status ? status : setup_parse(&r->s, text, &c);
    status = status ? status : text_check_disks(r, c);
    if (status == 0 && planned && !r->s.dry)
        status = setup_stop(&r->s, "meta", planned->id);
    if (status == 0 && r->s.dry)
        status = setup_print_dry(&r->s, r->s.conf, text, "this host would rejoin the cluster, which is already running");
    else if (status == 0 && (!was || strcmp(was, text) != 0))
        status = text_write(r, was, text);
    config_free(old);
    config_free(c);
    free(text);
    return status != 0 || r->s.dry ? status : run_join(r, endpoint);
}
