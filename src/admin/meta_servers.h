/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metadata members that an operator's program talks to, and what they say of themselves and of the cluster.
 */
#pragma once

#include <jansson.h>

#include "admin/rpc.h"
#include "common/base/json_any.h"
#include "common/config/cli.h"
#include "common/env/env.h"

#define TOOL_MEMBERS_MAX 32

/* The metadata members a tool talks to: of the configuration, or of a list of servers. */
struct tool_members {
    char **endpoints;
    uint32_t *ids; /* 0: not known before the member says it */
    unsigned n;
    struct config *config; /* NULL: a list was given */
    bool borrowed;         /* the configuration is another's */
    uint32_t what;         /* enum status_what that tool_status_start() asks for */
    void (*on_leader)(const json_t *doc); /* if set, it gets the status of the first leader that is found */
};

/* From --servers=LIST (if not NULL), else from the configuration. False: exit with *ret_status. */
TC_MUST_CHECK bool tool_members_open(struct cli *cli, const char *servers, struct tool_members *m,
                                     int *ret_status);
void tool_members_fini(struct tool_members *m);

/* For one operation, which may add to it; the configuration stays @m's. Ends with tool_members_fini(). */
void tool_members_copy(const struct tool_members *m, struct tool_members *ret);
/* One more; its id is learnt when it says it. */
void tool_members_add(struct tool_members *m, uint32_t id, const char *endpoint);
/* Makes @endpoints the whole list. Those that were in it keep their IDs. */
void tool_members_replace(struct tool_members *m, const char *const *endpoints, unsigned n);
/* Like tool_members_add(), for one that a server has named, unless it is known already. A known address gets its ID. */
void tool_members_learn(struct tool_members *m, uint32_t id, const char *endpoint);

/* STATUS of every member, parsed; also of members that the leader names and @m does not, which are added to @m.
 * docs[i] is NULL where there was no good answer (answers[i].status says why). The caller ends with
 * tool_status_fini(). */
struct tool_status {
    struct rpc_answer *answers;
    json_t **docs;
    unsigned n;
    int leader; /* index of the member that says it leads (of several: of the highest term); -1: none */
};
void tool_status_ask(struct env *env, struct tool_members *m, uint64_t timeout_ms, struct tool_status *ret);
/* The same for a program that is in the loop: @done(arg) follows, never from inside this call. @m and @ret belong to it until then.
 * Unless @all is set, the others are waited for only until the leader has answered. */
void tool_status_start(struct env *env, struct tool_members *m, uint64_t timeout_ms, bool all, struct tool_status *ret,
                       void (*done)(void *arg), void *arg);
/* Who is of the group, by the member whose knowledge is newest: where nobody leads. NULL: nobody says. */
const json_t *tool_last_group(const struct tool_status *s);
/* Has a member answered that this key, or want of one, may not ask? own_key_refusal() says more. */
bool tool_status_refused(const struct tool_status *s);
/* Why no leader is known, for people. */
const char *tool_no_leader(const struct tool_status *s);
void tool_status_fini(struct tool_status *s);

/* Values of a JSON object, with a default where absent or of another type. */
uint64_t json_u64(const json_t *o, const char *key, uint64_t otherwise);
const char *json_text(const json_t *o, const char *key, const char *otherwise);
/* The object of an array whose "id" is @id; NULL: none. */
const json_t *json_by_id(const json_t *array, uint64_t id);
