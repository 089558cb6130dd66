/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A small record in two files, such as a node's identity or its cluster map. Every save writes both, one after the other. A crash while one
 * is written leaves the other, and either of them alone has everything that was acknowledged, so the loss of one costs nothing.
 */
#pragma once

#include "common/base/buf.h"
#include "common/env/vfs.h"

struct durable {
    struct vfs *vfs;
    char *dir, *name;  /* files DIR/NAME.0 and DIR/NAME.1 */
    uint64_t count;    /* of the newest copy */
    bool made;         /* the names are durable */
    /* If this is set, a save fails with AGAIN unless it returns true (identity_guard()). */
    bool (*is_home)(const struct durable *d);
    uint64_t owner;
};

void durable_init(struct durable *d, struct vfs *vfs, const char *dir, const char *name);
void durable_fini(struct durable *d);
/* Returns the newest copy that checks, and repairs the other from it.
 * NOENT: none was ever finished. DAMAGED: two copies, and none checks. VERSION: written by a newer program.
 * Blocking. Returns: caller drops with buf_unref(). */
TC_MUST_CHECK int durable_load(struct durable *d, struct buf **ret_buf);
/* The same without writing anything, for a reader that does not own the directory. */
TC_MUST_CHECK int durable_peek(struct durable *d, struct buf **ret_buf);
/* Blocking; one at a time. 0: durable. */
TC_MUST_CHECK int durable_save(struct durable *d, struct slice bytes);
