/* SPDX-License-Identifier: Apache-2.0 */
/* Implements process_hardening.h for Tercet's own programs. Linking this file also installs allocation hooks in OpenSSL. */
#include "common/auth/process_hardening.h"

#include <malloc.h>
#include <string.h>
#include <sys/resource.h>

#include <openssl/ssl.h>
#include <sodium.h>

#include "common/base/base.h"

/* OpenSSL frees a connection with its secrets still in it, so these functions wipe everything that it frees. */

static void *wiped_malloc(size_t n, const char *file TC_UNUSED, int line TC_UNUSED)
{
    return malloc(n);
}

static void wiped_free(void *p, const char *file TC_UNUSED, int line TC_UNUSED)
{
    if (p)
        sodium_memzero(p, malloc_usable_size(p));
    free(p);
}

static void *wiped_realloc(void *p, size_t n, const char *file, int line)
{
    void *q = n ? malloc(n) : NULL;

    if (n && !q)
        return NULL;
    if (p && q)
        memcpy(q, p, MIN(n, malloc_usable_size(p)));
    wiped_free(p, file, line);
    return q;
}

/* OpenSSL accepts the hooks only before its first allocation. If a preloaded library has used it already, its own allocator stays. */
__attribute__((constructor)) static void wipe_from_the_start(void)
{
    (void)CRYPTO_set_mem_functions(wiped_malloc, wiped_realloc, wiped_free);
}

void process_init_openssl(void)
{
    /* The host's openssl.cnf is meant for other programs, and could allow or forbid what the protocol fixes. */
    if (!OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, NULL) || !OPENSSL_init_ssl(OPENSSL_INIT_NO_LOAD_CONFIG, NULL))
        ASSERT(!"OpenSSL does not start");
}

/* A core file would contain the key. To get one anyway, raise the limit again with prlimit --core=unlimited --pid=PID. */
void process_disable_core_files(void)
{
    struct rlimit l;

    if (getrlimit(RLIMIT_CORE, &l) < 0)
        return;
    l.rlim_cur = 0;
    (void)setrlimit(RLIMIT_CORE, &l);
}
