/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The directory that receives a mirror (DISK_FORMAT.md). A run moves through these phases, each of which can be repeated and is recorded
 * only when the one before is durable (PROTOCOL 18.7):
 *
 *   IDLE -> RECEIVING -> DETACHING -> ATTACHING -> FINISHING -> IDLE
 *           tree is old  `---- tree is neither ---'  tree is new
 */
#pragma once

#include <limits.h>

#include "cli/mirror/channel.h"
#include "namespace/mirror_name.h"

#define KEEP_DEFAULT_S (UINT64_C(30) * 86400)
#define KEEP_UNKNOWN UINT64_MAX /* take snapshots, but delete none */

/* What the receiver's command line says. No message from the sender can change it. */
struct receiver_options {
    const char *path;
    uint64_t keep_s;   /* how long snapshots are retained on Tercet; 0: take none */
    const char *after; /* a shell command that follows each run, or NULL */
};

enum phase { PHASE_IDLE, PHASE_RECEIVING, PHASE_DETACHING, PHASE_ATTACHING, PHASE_FINISHING };

struct destination {
    struct receiver_options options;
    int root, state, lock, tree, held, fresh; /* DEST, state, state/lock, tree, state/held, state/new */
    enum { SYNC_FILESYSTEM, SYNC_TERCET, SYNC_EACH_FILE } sync;
    char snapdir[NAME_MAX + 1]; /* empty unless it is on Tercet */
    struct plan plan;           /* without items until it is needed */

    /* state/status.json */
    char cluster[40], mirror[MIRROR_NAME_MAX + 1];
    uint64_t directory;
    uint32_t without;
    struct frame_snapshot copied, pending;
    enum phase phase;
    uint32_t item; /* In RECEIVING, all data before this item and offset is durable, */
    uint64_t offset, patch_bytes; /* and so much of state/patch. */
};

/* ---- destination.c ---- */

/* Opens and locks it. @hello may be NULL, and otherwise must name its source or ask to become it. Call destination_close() in any case. */
TC_MUST_CHECK int destination_open(struct destination *d, const struct receiver_options *options, const struct frame_hello *hello);
void destination_close(struct destination *d);
TC_MUST_CHECK int destination_save(struct destination *d, enum phase phase);
/* Makes the changes to the items [from, to) durable, which @t finds. With @staged, only the items that are created count. */
TC_MUST_CHECK int destination_sync(struct destination *d, struct plan_tree *t, uint32_t from, uint32_t to, bool staged);
/* Opens the file @name in the state directory as a channel. @flags are those of open(2). */
TC_MUST_CHECK int destination_channel(const struct destination *d, const char *name, int flags, struct channel *ret);
TC_MUST_CHECK int destination_load_plan(struct destination *d);
/* Deletes what a run has left in the state directory. */
TC_MUST_CHECK int destination_clear(struct destination *d);
/* Deletes everything in @dir. Returns 0, or -1 with errno set and no message. */
TC_MUST_CHECK int empty_directory(int dir);

/* ---- destination_setup.c ---- */

/* Fails unless DEST is empty or was a destination before. Then creates its directories. */
TC_MUST_CHECK int destination_create(const struct destination *d);
/* Fails if the filesystem cannot store something that @without does not list. */
TC_MUST_CHECK int destination_probe(const struct destination *d, uint32_t without);
/* Tries the sizes and extended attributes of the plan on a scratch file, so that the filesystem does not refuse them halfway through. */
TC_MUST_CHECK int destination_rehearse(const struct destination *d);
/* Deletes the snapshots that have expired. */
TC_MUST_CHECK int destination_expire(const struct destination *d);
/* Fails if another run would exceed the number of snapshots that a destination may have. */
TC_MUST_CHECK int destination_may_snapshot(const struct destination *d);
/* Takes a snapshot if one is due, deletes the expired ones and runs the --after command. */
TC_MUST_CHECK int destination_snapshot(const struct destination *d);

/* ---- stage.c: the phase RECEIVING ---- */

struct stage {
    struct destination *d; /* NULL unless a run is being received */
    struct plan_tree tree;
    struct channel patches;
    uint32_t item;   /* The items before it are complete, */
    uint64_t offset; /* and so much of it. */
    int fd;          /* of that item if it is a new file, or -1 */
    uint64_t unsynced, synced_ns;
};
/* Continues from the position that @d has recorded. */
TC_MUST_CHECK int stage_begin(struct stage *s, struct destination *d);
TC_MUST_CHECK int stage_data(struct stage *s, const struct frame_data *data);
TC_MUST_CHECK int stage_checkpoint(struct stage *s);
/* Completes the remaining items and enters DETACHING. */
TC_MUST_CHECK int stage_commit(struct stage *s, struct wire_str settings);
void stage_end(struct stage *s);

/* Is it created in state/new under its number, as opposed to inside a new directory? */
static inline bool item_is_staged_top(const struct plan *p, uint32_t index)
{
    return item_is_created(&p->items[index]) && !item_is_created(&p->items[p->items[index].at[NEW].dir]);
}

/* ---- apply.c: the later phases ---- */

/* Completes a run whose data has all arrived. It does nothing in the phases IDLE and RECEIVING. */
TC_MUST_CHECK int destination_complete(struct destination *d);

/* ---- receive.c ---- */

/* Serves one sender on standard input and output. *@ret_reported says whether a failure has been sent to it. */
TC_MUST_CHECK int mirror_serve(const struct receiver_options *options, bool *ret_reported);
