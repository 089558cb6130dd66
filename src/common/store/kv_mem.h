/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The file format of kv_mem.c, for its fuzz target, and a way for tests to corrupt some of its rows.
 */
#pragma once

#include "common/base/buf.h"
#include "common/env/vfs.h"
#include "common/store/kv_tree.h"

/* The map in a whole file. Errors: DAMAGED, VERSION. *ret_root: drop with kv_tree_unref(). */
TC_MUST_CHECK int kv_mem_parse(struct slice file, struct kv_node **ret_root);

/*
 * From its next opening, the store in @path cannot read its rows in [@from, @to), like RocksDB with a corrupt table block: looking one up
 * fails with DAMAGED, and so does an iterator that reaches one.
 */
TC_MUST_CHECK int kv_mem_spoil(struct vfs *vfs, const char *path, struct slice from, struct slice to);
