/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The key with which this process authenticates itself. It is loaded before the first event loop (env) is created, and all of them share
 * it, unless a thread asks for a key of its own, as libtercet does. A running program reloads the key file when it changes. If the file
 * disappears or becomes invalid, the previous key stays in use.
 *
 * This module also rewrites a server's key file when the cluster's secret is rotated, hands a mount's key to the daemon that takes over the
 * mount, and remembers why authentication last failed, so that a command can tell its user. Loading a key disables core dumps
 * (process_hardening.h).
 */
#pragma once

#include <limits.h>

#include "common/auth/keyfile.h"

#define OWN_KEY_RELOAD_NS (10 * NS_PER_S) /* the interval between checks of the file */

/*
 * Between these two calls, all functions in this header use a key that is private to the calling thread, and so do the envs that it runs.
 * This gives each connection of libtercet its own key.
 */
void own_key_thread_begin(void);
void own_key_thread_end(void);

/*
 * Loads the key from @path, or selects plaintext if @path is KEYFILE_NONE. A missing file is an error only if @must is set. With @server,
 * the file must hold the cluster's secret. Blocking. On an error, @err has a message and the process has no key.
 */
TC_MUST_CHECK int own_key_open(const char *path, bool must, bool server, char *err, size_t err_size);
/* Makes the process switch to the key file @path as soon as that exists. Call it after own_key_open(). */
void own_key_prefer(const char *path);
/* Returns the default path of the key file, which is next to the configuration. The caller frees it. */
char *own_key_default_path(const char *config_path);
/* Returns the current key. Its `n` is 0 if the process has none. */
const struct keyfile *own_key(void);
/* Reloads the key file if it has changed. A different key increments own_key_version(). Blocking. */
void own_key_reload(void);
/* Why the key file, as own_key_reload() last found it, would not give this process a key at its next start; otherwise NULL. */
const char *own_key_unusable(void);
/* Replaces the file with @text if keyfile_step_check() allows it; own_key_reload() then loads it. Blocking. @why explains an error. */
TC_MUST_CHECK int own_key_rotate(const char *text, char *why, size_t why_size);
uint64_t own_key_version(void);
/* Whether there is a key file to watch, even if it does not exist yet. */
bool own_key_watched(void);
/* Whether this process is a server. Having the cluster's secret does not imply it, as a client may use that too. */
bool own_key_in_server(void);
const char *own_key_path(void);

/*
 * The key as a mount's daemon passes it to its successor in a takeover. The file may be gone by then, and the successor must not fall back
 * to plaintext.
 */
struct own_key_shared {
    char path[PATH_MAX];
    struct keyfile keys;
};

/* Copies the path and the key to @k, now and after each reload. NULL stops the updates. */
void own_key_share(struct own_key_shared *k);
/* Replaces own_key_open() in a successor: it adopts the key in @k, and then reloads the file. Blocking. */
void own_key_inherit(const struct own_key_shared *k);

/*
 * Records why access was denied. @text is the explanation. With NULL, a generic one is recorded: the key is missing or lacks the
 * permission.
 */
void own_key_refused(const char *text);
/* Returns the recorded explanation, or NULL if access was never denied. It is valid until the next refusal. */
const char *own_key_refusal(void);
