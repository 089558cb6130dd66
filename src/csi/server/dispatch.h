/* SPDX-License-Identifier: Apache-2.0 */
/* Runs calls and background jobs in child processes, and keeps their locks, their deadlines and the queue of those that have to wait. */
#pragma once

#include "csi/server/grpc.h"

/* Each method has children of its own, so that calls which block during an outage cannot hold up a different kind of call. */
#define METHOD_CHILDREN_MAX 8
/* The provisioner makes up to 100 calls at a time to create volumes, and as many to delete them. */
#define WAITING_CALLS_MAX 256

/* Each new child calls @forget to free its copy of the server's connections. */
void dispatch_init(void (*forget)(void));
/* Makes the methods of @service known, and schedules its background job. */
void dispatch_add_service(const struct service *service);

/* These two are hooks for grpc.h, whose target is a method of an added service. */
void dispatch_request(struct grpc_stream *stream, const void *target, struct grpc_message message, uint64_t timeout_ns);
void dispatch_cancel(void *holder);

/* Collects the children that have ended, enforces deadlines and starts what can start. Returns when it next has to be called. */
uint64_t dispatch_run(void);
/* Refuses new and waiting calls from now on, and kills the background jobs. Returns whether any child is left. */
bool dispatch_drain(void);
/* Kills all children, and fails their calls. */
void dispatch_fini(void);
