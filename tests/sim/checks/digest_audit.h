/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks the incrementally maintained digest of a placement group against a listing of its chunks (PROTOCOL 6.6). If the chunks cannot be
 * listed, the result is all zeros and reports no error.
 */
#pragma once

#include "storage/chunks/chunk_digests.h"

struct digest_audit {
    uint64_t digest;  /* before the listing, which would correct it */
    uint64_t listing; /* a hash of the listed chunks, in order */
    bool wrong;
};

static inline struct digest_audit digest_audit(struct chunk_store *cs, uint32_t pg)
{
    struct digest_audit audit = {0};
    uint64_t empty = chunk_listed_digest(NULL, 0, &(struct chunk_pair){0}), recounted;
    struct chunk_digest page[2];
    struct chunk_key after;
    bool eof = false, damaged = false;

    audit.digest = chunk_store_digest(cs, pg, NULL);
    for (bool first = true; !eof; first = false) {
        uint32_t n = ARRAY_SIZE(page);

        if (chunk_store_manifest(cs, pg, first ? NULL : &after, page, &n, &eof) < 0)
            return (struct digest_audit){0};
        for (uint32_t i = 0; i < n; i++) {
            after = page[i].key;
            damaged = damaged || page[i].damaged;
            if (page[i].digest != empty) /* A chunk whose first write is under way can have an empty row. */
                audit.listing = (audit.listing * 31 + after.ino) * 1000003 + after.index + page[i].digest;
        }
    }
    recounted = chunk_store_digest(cs, pg, NULL);
    audit.wrong = audit.digest ? damaged || recounted != audit.digest : !damaged && !recounted;
    return audit;
}
