/* SPDX-License-Identifier: Apache-2.0 */
/* tercet join: join_plan.c says what is to be done and changes nothing, cmd_join.c does it, and join_replace.c adds --replace. */
#pragma once

#include <limits.h>

#include "admin/node_admin.h"
#include "cli/setup/setup.h"

#define JOIN_DISKS_MAX 64
#define SETUP_META_SERVERS_MAX 5 /* with --metadata: any two of them may fail */

struct disk {
    char dir[PATH_MAX], endpoint[128];
    uint32_t node, before; /* before: a number that another machine has; 0: none */
    bool fresh;            /* nothing of it is there yet */
    bool inherited;        /* it is new to the configuration, and takes over the ID of a node of the replaced host */
};

struct join {
    struct setup s;
    const char *host, *address;
    const char *zone_option;  /* as given, or NULL */
    char zone[64];            /* of this host's disks */
    const char *replace;      /* the lost host, as given; NULL: none */
    char old[HOST_MAX_BYTES]; /* the same as it appears in endpoints */
    char *refusal;            /* of the leader, to the last request about a storage node */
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
int join_fetch_status(struct join *j);
int join_plan(struct join *j); /* or SETUP_AGAIN */

/* So many machines may keep metadata. */
unsigned join_meta_servers_max(const struct join *j);
/* What a list says of @node; of stores that were replaced nothing. */
const json_t *join_by_node(const json_t *list, uint32_t node);
uint64_t join_pg_count(const struct join *j); /* placement groups */
/* Another machine has the number that this one took for @node. */
bool join_taken(const struct join *j, uint32_t node, const char *endpoint);
bool join_adds_empty_disk(const struct join *j);

/* ---- join_replace.c; those that return an int return 0 or an exit status ---- */

int replace_find(struct join *j);  /* before the plan: sets j->old */
int replace_check(struct join *j); /* after the plan: is the host really lost, and can its data be rebuilt? */
/* The lost host's metadata server, if it has to be removed; otherwise NULL. */
const json_t *replace_member(const struct join *j);
/* A storage node of the lost host that j->conf has no successor for, or 0. */
uint32_t replace_next_node(const struct join *j);
/* The storage node of the lost host whose data is in @dir, or 0. */
uint32_t replace_node_in(const struct join *j, const char *dir);
/* What the plan does, as a list of phrases. The caller drops it. */
json_t *replace_steps(const struct join *j);
int replace_remove_member(struct join *j);
void replace_request(struct join *j, uint32_t node, enum node_action verb);
/* Until this host's daemons have been rebuilt and the lost host's are gone. */
int replace_await(struct join *j);
