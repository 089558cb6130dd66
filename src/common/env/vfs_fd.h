/* SPDX-License-Identifier: Apache-2.0 */
/* The syncs of vfs_posix.c for code that holds descriptors instead of a vfs. They return 0 or a negative errno. */
#pragma once

#include "common/base/base.h"
#include "common/base/test_rules.h"

/* Unlike vfs_sync(), it also syncs the owner and mode. */
TC_MUST_CHECK int vfs_sync_fd(int fd);
/* Syncs the directory @dir, which may have been opened with O_PATH. @file is open, and is on the same filesystem. */
TC_MUST_CHECK int vfs_sync_dir_fd(int dir, int file);

#ifdef TC_TEST_RULES_BUILD
/* Any one sync may be left out, as in vfs.h. */
#define vfs_sync_fd(fd) (tc_sync_off(__FILE__, __func__, "vfs_sync_fd(" #fd ")") ? 0 : vfs_sync_fd(fd))
#define vfs_sync_dir_fd(dir, file) \
    (tc_sync_off(__FILE__, __func__, "vfs_sync_dir_fd(" #dir ", " #file ")") ? 0 : vfs_sync_dir_fd(dir, file))
#endif
