/* SPDX-License-Identifier: Apache-2.0 */
/* Implements cpu_aes.h. It uses the same sources as OpenSSL does: CPUID on amd64, and the kernel's hardware capabilities on arm64. */
#include "common/auth/cpu_aes.h"

#include <sys/auxv.h>

bool cpu_aes_missing(void)
{
#if defined(__x86_64__)
    return !__builtin_cpu_supports("aes");
#elif defined(__aarch64__)
    return !(getauxval(AT_HWCAP) & HWCAP_AES);
#else
    return false;
#endif
}
