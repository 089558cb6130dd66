/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Members of the metadata group come and go, and the configuration of every machine should name those of today: after a
 * power cut, or when one is down, it is where commands and daemons look for the others. So each daemon keeps the file that
 * `tercet init` or `join` wrote as the group is. A file that people write it leaves alone (config_text.h).
 */
#pragma once

#include "common/config/config_text.h"
#include "common/env/env.h"

/* The group as the daemon knows it, at most CONFIG_METAS_MAX. 0: it knows none. */
typedef uint32_t config_group_fn(void *arg, struct config_member *ret);

struct config_updater;
#define CONFIG_UPDATE_NS (2 * NS_PER_S)

/* @own: the daemon's endpoint. @path is borrowed. What was so at two looks counts: a member that just started applies old entries
 * first. */
struct config_updater *config_updater_new(struct env *env, const char *path, const char *own, config_group_fn *fn, void *arg,
                                          uint64_t every_ns);
/* When none of its jobs runs; a daemon just exits. */
void config_updater_free(struct config_updater *k);
