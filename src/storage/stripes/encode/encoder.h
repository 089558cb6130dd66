/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of one round of the encoder (PROTOCOL 23.7). encoder_survey.c finds out what exists of a span, encoder.c decides what to write
 * and to drop, encoder_write.c writes one stripe, and seal.c turns replicas into stubs. Nothing outlives the round.
 */
#pragma once

#include "storage/stripes/holders.h"

/* Further versions of a span stay unstriped, which bounds the memory of a round. This is enough for 32 complete copies in snapshots. */
#define SPAN_VERSIONS_MAX (32 * SPAN_BLOCKS)

struct span_stripe {
    struct span_stripe *next; /* in descending order of IDs */
    struct listed_stripe listed;
    uint32_t *versions; /* indexes into the round's table, in the order of the header */
    uint32_t kept;      /* how many of them it was chosen to keep */
    bool checked;       /* This round has written its fragments or tried to read them ... */
    bool complete;      /* ... and all holders have confirmed theirs. */
};

struct supplied_chunk {
    uint32_t index;
    const struct buf *bytes;
};

struct span_version {
    struct block_version id;
    struct span_stripe *highest; /* of the listed stripes that have it; NULL if none has */
    struct span_stripe *home;    /* the stripe that is to keep it */
    uint64_t replica, sum;       /* a node that has its bytes, or 0, and the writer's checksum */
    uint32_t replica_below;      /* for the READ that finds it there */
    uint32_t next;               /* 1 + the index of another version of the same block, or 0 */
    bool settled, idle, dead;
    uint8_t stub;  /* the hint of some replica's stub, or 0 */
    bool unsealed; /* Some replica has its bytes, or another hint. */
    bool retained; /* It was found in the history, and not in the live file. */
    bool judged; /* The replicas have been asked about its own generation. */
    bool chosen; /* It belongs into a new stripe. */
};

struct span_round {
    struct fiber *f;
    struct storage_server *s;
    uint64_t ino;
    uint32_t span, n_groups;
    struct holder_group *groups[LAYOUTS_MAX]; /* one in each layout */
    uint64_t class_of[LAYOUTS_MAX];           /* those layouts' classes */
    struct holder_group *target;              /* NULL if there is no open layout for the span */
    uint32_t k;                               /* of a full stripe; below the target's if the round avoids some positions */
    uint32_t avoided;                         /* Bit p says that a holder at position p cannot take a fragment ... */
    int obstacle;                             /* ... for this reason. */
    bool migrates;                            /* The file has a class, so that versions without a stripe get one. */
    bool paused, urgent, compress;
    bool in_shifts; /* Requests that need a disk wait for their node's shift. */
    bool rescue;    /* This node is a former replica, and may have the bytes of stubs. */
    const struct supplied_chunk *supplied; /* In such a round, these bytes may take the place of its own. */
    bool unheard;   /* Some replica has not answered, and may have bytes to give up. */
    bool unlisted;  /* Some holder may have a stripe that the round has not seen. */
    bool unfinished; /* It must be repeated for another reason than lost data. */
    uint64_t began; /* the map epoch */
    uint64_t after_s, idle_in_s;
    uint64_t last_number; /* the highest in the IDs of the span's stripes */
    struct span_stripe *stripes;
    struct span_version *versions;
    uint32_t n_versions, capacity;
    uint32_t first[SPAN_BLOCKS]; /* like span_version.next */
    int status;                  /* the first reason to repeat the round */
};

/* Lost data takes precedence over other reasons, because the status reports it. */
static inline void round_repeat(struct span_round *r, int reason)
{
    r->unfinished = r->unfinished || (reason && reason != -TC_E_NODATA);
    r->status = r->status && reason != -TC_E_NODATA ? r->status : reason;
}

/* encoder_survey.c */
TC_MUST_CHECK int survey_stripes(struct span_round *r);
TC_MUST_CHECK int survey_replicas(struct span_round *r);
/* The rules all-replicas and stable-group (PROTOCOL 23.9), for answers about the version's own generation. */
struct replica_answers;
bool version_is_dead(const struct replica_answers *all, const struct block_version *id);

/* encoder_write.c */
/* The number of data fragments for a stripe of @blocks in the target layout. */
uint32_t stripe_k_for(const struct span_round *r, uint32_t blocks);
/* Writes @n versions as one stripe, which becomes their home. It leaves out those that it cannot read, and reorders the list. */
TC_MUST_CHECK int stripe_write(struct span_round *r, struct span_version **versions, uint32_t n);
/* Whether the stripe is complete and survives what is promised. Unless this round has written it, its holders read their fragments. */
bool stripe_confirm(struct span_stripe *st);

/* seal.c */
/* Has the replicas give up the bytes of all versions whose home is complete. */
void seal_versions(struct span_round *r);
