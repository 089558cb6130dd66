/* SPDX-License-Identifier: Apache-2.0 */
/*
 * At the log level "debug", the client logs each reply and each operation of an application that had to wait. bench/round_trips.py counts
 * round trips from these lines. Times are env_now().
 */
#pragma once

#include "common/env/env.h"

/* @server is the ID of a storage node, or 0 for the metadata cluster. @req may be NULL. @logged: the request took a round of the log. */
void trace_reply(struct env *env, uint16_t type, const void *req, uint64_t server, bool logged, uint64_t sent_at);
void trace_wait(struct env *env, const char *operation, uint64_t began);
