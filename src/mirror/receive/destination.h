/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The receiving side of `tercet mirror`, and its directory DEST (DISK_FORMAT.md). DEST/tree is the copy, and DEST/state has a lock, the
 * status file and the unfinished run. A run is one update: a plan (the list of changes in plan.h) and its data are first staged in
 * DEST/state, and then applied to the tree. The functions here also create and test a destination, check that its copy is complete, and
 * keep snapshots of earlier copies if DEST is on Tercet. A run moves through these phases, each of which can be repeated and is recorded
 * only when the one before is durable (PROTOCOL 18.7):
 *
 *   IDLE -> RECEIVING -> DETACHING -> ATTACHING -> FINISHING -> IDLE
 *           tree is old  `---- tree is neither ---'  tree is new
 */
#pragma once

#include <limits.h>

#include "mirror/channel.h"
#include "namespace/mirror_name.h"

#define KEEP_DEFAULT_S (UINT64_C(30) * 86400)
#define KEEP_UNKNOWN UINT64_MAX /* take snapshots, but delete none */

/* What the receiver's command line says. No message from the sender can change it. */
struct receiver_options {
    const char *path;
    uint64_t keep_s;   /* how long snapshots are retained on Tercet; 0: take none */
    uint64_t lock_s;   /* how long they are locked; 0: not at all */
    bool compliance;
    const char *after; /* a shell command that follows each run, or NULL */
};

enum phase { PHASE_IDLE, PHASE_RECEIVING, PHASE_DETACHING, PHASE_ATTACHING, PHASE_FINISHING };

struct destination {
    struct receiver_options options;
    int root, state, lock, tree, held, fresh; /* DEST, state, state/lock, tree, state/held, state/new */
    enum { SYNC_FILESYSTEM, SYNC_TERCET, SYNC_EACH_FILE } sync; /* how changes are made durable, which depends on DEST's filesystem */
    char snapdir[NAME_MAX + 1]; /* the name of the snapshot directory; empty unless DEST is on Tercet */
    struct plan plan;           /* without items until it is needed */
    uint64_t freeing_until_ns;  /* Until then, the space of snapshots that were just deleted may still come back. */

    /* state/status.json */
    char cluster[40], mirror[MIRROR_NAME_MAX + 1]; /* the source's cluster ID, and the mirror's name */
    uint64_t directory; /* the inode number of the source directory */
    uint32_t without; /* the attributes that are omitted (enum without) */
    struct frame_snapshot copied, pending; /* the snapshot that the tree is a copy of, and the target of the unfinished run */
    bool has_skipped;        /* The copy lacks what state/skipped lists. */
    json_t *witnesses;       /* a sample of the copy's paths, to detect a loss; NULL if none were recorded */
    /*
     * Of the last run that began: whether files may be skipped, because its sender retries them, and whether removed files are moved to
     * DEST/displaced.
     */
    bool may_skip, preserve;
    uint32_t repeat; /* the number of earlier repairs to the same snapshot that have a directory in DEST/displaced */
    enum phase phase;
    uint32_t item; /* In RECEIVING, all data before this item and offset is durable, */
    uint64_t offset, patch_bytes; /* and so much of state/patch. */
};

/* ---- destination.c ---- */

/*
 * Opens and locks the destination. @hello may be NULL, and otherwise must name its source or ask to become it. Call destination_close() in
 * any case.
 */
TC_MUST_CHECK int destination_open(struct destination *d, const struct receiver_options *options, const struct frame_hello *hello);
void destination_close(struct destination *d);
/* Enters @phase, and writes state/status.json. */
TC_MUST_CHECK int destination_save(struct destination *d, enum phase phase);
/* Makes the changes to the items [from, to) durable, which @t finds. With @staged, only the items that are created count. */
TC_MUST_CHECK int destination_sync(struct destination *d, struct plan_tree *t, uint32_t from, uint32_t to, bool staged);
/* Opens the file @name in the state directory as a channel. @flags are those of open(2). */
TC_MUST_CHECK int destination_channel(const struct destination *d, const char *name, int flags, struct channel *ret);
TC_MUST_CHECK int destination_write_plan(const struct destination *d, const char *name, const struct plan *p);
/* *@ret has no items after a failure. */
TC_MUST_CHECK int destination_read_plan(const struct destination *d, const char *name, struct plan *ret);
/* Marks the items of a new plan that have the name of the snapshot directory, or fails if they cannot be skipped. */
TC_MUST_CHECK int destination_accept_plan(struct destination *d);
/* Loads the plan of an interrupted run, with the marks that state/patch has recorded. */
TC_MUST_CHECK int destination_load_plan(struct destination *d);
/* Is errno a refusal of one file, which this run may skip? */
bool destination_refuses(const struct destination *d);
/* Returns 0, 1 with errno set if some of the item's attributes must be skipped, or -1 with errno set and no message. */
TC_MUST_CHECK int destination_set_attributes(const struct destination *d, int dir, const char *name, const struct item *it);
/* Deletes what a run has left in the state directory. */
TC_MUST_CHECK int destination_clear(struct destination *d);
/* Deletes everything in @dir. Returns 0, or -1 with errno set and no message. */
TC_MUST_CHECK int empty_directory(int dir);

/* ---- destination_copy.c ---- */

/* The tree is about to change, or belongs to another source. This does not save the status. */
void destination_forget_copy(struct destination *d);
/* The plan has been applied. Records the copy and what it lacks, and enters FINISHING. */
TC_MUST_CHECK int destination_record_copy(struct destination *d);
/* Returns 1 if the tree has no entries, 0 if it has, or -1. */
TC_MUST_CHECK int destination_is_empty(const struct destination *d);
/* Reads the list of skipped files. The caller ends with plan_fini() in any case. */
TC_MUST_CHECK int destination_skipped(const struct destination *d, struct plan *ret);
/* Reads that list too, and sets *@ret_loss to NULL or to a text, which the caller frees, that says what the copy has lost. */
TC_MUST_CHECK int destination_inspect(const struct destination *d, struct plan *ret_skipped, char **ret_loss);
/* Fails unless the tree is a complete copy. All skipped files but the first, which the message names, get a note. */
TC_MUST_CHECK int destination_require_copy(const struct destination *d);

/* ---- destination_setup.c ---- */

/* Fails unless DEST is empty or was a destination before. Then creates its directories. */
TC_MUST_CHECK int destination_create(const struct destination *d);
/* Fails if the filesystem cannot store something that @without does not list. */
TC_MUST_CHECK int destination_probe(const struct destination *d, uint32_t without);
/* For a run that cannot skip files: tries the sizes and extended attributes on a scratch file, so that none is refused halfway through. */
TC_MUST_CHECK int destination_rehearse(const struct destination *d);
/* Deletes the snapshots that have expired. */
TC_MUST_CHECK int destination_expire(struct destination *d);
/* Fails if another run would exceed the number of snapshots that a destination may have. */
TC_MUST_CHECK int destination_may_snapshot(const struct destination *d);
/* Takes a snapshot if one is due, deletes the expired ones and runs the --after command. */
TC_MUST_CHECK int destination_snapshot(struct destination *d);

/* ---- destination_lock.c ---- */

/* Fails if DEST is in a versioned directory, or cannot have the locked snapshots that the options ask for. */
TC_MUST_CHECK int destination_check_protection(const struct destination *d);
/* Locks the snapshot @name of DEST as the options say, from now on. */
TC_MUST_CHECK int destination_lock_snapshot(const struct destination *d, const char *name);

/* ---- stage.c: the phase RECEIVING ---- */

struct stage {
    struct destination *d; /* NULL unless a run is being received */
    struct plan_tree tree, old_tree;
    struct channel patches;
    uint32_t item;   /* The items before it are complete, */
    uint64_t offset; /* and so much of it. */
    int fd;          /* of that item if it is a new file, of its old copy if it is ITEM_WHOLE, or -1 */
    uint64_t item_start;  /* the size of state/patch before that item */
    uint64_t item_bytes;  /* of its data that were stored, or discarded since it was skipped */
    uint64_t room, inodes; /* what may be used before the free space is checked again */
    uint64_t unsynced, synced_ns; /* the bytes stored since the last checkpoint, and its time */
};
/* Continues from the position that @d has recorded. */
TC_MUST_CHECK int stage_begin(struct stage *s, struct destination *d);
/* Returns 1, once for an item, if the sender should be told that its data is being discarded. */
TC_MUST_CHECK int stage_data(struct stage *s, const struct frame_data *data);
/* The sender cannot read the item. */
TC_MUST_CHECK int stage_unreadable(struct stage *s, const struct frame_skip *skip);
/* Makes the staged data durable, and records the position from which an interrupted run resumes. */
TC_MUST_CHECK int stage_checkpoint(struct stage *s);
/* Completes the remaining items and enters DETACHING. */
TC_MUST_CHECK int stage_commit(struct stage *s, struct wire_str settings);
void stage_end(struct stage *s);

/* Is it created in state/new under its number, as opposed to inside a new directory? A file with links must not depend on one name. */
static inline bool item_is_staged_top(const struct plan *p, uint32_t index)
{
    const struct item *it = &p->items[index];

    return item_is_created(it) && (it->is_linked || !item_is_created(&p->items[it->at[NEW].dir]));
}

/* ---- apply.c: the later phases ---- */

/* Completes a run whose data has all arrived. It does nothing in the phases IDLE and RECEIVING. */
TC_MUST_CHECK int destination_complete(struct destination *d);
/* The directory in DEST that gets what the run to @target displaces. It exists only if there is something. */
const char *displaced_path(const struct destination *d, struct frame_snapshot target, char out[64]);
/* Chooses that directory for a new run, and moves into it what an unfinished run has taken out of the tree. */
TC_MUST_CHECK int displaced_begin(struct destination *d, struct frame_snapshot target);

/* ---- receive.c ---- */

/* Serves one sender on standard input and output. *@ret_reported says whether a failure has been sent to it. */
TC_MUST_CHECK int mirror_serve(const struct receiver_options *options, bool *ret_reported);
