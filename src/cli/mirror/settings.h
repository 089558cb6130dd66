/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Saves and restores the settings of mirrored directories that are not file attributes: quotas, snapshot schedules, trash retention, and
 * whether a directory has its own keys. They travel with the copy as DEST/settings.json.
 *
 * The sender collects them for every run. They are not applied at the destination: `tercet mirror settings` applies the file to a tree that
 * was restored from the copy, and does not trust its paths.
 */
#pragma once

#include "cli/dispatch/command.h"

/* The document for the directories in the snapshot @top, which the caller frees. Returns NULL after mirror_fail_as(). */
char *settings_collect(int top, const char **out_versioned); /* That is the path of a versioned directory in it, or NULL. */

/*
 * Carries out `tercet mirror settings FILE DIR`, and returns an exit status. With @own_keys, it only creates the directories that have
 * their own keys or a storage class, which must precede the files.
 */
int settings_restore(struct context *c, bool own_keys);
