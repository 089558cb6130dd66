/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulator's own record of who changed which name or inode, and when. It decides whether PROTOCOL 11.9 allows the loss of a metadata
 * operation, without asking the servers why they refused it. excuses.c enters the actors' calls, and check_losses.c enters the operations
 * of the write-back logs.
 */
#pragma once

#include "sim/cluster.h"

enum { CHANGE_INOS = 8 };

enum change_state { CHANGE_PENDING, CHANGE_APPLIED, CHANGE_FAILED };

struct recorded_change {
    uint32_t life; /* in which it began */
    enum change_state state;
    uint64_t number;            /* in the write-back log; 0 for a call */
    uint64_t begun, ended;      /* true times; `ended` is UINT64_MAX until the outcome is known */
    uint64_t dirs[2], names[2]; /* names are keys from name_key(); an attribute change in the log has only its directory */
    uint64_t inos[CHANGE_INOS]; /* the other inodes that it changes, padded with zeros */
    bool any_inode;             /* They did not fit. */
    bool adds_name;             /* the last of `names` */
    bool takes_name;            /* the first of `names` */
    bool deletes;               /* An inode loses a name and does not get another. */
    bool may_protect;           /* It sets the attributes of a directory. */
    bool writes;                /* It changes data, which its client may retain in an outage. */
    bool resolved;              /* `inos` has what the names of this call referred to when the servers were last examined. */
    bool excused;               /* The protocol allows its loss. */
};

uint64_t name_key(uint64_t dir, const void *name, size_t len); /* never 0 */

/* Appends a pending change of @cl, and returns its index. This may move the others. */
size_t change_begin(const struct client *cl);
void change_add_inode(struct recorded_change *x, uint64_t ino);
bool change_touches(const struct recorded_change *x, uint64_t ino); /* as one of its directories or other inodes */

/* Whether another process may have changed a name, an inode or a directory of @op since @op was acknowledged. */
bool change_is_contradicted(struct cluster *c, const struct recorded_change *op);
/* Whether PROTOCOL 11.9 gives up @op together with @lost, which is an operation of the same log. */
bool change_depends_on(const struct recorded_change *op, const struct recorded_change *lost);

/*
 * Whether @cl has lost an operation on @ino that it acknowledged between the true times @from and @to. Unless the key @name is 0, that must
 * be its first name. check_losses.c fails the run if the protocol does not allow a loss, so a workload need only ask this.
 */
bool operation_was_lost(const struct client *cl, uint64_t ino, uint64_t name, uint64_t from, uint64_t to);
