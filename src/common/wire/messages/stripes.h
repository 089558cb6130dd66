/* SPDX-License-Identifier: Apache-2.0 */
/* The requests that write, list, read and delete stripes (PROTOCOL 23.7). Clients may send only STRIPE_READ. */
#pragma once

#include "common/wire/schema.h"

/* A fragment within its holder group. */
#define FRAGMENT_ID(F, S, L) \
    F(u64, ino, 1, false) \
    F(u32, span, 2, false) \
    F(u64, number, 3, false) \
    F(u64, hash, 4, false) \
    F(u32, position, 5, false)
WIRE_DECLARE(fragment_id, FRAGMENT_ID)

enum fragment_flags {
    FRAGMENT_ONE_SPAN = 1, /* LIST ends with the span that the request names. */
    FRAGMENT_COPY = 2,     /* PUT repairs or moves a fragment of an existing stripe. */
    FRAGMENT_CONFIRM = 4,  /* GET returns no payload. */
    FRAGMENT_PARTIAL = 8,  /* A GET of a range succeeds if any of its blocks is intact. Older nodes ignore the flag. */
    FRAGMENT_TRAILER = 16, /* A GET of a whole fragment also checks the file's trailer. Older nodes ignore the flag. */
};

#define FRAGMENT_REQ(F, S, L) \
    F(u64, store, 1, true) \
    F(u64, barrier, 2, true) /* the sender's map epoch */ \
    F(u64, began, 3, true)   /* its map epoch when the round began */ \
    F(u64, group, 4, true) \
    F(u64, group_epoch, 5, true) \
    S(fragment_id, id, 6, true) \
    F(u32, flags, 7, false) \
    F(bin, header, 8, false) /* of the stripe, for PUT */ \
    F(u32, first, 9, false)  /* With a count, GET returns only these blocks of the fragment, under any epoch. */ \
    F(u32, count, 10, false) \
    F(bin, intact, 11, false) /* for a copy that lacks blocks, as in fragment_res; an older node refuses it as corrupt */ \
    F(u64, sum, 12, false)
WIRE_DECLARE(fragment_req, FRAGMENT_REQ)

#define FRAGMENT_ITEM(F, S, L) \
    S(fragment_id, id, 1, true) \
    F(bin, header, 2, false)     /* empty if the node has lost it */ \
    F(boolean, intact, 3, false) /* It is neither a placeholder nor known to be corrupt. */ \
    F(boolean, salvaged, 4, false) /* The stripe is beyond repair, and what could be read of it is in others (PROTOCOL 23.8). */
WIRE_DECLARE(fragment_item, FRAGMENT_ITEM)

/* The first five fields are for LIST, and the next two for a GET of a range that has corrupt blocks. */
#define FRAGMENT_RES(F, S, L) \
    L(fragment_item, items, 1, false) /* in key order; a page has all of the node's rows of each of its stripes */ \
    F(boolean, more, 2, false)        /* Further rows may follow the last item. */ \
    F(boolean, gap, 3, false)         /* The node may lack rows that it should have (PROTOCOL 23.8). */ \
    F(boolean, has_writers, 4, false) /* Clients are sending the node small writes. */ \
    F(u32, space, 5, false)           /* enum holder_space */ \
    F(bin, intact, 6, false)          /* 32 bytes, with a bit for each block of the range; the payload has zeros for the others */ \
    F(u64, sum, 7, false)             /* of that payload, which no hash in the header covers */ \
    F(boolean, bad_trailer, 8, false) /* for FRAGMENT_TRAILER; the node has tried to write the file again */
WIRE_DECLARE(fragment_res, FRAGMENT_RES) // NOLINT(clang-analyzer-optin.performance.Padding): the keys determine the order

enum holder_space {
    HOLDER_SPACIOUS,
    HOLDER_TIGHT, /* The node takes only stripes that save space. */
    HOLDER_FULL,
};

/* Asks for a round of the encoder that begins after the request has arrived. The reply follows that round, and has its status. */
#define SPAN_ENCODE_REQ(F, S, L) \
    F(u64, store, 1, true) \
    F(u64, barrier, 2, true) \
    F(u64, ino, 3, true) \
    F(u32, span, 4, false) \
    F(u64, class_id, 5, false) \
    F(boolean, urgent, 6, false) /* The sender is short of space, so the round waits neither for idle data nor for silent holders. */
WIRE_DECLARE(span_encode_req, SPAN_ENCODE_REQ)

#define SPAN_ENCODE_RES(F, S, L) \
    F(u64, idle_in_s, 1, false) /* when more of the span's data will be idle; 0 if none is waiting for that */
WIRE_DECLARE(span_encode_res, SPAN_ENCODE_RES)

/* Makes a replica give up the bytes of block versions that are in a complete stripe. The reply is empty. */
#define SEAL_REQ(F, S, L) \
    F(u64, store, 1, true) \
    F(u64, barrier, 2, true) \
    F(u64, began, 3, true) /* as in fragment_req */ \
    F(u64, ino, 4, true) \
    F(u32, index, 5, false) \
    S(read_result, blocks, 6, true) /* runs and checksums for the whole chunk; the stubs, all of one generation, are to be sealed */
WIRE_DECLARE(seal_req, SEAL_REQ)

/*
 * Asks a holder for the bytes of stubs. The reply's body is empty, and its payload has all of them in order. NOENT means that the node's
 * stripes do not have them all, and AGAIN that too few fragments can be read at present.
 */
#define STRIPE_READ_REQ(F, S, L) \
    F(u64, session, 1, false) \
    F(u32, incarnation, 2, false) \
    F(u64, barrier, 3, true) \
    F(ino, ino, 4, true) \
    F(u32, index, 5, false) \
    F(u32, first, 6, false) \
    F(u32, count, 7, true) \
    S(read_result, blocks, 8, true) /* runs and checksums for that range, as a replica has returned them */ \
    F(u64, store, 20, false)
WIRE_DECLARE(stripe_read_req, STRIPE_READ_REQ)
