/* SPDX-License-Identifier: Apache-2.0 */
/* Content types by the ending of a name. Pure. */
#pragma once

#include "common/base/base.h"

#define TYPE_ANY "application/octet-stream"

const char *type_of(const char *name);
#define TYPE_SIZE 128
/*
 * What a client says the content of @name is. False: nothing that helps, as programs say it of everything. Else @out: the type in
 * small letters without parameters, or "" if it is what the ending says anyway.
 */
bool type_given(const char *header, const char *name, char out[TYPE_SIZE]);
/* May a browser show it? Anything that could be a page with a program in it is saved instead. */
bool type_is_shown(const char *type);
