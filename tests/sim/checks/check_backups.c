/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks the metadata backups on the simulated disks: it verifies their checksums, and replays the shipped log onto a backup in a scratch
 * database to compare the result with the leader's state.
 */
#include "sim/checks/check_backups.h"

#include <string.h>

#include "common/base/le.h"
#include "common/env/vfs_tree.h"
#include "common/store/dump_file.h"
#include "meta/fsm/fsm.h"
#include "meta/restore/fsm_recovery.h"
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

static bool backup_load(struct vfs *vfs, const struct backup_info *backup, struct kv *kv)
{
    struct kv_batch *batch = kv_batch_new(kv);
    struct wire_arena arena = {0};
    struct dump_head head;
    struct buf *b = NULL;
    bool loaded = backup_file_read(vfs, BACKUPS, backup, 0, (uint32_t)backup->bytes, &b) == 0 &&
                  dump_head_decode(slice_of(b->data, b->len), &arena, &head) == 0;

    if (loaded) {
        for (const uint8_t *p = b->data + head.bytes + DUMP_STREAM_HEAD_BYTES; get32(p) != DUMP_STREAM_END; p += 8 + get32(p) + get32(p + 4))
            kv_batch_put(batch, slice_of(p + 8, get32(p)), slice_of(p + 8 + get32(p), get32(p + 4)));
        ASSERT(kv_write(kv, batch) == 0);
    }
    kv_batch_free(batch);
    wire_arena_fini(&arena);
    buf_unref(b);
    return loaded;
}

static uint64_t log_replay(struct store *store, struct vfs *vfs, struct kv *kv)
{
    struct member *leader = cluster_leader(store->c);
    struct log_segments segments;
    struct fsm *fsm = NULL;
    uint64_t reached;
    int r = log_segments_list(vfs, SHIPPED, &segments);

    ASSERT(fsm_open(kv, &fsm) == 0);
    if (store->c->opt.snapshots)
        fsm_test_snapshots(fsm);
    if (store->c->opt.tiny_stripes)
        fsm_test_tiny_stripes(fsm);
    for (uint32_t i = 0; r == 0 && i < segments.n; i++) {
        struct buf *b = NULL;

        r = log_segment_read(vfs, SHIPPED, &segments.items[i], 0, (uint32_t)segments.items[i].bytes + 1, &b);
        ASSERT(r < 0 || fsm_replay(fsm, slice_of(b->data, b->len)) == 0);
        buf_unref(b);
    }
    reached = fsm_applied(fsm);
    if (leader && meta_server_applied(leader->server) == reached && fsm_state_hash(meta_server_fsm(leader->server)) != fsm_state_hash(fsm))
        cluster_fail(store->c, "the backup and the log on storage node %u do not yield the leader's state", store->id);
    free(segments.items);
    fsm_close(fsm);
    return reached;
}

uint64_t backups_replay(struct store *store, bool older)
{
    struct vfs *vfs = sim_disk_vfs(sim_node_disk(store->node));
    struct backup_list list = backup_files_list(vfs, BACKUPS);
    struct sim_disk *scratch = sim_disk_new(1);
    struct kv *kv = NULL;
    uint64_t reached = 0;

    ASSERT(kv_open_mem(sim_disk_vfs(scratch), "kv", &kv) == 0);
    if (list.n && backup_load(vfs, &list.items[older ? list.n - 1 : 0], kv))
        reached = log_replay(store, vfs, kv);
    kv_close(kv);
    sim_disk_free(scratch);
    return reached;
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
    for (unsigned i = 0; i < c->opt.n_store && !c->failed; i++) {
        if (c->stores[i].server)
            (void)backups_replay(&c->stores[i], true);
    }
    return !c->failed;
}
