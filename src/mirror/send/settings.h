/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Saves and restores the settings of mirrored directories that are not file attributes: quotas, snapshot schedules, trash retention,
 * classes, versioning, lock settings, and whether a directory has its own keys. They travel with the copy as DEST/settings.json. The locks
 * of individual files do not, because finding them would take a walk of the tree in every run.
 *
 * The sender collects them for every run. They are not applied at the destination: `tercet mirror settings` applies the file to a tree that
 * was restored from the copy, and does not trust its paths.
 */
#pragma once

#define SETTINGS_FORMAT 1

[[maybe_unused]] static const char *const settings_periods[] = {"hourly", "daily", "weekly", "monthly"};

/* The paths of the first directories of which a copy lacks the history or the locks, or NULL. They last until the process exits. */
struct protected_paths {
    const char *versioned, *write_once;
};

/* The document for the directories in the snapshot @top, which the caller frees. Returns NULL after mirror_fail_as(). */
char *settings_collect(int top, struct protected_paths *out_protected);
