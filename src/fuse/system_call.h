/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds out which system call has caused a request, where the kernel sends the same request for calls that need different treatment. This
 * needs permission to trace the caller, so every user of it has a fallback.
 */
#pragma once

#include <stdint.h>

enum system_call_state {
    SYSCALL_UNKNOWN,
    SYSCALL_RUNNING, /* The thread has sent the request but is not asleep yet, so ask again. */
    SYSCALL_WORKER,  /* It is a worker thread of the kernel, as for io_uring. */
    SYSCALL_KNOWN,
};

struct system_call {
    long number;
    uint64_t args[6];
};

enum system_call_state system_call_of(int tid, struct system_call *out);
/* The inode number of the thread's descriptor @fd, or 0 if it is not known. This does not access the file. */
uint64_t descriptor_inode(int tid, int fd);
