/* SPDX-License-Identifier: Apache-2.0 */
/* Changes of the metadata group, and a checkpoint of all its members. */
#pragma once

#include "admin/meta_servers.h"

#define META_SUCCESSOR_MS 10000 /* for a successor of the leader to serve */

enum meta_change_end {
    META_CHANGE_DONE,
    META_CHANGE_REFUSED,    /* text says why */
    META_CHANGE_NO_LEADER,  /* nothing was changed */
    META_CHANGE_NO_ANSWER,  /* nobody knows whether it was done: status */
    META_CHANGE_NO_SUCCESSOR, /* the leader gave way, and no successor served in time */
};

struct meta_change_result {
    enum meta_change_end end;
    int status;
    uint32_t member; /* that was meant; TRANSFER: that leads now */
    char *text;      /* or NULL; the caller frees */
};

/* Ask the leader for a change. @done(arg) follows, never from inside this call; until then @m and @body are borrowed, and @ret
 * belongs to it. */
void meta_change_start(struct env *env, const struct tool_members *m, const struct meta_change_req *body, struct meta_change_result *ret,
                       void (*done)(void *arg), void *arg);

/* Every member that answers writes out what its log holds. @done(arg) follows with a list of {endpoint, done, index, micros, error}, and
 * @ret_good of them did. A checkpoint may take its time, so who does not answer at all is found out first. */
struct meta_checkpoint_result {
    json_t *list; /* the caller drops it */
    unsigned good, n;
};
void meta_checkpoint_start(struct env *env, const struct tool_members *m, struct meta_checkpoint_result *ret, void (*done)(void *arg),
                           void *arg);
