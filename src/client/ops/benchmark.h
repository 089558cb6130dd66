/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A load of known size, for those who want figures of a cluster where little is written: 64 MiB in pieces of 128 KiB, written and synced
 * eight at a time, then read again; 5 s at most. The file lies below /.tercet/upload, which nobody sees, and is removed.
 */
#pragma once

#include "client/client.h"

#define BENCHMARK_BYTES (64u << 20)

/* What the client counted meanwhile, others' operations included; @seconds it took. @counted NULL: @status says why. */
typedef void benchmark_fn(void *arg, int status, const struct mount_stats *counted, double seconds);
/* @done follows once, never from inside this call. The client must live until then. */
void benchmark_start(struct env *env, struct tc_client *c, benchmark_fn *done, void *arg);
