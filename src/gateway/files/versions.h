/* SPDX-License-Identifier: Apache-2.0 */
/* Older states of a file: in snapshots of its directory, and in the trash. */
#pragma once

#include "gateway/files/files.h"

/* GET with ?versions, also of what was removed. Takes @p, which is not the root. */
void versions_list_start(struct files *f, struct exchange *x, struct path *p);
/* POST with ?version=SNAPSHOT: it is as that has it, in one step. Takes @p, which is not the root. */
void version_back_start(struct files *f, struct exchange *x, struct path *p);
/* The path of @p, which is not the root, in the snapshot @name of its directory. The caller ends it. */
struct path version_path(const struct path *p, const char *name);
