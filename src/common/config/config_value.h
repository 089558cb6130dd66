/* SPDX-License-Identifier: Apache-2.0 */
/* What people write behind a "=": numbers with units, quotes, comments. For config.c. */
#pragma once

#include "common/base/units.h"
#include "common/config/config.h"

/* "512M", "1 GB", "10 min", "7d" into bytes, ms or seconds; plain numbers too. */
struct parsed config_parse_number(const char *s, enum config_type type);
/* @value as it could be written in the file: "64M", "10 minutes". Returns @out. */
const char *config_format_number(uint64_t value, enum config_type type, char out[DURATION_TEXT]);
/* Without what begins with " #", blanks around it and quotes. Returns: caller frees. */
char *config_read_text(const char *value);
/* "m1:7101" into "tcp://m1:7101". Returns: caller frees. */
char *config_read_endpoint(const char *value);

bool config_is_utf8(const char *s);
/* Is @name that of a cluster formatted as @p? Also if one of the two was written in Latin-1. */
bool config_same_name(const char *name, const char *p, size_t n);
