/* SPDX-License-Identifier: Apache-2.0 */
/* For LD_PRELOAD in a mount's daemon: once the file $TERCET_DIE exists, the daemon dies as soon as it has sent data to the kernel. */
#include <signal.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#define DATA_MIN 4096

ssize_t writev(int fd, const struct iovec *iov, int count)
{
    ssize_t n = syscall(SYS_writev, fd, iov, count);
    const char *trigger = getenv("TERCET_DIE");

    if (n > DATA_MIN && trigger && unlink(trigger) == 0)
        (void)raise(SIGKILL);
    return n;
}
