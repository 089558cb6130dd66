/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What tercet status, tercet meta list and the gateway share: the answers of the members, what is wrong, and what to do.
 *
 * A problem is an error (something waits or fails), a warning (one more failure would make it one), or info
 * (passes by itself, endangers nothing).
 */
#pragma once

#include "admin/tolerance.h"

struct report {
    const struct tool_members *m;
    struct tool_status s;
    json_t *problems; /* list of {severity, what, cure}, the most severe first */
    bool unhealthy;   /* there is an error or a warning */
    struct tolerance tolerance;
    const json_t *leader; /* its document, or NULL */
};

enum severity { SEVERITY_INFO, SEVERITY_WARNING, SEVERITY_ERROR };

TC_PRINTF(4, 5) void report_problem(struct report *r, enum severity severity, const char *cure, const char *fmt, ...);
enum severity report_severity(const json_t *problem);
/* One sentence, without a full stop, on whether the data is available and why not. Call report_conclude() first. The caller frees. */
char *report_headline(const struct report *r);
/* The words that end the first line of `tercet status`. HEALTHY promises that any one machine can fail right now. */
const char *report_verdict(const struct report *r);
/* Sets the keys healthy, verdict and tolerance in @doc. */
void report_add_verdict(const struct report *r, json_t *doc);
const char *report_config(const struct report *r);
uint32_t report_member_id(const struct report *r, unsigned i);
/* What the leader says of member @i; NULL: no leader, or it is not of the group. */
const json_t *report_leader_says(const struct report *r, unsigned i);
/* The ID of the leader, if the other servers follow it but it does not respond to this host; otherwise 0. */
uint32_t report_unreachable_leader(const struct report *r);
/* Whether member @i does not respond to this host, although other servers are in contact with it. */
bool report_only_unreachable(const struct report *r, unsigned i);
/* What to do about a daemon that does not answer. The caller frees. */
char *report_look_at(const struct report *r, const char *daemon, uint64_t id, const char *endpoint);
/* Everything that is wrong, once r->s is there: fills leader, problems, unhealthy and tolerance. */
void report_conclude(struct report *r);
/* What tercet status --json says. Returns: caller drops with json_decref(). */
json_t *report_json(const struct report *r);
/* Everything that is wrong with the members. */
void report_members(struct report *r);
/* Full disks, a cluster that is filling up, and stranded space. Needs r->leader. */
void report_space(struct report *r);
void report_clocks(struct report *r);
/* The list `clocks` of the document: {kind, id, endpoint, source, ...} each. The caller's. */
json_t *report_clocks_json(const struct report *r);
void report_print_clocks(const struct report *r);
/* The host in an endpoint, its length. */
const char *report_host(const char *endpoint, int *ret_len);
/* The width of a column that fits the text under @key in every item of @list, and has at least @least characters. */
int report_column_width(const json_t *list, const char *key, int least);
/* The width of the column of addresses, which the tables of metadata servers and storage nodes share. */
int report_address_width(const struct report *r);
/* Look up the hosts of all endpoints in the background; then, the name of @i's if it could not be, and why. */
void report_hosts_begin(const struct tool_members *m);
const char *report_no_host(unsigned i, const char **ret_why);
/* Storage nodes at one address, of the leader's list: a new list of {endpoint, nodes, what, cure}. */
json_t *same_address(const json_t *stores);
/* "0.2.0 (1a2b3c4)" or "-", with as much as @daemon, a status document or an item of `stores`, says. */
void report_print_build(const json_t *daemon);
void report_print_problems(const struct report *r);
void report_print_members(const struct report *r);
