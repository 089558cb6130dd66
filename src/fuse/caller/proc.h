/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The daemon's only access to other threads' files in /proc (docs/internals/FUSE.md 11), which the lint enforces.
 *
 * Such an access can wait for the thread, while the thread waits for this daemon. The event loop therefore leaves every access to a helper
 * thread, and abandons it if the helper blocks. Whoever calls these functions must treat a missing answer as the unsafe case.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum proc_result {
    PROC_OK,
    PROC_GONE,    /* The thread does not exist. */
    PROC_HIDDEN,  /* It is in another PID namespace, or we lack the permission. */
    PROC_BLOCKED, /* The access was abandoned, and may succeed later. */
};

/* Marks the calling thread as the event loop. Other threads access /proc themselves, and may block. */
void proc_protect_loop(void);
/* The number of the loop's accesses that have ended with PROC_BLOCKED. It tells whether a series of them was complete. */
uint64_t proc_blocked_count(void);

/* Reads the whole file /proc/@tid/@name. The caller frees *out, which is an empty string after a failure. */
enum proc_result proc_read(int tid, const char *name, char **out);
/* Returns a descriptor or -1. The loop may use it only for mount tables and namespaces, whose locks no caller holds during a request. */
int proc_open(int tid, const char *name, int flags);
/* Whether the symbolic link @name is known to have the same target for thread @tid as for this process. */
bool proc_shares(int tid, const char *name);
/* The inode number of the thread's descriptor @fd, or 0 if it is not known. This sends no request to the file's filesystem. */
uint64_t proc_descriptor_inode(int tid, int fd);

/* The thread's state as ps(1) shows it. It is 'X' if the thread is gone, and '?' if it is not known. */
char proc_state(int tid);
/* The CPU time that the thread has used, in nanoseconds, or 0 if it is not known. */
uint64_t proc_cpu_time(int tid);
/* The ID of the thread's process, or -1 if it is not known. */
int proc_process(int tid);
/* Lists the threads of @tid's process, and returns their number. The caller frees *out, and must not be the event loop. */
size_t proc_threads(int tid, int **out);
/* The state of a thread of this process, which has opened its own /proc/thread-self/stat as @stat_fd. This never blocks. */
char proc_own_state(int stat_fd);
/* Whether the thread is certainly gone or has a fatal signal pending. */
bool proc_is_dying(int tid);
/* Whether the thread is known to be neither exiting nor gone. */
bool proc_goes_on(int tid);
/* Sets @out to the name of the thread's program. If that is not known, it sets an empty string and returns false. */
bool proc_program(int tid, char *out, size_t size);
