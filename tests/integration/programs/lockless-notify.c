/* SPDX-License-Identifier: Apache-2.0 */
/* For LD_PRELOAD in a mount's daemon: imitates the worst case of Linux 7.0, in which every entry notification misses its dentry. */
#include <errno.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <sys/utsname.h>
#include <unistd.h>

int fuse_lowlevel_notify_inval_entry(void *session, uint64_t parent, const char *name, size_t len);

int fuse_lowlevel_notify_inval_entry(void *session, uint64_t parent, const char *name, size_t len)
{
    (void)session, (void)parent, (void)name, (void)len;
    return -ENOENT;
}

int uname(struct utsname *name)
{
    int result = (int)syscall(SYS_uname, name);

    (void)snprintf(name->release, sizeof(name->release), "7.0.0");
    return result;
}
