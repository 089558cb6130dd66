/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Polls the time servers in the configuration over SNTP, and passes their readings to the estimator of this host's clock offset
 * (clock_watch.h). It never sets the clock, and it contacts no server unless one is configured. Each server goes through this cycle:
 *
 *   waiting ──► resolving its name ──► queried ──► answered, or silent for 3 s ──► waiting
 *
 * A server is polled every 64 s, or every 16 s for the first four times and while the clock looks wrong. A server in pool.ntp.org is polled
 * every 30 minutes, as its terms of use require, with a few earlier retries if it is silent. A server that answers with a kiss-of-death
 * packet is polled less often, or never again.
 */
#pragma once

#include "common/clock/clock_watch.h"
#include "common/config/config.h"

struct sntp_client;

/* Starts polling. @env must be an os_env, and the result lives as long as the process. Returns NULL if no servers are configured. */
struct sntp_client *sntp_client_new(struct env *env, const struct config *config, struct clock_watch *w);
