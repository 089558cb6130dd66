/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Process-wide measures that keep keys from leaking: core dumps are disabled once a key is loaded, OpenSSL's memory is wiped when it is
 * freed, and the host's OpenSSL configuration is ignored. Tercet's own programs get them from process_hardening.c.
 *
 * libtercet runs in a process that belongs to someone else, so it defines both functions itself (src/lib/process.c). That keeps
 * process_hardening.c and its constructor out of the library.
 */
#pragma once

/* Called before each use of OpenSSL by a new env. */
void process_init_openssl(void);
/* Called whenever a key has been loaded. */
void process_disable_core_files(void);
