/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes, reads, lists and deletes the fragments of this node, as blocking calls on a fiber. Results belong to the fiber. What a call has
 * reported is durable, and only what is durable is shown. Calls for the same fragment may overlap. The store knows nothing of maps.
 * A fiber may be abandoned during a call only if the store is closed in the same step.
 */
#pragma once

#include "common/fiber/fiber.h"
#include "storage/chunks/block_mask.h"
#include "storage/chunks/chunk_fragments.h"

struct fragment_row {
    struct fragment_key key;
    struct slice header; /* empty if the row was lost, until fragment_read() finds the copy in the file */
    bool intact;         /* It is neither a placeholder nor known to be corrupt. */
};

/* A condition that is tested in the step in which a change is journaled. @row is NULL if there is none. An error prevents the change. */
struct fragment_guard {
    int (*check)(void *arg, const struct fragment_row *row); /* may be NULL */
    void *arg;
};

/*
 * Stores @data in a new file, which replaces any earlier one. If @data is NULL, it only makes sure that there is a row with @header, and
 * keeps any file. Errors: INVAL if the header does not belong to the key, CHUNK_CORRUPT if the data does not match the header, FENCED for
 * an inode that has been deleted (chunk_store_removed()), NOSPC, IO, AGAIN, and that of the guard. Without data, @header may be empty.
 */
TC_MUST_CHECK int fragment_write(struct fiber *f, struct chunk_store *cs, const struct fragment_key *key, struct slice header,
                                 struct buf *data, struct fragment_guard guard);
/*
 * The same for @data that has only the blocks @intact, and zeros for the others. Unless it matches its hash even so, the fragment counts
 * as corrupt. This fails with CHUNK_CORRUPT if the earlier file has ever had another block, because a read error may pass.
 */
TC_MUST_CHECK int fragment_write_blocks(struct fiber *f, struct chunk_store *cs, const struct fragment_key *key, struct slice header,
                                        struct buf *data, const struct block_mask *intact, struct fragment_guard guard);
/*
 * Reads a fragment from the disk, even if it was corrupt before, and checks it against its hash. The row records the outcome, and always
 * keeps its file. Errors: NOENT if there is no row, CHUNK_CORRUPT for a corrupt fragment or a placeholder, and others that prove nothing.
 */
TC_MUST_CHECK int fragment_read(struct fiber *f, struct chunk_store *cs, const struct fragment_key *key, struct buf **ret_data);
/* The same for some blocks, which are checked against the row's checksums. It may use the page cache, so it confirms nothing. */
TC_MUST_CHECK int fragment_read_range(struct fiber *f, struct chunk_store *cs, const struct fragment_key *key, uint32_t first,
                                      uint32_t count, struct buf **ret_data);
/* The same, but this fails with CHUNK_CORRUPT only if none of the blocks is intact. The others are zeros. */
TC_MUST_CHECK int fragment_read_blocks(struct fiber *f, struct chunk_store *cs, const struct fragment_key *key, uint32_t first,
                                       uint32_t count, struct buf **ret_data, struct block_mask *ret_intact);
/*
 * Returns 1 if the file's copy of the header was corrupt, after trying to write the file again, and otherwise 0 or an error that proves
 * nothing. @data is what fragment_read() has just returned.
 */
int fragment_check_trailer(struct fiber *f, struct chunk_store *cs, const struct fragment_key *key, struct buf *data);
/* Deletes the row, if there is one, and then the file. This also works on a full disk. */
TC_MUST_CHECK int fragment_drop(struct fiber *f, struct chunk_store *cs, const struct fragment_key *key, struct fragment_guard guard);

/* Returns false only if the table certainly has no row. This takes constant time. */
bool fragments_present(const struct chunk_store *cs);

/* How much of the first key all rows of a listing share. */
enum fragment_range { FRAGMENTS_ALL, FRAGMENTS_OF_GROUP, FRAGMENTS_OF_INODE, FRAGMENTS_OF_SPAN };

struct fragment_page {
    struct fragment_row *rows;
    uint32_t n;
    bool more; /* It is not empty, and the listing continues at fragment_key_after() of the last row. */
};

/*
 * Lists about 128 rows or 128 KiB of headers from @from on, and never ends within a stripe. It first waits for every change whose guard
 * has passed, so after chunk_store_removed() it shows all the rows that the inode will have.
 */
TC_MUST_CHECK int fragment_list(struct fiber *f, struct chunk_store *cs, const struct fragment_key *from, enum fragment_range range,
                                struct fragment_page *ret);

/* Returns the first possible key after all fragments of the stripe of @key. */
static inline struct fragment_key fragment_key_after(struct fragment_key key)
{
    key.position = UINT8_MAX;
    return key;
}

/* Returns a number that changes, durably, whenever the table may have lost rows. It is 0 until that has happened. */
uint64_t fragment_losses(const struct chunk_store *cs);
