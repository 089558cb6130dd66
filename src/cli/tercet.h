/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The command `tercet`: what its verbs share. Each verb is a cmd_*.c with one function that gets its own
 * command line and returns the exit status.
 */
#pragma once

#include "admin/leader.h"

#define TOOL_TIMEOUT_MS 15000

int cmd_init(int argc, char **argv);
int cmd_join(int argc, char **argv);
int cmd_leave(int argc, char **argv);
int cmd_mount(int argc, char **argv);
int cmd_format(int argc, char **argv);
int cmd_status(int argc, char **argv);
int cmd_locate(int argc, char **argv);
int cmd_scrub(int argc, char **argv);
int cmd_clean(int argc, char **argv);
int cmd_verify(int argc, char **argv);
int cmd_usage(int argc, char **argv);
int cmd_quota(int argc, char **argv);
int cmd_explain(int argc, char **argv);
int cmd_node(int argc, char **argv);
int cmd_metrics(int argc, char **argv);
int cmd_stats(int argc, char **argv);
int cmd_top(int argc, char **argv);
int cmd_snapshot(int argc, char **argv);
int cmd_tradeoffs(int argc, char **argv);
bool tradeoffs_meant(int *argc, char **argv); /* by tercet explain --tradeoffs: then that option is taken out */
int cmd_umount(int argc, char **argv);
int cmd_versions(int argc, char **argv);
int cmd_clone(int argc, char **argv);
int cmd_trash(int argc, char **argv);
int cmd_meta(int argc, char **argv);
int cmd_key(int argc, char **argv);
int cmd_names(int argc, char **argv);
int cmd_gateway(int argc, char **argv);

/* Options that most verbs have. */
#define OPTION_JSON(flag_) {.name = "json", .text = "answer as JSON", .flag = (flag_)}
#define OPTION_SERVERS(string_)                                                                                         \
    {.name = "servers", .value = "LIST", .text = "metadata members, HOST[:PORT],..., instead of a configuration",        \
     .string = (string_)}

/* tercet meta dump, load, checkpoint, recover (cmd_meta_dump.c): is the command line one of these? */
bool cmd_meta_keeps(int argc, char **argv);
int cmd_meta_keep(int argc, char **argv);
/* cmd_meta_checkpoint.c. Returns an exit status. */
int meta_checkpoint(const struct cli *cli, struct env *env, struct tool_members *m, bool json);
/* stores_map.c */
enum placement { PLACEMENT_AUTO, PLACEMENT_OWN, PLACEMENT_NODES }; /* whose word counts on where the data is */
struct older_state {
    const struct genesis *genesis;
    const struct fsm_store *stores;
    uint32_t n_stores;
    uint64_t map_epoch;
    enum placement placement;
};
/* What the entry that restores @o says of the stores' map. Returns an exit status; the caller drops *@ret in any case. */
int stores_map(const struct cli *cli, struct env *env, const struct config *config, const struct older_state *o, struct buf **ret);
/* cmd_meta_recover.c. Returns an exit status. */
int meta_recover(const struct cli *cli, struct env *env, struct tool_members *m, uint32_t id, bool sure, enum placement placement);

/* cmd_key.c: a key file, which only its owner can read. @anew: it may be there already. 0, or an exit status: what is wrong is said. */
int key_write(const struct cli *cli, const char *path, const char *text, bool anew);

/* cmd_trash.c: "7d", "off" as seconds. Errors: INVAL. */
#define TRASH_DEFAULT 86400u /* of new filesystems */
TC_MUST_CHECK int trash_keep_read(const char *text, uint64_t *ret_seconds);

/* cmd_format.c: who is to speak without a key in the new cluster of @c (enum plaintext). 0, or an exit status: that must be said. */
int format_plaintext(const struct cli *cli, const struct config *c, bool plaintext, uint32_t *ret);
/* cmd_format.c: steps of making a group. Return 0 or an exit status; what is wrong is said. */
int format_check_members(const struct cli *cli, struct env *env, struct tool_members *m, char **ret_begun);
int format_genesis_begun(const struct cli *cli, const struct tool_members *m, const char *hex, struct wire_arena *arena,
                         struct genesis *g);
/* Says that member @i did not tell its state. Returns the exit status. */
int format_member_silent(const struct cli *cli, const struct tool_members *m, const struct tool_status *s, unsigned i);
int format_send(const struct cli *cli, struct env *env, struct tool_members *m, const struct genesis *g);
int format_wait_leader(const struct cli *cli, struct env *env, struct tool_members *m);
