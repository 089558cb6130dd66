/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/check_backups.h"

#include <string.h>

#include "common/env/vfs_tree.h"
#include "common/store/dump_file.h"
#include "sim/nemesis.h"

int backup_verify(struct vfs *vfs, const char *name)
{
    char *path = tc_asprintf(BACKUPS "/%s", name);
    struct dump_check check = {0};
    struct vfs_file *f = NULL;
    int r = vfs_open(vfs, path, VFS_RDONLY, &f);

    while (f && (r = dump_check_step(&check, f)) == -TC_E_AGAIN)
        continue;
    dump_check_fini(&check);
    vfs_close(f);
    free(path);
    return r;
}

/* Returns the index of the node's newest backup, or 0. Errors other than corruption are the nemesis's, and say nothing about a file. */
static uint64_t check_store(struct store *store)
{
    struct vfs *vfs = store->server ? sim_disk_vfs(sim_node_disk(store->node)) : NULL;
    struct vfs_names names = {0};
    struct backup_list list;

    if (!vfs)
        return 0;
    if (vfs_names(vfs, BACKUPS, &names) == 0) {
        for (size_t i = 0; i < names.n; i++) {
            if (strcmp(names.list[i], BACKUP_PARTIAL) != 0 && backup_verify(vfs, names.list[i]) == -TC_E_DAMAGED)
                cluster_fail(store->c, "the backup %s on storage node %u is corrupt", names.list[i], store->id);
        }
    }
    vfs_names_free(&names);
    list = backup_files_list(vfs, BACKUPS);
    return list.n ? list.items[0].index : 0;
}

/* Checks all nodes, and returns how many of them have a backup that includes the log entry @index. */
static unsigned check_stores(struct cluster *c, uint64_t index)
{
    unsigned n = 0;

    for (unsigned i = 0; i < c->opt.n_store; i++)
        n += check_store(&c->stores[i]) >= index;
    return n;
}

void backups_watch(struct cluster *c, uint64_t until)
{
    while (!c->failed && sim_now(c->s) < until) {
        cluster_run_until(c, MIN(until, sim_now(c->s) + NS_PER_S));
        (void)check_stores(c, 0);
    }
}

static bool has_leader(struct cluster *c)
{
    return cluster_leader(c) != NULL;
}

bool backups_catch_up(struct cluster *c)
{
    uint64_t until = sim_now(c->s) + c->opt.settle_ns, index;
    unsigned wanted = c->opt.faults & FAULT_FULL ? 0 : MIN(c->opt.n_store, c->opt.n); /* A nearly full node refuses backups. */

    if (!cluster_run(c, until, has_leader))
        cluster_fail(c, "no leader is there to take a backup");
    if (c->failed)
        return false;
    index = meta_server_applied(cluster_leader(c)->server);
    while (!c->failed && check_stores(c, index) < wanted) {
        if (sim_now(c->s) >= until)
            cluster_fail(c, "fewer than %u storage nodes get a current backup", wanted);
        else
            cluster_run_until(c, sim_now(c->s) + NS_PER_S);
    }
    return !c->failed;
}
