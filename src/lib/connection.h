/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A connection is a client (src/client) with an event loop on a thread of its own. The program's threads never touch the client. Each
 * public function hands a call to the loop, where it runs on a fiber (src/pathfs), and sleeps until that has finished.
 *
 * A call may fail with a negative errno value or with the client's -TC_E_x. The program receives only the former.
 *
 * connection.c also has tercet_connect() and tercet_version(). It installs an exit handler that tries to write buffered data and closes all
 * sessions, and a fork handler that makes the connections unusable in the child.
 */
#pragma once

#include <pthread.h>

#include "lib/settings.h"
#include "pathfs/calls.h"

struct call;
/* Returns a count or an error. It may use the memory of the program's thread, which sleeps meanwhile. */
typedef int call_fn(const struct call *c);

/* The arguments of any call. */
struct call {
    struct tercet *fs;
    struct fiber *f; /* set on the loop */
    const char *path, *other_path;
    unsigned flags;
    uint32_t mode;
    struct open_file *file;
    void *data; /* input or output, depending on the call */
    size_t size;
    uint64_t offset;
    call_fn *attempt; /* path_run() */
};

struct request;
struct descriptor;

struct tercet {
    /* These are constant once tercet_connect() has returned. */
    struct settings settings;
    uint64_t root;
    pthread_t thread;
    int wake_fd;
    bool inherited; /* This process is a child of the one that connected, so the threads do not exist and the locks may be held. */

    pthread_mutex_t lock;   /* protects the following four */
    struct request *queued; /* not yet started */
    bool closing;
    struct descriptor *descriptors;
    int last_descriptor;

    /* These belong to the loop's thread. */
    struct pathfs loop;
    struct request *running;
    struct request *connecting; /* NULL: tercet_connect() has its result */
    char message[TERCET_MESSAGE_SIZE];
    struct env_timer connect_check;
    uint64_t connect_until;
    bool leaving;
    uint64_t leave_until;

    /* These are protected by the lock of the list of all connections. */
    bool listed; /* The thread has been started, and nobody has undertaken to join it. */
    struct tercet *next;
};

/* Returns 0 if this process can use @fs. Every public function checks this before it takes a lock. */
TC_MUST_CHECK int connection_check(const struct tercet *fs);
/* Runs @fn on the loop and returns its result, which is -ENOTCONN once the process has begun to exit. */
int connection_run(call_fn *fn, struct call c);
/* Ends the session and frees @fs, which has no open descriptors. */
void connection_close(struct tercet *fs);
