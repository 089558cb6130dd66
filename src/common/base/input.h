/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads text that people have written: configuration files, keys, secrets and JSON documents. Every reader of such text uses these
 * functions, so that all of them follow the rules in docs/reference/configuration.md for encodings, lines, blanks, quotes and comments, and
 * warn about the same mistakes. They tolerate the no-break spaces and typographic quotes of text that was copied from a document.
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

/* A part of a text. It is not terminated. */
struct input_span {
    const char *p;
    size_t n;
};
struct input_span input_span_of(const char *text);

/* The length of the first line of the @len bytes at @text. *@ret_next includes its end, which is LF, CRLF or CR. */
size_t input_line(const char *text, size_t len, size_t *ret_next);
/* The length of the blank (a space, a tab or a no-break space) that the @len bytes at @text begin with, or 0. */
size_t input_blank(const char *text, size_t len);
/* The length of all the blanks that the string @text begins with. */
size_t input_indent(const char *text);
struct input_span input_trim(struct input_span s);
/* Whether @line is empty, blank or a comment. */
bool input_is_ignored(struct input_span line);
#define INPUT_COMMENT_MARKS "#;"
/* Finds the first of @marks that follows a blank, and so begins a comment. Returns NULL if there is none. */
const char *input_comment(struct input_span s, const char *marks);
/* Whether @s is a value in quotes, with only blanks and a comment around it. If so, *@ret is what the quotes enclose. */
bool input_quoted(struct input_span s, const char *marks, struct input_span *ret);
/* The value in @s, without the blanks, quotes and comment around it. Quotes around only a part of it belong to it. */
struct input_span input_value(struct input_span s, const char *marks);

/* Whether @value contains what a shell would take for a variable or a command: ${NAME}, $NAME or $(COMMAND). */
bool input_has_variable(const char *value);
/*
 * For a @value that is used exactly as it is. Returns a warning if its writer probably expected a variable or "~" to be expanded, or
 * blanks, quotes or a comment to be dropped, and otherwise NULL.
 */
const char *input_literal_warning(const char *value);
