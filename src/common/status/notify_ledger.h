/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The ledger of notifications (PROTOCOL 19.1): for each target and problem, whether the target was last told that the problem exists (the
 * entry is open) or that it is resolved. Every notifier and metadata server has a copy. Merging keeps the entry with the higher stamp, so
 * copies converge in any order and without a leader. Resolved entries are kept so that an outdated copy cannot reopen them.
 *
 * It is pure. Times are in milliseconds, and only stamps are compared between hosts.
 */
#pragma once

#include "common/wire/messages/notify.h"

#define LEDGER_TARGET_MAX 512u /* the open entries of one target */
/* The limit on the open entries, and also that on the resolved ones. A full ledger fits into one message. */
#define LEDGER_MAX ((size_t)LEDGER_TARGET_MAX * NOTIFY_TARGETS_MAX)

struct ledger_entry {
    uint64_t target, id, stamp, subject;
    char *problem;   /* NULL if it is resolved */
    uint64_t seen_ms; /* when any notifier last saw the problem, on this host's monotonic clock */
    uint64_t seen_here_ms; /* when this copy's own notifier last saw it; it is not shared */
};

/* Zeroed, it is empty. The entries are in ascending order of target and ID. */
struct ledger {
    struct ledger_entry *entries;
    size_t n;
};

void ledger_fini(struct ledger *l);
/* NULL if there is no such entry. */
struct ledger_entry *ledger_find(const struct ledger *l, uint64_t target, uint64_t id);
/* Returns 1 if a stamp has changed and otherwise 0, or INVAL without changing anything if the entries are malformed. */
TC_MUST_CHECK int ledger_merge(struct ledger *l, const struct notify_entry *entries, size_t n, uint64_t now_ms);
/* Returns l->n entries for a message, which borrow their texts. The caller frees the array. */
struct notify_entry *ledger_export(const struct ledger *l, uint64_t now_ms);
