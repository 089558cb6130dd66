/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The measures for protecting keys that affect the whole process. Tercet's own programs take them from process_hardening.c.
 *
 * libtercet runs in a process that belongs to someone else. It defines both functions itself (src/lib/process.c), which keeps
 * process_hardening.c and its constructor out of the library.
 */
#pragma once

/* Called before each use of OpenSSL by a new env. */
void process_init_openssl(void);
/* Called whenever a key has been loaded. */
void process_disable_core_files(void);
