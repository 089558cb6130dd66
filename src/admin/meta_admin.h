/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Administrative operations on the metadata cluster, shared by the `tercet` command and the gateway: membership changes (add, promote and
 * remove a server, or transfer the leadership) and a checkpoint, in which every server that responds writes the changes in its Raft log to
 * its database.
 */
#pragma once

#include "admin/query/meta_servers.h"

#define META_SUCCESSOR_MS 10000 /* how long to wait for a new leader after the old one has stepped down */

enum meta_change_end {
    META_CHANGE_DONE,
    META_CHANGE_REFUSED,      /* `text` gives the leader's reason */
    META_CHANGE_NO_LEADER,    /* nothing was changed */
    META_CHANGE_NO_ANSWER,    /* the outcome is unknown; `status` has the error */
    META_CHANGE_NO_SUCCESSOR, /* the leader stepped down, but the expected successor did not take over in time */
};

struct meta_change_result {
    enum meta_change_end end;
    int status;
    uint32_t member; /* the server that the request named, or the new leader after META_TRANSFER */
    char *text;      /* the reason for a refusal, or NULL; the caller frees it */
};

/*
 * Sends a membership change to the leader, retrying across elections. If the leader hands over or removes itself, this also waits for its
 * successor.
 */
struct meta_change_result meta_change_ask(struct fiber *f, const struct tool_members *m, const struct meta_change_req *body);

/*
 * In a checkpoint, each metadata server writes the changes in its Raft log to its database. That can take minutes, so a quick status
 * request first finds the servers that respond, and only those are asked.
 */
#define META_CHECKPOINT(F) \
    F(ALWAYS, text, endpoint) F(ALWAYS, flag, done) F(ALWAYS, u64, index) F(ALWAYS, u64, micros) F(OPTIONAL, text, error)
STATUS_DECLARE(meta_checkpoint, META_CHECKPOINT)

struct meta_checkpoint_result {
    struct meta_checkpoint_list servers;
    struct status_pool pool; /* The caller ends with status_pool_fini(). */
    unsigned good;           /* the number of servers that completed the checkpoint */
};
struct meta_checkpoint_result meta_checkpoint_ask(struct fiber *f, const struct tool_members *m);
