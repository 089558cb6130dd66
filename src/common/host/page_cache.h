/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hands the kernel's dirty pages to a FUSE daemon. This makes nothing durable, for which there is vfs_sync(). Both functions block, and
 * return false with errno set if they fail. They are implemented in vfs_posix.c, with all other system calls that write pages back.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

bool page_cache_write_range(int fd, uint64_t start, uint64_t end); /* An @end of UINT64_MAX is that of the file. */
bool page_cache_write_mount(int fd);                               /* the pages of all files on the filesystem of @fd */
