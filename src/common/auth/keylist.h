/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An owned, validated copy of the cluster's list of client keys (cluster_keys in schema.h). The metadata state machine and the cluster map
 * each hold one. The list has nothing secret. It holds each key's name, permissions, allowed addresses and valid generations (a renewal
 * adds one), and the policy for plaintext connections.
 */
#pragma once

#include "common/wire/schema.h"

/* A zeroed struct is an empty list that allows plaintext connections from anywhere. */
struct keylist {
    struct cluster_keys list;
    struct buf *body; /* the encoded list, from which `list` borrows; NULL until a list has been set */
    struct wire_arena arena;
};

/* Whether @list is valid: it is within the size limit, its IDs ascend, and each key has a name and valid address ranges. */
bool keylist_ok(const struct cluster_keys *list);
/* Replaces the content of @k with a copy of @list. Returns BAD_MESSAGE, and changes nothing, if @list is invalid. */
TC_MUST_CHECK int keylist_set(struct keylist *k, const struct cluster_keys *list);
void keylist_fini(struct keylist *k);
