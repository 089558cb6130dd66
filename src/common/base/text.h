/* SPDX-License-Identifier: Apache-2.0 */
/* Text that may be of any encoding: names of files, of machines, of clusters. */
#pragma once

#include "common/base/base.h"

bool text_is_utf8(const char *s, size_t n);
/* As it is if it is UTF-8, else each byte as a character of Latin-1. Returns: caller frees. */
char *text_from_latin1(const char *s, size_t n);
/* UTF-8 for whoever takes nothing else: bytes that are none become "\xNN". Returns: caller frees. */
char *text_to_utf8(const char *s, size_t n);
/* The length of the character at @s if a terminal just displays it. It is 0 for C0, C1 and bidirectional controls and invalid UTF-8. */
size_t text_printable_char(const char *s, size_t n);
/* The number of bytes at the start of @s that are such characters. */
size_t text_printable(const char *s, size_t n);
/*
 * A file name as `ls` shows it on a terminal, which a shell reads back as the same name: unchanged if it is plain, otherwise in single
 * quotes, or in $'...' with escapes if it has control characters or invalid UTF-8. Returns: caller frees.
 */
char *text_quote(const char *s, size_t n);
/* Whether @path is @dir or below it, judged by the text alone. @dir must not end with a slash. */
bool path_is_within(const char *path, const char *dir);
