/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the JSON files of mirrors (definitions, status.json and settings.json), which people may have edited, and validates them against a
 * table of fields. Validation also normalizes the document, for example by converting a quoted number. A value is either understood or
 * named in an error, so after document_check() json_u64() and json_text() return their fallback only for an optional key that is absent.
 */
#pragma once

#include "mirror/support.h"

enum field_type {
    FIELD_TEXT,
    FIELD_NUMBER,        /* a whole number; "3600" and 3600.0 are converted */
    FIELD_NUMBER_OR_ALL, /* the same, or "all" */
    FIELD_FLAG,
    FIELD_OBJECT,
    FIELD_LIST, /* of objects */
};

/* A table of fields ends with a NULL key. */
struct field {
    const char *key;
    enum field_type type;
    bool required;               /* An optional text or object may also be null, which removes it. */
    uint64_t max;                /* of a number; 0: any */
    const struct field *members; /* of an object, or of each object in a list */
};

/*
 * Reads the object in the file @name, which messages call @shown. Returns NULL with a message on failure; errno is then EBADMSG if the
 * content is at fault. A file that does not exist leaves ENOENT and no message.
 */
json_t *document_read(int dir, const char *name, const char *shown);
/* With @warn_unknown, a key that is not in @fields, and may be misspelled, gets a warning on standard error. */
TC_MUST_CHECK int document_check(json_t *doc, const struct field *fields, const char *shown, bool warn_unknown);
