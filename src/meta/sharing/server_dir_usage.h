/* SPDX-License-Identifier: Apache-2.0 */
/* Applies the sharing policy (dir_policy.h) at the leader, which keeps one record in memory for each directory that is in use. */
#pragma once

#include "meta/server/server_internal.h"
#include "meta/sharing/dir_policy.h"

/* Passes an event of @session to the policy of @dir. Any inode may be given for DIR_READ and DIR_GRANTED. */
enum dir_mode dir_usage_event(struct meta_server *s, uint64_t dir, enum dir_event_kind kind, uint64_t session);
/* Records a read of @ino. Returns @want, without the read lease if @ino is a directory that should not be cached. */
uint32_t dir_usage_read(struct meta_server *s, uint64_t ino, uint32_t want);
