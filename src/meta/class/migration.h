/* SPDX-License-Identifier: Apache-2.0 */
/* The space and the progress of storage classes, as the leader derives them from heartbeats (PROTOCOL 23.16). All of it needs s->lead. */
#pragma once

#include "meta/server/server_internal.h"

void migration_take_beat(struct meta_server *s, struct meta_store *h, const struct store_beat_req *req);
/* Reduces the report of a node that is down as its groups are rebuilt. Each call checks two nodes, because that scans the tables. */
void migration_tick(struct meta_server *s);
/* The bytes that the fragments of a layout take on the nodes that have reported. */
uint64_t layout_stored(struct meta_server *s, uint64_t layout);
/* The bytes of file data in the stripes of all layouts. */
double migration_striped(struct meta_server *s);
/* The bytes of a node's replicas that would move to another kind of disk if it ran short of space. */
uint64_t migration_leaving(struct meta_server *s, const struct meta_store *h);
/* Returns a bit for each enum disk_kind whose full holders keep data on a node where users need its space. */
unsigned migration_blocking_kinds(struct meta_server *s);
/* Whether users need space on the node, and all of its data that awaits migration is stalled. */
bool migration_starves(const struct meta_store *h);
/* Returns the server_time() since which the class has stored no stripes, or UINT64_MAX unless it starves some node. */
uint64_t migration_stalled_since(struct meta_server *s, uint64_t class_id);
/* Whether a node that is short of space has data for the class. */
bool migration_is_urgent(struct meta_server *s, uint64_t class_id);
/* The bytes of replicas whose stubs a node could still store. */
double migration_stub_limit(const struct meta_store *h);
/* Adds `classes` and the sizes of `layouts` to a status that has its nodes and its capacity. */
void migration_status(struct meta_server *s, struct meta_status *d);
/* Replaces the used and the free bytes in @res, and the part of the latter with full redundancy, with those of the class of @ino. */
void migration_statfs(struct meta_server *s, uint64_t ino, struct statfs_res *res, uint64_t *redundant);
