/* SPDX-License-Identifier: Apache-2.0 */
/* What tus 1.0 has in headers, and what is remembered of an upload. Pure. */
#pragma once

#include "common/wire/schema.h"

#define TUS_METADATA_MAX 8192 /* of a header: a path in base64, and more */

/* Digits alone. */
TC_MUST_CHECK bool tus_number(const char *text, uint64_t *ret);
/* Is it as Upload-Metadata has to be: "key base64,key base64,key"? */
TC_MUST_CHECK bool tus_metadata_good(const char *metadata);
/* The value of @key in good metadata, decoded. NULL: there is none, or it has a NUL in it. Returns: caller frees. */
char *tus_metadata_get(const char *metadata, const char *key);

/* Kept as an attribute of a file beside the hidden one. */
struct tus_state {
    uint64_t length, offset; /* offset: up to here it is durable */
    bool only_new;           /* it must not replace a file */
    struct expected expect;  /* what must hold of the file that it replaces */
    char *user;              /* who began it; nobody else may go on */
    char *metadata;          /* as the client gave it, "": none */
};
/* Returns: caller frees. */
char *tus_state_text(const struct tus_state *s);
TC_MUST_CHECK bool tus_state_parse(const void *data, size_t len, struct tus_state *ret);
void tus_state_fini(struct tus_state *s);
