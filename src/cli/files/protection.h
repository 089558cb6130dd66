/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads, compares, describes and restores the versioning and the lock setting of a directory (PROTOCOL 20.1). No copy takes them along, so
 * rollbacks, clones and mirrors use this module to set them again or to say that they are missing.
 */
#pragma once

#include "cli/tercet.h"
#include "common/wire/messages/retention.h"
#include "common/wire/messages/versioning.h"
#include "control/mount_request.h"

/* The zero value is an ordinary directory. */
struct protection {
    uint32_t versioning; /* enum versioning_state */
    uint32_t lock;       /* enum lock_flags */
    uint64_t keep_s, idle_s;
};

#define PROTECTION_TEXT 256

struct protection protection_of(const struct dir_settings *s);
/* Returns what applies to the live directory @dir, which may be open with O_PATH. The result is zero if the mount cannot tell. */
struct protection protection_at(int dir);
/* Whether @have protects new files at least as well as @want. */
bool protection_covers(const struct protection *have, const struct protection *want);
/* Returns words that can follow "is" or "was", such as "write-once (30 days in governance mode)". */
const char *protection_text(const struct protection *p, char out[PROTECTION_TEXT]);

/*
 * Gives the directory @dir the protection @want. If @dir is -1, it only foresees the result. Returns NULL, or a message that names the
 * setting, the obstacle and the command that sets it, which the caller frees.
 */
char *protection_restore(int dir, const struct protection *want);

/* Returns the note for a directory whose snapshot schedule has returned without its lock. The caller frees it. */
char *protection_schedule_note(uint32_t mode, uint64_t lock_s);

/* "governance", "compliance", or NULL if @lock has neither mode. */
const char *retention_mode_name(uint32_t lock);
/* Explains the result @r of a RETENTION request, or returns NULL if it has no special meaning there. */
const char *retention_refusal(int r, enum failure *ret_code);
