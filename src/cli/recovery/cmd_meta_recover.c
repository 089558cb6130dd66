/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet meta recover: a majority of the metadata members is lost for good, one is left. Works on its directory while
 * it is stopped (replica_recover()); says first what there is, and does nothing without being told that data may be
 * lost. Refuses where it can see that nothing is lost: somebody leads, or a majority still answers.
 */
#include <inttypes.h>
#include <stdio.h>

#include "cli/recovery/recover.h"
#include "cli/recovery/restore.h"
#include "cli/recovery/running_servers.h"
#include "cli/recovery/saved_metadata.h"
#include "common/env/os_env.h"
#include "common/env/vfs_tree.h"
#include "meta/nodes/fsm_replication.h"
#include "meta/replica/replica.h"

/* Refuses if the cluster has a quorum. @s and @fsm, which may both be NULL, are the survivor's own knowledge of it. */
static int quorum_is_lost(const struct context *c, const struct replica_status *s, const struct fsm *fsm)
{
    struct running running = {.cluster = s ? s->cluster : 0};
    uint32_t n_members = 0, n_stores = 0;
    const struct member_info *members = fsm ? fsm_members(fsm, &n_members) : NULL;
    const struct fsm_store *stores = fsm ? fsm_stores(fsm, &n_stores) : NULL;
    int status;

    running_add_config(&running, c->members.config);
    running_add_state(&running, members, n_members, stores, n_stores);
    for (unsigned i = 0; s && i < s->n_peers; i++)
        running_add_server(&running, s->peers[i].endpoint);
    status = running_refuse_quorum(&running, c->cli, c->f, c->members.config->n_metas);
    running_fini(&running);
    return status;
}

/* How far the cluster may be ahead of this member. */
struct ahead {
    enum placement placement;
    struct buf *map; /* the stores'; NULL: not asked */
    uint64_t age, time; /* of the database */
    uint64_t cluster;
    bool knows_deletions; /* of snapshots (PROTOCOL 17.5) */
    uint32_t map_level;   /* that it takes to adopt the map */
    uint64_t term_floor;
};

/* The store behind the log: is it whole, of which cluster, how far? */
static int store_look(const struct context *c, const char *dir, const char *path,
                      const struct replica_status *s, uint64_t *ret_applied, struct ahead *ahead)
{
    const struct genesis *g;
    struct kv *kv = NULL;
    struct fsm *fsm = NULL;
    int status = 0, r = kv_open_rocks(path, NULL, &kv);

    if (r == 0)
        r = fsm_open(kv, &fsm);
    if (r < 0) {
        kv_close(kv);
        return cli_fail(c->cli, FAIL_CORRUPT, "%s: this server's database is corrupt or incomplete: %s; nothing was changed",
                        cli_quote(dir), tc_strerror(r));
    }
    g = fsm_genesis(fsm);
    if (g && !config_name_is(c->members.config, g->name.p, g->name.n))
        status = cli_fail(c->cli, FAIL_CONFIG, "%s belongs to cluster %s; nothing was changed", cli_quote(dir),
                          cli_quote_n(g->name.p, g->name.n));
    *ret_applied = fsm_applied(fsm);
    if (status == 0)
        status = quorum_is_lost(c, s, fsm);
    if (status == 0) { /* The database is still empty if the server has never written a checkpoint. */
        struct older_state o = {.cluster = ahead->cluster, .map_epoch = fsm_map_epoch(fsm), .placement = ahead->placement};

        o.stores = fsm_stores(fsm, &o.n_stores);
        o.replicas = fsm_fewest_replicas(fsm);
        ahead->term_floor = fsm_term_floor(fsm);
        buf_unref(ahead->map);
        status = stores_map_for_restore(c->cli, c->f, c->members.config, &o, &ahead->map);
        ahead->map_level = fsm_adoption_level(g, (struct wire_bin){ahead->map->data, ahead->map->len});
        ahead->age = g ? env_realtime(c->env) - MIN(env_realtime(c->env), fsm_clock(fsm)) : 0;
        ahead->time = g ? fsm_clock(fsm) : 0;
        ahead->knows_deletions = fsm_level(fsm) >= LEVEL_REBUILD || restore_map_lists_snapshots(ahead->map);
    }
    fsm_close(fsm);
    kv_close(kv);
    return status;
}

/*
 * If the storage nodes can make a state with entries that this server lacks, it is put into a database at @path, and *@ret_at is its
 * position (PROTOCOL 17.8). The server's database may not show its last restore yet, but the leap in its term does.
 */
static int newer_state_make(const struct context *c, const char *dir, const char *path,
                            const struct replica *r, const struct ahead *ahead, struct backup_info *ret_at)
{
    uint64_t term = replica_term_at(r, replica_last(r)), floor = MAX(ahead->term_floor, term - MIN(term, (uint64_t)MAP_LEAP / 2));
    struct saved_metadata saved = {.cli = c->cli, .f = c->f, .cluster = ahead->cluster};
    const struct saved_backup *backup = NULL;
    struct backup_info at = {0};
    struct dump_input in = {0};
    int status = saved_survey(&saved, c->members.config, NULL);
    struct shipped_log newest = saved_newest(&saved);

    if (status == 0 && replica_lacks(r, floor, &newest.last, newest.sum)) {
        status = saved_fetch_backup(&saved, dir, &in, &backup);
        if (status == 0 && backup)
            status = saved_replay(&saved, &in, path, &at);
        if (status == 0 && replica_lacks(r, floor, &at, backup_is_same(&at, &newest.last) ? newest.sum : 0)) {
            *ret_at = at;
            saved_note_gap(&saved, &at);
        } else if (status == 0) {
            cli_note(c->cli, "the storage nodes know of changes that this server lacks, but they cannot be restored, because a backup or a "
                     "part of the log is corrupt or on a missing disk");
        }
    }
    dump_input_fini(&in);
    saved_metadata_fini(&saved);
    return status;
}

/* Reopens *@r with the database at @path in the place of its own. */
static int newer_state_adopt(const struct context *c, const struct replica_config *rc, const char *path,
                             const struct backup_info *at, struct replica **r)
{
    char why[512] = "";
    int err = replica_adopt(*r, path, at);

    *r = replica_close(*r);
    if (err == 0)
        err = replica_open(c->env, rc, why, sizeof why, r);
    return err < 0 ? cli_fail(c->cli, failure_of(err), "cannot write to %s: %s", cli_quote(rc->dir), why[0] ? why : tc_strerror(err)) : 0;
}

struct written {
    struct env *env;
    int err;
    bool done;
};

static void on_recovered(void *arg, int err)
{
    struct written *w = arg;

    w->err = err;
    w->done = true;
    os_env_stop(w->env, 0);
}

/* Returns 0, or why it could not be written. */
static int recover_write(struct env *env, struct replica *r, const struct ahead *a, uint32_t level)
{
    struct cmd_recover leap = {.stores_map = {a->map ? a->map->data : NULL, a->map ? a->map->len : 0}, .age = a->age};
    struct written w = {.env = env};

    replica_recover(r, MAX(level, a->map_level), &leap, on_recovered, &w);
    if (!w.done)
        (void)os_env_run(env);
    return w.err;
}

static void say_what(const struct replica_status *s, uint32_t id, const char *dir, uint64_t applied)
{
    printf("Metadata server meta.%" PRIu32 " (%s)\n"
           "  Log: up to entry %" PRIu64 ", term %" PRIu64 "; database as of entry %" PRIu64 "\n"
           "  Last known metadata cluster:",
           id, cli_quote(dir), s->last, s->term, applied);
    for (unsigned i = 0; i < s->n_peers; i++)
        printf(" meta.%" PRIu32 "%s", s->peers[i].id, s->peers[i].voter ? "" : " (learner)");
    printf("\n"
           "\n"
           "This server will become the ONLY metadata server.\n"
           "  - Any change that reached neither this server nor the log on the storage nodes IS LOST.\n"
           "    If several servers survive, recover the one with the highest term, and among those the longest log.\n"
           "  - Clients reconnect automatically, but may lose data that they had not synced.\n"
           "  - The other servers must NEVER be started again with their current data directories. Move those aside.\n");
}

/* The log may continue beyond the database, whose last change was at @time. */
static const char *last_change_text(uint64_t time)
{
    return time ? cli_keep(tc_asprintf("%s or later", format_time(time, (char[TIME_TEXT]){0}))) : "the last entry of this log";
}

enum mode { SHOW, SHOW_AND_WRITE, WRITE /* for `tercet recover` */ };

static int recover_open(const struct context *c, const struct config_node *node, enum mode mode, enum placement placement)
{
    static const struct replica_ops none;
    struct replica_peer self = {node->id, node->endpoint};
    struct replica_config rc = {.id = node->id, .peers = &self, .n_peers = 1, .dir = node->data, .ops = &none};
    struct ahead ahead = {.placement = placement};
    struct replica_status s;
    struct replica *r = NULL;
    struct backup_info newer = {0};
    uint64_t applied = 0, ignored = 0;
    char why[512] = "", when[TIME_TEXT], *path;
    int status, err = replica_open(c->env, &rc, why, sizeof why, &r);

    if (err < 0)
        return cli_fail(c->cli, failure_of(err), "%s", why[0] ? why : tc_strerror(err));
    replica_get_status(r, &s);
    ahead.cluster = s.cluster;
    if (!s.formatted)
        status = cli_fail(c->cli, FAIL_REFUSED, "%s: this metadata server was never formatted; nothing was changed", cli_quote(node->data));
    else
        status = store_look(c, node->data, replica_kv_path(r), &s, &applied, &ahead);
    if (status == 0 && (applied > s.last || applied + 1 < s.first))
        status = cli_fail(c->cli, FAIL_CORRUPT, "%s: the log and the database are inconsistent with each other; nothing was changed",
                          cli_quote(node->data));
    path = cli_keep(tc_asprintf("%s/replay", node->data));
    if (status == 0)
        status = newer_state_make(c, node->data, path, r, &ahead, &newer);
    if (status == 0 && newer.index)
        status = store_look(c, node->data, path, &s, &ignored, &ahead);
    if (status == 0 && newer.index)
        cli_note(c->cli, "the backup and the log on the storage nodes are newer than this server, so the recovery continues from their "
                 "state of %s (log entry %" PRIu64 ")", format_time(newer.time, when), newer.index);
    if (status == 0 && !ahead.knows_deletions)
        cli_note(c->cli, "the cluster is below feature level 19, so snapshots that were deleted after this server's last update reappear "
                 "with the wrong content; delete them again after the recovery");
    if (status == 0 && mode != WRITE) {
        say_what(&s, node->id, node->data, applied);
        recover_print_protections(last_change_text(ahead.time));
        if (mode == SHOW)
            status = cli_fail(c->cli, FAIL_UNCONFIRMED, "nothing was changed. To proceed, add --yes-i-lose-data");
    }
    if (status == 0 && newer.index)
        status = newer_state_adopt(c, &rc, path, &newer, &r);
    (void)!vfs_tree_remove(env_vfs(c->env), path); /* If this fails, the next run tries again. */
    if (status == 0) {
        err = recover_write(c->env, r, &ahead, LEVEL_SAFEGUARDS);
        if (err < 0)
            status = cli_fail(c->cli, failure_of(err), "cannot write to %s: %s", cli_quote(node->data), tc_strerror(err));
        else if (mode != WRITE)
            printf("\n"
                   "Recovery is complete. Start `tercet-meta --id=%" PRIu32 "`, which becomes the leader. Then restore redundancy: start "
                   "two\n"
                   "more metadata servers with empty data directories, and run `tercet meta add` and `tercet meta promote` for each.\n"
                   "Once it runs, `tercet salvage` lists the files that may differ.\n",
                   node->id);
    }
    buf_unref(ahead.map);
    replica_close(r);
    return status;
}

static int recover_locked(const struct context *c, const struct config_node *node, enum mode mode, enum placement placement)
{
    struct vfs_file *lock = NULL;
    int status, r = vfs_lock(env_vfs(c->env), cli_keep(tc_asprintf("%s/lock", node->data)), &lock);

    if (r < 0 && quorum_is_lost(c, NULL, NULL) != 0)
        return CLI_FAILED;
    if (r == -TC_E_LOCKED_DIR)
        return cli_fail(c->cli, FAIL_REFUSED, "%s is in use; stop tercet-meta first. Nothing was changed", cli_quote(node->data));
    if (r < 0)
        return cli_fail(c->cli, failure_of(r), "%s: %s", node->data, tc_strerror(r));
    status = recover_open(c, node, mode, placement);
    vfs_close(lock);
    return status;
}

int meta_recover_stopped(const struct context *c, const struct config_node *node)
{
    return recover_locked(c, node, WRITE, PLACEMENT_NODES);
}

int meta_recover(const struct context *c, bool sure, enum placement placement)
{
    const struct config_node *node = config_meta(c->members.config, c->daemon.id);

    if (!node)
        return cli_usage_error(c->cli, "recover requires --id=N, where [meta.N] is a section of %s", cli_quote(c->cli->config_path));
    if (config_unresolved(c->members.config, "meta", c->daemon.id, NULL))
        return cli_fail(c->cli, FAIL_CONFIG, "%s", config_unresolved(c->members.config, "meta", c->daemon.id, NULL));
    return recover_locked(c, node, sure ? SHOW_AND_WRITE : SHOW, placement);
}
