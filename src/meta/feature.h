/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Snapshots, the trash, quotas, clones and keys each extend both the state machine (fsm_*.c) and the server (server_*.c).
 *
 * A feature's header NAME/NAME.h declares what the core and the other features call. Its state is defined in its folder only, and the
 * core holds opaque pointers to it: NAME_open() creates the part in struct fsm, and NAME_lead_begin() the part that lasts for one term.
 */
#pragma once

#include "meta/fsm/fsm.h"

struct deletion;
struct inode;
struct key;
struct rowbuf;
struct rowget;

struct json_t;
struct lead;
struct meta_op;
struct meta_server;
struct meta_session;
struct request;
