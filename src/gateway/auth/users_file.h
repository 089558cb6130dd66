/* SPDX-License-Identifier: Apache-2.0 */
/* The users file on disk, and what was read of it last. */
#pragma once

#include "common/env/env.h"
#include "gateway/auth/users.h"

struct users_file;

/*
 * Reads it at once, so not in a running loop; then looks every second whether it has changed. A file that is gone, or cannot be
 * read, changes nothing. @changed: after each time it was read again. The env must be freed before it.
 */
TC_MUST_CHECK int users_file_open(struct env *env, const char *path, void (*changed)(void *arg), void *arg, struct users_file **ret);
/* Accepts NULL. */
void users_file_close(struct users_file *f);
/* Whether everyone on this machine can read it. */
bool users_file_is_public(const struct users_file *f);
/* Borrowed until it changes. */
const struct users *users_file_now(const struct users_file *f);
