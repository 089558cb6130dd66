/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the files of the scrub share.
 *
 *   scrub.c         the walk over all that this store has, on a timer and on request; what is kept of it
 *   scrub_repair.c  chunks found damaged, by whomever, until they are whole again
 *   scrub_losses.c  whether those that are lost have been acknowledged
 */
#pragma once

#include "common/wire/messages/losses.h"
#include "storage/background/work_queue.h"
#include "storage/server/server_int.h"

struct patient;
struct patient_file;

struct walk { /* one pass over the store */
    bool running;
    struct fiber *fiber; /* After a stop, it may still be waiting for the disk, and the next pass waits for it. */
    uint32_t pg;
    struct env_queue checks; /* Reading a large index takes minutes, for which saving a map must not wait. */
    bool checking;
    int index_status;
    struct chunk_recount recount;
    uint64_t rate;
    uint64_t chunks, bytes, dropped, trimmed;
};

struct loss_review {
    struct loss_list list;
    uint64_t newest;     /* the leader's stamp */
    uint64_t outdated;   /* the stamp of the last list in whose chunks it has found further corruption; kept on disk */
    uint64_t spans;      /* the number of unreadable spans at the last review */
    uint64_t recheck_at;
    struct patient *at;  /* the next patient to be reviewed */
    bool heard;          /* The leader has named its stamp since this node started. */
    bool unlisted;       /* A chunk outside the list has been lost since the last review began. */
    bool running, changed, covered;
};

struct scrub {
    struct storage_server *s;
    struct env_timer timer;
    struct walk walk;
    struct env_queue journal_checks; /* A request must not wait for the check of the index. */
    struct patient *patients; /* hash */
    struct patient_file *files, *largest; /* a hash of the inodes that have patients, and the one that last had the most */
    struct work_queue waiting; /* the patients without a running attempt */
    uint32_t n_healing, n_failed;
    bool reviewing_gaps; /* A round of file_gaps.c is running, or the pause after it. */
    uint32_t n_lost;     /* of the failed patients */
    uint32_t *undecided; /* for each placement group, its patients that do not count in n_lost; NULL before the first */
    struct loss_review losses;
    bool checkpoint_wanted;    /* A repair has failed since the last checkpoint that was requested for that reason. */
    uint64_t checkpoint_after; /* The next one is not requested before this time. */
    /* kept on disk */
    struct durable file;
    struct buf *saving; /* NULL: no save is running */
    bool save_wanted;
    uint64_t save_after;
    uint64_t found, repaired;      /* totals of earlier lives */
    uint64_t reviewed;             /* the total of repaired blocks when an operator last ran `tercet clean` */
    uint64_t begun, ended;         /* leader's time: of the pass last begun, of the last one that was completed */
    uint64_t *verified;            /* per placement group, leader's time */
    uint32_t n_pgs;
    uint64_t holder_group;         /* This pass has read the fragments of all groups below it. */
};

/* scrub_repair.c */
/* Starts what is due. Returns when to be called again; UINT64_MAX: nothing waits. */
uint64_t patients_run(struct scrub *c);
uint32_t patients_count(const struct scrub *c);
void patients_free(struct scrub *c);
/* Whether c->losses.list covers every patient that is lost. */
bool patients_are_acknowledged(struct fiber *f, struct scrub *c);

/* scrub_losses.c */
void losses_tick(struct scrub *c);
bool losses_are_acknowledged(const struct scrub *c);
/* The chunk has become @lost, or has ceased to be. */
void losses_note_change(struct scrub *c, const struct chunk_key *key, bool lost);

/* scrub.c */
void scrub_save_soon(struct scrub *c); /* without the usual pause between saves */

/* file_gaps.c */
void file_gaps_tick(struct scrub *c);
/* The operator has accepted the survivor of this chunk. If the chunk lies in a file gap, that holds for the whole gap. */
void file_gap_accept(struct fiber *f, struct storage_server *s, const struct chunk_key *key);
