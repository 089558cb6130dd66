/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Raises the size that the kernel has cached for a file, with a notification (docs/internals/FUSE.md 3.6). Unlike the attributes in a
 * reply, this needs no path to the file, is never ignored, and zeroes no page.
 */
#pragma once

#include "fuse/fuse_internal.h"

/* @done runs on the event loop. With @certain, the kernel's size is at least @size; otherwise the caller has to check. */
void size_raise(struct tc_mount *m, uint64_t ino, uint64_t size, void (*done)(void *arg, bool certain), void *arg);
void size_raises_free(struct tc_mount *m);
