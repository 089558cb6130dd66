/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Judges after every event whether Tercet's own actions have destroyed a fragment that is still needed, or left a stub without a stripe.
 * docs/internals/testing/simulator.md states the rules.
 * It works with any workload, because it reads the stripes from the disks, and what can still be read from the
 * replicas and the metadata.
 */
#pragma once

#include <uthash.h>

#include "sim/checks/fragment_probe.h"

/* One node's row for a fragment. */
struct known_fragment {
    struct known_fragment *next;
    struct seen_fragment seen;
    bool listed; /* by the scan in progress */
    bool lost;   /* The row has no header. */
    bool stale;  /* Its file has to be read again. */
    bool struck; /* A fault has hit its file or its row since it was last examined. */
};

struct known_stripe {
    uint8_t name[FRAGMENT_KEY_BYTES];
    UT_hash_handle hh;
    struct fragment_key key; /* with position 0 */
    struct stripe_header header;
    struct block_version *versions;
    bool *sealed; /* for each of those, whether a replica has had a stub of it */
    bool *orphaned; /* for each of those, whether it was in no other stripe when Tercet began to delete this one */
    struct known_fragment *fragments;
    uint64_t struck_at[STRIPE_WIDTH_MAX]; /* for each position, when a fault last destroyed a fragment */
    uint32_t struck_on[STRIPE_WIDTH_MAX]; /* the nodes on which faults have done so, as bits from 0 */
    struct tally *tallies;                /* who has had a fragment under which epoch, while the stripe is not protected */
    bool protected;                       /* It has been complete, and Tercet has not begun to delete it. */
    uint64_t protected_at;
    bool verified;                        /* It has been decoded. */
    bool released;                        /* It has been protected, and Tercet has begun to delete it ... */
    uint64_t released_in;                 /* ... on a node that knew of this pause. */
    uint32_t deleted_by;                  /* the node that gave up its fragment before the last holder had one, or 0 */
};

struct stripe_oracle {
    struct cluster *c;
    uint64_t grace_ns;
    bool budgeted; /* Faults stay within what each code tolerates (stripe_faults.h), so they excuse no unreadable stub. */
    struct known_stripe *stripes; /* all that there have ever been */
    struct release *releases;
    struct watched_node {
        struct stripe_oracle *o;
        struct sim_disk *disk;
        const struct env *life, *struck_life;
        uint64_t store, changes;
        uint64_t applied, blocks, stubs; /* of its chunk store, when the stubs were last examined */
        sim_disk_change_fn *on_change, *on_damage; /* for another oracle, because a disk has only one hook of each kind */
        void *on_change_arg;
        bool stale;
        bool struck; /* A fault has hit its index, journal or identity, and it has not yet started with the consequences. */
    } nodes[STORES_MAX];
    uint64_t map_epoch, applied; /* of the newest metadata so far */
    uint64_t changed_at;         /* when a fragment last appeared or disappeared */
    bool due;                    /* A stripe or a release is waiting to be judged. */
    uint64_t review_at;
    uint64_t n_released;
    /* If set, this is called when a node, counted from 0, has given up an intact fragment. */
    void (*on_discard)(void *arg, const struct known_stripe *st, uint32_t position, unsigned node);
    void *on_discard_arg;
    uint64_t judged_stubs[1024]; /* fingerprints of the chunks whose stubs were judged last */
};

/*
 * Sets c->stripes, and requires check_clients(). A deletion may rely on a fragment that a fault has destroyed up to @grace_ns earlier,
 * because it may have been confirmed before that.
 */
void stripe_oracle_start(struct cluster *c, uint64_t grace_ns);
void stripe_oracle_stop(struct cluster *c);
/* Takes in what the harness has done since the last event. */
void stripe_oracle_update(struct cluster *c);
/* Returns NULL while no running server has applied all that was ever applied. */
struct fsm *stripe_oracle_state(struct stripe_oracle *o);
/* Makes the row fail the database's checksum, or with !@detected garbles it. Returns false if that could not be made durable. */
bool stripe_oracle_corrupt_row(struct cluster *c, const struct seen_fragment *f, bool detected);

struct known_stripe *stripe_find(const struct stripe_oracle *o, struct fragment_key key);
bool stripe_has(const struct known_stripe *st, const struct fragment_key *span, const struct block_version *id);
uint32_t stripe_intact_positions(const struct known_stripe *st); /* as bits */
/* As stripe_decode(), from the last k fragments that are intact on any disk. */
bool stripe_read(struct cluster *c, const struct known_stripe *st, struct fragment_set *set, const uint8_t **blocks, uint64_t *sums);
/* The text is valid until the next call. */
const char *stripe_describe(const struct known_stripe *st);

/* Whether the version is in a stripe that has been complete, and that Tercet has not begun to delete. */
bool stripes_protect(const struct stripe_oracle *o, const struct fragment_key *span, const struct block_version *id);

/* ---- between stripe_oracle.c and stub_oracle.c ---- */

/* Versions that have lost their last stripe. Nobody must be able to read them, then or later. */
struct release {
    struct release *next;
    struct fragment_key key;
    char *cause;
    uint64_t at, paused_at; /* the true time, and the last pause that the node knew of */
    bool judged;
    bool only_stubs; /* A version may stay readable if no replica has sealed it. */
    uint32_t n;
    struct block_version versions[];
};

/* Returns a release with room for the versions of @st, which the caller adds. The verdict would say that @node @did it to the stripe. */
struct release *release_new(struct stripe_oracle *o, const struct known_stripe *st, const char *verdict, uint32_t node, const char *did);
/* @node has deleted, overwritten or forgotten the last intact fragment of one position. */
void release_stripe(struct stripe_oracle *o, struct known_stripe *st, uint32_t node);
/* Whether the stripe is protected, and Tercet may take all of its fragments for intact. */
bool stripe_is_sound(const struct stripe_oracle *o, const struct known_stripe *st);
/* Judges the stubs that the node has gained. */
void stubs_follow(struct watched_node *n, struct store *s);

/* ---- stripe_tidy.c: what must hold some time after the last fault; these return NULL, or a text that says what does not ---- */

/* Whether every member at @position, in both sets of @g, has its fragment intact. */
bool stripe_is_held(struct cluster *c, const struct known_stripe *st, const struct map_pg *g, uint32_t position);
bool stripe_is_complete(struct cluster *c, const struct known_stripe *st);
/* All readable data of a class is in complete stripes of its open layout. An @ino of 0 means all files. */
const char *stripes_missing(struct cluster *c, uint64_t ino);
/* In addition, all replicas of that data are stubs, and have freed its bytes. */
const char *stubs_missing(struct cluster *c, uint64_t ino);
/* In addition, all stripes are complete, and no fragment or layout is left that should have been deleted. */
const char *stripes_untidy(struct cluster *c);
/* Whether a file of the class default has a surplus stripe, whose round waits until it has been quiet for ten minutes (PROTOCOL 23.13). */
bool stripes_await_quiet(struct cluster *c);
