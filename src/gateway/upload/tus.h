/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parses the headers of tus 1.0, the HTTP protocol for resumable uploads, and converts the stored state of such an upload to and from JSON.
 * It does no I/O; tus_serve.c handles the requests.
 */
#pragma once

#include "common/wire/schema.h"

#define TUS_METADATA_MAX 8192 /* of a header: a path in base64, and more */

/* Parses a decimal number that consists only of digits. */
TC_MUST_CHECK bool tus_number(const char *text, uint64_t *ret);
/* Whether the text has the form of Upload-Metadata: "key base64,key base64,key". */
TC_MUST_CHECK bool tus_metadata_good(const char *metadata);
/* Returns the decoded value of @key in valid metadata, which the caller frees, or NULL if it is missing or contains a NUL. */
char *tus_metadata_get(const char *metadata, const char *key);

/* It is stored as an extended attribute of a file beside the temporary one (tus_serve.c). */
struct tus_state {
    uint64_t length, offset; /* The data up to the offset is durable. */
    bool only_new;           /* it must not replace a file */
    struct expected expect;  /* what must hold of the file that it replaces */
    char *user;              /* who created it; nobody else may continue it */
    char *metadata;          /* Upload-Metadata as the client sent it, or "" */
};
/* The caller frees the result. */
char *tus_state_text(const struct tus_state *s);
TC_MUST_CHECK bool tus_state_parse(const void *data, size_t len, struct tus_state *ret);
void tus_state_fini(struct tus_state *s);
