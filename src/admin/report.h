/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What `tercet status`, `tercet meta list` and the gateway share: the replies of the metadata servers, the problems that follow from them
 * (common/status/problems.h), and the suggested actions.
 */
#pragma once

#include "admin/tolerance.h"
#include "common/env/resolver.h"

/* The clock of a daemon that is up. */
struct report_clock {
    const struct status_time *time;
    const char *endpoint;
    uint32_t id;
    bool storage;
};

struct report {
    struct tool_members m; /* a copy, because replies may extend it */
    struct tool_status s;
    const struct meta_status *leader;    /* never NULL, but not `present` if there is no leader */
    struct status_problem_list problems; /* the most severe first */
    struct STATUS_LIST_OF(struct report_clock) clocks;
    const char *cannot_catch_up; /* the suggested action that all nodes that are behind share, once it has been needed */
    const char *class_fills_cluster; /* the full class whose waiting data is all that fills the disks of the replicas, or NULL */
    struct status_pool pool;
    bool unhealthy; /* there is an error or a warning */
    struct tolerance tolerance;
};

/* ---- report.c ---- */

/* The caller then asks r->m for r->s, and draws one of the conclusions below. */
void report_init(struct report *r, const struct tool_members *m);
void report_fini(struct report *r);
/* Finds everything that is wrong. */
void report_conclude(struct report *r);
/* Finds only what is wrong with the metadata servers and the clocks. */
void report_conclude_servers(struct report *r);
/* What `tercet status --json` prints, and two of its lists. The caller releases them. */
json_t *report_json(const struct report *r);
json_t *report_members_json(const struct report *r);
json_t *report_problems_json(const struct report *r);
/* Adds the problems that the leader words itself. */
void report_relay(struct report *r, const struct status_problem_list *list);
/* Formats a suggested action, which @r owns. */
#define report_text(r, ...) status_format(&(r)->pool, __VA_ARGS__)
const char *report_quote(struct report *r, const char *name); /* for a shell */
/* Lists IDs as "1, 2, 3", with @before_last as the last separator. A long list ends with "and 20 more". */
const char *report_ids(struct report *r, const struct status_numbers *ids, const char *before_last);
/* Whether the leader hears any daemon on the host of @endpoint. */
bool report_machine_responds(const struct meta_status *leader, const char *endpoint);
/* What to do about a daemon that does not respond. */
const char *report_look_at(struct report *r, const char *daemon, uint32_t id, const char *endpoint);
/* Copies the host of @endpoint, or all of it if it is malformed, to @out, and returns that. */
const char *report_host(const char *endpoint, char out[HOST_MAX_BYTES]);

/* ---- report_causes.c ---- */

/* Sets the `cause` of each problem that follows from another, which itself has none. */
void report_find_causes(struct report *r);
/* Of several problems with one code and subject, only the first is a cause. */
bool report_is_cause_of(const struct report *r, const struct status_problem *cause, const struct status_problem *p);
bool report_same_subject(const struct status_subject *a, const struct status_subject *b);

/* ---- report_headline.c ---- */

/* One sentence, without a full stop, on whether the data is available and why not. The caller frees it. */
char *report_headline(const struct report *r);
/* The words that end the first line of `tercet status`. HEALTHY promises that any one machine can fail right now. */
const char *report_verdict(const struct report *r);
/* Sets the keys healthy, verdict and tolerance in @doc. */
void report_add_verdict(const struct report *r, json_t *doc);

/* ---- report_members.c; @i is an index into r->m and r->s ---- */

void report_members(struct report *r);
uint32_t report_member_id(const struct report *r, unsigned i);
/* The leader's view of server @i, or NULL if there is no leader or the server is not in the metadata cluster. */
const struct status_member *report_leader_says(const struct report *r, unsigned i);
/* The ID of the leader, if the other servers follow it but it does not respond to this host; otherwise 0. */
uint32_t report_unreachable_leader(const struct report *r);
/* Whether server @i does not respond to this host, although other servers are in contact with it. */
bool report_only_unreachable(const struct report *r, unsigned i);
/* Whether this host's key is to blame: a server has refused it and none responds, or most have refused it and no leader responds. */
bool report_refused(const struct report *r);

/* ---- report_storage.c, report_space.c, report_clocks.c ---- */

#define CURE_AS_FOR_CLUSTER "add disks or delete files, as suggested for the cluster"
#define CURE_CLIENT_NETWORK "check the network and firewall between them, and that the node's address is reachable from other hosts"
#define CURE_CLIENTS_RETRY "no action is needed yet: the node has only just come back, and clients try it again every few seconds"

void report_storage(struct report *r);
/* The steps that put a node on a new disk, as a clause. */
const char *report_replace_disk(struct report *r, const struct status_node *n);
/* Storage nodes that are registered at one address. It adds the problems, and returns a new list of them with `endpoint` and `nodes`. */
json_t *report_same_address(struct report *r);
void report_space(struct report *r);
/* CURE_CLASS_DISKS, with the servers and sizes if the class has disks of its own. */
const char *report_class_disks(struct report *r, const struct status_class *c);
/* An action that names the disks over which the fragments of @l can be spread, or NULL. Only a class with disks of its own gets one. */
const char *report_spread_disks(struct report *r, const struct status_layout *l);
void report_clocks(struct report *r);
/* The list `clocks` of the document. The caller releases it. */
json_t *report_clocks_json(const struct report *r);
void report_print_clocks(const struct report *r);

/* ---- report_classes.c ---- */

#define CURE_SPREAD "add disks or free up space on the servers that have the fewest fragments"
#define CURE_CLASS_DISKS_START "add disks of the kind that the class uses"
#define CURE_CLASS_DISKS_END " with `tercet join`, or delete files and then " CURE_EMPTY_TRASH
#define CURE_CLASS_DISKS CURE_CLASS_DISKS_START " to its fullest servers" CURE_CLASS_DISKS_END

void report_classes(struct report *r);
/* Why the migration into a class is stalled, as a clause, and the suggested action. */
struct class_stall {
    const char *cause, *action;
};
struct class_stall class_stall_of(const struct status_class *c);
/* How much more disk space the data in its stripes would take as replicas. */
uint64_t class_saved_bytes(const struct meta_status *leader, const struct status_class *c);

/* ---- report_devices.c ---- */

void report_smart(struct report *r, const struct status_node *n);
/* Words such as " on /dev/sdb1" to follow a report of disk errors, or "" if the device is not known. */
const char *report_data_device(struct report *r, const struct status_node *n);
/* Prints nothing if no node's device is known. */
void report_print_devices(const struct meta_status *leader);

/* ---- report_hostnames.c ---- */

/* Looks up the hosts of all endpoints in the background. */
void report_hosts_begin(const struct tool_members *m);
/* The host of server @i if its lookup has failed, with the reason; otherwise NULL. */
const char *report_no_host(unsigned i, const char **ret_why);

/* ---- report_print.c ---- */

/* The width of a column that is @width wide so far, once it also fits @text. */
int report_widen(int width, const char *text);
/* The width of the column of addresses, which the tables of metadata servers and storage nodes share. */
int report_address_width(const struct report *r);
/* Prints "0.2.0 (1a2b3c4)" or "-", with as much as is known. */
void report_print_build(const char *version, const char *commit);
void report_print_problems(const struct report *r);
void report_print_members(const struct report *r);
