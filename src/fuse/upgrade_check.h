/* SPDX-License-Identifier: Apache-2.0 */
/* Before an upgrade, the installed program shows in a trial run that it can take this mount over (docs/internals/FUSE.md 7.1). */
#pragma once

#include "fuse/fuse_internal.h"

/* @done follows from the loop. If the trial has failed, the log says why. The mount is served meanwhile. */
void upgrade_check_start(struct tc_mount *m, void (*done)(void *arg, bool passed), void *arg);
