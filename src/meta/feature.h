/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The convention for the features of the metadata server, and forward declarations of the core's structs that their headers need.
 * Snapshots, the trash, quotas, clones, keys and events each extend both the replicated state machine (fsm_*.c) and the server
 * (server_*.c).
 *
 * A feature's header NAME/NAME.h declares what the core and the other features call. If the feature has state, that is defined in its
 * folder only, and the core holds opaque pointers to it: NAME_open() creates the lasting part, and NAME_lead_begin() the part that lasts
 * for one term as the leader.
 */
#pragma once

#include "meta/fsm/fsm.h"

struct deletion;
struct inode;
struct key;
struct rowbuf;
struct rowget;

struct lead;
struct meta_op;
struct meta_server;
struct meta_session;
struct meta_status;
struct request;
