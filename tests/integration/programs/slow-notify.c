/* SPDX-License-Identifier: Apache-2.0 */
/* For LD_PRELOAD in a mount's daemon: delays each invalidation of the kernel's caches, so that some are in flight at any moment. */
#include <dlfcn.h>
#include <stdint.h>
#include <unistd.h>

#define DELAY_US 20000

typedef int inval_inode_fn(void *session, uint64_t ino, off_t off, off_t len);
typedef int inval_entry_fn(void *session, uint64_t parent, const char *name, size_t len);

inval_inode_fn fuse_lowlevel_notify_inval_inode;
inval_entry_fn fuse_lowlevel_notify_inval_entry;

int fuse_lowlevel_notify_inval_inode(void *session, uint64_t ino, off_t off, off_t len)
{
    inval_inode_fn *real;

    *(void **)&real = dlsym(RTLD_NEXT, __func__);
    usleep(DELAY_US);
    return real(session, ino, off, len);
}

int fuse_lowlevel_notify_inval_entry(void *session, uint64_t parent, const char *name, size_t len)
{
    inval_entry_fn *real;

    *(void **)&real = dlsym(RTLD_NEXT, __func__);
    usleep(DELAY_US);
    return real(session, parent, name, len);
}
