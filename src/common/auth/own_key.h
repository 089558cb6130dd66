/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The key that this process speaks with: one for all its envs, chosen before the first is made. A program that runs takes up
 * what the file says next, without a restart; a file that is gone or wrong changes nothing in it.
 */
#pragma once

#include <limits.h>

#include "common/auth/keyfile.h"

#define OWN_KEY_RELOAD_NS (10 * NS_PER_S) /* between looks at the file */

/*
 * Between these two calls, all functions in this header use a key that is private to the calling thread, and so do the envs that it runs.
 * This gives each connection of libtercet its own key.
 */
void own_key_thread_begin(void);
void own_key_thread_end(void);

/*
 * @path: KEYFILE_NONE for no key. @must: there has to be one. @server: it must be the cluster's. Blocking.
 * On error @err has a line that says what is wrong, and the process has no key.
 */
TC_MUST_CHECK int own_key_open(const char *path, bool must, bool server, char *err, size_t err_size);
/* After own_key_open(): as soon as there is a file @path, that one counts instead. */
void own_key_prefer(const char *path);
/* Where it is looked for unless a place is named: beside the configuration. Returns: caller frees. */
char *own_key_default_path(const char *config_path);
/* As it is now. n is 0: none. */
const struct keyfile *own_key(void);
/* Look whether the file has changed, if there is to be one. Each other key has another version. */
void own_key_reload(void);
/* Replaces the file with @text if keyfile_step_check() allows it; own_key_reload() then loads it. Blocking. @why explains an error. */
TC_MUST_CHECK int own_key_rotate(const char *text, char *why, size_t why_size);
uint64_t own_key_version(void);
bool own_key_watched(void);
bool own_key_in_server(void); /* this process is a server: a mount may have the servers' secret, too */
const char *own_key_path(void);

/* What a process hands to the one that goes on in its place. That one may find no file any more, and must not speak without a key. */
struct own_key_shared {
    char path[PATH_MAX];
    struct keyfile keys;
};

/* @k has path and key from now on, also when that changes. NULL: nothing has. */
void own_key_share(struct own_key_shared *k);
/* In place of own_key_open(): as another process has left @k, and then as its file says. Blocking. */
void own_key_inherit(const struct own_key_shared *k);

/* A server refused the key, and said why; or (NULL) something was refused for want of a key, or for what the key may. */
void own_key_refused(const char *text);
/* For the user of a program that failed; NULL: no key was in the way. Borrowed until the next refusal. */
const char *own_key_refusal(void);
