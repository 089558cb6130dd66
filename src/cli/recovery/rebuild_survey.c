/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds out which storage nodes and metadata backups the hosts of `tercet rebuild` have. Their addresses may have changed, so each storage
 * node is recognized by its ID. The nodes of one host listen on consecutive ports, which are tried in turn.
 *
 * The survey also takes the newest of the nodes' cluster maps, and determines which hosts have been prepared. rebuild_groups_in_doubt()
 * then counts the placement groups with too many missing disks to be sure where their data is, and rebuild_fetch_head() reads the header of
 * a backup, which has the cluster's name. Nothing here changes anything.
 */
#include "cli/recovery/rebuild.h"
#include "cli/recovery/restore.h"
#include "common/wire/messages/recovery.h"
#include "common/wire/narrowed_sets.h"

#define MAP_MS 30000

bool rebuild_found(const struct rebuild *r, uint64_t store)
{
    for (uint32_t i = 0; i < r->n_nodes; i++) {
        if (r->nodes[i].store == store)
            return true;
    }
    return false;
}

static uint32_t count_missing(const struct rebuild *r)
{
    uint32_t missing = 0;

    for (uint32_t i = 0; i < r->newest->n_stores; i++)
        missing += r->newest->stores[i].state != STORE_REPLACED && !rebuild_found(r, r->newest->stores[i].store);
    return missing;
}

/* @listed is the answer of @endpoint to BACKUP_LIST. Returns whether it is a node of this cluster. */
static bool node_add(struct rebuild *r, const struct rebuild_host *host, const char *endpoint, struct rpc_answer *listed)
{
    struct rpc_request req = {.type = MSG_MAP_GET, .cluster = r->saved.cluster, .body = &(struct map_get_req){0}, .timeout_ms = MAP_MS};
    const size_t mark = fiber_mark(r->s.f);
    struct backup_list_res list;
    struct cluster_map map;
    bool good = rpc_decode(listed, &backup_list_res_schema, &list) == 0 && rpc_ask_one(r->s.f, endpoint, &req, &map) == 0 &&
                map_apply(r->newest, &map) == 0;

    if (good) {
        saved_add_node(&r->saved, endpoint, host->name, &list);
        r->nodes = tc_realloc(r->nodes, (r->n_nodes + 1) * sizeof(*r->nodes));
        r->nodes[r->n_nodes++] = (struct rebuild_node){cli_keep(tc_strdup(endpoint)), list.store, map.epoch, map.has_snapshots};
    }
    fiber_release(r->s.f, mark);
    return good;
}

/* Tries @port on the @n hosts whose indexes are in @hosts. Those that answer stay in the list, and their number is returned. */
static uint32_t port_try(struct rebuild *r, int port, uint32_t *hosts, uint32_t n)
{
    struct rpc_request req = {.type = MSG_BACKUP_LIST, .cluster = r->saved.cluster, .body = &(struct backup_list_req){LEVEL_NOW},
                              .timeout_ms = REBUILD_ASK_MS};
    struct rpc_answer *answers = tc_calloc(n, sizeof(*answers));
    char **endpoints = tc_calloc(n, sizeof(*endpoints));
    uint32_t left = 0;

    for (uint32_t i = 0; i < n; i++)
        endpoints[i] = cli_keep(tc_asprintf("tcp://%s:%d", r->hosts[hosts[i]].address, port));
    rpc_ask(r->s.f, (const char *const *)endpoints, n, &req, answers);
    for (uint32_t i = 0; i < n; i++) {
        if (node_add(r, &r->hosts[hosts[i]], endpoints[i], &answers[i])) {
            r->hosts[hosts[i]].ready = true;
            hosts[left++] = hosts[i];
        }
    }
    rpc_answers_fini(answers, n);
    free(answers);
    free(endpoints);
    return left;
}

/* A metadata server with another ID shows that its host was given a different list of hosts. */
static void metas_check(struct rebuild *r)
{
    struct tool_members metas;
    struct tool_status s;

    tool_members_copy(&r->c->members, &metas);
    tool_status_ask(r->s.f, &metas, REBUILD_ASK_MS, &s);
    for (uint32_t i = 0; i < r->c->members.n; i++)
        r->hosts[i].ready = r->hosts[i].ready && s.servers[i].id == i + 1;
    tool_status_fini(&s);
    tool_members_fini(&metas);
}

void rebuild_survey(struct rebuild *r)
{
    uint32_t *hosts = tc_calloc(r->n_hosts, sizeof(*hosts)), n = r->n_hosts;
    bool ready = true;

    rebuild_survey_fini(r);
    r->newest = map_new();
    r->saved = (struct saved_metadata){.cli = r->s.cli, .f = r->s.f, .cluster = map_cluster_tag(r->own_map->cluster)};
    for (uint32_t i = 0; i < n; i++) {
        hosts[i] = i;
        r->hosts[i].ready = false;
    }
    for (int i = 0; i < REBUILD_DISKS_MAX && n > 0 && ready && (!r->newest->epoch || count_missing(r)); i++) {
        n = port_try(r, SETUP_PORT_STORAGE + i, hosts, n);
        ready = i > 0 || n == r->n_hosts || !r->saved.n_backups; /* While a host is missing, only the cluster's name is of use. */
    }
    free(hosts);
    if (ready)
        metas_check(r);
}

void rebuild_survey_fini(struct rebuild *r)
{
    free(TAKE(r->nodes));
    saved_metadata_fini(&r->saved);
    r->n_nodes = 0;
    r->newest = map_free(r->newest);
}

static bool set_in_doubt(const struct rebuild *r, const uint64_t *replicas, uint32_t n, uint32_t w)
{
    uint32_t missing = 0;

    for (uint32_t i = 0; i < n; i++)
        missing += !rebuild_found(r, replicas[i]);
    return missing >= w;
}

uint32_t rebuild_groups_in_doubt(const struct rebuild *r)
{
    uint32_t n = 0, missing = count_missing(r);

    for (uint32_t i = 0; r->newest->pgs && i < r->newest->pg_count; i++) {
        const struct map_pg *pg = &r->newest->pgs[i];

        n += set_in_doubt(r, pg->voters, pg->n, map_pg_doubt_from(pg, missing)) ||
             set_in_doubt(r, pg->next, pg->n_next, pg->next_quorums.w);
    }
    return n;
}

struct holder_losses rebuild_holder_losses(const struct rebuild *r)
{
    struct wire_u64s missing = {tc_calloc(r->newest->n_stores, sizeof(uint64_t)), 0};
    struct holder_losses losses;

    for (uint32_t i = 0; i < r->newest->n_stores; i++) {
        if (r->newest->stores[i].state != STORE_REPLACED && !rebuild_found(r, r->newest->stores[i].store))
            missing.items[missing.n++] = r->newest->stores[i].store;
    }
    losses = holder_losses(r->newest, missing);
    free(missing.items);
    return losses;
}

struct buf *rebuild_fetch_head(struct rebuild *r)
{
    struct buf *head = NULL;

    rebuild_survey(r);
    for (uint32_t i = 0; i < r->saved.n_backups && !head; i++)
        (void)saved_read(&r->saved, r->saved.backups[i].node, MSG_BACKUP_GET, &r->saved.backups[i].info, 0, &head);
    return head;
}
