/* SPDX-License-Identifier: Apache-2.0 */
/* The cluster's clock, for programs that compare the timestamps of files with the present. */
#pragma once

#include "client/client.h"

/* The client's estimate of the clock that sets timestamps (PROTOCOL 9.1), in nanoseconds since 1970. It needs an open session. */
uint64_t tc_client_time(struct tc_client *c);
/* The expiry horizon (PROTOCOL 9.9), which decides what is old enough to be deleted. It is 0 until the leader has told it. */
uint64_t tc_client_expiry_horizon(struct tc_client *c);
