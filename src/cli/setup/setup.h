/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet init, join, leave and mount: one command for each machine. What they share: this machine's addresses, disks and
 * daemons, and its part of the configuration.
 *
 * Each step can be repeated: a command that was interrupted is run again, and goes on from what it finds.
 */
#pragma once

#include <limits.h>

#include "admin/meta_admin.h"
#include "admin/tolerance.h"
#include "cli/tercet.h"
#include "common/config/config_text.h"
#include "common/env/resolver.h"

/* At a host that somebody has just typed, silence is more likely a mistake than an outage. */
#define SETUP_FIRST_CONTACT (&(const struct leader_search){.limits.outage_ms = 4000})

#define SETUP_PORT_STORAGE 7201 /* of the first disk of a machine; the next ones follow */
#define SETUP_SILENT_MS 2000    /* after this long, the leader reports a metadata server as down */
#define SETUP_NAME_MS 5000      /* for resolving a host name */
#define SETUP_STATE "/var/lib/tercet"
#define SETUP_META_SERVERS 3 /* machines that keep metadata: any one of them may fail */

struct setup {
    struct cli *cli;
    struct env *env;
    const char *conf;  /* path of the configuration */
    const char *state; /* directory of metadata, and of pids and logs where systemd does not run */
    bool dry, json, no_systemd, system_disk, public_address, hidden_dir;
    const char *fast_option; /* the fast device as given, or NULL */
    char fast[PATH_MAX];     /* its real path, set by setup_begin(); empty: none */
};

#define SETUP_OPTIONS(s_)                                                                                                     \
    {.name = "dry-run", .text = "show what would be done without changing anything", .flag = &(s_)->dry},                     \
    {.name = "no-systemd", .text = "run the daemons as background processes instead of systemd units",                        \
     .flag = &(s_)->no_systemd},                                                                                              \
    {.name = "allow-system-disk", .text = "allow a data directory on the root filesystem", .flag = &(s_)->system_disk},        \
    {.name = "allow-hidden-dir", .text = "allow a directory that systemd sandboxing hides (needs a unit override)",           \
     .flag = &(s_)->hidden_dir},                                                                                              \
    {.name = "allow-public", .text = "allow the daemons to listen on a public IP address",                                    \
     .flag = &(s_)->public_address},                                                                                          \
    {.name = "state", .value = "DIR", .text = "where to store metadata", .by_default = SETUP_STATE, .string = &(s_)->state},   \
    OPTION_JSON(&(s_)->json)

/* ---- setup_machine.c: nothing here changes anything ---- */

/* All that follow return 0 or an exit status, and have said what is wrong. */
int setup_begin(struct setup *s); /* after cli_parse(); setup_end() in any case */
int setup_server_key(const struct setup *s); /* then, if daemons are to start: would they have the key that this command has? */
void setup_end(struct setup *s);
/* The metadata members at @host, a list as of --servers. Where that is this machine's own name (127.0.1.1 in Debian's /etc/hosts), those
 * of its configuration: its daemons do not listen on loopback. tool_members_fini() in any case. */
int setup_servers(const struct setup *s, const char *host, struct tool_members *ret);
/* No metadata member of @m answers, which @host was said to have: says why, as far as this machine can see. Returns CLI_FAILED. */
int setup_no_answer(const struct setup *s, const char *host, const struct tool_members *m);
/* The address of the interface with the default route, else the only one that is not loopback. @ret as in an endpoint. */
int setup_default_address(const struct setup *s, char ret[64]);
/* @address as in an endpoint: an IPv6 one in brackets. */
void setup_address_text(const char *address, char ret[64]);
/* The one from which @endpoint is reached; false, and nothing said: it cannot be reached. */
bool setup_address_towards(const char *endpoint, char ret[64]);
/* Is the host of @endpoint an address of this machine, and not loopback? */
bool setup_endpoint_local(const char *endpoint);
/* May others be told @address? */
int setup_address_check(const struct setup *s, const char *address);
/* Checks the value of --zone, which may be NULL. */
int setup_zone_check(const struct setup *s, const char *zone);
/* Refuses a --zone that differs from that of @node, a storage node that this host has already. */
int setup_zone_agrees(const struct setup *s, const char *zone, const struct config_node *node);
/* Can a daemon keep new data in @dir, which need not exist yet, inside the sandbox of its systemd unit? */
int setup_sandbox_check(const struct setup *s, const char *dir);
bool setup_holds_node(const char *dir);
bool setup_on_system_disk(const char *dir);
/* Is @dir a place for a new storage node? */
int setup_disk_check(const struct setup *s, const char *dir);
/* Can a daemon listen at @own? With @member: can that one connect to it? SETUP_AGAIN: it died meanwhile, ask another. */
enum { SETUP_AGAIN = -1 };
int setup_port_check(const struct setup *s, const char *own, const char *member);
/* Is the host of @endpoint @address? */
bool setup_endpoint_at(const char *endpoint, const char *address);
/* How a machine comes to use the cluster that @host is in. */
void setup_print_clients(const char *host);
/* The cluster of @host wants a key, and this machine has none: ask at the terminal, and write it down. False: nobody gave one. */
bool setup_ask_key(const struct setup *s, const char *host, bool server);
void setup_pause(const struct setup *s, uint64_t ms);
/* Is the store of which a status document says @store up, and was heard since @since? What was stopped counts as up for a moment. */
bool setup_store_up(const struct setup *s, const json_t *store, uint64_t since);

/* ---- setup_disk.c: used disks and the running cluster whose status is @leader; nothing here changes anything ---- */

/* Refuses the disk of @store in @dir if the cluster no longer has that node, or if it runs on another host. */
int setup_disk_may_rejoin(const struct setup *s, const json_t *leader, const char *dir, uint64_t store);
/* Refuses @dir as the place for a new node if it belongs to this cluster, and says how it can rejoin through @host. */
int setup_disk_not_ours(const struct setup *s, const json_t *leader, const char *dir, const char *host);

/* ---- setup_fast.c: nothing here changes a file; each returns 0, or an exit status after printing the reason ---- */

int setup_fast_resolve(struct setup *s);
/* Can s->fast, if it is set, take the journal and index of the node in @data, which now have @bytes? */
int setup_fast_check(const struct setup *s, const char *data, uint64_t bytes);
int setup_fast_space(const struct setup *s, const char *dir, uint64_t bytes); /* Has @dir that much free space? */
/* Refuses a --fast that differs from that of @node, which this host has already. */
int setup_fast_agrees(const struct setup *s, const struct config_node *node);
/* Finds the fast device of the used disk @data, at its old path or at s->fast. The result is empty if it has none. */
int setup_fast_find(const struct setup *s, const char *data, char ret[PATH_MAX]);
/* Makes @dir, or none if it is empty, the fast device of @node in the configuration *@text, and validates the result. */
int setup_fast_configure(const struct setup *s, char **text, uint32_t node, const char *dir);

/* ---- node_fast.c ---- */

struct node_fast {
    uint32_t node;
    bool force, rebuild;
};
int node_fast(struct setup *s, const struct node_fast *asked); /* to s->fast_option; returns an exit status */

/* ---- setup_cluster.c ---- */

/* One change of the metadata cluster. The caller frees the result's text. */
struct meta_change_result setup_change(const struct setup *s, const struct tool_members *m, uint32_t op, uint32_t member,
                                       const char *endpoint);
/* The ID of the metadata server that responds at @endpoint, or 0. */
uint32_t setup_server_at(const struct setup *s, const char *endpoint);
/* The cluster's fault tolerance, after daemons that have just started have had a moment to catch up. */
struct tolerance setup_verdict(const struct setup *s, struct tool_members *m);
/* Prints a warning unless any one server can fail. */
void setup_print_risk(const struct tolerance *verdict);

/* ---- setup_daemons.c ---- */

/* Start daemon @kind ("meta", "storage") @id, now and at each start of the machine; returns when it serves. */
int setup_start(const struct setup *s, const char *kind, uint32_t id);
/* The daemons of this machine that the configuration names: after a power cut nobody leads before enough of them run. */
int setup_start_known(const struct setup *s);
int setup_stop(const struct setup *s, const char *kind, uint32_t id);
int setup_halt(const struct setup *s, const char *kind, uint32_t id); /* Unlike setup_stop(), it lets the daemon start at boot. */
bool setup_systemd(const struct setup *s);
/* Run a program and wait. Returns its exit status, -1: it cannot be run. @quiet: only what it says on stderr is seen. */
int setup_run(const char *const *argv, bool quiet);
/* A program of this installation. Returns: caller frees. */
char *setup_program(const char *name);

/* A number that was chosen by what the cluster said is this machine's when the cluster has it so. Until then a file says that it
 * may be given back, also to a later run; without that file what the configuration says is an operator's. */
int setup_mark(const struct setup *s, const char *kind, uint32_t id);
void setup_unmark(const struct setup *s, const char *kind, uint32_t id);
bool setup_marked(const struct setup *s, const char *kind, uint32_t id);

/* @text in the place of @was, which config_text_read() had (NULL: no file). SETUP_AGAIN: somebody else changed the file meanwhile, and
 * nothing is said. */
int setup_write(const struct setup *s, const char *path, const char *was, const char *text);

/* What --dry-run says: @path would have @text, and then @then is what would follow. */
int setup_print_dry(const struct setup *s, const char *path, const char *text, const char *then);
