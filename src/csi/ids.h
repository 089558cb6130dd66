/* SPDX-License-Identifier: Apache-2.0 */
/* The IDs of volumes and snapshots become file names, so each one must pass id_is_valid() before it enters a path. */
#pragma once

#include <stdbool.h>

/* CSI's general limit on strings. */
#define CSI_ID_MAX 128

/* Whether @id matches [A-Za-z0-9][A-Za-z0-9._-]{0,127}. Such a name is never hidden, and cannot be mistaken for an option. */
bool id_is_valid(const char *id);
/* Whether @id names an existing directory by its absolute path (static.h). Such an ID never passes id_is_valid(). */
bool id_is_static(const char *id);
/* Whether @id is an absolute path in which no component is empty, "." or "..". */
bool id_is_plain_path(const char *id);
