/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Validates, converts and quotes text whose encoding is unknown, such as the names of files, hosts and clusters, so that it is safe in JSON
 * and on terminals. It also has a textual test of whether one path lies within another.
 */
#pragma once

#include "common/base/base.h"

bool text_is_utf8(const char *s, size_t n);
/* Returns @s unchanged if it is valid UTF-8, and otherwise converts it from Latin-1. The caller frees the result. */
char *text_from_latin1(const char *s, size_t n);
/* Returns @s as valid UTF-8, with each invalid byte replaced by "\xNN". The caller frees the result. */
char *text_to_utf8(const char *s, size_t n);
/* The length of the character at @s if a terminal just displays it. It is 0 for C0, C1 and bidirectional controls and invalid UTF-8. */
size_t text_printable_char(const char *s, size_t n);
/* The number of bytes at the start of @s that are such characters. */
size_t text_printable(const char *s, size_t n);
/*
 * A file name as `ls` shows it on a terminal, which a shell reads back as the same name: unchanged if it is plain, otherwise in single
 * quotes, or in $'...' with escapes if it has control characters or invalid UTF-8. The caller frees the result.
 */
char *text_quote(const char *s, size_t n);
/* Whether @path is @dir or below it, judged by the text alone. @dir must not end with a slash. */
bool path_is_within(const char *path, const char *dir);
