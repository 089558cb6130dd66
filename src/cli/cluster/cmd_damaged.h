/* SPDX-License-Identifier: Apache-2.0 */
/* What the subcommands of `tercet damaged` share. */
#pragma once

#include "admin/inspect/damaged.h"
#include "cli/tercet.h"

/* Fills @out, which is zeroed and needs damaged_fini() in any case. Returns 0, or an exit status after printing the reason. */
TC_MUST_CHECK int damaged_search(struct context *c, struct damaged *out);
/* The same, but it fails unless every storage node has listed all its corrupt chunks. */
int damaged_search_all_nodes(struct context *c, struct damaged *out);
void damaged_print_file(const struct damaged_file *f);

/* cmd_damaged_accept.c. Without arguments, it accepts everything. Returns an exit status. */
int damaged_accept(struct context *c, bool confirmed);
/* cmd_damaged_repair.c */
int damaged_repair(struct context *c);
