/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loads the gateway's users file, and reloads it when it changes. The format and the parser are in users.h.
 *
 * The keys that sign sessions are derived from the users' lines. If the file is world-readable, a random salt is mixed in, so sessions are
 * then valid only at this gateway and until it restarts.
 */
#pragma once

#include "common/env/env.h"
#include "users/users.h"

struct users_file;

/*
 * Reads the file synchronously, so call it before the loop runs. The file is then checked every second, and @changed is called after each
 * reload. If it disappears or becomes unreadable, the current users remain. The env must be freed before the result.
 */
TC_MUST_CHECK int users_file_open(struct env *env, const char *path, void (*changed)(void *arg), void *arg, struct users_file **ret);
/* Accepts NULL. */
void users_file_close(struct users_file *f);
/* Whether the file is world-readable. */
bool users_file_is_public(const struct users_file *f);
/* Returns the current users, which are valid until the next reload. */
const struct users *users_file_now(const struct users_file *f);
