/* SPDX-License-Identifier: Apache-2.0 */
/* What the commands that restore the metadata share. */
#pragma once

#include "cli/tercet.h"
#include "meta/restore/restore_plan.h"

/* newest_map.c */
/* What the entry that restores @o says of the stores' map. Returns an exit status; the caller drops *@ret in any case. */
int stores_map_for_restore(const struct cli *cli, struct fiber *f, const struct config *config, const struct older_state *o,
                           struct buf **ret);
/* The newest map that the storage nodes have, which is empty if none responds. The caller ends with map_free(). */
struct map *stores_newest_map(struct fiber *f, const struct config *config, uint64_t cluster);
/* cmd_meta_recover.c. Returns an exit status. */
int meta_recover(const struct context *c, bool sure, enum placement placement);
/* The same for `tercet recover`, which has made the checks, shown the plan and stopped the server. */
int meta_recover_stopped(const struct context *c, const struct config_node *node);
