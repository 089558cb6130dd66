/* SPDX-License-Identifier: Apache-2.0 */
/* The command `tercet`: what its subcommands share. Each family of subcommands is described by a cmd_*.c (dispatch/command.h). */
#pragma once

#include "cli/dispatch/command.h"

#define TOOL_TIMEOUT_MS 15000
#define STATUS_TIMEOUT_MS 2000
#define OPTION_TIMEOUT_MS(number_)                                                                                                     \
    {.name = "timeout-ms", .value = "N", .text = "how long to wait for the metadata servers", .by_default = "2000", .number = (number_), \
     .unit_ns = NS_PER_MS}

/*
 * cluster_select.c: finds the cluster and the key from the options, cli->cluster_path, the configuration or this machine's mounts.
 * Returns false after printing the reason; exit with *@ret_status then. The caller ends with tool_members_fini().
 */
TC_MUST_CHECK bool tool_cluster_select(struct cli *cli, const char *servers, struct tool_members *m, int *ret_status);
/* If none of @m answers, replaces them with the last known servers of their cluster. Also arranges for those to be kept up to date. */
void tool_cluster_follow(struct tool_members *m);
bool tool_members_have(const struct tool_members *m, const char *endpoint);
/* cluster_select.c: carries out --check-config. Returns the exit status. */
int tool_check_config(struct cli *cli);

/* cmd_meta_dump.c */
int meta_dump(struct context *c);
/* cmd_tradeoffs.c, which `tercet explain --tradeoffs` runs too */
extern bool tradeoffs_measure;
int tradeoffs_run(struct context *c);
/* cmd_trash.c: "7d", "off" as seconds. Returns 0, or an exit status after printing the reason. */
#define TRASH_DEFAULT 86400u /* of new filesystems */
TC_MUST_CHECK int trash_keep_read(const struct cli *cli, const char *text, uint64_t *ret_seconds);

/* cmd_format.c: the steps that `tercet meta load` shares. Each returns 0, or an exit status after printing the reason. */
/* Decodes the genesis that a server reports in @hex, which must list the servers of @c. The strings of @g are in c->arena. */
int format_genesis_begun(struct context *c, const char *hex, struct genesis *g);
/* Reports that server @i did not respond. */
int format_member_silent(struct context *c, const struct tool_status *s, unsigned i);
/* Formats the servers of @c with @g, and waits for a leader. If @g lists no servers, it gets those. */
int format_servers(struct context *c, struct genesis g);
