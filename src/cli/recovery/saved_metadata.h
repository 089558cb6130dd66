/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metadata that is saved on the storage nodes: full backups of the metadata database, and segments of the Raft log with the changes
 * since. This module lists and downloads them, and replays the log onto a backup or dump in a local database. `tercet rebuild`, `tercet
 * recover` and `tercet meta load` all find the newest state through this module (PROTOCOL 17.8). It changes nothing on the nodes.
 *
 * saved_nodes.c asks the nodes, and saved_replay.c puts the state together. Functions that return an int return 0, or an exit status
 * after printing the reason.
 */
#pragma once

#include "cli/recovery/meta_load.h"
#include "cli/recovery/restore.h"
#include "meta/restore/fsm_recovery.h"

struct saved_node {
    char *endpoint;
    char *name; /* for messages */
    uint64_t store;
    struct shipped_log log;
    struct backup_info *segments; /* of its log, the oldest first */
    uint32_t n_segments;
    int log_status; /* not 0: its log could not be listed */
};

struct saved_backup {
    struct backup_info info;
    uint32_t node; /* index into `nodes` */
};

struct saved_metadata {
    const struct cli *cli;
    struct fiber *f;
    uint64_t cluster; /* the cluster's ID, as from map_cluster_tag() */
    struct saved_node *nodes;
    uint32_t n_nodes;
    struct saved_backup *backups; /* the newest first */
    uint32_t n_backups;
};

/* ---- saved_nodes.c ---- */

/* Adds the node at @endpoint, whose answer to BACKUP_LIST was @list. */
void saved_add_node(struct saved_metadata *s, const char *endpoint, const char *name, const struct backup_list_res *list);
/* Asks the node at @endpoint, and adds it. A node whose release keeps no backups is left out. */
int saved_ask_node(struct saved_metadata *s, const char *endpoint);
void saved_metadata_fini(struct saved_metadata *s);

/* The newest position that any node knows of, with the entry's checksum if that is known. The index of `last` is 0 if there is none. */
struct shipped_log saved_newest(const struct saved_metadata *s);
/* Reads from a backup (MSG_BACKUP_GET) or a segment (MSG_LOG_GET). Returns 0 or a negative error. The caller drops *@ret. */
int saved_read(const struct saved_metadata *s, uint32_t node, uint16_t type, const struct backup_info *file, uint64_t offset,
               struct buf **ret);
/* A file without a name in @dir, so that an interrupted run leaves nothing behind. */
int saved_temporary(const struct cli *cli, const char *dir, FILE **ret);
/* Downloads the newest intact backup into @dir. *@ret_backup is NULL if there is none. End with dump_input_fini() in any case. */
int saved_fetch_backup(const struct saved_metadata *s, const char *dir, struct dump_input *ret, const struct saved_backup **ret_backup);

/* ---- saved_replay.c ---- */

/* Makes a database at @kv_path from @in and as much of the nodes' log as continues it. *@ret_at is the entry that it reaches. */
int saved_replay(const struct saved_metadata *s, struct dump_input *in, const char *kv_path, struct backup_info *ret_at);
/* Replays the log as saved_replay() does, but writes the result as a new dump that replaces @in. The temporary files are in @dir. */
int saved_continue(const struct saved_metadata *s, const char *dir, struct dump_input *in);
/* Tells the operator if the nodes know of later changes than the restore can reach. */
void saved_note_gap(const struct saved_metadata *s, const struct backup_info *reached);

/* ---- newest_map.c ---- */

/* Asks every node that @config, @o or a node's map names. @o may be NULL. End with saved_metadata_fini() in any case. */
int saved_survey(struct saved_metadata *saved, const struct config *config, const struct older_state *o);
