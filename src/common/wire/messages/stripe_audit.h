/* SPDX-License-Identifier: Apache-2.0 */
/* How commands learn the state of stripes (PROTOCOL 23.12). They may have no layouts in their map, so a storage node asks the holders. */
#pragma once

#include "common/wire/messages/damage.h"

/* A fragment is SILENT if a holder that has not answered, or has a gap, may have it. CORRUPT includes placeholders. */
enum fragment_health { FRAGMENT_IS_MISSING, FRAGMENT_IS_CORRUPT, FRAGMENT_IS_SILENT, FRAGMENT_IS_INTACT };
enum stripe_health { STRIPE_IS_LOST, STRIPE_IS_UNAVAILABLE, STRIPE_IS_DEGRADED, STRIPE_IS_INTACT };

/* Finds the best stripe for each of some block versions. Any node answers it. */
#define CHUNK_STRIPES_REQ(F, S, L) \
    F(u64, barrier, 1, true) \
    F(ino, ino, 2, true) \
    F(u32, index, 3, false) \
    F(u64s, versions, 4, false)      /* the epoch and sequence number of every block, or zeros; if empty, it asks for the class */ \
    F(u64s, down, 5, false)          /* nodes that are not worth waiting for */ \
    F(boolean, verify, 6, false)     /* The holders read their fragments and check the hashes ... */ \
    F(u64s, verified, 7, false)      /* ... except for these stripes. */ \
    F(u64, store, 20, false)
WIRE_DECLARE(chunk_stripes_req, CHUNK_STRIPES_REQ)

#define AUDITED_FRAGMENT(F, S, L) \
    F(u32, node, 1, false)   /* 0 for a vacancy */ \
    F(u32, health, 2, false) /* enum fragment_health */
WIRE_DECLARE(audited_fragment, AUDITED_FRAGMENT)

#define AUDITED_STRIPE(F, S, L) \
    F(u64, id, 1, true) /* a hash that tells it from other stripes */ \
    F(str, class_name, 2, false) \
    F(u32, k, 3, false) \
    F(u32, fragment_bytes, 4, false) \
    F(u32, health, 5, false) /* enum stripe_health */ \
    L(audited_fragment, fragments, 6, false)
WIRE_DECLARE(audited_stripe, AUDITED_STRIPE)

#define CHUNK_STRIPES_RES(F, S, L) \
    L(audited_stripe, stripes, 1, false) \
    F(bin, health, 2, false)   /* an enum stripe_health for each block */ \
    F(u64, class_id, 3, false) /* 0 if the leader has not answered */
WIRE_DECLARE(chunk_stripes_res, CHUNK_STRIPES_RES)

#define AUDIT_CURSOR(F, S, L) \
    F(u64, group, 1, false) /* a placement group or a holder group */ \
    F(u64, ino, 2, false)   /* 0 at the beginning of the group */ \
    F(u32, index, 3, false) /* of the last chunk, or the span of the last stripe */ \
    F(u64, number, 4, false) \
    F(u64, hash, 5, false)
WIRE_DECLARE(audit_cursor, AUDIT_CURSOR)

enum audit_kind {
    AUDIT_STUBS,   /* lists the node's chunks with a stub that no stripe can supply at present */
    AUDIT_STRIPES, /* lists its stripes with blocks that no replica knows */
};

#define STRIPE_AUDIT_REQ(F, S, L) \
    F(u32, kind, 1, false) \
    S(audit_cursor, at, 2, false) \
    F(u64s, down, 3, false) \
    F(u64, barrier, 4, false) \
    F(u64, store, 20, false)
WIRE_DECLARE(stripe_audit_req, STRIPE_AUDIT_REQ)

/*
 * Only the metadata shows whether a file still has a block that no replica knows. `unknown` therefore has, for each epoch among such
 * versions of a stripe, three numbers: the stripe's place in `found`, the epoch, and the lowest byte offset. They are omitted for a stripe
 * with too many epochs, and by older nodes.
 */
#define STRIPE_AUDIT_RES(F, S, L) \
    L(chunk_id, found, 1, false)    /* For a stripe, `index` is a part of its hash. */ \
    S(audit_cursor, next, 2, false) /* absent at the end */ \
    F(u64s, unknown, 3, false)
WIRE_DECLARE(stripe_audit_res, STRIPE_AUDIT_RES)
