/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A short built-in benchmark, which gives throughput and latency figures for a cluster that has little load of its own. It writes 64 MiB of
 * random data in scattered pieces of 128 KiB, with an fsync after every eight, and reads them back one at a time, out of order, without
 * comparing them. Writing stops early after 3 s, and reading after 1.5 s. Its file is in the hidden directory /.tercet/upload, which is
 * created if necessary, and the file is deleted afterwards even if a step fails.
 */
#pragma once

#include "client/client.h"

#define BENCHMARK_BYTES (64u << 20)

/*
 * @counted has the client's statistics for the @seconds of the run, including any concurrent operations. It is NULL if @status is an error.
 */
typedef void benchmark_fn(void *arg, int status, const struct mount_stats *counted, double seconds);
/* Calls @done exactly once, and never before returning. The client must exist until then. */
void benchmark_start(struct env *env, struct tc_client *c, benchmark_fn *done, void *arg);
