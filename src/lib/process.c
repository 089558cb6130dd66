/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Empty versions of the functions in src/common/auth/process_hardening.c, which libtercet links instead of that file. The process belongs
 * to the program that uses the library, so its resource limits, its OpenSSL configuration and OpenSSL's allocator stay as they are.
 */
#include "common/auth/process_hardening.h"

/* tercet_connect() has initialized OpenSSL with its defaults, and the connection's thread uses a private library context. */
void process_init_openssl(void)
{
}

void process_disable_core_files(void)
{
}
