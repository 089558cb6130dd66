/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gives access to the Raft log for disaster recovery (PROTOCOL 17.6 and 17.7). It reads applied entries so that they can be shipped to the
 * storage nodes, and tells whether the log lacks an entry that a node holds, which reveals a rollback. replica_adopt() replaces the
 * database of a stopped server with a newer one, gives it an empty log, and keeps the old database and log in the subdirectory
 * `superseded`.
 */
#include <inttypes.h>

#include "common/env/vfs_tree.h"
#include "common/store/shipped_log.h"
#include "meta/replica/replica_int.h"

struct slice replica_applied_data(const struct replica *r, uint64_t index)
{
    const struct raft_entry *e = raft_entry_at(r->core, index);

    ASSERT(e);
    return replica_entry_data(e);
}

/*
 * A cluster that was rolled back uses the same terms and indexes again, so the content of the entry decides. An entry that has been
 * compacted away is taken to be part of this history.
 */
bool replica_lacks(const struct replica *r, uint64_t term_floor, const struct backup_info *at, uint64_t sum)
{
    const struct raft_entry *e = raft_entry_at(r->core, at->index);
    uint64_t last = replica_last(r), term = raft_term_at(r->core, at->index);

    if (!at->index || at->term <= term_floor)
        return false;
    if (at->index > last || at->term > raft_term_at(r->core, last))
        return true;
    return (term && term != at->term) || (e && sum && sum != shipped_entry_sum(replica_entry_data(e)));
}

static int ignore_record(void *arg TC_UNUSED, uint64_t pos TC_UNUSED, struct slice record TC_UNUSED)
{
    return 0;
}

/* The next start would delete what the base record no longer names. */
static int superseded_keep(const struct replica *r, const char *name, uint64_t generation)
{
    struct vfs *vfs = env_vfs(r->env);
    char *dir = tc_asprintf("%s/superseded", r->dir), *from = tc_asprintf("%s/%s-%" PRIu64, r->dir, name, generation);
    char *to = tc_asprintf("%s/%s-%" PRIu64, dir, name, generation);
    int err = vfs_make_dir(vfs, dir);

    if (err == 0)
        err = vfs_rename(vfs, from, to);
    if (err == 0)
        err = vfs_sync_dir(vfs, dir);
    free(dir);
    free(from);
    free(to);
    return err;
}

/* As when a snapshot is installed, the base record is the commit point. */
int replica_adopt(struct replica *r, const char *kv_path, const struct backup_info *at)
{
    struct replica_base base = {r->base.kv_gen + 1, r->base.log_gen + 1, at->index, at->term, *raft_config_at(r->core, replica_last(r))};
    char *kv = tc_asprintf("%s/kv-%" PRIu64, r->dir, base.kv_gen), *log = tc_asprintf("%s/log-%" PRIu64, r->dir, base.log_gen);
    struct vfs *vfs = env_vfs(r->env);
    struct journal *journal = NULL;
    int err = vfs_rename(vfs, kv_path, kv);

    ASSERT(!r->started);
    if (err == 0)
        err = journal_open(r->env, log, NULL, ignore_record, NULL, NULL, &journal);
    if (err == 0) {
        journal_close(journal);
        err = vfs_sync_dir(vfs, r->dir);
    }
    if (err == 0 && r->state.term < at->term) {
        r->state.term = at->term;
        r->state.vote = 0;
        r->state.seq++;
        err = replica_state_write(vfs, r->dir, &r->state);
    }
    if (err == 0)
        err = replica_base_write(vfs, r->dir, &base);
    if (err == 0)
        err = superseded_keep(r, "kv", r->base.kv_gen);
    if (err == 0)
        err = superseded_keep(r, "log", r->base.log_gen);
    free(kv);
    free(log);
    return err;
}
