/* SPDX-License-Identifier: Apache-2.0 */
/* Implements system_call.h with /proc/TID/syscall. */
#include "fuse/caller/system_call.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>

#include "common/base/base.h"
#include "fuse/caller/proc.h"

#define NONE (-1L)
#define NUMBER_MAX 0xFFFF /* The x32 ABI has higher numbers, and passes some arguments differently. */

#if defined(__x86_64__)
#define COMPAT(on_i386, on_arm) (on_i386)
#elif defined(__aarch64__)
#define COMPAT(on_i386, on_arm) (on_arm)
#else
#define COMPAT(on_i386, on_arm) NONE
#endif

/*
 * A 32-bit program numbers its calls differently, and /proc does not say which numbering applies. That does not matter, because the calls
 * that share a number here never cause the same kind of request.
 */
static const struct {
    long native, compat;
    enum system_call_kind kind;
} calls[] = {
    {SYS_read, COMPAT(3, 3), SYSCALL_READ},
    {SYS_readv, COMPAT(145, 145), SYSCALL_READ},
    {SYS_pread64, COMPAT(180, 180), SYSCALL_READ},
    {SYS_preadv, COMPAT(333, 361), SYSCALL_READ},
    {SYS_preadv2, COMPAT(378, 392), SYSCALL_READ},
    {SYS_write, COMPAT(4, 4), SYSCALL_WRITE},
    {SYS_writev, COMPAT(146, 146), SYSCALL_WRITE},
    {SYS_pwrite64, COMPAT(181, 181), SYSCALL_WRITE},
    {SYS_pwritev, COMPAT(334, 362), SYSCALL_WRITE},
    {SYS_pwritev2, COMPAT(379, 393), SYSCALL_APPEND},
    {SYS_sendfile, COMPAT(187, 187), SYSCALL_WRITE},
    {NONE, COMPAT(239, 239), SYSCALL_WRITE}, /* sendfile64 */
    {SYS_splice, COMPAT(313, 340), SYSCALL_WRITE},
    {SYS_copy_file_range, COMPAT(377, 391), SYSCALL_WRITE},
    {SYS_io_submit, COMPAT(248, 246), SYSCALL_SUBMIT},
    {SYS_io_uring_enter, COMPAT(426, 426), SYSCALL_SUBMIT},
    {SYS_ftruncate, COMPAT(93, 93), SYSCALL_TRUNCATE},
    {NONE, COMPAT(194, 194), SYSCALL_TRUNCATE}, /* ftruncate64 */
    {SYS_truncate, COMPAT(92, 92), SYSCALL_TRUNCATE},
    {NONE, COMPAT(193, 193), SYSCALL_TRUNCATE}, /* truncate64 */
#ifdef SYS_rename
    {SYS_rename, NONE, SYSCALL_RENAME},
#endif
#ifdef SYS_renameat
    {SYS_renameat, NONE, SYSCALL_RENAME},
#endif
    {NONE, COMPAT(38, 38), SYSCALL_RENAME},   /* rename */
    {NONE, COMPAT(302, 329), SYSCALL_RENAME}, /* renameat */
    {SYS_renameat2, COMPAT(353, 382), SYSCALL_EXCHANGE},
};

static void parse_read(struct system_call *call, long number, const uint64_t *args)
{
    if (number == SYS_read || number == SYS_pread64 || number == COMPAT(3, 3) || number == COMPAT(180, 180)) {
        call->buffer = args[1];
        call->buffer_len = args[2];
    }
    /* 32-bit programs split the offset, and preadv2() takes -1 for the current position. */
    if (sizeof(long) == 8 && (number == SYS_pread64 || number == SYS_preadv || number == SYS_preadv2) && (int64_t)args[3] > 0)
        call->offset = args[3];
    if (sizeof(long) == 8 && number == SYS_pread64)
        call->end = args[3] + args[2];
}

/* The line has the call's number, its six arguments, the stack pointer and the program counter. */
static struct system_call parse(const char *line)
{
    struct system_call call = {.kind = SYSCALL_OTHER};
    char *rest;
    long number = strtol(line, &rest, 10);
    uint64_t args[6];

    if (strcmp(line, "running\n") == 0)
        return (struct system_call){.kind = SYSCALL_RUNNING};
    if (rest == line || number < 0 || number > NUMBER_MAX)
        return (struct system_call){.kind = SYSCALL_UNKNOWN};
    for (size_t n = 0; n < ARRAY_SIZE(args); n++)
        args[n] = strtoull(rest, &rest, 16);
    if (strtoull(rest, NULL, 16) == 0)
        return (struct system_call){.kind = SYSCALL_WORKER};
    for (size_t n = 0; n < ARRAY_SIZE(calls); n++) {
        if (number == calls[n].native || number == calls[n].compat)
            call = (struct system_call){.kind = calls[n].kind, .fd = (int)args[0]};
    }
    if (call.kind == SYSCALL_READ)
        parse_read(&call, number, args);
    if (call.kind == SYSCALL_APPEND && !(args[5] & RWF_APPEND))
        call.kind = SYSCALL_WRITE;
    if (call.kind == SYSCALL_EXCHANGE && !(args[4] & RENAME_EXCHANGE))
        call.kind = SYSCALL_RENAME;
    return call;
}

struct system_call system_call_of(int tid)
{
    struct system_call call;
    char *line;

    (void)proc_read(tid, "syscall", &line);
    call = parse(line);
    free(line);
    return call;
}
