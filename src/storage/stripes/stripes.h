/* SPDX-License-Identifier: Apache-2.0 */
/* What the rest of a storage node sees of stripes (PROTOCOL 23.7). In a cluster without classes, nothing here has any work. */
#pragma once

#include "common/wire/messages/losses.h"
#include "storage/chunks/chunk_fragments.h"
#include "storage/server/server_int.h"
#include "storage/stripes/encode/shifts.h"

struct stripes {
    struct env_queue queue;         /* for coding */
    uint32_t serving;               /* requests of other nodes that have a fiber */
    uint64_t serving_bytes;         /* their payloads */
    uint32_t sealing;               /* SEAL requests that have a fiber */
    uint32_t audits;                /* requests of commands that have one */
    struct shifts shifts;
    struct finder *finder;
    struct fragment_repair *repair;
    struct former_holder *former;
    struct removed_layouts *removed;
    struct stripe_reader *reader;
};

void stripes_open(struct storage_server *s);
void stripes_close(struct storage_server *s); /* after the fibers have been abandoned */
void stripes_map_changed(struct storage_server *s);

/* holder.c */
void handle_fragment(struct request *q);

/* seal.c */
void handle_seal(struct request *q);

/* encoder.c */
/* Runs one round. Returns 0 if nothing is left to do, except for data that is not idle yet. After any error, it must be repeated later. */
TC_MUST_CHECK int encode_span(struct fiber *f, struct storage_server *s, const struct span_encode_req *req, struct span_encode_res *res);
/* Runs a round in which this node's former replicas supply the bytes of lost stripes. The caller finds out whether that has helped. */
void rescue_span(struct fiber *f, struct storage_server *s, uint64_t ino, uint32_t span);
/* The same with @bytes, which may be those of the chunk @id. */
void supply_span(struct fiber *f, struct storage_server *s, struct chunk_id id, const struct buf *bytes);
/* Runs a round, and returns whether the span has lost data, but all that can still be read of it is in stripes that are not broken. */
bool salvage_span(struct fiber *f, struct storage_server *s, uint64_t ino, uint32_t span);

/* finder.c, finder_rounds.c */
void finder_open(struct storage_server *s);
void finder_close(struct storage_server *s);
void finder_map_changed(struct storage_server *s);
void finder_scrub_ended(struct storage_server *s, uint64_t at); /* Each new time starts a walk. */
void finder_on_beat(struct storage_server *s, const struct store_beat_res *res);
void handle_span_encode(struct request *q);
void finder_write_served(struct storage_server *s, uint32_t bytes, uint64_t ns); /* for a client */
bool finder_has_writers(const struct storage_server *s); /* whether clients are sending it small writes */
/* Puts a span on this node's work list, so that an encoder looks at it. */
void finder_note(struct storage_server *s, uint64_t ino, uint32_t span);
/* The listed spans that have a stub without a readable stripe, and whether each has a chunk in @list. */
uint64_t finder_unreadable_spans(const struct storage_server *s);
bool finder_spans_are_acknowledged(struct fiber *f, struct storage_server *s, const struct loss_list *list);
/* Lists a chunk whose bytes a rejoining node has kept as if it had copied them, because it may have missed their SEAL. */
void finder_note_kept(struct storage_server *s, const struct chunk_key *key);

/* fragment_repair.c */
/* Whether this node is in C1 of @group, but may lack rows that it should have (PROTOCOL 23.8). */
bool holder_has_gap(const struct storage_server *s, uint64_t group);
/* Adds the holder groups in which it has a gap, or lacks a fragment of a stripe that is not salvaged. */
void holder_list_lagging(const struct storage_server *s, struct lagging *to);
/* Whether this node has found the stripe of its corrupt fragment beyond repair, and salvage_span() has held for it. */
bool fragment_is_salvaged(const struct storage_server *s, const struct fragment_key *key);
/* This node has a corrupt fragment or a placeholder in @group. */
void fragment_repair_note(struct storage_server *s, uint64_t group);

/* former_holder.c */
void former_holder_open(struct storage_server *s);
void former_holder_close(struct storage_server *s);
void former_holder_map_changed(struct storage_server *s);
/* This node may have a fragment in @group whose position is not its own. */
void former_holder_note(struct storage_server *s, uint64_t group);
/* Returns how many such fragments it has if all of them are unreadable, so that a drain need not wait for them. Otherwise it returns 0. */
uint32_t former_holder_last_resorts(const struct storage_server *s, uint64_t group);
/* Whether it keeps them only because of a pause, or as last resorts. A drain need not wait for those either. */
bool former_holder_is_spare(const struct storage_server *s, uint64_t group);
/* Returns the epoch of the last pause in which it has handed over all such fragments, or 0. */
uint64_t former_holder_handed_over(const struct storage_server *s);

/* removed_layouts.c */
void removed_layouts_open(struct storage_server *s);
void removed_layouts_close(struct storage_server *s);
void removed_layouts_map_changed(struct storage_server *s);

/* audit.c */
void handle_stripe_audit(struct request *q);
/* Whether every stub of the span, on every replica, is in a stripe whose holders have all just read their fragments. */
bool span_stubs_are_confirmed(struct fiber *f, struct storage_server *s, uint64_t ino, uint32_t span);

/* fragment_trim.c */
/* Deletes the fragments of the inodes whose final trims are among @items, which the leader sent under the map epoch @sent. */
TC_MUST_CHECK int fragments_trim(struct fiber *f, struct storage_server *s, const struct gc_item *items, uint32_t n, uint64_t sent);
/* Whether a pause has begun since then, so that the inodes may be alive again. */
bool trim_is_fenced(const struct storage_server *s, uint64_t sent);

/* Whether the inode is dead, and no snapshot or clone sees it. */
static inline bool trim_is_final(const struct gc_item *it)
{
    return it->size == 0 && it->epoch == UINT64_MAX && !it->kept.n;
}
