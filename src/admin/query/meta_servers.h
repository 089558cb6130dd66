/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The list of metadata servers that a command or the gateway talks to, and the query for their status documents.
 *
 * The list (struct tool_members; a "member" is a metadata server) starts from --servers or the configuration, and grows when a reply names
 * a server that it lacks. A status query (struct tool_status) asks all servers once and identifies the leader. It does not wait for an
 * election; leader.h does that. A server that has moved is asked again at its new address.
 */
#pragma once

#include "admin/query/ask.h"
#include "common/base/json_any.h"
#include "common/config/cli.h"
#include "common/env/env.h"
#include "common/status/status.h"

#define TOOL_MEMBERS_MAX 32

/* The metadata servers, as parallel arrays of @n endpoints and IDs. */
struct tool_members {
    char **endpoints;
    uint32_t *ids; /* an ID is 0 until the server or the leader has reported it */
    unsigned n;
    struct config *config;                /* NULL if the servers were given as a list */
    bool borrowed;                        /* `config` belongs to another list */
    uint32_t what;                        /* enum status_what that tool_status_query() asks for */
    /* If set, this gets the status of the first leader that is found. */
    void (*on_leader)(const struct meta_status *leader);
};

/*
 * Fills @m from @servers, the value of --servers, or from the configuration if that is NULL. If it returns false, the command should exit
 * with *@ret_status.
 */
TC_MUST_CHECK bool tool_members_open(struct cli *cli, const char *servers, struct tool_members *m,
                                     int *ret_status);
void tool_members_fini(struct tool_members *m);

/* Copies the list for an operation that may extend it. The copy borrows @m's configuration. Free it with tool_members_fini(). */
void tool_members_copy(const struct tool_members *m, struct tool_members *ret);
/* Appends a server. @id may be 0 if it is not known yet. */
void tool_members_add(struct tool_members *m, uint32_t id, const char *endpoint);
/* Makes @endpoints the whole list. Those that were in it keep their IDs. */
void tool_members_replace(struct tool_members *m, const char *const *endpoints, unsigned n);
/* Like tool_members_add(), for a server that a reply has named, unless it is known already. A known address gets its ID. */
void tool_members_learn(struct tool_members *m, uint32_t id, const char *endpoint);

/*
 * The parsed replies to STATUS, indexed like the list of servers. servers[i] is not `present` if server i gave no valid reply, and
 * answers[i].status then has the error. Free it with tool_status_fini().
 */
struct tool_status {
    struct rpc_answer *answers;
    struct meta_status *servers;
    unsigned n;
    int leader; /* the index of the server that claims to be the leader in the highest term, or -1 */
};
/*
 * Asks every server for its status. Servers that the replies name and @m lacks are added to @m and asked too. With @all, it waits until all
 * have replied or timed out, and otherwise only until the leader has replied.
 */
void tool_status_query(struct fiber *f, struct tool_members *m, uint64_t timeout_ms, bool all, struct tool_status *ret);
/* The same with @all. */
void tool_status_ask(struct fiber *f, struct tool_members *m, uint64_t timeout_ms, struct tool_status *ret);
/* These ask one daemon for its status. @out is not `present` if there is no valid reply. End with status_fini(). */
void tool_status_of(struct fiber *f, const char *endpoint, uint64_t timeout_ms, struct meta_status *out);
void tool_node_status_of(struct fiber *f, const char *endpoint, uint64_t timeout_ms, struct node_status *out);
/* The JSON object in a reply of type status_res, which the caller releases. Returns NULL if there is none, and a->status has the error. */
json_t *tool_answer_json(struct rpc_answer *a);
/* The leader's status. Without a leader it is not `present`, but it is never NULL. */
const struct meta_status *tool_leader(const struct tool_status *s);
/* The reply of the server with @id, in the same way. */
const struct meta_status *tool_server(const struct tool_status *s, uint32_t id);
/* The membership according to the most up-to-date server, for use when there is no leader. It is empty if no server reports it. */
const struct status_member_list *tool_last_group(const struct tool_status *s);
/* The number of servers that have replied, and of those that are formatted. */
unsigned tool_status_answers(const struct tool_status *s);
unsigned tool_status_formatted(const struct tool_status *s);
/* Returns true if a server refused the request because the key is missing or insufficient. own_key_refusal() gives the details. */
bool tool_status_refused(const struct tool_status *s);
/* A message for the user that explains why @s has no leader. */
const char *tool_no_leader(const struct tool_status *s);
void tool_status_fini(struct tool_status *s);
