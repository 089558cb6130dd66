/* SPDX-License-Identifier: Apache-2.0 */
/* Accounts for each step of the real event loop (see common/base/work.h). */
#include "common/base/work.h"
#include "common/env/os_env_impl.h"

void os_step_begin(struct os_env *e)
{
    e->now_valid = false;
    work_step_begin();
}

void os_step_end(struct os_env *e TC_UNUSED)
{
    (void)work_step_end();
}
