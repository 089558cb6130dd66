/* SPDX-License-Identifier: Apache-2.0 */
/* Puts the measurements of this process's event loop (common/base/steps.h) into a status document. */
#pragma once

#include "common/status/status.h"

/* The result is not `present` if nothing is measured. @now is env_now(). The slow steps are listed only with @recent. */
struct status_loop loop_status(struct status_pool *pool, uint64_t now, bool recent, bool with_paths);
