/* SPDX-License-Identifier: Apache-2.0 */
/* What the files of `tercet recover` share. Functions that return an int return 0 or an exit status, and have printed the reason. */
#pragma once

#include "cli/tercet.h"
#include "common/wire/recovery.h"

/* ---- recover_files.c ---- */

/* Asks the metadata server at @endpoint for the files at risk, and sets "files", "deleted_files" and "known_until" in @report. */
int recover_list_files(const struct cli *cli, struct env *env, const char *endpoint, struct wire_bin pg_risks, json_t *report);

/* ---- recover_report.c: the report is the document that --json prints (docs/reference/commands.md) ---- */

#define RECOVER_REPORT "recovery.json"

json_t *recover_report_load(const char *dir); /* NULL: there is none */
/* Replaces the report in @dir durably. The report of an earlier recovery that was completed is kept under another name. */
int recover_report_save(const struct cli *cli, const char *dir, const json_t *report);
void recover_print_plan(const json_t *report);
void recover_print_result(const json_t *report, const char *dir);
