/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the services of tercet-csi see of its gRPC server. A service is a table of methods, and each call runs its handler in a child
 * process. A handler may therefore block, and need not free anything, because the child exits as soon as the handler returns.
 *
 * Before a handler or a lock function sees a request, the server has checked the limits of request.h. Every string is valid UTF-8
 * without NUL bytes and is never NULL, whereas a missing message is NULL.
 *
 * If the client cancels a call or its deadline passes, a handler that holds a lock still runs to its end and keeps the lock until then,
 * so that slow work is finished by the time of a later retry. Any other handler is killed. Every handler is killed with the driver.
 */
#pragma once

#include <sys/types.h>

#include "common/base/base.h"
#include "csi/csi.pb-c.h"

/* The limit on the encoded size of a request or a response. */
#define GRPC_MESSAGE_MAX (1u << 20)

enum grpc_code {
    GRPC_OK = 0,
    GRPC_CANCELLED = 1,
    GRPC_UNKNOWN = 2,
    GRPC_INVALID_ARGUMENT = 3,
    GRPC_DEADLINE_EXCEEDED = 4,
    GRPC_NOT_FOUND = 5,
    GRPC_ALREADY_EXISTS = 6,
    GRPC_PERMISSION_DENIED = 7,
    GRPC_RESOURCE_EXHAUSTED = 8,
    GRPC_FAILED_PRECONDITION = 9,
    GRPC_ABORTED = 10,
    GRPC_OUT_OF_RANGE = 11,
    GRPC_UNIMPLEMENTED = 12,
    GRPC_INTERNAL = 13,
    GRPC_UNAVAILABLE = 14,
};

/* The command line. It does not change once the server runs. */
struct driver {
    const char *name;     /* the name under which Kubernetes knows the driver */
    const char *endpoint; /* the path of the CSI socket */
    const char *root;     /* an absolute path on a Tercet mount */
    const char *node;     /* the name of this node, or NULL without the node service */
    bool controller;
    const char *registration;     /* the path of the socket for the kubelet's plugin registration, or NULL */
    const char *kubelet_endpoint; /* the path of the CSI socket as the kubelet sees it; set together with @registration */
    uint64_t timeout_s;           /* how long the node service waits for the mount */
    const char *static_mount;     /* the mount point below which static volumes lie, or NULL */
};
extern struct driver driver;

struct call;

struct method {
    const char *path; /* "/csi.v1.Identity/Probe" */
    const ProtobufCMessageDescriptor *request;
    /*
     * Optional. Names what the call locks, in a string that the server frees, or returns NULL to lock nothing. While one call of a service
     * holds a name, the others that ask for it get ABORTED. This runs in the server, and must neither block nor leak.
     */
    char *(*lock)(const void *request);
    /* Must answer with call_reply() or call_fail(). The server ignores the result. */
    int (*handle)(struct call *call, const void *request);
    bool immediate; /* The handler runs in the server instead of a child, and must neither block nor leak. */
};

struct service {
    const struct method *methods; /* ends with a NULL path */
    /*
     * Optional. Runs in a child when the driver starts, after call_wake_background(), and @background_period_s after its last run
     * unless that is 0. Runs never overlap. It need not answer, and the message of call_fail() is logged.
     */
    int (*background)(struct call *call);
    unsigned background_period_s;
};

/* Encodes the response, which may be on the stack, and returns 0. One above GRPC_MESSAGE_MAX fails the call with RESOURCE_EXHAUSTED. */
int call_reply(struct call *call, const ProtobufCMessage *response);
/*
 * Fails the call and returns -1. The server logs the message and escapes it, so it may contain the request's text, but no secrets.
 * A later call_reply() or call_fail() replaces the answer.
 */
int call_fail(struct call *call, enum grpc_code code, const char *fmt, ...) TC_PRINTF(3, 4);
/* The message of the last call_fail(), or "". It may be an argument of the next one. */
const char *call_error(const struct call *call);
enum grpc_code call_code(const struct call *call); /* of that failure */
/* Runs the service's background job once this call has ended. */
void call_wake_background(struct call *call);
/* Keeps the call out of the log if it succeeds, because it only confirms an earlier one. */
void call_set_routine(struct call *call);
/* Like fork(), but the new process is killed when its parent dies, even after it has executed another program. It may answer the call. */
pid_t call_fork(void);
