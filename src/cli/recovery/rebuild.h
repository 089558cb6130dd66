/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface between the parts of `tercet rebuild`, which recreates a cluster from the metadata backups on its data disks after all
 * metadata servers were lost. rebuild_host.c prepares this host, rebuild_survey.c finds out what the disks of all hosts hold, and
 * cmd_rebuild.c shows the plan and carries it out. If the cluster turns out to be running, this host's disks rejoin it instead. Functions
 * return 0, or an exit status after printing the reason.
 */
#pragma once

#include <limits.h>

#include "cli/recovery/restore.h"
#include "cli/recovery/saved_metadata.h"
#include "cli/setup/setup.h"
#include "datadir/disk_info.h"

#define REBUILD_DISKS_MAX 64 /* of one host */
#define REBUILD_ASK_MS 3000

struct rebuild_host {
    const char *name;
    char address[64];
    bool ready; /* The command has prepared it. */
};

struct rebuild_disk { /* of this host */
    char dir[PATH_MAX], fast[PATH_MAX];
    struct disk_info info;
};

struct rebuild_node { /* a storage node that runs on one of the hosts */
    char *endpoint;
    uint64_t store;
    uint64_t map_epoch;
    bool knows_snapshots; /* Its map shows which snapshots were deleted. */
};

struct rebuild {
    struct context *c; /* Its metadata servers are those of the new cluster, which run on the first hosts. */
    struct setup s;
    const char *address; /* --address */
    bool yes, without_quorum;

    struct rebuild_host *hosts;
    uint32_t n_hosts, self;
    struct rebuild_disk disks[REBUILD_DISKS_MAX];
    uint32_t n_disks;
    const struct map *own_map; /* of the first disk */

    struct rebuild_node *nodes;
    uint32_t n_nodes;
    struct saved_metadata saved; /* the backups and the log on those nodes */
    struct map *newest; /* of the nodes' maps */
};

/* ---- rebuild_host.c ---- */

/* Reads the disks and resolves the hosts. It changes nothing. */
int rebuild_look(struct rebuild *r, const char *hosts, char *const *dirs, uint32_t n_dirs);
/* Writes the configuration, and starts the storage nodes and an unformatted metadata server. */
int rebuild_prepare(struct rebuild *r);
/* The cluster is running, and @leader is its status document: this host's disks rejoin it under their old node numbers. */
int rebuild_rejoin(struct rebuild *r, const struct meta_status *leader, const char *endpoint);
bool rebuild_wrote_config(const struct rebuild *r);

/* ---- rebuild_survey.c: nothing here changes anything ---- */

/* Asks the hosts which storage nodes and backups they have. */
void rebuild_survey(struct rebuild *r);
void rebuild_survey_fini(struct rebuild *r);
bool rebuild_found(const struct rebuild *r, uint64_t store);
/* The placement groups of which so many replicas are missing that they may have known a newer placement (PROTOCOL 1.10). */
uint32_t rebuild_groups_in_doubt(const struct rebuild *r);
struct holder_losses rebuild_holder_losses(const struct rebuild *r);
/* The first bytes of any backup on the hosts, or NULL. The caller drops them. */
struct buf *rebuild_fetch_head(struct rebuild *r);
