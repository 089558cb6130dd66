/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The "manifest" is the list of parts in a CompleteMultipartUpload request. This module parses it, checks it against the stored parts
 * (order, ETags, checksums and the minimum size of 5 MiB), and derives the object's size, ETag and checksum, and whether its data is
 * already contiguous. It does no I/O.
 */
#pragma once

#include "gateway/s3/objects/scan.h"
#include "gateway/s3/protocol/xml.h"

/* Zero-initialize. */
struct s3_manifest {
    struct s3_manifest_part {
        unsigned number;
        const struct s3_xml *element;   /* borrowed from the document */
        const struct s3_object *stored; /* borrowed from the scan */
    } *parts;
    unsigned n;
    char etag[S3_ETAG_SIZE]; /* of the object, without quotes */
    uint64_t size;
    bool in_place; /* the parts are in the data file, from its start and without gaps */
};

/* Reads a CompleteMultipartUpload document, which may be NULL. */
enum s3_error s3_manifest_parse(struct s3_manifest *m, const struct s3_xml *document);
/* Finds each part among the stored ones, which are sorted. */
enum s3_error s3_manifest_match(struct s3_manifest *m, const struct s3_item *stored, unsigned n_stored);
/* Sets the ETag, checksum and part sizes of the object in @record. The request's @headers may state its checksum and size. */
enum s3_error s3_manifest_record(const struct s3_manifest *m, const struct s3_fields *upload, const struct s3_fields *headers,
                                 struct s3_fields *record);
void s3_manifest_fini(struct s3_manifest *m);
