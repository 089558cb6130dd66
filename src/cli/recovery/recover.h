/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface between the parts of two disaster recovery commands. `tercet recover` continues from the survivors after a majority of the
 * servers is lost. `tercet salvage` shows the leader's comparison of restored metadata with the data on the storage nodes. The functions
 * here list the files that may be damaged, and save, load and print the JSON reports of both commands. Those that return an int return 0,
 * or an exit status after printing the reason.
 */
#pragma once

#include "admin/inspect/stripe_scan.h"
#include "cli/recovery/restore.h"
#include "cli/tercet.h"
#include "common/wire/messages/recovery.h"

/* ---- cmd_salvage.c: the comparison that follows every restore (PROTOCOL 1.13) ---- */

/* Waits for the comparison while it makes progress. Returns what `tercet salvage --json` prints; the caller drops it. */
json_t *salvage_report(struct context *c);

/* ---- recover_files.c ---- */

/*
 * Asks the metadata server at @endpoint for the files at risk or, with req.salvage, for those that the comparison has found. Sets "files"
 * and "deleted_files" in @report, and for the former also "known_until". Unless @stripes is NULL, that scan adds the files
 * with too few fragments, and "unexamined_nodes" has the nodes on which it has failed.
 */
int recover_list_files(const struct context *c, const char *endpoint, struct risk_scan_req req, const struct stripe_scan *stripes,
                       json_t *report);

/* ---- recover_report.c: the report is the document that --json prints (docs/reference/commands.md) ---- */

#define RESCUE_ADVICE \
    "If one becomes readable again, mount it on a server of this cluster and run `tercet-storage --rescue=DIR` there,\n" \
    "where DIR is its data directory. That gives the cluster what it can safely use, and reports the rest.\n"
#define RECOVER_REPORT "recovery.json"

json_t *recover_report_load(const char *dir); /* NULL: there is none */
/* Replaces the report in @dir durably. The report of an earlier recovery that was completed is kept under another name. */
int recover_report_save(const struct cli *cli, const char *dir, const json_t *report);
/* Adds "holder_groups" to @report, if the cluster has any. */
void recover_add_holders(json_t *report, struct holder_losses holders);
/* Says which protections are lost with the changes after the time @since, and what to check. */
void recover_print_protections(const char *since);
void recover_print_plan(const json_t *report);
void recover_print_result(const json_t *report, const char *dir);
void salvage_print(const json_t *report); /* from salvage_report() */
