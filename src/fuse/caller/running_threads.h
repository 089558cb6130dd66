/* SPDX-License-Identifier: Apache-2.0 */
/* Waits until the runnable threads of processes with shared mappings have left the short stretch of kernel code that they may be in. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

/*
 * Each of @tids stands for its process, which is skipped unless it has a shared writable mapping on the device @dev. Returns false if a
 * thread is still waiting for the CPU after about 0.1 s. This blocks, so it must not run on the event loop.
 */
bool running_threads_await(const int *tids, size_t n_tids, const char *dev);
