/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the cases in test-cases-advice*.c share. Each causes a problem, follows the advice of `tercet status`, and sees the problem clear
 * (docs/internals/testing/advice.md). They use the scene and the file operations of stripes.h, with or without a storage class.
 */
#pragma once

#include "admin/node_admin.h"
#include "admin/report.h"
#include "sim/cases/stripes.h"
#include "sim/nemesis.h"

#define MIB (UINT64_C(1) << 20)
#define HOUR_NS (3600 * NS_PER_S)
#define DAY_NS (24 * HOUR_NS)

/*
 * FOLLOW(NO_QUORUM, "start metadata servers") { ... } waits until status shows the problem, and prints advice with those words for it. That
 * is the advice for its cause, if it has one. The block then does what the words say, after which the problem must clear. Blocks can be
 * nested, and after the outermost one the cluster must become healthy.
 *
 * Unless the words say that it ends by itself, the problem must persist for a while before the block runs. No advice may have a placeholder
 * for a known value, and status may show only as many errors and warnings as allow_entries() says.
 */
#define FOLLOW(code, words) \
    for (bool open_##code = advice_begin(PROBLEM_##code, words); open_##code; open_##code = advice_end(PROBLEM_##code))
bool advice_begin(enum problem_code code, const char *words);
bool advice_end(enum problem_code code);
/* The default is 1. A case allows more if it breaks several things, or if their joint effect is more severe than each. */
void allow_entries(unsigned n);
/* The advice that the latest FOLLOW has found. */
const char *advice_text(void);

/* ---- status ---- */

/* Runs `tercet status`. The result is valid until the next call of any function in this file. */
const struct report *status_now(void);
bool status_shows(enum problem_code code);
void await_health(void);
/* The metadata servers in the configuration of the host on which the commands run. */
struct tool_members *configured_servers(void);

/* ---- commands, which must succeed ---- */

void run_command(int (*fn)(struct fiber *f, void *arg), void *arg);
void tercet_node(enum node_action verb, uint32_t node);
/* Returns whether the change was made. */
bool tercet_meta(enum meta_change_op op, uint32_t server);
void tercet_scrub_node(uint32_t node, struct scrub_req req);
void ask_leader(uint16_t type, const void *body);

/* ---- the cluster ---- */

/* Starts the scene without a storage class, with @clients and snapshots. Fields of `scene` that the case has set are kept. */
void advice_start(unsigned clients);
struct member *server_at(uint32_t id);
struct member *some_follower(void);
struct sim_disk *node_disk(uint32_t node);
/* Sets the clock of every machine. */
void set_clocks(int64_t offset_ns);
