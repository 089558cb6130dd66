/* SPDX-License-Identifier: Apache-2.0 */
/* What the subcommands of `tercet class` share. The functions that return an int give 0, or an exit status after printing the reason. */
#pragma once

#include "cli/tercet.h"
#include "common/wire/messages/class_admin.h"

#define CLASS_MOVES_NO_REPLICAS "new data is not moved or compressed, because it would keep as many replicas on the same disks"

struct class_arguments {
    struct class_req req; /* Its code is 0+0 unless one is given. */
    uint64_t survive;
    bool yes, dry_run, wait;
};

/* ---- cmd_class.c ---- */

/* Finds the leader, and fails if that would refuse every change of a class. */
TC_MUST_CHECK int class_find_leader(struct context *c);
/* Reports an error of MSG_CLASS that any operation can have, after words such as "cannot add the class". */
int class_failed(const struct context *c, const char *what, int err);
int class_not_found(const struct context *c, const char *name);
/* Returns NULL if there is none. The status lists the default class only together with others. */
const struct status_class *class_in_status(const struct meta_status *leader, const char *name);

/* ---- cmd_class_define.c ---- */

int class_run_add(struct context *c, const struct class_arguments *args);
int class_run_edit(struct context *c, const struct class_arguments *args);

/* ---- cmd_class_get.c ---- */

int class_run_get(struct context *c);

/* ---- cmd_class_list.c ---- */

int class_run_list(struct context *c, const struct class_arguments *args);
/* Shows the progress until the class @name, or every class if that is NULL, has no idle data left to move. */
TC_MUST_CHECK int class_await(struct context *c, const char *name);

/* ---- cmd_class_resume.c ---- */

int class_run_resume(struct context *c, const struct class_arguments *args);
