/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Judges after every event whether Tercet's own actions have destroyed a fragment that is still needed. TESTING.md states the rules. It
 * works with any workload, because it reads the stripes from the disks, and what can still be read from the replicas and the metadata.
 */
#pragma once

#include <uthash.h>

#include "sim/fragment_probe.h"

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
    struct known_fragment *fragments;
    uint64_t struck_at[STRIPE_WIDTH_MAX]; /* for each position, when a fault last destroyed a fragment */
    struct tally *tallies;                /* who has had a fragment under which epoch, while the stripe is not protected */
    bool protected;                       /* It has been complete, and Tercet has not begun to delete it. */
    bool verified;                        /* It has been decoded. */
    bool layout_removed;
    uint32_t missed_removal; /* a bit for each node that was not up at that time */
};

struct stripe_oracle {
    struct cluster *c;
    uint64_t grace_ns;
    struct known_stripe *stripes; /* all that there have ever been */
    struct release *releases;
    struct watched_node {
        struct stripe_oracle *o;
        struct sim_disk *disk;
        const struct env *life, *struck_life;
        uint64_t store, changes;
        bool stale;
        bool struck; /* A fault has hit its index, journal or identity, and it has not yet started with the consequences. */
    } nodes[STORES_MAX];
    uint64_t map_epoch, applied; /* of the newest metadata so far */
    uint64_t changed_at;         /* when a fragment last appeared or disappeared */
    bool due;                    /* A stripe or a release is waiting to be judged. */
    uint64_t review_at;
};

/*
 * Sets c->stripes, and requires check_clients(). A deletion may rely on a fragment that a fault has destroyed up to @grace_ns earlier,
 * because it may have been confirmed before that.
 */
void stripe_oracle_start(struct cluster *c, uint64_t grace_ns);
void stripe_oracle_stop(struct cluster *c);
/* Takes in what the harness has done since the last event. */
void stripe_oracle_update(struct cluster *c);
/* Makes the row fail the database's checksum, or with !@detected garbles it. Returns false if that could not be made durable. */
bool stripe_oracle_corrupt_row(struct cluster *c, const struct seen_fragment *f, bool detected);

struct known_stripe *stripe_find(const struct stripe_oracle *o, struct fragment_key key);
bool stripe_has(const struct known_stripe *st, const struct fragment_key *span, const struct block_version *id);
uint32_t stripe_intact_positions(const struct known_stripe *st); /* as bits */
/* As stripe_decode(), from the last k fragments that are intact on any disk. */
bool stripe_read(struct cluster *c, const struct known_stripe *st, struct fragment_set *set, const uint8_t **blocks, uint64_t *sums);
/* The text is valid until the next call. */
const char *stripe_describe(const struct known_stripe *st);

/* ---- stripe_tidy.c: what must hold some time after the last fault; these return NULL, or a text that says what does not ---- */

bool stripe_is_complete(struct cluster *c, const struct known_stripe *st);
/* All readable data of a class is in complete stripes of its open layout. An @ino of 0 means all files. */
const char *stripes_missing(struct cluster *c, uint64_t ino);
/* In addition, all stripes are complete, and no fragment or layout is left that should have been deleted. */
const char *stripes_untidy(struct cluster *c);
