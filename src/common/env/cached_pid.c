/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replaces getpid() in the daemons that link this file, and in no library. libzmq calls it whenever it signals or checks a mailbox, which
 * makes a third of the system calls of a small request. The kernel clears the cache in every child, however that was forked.
 */
#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

static _Atomic pid_t *cache;

static void __attribute__((constructor)) cache_map(void)
{
    void *page = mmap(nullptr, sizeof(*cache), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    if (page != MAP_FAILED && madvise(page, sizeof(*cache), MADV_WIPEONFORK) == 0)
        cache = page;
}

__attribute__((visibility("default"))) pid_t getpid(void)
{
    pid_t pid = cache ? atomic_load_explicit(cache, memory_order_relaxed) : 0;

    if (pid)
        return pid;
    pid = (pid_t)syscall(SYS_getpid);
    if (cache)
        atomic_store_explicit(cache, pid, memory_order_relaxed);
    return pid;
}
