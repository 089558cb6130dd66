/* SPDX-License-Identifier: Apache-2.0 */
/* Implements system_call.h with the files in /proc/TID. */
#include "fuse/system_call.h"

#include <stdio.h>

#include "fuse/fuse_internal.h"

enum system_call_state system_call_of(int tid, struct system_call *out)
{
    char text[192], *rest;
    uint64_t stack;

    if (caller_read(tid, "syscall", text, sizeof(text)) <= 0)
        return SYSCALL_UNKNOWN;
    if (strcmp(text, "running\n") == 0)
        return SYSCALL_RUNNING;
    out->number = strtol(text, &rest, 10);
    if (rest == text || out->number < 0)
        return SYSCALL_UNKNOWN;
    for (size_t n = 0; n < ARRAY_SIZE(out->args); n++)
        out->args[n] = strtoull(rest, &rest, 16);
    stack = strtoull(rest, NULL, 16);
    if (!stack)
        return SYSCALL_WORKER;
    /* A program of another word size numbers its calls differently. */
    return (stack > UINT32_MAX) == (UINTPTR_MAX > UINT32_MAX) ? SYSCALL_KNOWN : SYSCALL_UNKNOWN;
}

uint64_t descriptor_inode(int tid, int fd)
{
    char file[32], text[192];
    const char *line;

    (void)snprintf(file, sizeof(file), "fdinfo/%d", fd);
    line = caller_read(tid, file, text, sizeof(text)) > 0 ? strstr(text, "\nino:") : NULL;
    return line ? strtoull(line + strlen("\nino:"), NULL, 10) : 0;
}
