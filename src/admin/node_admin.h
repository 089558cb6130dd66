/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Administrative actions on a storage node (add, drain, replace, remove, maintenance), shared by `tercet node` and the gateway.
 *
 * An action is one request to the metadata leader, which records it in the log and then moves any data on its own. All actions except
 * adding and replacing first check the node's state, and may then send nothing. Refusals and results are worded for the user here.
 *
 * The caller need not wait for the data to move. Anyone can follow an add, a drain or a replacement by passing the leader's status to
 * node_progress_update().
 */
#pragma once

#include "admin/query/meta_servers.h"

enum node_action {
    NODE_ADD,
    NODE_DRAIN,
    NODE_DRAIN_STOP,
    NODE_REPLACE,
    NODE_REMOVE,
    NODE_MAINTENANCE,
    NODE_MAINTENANCE_STOP,
};

struct node_admin_result {
    bool refused, idle; /* `idle` means that the node was already in that state, so no request was sent */
    int err;            /* the error of a refusal, or 0 if it was refused without asking the leader */
    const char *error;  /* the error's name for JSON output, or NULL */
    char *text;         /* a message for the user, or NULL; the caller frees it */
};

/* Requests the action @verb for @node. */
struct node_admin_result node_admin_ask(struct fiber *f, const struct tool_members *m, uint32_t node, enum node_action verb);
/* The same for a drain or removal that may lower the fault tolerance, as far as @accepts of node_admin_req says. */
struct node_admin_result node_admin_accept(struct fiber *f, const struct tool_members *m, uint32_t node, enum node_action verb,
                                           uint32_t accepts);
/* NODE_REPLACE for the daemon at @endpoint, which may be NULL. With @system_disk, it may be on the root filesystem. */
struct node_admin_result node_admin_replace(struct fiber *f, const struct tool_members *m, uint32_t node, const char *endpoint,
                                            bool system_disk);

/* The progress of an action that moves data. Initialize @node and @verb, and set the rest to zero. */
struct node_progress {
    uint32_t node;
    enum node_action verb;     /* NODE_ADD, NODE_DRAIN or NODE_REPLACE */
    uint64_t done, of, moving; /* placement groups that are finished, in total, and being copied */
    uint64_t stuck;            /* placement groups in the whole cluster that have no node to move to */
    uint64_t withheld;         /* those of them that have one, but would then survive fewer failures */
    uint64_t kept;             /* chunks and fragments that a draining node cannot give up; see node_kept_text() */
    unsigned stuck_for;        /* the number of consecutive updates in which the drain was stuck */
    unsigned waiting_for;      /* the same, for a drain that only waited for other nodes to verify their replicas */
    bool begun, end;
    bool fresh;   /* the latest update refreshed the figures */
    bool unheard; /* a new leader does not know of the replacement, so the caller must request it again */
    bool again;   /* `unheard` has been set before; see node_already_applied() */
    bool gone;    /* the node no longer exists */
    bool off;     /* the drain was cancelled */
    /* The number of placement groups that the node held when the drain began. */
    uint64_t first;
};
/* Returns true if a repeated request was refused only because the first one had taken effect, so the caller should keep waiting. */
bool node_already_applied(const struct node_progress *p, const struct node_admin_result *said);
/* Updates @p from the leader's status document. p->end is set once the work is complete. */
void node_progress_update(struct node_progress *p, const struct meta_status *leader);
/* Returns a new string that says why a drained node with @kept chunks cannot be removed yet, and what to do. */
char *node_kept_text(uint32_t node, uint64_t kept);
/* Returns a new document with the keys node, done, of, moving, stuck and end. */
json_t *node_progress_json(const struct node_progress *p);
