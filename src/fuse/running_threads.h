/* SPDX-License-Identifier: Apache-2.0 */
/* Waits until the runnable threads of processes with shared mappings have left the short stretch of kernel code that they may be in. */
#pragma once

#include <stddef.h>

enum threads_result {
    THREADS_PASSED,  /* Each thread has slept or has had the CPU. */
    THREADS_UNSEEN,  /* That is true of those that /proc shows, but it hides a process. */
    THREADS_WAITING, /* A thread is still waiting for the CPU after about 0.1 s. */
};

/*
 * Each of @tids stands for its process, which is skipped unless it has a shared writable mapping on the device @dev. This blocks, so it
 * must not run on the event loop.
 */
enum threads_result running_threads_await(const int *tids, size_t n_tids, const char *dev);
