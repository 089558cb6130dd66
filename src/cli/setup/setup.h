/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The steps that the setup commands (tercet init, join, leave, mount, rebuild, recover, set-address and node fast) share: checking this
 * host's addresses, ports and disks, writing its configuration, prompting for a missing key, starting and stopping its daemons, and
 * changing the membership of the metadata cluster. The header also declares node_fast(), which is the whole of `tercet node fast`. A fast
 * device is a directory on an SSD for a storage node's journal and index.
 *
 * Every step is idempotent, so an interrupted command resumes when it is run again. Unless a comment says otherwise, a function that
 * returns an int returns 0, or an exit status after printing the reason. @kind is "meta" or "storage", and a "member" is a metadata server.
 */
#pragma once

#include <limits.h>

#include "admin/meta_admin.h"
#include "admin/tolerance.h"
#include "cli/tercet.h"
#include "common/config/config_text.h"
#include "common/env/resolver.h"

/* The search for the leader is short, because a silent host that has just been typed is probably a mistake and not an outage. */
#define SETUP_FIRST_CONTACT (&(const struct leader_search){.limits.outage_ms = 4000})

#define SETUP_PORT_STORAGE 7201 /* the port of a host's first disk; further disks use the following ports */
#define SETUP_SILENT_MS 2000    /* after this long, the leader reports a metadata server as down */
#define SETUP_NAME_MS 5000      /* for resolving a host name */
#define SETUP_META_SERVERS 3 /* the default number of metadata servers, which tolerates one failure */

struct setup {
    struct cli *cli;
    struct fiber *f; /* These two are those of the context. */
    struct env *env;
    const char *conf;  /* path of the configuration */
    const char *state; /* the directory for metadata, and for PID files and logs if systemd is not used */
    bool dry, json, no_systemd, system_disk, public_address, hidden_dir;
    bool address_argument;   /* This host's address is given as an argument, and not with --address. */
    const char *fast_option; /* the fast device as given, or NULL */
    char fast[PATH_MAX];     /* its real path, set by setup_begin(); empty: none */
};

#define OPTION_ALLOW_PUBLIC(s_) \
    {.name = "allow-public", .text = "allow the daemons to listen on a public IP address", .flag = &(s_)->public_address}
/* The options of the commands that set up daemons. */
#define SETUP_OPTIONS(s_)                                                                                                     \
    OPTION_DRY_RUN(&(s_)->dry),                                                                                               \
    {.name = "no-systemd", .text = "run the daemons as background processes instead of systemd units",                        \
     .flag = &(s_)->no_systemd},                                                                                              \
    {.name = "allow-system-disk", .text = "allow a data directory on the root filesystem", .flag = &(s_)->system_disk},       \
    {.name = "allow-hidden-dir", .text = "allow a directory that systemd sandboxing hides (needs a unit override)",           \
     .flag = &(s_)->hidden_dir},                                                                                              \
    OPTION_ALLOW_PUBLIC(s_),                                                                                                  \
    {.name = "state", .value = "DIR", .text = "where to store metadata", .by_default = STATE_DIR_DEFAULT, .string = &(s_)->state}
/* The options with which later commands find those daemons. */
#define SETUP_DAEMON_OPTIONS(s_)                                                                                              \
    {.name = "no-systemd", .text = "use the same setting as for `tercet init` or `tercet join`", .flag = &(s_)->no_systemd},  \
    {.name = "state", .value = "DIR", .text = "use the same setting as for `tercet init` or `tercet join`", .string = &(s_)->state}

/* ---- setup_machine.c: checks of this host, which change nothing ---- */

/* Checks the options, and loads the key that the daemons use. @c owns the event loop. */
int setup_begin(struct setup *s, struct context *c);
/* setup_begin() for a server's subcommand, which fails unless the daemons would use the same key. */
int setup_begin_server(struct setup *s, struct context *c);
/* Loads this host's configuration, which the caller frees. *@ret stays NULL if there is none. */
int setup_config(const struct setup *s, struct config **ret);
int setup_parse(const struct setup *s, const char *text, struct config **ret); /* the same for the @text of that file */
/* Adds the section of a metadata server, with its data in the state directory, to the allocated @text. */
char *setup_text_add_meta(const struct setup *s, char *text, uint32_t id, const char *endpoint);
/* Finds the real path of the mount point @dir of a disk. */
int setup_disk_resolve(const struct setup *s, const char *dir, char ret[PATH_MAX]);
/*
 * Fills @ret with the metadata servers in @host, which has the syntax of --servers. If @host resolves to loopback, as a host's own name
 * does on Debian, the servers come from the configuration instead, because the daemons do not listen on loopback. Call tool_members_fini()
 * in any case.
 */
int setup_servers(const struct setup *s, const char *host, struct tool_members *ret);
/* Diagnoses and prints why none of the servers @m, which the user gave as @host, responds. Returns CLI_FAILED. */
int setup_no_answer(const struct setup *s, const char *host, const struct tool_members *m);
/* Finds the address of the interface with the default route, or else the only one that is not loopback, formatted for an endpoint. */
int setup_default_address(const struct setup *s, char ret[64]);
/* Formats @address for an endpoint, which puts an IPv6 address in brackets. */
void setup_address_text(const char *address, char ret[64]);
/* Finds the local address from which @endpoint is reached. Returns false, without a message, if it cannot be reached. */
bool setup_address_towards(const char *endpoint, char ret[64]);
/* Returns true if the host of @endpoint is an address of this machine other than loopback. */
bool setup_endpoint_local(const char *endpoint);
/* The same, but a host name is resolved, and loopback counts too. */
bool setup_endpoint_here(const char *endpoint);
/* Checks that @address can be advertised to other hosts: it is not loopback, and is private unless --allow-public was given. */
int setup_address_check(const struct setup *s, const char *address);
/* Checks the value of --zone, which may be NULL. */
int setup_zone_check(const struct setup *s, const char *zone);
/* Refuses a --zone that differs from that of @node, a storage node that this host has already. */
int setup_zone_agrees(const struct setup *s, const char *zone, const struct config_node *node);
/* Checks that a daemon can store data in @dir, which need not exist yet, inside the sandbox of its systemd unit. */
int setup_sandbox_check(const struct setup *s, const char *dir);
/* Returns true if @dir contains the data of a storage node. */
bool setup_holds_node(const char *dir);
bool setup_on_system_disk(const char *dir);
/* Checks that @dir is an empty, writable directory that is suitable for a new storage node. */
int setup_disk_check(const struct setup *s, const char *dir);
/*
 * Checks that a daemon can listen at the endpoint @own and, unless @member is NULL, that the metadata server at @member can connect to it.
 * Returns SETUP_AGAIN if that server has stopped responding, in which case the caller should try another.
 */
enum { SETUP_AGAIN = -1 };
int setup_port_check(const struct setup *s, const char *own, const char *member);
/* Finds the addresses of the host of @endpoint. Returns whether there are any. */
bool setup_resolve(const char *endpoint, struct host_addresses *ret);
const char *setup_with_host(const char *endpoint, const char *host); /* @host with the port of @endpoint */
/* Returns true if the host part of @endpoint is @address. */
bool setup_endpoint_at(const char *endpoint, const char *address);
/* The first host in @servers, which has the syntax of --servers, as an argument for ssh: without a port or brackets, and quoted. */
const char *setup_ssh_host(const char *servers);
/* Prints the commands with which the @missing servers join the cluster of @host, which is @writable if it has enough disks already. */
void setup_print_servers(uint64_t missing, bool writable, const char *host, bool zones);
/* Prints the commands with which a client mounts the cluster of @host. */
void setup_print_clients(const char *host);
/*
 * setup_key.c: prompts for the cluster key, or for a client key unless @server is set, and writes it to this host's key file. Returns false
 * if there is no terminal, the file exists, or no valid key was entered.
 */
bool setup_ask_key(const struct setup *s, const char *host, bool server);
/*
 * Returns true if the status entry @store is up and has sent a heartbeat after @since. A node that was just stopped is still listed as up.
 */
bool setup_store_up(const struct setup *s, const struct status_node *store, uint64_t since);

/* ---- setup_disk.c: read-only checks of used disks against @leader, the status of the running cluster's leader ---- */

/* Refuses the disk of @store in @dir if the cluster no longer has that node, or if it runs on another host. */
int setup_disk_may_rejoin(const struct setup *s, const struct meta_status *leader, const char *dir, uint64_t store);
/* Refuses @dir as the place for a new node if it belongs to this cluster, and says how it can rejoin through @host. */
int setup_disk_not_ours(const struct setup *s, const struct meta_status *leader, const char *dir, const char *host);

/* ---- setup_fast.c: nothing here changes a file; each returns 0, or an exit status after printing the reason ---- */

int setup_fast_resolve(struct setup *s);
/* Checks that s->fast, if it is set, can hold the journal and index of the node in @data, which currently take @bytes. */
int setup_fast_check(const struct setup *s, const char *data, uint64_t bytes);
int setup_fast_space(const struct setup *s, const char *dir, uint64_t bytes); /* checks that @dir has @bytes of free space */
/* Refuses a --fast that differs from that of @node, which this host has already. */
int setup_fast_agrees(const struct setup *s, const struct config_node *node);
/* Finds the fast device of the used disk @data, at its old path or at s->fast. The result is empty if it has none. */
int setup_fast_find(const struct setup *s, const char *data, char ret[PATH_MAX]);
/* Makes @dir, or none if it is empty, the fast device of @node in the configuration *@text, and validates the result. */
int setup_fast_configure(const struct setup *s, char **text, uint32_t node, const char *dir);

/* ---- own_node.c: a storage node of this host ---- */

/* Calls setup_begin(), adds the metadata servers to c->members, and finds the node @id. The results last until the process exits. */
int own_node_find(struct context *c, struct setup *s, uint32_t id, const struct config **ret_config, const struct config_node **ret_node);
/* Checks that the node can be stopped. A refusal ends with the sentence @advice. */
int own_node_dispensable(const struct setup *s, uint32_t id, const char *advice);

/* ---- node_replace.c ---- */

/* Runs @node on the new disk that is mounted at @dir, and returns when the leader has admitted it. */
int node_replace(struct context *c, struct setup *s, uint32_t node, const char *dir);

/* ---- node_fast.c ---- */

struct node_fast {
    uint32_t node;
    uint32_t accepts; /* as in node_admin_req */
    bool force, rebuild;
};
int node_fast(struct context *c, struct setup *s, const struct node_fast *asked); /* moves the journal and index to s->fast_option */

/* ---- setup_cluster.c ---- */

/* Makes one membership change in the metadata cluster and waits for it. The result's text lasts until the process exits. */
struct meta_change_result setup_change(const struct setup *s, const struct tool_members *m, uint32_t op, uint32_t member,
                                       const char *endpoint);
/* The ID of the metadata server that responds at @endpoint, or 0. */
uint32_t setup_server_at(const struct setup *s, const char *endpoint);
/* The cluster's fault tolerance, after daemons that have just started have had a moment to catch up. */
struct tolerance setup_verdict(const struct setup *s, struct tool_members *m);
/* Prints a warning unless any one server can fail. */
void setup_print_risk(const struct tolerance *verdict);

/* ---- setup_daemons.c ---- */

/* Starts a daemon and waits until it is ready. Under systemd, it is also enabled at boot. */
int setup_start(const struct setup *s, const char *kind, uint32_t id);
/* Starts this host's configured daemons, except those with a provisional ID. After a power failure, an election may need them. */
int setup_start_known(const struct setup *s);
int setup_stop(const struct setup *s, const char *kind, uint32_t id);
int setup_halt(const struct setup *s, const char *kind, uint32_t id); /* Unlike setup_stop(), it lets the daemon start at boot. */
/* Returns true if the daemons are managed by systemd. */
bool setup_systemd(const struct setup *s);
/* The same for `tercet` with this host's configuration and the @words, which end with NULL. */
int setup_tercet(const struct setup *s, const char *const *words, bool quiet);
/* Returns the path of the Tercet program @name that was installed with this one. */
const char *setup_program(const char *name);

/*
 * A marker file records that the ID of a new daemon is provisional. Another host may choose the same ID at the same time, so until the
 * cluster has registered it for this host, this run or a later one may give it up. An ID without a marker is never changed, because an
 * operator may have configured it.
 */
int setup_mark(const struct setup *s, const char *kind, uint32_t id); /* may return SETUP_AGAIN */
void setup_unmark(const struct setup *s, const char *kind, uint32_t id);
bool setup_marked(const struct setup *s, const char *kind, uint32_t id);

/*
 * Replaces the file @path with @text, provided that it still contains @was (from config_text_read(); NULL if it did not exist). Returns
 * SETUP_AGAIN, without a message, if another process has changed it.
 */
int setup_write(const struct setup *s, const char *path, const char *was, const char *text);

/* Prints the result of --dry-run: @path would contain @text, and @then describes what would happen next. */
int setup_print_dry(const struct setup *s, const char *path, const char *text, const char *then);
