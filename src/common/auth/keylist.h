/* SPDX-License-Identifier: Apache-2.0 */
/* The list of clients' keys (schema.h: cluster_keys) in memory of its own: for the state machine and the map. Nothing in it is secret. */
#pragma once

#include "common/wire/schema.h"

/* Zero-initialise: no keys, and everybody may speak without one. */
struct keylist {
    struct cluster_keys list;
    struct buf *body; /* encoded; the list borrows from it. NULL: there was none so far */
    struct wire_arena arena;
};

/* Numbers ascend, names are there, as many as may be? */
bool keylist_ok(const struct cluster_keys *list);
/* A copy of @list from now on. BAD_MESSAGE: it makes no sense, and nothing changed. */
TC_MUST_CHECK int keylist_set(struct keylist *k, const struct cluster_keys *list);
void keylist_fini(struct keylist *k);
