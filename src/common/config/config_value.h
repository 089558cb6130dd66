/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parses and formats the values in a configuration file: numbers with units, quoted text, trailing comments and endpoints. config.c uses it
 * for whatever follows the "=" of a line. It tolerates the no-break spaces and typographic quotes of text that was copied from a document.
 * Two further helpers check for valid UTF-8 and compare cluster names across encodings.
 */
#pragma once

#include "common/base/units.h"
#include "common/config/config.h"

/* Parses a plain number, or one with a unit such as "512M", "10 min" or "7d", into bytes, milliseconds or seconds as @type requires. */
struct parsed config_parse_number(const char *s, enum config_type type);
/* Formats @value as it could be written in the file, such as "64M" or "10 minutes". Returns @out. */
const char *config_format_number(uint64_t value, enum config_type type, char out[DURATION_TEXT]);
/* Returns @value without surrounding blanks, enclosing quotes and a comment that begins with " #". The caller frees it. */
char *config_read_text(const char *value);
/* Adds the scheme if it is missing, so "m1:7101" becomes "tcp://m1:7101". The caller frees the result. */
char *config_read_endpoint(const char *value);
/*
 * Replaces each ${NAME} or ${NAME:-DEFAULT} with that environment variable, and "$${" with "${". Returns NULL, with the reason in @why, if
 * a brace is not closed or a variable without a default is unset or empty. The caller frees the result.
 */
char *config_expand(const char *value, char *why, size_t why_size);
/* Returns text that config_expand() turns into @value. The caller frees it. */
char *config_escape(const char *value);
/* Returns a warning if @value, which config_read_text() has made of @written, is probably not what its writer meant. Otherwise NULL. */
const char *config_text_warning(const char *written, const char *value);

bool config_is_utf8(const char *s);
/* Whether the cluster name @name equals the stored name @p of @n bytes, even if one of them is encoded as Latin-1. */
bool config_same_name(const char *name, const char *p, size_t n);
