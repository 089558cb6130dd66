/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The directory tree that is the controller's only state. All paths are relative to the root, which tree_enter() makes current.
 *
 *     volumes/ID            has the volume's record in extended attributes, and its CSI snapshots; pods cannot reach it
 *     volumes/ID/data       is published, and has the quota; the volume exists if and only if this does
 *     snapshots/NAME        a symbolic link to ../volumes/ID/.snapshots/NAME~RANDOM, which owns that snapshot even before it exists
 *     creating/ID~RANDOM    a data directory that is being prepared, or the link of a temporary snapshot of volume ID
 *     deleted/ID~RANDOM     a data directory or a link that awaits the cleanup job; cleanup.c describes the longer names
 *     import/NAMESPACE/NAME a directory from an administrator, which becomes the data of the next volume for that claim
 *     locks                 an empty file with a byte-range lock for each volume and snapshot, so that controllers exclude each other
 *
 * One rename makes a finished volume exist, one mkdir a snapshot, and one rename deletes either, so a call can be killed at any step. A
 * call holds the lock of volume ID while it uses an entry in creating/. The cleanup job takes over the others, also by a rename, so that a
 * controller that has lost its locks cannot commit something that is half deleted.
 *
 * The functions that take a call return 0, or -1 after failing it.
 */
#pragma once

#include "csi/server/call.h"

#define RECORD_SIZE "user.tercet.csi.size"       /* in bytes, as a decimal number */
#define RECORD_REQUEST "user.tercet.csi.request" /* the source and the parameters, as text that is only compared */
#define RECORD_CLAIM "user.tercet.csi.claim"     /* "NAMESPACE/NAME", or empty if that is unknown */

/* An entry of deleted/ begins with this until the first of its files may be deleted. */
#define ENTRY_INTACT "intact+"
/* The length of an entry without its prefix or suffix, which must fit into a file name too. */
#define ENTRY_MAX 230

/* Also checks that the mount shows snapshots. Only a call that @changes something creates the layout. */
TC_MUST_CHECK int tree_enter(struct call *call, bool changes);
/* Fails the call because "cannot @action @path", with the code that fits errno. */
int tree_failed(struct call *call, const char *action, const char *path);

/*
 * Sets the lock of a volume ID or of "snapshots/ID" to F_WRLCK, F_RDLCK or F_UNLCK without waiting. Returns false with errno set, to EAGAIN
 * if it is busy.
 */
bool tree_try_lock(const char *id, short type);
/* Waits a few seconds for the lock, which lasts until the process exits, and then answers ABORTED. */
TC_MUST_CHECK int tree_lock(struct call *call, const char *id, short type);

/* Returns "@prefix~RANDOM". */
char *tree_unique(const char *prefix);
/* Returns "volumes/@id/data". */
char *tree_data(const char *id);
/* Renames without replacing anything, and makes that durable. */
TC_MUST_CHECK int tree_commit(struct call *call, const char *from, const char *to);
/* Makes every earlier change durable, including those of an attempt that was killed before it could do so. */
TC_MUST_CHECK int tree_sync(struct call *call);

/* Returns 1 if the volume exists, 0 if it does not or @id is invalid, and -1 after failing the call. */
TC_MUST_CHECK int tree_has_volume(struct call *call, const char *id);
/* Answers NOT_FOUND unless the volume exists. */
TC_MUST_CHECK int tree_need_volume(struct call *call, const char *id);
/* Returns an attribute of the record at @dir, "" for a volume that was made by hand, or NULL with errno set. */
char *tree_record(const char *dir, const char *attribute);
/* Returns the size in the record at @dir, 0 if it is unknown, or -1 with errno set. */
int64_t tree_size(const char *dir);
