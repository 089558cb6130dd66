/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Bodies of type multipart/form-data (RFC 7578), read as they come, in pieces of any length. Pure.
 *
 *   preamble ──► (FORM_PART ──► FORM_DATA ... ──► FORM_PART_END) ... ──► FORM_END ──► what follows is ignored
 */
#pragma once

#include "common/base/base.h"

#define FORM_BOUNDARY_MAX 200
#define FORM_LINE_MAX 8192 /* of a part's headers: a path, each byte written as three */

enum form_event {
    FORM_MORE,     /* the piece is used up */
    FORM_PART,     /* a part begins: its name, filename and type are known */
    FORM_DATA,     /* @ret_data, in the piece or in the parser, good until the next call */
    FORM_PART_END,
    FORM_END,
    FORM_BAD,      /* form->why says what is wrong; it cannot go on */
};

struct form {
    char delimiter[4 + FORM_BOUNDARY_MAX + 1]; /* "\r\n--" in front */
    size_t delimiter_len, matched;             /* matched: what came last looks like so much of it */
    enum { FORM_AT_PREAMBLE, FORM_AT_DELIMITER, FORM_AT_HEADERS, FORM_AT_DATA, FORM_AT_EPILOGUE, FORM_AT_ERROR } at;
    unsigned dashes;
    char line[FORM_LINE_MAX + 1];
    size_t line_len;
    const char *why;

    /* Of the part. */
    bool is_file; /* has a file name */
    char filename[FORM_LINE_MAX + 1]; /* as the client wrote it, decoded: may have "/" in it, or be empty */
    char type[128];                   /* "": not given */
};

/* @content_type: the request's. False: it is no form, or has no boundary. */
TC_MUST_CHECK bool form_start(struct form *f, const char *content_type);
/* The next event of the piece *data, *len, which moves on behind what was used. */
enum form_event form_next(struct form *f, const char **data, size_t *len, const char **ret_data, size_t *ret_len);
