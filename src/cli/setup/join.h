/* SPDX-License-Identifier: Apache-2.0 */
/* tercet join, in two parts: join_plan.c says what is to be done and changes nothing, cmd_join.c does it. */
#pragma once

#include <limits.h>

#include "setup.h"

#define JOIN_DISKS_MAX 64
#define SETUP_MEMBERS_MOST 5 /* with --metadata: any two of them may fail */

struct disk {
    char dir[PATH_MAX], endpoint[128];
    uint32_t node, before; /* before: a number that another machine has; 0: none */
    bool fresh;            /* nothing of it is there yet */
};

struct join {
    struct setup s;
    const char *host, *address;
    bool metadata;
    char own[64];
    struct tool_members m;
    json_t *doc; /* of the leader */
    char leader[256];
    char *was, *text; /* of the configuration, as it is (NULL: none) and as it shall be */
    struct config *conf; /* the latter, read */
    struct disk disks[JOIN_DISKS_MAX];
    unsigned n_disks;
    uint32_t meta; /* this machine's member; 0: none */
    char meta_endpoint[128];
    bool meta_fresh;
};

/* Ask the leader for the status document. Each returns 0 or an exit status, and has said what is wrong. */
int join_look(struct join *j);
int join_plan(struct join *j); /* or SETUP_AGAIN */

/* So many machines may keep metadata. */
unsigned join_members_most(const struct join *j);
/* What a list says of @node; of stores that were replaced nothing. */
const json_t *join_by_node(const json_t *list, uint32_t node);
uint64_t join_table(const struct join *j); /* placement groups */
/* Another machine has the number that this one took for @node. */
bool join_taken(const struct join *j, uint32_t node, const char *endpoint);
