/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Shared declarations of sim-life, which takes a simulated cluster through growth, full disks and failures (life_main.c, life_outages.c).
 * An operator who does only what `tercet status` suggests (life_operator.c) must be able to make it healthy again.
 */
#pragma once

#include "admin/report.h"
#include "sim/cluster.h"

#define MIB (UINT64_C(1) << 20)

struct life_story {
    struct cluster *c;
    struct sim_rng rng;
    struct env *observer;
    struct tool_members members;
    unsigned servers;
    unsigned server_of[STORES_MAX]; /* counted from 1 */
    bool other_data[STORES_MAX];    /* Another program has filled this disk. */
    unsigned actions;
};

void life_wait(struct life_story *l, uint64_t ms);
uint64_t life_random_disk(struct life_story *l);
/* A @server of 0 is a new one. */
void life_add_disk(struct life_story *l, unsigned server, uint64_t bytes);
void life_delete(struct life_story *l, uint64_t bytes);
void life_empty_trash(struct life_story *l);

/* Returns what `tercet status --json` would print, with the leader's document added as `cluster`. The caller drops it. */
json_t *life_status(struct life_story *l);
/* Whether an item of its `problems` is an error or a warning. */
bool life_is_serious(const json_t *problem);
/* Follows the suggestions until the verdict is HEALTHY, and fails the run if that takes too long or too many actions. */
void life_follow_advice(struct life_story *l);

/* Takes a cluster of its own through outages of the metadata servers (life_outages.c). Returns whether status's advice was right. */
bool life_outages(uint64_t seed, bool verbose);
/* Returns whether @advice asked for a repair of the network, or for starting a metadata server. */
bool life_act_on_outage(struct life_story *l, const char *advice);
