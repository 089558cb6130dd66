/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads a metadata dump or backup and loads it into new metadata servers, for `tercet meta load` and `tercet rebuild`.
 *
 * A dump is a header followed by the key-value rows of the metadata database, and a backup is a dump that is kept on the storage nodes. The
 * whole file is verified first. The empty servers are then formatted with the identity of the dump's cluster, and the rows are sent to
 * their leader as Raft log entries. A load is refused while another server still runs with this cluster's metadata, and an interrupted load
 * resumes when it is run again. The module also converts between a dump and a local database, for replaying a log onto a backup.
 */
#pragma once

#include <stdio.h>

#include "cli/recovery/restore.h"
#include "cli/tercet.h"
#include "common/store/dump_file.h"

/* A dump file that has been opened and verified. */
struct dump_input {
    FILE *f;
    struct buf *first; /* the start of the file, from which the header borrows */
    struct wire_arena arena;
    struct dump_head head;
    uint8_t *row; /* the row that was read last */
    size_t row_size;
    uint64_t id;
    struct buf *meta; /* the value of the row with the key `a`, which holds the cluster-wide state */
    struct fsm_store *stores;
    uint32_t n_stores;
    uint32_t replicas; /* the lowest replication factor of any placement group in the dump */
    bool has_locked_snapshots;
    /* The caller sets these before load_run(). */
    struct buf *map; /* from stores_map_for_restore() */
    bool snapshots;  /* whether the dump's snapshots are loaded too (PROTOCOL 17.5) */
};

/* Takes @f and checks all of it. Returns NULL, or what is wrong with it. End with dump_input_fini() in either case. */
const char *dump_input_open(FILE *f, struct dump_input *in);
void dump_input_fini(struct dump_input *in);
/* These return what the dump says about the storage nodes, for stores_map_for_restore(), and the feature level that loading it needs. */
struct older_state dump_input_state(const struct dump_input *in, enum placement placement);
uint32_t dump_input_level(const struct dump_input *in);

/* These convert between a dump and a database, and return 0 or a negative error. They leave the file ready to be read. */
struct fsm;
struct kv;
TC_MUST_CHECK int dump_input_to_kv(struct dump_input *in, struct kv *kv);
TC_MUST_CHECK int dump_write_kv(FILE *f, struct fsm *fsm, struct kv *kv);

/* These return 0, or an exit status after printing the reason. */

/* Checks that the servers of @c can take the dump, and changes nothing. *@ret_begun is set if an interrupted load has formatted them. */
int load_check(struct context *c, const struct dump_input *in, bool *ret_begun);
/* Returns once a leader serves the loaded metadata. */
int load_run(struct context *c, struct dump_input *in, bool begun);
/* tercet meta load. Unless @as_dumped, a newer state on the storage nodes takes the place of the dump. */
int meta_load_file(struct context *c, const char *file, enum placement placement, bool as_dumped);
