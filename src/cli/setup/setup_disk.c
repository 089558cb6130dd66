/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks a previously used disk against a running cluster before a setup command accepts it: whether the disk belongs to that cluster, and
 * whether it is a copy of a storage node that runs elsewhere.
 *
 * A disk may rejoin only if the cluster still lists its node and that node does not run on another host. A disk of this cluster is never
 * accepted as a new, empty node; the error says how it can rejoin. Nothing here changes anything.
 */
#include <sodium.h>

#include "admin/status_documents.h"
#include "cli/setup/setup.h"
#include "datadir/disk_info.h"

#define PROBE_MS 2000
#define UNCHANGED "; nothing was changed. "

/* The node itself is asked, because the leader counts it as up for a moment after its host has failed. */
static bool runs_at(const struct setup *s, const char *endpoint, uint64_t store)
{
    struct node_status own;
    bool runs;

    tool_node_status_of(s->f, endpoint, PROBE_MS, &own);
    runs = own.has.store && own.store == store;
    status_fini(&own);
    return runs;
}

static int refuse_copy(const struct setup *s, const char *dir, const struct status_node *node)
{
    return cli_fail(s->cli, FAIL_REFUSED, "%s is a copy of storage node %u, which is running at %s" UNCHANGED "To add this disk as a new "
                    "node, erase it and run `tercet join`. To move the node to it, first stop the original", cli_quote(dir), node->node,
                    node->endpoint);
}

int setup_disk_may_rejoin(const struct setup *s, const struct meta_status *leader, const char *dir, uint64_t store)
{
    const struct status_node *node = status_find_store(leader, store);

    if (!node)
        return cli_fail(s->cli, FAIL_REFUSED, "the cluster is running, and has removed or replaced the storage node in %s" UNCHANGED
                        "Keep that disk until `tercet status` is healthy, and join this host with an empty one", cli_quote(dir));
    return !setup_endpoint_local(node->endpoint) && runs_at(s, node->endpoint, store) ? refuse_copy(s, dir, node) : 0;
}

int setup_disk_not_ours(const struct setup *s, const struct meta_status *leader, const char *dir, const char *host)
{
    char cluster[33], old[HOST_MAX_BYTES] = "";
    struct disk_info disk;
    const struct status_node *node;
    uint64_t store;

    if (!setup_holds_node(dir) || disk_info_read(vfs_posix(), dir, &disk) < 0)
        return 0;
    sodium_bin2hex(cluster, sizeof cluster, disk.map->cluster, sizeof disk.map->cluster);
    store = disk.store;
    disk_info_fini(&disk);
    if (strcmp(cluster, leader->cluster) != 0)
        return 0;
    node = status_find_store(leader, store);
    if (!node)
        return setup_disk_may_rejoin(s, leader, dir, store);
    if (runs_at(s, node->endpoint, store))
        return refuse_copy(s, dir, node);
    (void)report_host(node->endpoint, old);
    return cli_fail(s->cli, FAIL_REFUSED, "%s holds storage node %u of this cluster, which last ran at %s" UNCHANGED "If that server is "
                    "lost or was reinstalled, run `tercet join %s %s --replace=%s`. If only the disk has moved, run `tercet rebuild "
                    "$(hostname) %s`. Either way, it rejoins with its data", cli_quote(dir), node->node, old, host, cli_quote(dir),
                    cli_quote(old), cli_quote(dir));
}
