/* SPDX-License-Identifier: Apache-2.0 */
/* The answer to a call. The handler's process shares this memory with the server, which reads it once that process has ended. */
#pragma once

#include "csi/server/grpc.h"

struct call {
    bool answered;
    bool returned; /* the handler was not interrupted, so its answer is final */
    bool wakes_background;
    bool is_routine;
    enum grpc_code code;
    char error[GRPC_STATUS_MAX];
    size_t response_len;
    uint8_t response[GRPC_MESSAGE_MAX]; /* takes memory only as far as it is used */
};

/* Returns NULL if there is no memory. */
struct call *call_new(void);
void call_free(struct call *call);
