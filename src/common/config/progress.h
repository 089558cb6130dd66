/* SPDX-License-Identifier: Apache-2.0 */
/* One line of progress for a long operation. It appears on standard error if that is a terminal, and only after half a second. */
#pragma once

#include "common/base/base.h"

/* Replaces the line. Calls are cheap, because the line is redrawn at most five times a second. */
void progress_show(const char *fmt, ...) TC_PRINTF(1, 2);
/* Erases the line. Call it before printing the result. Errors and notes erase it themselves. */
void progress_end(void);
