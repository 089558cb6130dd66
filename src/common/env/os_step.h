/* SPDX-License-Identifier: Apache-2.0 */
/* Lets a daemon have the steps of its event loop measured (common/base/steps.h). */
#pragma once

struct env;

/* Only one env of a process can be measured. */
void os_env_measure_steps(struct env *env);
