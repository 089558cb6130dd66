/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The notifier of one metadata server (PROTOCOL 19.1). All notifiers are equal. In each round, one computes the status as `tercet status`
 * does, and merges its ledger with those of the servers that respond. If something is due for a target, it does this:
 *
 *   lock the target at all of those servers ──► decide again ──► deliver ──► record the result there and unlock
 *
 * A server that is silent has no say, and a refusal delays a message only for a limited time.
 *
 * It blocks, and is therefore a process of its own.
 */
#pragma once

#include "admin/query/meta_servers.h"
#include "notify/targets.h"

struct notifier_config {
    struct fiber *f;
    const struct tool_members *members; /* with the configuration */
    const struct targets *targets;
    uint32_t id;
    const char *dir; /* the server's data directory, in which the ledger is saved */
    bool (*server_runs)(void);
};

/* Borrows what @config points to. */
struct notifier *notifier_new(const struct notifier_config *config);
void notifier_free(struct notifier *n);
/* Returns the number of milliseconds until the next round. */
uint64_t notifier_round(struct notifier *n);
