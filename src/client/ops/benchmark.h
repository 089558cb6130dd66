/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A short built-in benchmark, which gives throughput and latency figures for a cluster that has little load of its own. It writes 64 MiB in
 * pieces of 128 KiB, with an fsync after every eight, and reads them back. It stops early after about 5 s. Its file is in the hidden
 * directory /.tercet/upload, and is deleted afterwards.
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
