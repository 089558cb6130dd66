/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Boolean query parameters, such as ?recursive. A parameter is true if it has no value or one such as true, yes or 1, and false if it is
 * absent or has a value such as false, no or 0. Any other value is refused, except that ?restore may also give the ID of a trash entry.
 * flags.c lists the parameters that are validated.
 */
#pragma once

#include "gateway/http/http.h"

/* Whether every boolean parameter of the request has a valid value. If not, the request has been answered with 400. */
bool flags_valid(struct exchange *x);
/* Whether the parameter @name is present and not false. */
bool flag_is_set(const struct exchange *x, const char *name);
/* The trash entry that ?restore=ID selects, or 0 for the newest one. */
uint64_t flag_restore_id(const struct exchange *x);
