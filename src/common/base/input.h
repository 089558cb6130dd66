/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads text that people have written: configuration files, keys, secrets and JSON documents. Every reader of such text uses these
 * functions, so that all of them skip a byte order mark, name UTF-16 as the cause of a refusal, and warn about the same mistakes.
 *
 * The descriptions that these functions return are static, and never contain the text, which may be a secret.
 */
#pragma once

#include <stdio.h>

#include "common/base/base.h"

/* The length of the UTF-8 byte order mark at the start of @text, or 0. */
size_t input_bom(const char *text, size_t len);
/* Returns a description, such as "encoded as UTF-16 ...", if @text is UTF-16 with or without a byte order mark, and otherwise NULL. */
const char *input_utf16(const char *text, size_t len);
/*
 * Turns the @len bytes at @text, which has space for one more, into a string without a byte order mark. Returns NULL, or a description if
 * they are UTF-16 or contain a NUL byte.
 */
const char *input_decode(char *text, size_t len);
/*
 * Reads all of @f into @out, and decodes it. Returns FBIG if it does not fit, INVAL if it is not text, or the error of the read. In each
 * case, *@ret_why describes the problem.
 */
TC_MUST_CHECK int input_read(FILE *f, char *out, size_t size, const char **ret_why);
/* The same for one line, which is stored without its LF or CRLF. Returns NULL or a description; @out is then empty. */
const char *input_read_line(FILE *f, char *out, size_t size);

/* Whether @value contains what a shell would take for a variable or a command: ${NAME}, $NAME or $(COMMAND). */
bool input_has_variable(const char *value);
/*
 * For a @value that is used exactly as it is. Returns a warning if its writer probably expected a variable or "~" to be expanded, or quotes
 * or a comment to be dropped, and otherwise NULL.
 */
const char *input_literal_warning(const char *value);
