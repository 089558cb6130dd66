/* SPDX-License-Identifier: Apache-2.0 */
/* Locks snapshots through a mount and describes their locks (PROTOCOL 13.23), for `tercet snapshot` and the receiver of a mirror. */
#pragma once

#include "common/base/json_any.h"
#include "control/mount_request.h"

/*
 * Applies @lock to a snapshot of the directory @fd or, unless @schedule is NULL, sets that schedule with it. Returns like mount_request(),
 * and VERSION if the mount or a server is too old.
 */
int snapshot_lock_request(int fd, const struct snapshot_lock *lock, const struct schedule *schedule);
/* Returns why that failed with @r and what to do about it, and the code of the failure. */
const char *snapshot_lock_error(int r, enum failure *ret_code);
/* Finds the snapshot @name of the directory @fd itself. Returns like mount_request(), and NOENT if there is none. */
int snapshot_item_find(int fd, const char *name, struct snapshot_item *ret);

const char *snapshot_lock_mode(uint32_t mode);
/* Prints " (locked until ...)" unless @mode is 0. */
void snapshot_lock_print(uint32_t mode, uint64_t until);
/* Adds "lock" and "locked_until" to @object unless @mode is 0, and returns it. */
json_t *snapshot_lock_json(json_t *object, uint32_t mode, uint64_t until);
