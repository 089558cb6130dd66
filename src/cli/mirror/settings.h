/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Saves and restores the settings of mirrored directories that are not file attributes: quotas, snapshot schedules, trash retention, and
 * whether a directory has its own keys. They travel with the copy as DEST/settings.json.
 *
 * The sender collects them for every run. They are not applied at the destination: `tercet mirror settings` applies the file to a tree that
 * was restored from the copy, and does not trust its paths.
 */
#pragma once

#include "common/config/cli.h"

/* The document for the directories in the snapshot @top, which the caller frees. Returns NULL after mirror_fail(). */
char *settings_collect(int top);

struct settings_restore {
    const char *file, *dir, *servers;
    bool own_keys; /* only create the directories that have their own keys, which must precede the files */
};
/* Returns an exit status. */
int settings_restore(struct cli *cli, const struct settings_restore *r);
