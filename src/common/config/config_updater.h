/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the list of metadata servers in a host's configuration file up to date. Servers are added and removed over time, and after a power
 * failure or while a server is down, that list is how commands and daemons find the others.
 *
 * Each daemon periodically compares the file with the membership that it knows, and rewrites the [meta.N] sections in a job. It touches
 * only files that `tercet init` or `join` wrote, never one that was written by hand (CONFIG_MANAGED_MARK).
 */
#pragma once

#include "common/config/config_text.h"
#include "common/env/env.h"

/* Fills @ret with the metadata servers that the daemon knows, at most CONFIG_METAS_MAX. Returns their number, or 0 if it knows none. */
typedef uint32_t config_group_fn(void *arg, struct config_member *ret);

struct config_updater;
#define CONFIG_UPDATE_NS (2 * NS_PER_S)

/*
 * Starts checking the file @path, which is borrowed, every @every_ns. @own is the daemon's own endpoint. A membership is written only after
 * two consecutive checks have seen it, because a server that has just started first replays old log entries.
 */
struct config_updater *config_updater_new(struct env *env, const char *path, const char *own, config_group_fn *fn, void *arg,
                                          uint64_t every_ns);
/* No job of the updater may be running. A daemon simply exits without calling this. */
void config_updater_free(struct config_updater *k);
