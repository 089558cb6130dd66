/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's estimate of the cluster's usable, available and stored space, derived from the storage nodes' heartbeats. It supplies the
 * weights for the placement planner, the figures for statfs, and the capacity advice in the status. These functions need s->lead.
 *
 * A node's *usable* size is what it holds plus what it can still take. Changing a weight moves data, so capacity_stores() keeps the
 * previous weights until one has been noticeably wrong for a few seconds. The arithmetic is in fsm/placement_space.h.
 */
#pragma once

#include "common/wire/classes.h"
#include "meta/fsm/placement_space.h"

struct meta_status;
struct meta_server;

/* Returns the planner's input for each of fsm_stores(), with its usable size as its capacity. The caller frees the array. */
struct placement_store *capacity_stores(struct meta_server *s, uint32_t *ret_n);
/* The same with the present usable sizes, as the status shows them, instead of the weights, which lag behind. */
struct placement_store *capacity_stores_now(struct meta_server *s, uint32_t *ret_n);
/* The bytes of files that can be written with full redundancy, and that can be written at all. */
void capacity_available(struct meta_server *s, uint64_t *ret_available, uint64_t *ret_writable);
/* An estimate of the space that one replica of all data takes, comparable with those sizes. */
uint64_t capacity_stored(struct meta_server *s);
/* Measures the nodes of all kinds. End with space_fini(). */
struct space capacity_space(struct meta_server *s);
/* The space of the default class on those nodes, whose roles it changes. */
struct space_outlook capacity_of_default(struct meta_server *s, struct space *space);
/* The space of a layout on those nodes, as far as the replicas can store its stubs. All figures are 0 if they are not known. */
struct layout_space capacity_of_layout(struct meta_server *s, const struct space *space, const struct layout *l);
/* Adds the usable space, and what would increase it, to `capacity` and `stores` of the status document @d. */
void capacity_status(struct meta_server *s, struct meta_status *d);
