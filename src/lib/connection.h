/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A connection is a client (src/client) with an event loop on a thread of its own. The program's threads never touch the client.
 * They hand requests to the loop and sleep until those are finished.
 *
 * Throughout src/lib, errors are negative errno values. Only request_finish() takes the client's -TC_E_x.
 */
#pragma once

#include <pthread.h>
#include <semaphore.h>

#include "client/client.h"
#include "lib/settings.h"

/* A request lives on the stack of the thread that waits for it. */
struct request {
    void (*start)(struct tc_client *client, struct request *q); /* runs on the loop, and leads to one request_finish() */
    struct tercet *fs;
    int result;
    sem_t finished;
    struct request *prev, *next;
};

struct descriptor;

struct tercet {
    /* These are constant once tercet_connect() has returned. */
    struct settings settings;
    uint64_t root;
    int wake_fd;
    pthread_t thread;
    bool inherited; /* This process is a child of the one that connected, so the threads do not exist and the locks may be held. */

    pthread_mutex_t lock;   /* protects the following four */
    struct request *queued; /* not yet started */
    bool closing;
    struct descriptor *descriptors;
    int last_descriptor;

    /* These belong to the loop's thread. */
    struct env *env;
    struct tc_client *client;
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
/* Runs @q on the loop and returns its result, which is -ENOTCONN once the process has begun to exit. */
int request_run(struct tercet *fs, struct request *q);
/* Wakes the waiting thread, after which @q is invalid. */
void request_finish(struct request *q, int status);
/* Ends the session and frees @fs, which has no open descriptors. */
void connection_close(struct tercet *fs);
