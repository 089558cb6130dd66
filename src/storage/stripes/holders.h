/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Asks the members of a holder group, including this node, from a fiber. The encoder and all kinds of fragment repair are written on these
 * calls. Results belong to the fiber. A member answers only while it has exactly the group's epoch, and STALE_EPOCH otherwise.
 */
#pragma once

#include "storage/background/backoff.h"
#include "storage/chunks/fragment_store.h"
#include "storage/stripes/stripe_codec.h"
#include "storage/stripes/stripes.h"

enum { HOLDERS_MAX = 2 * STRIPE_WIDTH_MAX };
#define UNSTRIPED_BLOCKS_MAX ((64U << 10) / BLOCK_SIZE) /* A file that has never been larger has no stripe. */

struct holder {
    uint64_t store;
    uint8_t position;
    bool in_c1;
    /* These are set by holders_list(). A member that has failed is not asked again. */
    int status;
    bool gap;
    uint8_t space; /* enum holder_space */
};

/* A holder group as it was when a round began. */
struct holder_group {
    struct fiber *f;
    struct storage_server *s;
    uint64_t id, epoch;
    uint64_t began; /* the map epoch */
    struct layout_shape shape;
    bool closed, moving, paused;
    bool has_writers; /* The listing of some member says so. */
    bool patient;     /* Listings are repeated until their deadline. */
    bool in_shifts;   /* Calls wait for their holder's shift. */
    uint32_t n;
    struct holder of[HOLDERS_MAX]; /* C1 in the order of the positions, and then the nodes that are only in C2 */
};

/* Returns NULL if the map has no such group. This does not wait. */
struct holder_group *holder_group_new(struct fiber *f, struct storage_server *s, uint64_t id);
/* Whether the node's map still has the group at that epoch. */
bool holder_group_current(const struct holder_group *g);

/* A stripe for which some member has a row. */
struct listed_stripe {
    struct holder_group *group;
    struct fragment_key key;     /* with position 0 */
    struct stripe_header header; /* k is 0 if no member has a valid one. */
    uint8_t rows[HOLDERS_MAX];   /* For each member, bit p says that it has a row for position p ... */
    uint8_t intact[HOLDERS_MAX]; /* ... and that it takes this fragment for intact. */
    bool salvaged;               /* Some member says so. */
};

struct stripe_page {
    struct listed_stripe *items; /* in key order */
    uint32_t n;
    bool more;
};

/*
 * Lists the next stripes of all members, from *@cursor on, and advances that. A zeroed cursor is the beginning of the group. The caller
 * decides from their `status` whether enough members have answered. Errors: STALE_EPOCH and CANCELLED.
 */
TC_MUST_CHECK int holders_list(struct holder_group *g, struct fragment_key *cursor, bool one_span, struct stripe_page *ret);

struct holder_call {
    uint64_t store;
    uint16_t type;  /* MSG_FRAGMENT_x */
    uint32_t flags; /* enum fragment_flags */
    struct fragment_key key;
    struct slice header; /* for PUT */
    struct buf *data;    /* the payload of a PUT, or the result of a GET */
    uint32_t rows;       /* If this is not 0, the fragment has so many blocks, and the call is about those that are ... */
    struct block_mask intact; /* ... in this set, which is a result of a GET. */
    int status;
    struct fragment_res res;
};

/* Makes @n calls at once, and waits for all of them. Returns the first error among their statuses. */
int holders_call(const struct holder_group *g, struct holder_call *calls, uint32_t n);

/*
 * Sends the GET @like for each fragment in @listed, which is like st->rows. That includes those that a member has of other positions
 * (PROTOCOL 23.17). @take gets each answer, whose data belongs to the fiber.
 */
void holders_get_each(const struct listed_stripe *st, const uint8_t *listed, struct holder_call like,
                      void (*take)(void *arg, uint32_t member, const struct holder_call *c), void *arg);
/* Adds the answer to a GET of rows to @parts, and leaves room for the intact fragments. Returns the error if it proves nothing. */
TC_MUST_CHECK int holders_take_part(const struct listed_stripe *st, const struct holder_call *c, struct stripe_parts *parts);

/*
 * These read enough fragments of a stripe with a header from the members that have listed them, and decode on a worker thread. The caller
 * has a turn. NODATA means that every such member was tried, and that too many blocks of some row are corrupt or gone. The results then
 * have the rest, as after stripe_rebuild_rows() and stripe_decode_rows(). Other errors prove nothing.
 */
TC_MUST_CHECK int holders_fetch_fragment(const struct listed_stripe *st, uint32_t position, struct buf **out, struct block_mask *intact);
TC_MUST_CHECK int holders_fetch_blocks(const struct listed_stripe *st, const uint8_t **blocks, uint64_t *sums);
/* Finds the blocks that a payload with the wire fields @intact and @sum has among its @rows, or fails with BAD_MESSAGE. */
TC_MUST_CHECK int fragment_payload_check(const struct buf *data, uint32_t rows, struct wire_bin intact, uint64_t sum,
                                         struct block_mask *ret);
/*
 * Gives the member @store the intact blocks of this node's corrupt fragment @key. The caller has a turn. Returns 0 if that member then has
 * all of them, and CHUNK_CORRUPT if it cannot take them.
 */
TC_MUST_CHECK int holders_give_blocks(const struct listed_stripe *st, uint64_t store, const struct fragment_key *key);
/* Returns an empty set that belongs to the fiber. */
struct fragment_set *fragment_set_new(struct fiber *f);

/* ---- stripes.c ---- */

/* Runs @fn on a worker thread, and waits for it. */
void stripe_job(struct fiber *f, struct storage_server *s, void (*fn)(void *arg), void *arg);
/* Waits after a peer's BACKPRESSURE. @tries starts zeroed. Returns false if the caller should give up instead. */
bool stripe_back_off(struct fiber *f, struct backoff *tries);

/* ---- holder.c ---- */

/* Serves a request of this node or another. *@data is the payload of a PUT, or receives that of a GET. */
TC_MUST_CHECK int holder_serve(struct fiber *f, struct storage_server *s, uint16_t type, const struct fragment_req *req, struct buf **data,
                               struct fragment_res *res);
/* The part of it that serves a GET of a range. */
TC_MUST_CHECK int holder_read_range(struct fiber *f, struct storage_server *s, const struct fragment_req *req, struct buf **ret_data,
                                    struct fragment_res *res);
/* Reads a fragment in a turn of its own, so that a lost row gets its header back. Returns 1 if it is intact, and 0 if it is unusable. */
TC_MUST_CHECK int holder_recover_header(struct fiber *f, struct storage_server *s, const struct fragment_key *key);
/* Whether the pause forbids deleting fragments of live inodes on evidence from a round that began at the map epoch @began. */
bool holder_paused(const struct storage_server *s, uint64_t began);

static inline int stripe_id_cmp(struct stripe_id a, struct stripe_id b)
{
    if (a.number != b.number)
        return a.number < b.number ? -1 : 1;
    return (a.hash > b.hash) - (a.hash < b.hash);
}

static inline struct fragment_id fragment_id_of(const struct fragment_key *key)
{
    return (struct fragment_id){key->ino, key->span, key->stripe.number, key->stripe.hash, key->position};
}

static inline struct fragment_key fragment_key_of(uint64_t group, const struct fragment_id *id)
{
    return (struct fragment_key){group, id->ino, {id->number, id->hash}, id->span, (uint8_t)MIN(id->position, (uint32_t)UINT8_MAX)};
}
