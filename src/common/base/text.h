/* SPDX-License-Identifier: Apache-2.0 */
/* Text that may be of any encoding: names of files, of machines, of clusters. */
#pragma once

#include "common/base.h"

bool text_is_utf8(const char *s, size_t n);
/* As it is if it is UTF-8, else each byte as a character of Latin-1. Returns: caller frees. */
char *text_from_latin1(const char *s, size_t n);
/* UTF-8 for whoever takes nothing else: bytes that are none become "\xNN". Returns: caller frees. */
char *text_to_utf8(const char *s, size_t n);
