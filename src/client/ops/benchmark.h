/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A short built-in benchmark, which gives throughput and latency figures for a cluster that has little load of its own. It writes 64 MiB of
 * random data in scattered pieces of 128 KiB, with an fsync after every eight, and reads them back one at a time, out of order, without
 * comparing them. Writing stops early after 3 s, and reading after 1.5 s. Its file is in the hidden directory /.tercet/upload, which is
 * created if necessary, and the file is deleted afterwards even if a step fails. It does not go to the trash.
 */
#pragma once

#include "client/client.h"
#include "common/fiber/fiber.h"

#define BENCHMARK_BYTES (64u << 20)

/*
 * Returns 0 or an error. @ret_counted gets the client's statistics for the *@ret_seconds of the run, including any concurrent operations.
 * The run is completed even if the fiber is cancelled.
 */
int benchmark_run(struct fiber *f, struct tc_client *c, struct mount_stats *ret_counted, double *ret_seconds);
