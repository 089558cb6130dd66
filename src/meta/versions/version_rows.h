/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rows of TAB_VERSIONS, which docs/internals/DISK_FORMAT.md describes. The rows of a key are sorted newest first, for listings. They
 * are also linked to each other, so that an entry needs no iterator, and its cost does not depend on how many versions exist or were
 * deleted. An entry sees its own changes.
 *
 * These functions keep `version` of the inodes and `version_rows` of the versioned directory up to date. A row that is not the file at its
 * path counts toward that directory's usage; whoever gives a version a name or takes it away calls version_usage().
 */
#pragma once

#include "meta/fsm/fsm_int.h"
#include "meta/versions/protected_tree.h"
#include "meta/versions/versions.h"
#include "namespace/version_id.h"

/* The second byte of a row's key. */
enum versions_table {
    VERSIONS_ALIASES = 'a', /* directory, key, ID -> sequence number; the ID 0 leads to the newest row */
    VERSIONS_INODES = 'i',  /* inode -> directory, key */
    VERSIONS_ROOTS = 'r',   /* directory: the top of a protected tree */
    VERSIONS_ROWS = 'v',    /* directory, key, sequence number */
    VERSIONS_WAITING = 'w', /* directory: it is being restored, and was the top of a protected tree */
};

struct version_key {
    struct inode *root;
    uint32_t n;
    char text[VERSION_KEY_MAX + 1]; /* The spare byte is for positions between keys. */
};

struct version_row {
    uint64_t seq, id;      /* 0: there is no such row */
    uint64_t ino;          /* 0: a delete marker */
    uint64_t time, superseded;
    uint64_t older, newer; /* sequence numbers, or 0 */
    uint64_t gap_from, hole_from, hole_to; /* as in version_item */
    uint64_t origin;       /* of a restored copy: the sequence number of the first row that had this content */
};

/* The key of a row in the database, which is too long for a struct key. */
enum { LONG_KEY_HEAD = 10, LONG_KEY_TAIL = 9 };
struct long_key {
    size_t n;
    uint8_t b[LONG_KEY_HEAD + VERSION_KEY_MAX + 1 + LONG_KEY_TAIL];
};

struct key key_versions(enum versions_table table, uint64_t ino);
/* Higher numbers sort first. The result points into @room. */
struct slice long_key_of(enum versions_table table, const struct version_key *k, uint64_t number, struct long_key *room);
/* Decodes a row of VERSIONS_ROWS. *@ret_key points into @key. A corrupt row sets io_error, and the result is then zero. */
struct version_row version_row_decode(struct fsm *f, struct slice key, struct slice value, struct wire_str *ret_key);

/* Sets @out to the key of @name in @dir, which is at or below @root. Returns false if S3 cannot write it. @name may be empty. */
bool version_key_at(struct fsm *f, struct inode *root, const struct inode *dir, struct wire_str name, struct version_key *out);
/* The same for a file that has a row. It fails only together with the entry. */
bool version_key_of(struct fsm *f, const struct inode *in, struct version_key *out);
/* Iterates over the inodes that have rows, from the number @from on. Searches for files need this, because most have no name. */
struct kv_iter *version_inodes(struct fsm *f, struct row_bounds *bounds, uint64_t from);
uint64_t version_inode_at(struct kv_iter *it);

struct version_row version_row_get(struct fsm *f, const struct version_key *k, uint64_t seq);
/* Returns the row @id, or the newest one if @id is 0. */
struct version_row version_row_find(struct fsm *f, const struct version_key *k, uint64_t id);
/* Adds the newest row, for @in or for a marker if that is NULL. Returns its ID, which is @alias unless that is 0 or taken. */
uint64_t version_row_append(struct fsm *f, const struct version_key *k, struct inode *in, uint64_t alias, uint64_t time);
/* Stores a changed row. It does nothing for one that does not exist. */
void version_row_save(struct fsm *f, const struct version_key *k, const struct version_row *row);
/* Notes in @row that it may not have been current between these times. Several such intervals are merged. */
void version_row_doubt(struct version_row *row, uint64_t from, uint64_t to);
/* Gives the row of @in to its nameless @clone. */
void version_row_pass(struct fsm *f, const struct version_key *k, struct inode *in, struct inode *clone);
/* Returns the row's inode, which the caller must dispose of, or NULL for a marker. */
struct inode *version_row_remove(struct fsm *f, const struct version_key *k, uint64_t seq);
/* Adds the version @in, or a marker, to the usage of the versioned directory if @sign is 1, and subtracts it if that is -1. */
void version_usage(struct fsm *f, const struct version_key *k, const struct inode *in, int sign);

static inline struct fsm_below version_weight(const struct inode *in)
{
    return (struct fsm_below){.bytes = in->size, .files = 1};
}

/* ---- fsm_version_keep.c ---- */
/* Gives the file at the key a row, under the ID that it has. If it has other names, the row gets a clone, and this name must go next. */
void version_adopt(struct fsm *f, const struct version_key *k, struct inode *in);

/* ---- fsm_version_rowless.c ---- */
/* Call this when a key has lost its last @row. @dir is the deepest directory of its path that exists. */
void versions_note_last_row(struct fsm *f, struct inode *dir, const struct version_row *row);

/* ---- fsm_version_barrier.c ---- */
/* The barrier of a version's copy, which must also respect that of the @later version that was deleted last. That may be 0. */
uint64_t version_barrier_join(uint64_t own, uint64_t later);
/* Call this when the newest version of @k is about to lose its name in @dir. */
void version_leaves(struct fsm *f, const struct version_key *k, const struct inode *dir);
/*
 * Call this when @in, which stopped being current at @superseded, enters @dir or its trash. @is_own says that @dir has the path that its
 * directory had. Returns true if it has lost permissions.
 */
bool version_enters(struct fsm *f, const struct version_key *k, const struct inode *dir, bool is_own, struct inode *in,
                    uint64_t superseded);

/* ---- fsm_version_copy.c: for VERSIONING_RESTORE. @current is the file at the key, or NULL. ---- */
/* May the user of @req put a copy of @version into @dir, and is that possible? */
int version_copy_check(struct fsm *f, const struct versioning_req *req, struct inode *dir, struct inode *current,
                       const struct inode *version);
/* Returns the copy, which has neither a name nor a row yet. @out_closed says whether it is less public than @version. */
struct inode *version_copy_make(struct fsm *f, const struct version_key *k, const struct inode *current, const struct inode *version,
                                bool *out_closed);
