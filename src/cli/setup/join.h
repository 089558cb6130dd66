/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface between the parts of `tercet join`, which adds this host or its new disks to a cluster. join_plan.c works out the new
 * configuration without writing it, cmd_join.c applies it, and join_replace.c adds the steps of --replace, with which this host takes the
 * place of a permanently lost one. Functions that return an int return 0, or an exit status after printing the reason.
 */
#pragma once

#include <limits.h>
#include <signal.h>

#include "admin/node_admin.h"
#include "cli/setup/setup.h"

#define JOIN_DISKS_MAX 64
#define SETUP_META_SERVERS_MAX 5 /* the number with --metadata, which tolerates two failures */

struct disk {
    char dir[PATH_MAX], endpoint[128];
    uint32_t node, before; /* `before` is a previous node number that another host has taken, or 0 */
    bool fresh;            /* it becomes a new, empty storage node */
    bool inherited;        /* it is new to the configuration, and takes over the ID of a node of the replaced host */
};

/* A daemon that this run has started under an ID that the cluster has not yet registered for it. */
struct provisional {
    uint32_t id; /* 0: none */
    bool storage;
    char endpoint[128];
};

struct join {
    struct setup s;
    const char *host, *address;
    const char *zone_option;  /* as given, or NULL */
    char zone[64];            /* of this host's disks */
    const char *replace;      /* the lost host, as given; NULL: none */
    char old[HOST_MAX_BYTES]; /* the lost host, as it appears in endpoints */
    char *refusal;            /* why the leader refused the last request about a storage node */
    bool metadata;
    char own[64];
    struct tool_members m;
    struct meta_status doc; /* the leader's status */
    char leader[256];
    char *was, *text; /* the current text of the configuration (NULL if none), and the planned one */
    struct config *conf; /* the planned configuration, parsed */
    struct disk disks[JOIN_DISKS_MAX];
    unsigned n_disks;
    uint32_t meta; /* the ID of this host's metadata server, or 0 if it has none */
    char meta_endpoint[128];
    bool meta_fresh;
    bool contacted;                    /* A leader has answered before, so HOST is no mistake. */
    struct provisional provisional;    /* The daemons are added one at a time. */
    volatile sig_atomic_t interrupted; /* a signal that takes effect once there is no provisional daemon, or 0 */
};

/* For `tercet init`: adds the @n disks in @dirs to this host, whose metadata server is at @endpoint. It prints only errors. */
int join_disks(const struct setup *s, const char *endpoint, const char *const *dirs, unsigned n);

/* Fetches the leader's status into j->doc. */
int join_fetch_status(struct join *j);
/* Plans the configuration from j->doc and checks the disks and ports. Returns SETUP_AGAIN if the leader stopped responding meanwhile. */
int join_plan(struct join *j);

/* The number of metadata servers up to which a joining host adds one. */
unsigned join_meta_servers_max(const struct join *j);
/* Returns true if another host has registered the number that this host chose provisionally for @node. */
bool join_taken(const struct join *j, uint32_t node, const char *endpoint);
bool join_adds_empty_disk(const struct join *j);

/* ---- join_replace.c; those that return an int return 0 or an exit status ---- */

int replace_find(struct join *j);  /* before the plan: sets j->old */
int replace_check(struct join *j); /* after the plan: is the host really lost, and can its data be rebuilt? */
/* The lost host's metadata server, if it has to be removed; otherwise NULL. */
const struct status_member *replace_member(const struct join *j);
/* A storage node of the lost host that j->conf has no successor for, or 0. */
uint32_t replace_next_node(const struct join *j);
/* The storage node of the lost host whose data is in @dir, or 0. */
uint32_t replace_node_in(const struct join *j, const char *dir);
/* What the plan does, as a list of phrases. The caller drops it. */
json_t *replace_steps(const struct join *j);
int replace_remove_member(struct join *j);
void replace_request(struct join *j, uint32_t node, enum node_action verb);
/* Waits until this host's daemons have been rebuilt and the lost host's have been removed. */
int replace_await(struct join *j);
