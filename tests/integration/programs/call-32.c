/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes one system call on its standard output through the interface of 32-bit x86 programs, which needs no 32-bit libraries. The exit
 * status is 0 or the call's errno. Without that interface, the status is ENOSYS or the program is killed by a signal.
 *
 *   call-32 append    appends 4096 bytes 'a' with RWF_APPEND
 *   call-32 fault     writes 4096 bytes from an invalid address
 *   call-32 truncate  truncates to 0
 */
#include <errno.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/uio.h>

#ifdef __x86_64__
enum { WRITE_32 = 4, FTRUNCATE64_32 = 194, PWRITEV2_32 = 379, LEN = 4096 };

/* The calls' fourth and fifth arguments are 0. The stack is switched too, because a 32-bit program has it below 4 GiB. */
static int call(int number, uintptr_t second, uintptr_t third, uintptr_t sixth, const char *stack)
{
    __asm__ volatile("mov %%rbp, %%r12; mov %%rsp, %%r13; mov %[sixth], %%rbp; mov %[stack], %%rsp; int $0x80;"
                     "mov %%r13, %%rsp; mov %%r12, %%rbp"
                     : "+a"(number)
                     : "b"(1), "c"(second), "d"(third), "S"(0), "D"(0), [sixth] "r"(sixth), [stack] "r"(stack)
                     : "r8", "r9", "r10", "r11", "r12", "r13", "memory");
    return number < 0 ? -number : 0;
}

int main(int argc, char **argv)
{
    struct low {
        char data[LEN], stack[LEN];
        uint32_t iov[2];
    } *low = mmap(NULL, sizeof(*low), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_32BIT, -1, 0);

    if (argc != 2 || low == MAP_FAILED)
        return EINVAL;
    memset(low->data, 'a', LEN);
    low->iov[0] = (uint32_t)(uintptr_t)low->data;
    low->iov[1] = LEN;
    if (strcmp(argv[1], "append") == 0)
        return call(PWRITEV2_32, (uintptr_t)low->iov, 1, RWF_APPEND, low->stack + LEN);
    if (strcmp(argv[1], "fault") == 0)
        return call(WRITE_32, LEN, LEN, 0, low->stack + LEN);
    return call(FTRUNCATE64_32, 0, 0, 0, low->stack + LEN);
}
#else
int main(void)
{
    return ENOSYS;
}
#endif
