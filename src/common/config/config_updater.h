/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the list of metadata servers in a host's configuration file up to date. Servers are added and removed over time, and after a power
 * failure or while a server is down, that list is how commands and daemons find the others.
 *
 * A timer asks the daemon for the membership that it knows. The file is read only for the first membership and whenever the membership
 * differs from the last one handled, so a manual edit in between goes unnoticed. The [meta.N] sections are then rewritten on a disk thread,
 * but those of the daemon's own host are never removed or readdressed. Only files that `tercet init` or `join` wrote are changed
 * (CONFIG_MANAGED_MARK).
 *
 * A rewrite that collides with another writer is retried. Any other failure to write is logged, and not retried until the membership
 * changes.
 */
#pragma once

#include "common/config/config_text.h"
#include "common/env/env.h"

/* Fills @ret with the metadata servers that the daemon knows, at most CONFIG_METAS_MAX. Returns their number, or 0 if it knows none. */
typedef uint32_t config_group_fn(void *arg, struct config_member *ret);

struct config_updater;
#define CONFIG_UPDATE_NS (2 * NS_PER_S)

/*
 * Calls @fn every @every_ns, and updates the file @path, which is borrowed. @own is the daemon's endpoint, and identifies the host whose
 * sections are left alone. A membership is written only after two consecutive checks have seen it, because a server that has just started
 * first replays old log entries.
 */
struct config_updater *config_updater_new(struct env *env, const char *path, const char *own, config_group_fn *fn, void *arg,
                                          uint64_t every_ns);
/* No rewrite may be in progress. A daemon simply exits without calling this. */
void config_updater_free(struct config_updater *k);
