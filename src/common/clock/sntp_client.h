/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Asks the time servers of the configuration, and tells a clock_watch what they say. Nobody is asked unless configured.
 *
 *   waits ──► its name is looked up ──► asked ──► answered, or silent for ANSWER_NS ──► waits
 *
 * Four times at the start, and when the clock looks wrong, a server is asked after 16 s, else after 64. Public pools are asked
 * every 30 minutes at most, as their terms want it. Who answers with a kiss of death is asked less often, or never again.
 */
#pragma once

#include "common/clock/clock_watch.h"
#include "common/config/config.h"

struct sntp_client;

/* @env is an os_env, the result lasts as long as the process. NULL: no servers are configured. */
struct sntp_client *sntp_client_new(struct env *env, const struct config *config, struct clock_watch *w);
