/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The lifetime of a request that uses the client library. Its state belongs to the HTTP exchange until that is over, and then to
 * whatever is still in flight, whose callback frees it. Every call has the client's deadline, so nothing is held for longer.
 */
#pragma once

#include "gateway/files/files.h"

/* Each callback receives the handler's state. */
struct operation_ops {
    struct exchange_ops exchange; /* its `over` is operation_over */
    void (*fini)(void *state);    /* optional: releases what the handler has added */
    bool (*cancel)(void *state);  /* optional: stops work other than `call` and `walk`; returns true if a callback will follow */
};

/* The first member of a handler's state. */
struct operation {
    const struct operation_ops *ops;
    struct files *f;
    struct exchange *x; /* NULL once the exchange is over */
    struct path path;
    struct walk walk;
    struct tc_call *call; /* in flight; it is cancelled when the exchange is over */
    bool busy;            /* something that cannot be cancelled is in flight */
};

/* Returns zeroed state of @size bytes that answers @x. Takes @path, which may be NULL. */
void *operation_new(size_t size, const struct operation_ops *ops, struct files *f, struct exchange *x, const struct path *path);
/*
 * Called first in every callback. Returns false if the handler must stop: either the exchange is over and the state has been freed,
 * or @status is an error, which has been sent as the response. A handler that reports errors itself passes 0.
 */
bool operation_resume(struct operation *op, int status);
void operation_over(void *state);
void operation_free(struct operation *op);
