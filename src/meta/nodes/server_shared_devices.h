/* SPDX-License-Identifier: Apache-2.0 */
/* Finds out from heartbeats which storage nodes of one machine fail together, because they share a disk or a fast device. */
#pragma once

#include "meta/feature.h"

struct fsm_store;
struct meta_store;

/* Call this after a heartbeat has updated the node's devices. */
void shared_devices_beat(struct meta_server *s, struct meta_store *h, const struct fsm_store *st);
/* The label of struct site (survival.h), from the node's heartbeats or else from the map. */
uint64_t node_shared_device(struct meta_server *s, uint64_t store);
