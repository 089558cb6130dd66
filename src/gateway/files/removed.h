/* SPDX-License-Identifier: Apache-2.0 */
/* What was removed from directories, and is kept for a time. */
#pragma once

#include "gateway/files/files.h"

/* GET with ?removed. Takes @p, and a reference to the directory. */
void removed_list_start(struct files *f, struct exchange *x, struct path *p, const struct facts *dir);
/* POST with ?restore, or ?restore=ID. Takes @p, which is not the root. */
void removed_restore_start(struct files *f, struct exchange *x, struct path *p);
