/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds out which system call has caused a request, where the kernel sends the same request for calls that need different treatment. This
 * needs permission to trace the caller, so every user of it has a fallback.
 */
#pragma once

#include <stdint.h>

enum system_call_kind {
    SYSCALL_UNKNOWN,
    SYSCALL_RUNNING,  /* The thread has sent the request but is not asleep yet, so ask again. */
    SYSCALL_WORKER,   /* It is a worker thread of the kernel, as for io_uring. */
    SYSCALL_READ,     /* read(), pread() and their vectored forms */
    SYSCALL_WRITE,    /* any synchronous write without RWF_APPEND */
    SYSCALL_APPEND,   /* pwritev2() with RWF_APPEND */
    SYSCALL_SUBMIT,   /* to AIO or io_uring */
    SYSCALL_TRUNCATE, /* truncate() and ftruncate() */
    SYSCALL_RENAME,
    SYSCALL_EXCHANGE, /* renameat2() with RENAME_EXCHANGE */
    SYSCALL_OTHER,
};

struct system_call {
    enum system_call_kind kind;
    int fd; /* only for SYSCALL_APPEND and SYSCALL_READ */
    /* These are only for SYSCALL_READ, and 0 if they are not known. */
    uint64_t buffer, buffer_len, offset;
    uint64_t end; /* of the range in the file */
};

struct system_call system_call_of(int tid);
