/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Helpers for the code of `tercet mirror`: error reporting and durable file writes.
 *
 * Unless a comment says otherwise, the functions in src/cli/mirror return 0, or -1 after recording a message with mirror_fail_as(). Only
 * the first message is kept, in one global buffer. The command prints it at its end, or the receiver sends it to the sender.
 */
#pragma once

#include <jansson.h>

#include "common/config/cli.h"
#include "common/host/helpers.h"

/* Records a message and its code unless there is one already, and returns -1. */
int mirror_fail_as(enum failure code, const char *fmt, ...) TC_PRINTF(2, 3);
/* The same, with the code of errno, and with ": " and its text appended. */
int mirror_fail_errno(const char *fmt, ...) TC_PRINTF(1, 2);
enum failure mirror_failure(void); /* the code of mirror_error() */
const char *mirror_error(void);
void mirror_error_clear(void);
/* Makes mirror_note() print through @cli, and begin with the mirror's @name unless that is NULL. */
void mirror_notes_begin(const struct cli *cli, const char *name);
/* Prints a remark, which does not make the command fail. */
void mirror_note(const char *fmt, ...) TC_PRINTF(1, 2);

/* Syncs the regular file or directory @name in @dir. Returns like write_at(). */
TC_MUST_CHECK int sync_at(int dir, const char *name);
/* Replaces the file @name in @dir atomically and durably. */
TC_MUST_CHECK int file_replace(int dir, const char *name, const void *data, size_t n);
/* Writes @doc with file_replace(), and releases it. */
TC_MUST_CHECK int json_save(int dir, const char *name, json_t *doc);
