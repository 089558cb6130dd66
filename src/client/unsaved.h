/* SPDX-License-Identifier: Apache-2.0 */
/* Accounts for the changes that a client has acknowledged to applications but could not make durable before it exits. */
#pragma once

#include "client/client.h"

struct unsaved {
    uint64_t files;      /* that have buffered data, or a size that only this client knows */
    uint64_t operations; /* asynchronous metadata operations */
};

/* Makes unsaved_report() include @ino, for which the caller has acknowledged data that it has not passed to @c. */
void unsaved_add(struct tc_client *c, uint64_t ino);
/* Whether freeing @c now would lose anything that it has received. */
bool unsaved_exists(const struct tc_client *c);
/* Whether the kernel may still be writing back the pages of shared mappings, which tc_client_shutdown() makes it do. */
bool unsaved_is_arriving(const struct tc_client *c);
/* Logs the files and operations that freeing @c would lose, up to 1000 of each, and returns the totals. */
struct unsaved unsaved_report(struct tc_client *c);
/* Counts the writes and operations that @c has already given up, each of which it logged at the time. */
uint64_t unsaved_discarded(const struct tc_client *c);
/* Counts the files whose data @c has discarded without any application having been told. tc_sync() does not lower it. */
uint64_t unsaved_untold(const struct tc_client *c);
/* Whether there is such a file, or a lost metadata operation that no fsync has reported. */
bool unsaved_has_untold_loss(const struct tc_client *c);
/*
 * Call this if the result of the tc_flush() of @f that has just failed will reach no application. A discard that it has reported then
 * counts as untold again.
 */
void unsaved_flush_unheard(struct tc_file *f);
