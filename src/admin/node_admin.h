/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What operators say about a storage node. It is a word to the metadata leader (one log entry), which does the rest by itself:
 * how far it is can be seen in its status, by whoever wants to.
 */
#pragma once

#include "admin/meta_servers.h"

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
    bool refused, idle; /* idle: it was so already, nothing was said */
    int err;            /* the leader's reason; 0: it was not asked */
    const char *error;  /* its name for programs; NULL: the text alone says it */
    char *text;         /* what there is to say to people, or NULL; the caller frees */
};

/* Say it. @done(arg) follows, never from inside this call; @m is borrowed, and @ret belongs to it until then. */
void node_admin_start(struct env *env, const struct tool_members *m, uint32_t node, enum node_action verb, struct node_admin_result *ret,
                      void (*done)(void *arg), void *arg);

/* How far is what was begun? Zeroed but for node and verb. */
struct node_progress {
    uint32_t node;
    enum node_action verb; /* ADD, DRAIN, REPLACE */
    uint64_t done, of, moving; /* placement groups */
    uint64_t stuck;            /* of the cluster: they can go nowhere */
    unsigned stuck_for;        /* looks */
    bool begun, end;
    bool fresh;   /* the last look found these figures */
    bool unheard; /* a leader that came meanwhile has not heard the word: say it again */
    bool again;   /* it was so once: the word may have been followed before it was said again */
    bool gone;    /* there is no such node any more */
    bool off;     /* the drain was called off */
    uint64_t first;
};
/* The word was said again and refused, as it had been followed meanwhile: @p goes on. */
bool node_already_applied(const struct node_progress *p, const struct node_admin_result *said);
/* Look at the leader's document. */
void node_progress_update(struct node_progress *p, const json_t *leader);
/* {node, done, of, moving, stuck, end}. Returns: caller drops with json_decref(). */
json_t *node_progress_json(const struct node_progress *p);
