/* SPDX-License-Identifier: Apache-2.0 */
/* The private interface between fsm_salvage.c, which owns the rows of a restore, and fsm_salvage_journal.c, which judges SQLite's files. */
#pragma once

#include "meta/fsm/fsm_int.h"
#include "meta/restore/fsm_salvage.h"

#define SALVAGE_TIME_UNKNOWN UINT64_MAX /* as the time of a write in a salvage_file_row */

/* ---- fsm_salvage.c ---- */

struct salvage_file_row salvage_file(struct fsm *f, uint64_t ino); /* zeroed if there is no such row */
/* Returns the first inode from @from on that has a row of any kind, or INO_VIEW. */
uint64_t salvage_file_next(struct fsm *f, uint64_t from);
/* Lists the file @ino, which has a name, for the reason @risk. */
void salvage_file_list(struct fsm *f, struct salvage_row *row, uint64_t ino, enum file_risk risk);
/* Returns whether a file that the restored metadata does not know was last written in the period [@from, @to]. */
bool salvage_nameless_between(struct fsm *f, uint64_t from, uint64_t to);
/* Returns whether @in has had no write lease and no truncation since the restore. */
bool salvage_is_as_restored(const struct fsm *f, const struct inode *in);

/* ---- fsm_salvage_journal.c ---- */

/* Judges the journals of cmd->database. AGAIN: it is no longer in the directory cmd->dir, or a client holds that. */
int salvage_journals_judge(struct fsm *f, struct salvage_row *row, const struct cmd_salvage *cmd);
