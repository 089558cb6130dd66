/* SPDX-License-Identifier: Apache-2.0 */
/* The layouts and their holder groups in the leader's status (PROTOCOL 23.12). */
#pragma once

#include "meta/server/server_internal.h"

/* Call this once @d has its `replica_sets`. It adds to @counts, which has an element for each of fsm_stores(), and a spare one. */
void holders_status(struct meta_server *s, struct meta_status *d, struct group_counts *counts);
