/* SPDX-License-Identifier: Apache-2.0 */
/* The two small files of a database that can be derived from the others: FORMAT, and RocksDB's CURRENT. */
#pragma once

#include "common/env/vfs.h"

/* Creates or repairs them in @dir, before RocksDB opens it. Blocking. Errors: DAMAGED, VERSION, and those of the disk. */
TC_MUST_CHECK int kv_rocks_prepare(struct vfs *vfs, const char *dir);
