/* SPDX-License-Identifier: Apache-2.0 */
/* Boolean query parameters, such as ?recursive and ?recursive=false. */
#pragma once

#include "gateway/http/http.h"

/* Whether every boolean parameter of the request has a valid value. If not, the request has been answered with 400. */
bool flags_valid(struct exchange *x);
/* Whether the parameter @name is present and not false. */
bool flag_is_set(const struct exchange *x, const char *name);
/* The trash entry that ?restore=ID selects, or 0 for the newest one. */
uint64_t flag_restore_id(const struct exchange *x);
