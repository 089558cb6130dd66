/* SPDX-License-Identifier: Apache-2.0 */
/* What the files of a rescue share. rescue.c walks the directory, and the others handle one fragment or one chunk. */
#pragma once

#include "storage/rescue/rescue.h"
#include "storage/stripes/holders.h"

struct rescue {
    struct storage_server *s;
    struct rescue_options options;
    struct rescue_report report;
};

/* These add their outcome to the report. They return an error only if the whole rescue must end. */
TC_MUST_CHECK int rescue_fragment(struct fiber *f, struct rescue *r, const struct fragment_row *row);
TC_MUST_CHECK int rescue_chunk(struct fiber *f, struct rescue *r, const struct chunk_key *key);
/* Saves those blocks of the live chunk that are @wanted and can be read. */
TC_MUST_CHECK int rescue_save(struct fiber *f, struct rescue *r, const struct chunk_key *key, const bool *wanted);
