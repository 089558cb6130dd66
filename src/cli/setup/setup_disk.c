/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks a previously used disk against a running cluster before a setup command accepts it: whether the disk belongs to that cluster, and
 * whether it is a copy of a storage node that runs elsewhere.
 *
 * A disk may rejoin only if the cluster still lists its node and that node does not run on another host. A disk of this cluster is never
 * accepted as a new, empty node; the error says how it can rejoin. Nothing here changes anything.
 */
#include <inttypes.h>
#include <sodium.h>
#include <string.h>

#include "cli/setup/setup.h"
#include "storage/server/disk_info.h"

#define PROBE_MS 2000
#define UNCHANGED "; nothing was changed. "

static const json_t *listed_node(const json_t *leader, uint64_t store)
{
    const json_t *st;
    size_t k;

    json_array_foreach(json_object_get(leader, "stores"), k, st) {
        if (strtoull(json_text(st, "store", ""), NULL, 16) == store && strcmp(json_text(st, "state", ""), "replaced") != 0)
            return st;
    }
    return NULL;
}

/* The node itself is asked, because the leader counts it as up for a moment after its host has failed. */
static bool runs_at(const struct setup *s, const char *endpoint, uint64_t store)
{
    const struct rpc_request req = {.type = MSG_STORE_STATUS, .body = &(struct status_req){0}, .timeout_ms = PROBE_MS, .once = true};
    struct wire_arena arena = {0};
    struct rpc_answer answer;
    struct status_res res;
    json_t *doc = NULL;
    bool runs;

    rpc_ask(s->env, &endpoint, 1, &req, &answer);
    if (answer.status == 0 && wire_decode(answer.body, &status_res_schema, &arena, &res) == 0)
        doc = json_loadb(res.json.p, res.json.n, 0, NULL);
    runs = doc && strtoull(json_text(doc, "store", ""), NULL, 16) == store;
    json_decref(doc);
    wire_arena_fini(&arena);
    rpc_answers_fini(&answer, 1);
    return runs;
}

static int refuse_copy(const struct setup *s, const char *dir, const json_t *node)
{
    return cli_failed(s->cli, "%s is a copy of storage node %" PRIu64 ", which is running at %s" UNCHANGED "To add this disk as a new "
                      "node, erase it and run `tercet join`. To move the node to it, first stop the original", cli_quote(dir),
                      json_u64(node, "node", 0), json_text(node, "endpoint", ""));
}

int setup_disk_may_rejoin(const struct setup *s, const json_t *leader, const char *dir, uint64_t store)
{
    const json_t *node = listed_node(leader, store);
    const char *endpoint = json_text(node, "endpoint", "");

    if (!node)
        return cli_failed(s->cli, "the cluster is running, and has removed or replaced the storage node in %s" UNCHANGED "Keep that disk "
                          "until `tercet status` is healthy, and join this host with an empty one", cli_quote(dir));
    return !setup_endpoint_local(endpoint) && runs_at(s, endpoint, store) ? refuse_copy(s, dir, node) : 0;
}

int setup_disk_not_ours(const struct setup *s, const json_t *leader, const char *dir, const char *host)
{
    char cluster[33], old[HOST_MAX_BYTES] = "";
    struct disk_info disk;
    const json_t *node;
    const char *port;
    uint64_t store;

    if (!setup_holds_node(dir) || disk_info_read(vfs_posix(), dir, &disk) < 0)
        return 0;
    sodium_bin2hex(cluster, sizeof cluster, disk.map->cluster, sizeof disk.map->cluster);
    store = disk.store;
    disk_info_fini(&disk);
    if (strcmp(cluster, json_text(leader, "cluster", "")) != 0)
        return 0;
    node = listed_node(leader, store);
    if (!node)
        return setup_disk_may_rejoin(s, leader, dir, store);
    if (runs_at(s, json_text(node, "endpoint", ""), store))
        return refuse_copy(s, dir, node);
    (void)!endpoint_split(json_text(node, "endpoint", ""), old, &port);
    return cli_failed(s->cli, "%s holds storage node %" PRIu64 " of this cluster, which last ran at %s" UNCHANGED "If that server is lost "
                      "or was reinstalled, run `tercet join %s %s --replace=%s`. If only the disk has moved, run `tercet rebuild "
                      "$(hostname) %s`. Either way, it rejoins with its data", cli_quote(dir), json_u64(node, "node", 0), old, host,
                      cli_quote(dir), cli_quote(old), cli_quote(dir));
}
